//! Computes the report's statistics over the repetitions of a run, each of which is measured on a cluster of its own.
//!
//! Each node gossips at a fixed moment of the gossip interval, its phase. All events of one cluster meet the same
//! phases, so they are not independent samples, whereas clusters with different seeds are. The statistics therefore
//! take one value from each cluster: the median of its events' times until all nodes knew them. The time of an
//! unfinished event is infinite.

use std::f64::consts::FRAC_PI_2;

use gossip_plan::RunKey;

use crate::curves::Curve;
use crate::estimate::Estimate;
use crate::label;
use crate::metrics::cost::Cost;
use crate::metrics::timely::TimelyDeliveries;
use crate::stats::{Interval, mean_sd, median, quantile};
use crate::study::{Study, runs_by_size};

/// The minimum number of clusters for which a confidence interval is computed.
pub(crate) const CLUSTERS_MIN: usize = 3;

/// The minimum number of events for a 99th percentile. With fewer events, the slowest event is reported instead.
pub(crate) const PERCENTILE_EVENTS_MIN: usize = 100;

/// All clusters of one size under one setting.
#[derive(Debug, Clone)]
pub(crate) struct ClusterGroup {
    /// Size and setting.
    pub key: RunKey,
    /// The name of the setting as the report shows it.
    pub label: String,
    /// The program that the nodes ran. `None` if they ran Hearsay.
    pub program: Option<String>,
    /// The cost of each cluster that has counts.
    pub costs: Vec<Cost>,
    /// The indices of the group's runs in `Experiment::runs`.
    pub runs: Vec<usize>,
    /// Index of the setting in [`Study::settings`].
    pub setting: usize,
    /// The value of each cluster: the median time until all nodes knew an event, in milliseconds.
    pub clusters: Vec<f64>,
    /// The seed of each cluster.
    pub seeds: Vec<u64>,
    /// The events of all clusters.
    pub events: TimelyDeliveries,
    /// The number of deliveries that sleeping nodes missed and never caught up on.
    pub lost_to_sleepers: u64,
}

/// The clusters of a group whose median event reached all nodes in time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FinishedClusters {
    /// The number of these clusters.
    pub count: usize,
    /// The mean of their median times until all nodes knew an event, in milliseconds.
    pub all_know_ms: f64,
}

impl ClusterGroup {
    /// Returns the groups of `study`, ordered by setting and then by size.
    pub(crate) fn from_study(study: &Study) -> Vec<Self> {
        let timely = &study.timely;
        let mut groups = Vec::new();
        for (setting_index, setting) in study.settings.iter().enumerate() {
            for (size, run_indices) in runs_by_size(&study.experiment, &setting.runs) {
                let runs = || run_indices.iter().map(|run_index| &timely[*run_index]);
                let curves: Vec<Curve> = runs().flat_map(|run| run.curves.iter().cloned()).collect();
                let sum = |count: fn(&TimelyDeliveries) -> u64| runs().map(count).sum();
                let deliveries = run_indices.iter().map(|run_index| &study.metrics[*run_index].delivery);

                groups.push(Self {
                    key: RunKey { size, setting: setting.name.clone() },
                    label: label::setting(&study.experiment.manifest.plan, &setting.name),
                    program: study.experiment.describe_program(&setting.name),
                    costs: run_indices
                        .iter()
                        .filter_map(|run_index| study.metrics[*run_index].cost)
                        .collect(),
                    seeds: run_indices
                        .iter()
                        .map(|run_index| study.experiment.cluster_seed(study.experiment.runs[*run_index].index))
                        .collect(),
                    runs: run_indices.to_vec(),
                    setting: setting_index,
                    lost_to_sleepers: deliveries
                        .map(|delivery| delivery.expected_asleep - delivery.delivered_asleep)
                        .sum(),
                    clusters: runs().filter_map(|run| median(&run.all_know_ms())).collect(),
                    events: TimelyDeliveries {
                        curves,
                        due: sum(|run| run.due),
                        in_time: sum(|run| run.in_time),
                        late: sum(|run| run.late),
                    },
                });
            }
        }
        groups
    }

    /// Returns the mean of the clusters' median times until all nodes knew an event, in milliseconds.
    pub(crate) fn all_know_ms(&self) -> f64 {
        self.clusters.iter().sum::<f64>() / self.clusters.len() as f64
    }

    /// Returns the mean over the clusters of one part of their cost.
    pub(crate) fn cost(&self, part: fn(&Cost) -> Option<f64>) -> Option<Estimate> {
        Estimate::mean_of(&self.costs.iter().filter_map(part).collect::<Vec<f64>>())
    }

    /// Returns the seed and the value of each cluster.
    pub(crate) fn seeded_values(&self) -> Vec<(u64, f64)> {
        self.seeds.iter().copied().zip(self.clusters.iter().copied()).collect()
    }

    /// Summarises the clusters whose median event finished. Returns `None` if all clusters or none are of that kind.
    ///
    /// If only some clusters finished, [`Self::all_know_ms`] is infinite and says nothing about them.
    pub(crate) fn partly_finished(&self) -> Option<FinishedClusters> {
        let times: Vec<f64> = self.clusters.iter().copied().filter(|ms| ms.is_finite()).collect();
        let count = times.len();
        let is_partial = 0 < count && count < self.clusters.len();
        is_partial.then(|| FinishedClusters {
            count,
            all_know_ms: times.iter().sum::<f64>() / count as f64,
        })
    }

    /// Returns the 95 % interval of the mean of the clusters' values. Returns `None` if there are too few clusters, or
    /// if a value is infinite.
    pub(crate) fn confidence_interval(&self) -> Option<Interval> {
        mean_interval(&self.clusters)
    }

    /// Returns the number of events that some node had not received by the event's deadline.
    pub(crate) fn unfinished_count(&self) -> usize {
        self.events.all_know_ms().iter().filter(|ms| ms.is_infinite()).count()
    }

    /// Returns true if there are enough events for a 99th percentile.
    pub(crate) fn has_percentile(&self) -> bool {
        self.events.curves.len() >= PERCENTILE_EVENTS_MIN
    }

    /// Returns the 99th percentile of the events' times until all nodes knew them, in milliseconds. With fewer than
    /// [`PERCENTILE_EVENTS_MIN`] events, returns the time of the slowest.
    pub(crate) fn tail_ms(&self) -> f64 {
        let share = if self.has_percentile() { 0.99 } else { 1.0 };
        quantile(&mut self.events.all_know_ms(), share).unwrap_or(f64::INFINITY)
    }
}

/// Returns the group of each setting at its largest size. `groups` must be in the order that `ClusterGroup::from_study`
/// returns.
pub(crate) fn largest_of_each_setting(groups: &[ClusterGroup]) -> Vec<&ClusterGroup> {
    groups
        .chunk_by(|a, b| a.setting == b.setting)
        .filter_map(<[ClusterGroup]>::last)
        .collect()
}

/// Returns the mean of `values` and its squared standard error. Returns `None` if there are fewer than `CLUSTERS_MIN`
/// values, or if one is not finite.
fn mean_and_squared_error(values: &[f64]) -> Option<(f64, f64)> {
    let is_usable = values.len() >= CLUSTERS_MIN && values.iter().all(|value| value.is_finite());
    mean_sd(values)
        .filter(|_| is_usable)
        .map(|(mean, sd)| (mean, sd * sd / values.len() as f64))
}

/// Returns the 95 % confidence interval of the mean: mean ± t · s / √C, for C values with standard deviation s and
/// Student's t.
pub(crate) fn mean_interval(values: &[f64]) -> Option<Interval> {
    let (mean, variance) = mean_and_squared_error(values)?;
    let half_width = student_quantile(values.len() - 1, 0.95) * variance.sqrt();
    Some(Interval { low: mean - half_width, high: mean + half_width })
}

/// Returns the geometric mean of `b` divided by that of `a`, with its 95 % interval. Each cluster is given as its seed
/// and its value. Returns `None` if a side has too few values, or a value that is not positive and finite.
///
/// If `can_pair` is set and both sides have the same seeds, clusters are compared in pairs. The variation that they
/// share, such as that of their graph, then cancels out.
pub(crate) fn geometric_mean_ratio(a: &[(u64, f64)], b: &[(u64, f64)], can_pair: bool) -> Option<(f64, Interval)> {
    let [a, b] = [a, b].map(|side| {
        let mut side = side.to_vec();
        side.sort_by_key(|(seed, _)| *seed);
        side.into_iter()
            .map(|(seed, value)| (seed, value.ln()))
            .unzip::<_, _, Vec<u64>, Vec<f64>>()
    });
    let ((seeds_a, logs_a), (seeds_b, logs_b)) = (a, b);

    let Interval { low, high } = if can_pair && seeds_a == seeds_b {
        mean_interval(&logs_b.iter().zip(&logs_a).map(|(b, a)| b - a).collect::<Vec<f64>>())?
    } else {
        difference_interval(&logs_a, &logs_b)?
    };
    Some((low.midpoint(high).exp(), Interval { low: low.exp(), high: high.exp() }))
}

/// Returns Welch's 95 % interval of the mean of `b` minus that of `a`, which must be independent samples.
pub(crate) fn difference_interval(a: &[f64], b: &[f64]) -> Option<Interval> {
    let (mean_a, variance_a) = mean_and_squared_error(a)?;
    let (mean_b, variance_b) = mean_and_squared_error(b)?;

    let variance = variance_a + variance_b;
    let welch_term = |variance: f64, values: &[f64]| variance * variance / (values.len() - 1) as f64;
    // The degrees of freedom follow Welch and Satterthwaite. Rounding them down widens the interval. The tolerance
    // keeps a floating-point error from rounding a whole number down to the next.
    let freedom = (variance * variance / (welch_term(variance_a, a) + welch_term(variance_b, b)) + 1e-9) as usize;

    let difference = mean_b - mean_a;
    let half_width = student_quantile(freedom.max(1), 0.95) * variance.sqrt();
    Some(Interval {
        low: difference - half_width,
        high: difference + half_width,
    })
}

/// Returns the range in which the mean of `further` new clusters lies with probability `level`, if they are of the same
/// kind as the `known` clusters. This is Student's prediction interval of the logarithms. Returns `None` in the same
/// cases as [`geometric_mean_ratio`].
pub(crate) fn prediction_interval(known: &[f64], further: usize, level: f64) -> Option<Interval> {
    let logarithms: Vec<f64> = known.iter().map(|value| value.ln()).collect();
    let (mean, variance) = mean_and_squared_error(&logarithms)?;

    let prediction_variance = variance * (1.0 + known.len() as f64 / further as f64);
    let half_width = student_quantile(known.len() - 1, level) * prediction_variance.sqrt();
    Some(Interval {
        low: (mean - half_width).exp(),
        high: (mean + half_width).exp(),
    })
}

/// Returns the two-sided quantile of Student's distribution with `freedom` ≥ 1 degrees of freedom: the t for which the
/// range from −t to t has the probability `level`.
fn student_quantile(freedom: usize, level: f64) -> f64 {
    // With t = √freedom · tan θ, the density of θ is proportional to cos^(freedom − 1) θ. Integration by parts gives
    // the integral of cos^n θ from the integral of cos^(n − 2) θ.
    let integral = |angle: f64| {
        let (sin, cos) = angle.sin_cos();
        let (first_power, base_integral) = if freedom % 2 == 1 { (2, angle) } else { (3, sin) };
        (first_power..freedom)
            .step_by(2)
            .map(|power| power as f64)
            .fold(base_integral, |lower, power| {
                (cos.powf(power - 1.0) * sin + (power - 1.0) * lower) / power
            })
    };

    // Bisection finds the angle at which the integral reaches the wanted share.
    let wanted = level * integral(FRAC_PI_2);
    let mut low = 0.0;
    let mut high = FRAC_PI_2;
    for _ in 0..60 {
        let middle = (low + high) / 2.0;
        if integral(middle) < wanted {
            low = middle;
        } else {
            high = middle;
        }
    }

    (freedom as f64).sqrt() * low.tan()
}

#[cfg(test)]
mod tests {
    use rand_distr::{Distribution, LogNormal};

    use super::*;
    use crate::stats::rng;

    #[test]
    fn students_quantiles_are_those_of_the_tables() {
        for (freedom, expected) in [
            (1, 12.706),
            (2, 4.303),
            (3, 3.182),
            (4, 2.776),
            (9, 2.262),
            (39, 2.023),
            (1000, 1.962),
        ] {
            assert!(
                (student_quantile(freedom, 0.95) - expected).abs() < 6e-4,
                "{freedom}: {}",
                student_quantile(freedom, 0.95)
            );
        }
    }

    #[test]
    fn an_interval_needs_three_finished_clusters() {
        let interval = mean_interval(&[90.0, 100.0, 110.0]).expect("three clusters");
        assert!(
            (interval.high - 124.84).abs() < 0.01 && (interval.low - 75.16).abs() < 0.01,
            "{interval:?}"
        );
        assert_eq!(mean_interval(&[90.0, 100.0]), None);
        assert_eq!(mean_interval(&[90.0, 100.0, f64::INFINITY]), None);
    }

    #[test]
    fn the_interval_of_a_ratio_covers_the_truth_in_about_95_of_100_cases() {
        let mut rng = rng(1, "coverage");
        let mut draw = |median: f64, sigma, count| -> Vec<(u64, f64)> {
            let values = LogNormal::new(median.ln(), sigma).expect("a distribution");
            (0..count).zip(values.sample_iter(&mut rng)).collect()
        };

        let covered = (0..2000).filter(|_| {
            let (_, interval) =
                geometric_mean_ratio(&draw(500.0, 0.05, 5), &draw(600.0, 0.1, 8), true).expect("enough clusters");
            (interval.low..interval.high).contains(&1.2)
        });
        let covered = covered.count();
        assert!((1870..1950).contains(&covered), "{covered}");
    }

    #[test]
    fn pairs_reveal_a_difference_that_the_variation_between_clusters_hides() {
        let a = [(1, 100.0), (2, 200.0), (3, 400.0)];
        let b = [(3, 484.0), (1, 119.0), (2, 240.0)];
        let low = |b: &[(u64, f64)], can_pair| geometric_mean_ratio(&a, b, can_pair).expect("enough").1.low;

        assert!(low(&b, true) > 1.15);
        assert!(low(&b, false) < 1.0);
        assert!(
            low(&b.map(|(seed, value)| (seed + 1, value)), true) < 1.0,
            "other seeds"
        );
    }

    #[test]
    fn the_tail_is_the_slowest_event_until_there_are_a_hundred() {
        let group = |events: u32| {
            // Each event reaches its two expected nodes at once and after `ms`, so all know it after `ms`.
            let curve = |ms| Curve {
                event: 0,
                expected: 2,
                reached_ms: vec![0.0, f64::from(ms)],
                all_ms: Vec::new(),
            };
            let events = TimelyDeliveries {
                curves: (0..events).map(curve).collect(),
                due: 0,
                in_time: 0,
                late: 0,
            };
            ClusterGroup {
                lost_to_sleepers: 0,
                key: RunKey { size: 2, setting: String::new() },
                label: String::new(),
                program: None,
                costs: Vec::new(),
                seeds: Vec::new(),
                runs: Vec::new(),
                setting: 0,
                clusters: Vec::new(),
                events,
            }
        };

        assert_eq!((group(99).tail_ms(), group(201).tail_ms()), (98.0, 198.0));
    }
}
