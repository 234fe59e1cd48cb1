//! Statistical helpers for the tests of the kernel: two-sample tests and goodness-of-fit tests, which return p-values.

use std::collections::BTreeMap;

/// The threshold that every p-value must exceed. It is 10⁻⁴ divided by a hundred comparisons (Bonferroni), so a hundred
/// comparisons raise a false alarm for at most one in ten thousand changes of a seed.
pub(crate) const P_MIN: f64 = 1e-6;

/// Returns the number of runs to make: `full` at the full test size, and a twenty-fifth of that at the small size.
pub(crate) fn scaled_runs(full: u64) -> u64 {
    hearsay_testing::size(full.div_ceil(25), full)
}

/// Values and how often each was seen.
pub(crate) type Counts = BTreeMap<u64, u64>;

pub(crate) fn counts(values: impl IntoIterator<Item = u64>) -> Counts {
    let mut counts = Counts::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    counts
}

/// Prints the p-value, and asserts that it exceeds `P_MIN`.
pub(crate) fn assert_p_value(name: &str, p: f64) {
    println!("{name}: p = {p:.4}");
    assert!(p > P_MIN, "{name}: p = {p:e} is below {P_MIN:e}");
}

/// Returns P(χ² with `df` degrees of freedom ≥ `chi`). This is the regularised upper incomplete gamma function,
/// computed from its series or from its continued fraction.
pub(crate) fn chi_square_tail(chi: f64, df: f64) -> f64 {
    let a = df / 2.0;
    let x = chi / 2.0;
    if x <= 0.0 || df <= 0.0 {
        return 1.0;
    }

    let scale = libm::exp(a * libm::log(x) - x - libm::lgamma(a));
    if x < a + 1.0 {
        let mut term = 1.0 / a;
        let mut sum = 1.0 / a;
        let mut denominator = a;
        while term > sum * 1e-16 {
            denominator += 1.0;
            term *= x / denominator;
            sum += term;
        }
        return 1.0 - sum * scale;
    }

    // Evaluate the continued fraction by Lentz's method.
    let mut b = x + 1.0 - a;
    let mut c = 1e300;
    let mut d = 1.0 / b;
    let mut fraction = d;
    for i in 1..10_000 {
        let an = -f64::from(i) * (f64::from(i) - a);
        b += 2.0;
        d = 1.0 / (an * d + b);
        c = b + an / c;
        fraction *= d * c;
        if (d * c - 1.0).abs() < 1e-15 {
            break;
        }
    }

    scale * fraction
}

/// Returns the p-value of a χ² test of the counts in `seen` against the distribution `law` on the whole numbers.
/// Neighbouring values are joined until each cell expects at least eight. If that leaves a single cell, the result
/// is that of `commonest_value_p`.
pub(crate) fn goodness_of_fit_p(seen: &Counts, law: impl Fn(u64) -> f64) -> f64 {
    let total = seen.values().sum::<u64>() as f64;
    let last = seen.keys().max().copied().unwrap_or(0);
    let cells = (0..=last).map(|value| (law(value) * total, seen.get(&value).copied().unwrap_or(0) as f64));
    let mut cells: Vec<(f64, f64)> = cells.collect();
    // One more cell holds all values above the largest one that was seen.
    let rest = total - cells.iter().map(|cell| cell.0).sum::<f64>();
    cells.push((rest.max(0.0), 0.0));

    let joined = merge_cells(cells, |&(expected, _)| expected >= 8.0);
    if joined.len() < 2 {
        return commonest_value_p(seen, law);
    }

    let chi: f64 = joined
        .iter()
        .map(|(expected, seen)| (seen - expected).powi(2) / expected)
        .sum();
    chi_square_tail(chi, joined.len() as f64 - 1.0)
}

/// Returns the two-sided p-value of the number of draws that differ from the commonest value in `seen`. This suits a
/// `law` that is too narrow for a χ² test: such draws are then rare, so their number has a Poisson distribution.
fn commonest_value_p(seen: &Counts, law: impl Fn(u64) -> f64) -> f64 {
    let total = seen.values().sum::<u64>();
    let (&commonest, &count) = seen.iter().max_by_key(|&(_, &count)| count).expect("there are draws");
    let others = total - count;
    let expected_others = (1.0 - law(commonest)).max(0.0) * total as f64;

    // The distribution function of a Poisson variable is a tail of χ².
    let at_most = |limit: u64| chi_square_tail(2.0 * expected_others, 2.0 * (limit + 1) as f64);
    let lower_tail = at_most(others);
    let upper_tail = if others == 0 { 1.0 } else { 1.0 - at_most(others - 1) };

    (2.0 * lower_tail.min(upper_tail)).min(1.0)
}

/// Returns the p-value of a χ² test of whether two samples have the same distribution. Samples that fill only a single
/// cell get the Kolmogorov-Smirnov test instead, which errs towards large p-values for whole numbers.
pub(crate) fn two_sample_p(a: &Counts, b: &Counts) -> f64 {
    let total_a = a.values().sum::<u64>() as f64;
    let total_b = b.values().sum::<u64>() as f64;
    let values: std::collections::BTreeSet<u64> = a.keys().chain(b.keys()).copied().collect();
    let count_of = |counts: &Counts, value| counts.get(&value).copied().unwrap_or(0) as f64;
    let cells = values
        .into_iter()
        .map(|value| (count_of(a, value), count_of(b, value)))
        .collect();

    let joined = merge_cells(cells, |&(a, b)| {
        let both = a + b;
        both * total_a.min(total_b) / (total_a + total_b) >= 8.0
    });
    if joined.len() < 2 {
        return kolmogorov_p(draws(a), draws(b));
    }

    let chi: f64 = joined
        .iter()
        .map(|&(a, b)| {
            let share = (a + b) / (total_a + total_b);
            (a - share * total_a).powi(2) / (share * total_a) + (b - share * total_b).powi(2) / (share * total_b)
        })
        .sum();

    chi_square_tail(chi, joined.len() as f64 - 1.0)
}

/// Returns each value as often as it was seen.
fn draws(counts: &Counts) -> Vec<f64> {
    counts
        .iter()
        .flat_map(|(&value, &count)| std::iter::repeat_n(value as f64, count as usize))
        .collect()
}

/// Adds up neighbouring cells until each sum satisfies `enough`. A remainder at the end is added to the last sum.
fn merge_cells(cells: Vec<(f64, f64)>, enough: impl Fn(&(f64, f64)) -> bool) -> Vec<(f64, f64)> {
    let mut joined = Vec::new();
    let mut pending = (0.0, 0.0);
    for (a, b) in cells {
        pending = (pending.0 + a, pending.1 + b);
        if enough(&pending) {
            joined.push(pending);
            pending = (0.0, 0.0);
        }
    }

    match joined.last_mut() {
        Some(last) => *last = (last.0 + pending.0, last.1 + pending.1),
        None => joined.push(pending),
    }
    joined
}

/// Returns the p-value of the two-sample Kolmogorov-Smirnov test, which suits continuous values.
pub(crate) fn kolmogorov_p(mut a: Vec<f64>, mut b: Vec<f64>) -> f64 {
    a.sort_by(f64::total_cmp);
    b.sort_by(f64::total_cmp);

    let mut i = 0;
    let mut j = 0;
    let mut distance = 0.0_f64;
    while i < a.len() && j < b.len() {
        let least = a[i].min(b[j]);
        i += a[i..].iter().take_while(|&&value| value <= least).count();
        j += b[j..].iter().take_while(|&&value| value <= least).count();
        distance = distance.max((i as f64 / a.len() as f64 - j as f64 / b.len() as f64).abs());
    }

    let size = (a.len() * b.len()) as f64 / (a.len() + b.len()) as f64;
    let lambda = (size.sqrt() + 0.12 + 0.11 / size.sqrt()) * distance;
    let sum: f64 = (1..=100)
        .map(f64::from)
        .map(|k| if k % 2.0 == 1.0 { 1.0 } else { -1.0 } * libm::exp(-2.0 * k * k * lambda * lambda))
        .sum();

    if lambda < 0.2 { 1.0 } else { (2.0 * sum).clamp(0.0, 1.0) }
}

/// Returns the mean and its standard error.
pub(crate) fn mean_and_error(values: &[f64]) -> (f64, f64) {
    let n = values.len() as f64;
    let mean = values.iter().sum::<f64>() / n;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / (n - 1.0);
    (mean, (variance / n).sqrt())
}

#[test]
fn tails_of_chi_square_are_those_of_the_tables() {
    // The upper 5 %, 1 % and 0.1 % points, as printed tables give them.
    for (chi, df, p) in [
        (3.841, 1.0, 0.05),
        (18.307, 10.0, 0.05),
        (23.209, 10.0, 0.01),
        (59.703, 30.0, 0.001),
    ] {
        assert!((chi_square_tail(chi, df) / p - 1.0).abs() < 2e-3, "{chi} {df}");
    }
}

#[test]
fn the_tests_see_a_difference_of_a_tenth_of_a_standard_deviation() {
    let mut stream = gossip_sim::kernel::Stream::new(1);
    let mut sample = |shift: f64| -> Vec<f64> {
        // The sum of twelve uniform numbers, less 6, is nearly normal with a standard deviation of 1.
        (0..20_000)
            .map(|_| (0..12).map(|_| stream.unit()).sum::<f64>() - 6.0 + shift)
            .collect()
    };
    let a = sample(0.0);
    let b = sample(0.0);
    let c = sample(0.1);

    assert!(kolmogorov_p(a.clone(), b.clone()) > 1e-3 && kolmogorov_p(a.clone(), c.clone()) < 1e-6);

    let rounded = |values: &[f64]| counts(values.iter().map(|value| ((value + 10.0) * 2.0) as u64));
    assert!(two_sample_p(&rounded(&a), &rounded(&b)) > 1e-3 && two_sample_p(&rounded(&a), &rounded(&c)) < 1e-6);
}

#[test]
fn the_tests_see_a_difference_in_samples_that_fill_a_single_cell() {
    let always_30 = |value: u64| if value == 30 { 1.0 } else { 0.0 };
    assert!(goodness_of_fit_p(&counts([30; 100]), always_30) > P_MIN);
    assert!(goodness_of_fit_p(&counts([29; 100]), always_30) < P_MIN);
    assert!(goodness_of_fit_p(&counts([29, 30, 30, 30].repeat(25)), always_30) < P_MIN);

    let many = counts([6; 1600]);
    assert!(two_sample_p(&counts([6; 16]), &many) > P_MIN);
    assert!(two_sample_p(&counts([5; 16]), &many) < P_MIN);
}
