//! Reads the times of simulated clusters, against which a report checks the times of real clusters. They are in the
//! file `simulated.csv`, which `gossip-sim times` writes into a result folder.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use gossip_plan::{Backend, RunKey};
use gossip_records::manifest::Manifest;

use crate::clusters::{CLUSTERS_MIN, prediction_interval};
use crate::input;
use crate::load::Experiment;
use crate::stats::{Interval, percentile_interval};

/// Name of the file in a result folder.
pub(crate) const FILE_NAME: &str = "simulated.csv";

/// The share of reports in which chance alone may put a row of the summary table beyond its limits, assuming that the
/// clusters' times are log-normally distributed.
pub(crate) const FALSE_ALARM_RATE: f64 = 0.05;

/// The bands by size and setting.
pub(crate) type SimulatedBands = BTreeMap<RunKey, Band>;

/// The middle 95 % of the simulated clusters of one size and setting.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Band {
    /// Each cluster's median time until all nodes knew an event, in milliseconds.
    pub clusters: Vec<f64>,
    /// For ascending numbers of informed nodes, the middle 95 % of the clusters' median times to reach that number, in
    /// milliseconds.
    pub informed: Vec<(u32, Interval)>,
    /// The middle 95 % of the clusters' median times until all nodes knew an event, in milliseconds.
    pub all_know: Interval,
}

/// Reason why a result has no band.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NoBandReason {
    /// The result itself comes from the simulator.
    Simulation,
    /// The plan has an application, which the simulator cannot run.
    Application,
    /// All settings ran other programs than Hearsay, for which `gossip-sim times` writes no times.
    Program,
    /// The result has no `simulated.csv`.
    NoFile,
    /// The file cannot be used. The text gives the error and its remedy.
    Unusable(String),
}

impl NoBandReason {
    /// Returns the reason why the result with this `manifest` has no `simulated.csv`.
    pub(crate) fn from_manifest(manifest: &Manifest) -> Self {
        if manifest.backend == Backend::Sim {
            Self::Simulation
        } else if manifest.plan.application.is_empty() {
            Self::NoFile
        } else {
            Self::Application
        }
    }
}

impl fmt::Display for NoBandReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("There is no band of simulated clusters: ")?;
        match self {
            Self::Simulation => f.write_str("this result is itself simulated."),
            Self::Application => f.write_str("the simulator cannot run the plan's application."),
            Self::Program => f.write_str("only Hearsay's nodes get one."),
            Self::NoFile => write!(
                f,
                "the result has no {FILE_NAME}. gossip-sim times writes it from the plan, but cannot simulate foreign \
                 programs."
            ),
            Self::Unusable(_) => write!(f, "{FILE_NAME} cannot be used, see the warning."),
        }
    }
}

/// Reads the bands of `experiment` from its result `folder`.
pub(crate) fn read_bands(folder: &Path, experiment: &Experiment) -> Result<SimulatedBands, NoBandReason> {
    let manifest = &experiment.manifest;
    let settings = &manifest.plan.settings;
    if settings
        .iter()
        .all(|setting| experiment.describe_program(&setting.name).is_some())
    {
        return Err(NoBandReason::Program);
    }

    let path = folder.join(FILE_NAME);
    if !path.exists() {
        return Err(NoBandReason::from_manifest(manifest));
    }

    parse_bands(&path)
        .map_err(|error| NoBandReason::Unusable(format!("{error:#}. Write the file again with gossip-sim times.")))
}

fn parse_bands(path: &Path) -> anyhow::Result<SimulatedBands> {
    // The times in milliseconds, by size and setting, then by cluster, then by the number of informed nodes.
    let mut groups: BTreeMap<RunKey, BTreeMap<u64, BTreeMap<u32, f64>>> = BTreeMap::new();
    input::read_table(path, &["size", "setting", "cluster", "informed", "ms"], |row| {
        let key = RunKey {
            size: row.parse_integer("size")?,
            setting: row.text("setting").to_owned(),
        };
        let cluster = groups
            .entry(key)
            .or_default()
            .entry(row.parse_integer("cluster")?)
            .or_default();
        cluster.insert(row.parse_integer("informed")?, row.parse_non_negative("ms")?);
        Ok(())
    })?;

    let bands = groups.into_iter().filter_map(|(key, clusters)| {
        let clusters: Vec<_> = clusters.into_values().collect();
        Some((key, Band::from_clusters(&clusters)?))
    });
    Ok(bands.collect())
}

impl Band {
    /// Computes the band from each cluster's times, which are keyed by the number of informed nodes. If nodes sleep or
    /// leave, the clusters may end at different numbers. For numbers beyond its last one, a cluster contributes its
    /// time until all nodes knew. Returns `None` if there are no times.
    fn from_clusters(clusters: &[BTreeMap<u32, f64>]) -> Option<Self> {
        let interval_to = |informed: u32| {
            let time = |cluster: &BTreeMap<u32, f64>| {
                let (_, ms) = cluster.range(informed..).next().or(cluster.last_key_value())?;
                Some(*ms)
            };
            let mut times: Vec<f64> = clusters.iter().filter_map(time).collect();
            times.sort_unstable_by(f64::total_cmp);
            percentile_interval(&times)
        };

        let longest = clusters.iter().max_by_key(|cluster| cluster.keys().next_back())?;
        let informed = longest
            .keys()
            .filter_map(|count| Some((*count, interval_to(*count)?)))
            .collect();
        let all_know_times = clusters
            .iter()
            .filter_map(|cluster| Some(*cluster.last_key_value()?.1))
            .collect();
        Some(Self {
            clusters: all_know_times,
            informed,
            all_know: interval_to(u32::MAX)?,
        })
    }

    /// Returns the range within which chance explains the mean time of `measured` real clusters, in a report that
    /// judges `rows` such means. Returns `None` if there are too few simulated clusters.
    ///
    /// The rows share [`FALSE_ALARM_RATE`] equally (Bonferroni). The range always includes the band. If `measured` is
    /// 1, it also includes every simulated cluster. It has no upper end if a simulated cluster did not finish.
    pub(crate) fn chance_limits(&self, measured: usize, rows: usize) -> Option<Interval> {
        let finite: Vec<f64> = self.clusters.iter().copied().filter(|ms| ms.is_finite()).collect();
        let confidence = 1.0 - FALSE_ALARM_RATE / rows as f64;
        let predicted = prediction_interval(&finite, measured, confidence).unwrap_or(self.all_know);

        // The prediction is widened to the observed times, because times are not always log-normal: the times of events
        // that take few hops come in steps.
        let observed = self
            .clusters
            .iter()
            .copied()
            .filter(|ms| measured == 1 || ms.is_infinite());
        let values = || {
            observed
                .clone()
                .chain([predicted.low, predicted.high, self.all_know.low, self.all_know.high])
        };
        let limits = Interval {
            low: values().fold(f64::INFINITY, f64::min),
            high: values().fold(0.0, f64::max),
        };

        (self.clusters.len() >= CLUSTERS_MIN).then_some(limits)
    }
}

#[cfg(test)]
mod tests {
    use rand_distr::{Distribution, Gamma};

    use super::*;
    use crate::stats::rng;

    #[test]
    fn chance_marks_few_reports_of_many_rows_and_a_slower_cluster_is_marked() {
        let mut rng = rng(1, "marks");
        let times = Gamma::new(400.0, 1.0).expect("a deviation of 5 %");
        let mut is_marked = |factor: f64| {
            let clusters: Vec<_> = (0..40).map(|_| BTreeMap::from([(8, times.sample(&mut rng))])).collect();
            let limits = Band::from_clusters(&clusters)
                .and_then(|band| band.chance_limits(1, 5))
                .expect("40 clusters");
            !(limits.low..=limits.high).contains(&(factor * times.sample(&mut rng)))
        };

        let by_chance = (0..400).filter(|_| (0..5).any(|_| is_marked(1.0))).count();
        let slower = (0..100).filter(|_| is_marked(1.3)).count();

        assert!(by_chance <= 40 && slower >= 95, "{by_chance} of 400, {slower} of 100");
    }
}
