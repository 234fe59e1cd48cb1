//! Defines plans, the descriptions of experiments that `gossip-master` runs on real nodes and `gossip-sim` simulates.
//!
//! A plan is a TOML file. Unknown keys are refused and every value is checked. An error names the file, the line, the
//! value, and what would be valid.
//!
//! This module has the types. `parse` reads a file and phrases its errors, and `check` has the rules that involve
//! several values. [`schedule`] and [`origins`] draw from the seed which nodes suffer a fault and which nodes start
//! events. [`ExtendedPlan`] adds the keys that [`Plan`] has no field for. `outages` tracks the periods in which faults
//! make a node unreachable, and `topology` has the graph of neighbours for nodes that run a Maelstrom program.
//! `graph` reads the files of graphs for topologies and networks.

#[macro_use]
mod check;
mod extended;
mod graph;
pub mod network;
pub mod origins;
mod outage_kind;
mod outages;
mod parse;
pub mod schedule;
mod topology;
mod traffic;

use std::fmt;

use netem::spec::{Delay, DropNext, Loss, Sleep, Span};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

#[doc(hidden)]
pub use extended::NodeNetwork;
pub use extended::{
    ExtendedPlan, Extensions, FaultExtensions, FaultOptions, Formula, Judge, Measure, Part, Place, PublishedResult,
    Repeat, Run, SettingExtensions, SweepPoint,
};
pub use network::Network;
#[doc(hidden)]
pub use outage_kind::OutageKind;
pub use parse::PlanError;
pub use topology::{EdgeFile, EdgeProperties, RandomGraph, Topology};
pub use traffic::{Partners, Requests, Traffic};

use crate::protocol::Protocol;

/// Largest cluster of real nodes in a plan.
pub const SIZE_MAX: u32 = 4096;

/// Largest simulated cluster.
pub const SIM_SIZE_MAX: u32 = 1_000_000;

/// Largest number of events in one run.
pub const EVENTS_MAX: u32 = 100_000;

/// An experiment. Each combination of a cluster size and a setting (a named set of faults) is one run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Name of the plan: letters, digits, `-` and `_`.
    pub name: String,
    /// The question that the experiment answers. It appears at the top of the report.
    #[serde(default)]
    pub question: String,
    /// The seed from which all randomness is derived.
    #[serde(default = "default_seed")]
    pub seed: u64,
    /// The cluster.
    pub cluster: Cluster,
    /// The network between the nodes. Real nodes emulate it on top of their real network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Network>,
    /// Configuration of the protocol.
    #[serde(default)]
    pub protocol: Protocol,
    /// The events that the nodes broadcast in each run.
    #[serde(default)]
    pub events: Events,
    /// A program and its arguments, which every node starts beside its agent, in the folder of the plan. The program
    /// uses the agent's API, and finds the API's socket in the environment variable `HEARSAY_API`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub application: Vec<String>,
    /// The recordings to make in addition to the log.
    #[serde(default, skip_serializing_if = "Recording::is_default")]
    pub record: Recording,
    /// Sets of faults. Each is run at every size. An empty list means one setting without faults.
    #[serde(default = "default_settings", rename = "setting")]
    pub settings: Vec<Setting>,
}

/// The recordings that real nodes make in addition to the log. The simulator ignores these keys, because it can repeat
/// a run exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Recording {
    /// Whether to record all inputs and outputs of each node, for `gossip-sim inputs`. They are stored in
    /// `inputs/<node>.<life>.rec` in the result folder.
    pub inputs: bool,
    /// The maximum size of the recording of one life of a node (from one start to its exit), in MiB.
    pub inputs_max_mib: u32,
}

impl Default for Recording {
    fn default() -> Self {
        Self { inputs: false, inputs_max_mib: 64 }
    }
}

impl Recording {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Sizes of the cluster, and how it forms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Numbers of nodes. Each size is run in turn, from the smallest to the largest.
    pub sizes: Vec<u32>,
    /// Time limit until every node sees every node.
    #[serde(default = "default_convergence_limit")]
    pub convergence_limit: Span,
    /// The way in which the nodes join before the first event.
    #[serde(default, skip_serializing_if = "Start::is_joined")]
    pub start: Start,
}

/// The way in which the nodes of a cluster join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// Each node joins through up to three earlier ones.
    #[default]
    Joined,
    /// All nodes start first, and then they all join through the first node at the same moment. This puts the greatest
    /// load on the join protocol.
    Burst,
    /// All nodes know each other from the start. This is meant for simulated clusters that would take too long to join,
    /// or whose joining does not matter.
    Preloaded,
}

impl Start {
    fn is_joined(&self) -> bool {
        *self == Self::Joined
    }
}

/// The workload of a run: events, each of which starts at a node that is drawn from the seed. By default each event
/// waits until the previous one has finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Events {
    /// Number of events per run.
    pub count: u32,
    /// Length of each payload, bytes.
    pub payload_bytes: u32,
    /// The time after an event's start during which the master, which conducts the experiment, collects no records from
    /// the nodes, so that this traffic does not disturb the spread. Faults that are due in this time are still ordered.
    pub quiet: Span,
    /// Time limit for an event to reach the last living node.
    pub limit: Span,
    /// If given, events do not wait for each other. Time is divided into intervals of this length, and one event
    /// starts at a random moment of each, drawn from the seed. `quiet` then follows the last start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<Span>,
}

impl Default for Events {
    fn default() -> Self {
        Self {
            count: 20,
            payload_bytes: 64,
            quiet: Span::from_millis(1_500),
            limit: Span::from_millis(30_000),
            every: None,
        }
    }
}

/// A named set of faults.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setting {
    /// The name of the setting in plots and tables.
    pub name: String,
    /// The faults. Empty for a run without faults.
    #[serde(default, rename = "fault")]
    pub faults: Vec<Fault>,
    /// The network under this setting. It replaces the plan's network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Network>,
}

/// One fault with its nodes and its time. Has exactly one of `loss`, `delay`, `drop_next`, `sleep`, `partition`,
/// `leave`, `crash` and `churn`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// Each datagram is lost independently with a given probability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// Datagrams are delayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Delay>,
    /// The next datagrams are dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drop_next: Option<DropNext>,
    /// The node sends and receives nothing for a while.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sleep: Option<Sleep>,
    /// The chosen nodes and all others cannot reach each other for a while.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<Partition>,
    /// The node leaves gracefully and exits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leave: Option<Leave>,
    /// The node is killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash: Option<Crash>,
    /// Nodes join, leave and crash at random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub churn: Option<Churn>,
    /// The nodes that suffer the fault.
    #[serde(default)]
    pub nodes: Nodes,
    /// The start of the fault, measured from the start of the run's first event. Loss and delay last until the end of
    /// the run, unless an `ExtendedPlan` gives them a duration.
    #[serde(default)]
    pub at: Span,
}

/// The nodes that suffer a fault.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Nodes {
    /// All nodes.
    #[default]
    All,
    /// This many nodes, drawn from the seed. For a sleep, leave, crash or partition, the draw excludes the nodes that
    /// have another of these faults in the same setting.
    Random(u32),
    /// The nodes with these names.
    Named(Vec<String>),
}

/// A partition: the chosen nodes on one side, all others on the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Partition {
    /// The duration of the partition.
    pub duration: Span,
}

/// A graceful leave. It has no parameters: `leave = {}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "{}: a leave has no parameters")]
pub struct Leave {}

/// A crash. `crash = {}` is permanent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Crash {
    /// Time after which the node is started again at its old address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<Span>,
    /// True if the node restarts with the state that it had at the crash, false if it restarts with none.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub snapshot: bool,
}

/// Nodes join, leave and crash, each as an independent Poisson process. The nodes are drawn from those without
/// another fault.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Churn {
    /// New nodes per second, on average.
    #[serde(default)]
    pub joins: f64,
    /// Graceful leaves per second, on average.
    #[serde(default)]
    pub leaves: f64,
    /// Crashes per second, on average.
    #[serde(default)]
    pub crashes: f64,
    /// The duration of the churn.
    pub duration: Span,
}

/// The effect of a fault. A valid `Fault` has exactly one.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Action {
    /// See [`Fault::loss`].
    Loss(Loss),
    /// See [`Fault::delay`].
    Delay(Delay),
    /// See [`Fault::drop_next`].
    DropNext(DropNext),
    /// See [`Fault::sleep`].
    Sleep(Sleep),
    /// See [`Fault::partition`].
    Partition(Partition),
    /// See [`Fault::leave`].
    Leave,
    /// See [`Fault::crash`].
    Crash(Crash),
    /// See [`Fault::churn`].
    Churn(Churn),
}

impl Fault {
    /// Returns the action of the fault.
    ///
    /// # Errors
    /// Returns a message if the fault has no action, or several. In the second case the message names them.
    pub fn action(&self) -> Result<Action, String> {
        let actions: Vec<(&str, Action)> = [
            self.loss.map(|x| ("loss", Action::Loss(x))),
            self.delay.map(|x| ("delay", Action::Delay(x))),
            self.drop_next.map(|x| ("drop_next", Action::DropNext(x))),
            self.sleep.map(|x| ("sleep", Action::Sleep(x))),
            self.partition.map(|x| ("partition", Action::Partition(x))),
            self.leave.map(|_| ("leave", Action::Leave)),
            self.crash.map(|x| ("crash", Action::Crash(x))),
            self.churn.map(|x| ("churn", Action::Churn(x))),
        ]
        .into_iter()
        .flatten()
        .collect();

        match actions.as_slice() {
            [(_, action)] => Ok(*action),
            [] => Err("a fault needs one of loss, delay, drop_next, sleep, partition, leave, crash, churn".to_owned()),
            several => {
                let names: Vec<&str> = several.iter().map(|(name, _)| *name).collect();
                Err(format!(
                    "a fault can do only one thing, this one has {}",
                    names.join(" and ")
                ))
            }
        }
    }
}

impl fmt::Display for Fault {
    /// Formats the fault as in reports: `loss 10 % at all nodes`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.action() {
            Ok(Action::Loss(loss)) => write!(f, "loss {} %", round_for_display(loss.probability.value() * 100.0))?,
            Ok(Action::Delay(delay)) if delay.jitter.get().is_zero() => write!(f, "delay {}", delay.mean)?,
            Ok(Action::Delay(delay)) => write!(f, "delay {} ± {}", delay.mean, delay.jitter)?,
            Ok(Action::DropNext(next)) => write!(f, "drop the next {} datagrams", next.count)?,
            Ok(Action::Sleep(sleep)) => write!(f, "{} {}", OutageKind::Sleep, sleep.duration)?,
            Ok(Action::Partition(partition)) => write!(f, "partition for {}", partition.duration)?,
            Ok(Action::Leave) => write!(f, "{}", OutageKind::Leave)?,
            Ok(Action::Crash(Crash { restart: None, .. })) => write!(f, "{}", OutageKind::Crash)?,
            Ok(Action::Crash(Crash { restart: Some(after), snapshot: false })) => {
                write!(f, "{} and restart {after} later", OutageKind::Crash)?;
            }
            Ok(Action::Crash(Crash { restart: Some(after), snapshot: true })) => {
                write!(f, "{} and restart from a snapshot {after} later", OutageKind::Crash)?;
            }
            Ok(Action::Churn(churn)) => {
                write!(f, "{} for {}", OutageKind::Churn, churn.duration)?;
                let kinds = [
                    (churn.joins, "joins"),
                    (churn.leaves, "leaves"),
                    (churn.crashes, "crashes"),
                ];
                let rates: Vec<String> = kinds
                    .iter()
                    .filter(|(rate, _)| *rate > 0.0)
                    .map(|(rate, kind)| format!("{rate} {kind}/s"))
                    .collect();
                if !rates.is_empty() {
                    write!(f, ": {}", rates.join(", "))?;
                }
                // A churn has no fixed nodes, so the description of the nodes below is skipped.
                return if self.at.get().is_zero() {
                    Ok(())
                } else {
                    write!(f, " after {}", self.at)
                };
            }
            Err(reason) => return f.write_str(&reason),
        }

        match &self.nodes {
            Nodes::All => f.write_str(" at all nodes")?,
            Nodes::Random(1) => f.write_str(" of 1 node")?,
            Nodes::Random(count) => write!(f, " of {count} nodes")?,
            Nodes::Named(names) => write!(f, " of {}", names.join(", "))?,
        }

        if self.at.get().is_zero() {
            Ok(())
        } else {
            write!(f, " after {}", self.at)
        }
    }
}

/// Rounds to six decimal places, so that floating-point noise does not appear in printed values.
fn round_for_display(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
}

/// Identifies a run within a plan by its cluster size and its setting.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunKey {
    /// Number of nodes.
    pub size: u32,
    /// Name of the setting.
    pub setting: String,
}

/// The environment in which the nodes of a run execute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Backend {
    /// Docker containers on a macvlan network.
    Docker,
    /// Network namespaces on a macvlan network.
    Netns,
    /// Processes on 127.x.y.z.
    Local,
    /// Simulated nodes in virtual time.
    Sim,
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Docker => "docker",
            Self::Netns => "netns",
            Self::Local => "local",
            Self::Sim => "sim",
        })
    }
}

impl Plan {
    /// Returns all runs in order: sizes from small to large, and every setting at each size.
    #[must_use]
    pub fn runs(&self) -> Vec<RunKey> {
        let mut sizes = self.cluster.sizes.clone();
        sizes.sort_unstable();

        let key = |size, setting: &Setting| RunKey { size, setting: setting.name.clone() };
        sizes
            .iter()
            .flat_map(|&size| self.settings.iter().map(move |setting| key(size, setting)))
            .collect()
    }

    /// Returns the setting called `name`.
    #[must_use]
    pub fn setting(&self, name: &str) -> Option<&Setting> {
        self.settings.iter().find(|setting| setting.name == name)
    }

    /// Returns the network under a setting: the setting's own, otherwise the plan's, otherwise the default.
    #[must_use]
    pub fn network(&self, setting: &Setting) -> Network {
        self.network_of(setting).into_owned()
    }

    /// Returns the SHA-256 of the plan's canonical JSON (with all defaults, without spaces), hexadecimal.
    #[must_use]
    pub fn sha256(&self) -> String {
        let json = serde_json::to_vec(self).expect("a plan is plain data, which JSON can hold");
        Sha256::digest(&json).iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// Returns the name of the node with this index (from 0). It is the same on every backend: `n001`, `n002`, …
#[must_use]
pub fn node_name(index: u32) -> String {
    format!("n{:03}", index + 1)
}

/// Returns the index of the node called `name`: the inverse of [`node_name`].
#[must_use]
pub fn node_index(name: &str) -> Option<u32> {
    let index = name.strip_prefix('n')?.parse::<u32>().ok()?.checked_sub(1)?;
    (node_name(index) == name).then_some(index)
}

fn default_seed() -> u64 {
    1
}

fn default_convergence_limit() -> Span {
    Span::from_millis(60_000)
}

fn default_settings() -> Vec<Setting> {
    vec![Setting {
        name: "no faults".to_owned(),
        faults: Vec::new(),
        network: None,
    }]
}
