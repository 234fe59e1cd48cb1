//! Provides the statistics for the reports: quantiles, bootstrap intervals, weighted least squares, information
//! criteria and significance tests. All are pure functions, and the unit tests compare them with values worked out by
//! hand.
//!
//! A time that was never reached (a *censored* time) is `f64::INFINITY`. Order statistics can handle it: a median is
//! finite as long as less than half of the sample is censored. No function drops such a time.

use rand_core::Rng;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

/// Returns a random number generator that is seeded by the log's master seed and a label, so that the same log always
/// gives the same report.
#[must_use]
pub fn rng(master_seed: u64, label: &str) -> Xoshiro256PlusPlus {
    Xoshiro256PlusPlus::seed_from_u64(netem::seed::child(master_seed, label))
}

/// Draws an index below `n`, uniformly (Lemire's multiplication, with a negligible bias below 2⁻³²).
///
/// # Panics
/// Panics if `n` is 0.
pub fn below(rng: &mut impl Rng, n: usize) -> usize {
    assert!(n > 0, "nothing to choose from");
    ((u128::from(rng.next_u64()) * n as u128) >> 64) as usize
}

/// Draws a number uniformly from 0..1, with 53 random bits.
pub fn unit(rng: &mut impl Rng) -> f64 {
    (rng.next_u64() >> 11) as f64 * (1.0 / (1u64 << 53) as f64)
}

/// A confidence interval, both ends included.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Interval {
    /// Lower end.
    pub low: f64,
    /// Upper end.
    pub high: f64,
}

/// Returns the `q` quantile of `sample`, and sorts the sample in place. The quantile is interpolated linearly between
/// two order statistics (type 7 of Hyndman and Fan 1996), and is infinite if either of them is. Returns `None` if the
/// sample is empty.
pub fn quantile(sample: &mut [f64], q: f64) -> Option<f64> {
    sample.sort_unstable_by(f64::total_cmp);
    quantile_sorted(sample, q)
}

/// Same as [`quantile`] for a sorted sample.
#[must_use]
pub(crate) fn quantile_sorted(sorted: &[f64], q: f64) -> Option<f64> {
    let last = sorted.len().checked_sub(1)?;
    let position = q.clamp(0.0, 1.0) * last as f64;
    let low = position.floor() as usize;
    let fraction = position.fract();
    if fraction == 0.0 {
        return Some(sorted[low]);
    }

    let high = sorted[(low + 1).min(last)];
    Some(if high.is_infinite() {
        high
    } else {
        sorted[low] + fraction * (high - sorted[low])
    })
}

/// Returns the median of `sample`. `None` if it is empty.
#[must_use]
pub fn median(sample: &[f64]) -> Option<f64> {
    quantile(&mut sample.to_vec(), 0.5)
}

/// Returns the arithmetic mean and the standard deviation (divisor n − 1). `None` if there are fewer than two
/// values.
#[must_use]
pub(crate) fn mean_sd(sample: &[f64]) -> Option<(f64, f64)> {
    if sample.len() < 2 {
        return None;
    }

    let n = sample.len() as f64;
    let mean = sample.iter().sum::<f64>() / n;
    let sum_of_squares = sample.iter().map(|x| (x - mean).powi(2)).sum::<f64>();
    Some((mean, (sum_of_squares / (n - 1.0)).sqrt()))
}

/// Draws `replicates` samples with replacement from `sample` and returns their sorted medians (Efron's bootstrap).
///
/// # Panics
/// Panics if `sample` is empty.
pub(crate) fn bootstrap_medians(sample: &[f64], replicates: usize, rng: &mut impl Rng) -> Vec<f64> {
    let mut resample = vec![0.0; sample.len()];
    let mut medians: Vec<f64> = (0..replicates)
        .map(|_| {
            resample.fill_with(|| sample[below(rng, sample.len())]);
            quantile(&mut resample, 0.5).expect("the sample is not empty")
        })
        .collect();

    medians.sort_unstable_by(f64::total_cmp);
    medians
}

/// Returns the middle 95 % of sorted bootstrap replicates (percentile interval). `None` without replicates.
#[must_use]
pub(crate) fn percentile_interval(sorted: &[f64]) -> Option<Interval> {
    Some(Interval {
        low: quantile_sorted(sorted, 0.025)?,
        high: quantile_sorted(sorted, 0.975)?,
    })
}

/// A straight line y = a + b·x.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Line {
    /// Intercept.
    pub a: f64,
    /// Slope.
    pub b: f64,
    /// The χ² of the fit: Σ ((y − a − b·x)² / variance).
    pub chi2: f64,
}

impl Line {
    /// Returns the line's value at `x`.
    #[must_use]
    pub fn at(&self, x: f64) -> f64 {
        self.a + self.b * x
    }
}

/// Fits a line to points (x, y, variance of y) by weighted least squares. `None` if the points do not determine a
/// line: fewer than two different `x`, or a variance that is not positive and finite.
#[must_use]
pub(crate) fn weighted_line(points: &[(f64, f64, f64)]) -> Option<Line> {
    if !points
        .iter()
        .all(|(x, y, v)| x.is_finite() && y.is_finite() && *v > 0.0 && v.is_finite())
    {
        return None;
    }

    let total_weight: f64 = points.iter().map(|(_, _, v)| 1.0 / v).sum();
    let mean = |coordinate: fn(&(f64, f64, f64)) -> f64| {
        points.iter().map(|p| coordinate(p) / p.2).sum::<f64>() / total_weight
    };
    let mean_x = mean(|p| p.0);
    let mean_y = mean(|p| p.1);
    let sxx: f64 = points.iter().map(|(x, _, v)| (x - mean_x).powi(2) / v).sum();
    let sxy: f64 = points.iter().map(|(x, y, v)| (x - mean_x) * (y - mean_y) / v).sum();
    if sxx <= total_weight * 1e-18 || points.len() < 2 {
        return None;
    }

    let b = sxy / sxx;
    let a = mean_y - b * mean_x;
    let chi2 = points.iter().map(|(x, y, v)| (y - a - b * x).powi(2) / v).sum();
    Some(Line { a, b, chi2 })
}

/// Returns Akaike's criterion of a model with `parameters` fitted to data of known variance: χ² + 2·parameters. A
/// constant that all models of the same data share is left out.
#[must_use]
pub(crate) fn aic(chi2: f64, parameters: usize) -> f64 {
    chi2 + 2.0 * parameters as f64
}

/// Returns by how many standard deviations `count` successes in `trials` lie above the `expected` number. This is the
/// binomial z, which assumes that all trials have the same probability. With unequal probabilities the true variance is
/// smaller, so the result is too close to 0. Returns `None` if the outcome is certain.
#[must_use]
pub(crate) fn binomial_z(count: u64, trials: u64, expected: f64) -> Option<f64> {
    let variance = expected * (1.0 - expected / trials as f64);
    (trials > 0 && variance > 0.0).then(|| (count as f64 - expected) / variance.sqrt())
}

/// Returns Wilson's 95 % interval for a probability, from `count` successes in `trials`. `None` without trials.
#[must_use]
pub(crate) fn wilson(count: u64, trials: u64) -> Option<Interval> {
    /// The 97.5 % quantile of the standard normal distribution.
    const Z: f64 = 1.959_963_985;

    if trials == 0 {
        return None;
    }

    let n = trials as f64;
    let p = count as f64 / trials as f64;
    let centre = p + Z * Z / (2.0 * n);
    let half_width = Z * (p * (1.0 - p) / n + Z * Z / (4.0 * n * n)).sqrt();
    let scale = 1.0 + Z * Z / n;
    Some(Interval {
        low: ((centre - half_width) / scale).max(0.0),
        high: ((centre + half_width) / scale).min(1.0),
    })
}

/// Tests whether two samples come from one distribution (Kolmogorov-Smirnov). Returns the largest distance between
/// their distribution functions and the asymptotic p-value, with Stephens's correction for small samples. `None` if
/// a sample is empty.
#[must_use]
pub(crate) fn kolmogorov_smirnov(a: &[f64], b: &[f64]) -> Option<(f64, f64)> {
    if a.is_empty() || b.is_empty() {
        return None;
    }

    let sorted = |sample: &[f64]| {
        let mut sample = sample.to_vec();
        sample.sort_unstable_by(f64::total_cmp);
        sample
    };
    let (a, b) = (sorted(a), sorted(b));

    let cdf = |sample: &[f64], x: f64| sample.partition_point(|y| *y <= x) as f64 / sample.len() as f64;
    let distance = a
        .iter()
        .chain(&b)
        .map(|&x| (cdf(&a, x) - cdf(&b, x)).abs())
        .fold(0.0, f64::max);

    let root_size = (a.len() as f64 * b.len() as f64 / (a.len() + b.len()) as f64).sqrt();
    let lambda = (root_size + 0.12 + 0.11 / root_size) * distance;
    Some((distance, kolmogorov_tail(lambda)))
}

/// Returns P(K > λ) of Kolmogorov's distribution: 2 Σ (−1)^(j−1) e^(−2 j² λ²).
fn kolmogorov_tail(lambda: f64) -> f64 {
    // For small λ the series converges slowly, and the probability is practically 1.
    if lambda < 0.2 {
        return 1.0;
    }

    let term = |j: i32| {
        let magnitude = (-2.0 * f64::from(j * j) * lambda * lambda).exp();
        if j % 2 == 1 { magnitude } else { -magnitude }
    };
    (2.0 * (1..=100).map(term).sum::<f64>()).clamp(0.0, 1.0)
}

#[cfg(test)]
#[path = "stats_tests.rs"]
mod tests;
