//! Tests whether two samples come from one distribution, and measures how far they are apart. `gossip-analysis compare`
//! uses this to compare how events spread in two sets of results.
//!
//! The smallest unit is one value or one curve per event. The times at which the nodes receive one event depend on each
//! other, so they are never pooled. The events of one cluster also depend on each other, because they share the
//! cluster's seeds and its nodes' gossip phases: see [`Unit`]. A sample is therefore a list of clusters, each with its
//! events.
//!
//! The p-values come from permutations of the units between the samples. They are exact for any size, including
//! ties and events that never arrived, if the units are exchangeable. If there are few ways to divide the units,
//! all of them are evaluated.

use rand_core::Rng;

use crate::curves::Curve;
use crate::stats::{Interval, below, percentile_interval, quantile};

/// Unit that the permutations exchange between two samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Single events, if each sample is one cluster. Differences between clusters of one kind remain undetected.
    Event,
    /// Whole clusters, if a sample has several.
    Cluster,
}

impl Unit {
    /// Returns the unit for two samples with these numbers of clusters.
    #[must_use]
    pub fn of(clusters: [usize; 2]) -> Self {
        if clusters == [1, 1] { Self::Event } else { Self::Cluster }
    }
}

/// A statistic of two samples and its p-value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Test {
    /// The statistic.
    pub statistic: f64,
    /// The share of all ways to divide the units between the samples whose statistic is at least as large. If there are
    /// too many ways, random ones are drawn, and p is (1 + permutations with a statistic at least as large) / (1 +
    /// permutations) (Phipson and Smyth 2010).
    pub p: f64,
}

/// The units of two samples, pooled for a permutation test.
struct PooledUnits {
    /// For each event, the index of its unit.
    event_units: Vec<usize>,
    /// For each unit, true if it belongs to the first sample.
    in_a: Vec<bool>,
}

impl PooledUnits {
    /// Pools two samples. Returns `None` if one of them has no events.
    fn from_samples<T>(a: &[Vec<T>], b: &[Vec<T>]) -> Option<Self> {
        let unit = Unit::of([a.len(), b.len()]);
        let mut pool = Self { event_units: Vec::new(), in_a: Vec::new() };

        for (sample, in_a) in [(a, true), (b, false)] {
            let units_before = pool.in_a.len();
            for events in sample.iter().map(Vec::len).filter(|events| *events > 0) {
                let units = if unit == Unit::Event { events } else { 1 };
                let first_unit = pool.in_a.len();
                // Either each event is a unit of its own, or all events of the cluster share `first_unit`.
                pool.event_units
                    .extend((0..events).map(|event| first_unit + event.min(units - 1)));
                pool.in_a.extend(std::iter::repeat_n(in_a, units));
            }
            if pool.in_a.len() == units_before {
                return None;
            }
        }

        Some(pool)
    }

    /// Returns the number of events of each unit.
    fn unit_sizes(&self) -> Vec<usize> {
        let mut sizes = vec![0; self.in_a.len()];
        self.event_units.iter().for_each(|unit| sizes[*unit] += 1);
        sizes
    }

    /// Runs the permutation test. `statistic` receives a division of the units, with true for those in the first
    /// sample. All divisions are evaluated if there are at most `permutations`, and otherwise that many random ones.
    fn permutation_test(
        &self,
        permutations: usize,
        rng: &mut impl Rng,
        statistic: impl Fn(&[bool]) -> f64,
    ) -> PermutationOutcome {
        let observed = statistic(&self.in_a);

        let mut in_a = self.in_a.clone();
        let is_exhaustive = ways(in_a.len(), in_a.iter().filter(|in_a| **in_a).count()) <= permutations as f64;
        let mut permuted = Vec::new();
        if is_exhaustive {
            in_a.sort_unstable();
            permuted.push(statistic(&in_a));
            while next_permutation(&mut in_a) {
                permuted.push(statistic(&in_a));
            }
        } else {
            permuted.extend((0..permutations).map(|_| {
                shuffle(&mut in_a, rng);
                statistic(&in_a)
            }));
        }

        let as_large = permuted.iter().filter(|other| is_at_least(**other, observed)).count();
        // The list of all divisions includes the observed one. To a random selection it must be added.
        let added = usize::from(!is_exhaustive);
        let p = (as_large + added) as f64 / (permuted.len() + added) as f64;
        PermutationOutcome {
            test: Test { statistic: observed, p },
            statistics: permuted,
        }
    }
}

/// The outcome of a permutation test.
struct PermutationOutcome {
    test: Test,
    /// The statistic of each division that was evaluated.
    statistics: Vec<f64>,
}

/// Returns the least p-value that a permutation test of `a` units against `b` can give.
pub(crate) fn lowest_p(a: usize, b: usize, permutations: usize) -> f64 {
    let divisions = ways(a + b, a);
    if divisions > permutations as f64 {
        return 1.0 / (1 + permutations) as f64;
    }

    // Sides of equal size can change places, which leaves the statistic as it is.
    let as_extreme = if a == b { 2.0 } else { 1.0 };
    as_extreme / divisions
}

/// Returns the number of ways to choose `chosen` of `units` for the first sample.
#[must_use]
pub(crate) fn ways(units: usize, chosen: usize) -> f64 {
    (0..chosen)
        .map(|k| (units - k) as f64 / (chosen - k) as f64)
        .product::<f64>()
        .round()
}

/// Rearranges `labels` into their next permutation in lexicographic order. Returns false if they are in the last one.
fn next_permutation(labels: &mut [bool]) -> bool {
    let Some(index) = (1..labels.len())
        .rev()
        .find(|index| !labels[index - 1] && labels[*index])
    else {
        return false;
    };
    labels.swap(index - 1, index);
    labels[index + 1..].sort_unstable();
    true
}

/// Returns the Kolmogorov-Smirnov distance of two samples and its p-value from permutations. `None` if one is
/// empty.
pub(crate) fn kolmogorov_smirnov(
    a: &[Vec<f64>],
    b: &[Vec<f64>],
    permutations: usize,
    rng: &mut impl Rng,
) -> Option<Test> {
    let pool = PooledUnits::from_samples(a, b)?;
    let values = a.iter().chain(b).flatten().copied();
    let mut events: Vec<(f64, usize)> = values.zip(pool.event_units.iter().copied()).collect();
    events.sort_by(|x, y| x.0.total_cmp(&y.0));

    Some(
        pool.permutation_test(permutations, rng, |in_a| ks_distance(&events, in_a))
            .test,
    )
}

/// Returns the largest distance between the distribution functions of the two samples. `events` has each value with its
/// unit, sorted by value, and `in_a` says which units are in the first sample.
fn ks_distance(events: &[(f64, usize)], in_a: &[bool]) -> f64 {
    let count_a = events.iter().filter(|(_, unit)| in_a[*unit]).count();
    let step_a = 1.0 / count_a as f64;
    let step_b = 1.0 / (events.len() - count_a) as f64;

    let mut below_a = 0_usize;
    let mut below_b = 0_usize;
    let mut distance = 0.0_f64;
    for (index, (value, unit)) in events.iter().enumerate() {
        if in_a[*unit] {
            below_a += 1;
        } else {
            below_b += 1;
        }

        // The distance is measured only after the last of several equal values, which may be infinite.
        if events.get(index + 1).is_none_or(|(next, _)| next != value) {
            distance = distance.max((below_a as f64 * step_a - below_b as f64 * step_b).abs());
        }
    }

    distance
}

/// Runs the energy test over whole curves (Székely and Rizzo 2004). Returns `None` if a sample is empty.
///
/// The statistic is twice the mean distance between the samples, minus the mean distances within each. The distance of
/// two curves is the L2 norm of their difference, √∫(f − g)² dt. This is a Hilbert space, so the statistic is 0 only
/// for equal distributions (Lyons 2013). It is measured in √ms.
pub(crate) fn energy(a: &[Vec<Curve>], b: &[Vec<Curve>], permutations: usize, rng: &mut impl Rng) -> Option<Test> {
    let pool = PooledUnits::from_samples(a, b)?;
    let curves: Vec<&Curve> = a.iter().chain(b).flatten().collect();
    let horizon = last_receipt_ms(curves.iter().copied());
    let sizes = pool.unit_sizes();

    // For each pair of units, `sums` holds the sum of the distances between their events. A pair of events within one
    // unit is added only once here, although the statistic must count it twice.
    let mut sums = vec![0.0_f64; sizes.len() * sizes.len()];
    for (x, unit_x) in pool.event_units.iter().enumerate() {
        for (y, unit_y) in pool.event_units[..x].iter().enumerate() {
            sums[unit_x * sizes.len() + unit_y] += curve_distance(curves[x], curves[y], horizon);
        }
    }

    let outcome = pool.permutation_test(permutations, rng, |in_a| energy_statistic(&sums, &sizes, in_a));
    Some(outcome.test)
}

/// Returns the energy statistic for the division `in_a` of the units. `sums` is a square matrix of summed distances,
/// stored row by row, of which only the lower triangle and the diagonal are used. `sizes` has the number of events in
/// each unit.
fn energy_statistic(sums: &[f64], sizes: &[usize], in_a: &[bool]) -> f64 {
    let mut within_a = 0.0;
    let mut within_b = 0.0;
    let mut between = 0.0;
    let mut count_a = 0_usize;
    let mut count_b = 0_usize;
    for (x, (size, x_in_a)) in sizes.iter().zip(in_a).enumerate() {
        if *x_in_a {
            count_a += size;
        } else {
            count_b += size;
        }

        let row = &sums[x * sizes.len()..=x * sizes.len() + x];
        for (sum, y_in_a) in row.iter().zip(in_a) {
            match (x_in_a, y_in_a) {
                (true, true) => within_a += sum,
                (false, false) => within_b += sum,
                _ => between += sum,
            }
        }
    }

    let count_a = count_a as f64;
    let count_b = count_b as f64;
    // Each pair within a sample was added once, and counts twice.
    2.0 * between / (count_a * count_b) - 2.0 * within_a / (count_a * count_a) - 2.0 * within_b / (count_b * count_b)
}

/// Returns the last time at which any node received an event, in any of the curves.
fn last_receipt_ms<'c>(curves: impl Iterator<Item = &'c Curve>) -> f64 {
    curves
        .filter_map(|curve| curve.reached_ms.last().copied())
        .fold(0.0, f64::max)
}

/// Returns √∫(f − g)² dt from 0 to `until`, where each curve gives the share of informed nodes over time.
fn curve_distance(f: &Curve, g: &Curve, until: f64) -> f64 {
    squared_distance(f, g, until).sqrt()
}

/// The area between the mean curves of two samples, milliseconds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Area {
    /// The area: the distance of the curves in time, averaged over the shares of nodes.
    pub ms: f64,
    /// The area that 95 % of the permutations stay below.
    pub by_chance_ms: f64,
    /// The share of permutations with an area as large.
    pub p: f64,
}

/// Returns the area between the mean curves, and how large it is by chance. `None` if a sample is empty.
pub(crate) fn area_between(
    a: &[Vec<Curve>],
    b: &[Vec<Curve>],
    permutations: usize,
    rng: &mut impl Rng,
) -> Option<Area> {
    let pool = PooledUnits::from_samples(a, b)?;
    let sizes = pool.unit_sizes();

    // Each step of a curve is stored as its time, its unit and its height.
    let mut steps: Vec<(f64, usize, f64)> = Vec::new();
    for (curve, unit) in a.iter().chain(b).flatten().zip(&pool.event_units) {
        let height = 1.0 / curve.expected.max(1) as f64;
        steps.extend(curve.reached_ms.iter().map(|time| (time.max(0.0), *unit, height)));
    }
    steps.sort_unstable_by(|x, y| x.0.total_cmp(&y.0).then(x.1.cmp(&y.1)));

    let mut permuted = pool.permutation_test(permutations, rng, |in_a| area_statistic(&steps, &sizes, in_a));
    let by_chance_ms = quantile(&mut permuted.statistics, 0.95).unwrap_or(f64::NAN);
    Some(Area {
        ms: permuted.test.statistic,
        by_chance_ms,
        p: permuted.test.p,
    })
}

/// Returns the area between the two mean curves for the division `in_a` of the units. `steps` must be sorted by time.
fn area_statistic(steps: &[(f64, usize, f64)], sizes: &[usize], in_a: &[bool]) -> f64 {
    let events = |wanted: bool| {
        sizes
            .iter()
            .zip(in_a)
            .filter(|(_, in_a)| **in_a == wanted)
            .map(|(size, _)| *size)
            .sum()
    };
    let count_a: usize = events(true);
    let count_b: usize = events(false);

    let mut area = 0.0;
    let mut difference = 0.0_f64;
    let mut from = 0.0;
    for &(time, unit, height) in steps {
        area += difference.abs() * (time - from);
        difference += if in_a[unit] {
            height / count_a as f64
        } else {
            -height / count_b as f64
        };
        from = time;
    }

    area
}

/// Returns the integral of (f − g)² from 0 to `until`.
fn squared_distance(f: &Curve, g: &Curve, until: f64) -> f64 {
    let f_step = 1.0 / f.expected.max(1) as f64;
    let g_step = 1.0 / g.expected.max(1) as f64;
    let mut f_times = f.reached_ms.iter().peekable();
    let mut g_times = g.reached_ms.iter().peekable();
    let mut integral = 0.0;
    let mut difference = 0.0_f64;
    let mut from = 0.0;

    loop {
        let next_f = f_times.peek().copied();
        let next_g = g_times.peek().copied();
        let f_is_next = match (next_f, next_g) {
            (Some(f), Some(g)) => f <= g,
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (None, None) => return integral + difference * difference * (until - from),
        };

        let (times, step) = if f_is_next {
            (&mut f_times, f_step)
        } else {
            (&mut g_times, -g_step)
        };
        let time = times.next().map_or(until, |time| time.clamp(from, until));
        integral += difference * difference * (time - from);
        difference += step;
        from = time;
    }
}

/// Difference between two samples.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Distance {
    /// The value of `b` minus that of `a`.
    pub difference: f64,
    /// The 95 % bootstrap interval of `difference`.
    pub interval: Interval,
    /// The difference divided by the value of `a`.
    pub relative: f64,
    /// The 95 % bootstrap interval of `relative`.
    pub relative_interval: Interval,
}

/// Returns the difference of `statistic` between two samples. The intervals are percentile bootstrap intervals,
/// which resample a sample's clusters if it has several, and otherwise its values. Returns `None` if a sample is empty,
/// or if the difference or the relative difference is not finite.
pub(crate) fn distance<T: Copy>(
    a: &[Vec<T>],
    b: &[Vec<T>],
    statistic: impl Fn(&mut [T]) -> f64,
    replicates: usize,
    rng: &mut impl Rng,
) -> Option<Distance> {
    let mut all_a = a.concat();
    let mut all_b = b.concat();
    if all_a.is_empty() || all_b.is_empty() {
        return None;
    }

    let value_a = statistic(&mut all_a);
    let value_b = statistic(&mut all_b);
    let mut differences = Vec::new();
    let mut relatives = Vec::new();
    for _ in 0..replicates {
        let a = statistic(&mut resample(a, rng));
        let b = statistic(&mut resample(b, rng));
        differences.push(b - a);
        relatives.push(b / a - 1.0);
    }

    let interval = |values: &mut Vec<f64>| {
        values.sort_unstable_by(f64::total_cmp);
        percentile_interval(values)
    };
    let distance = Distance {
        difference: value_b - value_a,
        interval: interval(&mut differences)?,
        relative: value_b / value_a - 1.0,
        relative_interval: interval(&mut relatives)?,
    };

    (distance.difference.is_finite() && distance.relative.is_finite()).then_some(distance)
}

/// Resamples with replacement: whole clusters if there are several, and otherwise the values of the only cluster.
fn resample<T: Copy>(sample: &[Vec<T>], rng: &mut impl Rng) -> Vec<T> {
    match sample {
        [only] => only.iter().map(|_| only[below(rng, only.len())]).collect(),
        clusters => clusters
            .iter()
            .flat_map(|_| clusters[below(rng, clusters.len())].iter().copied())
            .collect(),
    }
}

/// Returns the median, for [`distance`].
pub(crate) fn median_of(sample: &mut [f64]) -> f64 {
    quantile(sample, 0.5).unwrap_or(f64::NAN)
}

/// Returns the mean, for [`distance`].
pub(crate) fn mean_of(sample: &mut [f64]) -> f64 {
    sample.iter().sum::<f64>() / sample.len() as f64
}

/// Returns the correlation of each value with the next one (lag one, divisor n). For independent values it lies
/// within ±1.96/√n with probability 95 %. `None` if there are fewer than three values, if one is infinite, or if
/// all are equal.
#[must_use]
pub(crate) fn lag_one(values: &[f64]) -> Option<f64> {
    if values.len() < 3 || values.iter().any(|value| !value.is_finite()) {
        return None;
    }

    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let sum_of_squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    let sum_of_products: f64 = values.windows(2).map(|pair| (pair[0] - mean) * (pair[1] - mean)).sum();
    (sum_of_squares > 0.0).then(|| sum_of_products / sum_of_squares)
}

/// Adjusts the p-values of several tests, so that the probability of any false alarm among them does not exceed the
/// significance level (Holm 1979).
#[must_use]
pub(crate) fn holm(p: &[f64]) -> Vec<f64> {
    let mut order: Vec<usize> = (0..p.len()).collect();
    order.sort_by(|x, y| p[*x].total_cmp(&p[*y]));

    let mut adjusted = vec![0.0; p.len()];
    let mut running_max = 0.0_f64;
    for (rank, index) in order.into_iter().enumerate() {
        running_max = running_max.max(p[index] * (p.len() - rank) as f64).min(1.0);
        adjusted[index] = running_max;
    }

    adjusted
}

/// Returns true if `value` is at least `bound`, allowing for rounding: the sums may be formed in another order.
fn is_at_least(value: f64, bound: f64) -> bool {
    value >= bound - 1e-12 * bound.abs().max(1e-300)
}

/// Shuffles the labels (Fisher and Yates).
fn shuffle(labels: &mut [bool], rng: &mut impl Rng) {
    for last in (1..labels.len()).rev() {
        labels.swap(last, below(rng, last + 1));
    }
}

#[cfg(test)]
#[path = "twosample_tests.rs"]
mod tests;
