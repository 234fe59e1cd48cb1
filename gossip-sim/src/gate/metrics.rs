//! The metrics of the propagation gate, and the statistical test that distinguishes a regression from chance. A node is
//! *awake* while it neither sleeps nor is cut off from the network.

use super::records::RunFacts;

/// A difference is significant if it exceeds this many of its standard errors. With 40 clusters, chance causes such a
/// difference in about one comparison of 1,700.
const SIGNIFICANT_STANDARD_ERRORS: f64 = 3.5;
/// If the table has no lost events, losses are significant once this many clusters have one. Whatever the rate of
/// losses, fewer than one pair of measurements in 100 differs so much by chance.
const LOSSY_CLUSTERS_MIN: usize = 5;

/// The way in which the values of all clusters are combined into one number.
#[derive(Debug, Clone, Copy)]
enum Aggregation {
    Mean,
    Quantile(f64),
    Sum,
    /// A sum of lost events.
    Losses,
}

/// A column of the table.
#[derive(Debug, Clone, Copy)]
pub(super) struct Metric {
    pub(super) column: &'static str,
    /// The metric's name in messages.
    label: &'static str,
    aggregation: Aggregation,
    /// The fraction by which a value may exceed the stored one.
    tolerance: f64,
    /// Values are rounded to multiples of `1 / scale`.
    scale: f64,
}

/// Creates a metric that is rounded to three decimals.
const fn time_metric(column: &'static str, label: &'static str, aggregation: Aggregation, tolerance: f64) -> Metric {
    Metric { column, label, aggregation, tolerance, scale: 1e3 }
}

/// Creates a metric that is a whole number.
const fn count_metric(column: &'static str, label: &'static str, aggregation: Aggregation, tolerance: f64) -> Metric {
    Metric { column, label, aggregation, tolerance, scale: 1.0 }
}

/// The table's columns after the size and the setting.
pub(super) const METRICS: [Metric; 10] = [
    time_metric("half_know_ms", "half know after ms", Aggregation::Quantile(0.5), 0.05),
    time_metric("all_know_ms", "all know after ms", Aggregation::Mean, 0.3),
    Metric {
        scale: 10.0,
        ..time_metric(
            "bytes_per_node_and_event",
            "bytes per node and event",
            Aggregation::Mean,
            0.05,
        )
    },
    // An event is incomplete if any node lacked it when the wait for it ended.
    count_metric("incomplete_events", "incomplete events", Aggregation::Losses, 0.0),
    time_metric(
        "awake_half_know_ms",
        "half of the awake nodes know after ms",
        Aggregation::Quantile(0.5),
        0.05,
    ),
    time_metric(
        "awake_all_know_ms",
        "all awake nodes know after ms",
        Aggregation::Mean,
        0.1,
    ),
    time_metric(
        "awake_all_know_p99_ms",
        "99 % of the events reach all awake nodes within ms",
        Aggregation::Quantile(0.99),
        0.2,
    ),
    count_metric("unfinished_events", "unfinished events", Aggregation::Losses, 0.0),
    time_metric(
        "crash_detection_ms",
        "crashes are detected after ms",
        Aggregation::Mean,
        0.1,
    ),
    // This counts how often a node declared a running node dead.
    count_metric("false_deaths", "false deaths", Aggregation::Sum, 0.1),
];
/// The number of metrics that every table has. They come first in `METRICS`.
pub(super) const REQUIRED_METRICS: usize = 4;
/// The index of the crash detection time in `METRICS`. A setting without crashes has no value for it.
pub(super) const DETECTION_INDEX: usize = 8;

/// The values of one metric, grouped by simulated cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Sample(Vec<Vec<f64>>);

/// Adds a cluster, which should have started `planned` events, to the samples of [`METRICS`]. An event is
/// finished if it has reached all awake nodes within `limit_ns`.
pub(super) fn add_run(samples: &mut [Sample; METRICS.len()], run: &RunFacts, planned: u32, limit_ns: u64) {
    let (half, all): (Vec<f64>, Vec<f64>) = run.spreads().map(|spread| (spread.half, spread.all)).unzip();
    let awake: Vec<_> = run.awake_spreads(limit_ns).collect();
    let awake_all: Vec<f64> = awake.iter().map(|(spread, _)| spread.all).collect();
    let finished = awake.iter().filter(|(_, is_finished)| *is_finished).count();
    let bytes = vec![run.mean_bytes_sent() / all.len() as f64; all.len()];

    // These values are in the order of `METRICS`.
    let values = [
        half,
        all,
        bytes,
        vec![run.incomplete as f64],
        awake.iter().map(|(spread, _)| spread.half).collect(),
        awake_all.clone(),
        awake_all,
        vec![(planned as usize).saturating_sub(finished) as f64],
        run.detection_times().collect(),
        vec![run.false_deaths as f64],
    ];
    for (sample, values) in samples.iter_mut().zip(values) {
        sample.0.push(values);
    }
}

impl Sample {
    /// Returns the mean of `transform` over all values, and its variance. The values of one cluster depend on each
    /// other, so the variance comes from the differences between clusters.
    fn mean_and_variance(&self, transform: impl Fn(f64) -> f64) -> (f64, f64) {
        let sum = |values: &Vec<f64>| values.iter().map(|&value| transform(value)).sum::<f64>();
        let count = self.0.iter().map(Vec::len).sum::<usize>() as f64;
        let clusters = self.0.len() as f64;
        let mean = self.0.iter().map(sum).sum::<f64>() / count;
        let square = |residual: f64| residual * residual;
        let squares: f64 = self
            .0
            .iter()
            .map(|values| square(sum(values) - mean * values.len() as f64))
            .sum();
        (mean, squares * clusters / (clusters - 1.0).max(1.0) / square(count))
    }
}

impl Metric {
    pub(super) fn is_count(&self) -> bool {
        matches!(self.aggregation, Aggregation::Sum | Aggregation::Losses)
    }

    /// Returns the summary of a sample, or `None` if the sample is empty. The value is rounded as in the stored table,
    /// so that a table that has just been stored is matched exactly.
    pub(super) fn value(&self, sample: &Sample) -> Option<f64> {
        let mut values = sample.0.concat();
        if values.is_empty() {
            return None;
        }

        let value = match self.aggregation {
            Aggregation::Mean => sample.mean_and_variance(|value| value).0,
            Aggregation::Sum | Aggregation::Losses => values.iter().sum(),
            Aggregation::Quantile(share) => {
                values.sort_by(f64::total_cmp);
                values[(values.len() as f64 * share) as usize]
            }
        };

        Some((value * self.scale).round() / self.scale)
    }

    /// Returns a description if `measured` exceeds `stored` by more than the tolerance.
    pub(super) fn describe_excess(&self, stored: f64, measured: f64) -> Option<String> {
        let percent = if stored > 0.0 {
            format!(" ({:+.0} %)", (measured / stored - 1.0) * 100.0)
        } else {
            String::new()
        };
        (measured > stored * (1.0 + self.tolerance))
            .then(|| format!("{} {measured}, stored {stored}{percent}", self.label))
    }

    /// Returns true if other seeds alone could explain why `sample` is worse than the stored value.
    ///
    /// A quantile jumps if the times fall into separate groups, so it is judged by the share of the values above the
    /// stored one.
    pub(super) fn may_be_chance(&self, stored: f64, sample: &Sample) -> bool {
        let (stored, (measured, variance)) = match self.aggregation {
            Aggregation::Mean => (stored, sample.mean_and_variance(|value| value)),
            Aggregation::Losses if stored == 0.0 => {
                return sample.0.iter().flatten().filter(|&&lost| lost > 0.0).count() < LOSSY_CLUSTERS_MIN;
            }
            Aggregation::Sum | Aggregation::Losses => {
                (stored / sample.0.len() as f64, sample.mean_and_variance(|value| value))
            }
            Aggregation::Quantile(share) => (
                1.0 - share,
                sample.mean_and_variance(|value| f64::from(value > stored + 0.5 / self.scale)),
            ),
        };

        // The stored value has a sampling error too. Its variance is assumed to be proportional to the value, as the
        // variance of a count is.
        measured - stored <= SIGNIFICANT_STANDARD_ERRORS * (variance * (1.0 + stored / measured)).sqrt()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a sample of 40 clusters with 40 values each.
    fn sample(value: impl Fn(u32, u32) -> f64) -> Sample {
        Sample(
            (0..40)
                .map(|cluster| (0..40).map(|event| value(cluster, event)).collect())
                .collect(),
        )
    }

    #[test]
    fn a_quantile_that_jumps_to_the_next_group_is_judged_by_its_share() {
        let tail = |slow: u32| sample(|cluster, event| if event * 40 + cluster < slow { 200.0 } else { 3.0 });
        let p99 = METRICS[6];
        assert_eq!([15, 17].map(|slow| p99.value(&tail(slow))), [Some(3.0), Some(200.0)]);
        assert_eq!([17, 60].map(|slow| p99.may_be_chance(3.0, &tail(slow))), [true, false]);
    }

    #[test]
    fn a_count_from_one_cluster_is_weaker_evidence_than_the_same_from_all() {
        let counts = |count: fn(u32) -> f64| Sample((0..40).map(|cluster| vec![count(cluster)]).collect());
        let false_deaths = METRICS[9];
        let unfinished_events = METRICS[7];
        assert!(false_deaths.may_be_chance(0.0, &counts(|cluster| if cluster == 0 { 40.0 } else { 0.0 })));
        assert!(!false_deaths.may_be_chance(0.0, &counts(|_| 1.0)));
        assert!(unfinished_events.may_be_chance(0.0, &counts(|cluster| f64::from(cluster < 4))));
        assert!(!unfinished_events.may_be_chance(0.0, &counts(|cluster| f64::from(cluster < 5))));
    }
}
