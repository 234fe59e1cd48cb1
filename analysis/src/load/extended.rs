//! The contents of a log that [`Experiment`] has no place for: the plan's extensions, idle traffic, and the records of
//! the reflector.

use std::collections::BTreeMap;

use event_log::manifest::{Manifest, NodeProgram};
use event_log::plan::{self, ExtendedPlan, FaultOptions, Part, Plan, Setting};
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
    /// The program that took the place of Hearsay's node, if the manifest names one.
    pub node_program: Option<NodeProgram>,
    /// True if the nodes were Serf agents, which older manifests do not say.
    pub is_serf: bool,
    /// True if any node recorded the state of a member.
    pub has_changes: bool,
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
        Self {
            planned: plan.runs(),
            plan,
            part,
            awaited: None,
            node_program: None,
            is_serf: false,
            has_changes: false,
            idle: BTreeMap::new(),
            reflected: BTreeMap::new(),
        }
    }

    /// Returns the extras of a log whose plan has no extensions.
    pub(crate) fn plain(manifest: &Manifest) -> Self {
        Self::new(manifest.plan.clone().into(), None)
    }

    /// Describes the program that the nodes of a setting ran. `None` if they ran Hearsay.
    pub(crate) fn program(&self, setting: &str) -> Option<String> {
        match (self.plan.program(setting), &self.node_program) {
            (Some(words), _) => Some(format!("{}, topology {}", words.join(" "), self.plan.topology(setting))),
            (None, Some(program)) => Some(program.name.clone()),
            (None, None) => self.is_serf.then(|| "Serf".to_owned()),
        }
    }

    /// Returns true if the nodes of a setting tell what they know of members. A Maelstrom program never does, and
    /// another node program may.
    pub(crate) fn has_membership(&self, setting: &str) -> bool {
        self.plan.program(setting).is_none() && (self.has_changes || self.program(setting).is_none())
    }

    /// Returns the plan for the model of a setting, which has the setting's protocol.
    ///
    /// # Errors
    /// The part of the setting that the model does not know.
    pub(crate) fn modelled(&self, setting: &Setting) -> Result<Plan, String> {
        let (plan, name) = (&self.plan, &setting.name);
        let mut texts = (0..).zip(plan.describe_faults(name));
        if let Some(program) = self.program(name) {
            Err(format!("the program {program}"))
        } else if plan.traffic(name).is_some() {
            Err("application traffic".to_owned())
        } else if let Some((_, text)) =
            texts.find(|(index, _)| *plan.fault_options(name, *index) != FaultOptions::default())
        {
            Err(format!("the fault \"{text}\""))
        } else {
            Ok(Plan { protocol: plan.protocol(name).clone(), ..plan.plan.clone() })
        }
    }

    /// Returns the seed of the cluster of run `index`.
    pub(crate) fn seed(&self, experiment: &Experiment, index: u32) -> u64 {
        self.planned.get(index as usize).map_or(experiment.manifest.seed, |run| run.seed)
    }
}
