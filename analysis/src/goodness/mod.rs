//! Tests how well measured clusters agree with a theoretical model that has no fitted parameters, and collects the cost
//! of each gossip strategy. This is the command `gossip-analysis goodness`.
//!
//! A run measures one setting (a named variant of the plan) at one cluster size. For every run, the model of the plan
//! ([`crate::theory`]) simulates many clusters. Each of them gets the events of the run: the same number, at the same
//! times, from the same nodes. A χ² statistic over the model's deciles measures the distance of the run from the model.
//!
//! The events of one cluster are not independent, because they share its gossip calls and its nodes' phases (the
//! moments within the gossip interval at which the nodes make their calls). χ² therefore scatters more than its
//! textbook distribution says, and the p-value is instead the share of the simulated clusters whose distance is at
//! least as great.

pub mod figures;
pub mod report;

use gossip_core::protocol::{Fanout, Strategy};
use gossip_plan::Backend;

use crate::curves::Curve;
use crate::load::{Experiment, Nanos, Run};
use crate::metrics::RunMetrics;
use crate::metrics::times::{SHARES, Summary, summarise};
use crate::stats::{Interval, median, percentile_interval, rng};
use crate::study::calls_per_round;
use crate::theory;
use crate::theory::phases::How;

/// Returns the number of clusters that the model simulates for a run of `size` nodes. Large clusters get fewer, because
/// they cost more and scatter less. Above 20,000 nodes the number is zero.
#[must_use]
pub const fn clusters(size: u32) -> usize {
    match size {
        0..=400 => 199,
        401..=2_000 => 49,
        2_001..=20_000 => 19,
        _ => 0,
    }
}

/// The number of bins of χ², before bins with too few expected events are merged.
const CHI2_BINS_MAX: usize = 10;

/// The minimum number of expected events in a bin.
const EVENTS_PER_BIN_MIN: f64 = 5.0;

/// Quantity of an event that is compared with the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quantity {
    /// Time until half of the nodes are informed, milliseconds.
    Half,
    /// Time until all nodes are informed, milliseconds.
    All,
    /// The number of nodes that are informed a quarter of a gossip interval after the start.
    ///
    /// It is used for strategies that do not wait for rounds. Their times depend on how fast the machine makes a hop,
    /// whereas the number of nodes that the hops reach depends on the strategy.
    Soon,
}

impl Quantity {
    /// Returns the quantity's name in the report. T_g is the gossip interval.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Half => "t50, ms",
            Self::All => "t100, ms",
            Self::Soon => "nodes after T_g/4",
        }
    }

    /// Returns the quantities that are tested for a strategy.
    #[must_use]
    pub(crate) fn of_strategy(how: How) -> &'static [Self] {
        match how {
            How::Eager => &[Self::Soon],
            How::Push | How::Pull | How::PushPull => &[Self::Half, Self::All],
        }
    }

    /// Returns the quantity's value for an event that reached the nodes at the sorted `times_ms`, in a cluster of
    /// `size` nodes with the gossip interval `interval_ms`.
    fn event_value(self, times_ms: &[f64], size: usize, interval_ms: f64) -> f64 {
        let nth = |rank: usize| times_ms.get(rank.max(1) - 1).copied().unwrap_or(f64::INFINITY);
        match self {
            Self::Half => nth((SHARES[0] * size as f64).ceil() as usize),
            Self::All => nth(size),
            Self::Soon => times_ms.partition_point(|time| *time <= interval_ms / 4.0) as f64,
        }
    }
}

/// The test of one quantity of a run against the same quantity in the model.
#[derive(Debug, Clone, PartialEq)]
pub struct Test {
    /// The quantity.
    pub quantity: Quantity,
    /// The quantity's median and interval over the run's events.
    pub measured: Summary,
    /// The model's prediction: the median of the simulated clusters' medians.
    pub model: f64,
    /// The middle 95 % of the simulated clusters' medians.
    pub model_interval: Interval,
    /// χ² of the run's events over the model's bins.
    pub chi2: f64,
    /// Number of bins.
    pub bins: usize,
    /// The p-value: the share of the simulated clusters whose χ² is at least as great as the run's.
    pub p: f64,
}

/// The measurements and tests of one run.
#[derive(Debug, Clone)]
pub struct Cell {
    /// True if the nodes were simulated.
    pub simulated: bool,
    /// The strategy with its fan-out, as in the plan.
    pub strategy: String,
    /// The setting's name.
    pub setting: String,
    /// Number of nodes.
    pub size: u32,
    /// Number of events that were started.
    pub events: usize,
    /// Number of events that reached every node that they had to reach.
    pub complete: usize,
    /// The times to inform 50, 90, 99 and 100 % of the nodes, in milliseconds.
    pub times: Vec<Summary>,
    /// Pairs of a time in milliseconds and the mean share of uninformed nodes at that time, up to the last receipt of
    /// any event.
    pub uninformed: Vec<(f64, f64)>,
    /// Datagrams, bytes, processor time and memory.
    pub traffic: Option<crate::metrics::traffic::TrafficSummary>,
    /// The traffic that the events caused.
    pub cost: Option<crate::metrics::cost::Cost>,
    /// The tests, or the reason why there are none.
    pub tests: Result<Vec<Test>, String>,
}

/// All compared runs.
#[derive(Debug, Clone)]
pub struct Goodness {
    /// Every run that has events.
    pub cells: Vec<Cell>,
}

impl Goodness {
    /// Tests every run of `results` that has events and more than one node. Calls `progress` after each run.
    pub fn of(results: &[Experiment], mut progress: impl FnMut(&Cell)) -> Self {
        let mut cells = Vec::new();
        for experiment in results {
            for run in experiment
                .runs
                .iter()
                .filter(|run| !run.events.is_empty() && run.key.size > 1)
            {
                let cell = Cell::from_run(experiment, run);
                progress(&cell);
                cells.push(cell);
            }
        }
        Self { cells }
    }

    /// Returns all tests, each with its run.
    pub fn tests(&self) -> impl Iterator<Item = (&Cell, &Test)> {
        self.cells
            .iter()
            .flat_map(|cell| cell.tests.iter().flatten().map(move |test| (cell, test)))
    }

    /// Returns the settings in the order of their first run.
    #[must_use]
    pub fn settings(&self) -> Vec<&str> {
        distinct_in_order(self.cells.iter().map(|cell| cell.setting.as_str()))
    }

    /// Returns the runs under one setting.
    #[must_use]
    pub fn under(&self, setting: &str) -> Vec<&Cell> {
        self.cells.iter().filter(|cell| cell.setting == setting).collect()
    }
}

/// Collects the distinct items of an iterator, in the order in which they first come.
pub(crate) fn distinct_in_order<'a>(items: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut seen: Vec<&str> = Vec::new();
    for item in items {
        if !seen.contains(&item) {
            seen.push(item);
        }
    }
    seen
}

impl Cell {
    fn from_run(experiment: &Experiment, run: &Run) -> Self {
        let metrics = RunMetrics::of(experiment, run);
        let complete = metrics
            .times
            .events
            .iter()
            .filter(|times| times[SHARES.len() - 1].is_finite())
            .count();

        Self {
            simulated: experiment.manifest.backend == Backend::Sim,
            strategy: strategy_label(experiment),
            setting: run.key.setting.clone(),
            size: run.key.size,
            events: run.events.len(),
            complete,
            tests: test_against_model(experiment, run, &metrics),
            uninformed: uninformed_shares(&metrics.curves),
            times: metrics.times.summary,
            traffic: metrics.traffic,
            cost: metrics.cost,
        }
    }
}

/// Samples the mean share of uninformed nodes in 400 equal steps, from 0 to the last receipt of any event. Returns
/// pairs of milliseconds and share.
fn uninformed_shares(curves: &[Curve]) -> Vec<(f64, f64)> {
    let last = curves
        .iter()
        .filter_map(|curve| curve.reached_ms.last())
        .copied()
        .fold(0.0, f64::max);
    let mean = |ms: f64| curves.iter().map(|curve| 1.0 - curve.share_at(ms)).sum::<f64>() / curves.len().max(1) as f64;
    (0..=400)
        .map(|step| last * f64::from(step) / 400.0)
        .map(|ms| (ms, mean(ms)))
        .collect()
}

/// Returns the name of the strategy and its fan-out.
fn strategy_label(experiment: &Experiment) -> String {
    let Ok(config) = experiment.manifest.plan.protocol.config() else {
        return "unknown".to_owned();
    };
    let name = match config.strategy {
        Strategy::Push => "push",
        Strategy::Pull => "pull",
        Strategy::PushPull => "push-pull",
        Strategy::Eager => "eager",
    };

    // An old plan may ask for behaviour that the protocol no longer has. `removed` lists those keys of the plan.
    if let Some(removed) = experiment.plan().removed_behaviour() {
        return if removed.contains("strategy =") {
            removed
        } else {
            format!("{name}, {removed}")
        };
    }

    // A growing fan-out rises with the size of the cluster.
    match config.fanout {
        Fanout::Fixed(fanout) => format!("{name} {fanout}"),
        Fanout::Growing => format!("{name}, growing"),
        Fanout::Logarithmic => format!("{name}, logarithmic"),
        Fanout::HeavyTail { .. } => format!("{name}, heavy tail"),
    }
}

/// Simulates the run with the model, and tests each quantity of its strategy. The error is a sentence that says why the
/// model cannot simulate this run.
fn test_against_model(experiment: &Experiment, run: &Run, metrics: &RunMetrics) -> Result<Vec<Test>, String> {
    let plan = &experiment.manifest.plan;
    let setting = run.setting.as_ref().ok_or("The plan has no such setting.")?;
    let model = theory::model(plan, setting)?;
    let size = run.key.size as usize;
    let cluster_count = clusters(run.key.size);
    if cluster_count == 0 {
        return Err(format!("N = {size} is too large to be simulated by the model."));
    }

    let calls = calls_per_round(&model, experiment, run);
    let starts = event_starts(experiment, run, size);
    let label = format!("analysis/goodness/{}/{}", run.key.size, run.key.setting);
    let mut rng = rng(experiment.manifest.seed, &label);
    // The times of receipt, by simulated cluster and event.
    let simulated_ms: Vec<Vec<Vec<f64>>> = (0..cluster_count)
        .map(|_| model.cluster(&calls, &starts, &mut rng))
        .collect();

    let test_quantity = |quantity: Quantity| {
        let value_of = |times: &[f64]| quantity.event_value(times, size, model.interval_ms);
        let observed: Vec<f64> = metrics.curves.iter().map(|curve| value_of(&curve.reached_ms)).collect();
        let expected: Vec<Vec<f64>> = simulated_ms
            .iter()
            .map(|cluster| cluster.iter().map(|event| value_of(event)).collect())
            .collect();

        let label = format!("{label}/{}", quantity.name());
        let measured = summarise(&observed, experiment.manifest.seed, &label)?;
        let (chi2, bins, p) = chi_square(&observed, &expected)?;

        let mut medians: Vec<f64> = expected.iter().filter_map(|cluster| median(cluster)).collect();
        medians.sort_unstable_by(f64::total_cmp);
        Some(Test {
            quantity,
            measured,
            model: median(&medians)?,
            model_interval: percentile_interval(&medians)?,
            chi2,
            bins,
            p,
        })
    };

    Ok(Quantity::of_strategy(model.how)
        .iter()
        .filter_map(|quantity| test_quantity(*quantity))
        .collect())
}

/// Returns the start of each event of the run in the form that the model takes: the milliseconds since the first event,
/// and the index of the event's origin among the nodes that were in the cluster when the run began.
fn event_starts(experiment: &Experiment, run: &Run, size: usize) -> Vec<(f64, usize)> {
    // A stay is the time of a node in the cluster, from one start to its end.
    let present_stays: Vec<usize> = (0..experiment.stays.len())
        .filter(|stay| experiment.stays[*stay].present(run.from))
        .collect();
    let first_start = run.events.iter().map(|event| event.t0).min().unwrap_or(0);

    let ms = |nanos: Nanos| nanos as f64 / 1e6;
    let origin_index = |stay: usize| {
        present_stays
            .iter()
            .position(|id| *id == stay)
            .filter(|index| *index < size)
            .unwrap_or(0)
    };
    run.events
        .iter()
        .map(|event| (ms(event.t0 - first_start), origin_index(event.origin)))
        .collect()
}

/// Tests `observed` against the model's `clusters`, and returns χ², the number of bins and the p-value.
///
/// The bins hold about equal shares of all values in `clusters`. The p-value is the share of the clusters, counting the
/// observed run as one, whose own χ² is at least as great. If nearly all values of the model are equal, they do not
/// fill two bins, and the squared distance of the means replaces χ².
///
/// Returns `None` if there are no clusters, or if the means are needed and a value is infinite.
#[must_use]
pub(crate) fn chi_square(observed: &[f64], clusters: &[Vec<f64>]) -> Option<(f64, usize, f64)> {
    let mut pooled: Vec<f64> = clusters.iter().flatten().copied().collect();
    // The mean is meaningless if some events never reached their nodes.
    let is_finite = pooled.iter().chain(observed).all(|value| value.is_finite());
    pooled.sort_unstable_by(f64::total_cmp);

    let total = pooled.len() as f64;
    let n = observed.len() as f64;
    let share_up_to = |bound: f64| pooled.partition_point(|value| *value <= bound) as f64 / total;

    // These are the inclusive upper ends of the bins. The last bin has no upper end.
    let mut bounds: Vec<f64> = Vec::new();
    let mut binned_share = 0.0;
    for cut in 1..CHI2_BINS_MAX {
        let Some(&bound) = pooled.get(pooled.len() * cut / CHI2_BINS_MAX) else {
            break;
        };
        let share = share_up_to(bound);
        if (share - binned_share) * n >= EVENTS_PER_BIN_MIN && (1.0 - share) * n >= EVENTS_PER_BIN_MIN {
            bounds.push(bound);
            binned_share = share;
        }
    }

    // Returns the p-value: the share of the clusters, and of the run itself, whose `statistic` reaches `value`.
    let p_value = |value: f64, statistic: &dyn Fn(&[f64]) -> f64| {
        // The tolerance allows for rounding, since the sums are formed in another order.
        let at_least_as_far = clusters
            .iter()
            .filter(|cluster| statistic(cluster) >= value - 1e-9)
            .count();
        (at_least_as_far + 1) as f64 / (clusters.len() + 1) as f64
    };

    if bounds.is_empty() {
        let mean = |sample: &[f64]| sample.iter().sum::<f64>() / sample.len() as f64;
        let centre = mean(&pooled);
        let distance = |sample: &[f64]| (mean(sample) - centre).powi(2);
        let value = distance(observed);
        return (is_finite && !pooled.is_empty()).then(|| (value, 1, p_value(value, &distance)));
    }

    let cumulative_shares: Vec<f64> = bounds.iter().map(|bound| share_up_to(*bound)).chain([1.0]).collect();
    let statistic = |sample: &[f64]| {
        let mut counts = vec![0.0; cumulative_shares.len()];
        for value in sample {
            counts[bounds.partition_point(|bound| bound < value)] += 1.0;
        }

        let mut previous_share = 0.0;
        let mut chi2 = 0.0;
        for (share, count) in cumulative_shares.iter().zip(counts) {
            let expected = (share - previous_share) * sample.len() as f64;
            chi2 += (count - expected).powi(2) / expected;
            previous_share = *share;
        }
        chi2
    };

    let chi2 = statistic(observed);
    Some((chi2, cumulative_shares.len(), p_value(chi2, &statistic)))
}

/// Returns the pairs of runs whose strategies were measured in the opposite order to the model's. The first run of a
/// pair is the one that the model predicts to be quicker. `cells` should have one size and setting.
///
/// The model's order counts only if the middle 95 % of its clusters do not overlap for the two runs. The measured order
/// counts only if the intervals of the two medians do not overlap.
#[must_use]
pub(crate) fn swapped<'a>(cells: &[&'a Cell], quantity: Quantity) -> Vec<(&'a Cell, &'a Cell)> {
    let with_test = |cell: &'a Cell| {
        let tests = cell.tests.as_ref().ok()?;
        tests
            .iter()
            .find(|test| test.quantity == quantity)
            .map(|test| (cell, test))
    };
    let tested: Vec<(&Cell, &Test)> = cells.iter().copied().filter_map(with_test).collect();

    let mut swapped = Vec::new();
    for (index, (a, test_a)) in tested.iter().enumerate() {
        for (b, test_b) in &tested[index + 1..] {
            for (quick, slow, first, second) in [(test_a, test_b, *a, *b), (test_b, test_a, *b, *a)] {
                let is_model_ordered = quick.model_interval.high < slow.model_interval.low;
                if is_model_ordered && quick.measured.interval.low > slow.measured.interval.high {
                    swapped.push((first, second));
                }
            }
        }
    }

    swapped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::theory::phases::Model;

    /// The model has 400 values, four times each number from 1 to 100. The χ² of 40 observations is worked out by hand.
    #[test]
    fn chi_square_is_that_of_the_hand() {
        let clusters: Vec<Vec<f64>> = (0..4).map(|_| (1..=100).map(f64::from).collect()).collect();
        // Deciles would expect only four events each, which is too few. Every second bound is therefore taken, which
        // gives five bins of about 8 events.
        let observed: Vec<f64> = (0..40).map(|i| if i < 20 { 5.0 } else { 95.0 }).collect();

        let (chi2, bins, p) = chi_square(&observed, &clusters).expect("bins");

        // The bounds are the values at the indices 80, 160, 240 and 320 of the 400, namely 21, 41, 61 and 81. Of 40
        // events, the first bin expects 21 % (8.4), the middle bins 20 % (8.0) each, and the last 19 % (7.6).
        let by_hand = (20.0_f64 - 8.4).powi(2) / 8.4 + 3.0 * 8.0 + (20.0_f64 - 7.6).powi(2) / 7.6;
        assert_eq!(bins, 5);
        assert!((chi2 - by_hand).abs() < 1e-9, "{chi2} {by_hand}");
        assert!(
            (p - 0.2).abs() < 1e-12,
            "none of the four clusters is as far out: (0 + 1) / (4 + 1), not {p}"
        );
    }

    #[test]
    fn where_the_model_always_says_the_same_the_means_are_compared() {
        let clusters = vec![vec![32.0; 50]; 19];
        assert_eq!(chi_square(&[32.0; 50], &clusters), Some((0.0, 1, 1.0)));

        let (distance, bins, p) = chi_square(&[31.0; 50], &clusters).expect("clusters");
        assert_eq!((distance, bins), (1.0, 1));
        assert!((p - 0.05).abs() < 1e-12, "none of 19 is as far out: 1 / 20, not {p}");

        assert_eq!(chi_square(&[1.0], &[]), None);
    }

    /// Compares runs of the model with the model itself. The p-values are then uniform, so about one in twenty is at
    /// most 0.05. The test allows four standard deviations more than that. Runs of a different model must be detected.
    #[test]
    fn runs_of_the_model_fit_it_and_runs_of_another_do_not() {
        let model = Model::plain(100.0, 1);
        let slower = Model { loss: 0.25, ..model };
        let starts: Vec<(f64, usize)> = (0..60)
            .map(|event| (f64::from(event) * 137.0, event as usize % 16))
            .collect();
        let calls = [1; 16];
        let mut rng = rng(5, "goodness");
        let mut play = |model: &Model, clusters: usize| -> Vec<Vec<f64>> {
            let half = |times: &Vec<f64>| Quantity::Half.event_value(times, 16, 100.0);
            (0..clusters)
                .map(|_| model.cluster(&calls, &starts, &mut rng).iter().map(half).collect())
                .collect()
        };

        // `hearsay_testing::size` chooses between a value for quick test runs and one for thorough runs.
        let clusters = play(&model, hearsay_testing::size(99, 199));
        let (runs, rejected_max) = hearsay_testing::size((40, 8), (200, 22));
        let same = play(&model, runs);
        let rejected = same
            .iter()
            .filter(|run| chi_square(run, &clusters).expect("bins").2 <= 0.05)
            .count();
        assert!(rejected <= rejected_max, "{rejected} of {runs}");

        let other = play(&slower, 20);
        let found = other
            .iter()
            .filter(|run| chi_square(run, &clusters).expect("bins").2 <= 0.05)
            .count();
        assert!(found >= 16, "{found} of 20");
    }
}
