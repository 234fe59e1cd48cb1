//! Turns the lines of an experiment's log into a model of what happened: which nodes were in the cluster, which events
//! started where and reached which nodes, and which faults took effect.
//!
//! Times are nanoseconds on the master's clock. A node's timestamp is corrected by the node's latest `ClockOffset`
//! record before that line, or by its first such record if none comes before. Without any such record the offset is
//! zero. If the master's clock goes back between two runs, as in a resumed or merged log, the later runs are shifted so
//! that they follow the earlier ones.

mod damage;
mod groups;
mod live;
mod reader;
mod settings;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};

use gossip_plan::{Action, Crash, CrashKind, OutageKind, RunKey, Setting};
use gossip_records::manifest::Manifest;
use gossip_records::read::ReadError;
use gossip_records::record::{APPLICATION_FAULTS, EventKey, FaultCounts, MemberState, Via};
use netem::spec::Sleep;

pub(crate) use self::groups::{NodeGroup, Nodes};
pub use self::live::LatestEvent;
pub use self::reader::understand;

/// Nanoseconds on the master's clock.
pub type Nanos = i64;

/// Everything that the log of one experiment says.
#[derive(Debug, Clone)]
pub struct Experiment {
    /// The manifest of the experiment.
    pub manifest: Manifest,
    /// True if the log's last line is incomplete.
    pub truncated: bool,
    /// Every stay of a node in the cluster, over all runs. The other types identify a node by the index of its [`Stay`]
    /// in this list.
    pub stays: Vec<Stay>,
    /// The runs in the log, by index.
    pub runs: Vec<Run>,
    /// The largest possible error between the timestamps of two nodes, in nanoseconds. It is the bound in the manifest,
    /// or the sum of the two largest errors of the measured offsets if that sum is greater.
    pub clock_error_ns: u64,
    /// The number of nodes that do not share the master's clock, and whose timestamps were therefore corrected.
    pub foreign_clocks: usize,
    /// Notes for the reader about the log itself.
    pub notes: Vec<String>,
    /// All runs of the plan, by index.
    pub planned_runs: Vec<gossip_plan::Run>,
    /// The names of the metrics that the nodes recorded, in the order in which they first appear.
    pub(crate) metric_names: Vec<String>,
    /// True if the nodes were Serf agents. It is taken from the nodes' records, because older manifests do not name the
    /// program.
    pub(crate) is_serf: bool,
    /// True if any node recorded the state of a member.
    pub(crate) has_member_changes: bool,
    /// Each node's traffic counts at the beginning of the idle time before a run, by run and stay.
    pub(crate) idle_traffic: BTreeMap<(u32, StayId), Snapshot<Traffic>>,
    /// The records of the reflector, by run.
    pub(crate) reflector_records: BTreeMap<u32, ReflectorRecords>,
}

/// The reflector's records of one run. The reflector injects faults in the network, outside the nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReflectorRecords {
    /// The first and the last cumulative fault counts for each node, by the node's name.
    pub faults: BTreeMap<String, [FaultCounts; 2]>,
    /// The reflector's last named counters for each node, by the node's name.
    pub nodes: BTreeMap<String, BTreeMap<String, u64>>,
    /// The reflector's counters about itself.
    pub counters: BTreeMap<String, u64>,
}

/// Index of a [`Stay`].
pub type StayId = usize;

/// One stay of a node in the cluster, from its start to its end. A node that the master restarts gets a new stay.
#[derive(Debug, Clone)]
pub struct Stay {
    /// Name of the node.
    pub name: String,
    /// The index that the name stands for, if it is a name that the laboratory gives.
    pub index: Option<u32>,
    /// Gossip address, if it is in the log.
    pub addr: Option<SocketAddr>,
    /// The time at which the node started.
    pub from: Nanos,
    /// The time at which the node first recorded the state of a member, and had thus joined.
    pub joined: Option<Nanos>,
    /// The time and cause of the node's end, if it ended.
    pub gone: Option<(Nanos, Gone)>,
    /// The time at which the node's process reported a regular exit, if it did.
    pub stopped: Option<Nanos>,
    /// Traffic counts, oldest first.
    pub traffic: Vec<Snapshot<Traffic>>,
    /// The counts of the fault shim, oldest first.
    pub faults: Vec<Snapshot<FaultCounts>>,
    /// Counters of the protocol, oldest first.
    pub counters: Vec<Snapshot<BTreeMap<String, u64>>>,
}

/// Cause of a node's end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gone {
    /// The master killed the node.
    Killed,
    /// The node was ordered to leave the cluster gracefully.
    Left,
    /// The node's process stopped for another reason, usually the end of the experiment.
    Stopped,
}

/// A node's cumulative counts at one time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Snapshot<T> {
    /// The index of the run in which the snapshot was recorded.
    pub run: u32,
    /// The time at which the snapshot was taken.
    pub at: Nanos,
    /// The number of times that the node's process had been restarted within this stay. Counts begin anew with each
    /// such life.
    pub life: u32,
    /// The counts since the life began.
    pub counts: T,
}

/// Contents of a [`Traffic`](gossip_records::record::RecordBody::Traffic) record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Traffic {
    /// Datagrams given to the kernel.
    pub datagrams_sent: u64,
    /// Their UDP payload bytes.
    pub bytes_sent: u64,
    /// Datagrams received from the kernel.
    pub datagrams_received: u64,
    /// Their UDP payload bytes.
    pub bytes_received: u64,
    /// Datagrams that the kernel dropped at the full receive buffer.
    pub overflows: u64,
    /// Processor time, nanoseconds, if the node has a process of its own.
    pub cpu_ns: Option<u64>,
    /// The resident memory in bytes, if the node has a process of its own. Unlike the other fields, it is not
    /// cumulative.
    pub resident_bytes: Option<u64>,
}

/// The way in which a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The run is complete.
    Complete,
    /// The master aborted the run, and recorded that.
    BrokenOff,
    /// The log ends before the run does.
    Unfinished,
}

/// The measurement of one setting at one cluster size.
#[derive(Debug, Clone)]
pub struct Run {
    /// Index within the plan.
    pub index: u32,
    /// Size and setting.
    pub key: RunKey,
    /// The setting, if the plan has it.
    pub setting: Option<Setting>,
    /// A range that includes every stay that overlaps the run. A long log has far too many stays to search them all.
    pub(crate) stays: Range<StayId>,
    /// The group of each node, by the node's index. It is empty if the setting has no groups.
    pub(crate) node_groups: Vec<NodeGroup>,
    /// The faults in words, as the master wrote them.
    pub fault_words: Vec<String>,
    /// False if the cluster never converged, so that the run did not begin.
    pub begun: bool,
    /// The time of the run's first record.
    pub first: Nanos,
    /// The time at which the run began, or the time of its first record if it did not begin.
    pub from: Nanos,
    /// The time at which the run ended, or the time of its last record if it did not end.
    pub to: Nanos,
    /// The way in which the run ended.
    pub outcome: Outcome,
    /// The cause, if the run has failed.
    pub failure: Option<String>,
    /// The number of records that the log lacks, as the gaps in the nodes' numbering show.
    pub missing_records: u64,
    /// An entry for each time that the cluster converged after nodes had joined.
    pub converged: Vec<Convergence>,
    /// The master's warnings.
    pub warnings: Vec<String>,
    /// The events, in the order in which the log records their starts. Those of the warm-up are left out.
    pub events: Vec<Event>,
    /// The node of each receipt of a warm-up event that came only after the run had begun.
    pub(crate) warm_up_receipts: Vec<StayId>,
    /// The values that the nodes recorded for their own metrics.
    pub(crate) samples: Vec<MetricSample>,
    /// The number of receipts of each event whose start is not in the log, because its origin's records were lost.
    pub orphans: BTreeMap<EventKey, u64>,
    /// Faults that the master ordered.
    pub orders: Vec<Order>,
    /// The beginnings and ends of faults at single nodes.
    pub applied: Vec<Applied>,
    /// The node and time of each note that an application on a node recorded.
    pub notes: Vec<(StayId, Nanos)>,
    /// Changes of member states as the nodes saw them.
    pub changes: Vec<StateChange>,
}

/// A value that a node recorded for a metric of its program.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MetricSample {
    /// The index into [`Experiment::metric_names`].
    pub metric: usize,
    pub node: StayId,
    pub at: Nanos,
    pub value: f64,
}

/// The convergence of a cluster: the state in which every node sees every other node as a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Convergence {
    /// Number of nodes.
    pub size: u32,
    /// Number of new nodes among them.
    pub joined: u32,
    /// Time from the start of the first new node until the master saw the complete cluster, nanoseconds.
    pub took_ns: u64,
}

/// An event and the nodes that received it.
#[derive(Debug, Clone)]
pub struct Event {
    /// The key that identifies the event within its cluster.
    pub key: EventKey,
    /// Index within the run.
    pub index: u32,
    /// The node that started the event.
    pub origin: StayId,
    /// The time at which the event started.
    pub t0: Nanos,
    /// Length of the payload, bytes.
    pub payload_bytes: u32,
    /// The first receipt of the event by each node other than the origin. If a node recorded several receipts, the
    /// first in the log counts.
    pub learnt: BTreeMap<StayId, Learning>,
    /// The number of repeated deliveries: those beyond the first within one life of a node's process.
    pub duplicates: u64,
    /// The state of the event when the master stopped waiting for it, if the log has that record.
    pub settled: Option<Settled>,
}

/// Receipt of an event by a node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Learning {
    /// Time of receipt.
    pub at: Nanos,
    /// Hops from the origin, if they are known.
    pub hops: Option<u32>,
    /// The kind of message that brought the event, if it is known.
    pub via: Option<Via>,
    /// The node that sent that message, if it is known.
    pub sender: Option<StayId>,
}

/// The state of an event at the moment when the master stopped waiting for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settled {
    /// The time at which the master stopped waiting.
    pub at: Nanos,
    /// The number of nodes that the master waited for.
    pub expected: u32,
    /// The number of these nodes that had received the event.
    pub informed: u32,
    /// The names of the nodes that had not received the event, but at most 32 of them.
    pub missing: Vec<String>,
}

/// The master's order to apply a fault to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// Index of the fault within the setting.
    pub fault: u32,
    /// The fault in words.
    pub text: String,
    /// The name of the node that the fault is to affect.
    pub target: String,
    /// Time of the order.
    pub at: Nanos,
}

/// The beginning or the end of a fault at one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Applied {
    /// Index of the fault within the setting.
    pub fault: u32,
    /// The node.
    pub node: StayId,
    /// True if the fault began, false if it ended.
    pub active: bool,
    /// The time at which the fault began or ended.
    pub at: Nanos,
}

/// A change of a member's state in the member table of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateChange {
    /// The node whose table changed.
    pub observer: StayId,
    /// Address of the member.
    pub member: SocketAddr,
    /// The new state.
    pub state: MemberState,
    /// The member's incarnation.
    pub incarnation: u32,
    /// Time of the change.
    pub at: Nanos,
}

/// A period during which a node slept, that is, a fault kept it from sending and receiving.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Nap {
    /// The node.
    pub node: StayId,
    /// The time at which the node fell asleep.
    pub from: Nanos,
    /// The time at which the node woke up. `None` if the log does not show it.
    pub to: Option<Nanos>,
    /// The duration that the master ordered, in nanoseconds.
    pub asked: Nanos,
    /// True if the node's process stood still too.
    pub is_pause: bool,
}

impl Order {
    /// Returns the sleep, leave or crash that an application ordered. Such a fault is not in the plan, so its kind is
    /// parsed from the text of the order. Returns `None` for any other kind.
    fn application_action(&self) -> Option<Action> {
        match OutageKind::of_fault_text(&self.text)? {
            OutageKind::Sleep => {
                let mut words = self.text.split([' ', ',']);
                let duration = words.find_map(|word| word.parse().ok()).unwrap_or_default();
                Some(Action::Sleep(Sleep { duration }))
            }
            OutageKind::Leave => Some(Action::Leave),
            OutageKind::Crash => Some(Action::Crash(Crash::default())),
            OutageKind::Kill => Some(Action::Crash(Crash {
                kind: CrashKind::KilledProcess,
                ..Crash::default()
            })),
            OutageKind::Pause | OutageKind::Churn => None,
        }
    }
}

impl Run {
    /// Returns the action of fault number `fault`, which is either a fault of the run's setting, or a sleep, leave or
    /// crash that an application ordered. Returns `None` if the fault is unknown.
    #[must_use]
    pub fn action(&self, fault: u32) -> Option<Action> {
        // The faults that applications order are numbered from `APPLICATION_FAULTS` upwards.
        if fault < APPLICATION_FAULTS {
            return Some(self.setting.as_ref()?.faults.get(fault as usize)?.action);
        }
        self.orders
            .iter()
            .find(|order| order.fault == fault)?
            .application_action()
    }

    /// Returns true if fault number `fault` is a pause.
    pub(crate) fn is_pause(&self, fault: u32) -> bool {
        matches!(self.action(fault), Some(Action::Pause(_)))
    }

    /// Returns true if all nodes of this run were started for it, and none was kept from an earlier run.
    pub(crate) fn has_fresh_cluster(&self) -> bool {
        self.converged
            .first()
            .is_some_and(|converged| converged.joined == converged.size)
    }

    /// Returns the sleeps and pauses that took effect in this run.
    #[must_use]
    pub(crate) fn naps(&self) -> Vec<Nap> {
        let mut naps: Vec<Nap> = Vec::new();
        for applied in &self.applied {
            let Some(Action::Sleep(sleep) | Action::Pause(sleep)) = self.action(applied.fault) else {
                continue;
            };
            if applied.active {
                let asked = Nanos::try_from(sleep.duration.get().as_nanos()).unwrap_or(Nanos::MAX);
                naps.push(Nap {
                    node: applied.node,
                    from: applied.at,
                    to: None,
                    asked,
                    is_pause: self.is_pause(applied.fault),
                });
            } else if let Some(nap) = naps
                .iter_mut()
                .rev()
                .find(|nap| nap.node == applied.node && nap.to.is_none())
            {
                nap.to = Some(applied.at);
            }
        }
        naps
    }
}

impl Experiment {
    /// Returns the stays that may overlap `run`.
    pub(crate) fn stays_of(&self, run: &Run) -> impl Iterator<Item = (StayId, &Stay)> {
        run.stays.clone().zip(&self.stays[run.stays.clone()])
    }
}

impl Stay {
    /// Returns true if the node was in the cluster during all of `from..=to`. A node that ended exactly at `to` counts,
    /// because in virtual time the last wait of a run ends at the same instant as its nodes stop.
    #[must_use]
    pub(crate) fn covers(&self, from: Nanos, to: Nanos) -> bool {
        self.from <= from && self.gone.is_none_or(|(gone, _)| gone > from && gone >= to)
    }

    /// Returns true if the node was in the cluster at `at`.
    #[must_use]
    pub fn present(&self, at: Nanos) -> bool {
        self.covers(at, at)
    }
}

/// Returns the path of the log, given a result folder or the log itself.
#[must_use]
pub(crate) fn log_path(given: &Path) -> PathBuf {
    if given.is_dir() {
        given.join("records.jsonl")
    } else {
        given.to_path_buf()
    }
}

/// Returns the folder of a result, given that folder or its log.
#[must_use]
pub fn folder_of(result: &Path) -> PathBuf {
    let log = log_path(result);
    log.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
        .to_path_buf()
}

/// Reads the log at `path`, which is a result folder or the log itself.
///
/// # Errors
/// [`ReadError`] if the log cannot be read, or if its records do not have the hash that its manifest states.
pub fn load(path: &Path) -> Result<Experiment, ReadError> {
    reader::load(&log_path(path))
}

#[cfg(test)]
#[path = "tests.rs"]
pub(crate) mod tests;
