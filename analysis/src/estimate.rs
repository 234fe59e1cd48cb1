//! Estimates a mean or a share from the observations of several clusters, with a 95 % confidence interval.
//!
//! The observations of one cluster share its phases and its graph, so the cluster is the unit wherever there are enough
//! clusters. With fewer, the intervals have to assume that the single observations are independent.

use crate::clusters::{CLUSTERS_MIN, mean_interval};
use crate::stats::Interval;

/// The probability that an interval leaves out on each side.
const TAIL_PROBABILITY: f64 = 0.025;

/// A measured value with its uncertainty.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Estimate {
    pub value: f64,
    /// The 95 % confidence interval. `None` if there are too few observations.
    pub interval: Option<Interval>,
}

impl Estimate {
    /// Returns the mean of independent `values` with Student's interval, or `None` if there are no values.
    pub(crate) fn mean_of(values: &[f64]) -> Option<Self> {
        Some(Self {
            value: mean(values)?,
            interval: mean_interval(values),
        })
    }

    /// Returns the mean of the clusters' means. If too few clusters have observations, returns the mean of the single
    /// observations instead.
    pub(crate) fn mean_over_clusters(clusters: &[Vec<f64>]) -> Option<Self> {
        let means = cluster_means(clusters);
        if means.len() >= CLUSTERS_MIN {
            Self::mean_of(&means)
        } else {
            Self::mean_of(&clusters.concat())
        }
    }

    /// Returns the share of the observations that are 1, where each is 0 or 1. The interval is that of Clopper and
    /// Pearson, which also holds if all observations are equal.
    pub(crate) fn share_of_successes(clusters: &[Vec<f64>]) -> Option<Self> {
        let outcomes = clusters.concat();
        let share = mean(&outcomes)?;

        let successes = outcomes.iter().filter(|outcome| **outcome == 1.0).count();
        let failures = outcomes.len() - successes;
        let interval = Interval {
            low: lowest_plausible_probability(successes, outcomes.len()),
            high: 1.0 - lowest_plausible_probability(failures, outcomes.len()),
        };

        Some(Self::widened_to_clusters(share, interval, clusters))
    }

    /// Returns the mean of observations that are shares from 0 to 1.
    ///
    /// Student's interval alone would be too narrow, because gossip is bimodal: a rare event dies at once, and reaches
    /// next to no node. An outcome that none of n observations shows can still have the probability 1 − 0.025^(1/n).
    /// Each end of the interval therefore allows for that probability of the most extreme outcome on its side.
    pub(crate) fn mean_of_shares(clusters: &[Vec<f64>]) -> Option<Self> {
        let shares = clusters.concat();
        let value = mean(&shares)?;
        let Some(student) = mean_interval(&shares) else {
            return Some(Self { value, interval: None });
        };

        let seen_weight = TAIL_PROBABILITY.powf(1.0 / shares.len() as f64);
        let interval = Interval {
            low: seen_weight * student.low,
            high: seen_weight * student.high + (1.0 - seen_weight),
        };

        Some(Self::widened_to_clusters(value, interval, clusters))
    }

    /// Returns a share whose interval includes both `interval` and Student's interval over the clusters. The latter is
    /// the wider one if the clusters differ by more than independent observations would explain.
    fn widened_to_clusters(value: f64, interval: Interval, clusters: &[Vec<f64>]) -> Self {
        let over_clusters = mean_interval(&cluster_means(clusters)).unwrap_or(interval);
        let widened = Interval {
            low: interval.low.min(over_clusters.low).max(0.0),
            high: interval.high.max(over_clusters.high).min(1.0),
        };
        Self { value, interval: Some(widened) }
    }

    /// Returns the estimate in another unit.
    pub(crate) fn scaled(self, factor: f64) -> Self {
        let scale = |Interval { low, high }| Interval { low: low * factor, high: high * factor };
        Self {
            value: self.value * factor,
            interval: self.interval.map(scale),
        }
    }

    /// Says whether `value` lies in the interval. Returns `None` if there is no interval.
    pub(crate) fn includes(self, value: f64) -> Option<bool> {
        // Equal clusters give an interval without width, which a rounding error must not move off its value.
        let tolerance = 1e-9 * value.abs().max(1.0);
        let Interval { low, high } = self.interval?;
        Some((low - tolerance..=high + tolerance).contains(&value))
    }
}

fn mean(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}

/// Returns the mean of each cluster that has observations.
fn cluster_means(clusters: &[Vec<f64>]) -> Vec<f64> {
    clusters.iter().filter_map(|cluster| mean(cluster)).collect()
}

/// Returns the probability of success at which `successes` or more in `trials` have the [`TAIL_PROBABILITY`].
fn lowest_plausible_probability(successes: usize, trials: usize) -> f64 {
    if successes == 0 {
        return 0.0;
    }

    // The chance of so many successes rises with their probability, so bisection finds it.
    let mut low = 0.0;
    let mut high = 1.0;
    for _ in 0..50 {
        let middle = (low + high) / 2.0;
        if binomial_upper_tail(successes, trials, middle) < TAIL_PROBABILITY {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}

/// Returns the chance of at least `successes` in `trials`, each of which succeeds with a `probability` above 0 and
/// below 1.
fn binomial_upper_tail(successes: usize, trials: usize, probability: f64) -> f64 {
    // The terms are kept as logarithms, because the first ones underflow if there are many trials.
    let log_odds = (probability / (1.0 - probability)).ln();
    let mut log_term = trials as f64 * probability.ln();

    let mut tail = 0.0;
    for count in (successes..=trials).rev() {
        tail += log_term.exp();
        log_term += (count as f64 / (trials - count + 1) as f64).ln() - log_odds;
    }
    tail
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_estimate(estimate: Option<Estimate>, expected: [f64; 3]) {
        let Estimate { value, interval } = estimate.expect("observations");
        let Interval { low, high } = interval.expect("an interval");
        let is_close = [value, low, high]
            .iter()
            .zip(expected)
            .all(|(actual, expected)| (actual - expected).abs() < 1e-3);
        assert!(is_close, "{estimate:?} is not {expected:?}");
    }

    fn outcomes(successes: usize, trials: usize) -> Vec<f64> {
        (0..trials).map(|trial| f64::from(trial < successes)).collect()
    }

    #[test]
    fn the_share_of_one_cluster_has_the_interval_of_clopper_and_pearson() {
        let share = |successes, trials| Estimate::share_of_successes(&[outcomes(successes, trials)]);

        // The tenth root of 0.025 is 0.6915.
        assert_estimate(share(10, 10), [1.0, 0.6915, 1.0]);
        assert_estimate(share(0, 10), [0.0, 0.0, 0.3085]);
        assert_estimate(share(5, 10), [0.5, 0.1871, 0.8129]);
        assert_estimate(share(1, 1), [1.0, 0.025, 1.0]);
        // With so many trials the interval is the normal one, 0.5 ± 1.96 · 0.005.
        assert_estimate(share(5_000, 10_000), [0.5, 0.4902, 0.5098]);
        assert_eq!(share(0, 0), None);
    }

    #[test]
    fn clusters_that_differ_widen_the_interval_of_a_share_and_equal_ones_do_not_narrow_it() {
        // The standard deviation of 0.4, 0.5 and 0.6 is 0.1, and 4.303 · 0.1 / √3 is 0.2484.
        let different = [outcomes(40, 100), outcomes(50, 100), outcomes(60, 100)];
        assert_estimate(Estimate::share_of_successes(&different), [0.5, 0.2516, 0.7484]);

        let equal = vec![outcomes(1, 2); 5];
        assert_estimate(Estimate::share_of_successes(&equal), [0.5, 0.1871, 0.8129]);
    }

    #[test]
    fn a_mean_of_shares_allows_for_outcomes_that_were_not_seen() {
        assert_estimate(Estimate::mean_of_shares(&[vec![1.0; 10]]), [1.0, 0.6915, 1.0]);
        assert_estimate(Estimate::mean_of_shares(&[vec![0.0; 10]]), [0.0, 0.0, 0.3085]);

        // An interval from 0 to 1 would agree with every published value.
        let too_few = Estimate::mean_of_shares(&[vec![1.0, 1.0]]).expect("observations");
        assert_eq!((too_few.value, too_few.includes(0.05)), (1.0, None));

        // Student's interval is 0.5 ± 0.2484, and the cube root of 0.025 is 0.2924.
        let low = 0.2924 * 0.2516;
        assert_estimate(Estimate::mean_of_shares(&[vec![0.4, 0.5, 0.6]]), [0.5, low, 1.0 - low]);
    }

    #[test]
    fn a_mean_is_over_the_clusters_if_there_are_three_and_else_over_their_observations() {
        let three = [vec![0.0, 1.0, 2.0], vec![2.0], vec![], vec![3.0]];
        assert_estimate(Estimate::mean_over_clusters(&three), [2.0, -0.4841, 4.4841]);

        let two = [vec![1.0, 2.0], vec![3.0]];
        assert_estimate(Estimate::mean_over_clusters(&two), [2.0, -0.4841, 4.4841]);

        let too_few = Estimate::mean_over_clusters(&[vec![1.0, 2.0]]).expect("observations");
        assert_eq!((too_few.value, too_few.includes(1.5)), (1.5, None));
    }

    #[test]
    fn an_interval_without_width_includes_only_its_value() {
        let estimate = Estimate::mean_of(&[0.1, 0.1, 0.1]).expect("values");
        assert_eq!(estimate.includes(0.1), Some(true));
        assert_eq!(estimate.includes(0.1001), Some(false));
    }
}
