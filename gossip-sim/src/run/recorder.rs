//! The observer of a run. It writes the records that agents and a master would write, and keeps the facts that the
//! conductor needs.
//!
//! Each record is written when it happens, so a log is in the order of virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::SocketAddr;
use std::time::Duration;

use event_log::plan::{Run, node_name};
use event_log::record::{EventKey, FaultCounts, Line, MASTER, MemberState, Record, RecordBody, of_event};
use event_log::trace::write_line;
use gossip_core::{Event, EventId};

use super::measure::{Reading, Wire};
use crate::{Addresses as _, Cause, Fate, Handled, Lifecycle, NodeId, Observer};

/// Largest cluster whose formation is recorded. There each node reports each other one: N² records that no report
/// uses.
pub const FORMATION_RECORDED_MAX: u32 = 256;

#[derive(Debug, Clone, Default)]
struct Seen {
    /// Number of its next record.
    next: u64,
    wire: Wire,
    /// Numbers of the active faults.
    faults: Vec<u32>,
    joined: bool,
}

/// An event and the nodes that have it.
#[derive(Debug)]
struct Known {
    key: EventKey,
    informed: Vec<u64>,
    /// Time at which each node learnt it. Kept only while measuring, until the event is complete.
    times: Vec<Duration>,
    origin: NodeId,
}

/// Writes the records of one run.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// `None` while measuring.
    out: Option<BufWriter<File>>,
    failed: Option<io::Error>,
    run: u32,
    /// Time of the log at virtual time zero of the run, in nanoseconds.
    base_ns: u64,
    told: u64,
    nodes: Vec<Seen>,
    by_id: BTreeMap<EventId<SocketAddr>, usize>,
    events: Vec<(u32, Known)>,
    /// Members that are dead for an observer, or were forgotten after that: member, observer.
    dead: BTreeSet<(NodeId, NodeId)>,
    /// Nodes that left since the last call of [`take_left`](Self::take_left).
    left: Vec<NodeId>,
    /// True while new members are not recorded.
    silent: bool,
    /// The version number that nodes state at their start.
    node_version: String,
}

impl Recorder {
    /// Writes the records of `run` to `out`. They begin at `base_ns` of the log's time.
    pub(super) fn writing(out: File, run: &Run, base_ns: u64) -> Self {
        Self::new(
            Some(BufWriter::with_capacity(1 << 18, out)),
            run.index,
            base_ns,
            run.key.size > FORMATION_RECORDED_MAX,
        )
    }

    /// Writes no records, but keeps the times of events.
    pub(super) fn measuring() -> Self {
        Self::new(None, 0, 0, true)
    }

    fn new(out: Option<BufWriter<File>>, run: u32, base_ns: u64, silent: bool) -> Self {
        Self {
            out,
            failed: None,
            run,
            base_ns,
            // Unique within the log, as a master's numbers are.
            told: u64::from(run) << 32,
            nodes: Vec::new(),
            by_id: BTreeMap::new(),
            events: Vec::new(),
            dead: BTreeSet::new(),
            left: Vec::new(),
            silent,
            node_version: String::new(),
        }
    }

    /// Sets the version number that nodes state at their start.
    pub(super) fn with_node_version(self, node_version: &str) -> Self {
        Self { node_version: node_version.to_owned(), ..self }
    }

    /// Records everything from now on.
    pub(super) fn formed(&mut self) {
        self.silent = false;
    }

    /// Writes a record of the master.
    pub(super) fn tell(&mut self, now: Duration, what: RecordBody) {
        let number = self.told;
        self.told += 1;
        self.write(None, number, now, what);
    }

    /// Writes a record of a node.
    pub(super) fn node(&mut self, now: Duration, id: NodeId, what: RecordBody) {
        let seen = self.seen(id);
        let number = seen.next;
        seen.next += 1;
        self.write(Some(id), number, now, what);
    }

    fn write(&mut self, node: Option<NodeId>, number: u64, now: Duration, what: RecordBody) {
        let Some(out) = &mut self.out else { return };
        let node = node.map_or_else(|| MASTER.to_owned(), node_name);
        let at_ns = self.base_ns + now.as_nanos() as u64;
        let line = Line { run: self.run, node, record: Record { number, at_ns, what } };
        if let Err(error) = write_line(out, &line) {
            self.failed.get_or_insert(error);
        }
    }

    /// Returns the first error of writing.
    pub(super) fn check(&mut self) -> io::Result<()> {
        self.failed.take().map_or(Ok(()), Err)
    }

    /// Writes everything that waits.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.check()?;
        self.out.as_mut().map_or(Ok(()), Write::flush)
    }

    fn seen(&mut self, id: NodeId) -> &mut Seen {
        let index = id as usize;
        if index >= self.nodes.len() {
            self.nodes.resize_with(index + 1, Seen::default);
        }
        &mut self.nodes[index]
    }

    /// Records the start of a process.
    pub(super) fn born(&mut self, now: Duration, id: NodeId) {
        let addr = SocketAddr::of(id);
        // Records count from the start of a life, and measurements over all lives.
        let wire = if self.out.is_none() { self.seen(id).wire } else { Wire::default() };
        *self.seen(id) = Seen { wire, ..Seen::default() };
        self.dead.retain(|(member, observer)| *member != id && *observer != id);
        self.tell(now, RecordBody::NodeAdded { name: node_name(id), addr });
        let version = self.node_version.clone();
        self.node(now, id, RecordBody::NodeStarted { addr, version, receive_buffer_bytes: 0 });
    }

    /// Notes that a restarted node has lost all events.
    pub(super) fn forgets(&mut self, id: NodeId) {
        for (_, known) in &mut self.events {
            known.set(id, false);
        }
    }

    /// Returns whether a node has joined.
    pub(super) fn has_joined(&self, id: NodeId) -> bool {
        self.nodes.get(id as usize).is_some_and(|seen| seen.joined)
    }

    /// Returns the nodes that left since the last call.
    pub(super) fn take_left(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.left)
    }

    /// Returns the traffic of all nodes so far.
    pub(super) fn reading(&self, at: Duration) -> Reading {
        Reading { at, nodes: self.nodes.iter().map(|seen| seen.wire).collect() }
    }

    /// Records the cumulative traffic of a node.
    pub(super) fn traffic(&mut self, now: Duration, id: NodeId) {
        let wire = self.seen(id).wire;
        let traffic = RecordBody::Traffic {
            datagrams_sent: wire.datagrams_sent,
            bytes_sent: wire.bytes_sent,
            datagrams_received: wire.datagrams_received,
            bytes_received: wire.bytes_received,
            receive_buffer_overflows: wire.overflows,
            cpu_ns: None,
            resident_bytes: None,
        };
        self.node(now, id, traffic);
    }

    /// Records the cumulative counts of a node.
    pub(super) fn counts(
        &mut self,
        now: Duration,
        id: NodeId,
        faults: Option<&netem::Counts>,
        counters: impl Iterator<Item = (&'static str, u64)>,
    ) {
        self.traffic(now, id);
        self.node(now, id, RecordBody::Faults(faults.map(FaultCounts::from).unwrap_or_default()));
        let counts = counters.filter(|(_, count)| *count > 0).map(|(name, count)| (name.to_owned(), count)).collect();
        self.node(now, id, RecordBody::Counters { counts });
    }

    /// Records the start of event `index`.
    pub(super) fn started(
        &mut self,
        now: Duration,
        origin: NodeId,
        id: EventId<SocketAddr>,
        index: u32,
        payload_bytes: u32,
    ) {
        let key = EventKey::new(id.origin, id.sequence);
        self.by_id.insert(id, self.events.len());
        let times = if self.out.is_none() { vec![now; self.nodes.len()] } else { Vec::new() };
        let mut known = Known { key: key.clone(), informed: Vec::new(), times, origin };
        known.set(origin, true);
        self.events.push((index, known));
        self.node(now, origin, RecordBody::EventStarted { event: key, index, payload_bytes });
    }

    /// Returns the identity of an event by its place in the order of starts.
    pub(super) fn key(&self, place: usize) -> &EventKey {
        &self.events[place].1.key
    }

    /// Returns the number of events that were started.
    pub(super) fn events(&self) -> usize {
        self.events.len()
    }

    /// Returns whether a node has an event.
    pub(super) fn knows(&self, place: usize, id: NodeId) -> bool {
        self.events[place].1.get(id)
    }

    /// Returns whether a node had an event at a time. Only known while measuring.
    pub(super) fn knew_at(&self, place: usize, id: NodeId, at: Duration) -> bool {
        let known = &self.events[place].1;
        known.get(id) && known.times.get(id as usize).is_some_and(|time| *time <= at)
    }

    /// Returns the times of an event that began at `start`, as [`Measured::events`](super::measure::Measured::events)
    /// has them, and forgets them. Returns `None` unless measuring.
    pub(super) fn take_times(
        &mut self,
        place: usize,
        start: Duration,
        awaited: &[NodeId],
        limit: Duration,
    ) -> Option<Vec<f64>> {
        let known = &mut self.events[place].1;
        let times = Some(std::mem::take(&mut known.times)).filter(|times| !times.is_empty())?;
        let after = |&id: &NodeId| match times[id as usize] - start {
            after if known.get(id) && after <= limit => after.as_secs_f64() * 1e3,
            _ => f64::INFINITY,
        };
        let mut all: Vec<f64> = awaited.iter().filter(|&&id| id != known.origin).map(after).chain([0.0]).collect();
        all.sort_unstable_by(f64::total_cmp);
        Some(all)
    }

    /// Returns whether `member` is dead for `observer`, or was forgotten after that.
    pub(super) fn knows_death(&self, observer: NodeId, member: NodeId) -> bool {
        self.dead.contains(&(member, observer))
    }
}

impl Known {
    fn get(&self, id: NodeId) -> bool {
        self.informed.get(id as usize / 64).is_some_and(|word| word >> (id % 64) & 1 == 1)
    }

    fn set(&mut self, id: NodeId, on: bool) {
        let (index, bit) = (id as usize / 64, 1 << (id % 64));
        if index >= self.informed.len() {
            self.informed.resize(index + 1, 0);
        }
        if on { self.informed[index] |= bit } else { self.informed[index] &= !bit }
    }
}

impl Observer<SocketAddr> for Recorder {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<SocketAddr>) {
        match event {
            Event::UserEvent { id, .. } => {
                if let Some(&place) = self.by_id.get(id) {
                    let known = &mut self.events[place].1;
                    known.set(node, true);
                    if let Some(time) = known.times.get_mut(node as usize) {
                        *time = now;
                    }
                }
            }
            Event::MemberChanged { addr, state, .. } => {
                if let Some(member) = addr.id() {
                    match MemberState::from(*state) {
                        MemberState::Dead => drop(self.dead.insert((member, node))),
                        _ => drop(self.dead.remove(&(member, node))),
                    }
                }
                if self.silent && *state == gossip_core::MemberState::Alive {
                    return;
                }
            }
            Event::Joined { .. } => self.seen(node).joined = true,
            Event::Left => {
                self.node(now, node, RecordBody::NodeStopped);
                self.left.push(node);
            }
            _ => {}
        }
        if self.out.is_some()
            && let Some(what) = of_event(event)
        {
            self.node(now, node, what);
        }
    }

    fn on_sent(&mut self, _: Duration, from: NodeId, _: SocketAddr, bytes: &[u8], fate: Fate) {
        // These datagrams never reached the network.
        if matches!(fate, Fate::Dropped(cause) if is_own(cause)) {
            return;
        }
        let wire = &mut self.seen(from).wire;
        wire.datagrams_sent += 1;
        wire.bytes_sent += bytes.len() as u64;
    }

    fn on_delivered(&mut self, _: Duration, _: SocketAddr, to: NodeId, bytes: &[u8], _: &Handled<SocketAddr>) {
        self.received(to, bytes);
    }

    fn on_lost(&mut self, _: Duration, _: SocketAddr, to: NodeId, bytes: &[u8], cause: Cause) {
        if is_own(cause) {
            self.received(to, bytes);
        } else if cause == Cause::InboxFull {
            self.seen(to).wire.overflows += 1;
        }
    }

    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        match lifecycle {
            Lifecycle::Impaired { fault } => {
                self.seen(node).faults.push(fault);
                self.node(now, node, RecordBody::FaultApplied { fault, active: true });
            }
            Lifecycle::FaultEnded { fault } => {
                self.seen(node).faults.retain(|active| *active != fault);
                self.node(now, node, RecordBody::FaultApplied { fault, active: false });
            }
            Lifecycle::Healed => {
                let mut faults = std::mem::take(&mut self.seen(node).faults);
                faults.sort_unstable();
                for fault in faults {
                    self.node(now, node, RecordBody::FaultApplied { fault, active: false });
                }
            }
            _ => {}
        }
    }
}

impl Recorder {
    fn received(&mut self, to: NodeId, bytes: &[u8]) {
        let wire = &mut self.seen(to).wire;
        wire.datagrams_received += 1;
        wire.bytes_received += bytes.len() as u64;
    }
}

/// Returns whether the fault models of a node dropped the datagram.
fn is_own(cause: Cause) -> bool {
    matches!(cause, Cause::Asleep | Cause::Partitioned | Cause::DropNext | Cause::Loss)
}
