//! Draws from binomial and hypergeometric distributions of any size.

use super::law::{Unimodal, ln_binomial, ln_hypergeometric, skewed_normal};
use crate::kernel::random::Stream;

/// Below this mean, a draw searches through the values from 0 upwards.
const INVERSION_MEAN_MAX: f64 = 10.0;

/// Above this mean, a normal distribution with a correction for skewness is used. Its Kolmogorov error is of the order
/// of 10⁻¹².
const REJECTION_MEAN_MAX: f64 = 1e12;

/// Draws the number of successes among `trials`, each with this probability, which is clamped to 0..=1.
pub(crate) fn binomial(trials: u128, probability: f64, stream: &mut Stream) -> u128 {
    if probability > 0.5 {
        return trials - binomial_small_p(trials, (1.0 - probability).max(0.0), stream);
    }
    binomial_small_p(trials, probability.max(0.0), stream)
}

/// Implements [`binomial`] for a probability of at most ½.
fn binomial_small_p(trials: u128, p: f64, stream: &mut Stream) -> u128 {
    let n = trials as f64;
    let mean = n * p;
    if mean == 0.0 {
        return 0;
    }
    if mean < INVERSION_MEAN_MAX {
        return binomial_by_inversion(trials, p, stream);
    }

    let variance = mean * (1.0 - p);
    let count = if mean <= REJECTION_MEAN_MAX {
        let distribution = Unimodal {
            mean,
            variance,
            mode: ((n + 1.0) * p).floor(),
            max: n,
        };
        distribution.sample(stream, |k| ln_binomial(k, n, p))
    } else {
        skewed_normal(mean, variance, (1.0 - 2.0 * p) / variance.sqrt(), n, stream)
    };
    (count as u128).min(trials)
}

/// Draws a binomial by inversion: it sums the probabilities from 0 upwards until they exceed a uniform number.
fn binomial_by_inversion(trials: u128, p: f64, stream: &mut Stream) -> u128 {
    let n = trials as f64;
    let odds = p / (1.0 - p);
    let mut probability = libm::exp(n * libm::log1p(-p));
    let mut remaining = stream.unit();
    let mut k = 0.0;
    // Beyond the bound of 150, the rest of the sum is only rounding error.
    while remaining >= probability && k < n && k < 150.0 {
        remaining -= probability;
        probability *= (n - k) / (k + 1.0) * odds;
        k += 1.0;
    }
    k as u128
}

/// Draws the number of good items among `draws` items that are taken without replacement from `total` items, of which
/// `good` are good.
pub(crate) fn hypergeometric(total: u64, good: u64, draws: u64, stream: &mut Stream) -> u64 {
    assert!(good <= total && draws <= total);

    // Use symmetry to reduce this to the case in which at most half are good and at most half are drawn.
    if draws > total / 2 {
        return good - hypergeometric(total, good, total - draws, stream);
    }
    if good > total / 2 {
        return draws - hypergeometric(total, total - good, draws, stream);
    }
    if good == 0 || draws == 0 {
        return 0;
    }

    let n = total as f64;
    let g = good as f64;
    let s = draws as f64;
    let mean = s * (g / n);
    let max = g.min(s);
    let count = if mean < INVERSION_MEAN_MAX {
        hypergeometric_by_inversion(n, g, s, stream)
    } else {
        // For odd totals, the halves can differ by one from n − s and n − g computed as floats. This is harmless.
        let variance = mean * ((n - g) / n) * ((n - s) / (n - 1.0));
        if mean <= REJECTION_MEAN_MAX {
            let mode = ((s + 1.0) * ((g + 1.0) / (n + 2.0))).floor();
            Unimodal { mean, variance, mode, max }.sample(stream, |k| ln_hypergeometric(k, n, g, s))
        } else {
            let skewness = (1.0 - 2.0 * g / n) * (1.0 - 2.0 * s / n) / variance.sqrt();
            skewed_normal(mean, variance, skewness, max, stream)
        }
    };
    (count as u64).min(good).min(draws)
}

/// Works like [`binomial_by_inversion`], but for the hypergeometric distribution.
fn hypergeometric_by_inversion(total: f64, good: f64, draws: f64, stream: &mut Stream) -> f64 {
    let mut probability = libm::exp(ln_hypergeometric(0.0, total, good, draws));
    let mut remaining = stream.unit();
    let mut k = 0.0;
    let bad = total - good;
    while remaining >= probability && k < good.min(draws) && k < 150.0 {
        remaining -= probability;
        probability *= (good - k) / (k + 1.0) * ((draws - k) / (bad - draws + k + 1.0));
        k += 1.0;
    }
    k
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a χ² test of `draws` against a distribution, on bins with an expected count of at least five. Asserts a
    /// p-value above 1e-4 by Wilson and Hilferty's cube root approximation, which is accurate to a few per cent of the
    /// p-value there.
    fn assert_distribution(name: &str, draws: &[u64], probability: impl Fn(u64) -> f64) {
        let total = draws.len() as f64;
        let max = draws.iter().copied().max().unwrap_or(0);
        let mut seen = vec![0_u32; max as usize + 1];
        draws.iter().for_each(|&draw| seen[draw as usize] += 1);

        let mut chi = 0.0;
        let mut bins = 0;
        let mut expected = 0.0_f64;
        let mut observed = 0.0_f64;
        let mut rest = 1.0_f64;
        let mut close_bin = |expected: f64, observed: f64| {
            chi += (observed - expected).powi(2) / expected;
            bins += 1;
        };
        for (value, &count) in seen.iter().enumerate() {
            let p = probability(value as u64);
            expected += p * total;
            observed += f64::from(count);
            rest -= p;
            if expected >= 5.0 && rest * total >= 5.0 {
                close_bin(expected, observed);
                expected = 0.0;
                observed = 0.0;
            }
        }
        close_bin((expected + rest * total).max(1e-9), observed);

        let df = f64::from(bins - 1);
        let z = ((chi / df).cbrt() - (1.0 - 2.0 / (9.0 * df))) / (2.0 / (9.0 * df)).sqrt();
        println!("{name}: χ² = {chi:.1} on {df}, z = {z:.2}");
        assert!(z < 3.719, "{name}: χ² = {chi} on {df} degrees of freedom has p < 1e-4");
    }

    #[test]
    fn binomial_draws_follow_the_law_in_every_regime() {
        for (n, p) in [
            (5_u64, 0.3),
            (100, 0.02),
            (100, 0.0999),
            (100, 0.101),
            (1000, 0.4),
            (40, 0.9),
            (1 << 60, 3e-17),
        ] {
            let mut stream = Stream::new(n);
            let draws: Vec<u64> = (0..200_000)
                .map(|_| binomial(u128::from(n), p, &mut stream) as u64)
                .collect();
            assert_distribution(&format!("Bin({n}, {p})"), &draws, |k| {
                ln_binomial(k as f64, n as f64, p).exp()
            });
        }
    }

    #[test]
    fn hypergeometric_draws_follow_the_law_in_every_regime() {
        for (total, good, draws) in [
            (10, 4, 3),
            (100, 60, 70),
            (1000, 30, 200),
            (1000, 400, 300),
            (1 << 60, 1 << 30, 1 << 33),
        ] {
            let mut stream = Stream::new(good);
            let counts: Vec<u64> = (0..200_000)
                .map(|_| hypergeometric(total, good, draws, &mut stream))
                .collect();

            let probability = |k: u64| {
                let feasible = k <= good && k <= draws && draws - k <= total - good;
                if feasible {
                    ln_hypergeometric(k as f64, total as f64, good as f64, draws as f64).exp()
                } else {
                    0.0
                }
            };
            assert_distribution(&format!("Hyp({total}, {good}, {draws})"), &counts, probability);
        }
    }

    /// Rejection sampling and the normal approximation must give the same distribution at the border between them. This
    /// checks the mean and the variance of the standardised draws on both sides.
    #[test]
    fn the_regimes_of_large_binomials_agree_at_their_border() {
        for trials in [3_999_999_999_999_u128, 4_000_000_000_100] {
            let p = 0.25;
            let mut stream = Stream::new(9);
            let mean = trials as f64 * p;
            let sd = (trials as f64 * p * 0.75).sqrt();
            let mut sum = 0.0_f64;
            let mut squares = 0.0_f64;
            let draws = 100_000;
            for _ in 0..draws {
                let z = (binomial(trials, p, &mut stream) as f64 - mean) / sd;
                sum += z;
                squares += z * z;
            }

            let m = sum / f64::from(draws);
            let v = squares / f64::from(draws);
            assert!(m.abs() < 4.0 / f64::from(draws).sqrt(), "mean {m}");
            assert!((v - 1.0).abs() < 4.0 * (2.0 / f64::from(draws)).sqrt(), "variance {v}");
        }
    }

    #[test]
    fn what_is_certain_or_impossible_is_not_left_to_chance() {
        let mut stream = Stream::new(1);
        let big = 5_000_000_000_000_000_000_000_u128;
        assert_eq!(binomial(big, 0.0, &mut stream), 0);
        assert_eq!(binomial(big, 1.0, &mut stream), big);
        assert_eq!(binomial(0, 0.5, &mut stream), 0);
        assert_eq!(hypergeometric(10, 10, 4, &mut stream), 4);
        assert_eq!(hypergeometric(10, 4, 10, &mut stream), 4);
        assert_eq!(hypergeometric(10, 0, 4, &mut stream), 0);
    }
}
