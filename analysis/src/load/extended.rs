//! The contents of a log that [`Experiment`] has no place for: the plan's extensions, idle traffic, and the records of
//! the reflector.

use std::collections::BTreeMap;

use event_log::manifest::Manifest;
use event_log::plan::{self, ExtendedPlan, Part};
use event_log::record::FaultCounts;

use super::{Experiment, Snapshot, StayId, Traffic};

/// The rest of a log beside its [`Experiment`].
#[derive(Debug, Clone)]
pub(crate) struct Extras {
    /// The plan with its extensions.
    pub plan: ExtendedPlan,
    /// All runs of the plan, by index.
    pub planned: Vec<plan::Run>,
    /// Set if the log has only some of these.
    pub part: Option<Part>,
    /// Description of the nodes, if another engine started them.
    pub awaited: Option<String>,
    /// A node's counts at the beginning of the idle time before a run, by run and node.
    pub idle: BTreeMap<(u32, StayId), Snapshot<Traffic>>,
    /// The records of the reflector, by run.
    pub reflected: BTreeMap<u32, Reflected>,
}

/// The reflector's records of one run.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reflected {
    /// First and last cumulative counts of the faults of each node, by its name.
    pub faults: BTreeMap<String, [FaultCounts; 2]>,
    /// Its last counters for each node, by the node's name.
    pub nodes: BTreeMap<String, BTreeMap<String, u64>>,
    /// Its own counters.
    pub counters: BTreeMap<String, u64>,
}

impl Extras {
    /// Returns the extras of a log of `plan` without records.
    pub(crate) fn new(plan: ExtendedPlan, part: Option<Part>) -> Self {
        Self { planned: plan.runs(), plan, part, awaited: None, idle: BTreeMap::new(), reflected: BTreeMap::new() }
    }

    /// Returns the extras of a log whose plan has no extensions.
    pub(crate) fn plain(manifest: &Manifest) -> Self {
        Self::new(manifest.plan.clone().into(), None)
    }

    /// Returns the seed of the cluster of run `index`.
    pub(crate) fn seed(&self, experiment: &Experiment, index: u32) -> u64 {
        self.planned.get(index as usize).map_or(experiment.manifest.seed, |run| run.seed)
    }
}
