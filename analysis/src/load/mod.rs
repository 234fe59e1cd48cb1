//! Turns the lines of a log into what happened: which nodes were in the cluster, which events started where and
//! reached which nodes, and which faults took effect.
//!
//! This module does not judge; the metrics do. Times are nanoseconds on the master's clock: the stamp of a node
//! plus its latest `ClockOffset` above that line. If there is none above, the first one below counts; if there is
//! none at all, the offset is zero. If the master's clock goes back between two runs, as in a resumed or merged log,
//! the later runs are moved behind the earlier ones.

mod extended;
mod reader;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use event_log::manifest::Manifest;
use event_log::plan::{Action, Crash, RunKey, Setting};
use event_log::read::ReadError;
use event_log::record::{APPLICATION_FAULTS, EventKey, FaultCounts, MemberState, Via};
use netem::spec::Sleep;

pub(crate) use self::extended::Extras;
pub use self::reader::understand;

/// Nanoseconds on the master's clock.
pub type Nanos = i64;

/// A whole log.
#[derive(Debug, Clone)]
pub struct Experiment {
    /// The manifest of the experiment.
    pub manifest: Manifest,
    /// True if the log's last line is incomplete.
    pub truncated: bool,
    /// Every stay of a node in the cluster, over all runs. The index of a [`Stay`] identifies the node everywhere
    /// else.
    pub stays: Vec<Stay>,
    /// The runs in the log, by index.
    pub runs: Vec<Run>,
    /// Largest possible error between the stamps of two nodes, nanoseconds: the bound in the manifest, or the sum
    /// of the two largest errors of the measured offsets if that is greater.
    pub clock_error_ns: u64,
    /// Nodes with another clock than the master's, whose stamps were corrected.
    pub foreign_clocks: usize,
    /// Notes for the reader about the log itself.
    pub notes: Vec<String>,
}

/// Index of a [`Stay`].
pub type StayId = usize;

/// One stay of a node in the cluster, from its start to its end.
#[derive(Debug, Clone)]
pub struct Stay {
    /// Name of the node.
    pub name: String,
    /// Gossip address, if it is in the log.
    pub addr: Option<SocketAddr>,
    /// Time of its start.
    pub from: Nanos,
    /// Time and cause of its end, if it ended.
    pub gone: Option<(Nanos, Gone)>,
    /// Time at which its process reported a regular end, if it did.
    pub stopped: Option<Nanos>,
    /// Traffic counts, oldest first.
    pub traffic: Vec<Snapshot<Traffic>>,
    /// Counts of the fault shim, oldest first.
    pub faults: Vec<Snapshot<FaultCounts>>,
    /// Counters of the protocol, oldest first.
    pub counters: Vec<Snapshot<BTreeMap<String, u64>>>,
}

/// Cause of a node's end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gone {
    /// The master killed it.
    Killed,
    /// It was ordered to leave and said goodbye.
    Left,
    /// Its process ended for another reason (the end of the experiment, as a rule).
    Stopped,
}

/// Cumulative counts at one time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Snapshot<T> {
    /// The run whose lines contain it.
    pub run: u32,
    /// Time at which it was taken.
    pub at: Nanos,
    /// Life of the node's process. Counts begin anew with each life.
    pub life: u32,
    /// The counts since the life began.
    pub counts: T,
}

/// Contents of a [`Traffic`](event_log::record::RecordBody::Traffic) record.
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
    /// Resident memory, bytes (a level, not a count), if the node has a process of its own.
    pub resident_bytes: Option<u64>,
}

/// End of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The run is complete.
    Complete,
    /// The master broke it off, and recorded so.
    BrokenOff,
    /// The log ends within it.
    Unfinished,
}

/// One size under one setting.
#[derive(Debug, Clone)]
pub struct Run {
    /// Index within the plan.
    pub index: u32,
    /// Size and setting.
    pub key: RunKey,
    /// The setting, if the plan has it.
    pub setting: Option<Setting>,
    /// The faults in words, as the master wrote them.
    pub fault_words: Vec<String>,
    /// False if the cluster never converged, so that the run did not begin.
    pub begun: bool,
    /// Time of its first record.
    pub first: Nanos,
    /// Time of its beginning, or of its first record if it did not begin.
    pub from: Nanos,
    /// Time of its end, or of its last record if it did not end.
    pub to: Nanos,
    /// Its end: complete or broken off.
    pub outcome: Outcome,
    /// Convergence after nodes joined.
    pub converged: Vec<Convergence>,
    /// The master's warnings.
    pub warnings: Vec<String>,
    /// Events, ordered by their start.
    pub events: Vec<Event>,
    /// Number of receipts of events that have no start in the log, because their origin's records were lost.
    pub orphans: BTreeMap<EventKey, u64>,
    /// Faults that the master ordered.
    pub orders: Vec<Order>,
    /// Faults that took effect or ended at a node.
    pub applied: Vec<Applied>,
    /// Notes of the applications: node and time.
    pub notes: Vec<(StayId, Nanos)>,
    /// Changes of member states as the nodes saw them.
    pub changes: Vec<Change>,
}

/// Every node saw every node.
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
    /// Its identity.
    pub key: EventKey,
    /// Index within the run.
    pub index: u32,
    /// The node that started it.
    pub origin: StayId,
    /// T0, the time of its start.
    pub t0: Nanos,
    /// Length of the payload, bytes.
    pub payload_bytes: u32,
    /// First receipt of each node, in the order of the log. The origin is not among them.
    pub learnt: BTreeMap<StayId, Learning>,
    /// Deliveries beyond the first within one life of a node's process.
    pub duplicates: u64,
    /// The state in which the master stopped waiting.
    pub settled: Option<Settled>,
}

/// Receipt of an event by a node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Learning {
    /// Time of receipt.
    pub at: Nanos,
    /// Hops from the origin.
    pub hops: u32,
    /// Kind of message that brought it.
    pub via: Via,
}

/// The master stopped waiting for an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settled {
    /// Time at which it stopped.
    pub at: Nanos,
    /// Number of nodes that it waited for.
    pub expected: u32,
    /// Number of informed nodes among them.
    pub informed: u32,
    /// Names of at most 32 of the others.
    pub missing: Vec<String>,
}

/// The master ordered a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// Index of the fault within the setting.
    pub fault: u32,
    /// The fault in words.
    pub text: String,
    /// Name of the node that shall suffer it.
    pub target: String,
    /// Time of the order.
    pub at: Nanos,
}

/// A fault took effect or ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Applied {
    /// Index of the fault within the setting.
    pub fault: u32,
    /// The node.
    pub node: StayId,
    /// True at the beginning, false at the end.
    pub active: bool,
    /// Time at which it happened.
    pub at: Nanos,
}

/// A node changed the state of a member in its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    /// The node with the table.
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

/// A period during which a node slept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Nap {
    /// The node.
    pub node: StayId,
    /// Time at which it fell asleep.
    pub from: Nanos,
    /// Time at which it woke up. `None` if the log does not show it.
    pub to: Option<Nanos>,
    /// Ordered duration, nanoseconds.
    pub asked: Nanos,
}

impl Order {
    /// Returns the sleep, leave or crash that an application ordered. Only the text of the order names it.
    fn of_application(&self) -> Option<Action> {
        let mut words = self.text.split([' ', ',']);
        match words.next()? {
            "sleep" => {
                let duration = words.find_map(|word| word.parse().ok()).unwrap_or_default();
                Some(Action::Sleep(Sleep { duration }))
            }
            "leave" => Some(Action::Leave),
            "crash" => Some(Action::Crash(Crash::default())),
            _ => None,
        }
    }
}

impl Run {
    /// Returns the action of fault number `fault`: one of the setting, or a sleep, leave or crash that an application
    /// ordered.
    #[must_use]
    pub fn action(&self, fault: u32) -> Option<Action> {
        if fault < APPLICATION_FAULTS {
            return self.setting.as_ref()?.faults.get(fault as usize)?.action().ok();
        }
        self.orders.iter().find(|order| order.fault == fault)?.of_application()
    }

    /// Returns true if all nodes of this run were started for it.
    pub(crate) fn has_fresh_cluster(&self) -> bool {
        self.converged.first().is_some_and(|converged| converged.joined == converged.size)
    }

    /// Returns the sleeps that took effect in this run.
    #[must_use]
    pub fn naps(&self) -> Vec<Nap> {
        let mut naps: Vec<Nap> = Vec::new();
        for applied in &self.applied {
            let Some(Action::Sleep(sleep)) = self.action(applied.fault) else { continue };
            if applied.active {
                let asked = Nanos::try_from(sleep.duration.get().as_nanos()).unwrap_or(Nanos::MAX);
                naps.push(Nap { node: applied.node, from: applied.at, to: None, asked });
            } else if let Some(nap) = naps.iter_mut().rev().find(|nap| nap.node == applied.node && nap.to.is_none()) {
                nap.to = Some(applied.at);
            }
        }
        naps
    }
}

impl Stay {
    /// Returns true if the node was in the cluster during all of `from..=to`. This includes a node that ended
    /// exactly at `to`: in virtual time the last wait of a run and the stop of its nodes coincide.
    #[must_use]
    pub fn covers(&self, from: Nanos, to: Nanos) -> bool {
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
pub fn log_path(given: &Path) -> PathBuf {
    if given.is_dir() { given.join("records.jsonl") } else { given.to_path_buf() }
}

/// Reads the log at `path`, which is a result folder or the log itself.
///
/// # Errors
/// [`ReadError`] when the log cannot be read.
pub fn load(path: &Path) -> Result<Experiment, ReadError> {
    load_extended(path).map(|(experiment, _)| experiment)
}

/// Same as [`load`] for studies that take the protocol and the faults from [`Manifest::plan`] alone.
///
/// # Errors
/// The cause in words, also if a setting is not what that plan says.
#[doc(hidden)]
pub fn load_plain(path: &Path) -> Result<Experiment, String> {
    let (experiment, extras) = load_extended(path).map_err(|error| error.to_string())?;
    let plan = &experiment.manifest.plan;
    for setting in &plan.settings {
        let what = match extras.modelled(setting) {
            Ok(own) if own.protocol == plan.protocol => continue,
            Ok(_) => "its own protocol".to_owned(),
            Err(what) => what,
        };
        return Err(format!(
            "{}: setting {:?} has {what}, which this study does not know: see the result's own report",
            path.display(),
            setting.name
        ));
    }
    Ok(experiment)
}

/// Same as [`load`], with the rest of the log.
pub(crate) fn load_extended(path: &Path) -> Result<(Experiment, Extras), ReadError> {
    reader::load(&log_path(path))
}

#[cfg(test)]
#[path = "tests.rs"]
pub(crate) mod tests;
