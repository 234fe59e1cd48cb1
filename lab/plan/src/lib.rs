//! Defines plans, the descriptions of experiments that `gossip-master` runs on real nodes and `gossip-sim` simulates.
//!
//! A plan is a TOML file. Unknown keys are refused and every value is checked. An error names the file, the line, the
//! value, and what would be valid. docs/lab/plans.md explains plans, and docs/reference/plans.md lists their keys.

#![forbid(unsafe_code)]

#[macro_use]
mod check;
mod events;
mod fault;
pub mod file;
mod graph;
mod group;
pub mod imports;
mod location;
mod named_files;
pub mod network;
mod node_network;
pub mod origins;
mod outage_kind;
mod outages;
mod parse;
mod part;
mod placement;
mod published;
pub mod retired;
mod runs;
mod scenario;
pub mod schedule;
#[cfg(test)]
mod schema;
mod sessions;
mod settings;
pub mod sheet;
pub mod stored;
mod sweep;
mod toml_file;
mod topology;
mod traffic;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use netem::spec::Span;
use serde::{Deserialize, Serialize};

pub use events::{EventOverrides, Events};
pub use fault::{Action, Churn, Crash, CrashKind, Fault, Judge, Nodes, Partition, Place, Repeat};
pub use group::{Behaviour, Group, Share, link_models};
pub use network::Network;
pub use node_network::NodeNetwork;
pub use outage_kind::OutageKind;
pub use parse::PlanError;
pub use part::Part;
pub use placement::Placement;
pub use published::{Formula, Measure, PublishedResult};
pub use runs::{Run, RunKey};
pub use sessions::{Length, LengthDistribution, SessionLengths, SessionTrace, Sessions};
pub use sweep::SweepPoint;
pub use topology::{EdgeFile, EdgeProperties, RandomGraph, Route, Routes, Topology};
pub use traffic::{Partners, Requests, Traffic};

use gossip_core::protocol::Protocol;

use self::retired::RetiredKey;

/// Largest cluster of real nodes in a plan.
pub const SIZE_MAX: u32 = 4096;

/// Largest simulated cluster.
pub(crate) const SIM_SIZE_MAX: u32 = 1_000_000;

/// Largest number of events in one run.
pub const EVENTS_MAX: u32 = 100_000;

/// An experiment. Each combination of a cluster size and a [`Setting`] is one run.
///
/// A setting can replace some of these values. Methods such as [`Plan::protocol_of`] return the value that applies.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// Name of the plan: letters, digits, `-` and `_`.
    pub name: String,
    /// The question that the experiment answers. It appears at the top of the report.
    pub question: String,
    /// The seed from which all randomness is derived.
    pub seed: u64,
    /// Number of clusters for each size and setting, each with its own seed.
    pub repeat: u32,
    /// The cluster.
    pub cluster: Cluster,
    /// The network between the nodes. Real nodes emulate it on top of their real network.
    pub network: Option<Network>,
    /// The way in which the nodes get their sites in a network with sites.
    pub placement: Placement,
    /// Configuration of the protocol.
    pub protocol: Protocol,
    /// The events that the nodes broadcast in each run.
    pub events: Events,
    /// Requests and responses between Hearsay's nodes.
    pub traffic: Option<Traffic>,
    /// A program and its arguments, which every node starts beside its agent, in the folder of the plan. The program
    /// uses the agent's API, and finds the API's socket in the environment variable `HEARSAY_API`.
    pub application: Vec<String>,
    /// The command line of a node for Maelstrom's broadcast workload, which runs instead of Hearsay.
    pub program: Option<Vec<String>>,
    /// The SHA-256 of each file that a program's command line names, so that a result never mixes two versions of a
    /// program.
    pub program_files: BTreeMap<String, String>,
    /// The graph of neighbours that is sent to the nodes of a program.
    pub topology: Option<Topology>,
    /// The way in which the messages of programs travel.
    pub transport: Transport,
    /// The time from a crash until programs hear that the peer is gone.
    pub peer_timeout: Span,
    /// The kinds of nodes. Empty if all nodes are alike.
    pub groups: Vec<Group>,
    /// Docker image that contains the plan's application or programs.
    pub image: Option<String>,
    /// The place of every fault that does not state its own.
    pub place: Place,
    /// The kind of packets that faults in the network affect.
    pub judge: Judge,
    /// The recordings to make in addition to the log.
    pub record: Recording,
    /// The variants to compare. There is at least one.
    pub settings: Vec<Setting>,
    /// The first key that `[sweep]` varies. The settings have been expanded into one for each value of this key. The
    /// values of a second key make separate [series](SweepPoint::series). In a plan with scenarios, the first key
    /// is `scenario`.
    pub swept_key: Option<String>,
    /// The results of papers that the report shows beside the measured ones.
    pub published: Vec<PublishedResult>,
    /// The retired keys of the plan's protocol. Only the plan of a stored result can have any.
    pub retired: Vec<RetiredKey>,
    /// The folder of the plan's file, in which its programs run. A result does not store it.
    pub folder: Option<PathBuf>,
}

/// The recordings that real nodes make in addition to the log. The simulator ignores these keys, because it can repeat
/// a run exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Recording {
    /// If true, each node records its inputs and the checksums of its outputs, for `gossip-sim inputs`. They are stored
    /// as `inputs/NODE.LIFE.rec` in the result's folder. The flag `--record-inputs` does the same. The default is
    /// false.
    pub inputs: bool,
    /// The largest recording of one life of a node, from its start to its exit, in MiB. It is at least 1, and the
    /// default is 64.
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub inputs_max_mib: u32,
}

impl Default for Recording {
    fn default() -> Self {
        Self { inputs: false, inputs_max_mib: 64 }
    }
}

/// The sizes of the cluster, and how it forms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// The numbers of nodes, such as `[8, 16]`. Each is 2 to 4,096, or up to 1,000,000 in the simulator. The sizes run
    /// from the smallest to the largest, and all settings run at one size before the next begins.
    #[cfg_attr(test, schemars(length(min = 1), inner(range(min = 2, max = SIM_SIZE_MAX))))]
    pub sizes: Vec<u32>,
    /// The time within which every node must see every other node. It must be above 0, and the default is 60 s.
    #[serde(default = "default_convergence_limit")]
    pub convergence_limit: Span,
    /// The way in which the nodes join before the first event. The default is `"joined"`.
    #[serde(default, skip_serializing_if = "Start::is_joined")]
    pub start: Start,
}

/// The way in which the nodes of a cluster join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// Each node joins through up to three earlier ones.
    #[default]
    Joined,
    /// All nodes start first, and then they all join through the first node at the same moment. This puts the greatest
    /// load on the join protocol.
    Burst,
    /// All nodes know each other from the start. Hearsay's nodes can do this only in the simulator. It suits clusters
    /// that would take too long to join, or whose joining does not matter.
    Preloaded,
}

impl Start {
    fn is_joined(&self) -> bool {
        *self == Self::Joined
    }
}

/// The way in which the messages of a program travel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// Each message is one datagram, which may be lost or overtaken.
    #[default]
    Datagram,
    /// Each pair of nodes has an ordered, reliable connection.
    Stream,
}

/// A named variant within a plan: its faults, and the values of the plan that it replaces.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Setting {
    /// The name of the setting in plots and tables.
    pub name: String,
    /// The cluster sizes at which the setting is run. `None` means all sizes of the plan.
    pub sizes: Option<Vec<u32>>,
    /// The faults. Empty for a run without faults.
    pub faults: Vec<Fault>,
    /// Replaces [`Plan::network`].
    pub network: Option<Network>,
    /// The plan's protocol, with the keys that the setting overrides. A setting that has a protocol runs Hearsay, even
    /// if the plan has a program.
    pub protocol: Option<Protocol>,
    /// Replaces [`Plan::program`]. An empty list means Hearsay.
    pub program: Option<Vec<String>>,
    /// Replaces [`Plan::topology`].
    pub topology: Option<Topology>,
    /// Replaces [`Plan::traffic`].
    pub traffic: Option<Traffic>,
    /// Replaces keys of [`Plan::events`].
    pub events: EventOverrides,
    /// Replaces [`Plan::transport`].
    pub transport: Option<Transport>,
    /// Replaces [`Plan::peer_timeout`].
    pub peer_timeout: Option<Span>,
    /// Replaces [`Plan::groups`].
    pub groups: Option<Vec<Group>>,
    /// The swept value, if `[sweep]` or a scenario generated this setting.
    pub point: Option<SweepPoint>,
    /// The name of the setting in the file, if the second key of `[sweep]` generated this setting.
    pub name_in_file: Option<String>,
}

/// Rounds to six decimal places, so that floating-point noise does not appear in printed values.
fn round_for_display(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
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

fn default_peer_timeout() -> Span {
    Span::from_millis(1_000)
}

fn default_settings() -> Vec<Setting> {
    vec![Setting { name: "no faults".to_owned(), ..Setting::default() }]
}
