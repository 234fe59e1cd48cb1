//! The band of simulated clusters, from the file `simulated.csv` that `gossip-sim times` writes into a result folder.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use event_log::manifest::Manifest;
use event_log::plan::{Backend, RunKey};

use crate::input;
use crate::stats::{Interval, percentile_interval};

/// Name of the file in a result folder.
pub(crate) const FILE: &str = "simulated.csv";

/// The bands by size and setting.
pub(crate) type Simulated = BTreeMap<RunKey, Band>;

/// The middle 95 % of the simulated clusters of one size and setting.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Band {
    /// Number of clusters.
    pub clusters: usize,
    /// Numbers of informed nodes, ascending, each with the clusters' median times until then, milliseconds.
    pub informed: Vec<(u32, Interval)>,
    /// The clusters' median times until all knew, milliseconds.
    pub all_know: Interval,
}

/// Reason why a result has no band.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Absent {
    /// The result is a simulation.
    Simulation,
    /// The plan has an application.
    Application,
    /// There is no file.
    NoFile,
    /// The file cannot be used: the error and its remedy.
    Unusable(String),
}

impl Absent {
    /// Returns the reason why the result of `manifest` has no file.
    pub(crate) fn of(manifest: &Manifest) -> Self {
        if manifest.backend == Backend::Sim {
            Self::Simulation
        } else if manifest.plan.application.is_empty() {
            Self::NoFile
        } else {
            Self::Application
        }
    }
}

impl fmt::Display for Absent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("There is no band of simulated clusters: ")?;
        match self {
            Self::Simulation => f.write_str("this result is itself simulated."),
            Self::Application => f.write_str("the simulator cannot run the plan's application."),
            Self::NoFile => write!(
                f,
                "the result has no {FILE}. gossip-sim times writes it from the plan, but cannot simulate foreign \
                 programs."
            ),
            Self::Unusable(_) => write!(f, "{FILE} cannot be used, see the warning."),
        }
    }
}

/// Reads the bands of the result in `folder`.
pub(crate) fn read(folder: &Path, manifest: &Manifest) -> Result<Simulated, Absent> {
    let path = folder.join(FILE);
    if !path.exists() {
        return Err(Absent::of(manifest));
    }
    parse(&path).map_err(|error| Absent::Unusable(format!("{error}. Write the file again with gossip-sim times.")))
}

fn parse(path: &Path) -> Result<Simulated, String> {
    let mut groups: BTreeMap<RunKey, BTreeMap<u64, BTreeMap<u32, f64>>> = BTreeMap::new();
    input::read(path, &["size", "setting", "cluster", "informed", "ms"], |row| {
        let key = RunKey { size: row.whole("size")?, setting: row.text("setting").to_owned() };
        let cluster = groups.entry(key).or_default().entry(row.whole("cluster")?).or_default();
        cluster.insert(row.whole("informed")?, row.amount("ms")?);
        Ok(())
    })?;
    Ok(groups
        .into_iter()
        .filter_map(|(key, clusters)| Some((key, Band::of(&clusters.into_values().collect::<Vec<_>>())?)))
        .collect())
}

impl Band {
    /// Takes the band from each cluster's times by the number of informed nodes. If nodes sleep or leave, clusters
    /// may end at different numbers; beyond its last one a cluster has its time until all knew.
    fn of(clusters: &[BTreeMap<u32, f64>]) -> Option<Self> {
        let until = |informed: u32| {
            let time =
                |cluster: &BTreeMap<u32, f64>| Some(*cluster.range(informed..).next().or(cluster.last_key_value())?.1);
            let mut times: Vec<f64> = clusters.iter().filter_map(time).collect();
            times.sort_unstable_by(f64::total_cmp);
            percentile_interval(&times)
        };
        let longest = clusters.iter().max_by_key(|cluster| cluster.keys().next_back())?;
        let informed = longest.keys().filter_map(|count| Some((*count, until(*count)?))).collect();
        Some(Self { clusters: clusters.len(), informed, all_know: until(u32::MAX)? })
    }
}
