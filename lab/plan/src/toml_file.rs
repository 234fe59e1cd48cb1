//! Defines the tables of a plan's TOML file, where they differ from the types of a [`Plan`], and converts them.
//!
//! In the file, a fault has one key for each possible action, a setting lists only the keys of the protocol that it
//! changes, and `[sweep]` is not expanded yet.

use std::collections::BTreeMap;

use gossip_core::protocol::Protocol;
use netem::spec::{self, Delay, Direction, DropNext, Loss, Probability, Sleep, Span};
use netem::{Bandwidth, Burst, Rate};
use serde::Deserialize;
use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::check::{PathStep, Violation, fail};
use super::sweep::{self, SweepSection};
use super::{
    Action, Churn, Cluster, Crash, Events, Fault, Judge, Network, Nodes, Partition, Place, Placement, Plan,
    PublishedResult, Recording, Repeat, Setting, Topology, Traffic, default_seed, default_settings,
};

/// The whole file. [`Plan`] documents the keys.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PlanFile {
    name: String,
    #[serde(default)]
    question: String,
    #[serde(default = "default_seed")]
    seed: u64,
    cluster: Cluster,
    network: Option<Network>,
    #[serde(default)]
    placement: Placement,
    #[serde(default)]
    protocol: Protocol,
    #[serde(default)]
    events: Events,
    #[serde(default)]
    application: Vec<String>,
    #[serde(default)]
    record: Recording,
    #[serde(rename = "setting")]
    settings: Option<Vec<SettingTable>>,
    repeat: Option<u32>,
    place: Option<Place>,
    image: Option<String>,
    program: Option<Vec<String>>,
    topology: Option<Topology>,
    traffic: Option<Traffic>,
    sweep: Option<BTreeMap<Spanned<String>, Vec<Value>>>,
    #[serde(default)]
    judge: Judge,
    #[serde(default)]
    published: Vec<PublishedResult>,
}

impl PlanFile {
    /// Deserialises the file from its parsed document.
    pub(super) fn from_document(document: Spanned<DeTable<'_>>) -> Result<Self, toml::de::Error> {
        // A deserialised `Protocol` always has a preset, so only the document shows which settings state one.
        let settings = document
            .get_ref()
            .get("setting")
            .and_then(|list| list.get_ref().as_array());
        let states_preset = |setting: &Spanned<DeValue<'_>>| {
            let protocol = setting.get_ref().get("protocol");
            protocol.is_some_and(|protocol| protocol.get_ref().get("preset").is_some())
        };
        let presets: Vec<bool> = settings
            .iter()
            .flat_map(|list| list.iter())
            .map(states_preset)
            .collect();

        let mut file = Self::deserialize(toml::de::Deserializer::from(document))?;
        for (setting, has_preset) in file.settings.iter_mut().flatten().zip(presets) {
            setting.has_preset = has_preset;
        }
        Ok(file)
    }

    /// Removes the section `[sweep]`, and returns its keys in the order of the file.
    pub(super) fn take_sweep(&mut self) -> Option<SweepSection> {
        let mut lists = Vec::from_iter(self.sweep.take()?);
        lists.sort_by_key(|(key, _)| key.span().start);
        Some(
            lists
                .into_iter()
                .map(|(key, values)| (key.into_inner(), values))
                .collect(),
        )
    }

    /// Returns the `place` at the top of the file, if there is one.
    pub(super) fn stated_place(&self) -> Option<Place> {
        self.place
    }

    /// Converts the file into a plan, without its sweep. Fails if a fault does not have exactly one valid action.
    pub(super) fn into_plan(self) -> Result<Plan, Violation> {
        let convert = |(index, table): (usize, SettingTable)| table.into_setting(index, &self.protocol);
        let settings = match self.settings {
            Some(tables) => tables.into_iter().enumerate().map(convert).collect::<Result<_, _>>()?,
            None => default_settings(),
        };

        Ok(Plan {
            name: self.name,
            question: self.question,
            seed: self.seed,
            repeat: self.repeat.unwrap_or(1),
            cluster: self.cluster,
            network: self.network,
            placement: self.placement,
            protocol: self.protocol,
            events: self.events,
            traffic: self.traffic,
            application: self.application,
            program: self.program,
            program_files: BTreeMap::new(),
            topology: self.topology,
            image: self.image,
            place: self.place.unwrap_or_default(),
            judge: self.judge,
            record: self.record,
            settings,
            swept_key: None,
            published: self.published,
            retired: Vec::new(),
            folder: None,
        })
    }
}

/// A table `[[setting]]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a setting")]
struct SettingTable {
    name: String,
    #[serde(default, rename = "fault")]
    faults: Vec<FaultTable>,
    network: Option<Network>,
    sizes: Option<Vec<u32>>,
    protocol: Option<Protocol>,
    program: Option<Vec<String>>,
    topology: Option<Topology>,
    traffic: Option<Traffic>,
    origin: Option<String>,
    /// True if the file states the preset of `protocol`.
    #[serde(skip)]
    has_preset: bool,
}

impl SettingTable {
    /// Converts the table with this `index` in the file. Its keys of the protocol are laid over `plan_protocol`.
    fn into_setting(self, index: usize, plan_protocol: &Protocol) -> Result<Setting, Violation> {
        let convert = |(fault_index, table): (usize, FaultTable)| {
            table.into_fault().or_else(|(key, message)| {
                let path = path!["setting", index, "fault", fault_index, key];
                fail(path, format!("setting {:?}: {message}", self.name))
            })
        };
        let faults = self
            .faults
            .into_iter()
            .enumerate()
            .map(convert)
            .collect::<Result<_, _>>()?;
        let protocol = self
            .protocol
            .map(|own| sweep::overlay_protocol(plan_protocol, &own, self.has_preset));

        Ok(Setting {
            name: self.name,
            sizes: self.sizes,
            faults,
            network: self.network,
            protocol,
            program: self.program,
            topology: self.topology,
            traffic: self.traffic,
            origin: self.origin,
            ..Setting::default()
        })
    }
}

/// A table `[[setting.fault]]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a fault")]
struct FaultTable {
    loss: Option<LossTable>,
    delay: Option<DelayTable>,
    bandwidth: Option<BandwidthTable>,
    drop_next: Option<DropNext>,
    sleep: Option<Sleep>,
    pause: Option<Sleep>,
    partition: Option<Partition>,
    leave: Option<LeaveTable>,
    crash: Option<Crash>,
    churn: Option<Churn>,
    #[serde(default)]
    nodes: Nodes,
    #[serde(default)]
    at: Span,
    peers: Option<Nodes>,
    repeat: Option<Repeat>,
    place: Option<Place>,
}

impl FaultTable {
    /// Converts the table. An error consists of the offending key and a message.
    fn into_fault(self) -> Result<Fault, (&'static str, String)> {
        let partition = if self.peers.is_some() {
            Action::CutLinks
        } else {
            Action::Partition
        };
        let delay = self.delay.map(DelayTable::action).transpose();
        let keys = [
            ("loss", self.loss.map(LossTable::action)),
            ("delay", delay.map_err(|message| ("delay", message))?),
            ("bandwidth", self.bandwidth.map(BandwidthTable::action)),
            ("drop_next", self.drop_next.map(Action::DropNext)),
            ("sleep", self.sleep.map(Action::Sleep)),
            ("pause", self.pause.map(Action::Pause)),
            ("partition", self.partition.map(partition)),
            ("leave", self.leave.map(|_| Action::Leave)),
            ("crash", self.crash.map(Action::Crash)),
            ("churn", self.churn.map(Action::Churn)),
        ];

        let (stated_keys, actions): (Vec<&str>, Vec<Action>) =
            keys.iter().filter_map(|&(key, action)| Some((key, action?))).unzip();
        let [action] = actions[..] else {
            let message = if actions.is_empty() {
                format!("a fault needs one of {}", keys.map(|(key, _)| key).join(", "))
            } else {
                format!(
                    "a fault can do only one thing, this one has {}",
                    stated_keys.join(" and ")
                )
            };
            return Err(("", message));
        };

        let durations = [
            self.loss.and_then(|loss| loss.duration),
            self.delay.and_then(|delay| delay.duration),
            self.bandwidth.and_then(|bandwidth| bandwidth.duration),
        ];
        Ok(Fault {
            action,
            nodes: self.nodes,
            peers: self.peers,
            at: self.at,
            duration: durations.into_iter().flatten().next(),
            repeat: self.repeat,
            place: self.place,
        })
    }
}

#[derive(Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields, expecting = "{ probability = 0.1 }")]
struct LossTable {
    probability: Probability,
    #[serde(default)]
    direction: Direction,
    burst: Option<Burst>,
    duration: Option<Span>,
}

impl LossTable {
    fn action(self) -> Action {
        let Self { probability, direction, burst, .. } = self;
        Action::Loss(Loss { probability, direction }, burst)
    }
}

#[derive(Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields, expecting = "{ mean = \"20ms\" }")]
struct DelayTable {
    mean: Span,
    #[serde(default)]
    jitter: Span,
    #[serde(default)]
    distribution: Distribution,
    #[serde(default)]
    direction: Direction,
    duration: Option<Span>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Distribution {
    #[default]
    Fixed,
    Uniform,
    Normal,
    Exponential,
}

impl DelayTable {
    fn action(self) -> Result<Action, String> {
        let Self { mean, jitter, direction, .. } = self;
        let distribution = match self.distribution {
            Distribution::Fixed => spec::Distribution::Fixed,
            Distribution::Uniform => spec::Distribution::Uniform,
            Distribution::Normal => spec::Distribution::Normal,
            Distribution::Exponential if jitter.get().is_zero() => {
                return Ok(Action::ExponentialDelay(mean, direction));
            }
            Distribution::Exponential => {
                return Err("the mean alone defines an exponential delay: remove jitter".to_owned());
            }
        };
        Ok(Action::Delay(Delay { mean, jitter, distribution, direction }))
    }
}

#[derive(Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields, expecting = "{ rate = \"10Mbit/s\" }")]
struct BandwidthTable {
    rate: Rate,
    #[serde(default = "Bandwidth::default_queue")]
    queue: u16,
    #[serde(default)]
    direction: Direction,
    duration: Option<Span>,
}

impl BandwidthTable {
    fn action(self) -> Action {
        let Self { rate, queue, direction, .. } = self;
        Action::Bandwidth(Bandwidth { rate, queue, direction })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "{}: a leave has no parameters")]
struct LeaveTable {}
