//! Defines the keys of an experiment plan that [`Plan`] has no field for.
//!
//! `Plan` is an exhaustive public struct, so a new field would break its users. Newer keys are kept in `Extensions`
//! instead, and `ExtendedPlan` combines the two. A *setting* is a named variant within a plan, with its own faults.
//! A *program* is a node for Maelstrom's broadcast workload that runs instead of Hearsay. An *application*, in
//! contrast, is a user's command that runs beside each Hearsay node and uses its API.
//!
//! `keys` takes the newer keys out of a plan's TOML, `rules` and `options` check them, and `sweep` expands a list of
//! values into settings. `access` reads the keys of the inner `Plan`, `faults` defines the options of faults, and
//! `part` selects the runs that one process executes. `published` has the results of papers that a report compares,
//! and `node_network` the network that a real node emulates.

mod access;
mod faults;
pub(super) mod keys;
mod node_network;
pub(super) mod options;
mod part;
pub(super) mod published;
pub(super) mod rules;
pub(super) mod sweep;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use netem::Burst;
use netem::seed::child;
use netem::spec::Span;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub use self::faults::{FaultOptions, Repeat};
pub use self::node_network::NodeNetwork;
pub use self::part::Part;
pub use self::published::{Formula, Measure, PublishedResult};
pub use self::sweep::SweepPoint;
use super::{Plan, RunKey, Topology, Traffic};
use crate::protocol::Protocol;

/// The complete contents of a plan file.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ExtendedPlan {
    /// The keys that every version of the schema has.
    pub plan: Plan,
    /// The keys that were added later.
    pub extensions: Extensions,
    /// The folder of the plan's file, in which its programs run. It is unknown for a plan that comes from a result.
    #[serde(skip)]
    pub(super) folder: Option<PathBuf>,
}

/// Plans with the same contents are equal, wherever their files are.
impl PartialEq for ExtendedPlan {
    fn eq(&self, other: &Self) -> bool {
        self.plan == other.plan && self.extensions == other.extensions
    }
}

/// The keys of a plan that [`Plan`] has no field for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Extensions {
    /// Number of clusters for each size and setting, each with its own seed.
    pub repeat: u32,
    /// `[events] idle`: time before a run's first event in which the idle traffic is measured.
    pub idle: Span,
    /// The place (node or network) of every fault that does not state its own.
    pub place: Place,
    /// Docker image that contains the plan's application or programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// `[network] time_per_byte`: time that each byte adds to the latency of a datagram.
    pub time_per_byte: Span,
    /// The additional keys of each setting, in the plan's order. Settings beyond the end of the list have the defaults.
    pub settings: Vec<SettingExtensions>,
    /// The command line of a node for Maelstrom's broadcast workload, which runs instead of Hearsay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub program: Option<Vec<String>>,
    /// The SHA-256 of each file that a program's command line names, so that a result never mixes two versions of a
    /// program.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub program_files: BTreeMap<String, String>,
    /// The graph of neighbours that is sent to the nodes of a program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topology: Option<Topology>,
    /// `[traffic]`: requests and responses between Hearsay's nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    /// `[events] origin`: the node that starts all events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The kind of packets that faults in the network affect.
    #[serde(skip_serializing_if = "Judge::is_udp")]
    pub judge: Judge,
    /// The first key that `[sweep]` varies. The plan's settings have been expanded into one for each value of this key.
    /// The values of a second key make separate [series](SweepPoint::series).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sweep: Option<String>,
    /// `[[published]]`: the results of papers that the report shows beside the measured ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub published: Vec<PublishedResult>,
}

impl Default for Extensions {
    fn default() -> Self {
        Self {
            repeat: 1,
            idle: Span::from_millis(5_000),
            place: Place::Node,
            image: None,
            time_per_byte: Span::default(),
            settings: Vec::new(),
            program: None,
            program_files: BTreeMap::new(),
            topology: None,
            traffic: None,
            origin: None,
            judge: Judge::Udp,
            sweep: None,
            published: Vec::new(),
        }
    }
}

/// The keys of a setting that [`super::Setting`] has no field for.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SettingExtensions {
    /// The cluster sizes at which the setting is run. `None` means all sizes of the plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sizes: Option<Vec<u32>>,
    /// See [`Extensions::time_per_byte`]. This value applies only if the setting has a network of its own.
    pub time_per_byte: Span,
    /// The additional keys of each fault, in the setting's order. Faults beyond the end of the list have the defaults.
    pub faults: Vec<FaultExtensions>,
    /// The options of each fault, in the same order and with the same rule for missing entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<FaultOptions>,
    /// The plan's protocol, with the keys that the setting overrides. A setting that has a protocol runs Hearsay, even
    /// if the plan has a program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// Replaces [`Extensions::program`]. An empty list means Hearsay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub program: Option<Vec<String>>,
    /// Replaces [`Extensions::topology`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topology: Option<Topology>,
    /// Replaces [`Extensions::traffic`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    /// Replaces [`Extensions::origin`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The swept value, if `[sweep]` generated this setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<SweepPoint>,
    /// The name of the setting in the file, if the second key of `[sweep]` generated this setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_in_file: Option<String>,
    /// Replaces `[events] payload_bytes`. Only a sweep sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_bytes: Option<u32>,
}

impl SettingExtensions {
    /// Returns the name of the setting in the file, or `None` if no sweep has changed the name.
    pub(super) fn name_before_sweep(&self) -> Option<&str> {
        let series = self.point.as_ref().map(|point| point.series.as_str());
        self.name_in_file.as_deref().or(series)
    }
}

/// The keys of a fault that [`super::Fault`] has no field for.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FaultExtensions {
    /// The place of the fault. `None` means [`Extensions::place`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// `loss = { burst }`: mean number of consecutive datagrams that are lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<Burst>,
}

/// The part of the system that carries out a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Place {
    /// The node itself, on an order from the master, which runs the experiment.
    #[default]
    Node,
    /// The reflector, a component outside the nodes through which all their datagrams pass.
    Network,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node => "node",
            Self::Network => "network",
        })
    }
}

impl std::str::FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = [Self::Node, Self::Network]
            .into_iter()
            .find(|place| place.to_string().eq_ignore_ascii_case(text));
        found.ok_or_else(|| format!("{text:?} is not a place of faults: expected node or network"))
    }
}

/// The kind of packets between nodes to which the reflector applies faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Judge {
    /// Only UDP datagrams. Other packets pass unchanged, and are counted.
    #[default]
    Udp,
    /// All IP packets, such as those of TCP.
    Ip,
}

impl Judge {
    fn is_udp(&self) -> bool {
        *self == Self::Udp
    }
}

/// One run of a plan: one cluster of one size under one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run {
    /// The position among all runs of the plan, from 0. The lines of the log carry it in their field `run`.
    pub index: u32,
    /// Size and setting.
    pub key: RunKey,
    /// Number of earlier runs with the same key.
    pub repetition: u32,
    /// The seed of this run, which replaces the plan's seed. The first repetition uses the plan's seed itself.
    pub seed: u64,
}

impl From<Plan> for ExtendedPlan {
    fn from(plan: Plan) -> Self {
        Self::new(plan, Extensions::default())
    }
}

impl ExtendedPlan {
    /// Combines the two parts of a plan, without checking them.
    #[must_use]
    pub fn new(plan: Plan, extensions: Extensions) -> Self {
        Self { plan, extensions, folder: None }
    }

    /// Returns all runs in order. Each repetition consists of the runs of [`Plan::runs`], except those whose setting is
    /// restricted to other sizes.
    #[must_use]
    pub fn runs(&self) -> Vec<Run> {
        let mut keys = self.plan.runs();
        keys.retain(|key| {
            let sizes = self
                .setting_extensions(&key.setting)
                .and_then(|setting| setting.sizes.as_ref());
            sizes.is_none_or(|sizes| sizes.contains(&key.size))
        });

        let repeated_keys =
            (0..self.extensions.repeat).flat_map(|repetition| keys.iter().map(move |key| (repetition, key)));
        let to_run = |(index, (repetition, key)): (u32, (u32, &RunKey))| Run {
            index,
            key: key.clone(),
            repetition,
            seed: self.seed(repetition),
        };
        (0..).zip(repeated_keys).map(to_run).collect()
    }

    /// Returns the seed of a repetition.
    #[must_use]
    pub fn seed(&self, repetition: u32) -> u64 {
        if repetition == 0 {
            self.plan.seed
        } else {
            child(self.plan.seed, &format!("repetition/{repetition}"))
        }
    }

    /// Returns the place of fault `index` of the setting called `setting`. A pause is always at the node.
    #[must_use]
    pub fn place(&self, setting: &str, index: u32) -> Place {
        if self.fault_options(setting, index).is_pause {
            return Place::Node;
        }
        self.fault_extensions(setting, index)
            .place
            .unwrap_or(self.extensions.place)
    }

    /// Returns the mean length of the bursts of fault `index` of the setting called `setting`.
    #[must_use]
    pub fn burst(&self, setting: &str, index: u32) -> Option<Burst> {
        self.fault_extensions(setting, index).burst
    }

    /// Returns the time per byte in the network of the setting called `setting`.
    #[must_use]
    pub fn time_per_byte(&self, setting: &str) -> Duration {
        let has_own_network = self
            .plan
            .setting(setting)
            .is_some_and(|setting| setting.network.is_some());
        if has_own_network {
            return self
                .setting_extensions(setting)
                .map_or(Duration::ZERO, |extra_keys| extra_keys.time_per_byte.get());
        }
        self.extensions.time_per_byte.get()
    }

    /// Returns true if the plan places faults in the network. The datagrams of all its runs then pass through the
    /// reflector.
    #[must_use]
    pub fn uses_reflector(&self) -> bool {
        let mut faults = self.extensions.settings.iter().flat_map(|setting| &setting.faults);
        self.extensions.place == Place::Network || faults.any(|fault| fault.place == Some(Place::Network))
    }

    /// Returns the protocol of the setting called `setting`: its own, or else the plan's. The protocol has no meaning
    /// if the setting runs a [program](Self::program). If the setting has exclusive [traffic](Self::traffic), whose
    /// messages take the place of gossip, the protocol's strategy is overridden.
    #[must_use]
    pub fn protocol(&self, setting: &str) -> &Protocol {
        self.setting_extensions(setting)
            .and_then(|extra_keys| extra_keys.protocol.as_ref())
            .unwrap_or(&self.plan.protocol)
    }

    /// Returns the command line of the program that the setting called `setting` runs, or `None` if it runs Hearsay.
    #[must_use]
    pub fn program(&self, setting: &str) -> Option<&[String]> {
        let program = match self.setting_extensions(setting) {
            Some(extra_keys) if extra_keys.program.is_some() || extra_keys.protocol.is_some() => &extra_keys.program,
            _ => &self.extensions.program,
        };
        program.as_deref().filter(|program| !program.is_empty())
    }

    /// Returns true if any setting runs a program.
    #[must_use]
    pub fn has_programs(&self) -> bool {
        self.plan
            .settings
            .iter()
            .any(|setting| self.program(&setting.name).is_some())
    }

    /// Returns the topology for the program of the setting called `setting`.
    #[must_use]
    pub fn topology(&self, setting: &str) -> &Topology {
        let own_topology = self
            .setting_extensions(setting)
            .and_then(|extra_keys| extra_keys.topology.as_ref());
        own_topology
            .or(self.extensions.topology.as_ref())
            .unwrap_or(&Topology::Total)
    }

    /// Returns the traffic of the setting called `setting`: the requests and responses with which the nodes imitate an
    /// application. Returns `None` if there is none, if its rate is 0, or if the setting runs a program.
    #[must_use]
    pub fn traffic(&self, setting: &str) -> Option<Traffic> {
        let traffic = self
            .setting_extensions(setting)
            .and_then(|extra_keys| extra_keys.traffic)
            .or(self.extensions.traffic);
        traffic.filter(|traffic| traffic.rate > 0.0 && self.program(setting).is_none())
    }

    /// Returns the node that starts all events of the setting called `setting`, if the plan chooses one.
    #[must_use]
    pub fn origin(&self, setting: &str) -> Option<&str> {
        self.setting_extensions(setting)
            .and_then(|extra_keys| extra_keys.origin.as_deref())
            .or(self.extensions.origin.as_deref())
    }

    /// Returns the point of the [sweep](Extensions::sweep) that the setting called `setting` represents. Returns `None`
    /// if the plan has no sweep, or if the setting does not have the swept key, as a program has no protocol keys.
    #[must_use]
    pub fn sweep_point(&self, setting: &str) -> Option<&SweepPoint> {
        self.setting_extensions(setting)?.point.as_ref()
    }

    /// Returns the name that the setting called `setting` has in the plan's file, before a sweep lengthened it.
    #[must_use]
    pub fn name_in_file<'a>(&'a self, setting: &'a str) -> &'a str {
        self.setting_extensions(setting)
            .and_then(SettingExtensions::name_before_sweep)
            .unwrap_or(setting)
    }

    /// Returns the length of each event's payload under the setting called `setting`, in bytes.
    #[must_use]
    pub fn payload_bytes(&self, setting: &str) -> u32 {
        self.setting_extensions(setting)
            .and_then(|extra_keys| extra_keys.payload_bytes)
            .unwrap_or(self.plan.events.payload_bytes)
    }

    /// Returns the SHA-256 of the canonical JSON of plan and extensions, hexadecimal.
    #[must_use]
    pub fn sha256(&self) -> String {
        let json = serde_json::to_vec(self).expect("a plan is plain data, which JSON can hold");
        crate::trace::hexadecimal(&Sha256::digest(&json))
    }

    /// Returns the additional keys of the setting called `name`, if any are stored.
    fn setting_extensions(&self, name: &str) -> Option<&SettingExtensions> {
        let index = self.plan.settings.iter().position(|setting| setting.name == name)?;
        self.extensions.settings.get(index)
    }

    /// Returns the additional keys of fault `index` of the setting called `setting`, or their defaults.
    fn fault_extensions(&self, setting: &str, index: u32) -> FaultExtensions {
        self.setting_extensions(setting)
            .and_then(|setting| setting.faults.get(index as usize))
            .copied()
            .unwrap_or_default()
    }
}
