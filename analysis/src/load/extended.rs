//! Holds the contents of a log that [`Experiment`] has no field for: the extensions of the experiment's plan, the
//! traffic of idle clusters, and the records of the reflector. The reflector is the component that injects faults in
//! the network, outside the nodes.
//!
//! A plan's *extensions* are the keys of its file that `Plan` has no field for. A *setting* is a named variant of the
//! plan.

use std::collections::BTreeMap;

use event_log::manifest::{Manifest, NodeProgram};
use event_log::plan::{self, ExtendedPlan, FaultOptions, Part, Plan, Setting};
use event_log::record::FaultCounts;

use super::{Experiment, Run, Snapshot, StayId, Traffic};

/// The contents of a log that its [`Experiment`] does not hold.
#[derive(Debug, Clone)]
pub(crate) struct LogExtras {
    /// The plan with its extensions.
    pub plan: ExtendedPlan,
    /// All runs of the plan, by index.
    pub planned_runs: Vec<plan::Run>,
    /// The part of the plan's runs that the log covers, if the experiment was split into parts.
    pub part: Option<Part>,
    /// A description of the nodes, if another engine than the laboratory's master started them.
    pub external_nodes: Option<String>,
    /// The program that took the place of Hearsay's node, if the manifest names one.
    pub node_program: Option<NodeProgram>,
    /// True if the nodes were Serf agents. It is taken from the nodes' records, because older manifests do not name the
    /// program.
    pub is_serf: bool,
    /// True if any node recorded the state of a member.
    pub has_member_changes: bool,
    /// Each node's traffic counts at the beginning of the idle time before a run, by run and stay. A stay is a node's
    /// time in the cluster from one start to its end.
    pub idle_traffic: BTreeMap<(u32, StayId), Snapshot<Traffic>>,
    /// The records of the reflector, by run.
    pub reflector_records: BTreeMap<u32, ReflectorRecords>,
}

/// The reflector's records of one run.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReflectorRecords {
    /// The first and the last cumulative fault counts for each node, by the node's name.
    pub faults: BTreeMap<String, [FaultCounts; 2]>,
    /// The reflector's last named counters for each node, by the node's name.
    pub nodes: BTreeMap<String, BTreeMap<String, u64>>,
    /// The reflector's counters about itself.
    pub counters: BTreeMap<String, u64>,
}

impl LogExtras {
    /// Creates the extras for a log of `plan`, before any record has been read.
    pub(crate) fn new(plan: ExtendedPlan, part: Option<Part>) -> Self {
        Self {
            planned_runs: plan.runs(),
            plan,
            part,
            external_nodes: None,
            node_program: None,
            is_serf: false,
            has_member_changes: false,
            idle_traffic: BTreeMap::new(),
            reflector_records: BTreeMap::new(),
        }
    }

    /// Returns the extras of a log whose plan has no extensions.
    pub(crate) fn without_extensions(manifest: &Manifest) -> Self {
        Self::new(manifest.plan.clone().into(), None)
    }

    /// Describes the program that the nodes of a setting ran. Returns `None` if they ran Hearsay.
    pub(crate) fn describe_program(&self, setting: &str) -> Option<String> {
        match (self.plan.program(setting), &self.node_program) {
            (Some(command), _) => Some(format!(
                "{}, topology {}",
                command.join(" "),
                self.plan.topology(setting)
            )),
            (None, Some(program)) => Some(program.name.clone()),
            (None, None) => self.is_serf.then(|| "Serf".to_owned()),
        }
    }

    /// Returns true if the nodes of a setting record the states of members. Hearsay's nodes do, and a program that
    /// speaks Maelstrom's protocol never does. Any other node program counts if the log has such a record.
    pub(crate) fn has_membership(&self, setting: &str) -> bool {
        self.plan.program(setting).is_none() && (self.has_member_changes || self.describe_program(setting).is_none())
    }

    /// Returns true if fault number `fault` of `run` is a pause. The plan and the records store a pause as a sleep.
    pub(crate) fn is_pause(&self, run: &Run, fault: u32) -> bool {
        self.plan.fault_options(&run.key.setting, fault).is_pause
    }

    /// Returns true if any setting has a pause.
    pub(crate) fn has_pauses(&self) -> bool {
        let settings = self.plan.extensions.settings.iter();
        settings
            .flat_map(|setting| &setting.options)
            .any(|options| options.is_pause)
    }

    /// Returns the word for the state of a node that is not awake, which depends on the plan's faults.
    pub(crate) fn unawake_word(&self) -> &'static str {
        let has_sleep = |setting: &Setting| {
            let is_pause = |index: u32| self.plan.fault_options(&setting.name, index).is_pause;
            (0..)
                .zip(&setting.faults)
                .any(|(index, fault)| fault.sleep.is_some() && !is_pause(index))
        };

        if !self.has_pauses() {
            "asleep"
        } else if self.plan.settings().iter().any(has_sleep) {
            "asleep or paused"
        } else {
            "paused"
        }
    }

    /// Returns the plan with the protocol of `setting` in place of its own, as the theoretical model needs it.
    ///
    /// # Errors
    /// Names the feature of the setting that the model cannot simulate.
    pub(crate) fn plan_for_model(&self, setting: &Setting) -> Result<Plan, String> {
        let plan = &self.plan;
        let name = &setting.name;
        let mut fault_texts = (0..).zip(plan.describe_faults(name));

        if let Some(program) = self.describe_program(name) {
            Err(format!("the program {program}"))
        } else if plan.traffic(name).is_some() {
            Err("application traffic".to_owned())
        } else if let Some((_, text)) =
            fault_texts.find(|(index, _)| *plan.fault_options(name, *index) != FaultOptions::default())
        {
            Err(format!("the fault \"{text}\""))
        } else {
            let without_extensions = plan.as_released();
            Ok(Plan {
                protocol: plan.protocol(name).clone(),
                ..without_extensions.clone()
            })
        }
    }

    /// Returns the seed of the cluster of run `index`.
    pub(crate) fn cluster_seed(&self, experiment: &Experiment, index: u32) -> u64 {
        self.planned_runs
            .get(index as usize)
            .map_or(experiment.manifest.seed, |run| run.seed)
    }
}
