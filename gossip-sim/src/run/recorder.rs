//! Observes one simulated run of an experiment. It writes the records that real nodes and their master
//! (`gossip-master`) would write. It also keeps the facts that the conductor waits for: which nodes have joined or
//! left, have an event, or know of a death.
//!
//! Each record is written when it happens, so a log is in the order of virtual time. In *measuring* mode the recorder
//! writes nothing, and keeps the times at which nodes received events instead. An event's *place* is its position in
//! the order in which the events were started.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::SocketAddr;
use std::num::NonZero;
use std::time::Duration;

use gossip_core::{Event, EventId};
use gossip_plan::{Run, node_name};
use gossip_records::audience::{self, NEVER, Rule};
use gossip_records::record::{EventKey, FaultCounts, Line, MASTER, MemberState, Record, RecordBody, of_event};
use gossip_records::trace::write_line;

use super::RunError;
use super::measure::{TrafficReading, WireTraffic};
use crate::{Addresses as _, Cause, Fate, Handled, Lifecycle, NodeId, Observer};

/// The largest cluster whose formation is recorded. During the formation every node reports every other node, which
/// gives N² records that no report uses.
pub const FORMATION_RECORDED_MAX: u32 = 256;

/// The recorder's knowledge of one node.
#[derive(Debug, Clone, Default)]
struct ObservedNode {
    /// The sequence number of the node's next record.
    next_number: u64,
    /// The node's cumulative traffic.
    traffic: WireTraffic,
    /// Numbers of the active faults.
    active_faults: Vec<u32>,
    joined: bool,
}

/// An event and the nodes that have it.
#[derive(Debug)]
struct ObservedEvent {
    key: EventKey,
    /// One bit per node id, which is set if the node has the event.
    informed: Vec<u64>,
    /// The hops over which each node of a program has received the event, where they are known.
    hops: Vec<Option<NonZero<u32>>>,
    origin: NodeId,
    start: Duration,
    /// What has happened to each node since the start. It is kept only in measuring mode, and only until the event has
    /// been measured.
    fates: Vec<audience::Fate>,
}

/// Writes the records of one run.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// The destination of the records. `None` in measuring mode.
    out: Option<BufWriter<File>>,
    /// The first write error that `take_write_error` has not returned yet.
    write_error: Option<io::Error>,
    /// The index of the run within the plan.
    run: u32,
    /// The timestamp in the log that corresponds to virtual time zero of this run, in nanoseconds.
    base_ns: u64,
    /// The sequence number of the master's next record.
    next_master_number: u64,
    nodes: Vec<ObservedNode>,
    /// The place of each event in `events`.
    place_by_id: BTreeMap<EventId<SocketAddr>, usize>,
    /// The events in the order of their starts, each with its index in the plan.
    events: Vec<(u32, ObservedEvent)>,
    /// The pairs (member, observer) in which the observer has declared the member dead, or has seen it leave. A pair
    /// remains when the observer later forgets the member.
    known_departures: BTreeSet<(NodeId, NodeId)>,
    /// Nodes that left since the last call of [`take_left`](Self::take_left).
    left: Vec<NodeId>,
    /// True while reports that a member is alive are not recorded, as during the formation of a large cluster.
    skips_alive_reports: bool,
    /// The version number that nodes state at their start.
    node_version: String,
}

impl Recorder {
    /// Creates a recorder that writes the records of `run` to `out`. Their timestamps begin at `base_ns`.
    pub(super) fn writing(out: File, run: &Run, base_ns: u64) -> Self {
        Self::new(
            Some(BufWriter::with_capacity(1 << 18, out)),
            run.index,
            base_ns,
            run.key.size > FORMATION_RECORDED_MAX,
        )
    }

    /// Creates a recorder in measuring mode, which writes no records but keeps the times of events.
    pub(super) fn measuring() -> Self {
        let skips_alive_reports = true;
        Self::new(None, 0, 0, skips_alive_reports)
    }

    fn new(out: Option<BufWriter<File>>, run: u32, base_ns: u64, skips_alive_reports: bool) -> Self {
        Self {
            out,
            write_error: None,
            run,
            base_ns,
            // The run's index in the upper half makes these numbers unique within the log, as those of a real master
            // are.
            next_master_number: u64::from(run) << 32,
            nodes: Vec::new(),
            place_by_id: BTreeMap::new(),
            events: Vec::new(),
            known_departures: BTreeSet::new(),
            left: Vec::new(),
            skips_alive_reports,
            node_version: String::new(),
        }
    }

    /// Sets the version number that nodes state at their start.
    pub(super) fn with_node_version(self, node_version: &str) -> Self {
        Self { node_version: node_version.to_owned(), ..self }
    }

    /// Notes that the cluster has formed. From now on, every change of a member is recorded.
    pub(super) fn on_formed(&mut self) {
        self.skips_alive_reports = false;
    }

    /// Writes a record on behalf of the master.
    pub(super) fn write_for_master(&mut self, now: Duration, what: RecordBody) {
        let number = self.next_master_number;
        self.next_master_number += 1;
        self.write(None, number, now, what);
    }

    /// Records that the run has failed and ended.
    pub(super) fn record_failure(&mut self, now: Duration, error: &RunError) {
        self.write_for_master(now, RecordBody::RunFailed { reason: error.to_string() });
        self.write_for_master(now, RecordBody::RunEnded { complete: false });
    }

    /// Writes a record on behalf of node `id`.
    pub(super) fn write_for_node(&mut self, now: Duration, id: NodeId, what: RecordBody) {
        let node = self.node_mut(id);
        let number = node.next_number;
        node.next_number += 1;
        self.write(Some(id), number, now, what);
    }

    /// Writes a record of a node, or of the master if `node` is `None`. A write error is kept for `take_write_error`.
    fn write(&mut self, node: Option<NodeId>, number: u64, now: Duration, what: RecordBody) {
        let Some(out) = &mut self.out else { return };

        let node = node.map_or_else(|| MASTER.to_owned(), node_name);
        let at_ns = self.base_ns + now.as_nanos() as u64;
        let line = Line {
            run: self.run,
            node,
            record: Record { number, at_ns, what },
        };

        if let Err(error) = write_line(out, &line) {
            self.write_error.get_or_insert(error);
        }
    }

    /// Returns the first write error since the last call, if there was one.
    pub(super) fn take_write_error(&mut self) -> io::Result<()> {
        self.write_error.take().map_or(Ok(()), Err)
    }

    /// Flushes the buffered records, unless an earlier write has failed.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.take_write_error()?;
        self.out.as_mut().map_or(Ok(()), Write::flush)
    }

    /// Returns the entry of a node, and creates it if necessary.
    fn node_mut(&mut self, id: NodeId) -> &mut ObservedNode {
        let index = id as usize;
        if index >= self.nodes.len() {
            self.nodes.resize_with(index + 1, ObservedNode::default);
        }
        &mut self.nodes[index]
    }

    /// Records the start or restart of a node's process, and resets what the recorder knows about the node.
    pub(super) fn record_node_start(&mut self, now: Duration, id: NodeId) {
        let addr = SocketAddr::of(id);
        // The traffic in records counts from the node's latest start, whereas measurements continue across restarts.
        let wire = if self.out.is_none() {
            self.node_mut(id).traffic
        } else {
            WireTraffic::default()
        };
        *self.node_mut(id) = ObservedNode { traffic: wire, ..ObservedNode::default() };
        self.known_departures
            .retain(|(member, observer)| *member != id && *observer != id);

        self.write_for_master(now, RecordBody::NodeAdded { name: node_name(id), addr });
        let version = self.node_version.clone();
        self.write_for_node(
            now,
            id,
            RecordBody::NodeStarted { addr, version, receive_buffer_bytes: None },
        );
    }

    /// Notes that a restarted node has lost all events.
    pub(super) fn forget_events(&mut self, id: NodeId) {
        for (_, event) in &mut self.events {
            event.set_informed(id, false);
        }
    }

    /// Returns whether a node has joined.
    pub(super) fn has_joined(&self, id: NodeId) -> bool {
        self.nodes.get(id as usize).is_some_and(|node| node.joined)
    }

    /// Returns the nodes that left since the last call.
    pub(super) fn take_left(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.left)
    }

    /// Returns the traffic of all nodes so far.
    pub(super) fn traffic_reading(&self, at: Duration) -> TrafficReading {
        TrafficReading {
            at,
            nodes: self.nodes.iter().map(|node| node.traffic).collect(),
        }
    }

    /// Records the cumulative traffic of a node.
    pub(super) fn record_traffic(&mut self, now: Duration, id: NodeId) {
        let wire = self.node_mut(id).traffic;
        let traffic = RecordBody::Traffic {
            datagrams_sent: wire.datagrams_sent,
            bytes_sent: wire.bytes_sent,
            datagrams_received: wire.datagrams_received,
            bytes_received: wire.bytes_received,
            receive_buffer_overflows: wire.overflows,
            cpu_ns: None,
            resident_bytes: None,
        };
        self.write_for_node(now, id, traffic);
    }

    /// Records the cumulative counts of a node.
    pub(super) fn record_counts(
        &mut self,
        now: Duration,
        id: NodeId,
        faults: Option<&netem::Counts>,
        counters: impl Iterator<Item = (impl Into<String>, u64)>,
    ) {
        self.record_traffic(now, id);

        let fault_counts = faults.map_or_default(FaultCounts::from);
        self.write_for_node(now, id, RecordBody::Faults(fault_counts));

        let counts = counters
            .filter(|(_, count)| *count > 0)
            .map(|(name, count)| (name.into(), count))
            .collect();
        self.write_for_node(now, id, RecordBody::Counters { counts });
    }

    /// Records the start of event `index`.
    pub(super) fn record_event_start(
        &mut self,
        now: Duration,
        origin: NodeId,
        id: EventId<SocketAddr>,
        index: u32,
        payload_bytes: u32,
    ) {
        let key = EventKey::new(id.origin, id.sequence);
        self.place_by_id.insert(id, self.events.len());

        let mut event = ObservedEvent {
            key: key.clone(),
            informed: Vec::new(),
            hops: Vec::new(),
            origin,
            start: now,
            fates: Vec::new(),
        };
        event.set_informed(origin, true);
        self.events.push((index, event));

        self.write_for_node(
            now,
            origin,
            RecordBody::EventStarted { event: key, index, payload_bytes },
        );
    }

    /// Returns the place of an event, or `None` if no such event was started.
    pub(super) fn place_of(&self, id: EventId<SocketAddr>) -> Option<usize> {
        self.place_by_id.get(&id).copied()
    }

    /// Records that a node of a user's program has an event, unless it had the event before. `sender` is the node
    /// whose message it is handling.
    pub(super) fn record_receipt(&mut self, now: Duration, node: NodeId, place: usize, sender: Option<NodeId>) {
        let observed = &mut self.events[place].1;
        if observed.is_informed(node) {
            return;
        }
        observed.on_received(now, node);

        let hops = observed.count_hops(node, sender);
        let from = sender.map(SocketAddr::of);
        let receipt = RecordBody::EventReceived { event: observed.key.clone(), hops, from, via: None };
        self.write_for_node(now, node, receipt);
    }

    /// Returns the identity of an event by its place in the order of starts.
    pub(super) fn event_key(&self, place: usize) -> &EventKey {
        &self.events[place].1.key
    }

    /// Returns the number of events that were started.
    pub(super) fn event_count(&self) -> usize {
        self.events.len()
    }

    /// Returns whether a node has an event.
    pub(super) fn knows(&self, place: usize, id: NodeId) -> bool {
        self.events[place].1.is_informed(id)
    }

    /// In measuring mode, begins to keep the times of the event that has just started. `can_count` says for each node
    /// whether it is awake and not the origin.
    pub(super) fn begin_measuring(&mut self, can_count: impl Iterator<Item = bool>) {
        if let (None, Some((_, event))) = (&self.out, self.events.last_mut()) {
            let fate = |can_count| audience::Fate {
                outage: if can_count { NEVER } else { 0 },
                receipt: NEVER,
            };
            event.fates = can_count.map(fate).collect();
        }
    }

    /// Notes that a node falls asleep, leaves or crashes.
    pub(super) fn on_outage(&mut self, now: Duration, id: NodeId) {
        // Events are measured in the order of their starts.
        let events = self.events.iter_mut().rev();
        for (_, event) in events.take_while(|(_, event)| !event.fates.is_empty()) {
            if let Some(fate) = event.fates.get_mut(id as usize) {
                fate.outage = fate.outage.min((now - event.start).as_nanos() as i64);
            }
        }
    }

    /// Returns the sorted times, in milliseconds, that an event took to reach the nodes that count, and frees the
    /// stored times. The origin has the time 0, and a node that was not reached within `limit` has an infinite time.
    /// Returns `None` outside measuring mode.
    pub(super) fn take_times(&mut self, place: usize, rule: Rule, limit: Duration) -> Option<Vec<f64>> {
        let fates = std::mem::take(&mut self.events[place].1.fates);
        if fates.is_empty() {
            return None;
        }

        let delay_ms = |fate: &audience::Fate| match Duration::from_nanos(fate.receipt as u64) {
            delay if delay <= limit => delay.as_secs_f64() * 1e3,
            _ => f64::INFINITY,
        };
        let counted = fates.iter().zip(rule.counts(&fates)).filter(|(_, counts)| *counts);
        let mut delays: Vec<f64> = counted.map(|(fate, _)| delay_ms(fate)).chain([0.0]).collect();
        delays.sort_unstable_by(f64::total_cmp);
        Some(delays)
    }

    /// Returns whether `observer` knows that `member` is dead or has left, even if it has forgotten the member since.
    pub(super) fn knows_departure(&self, observer: NodeId, member: NodeId) -> bool {
        self.known_departures.contains(&(member, observer))
    }
}

impl ObservedEvent {
    /// Returns true if node `id` has the event.
    fn is_informed(&self, id: NodeId) -> bool {
        self.informed
            .get(id as usize / 64)
            .is_some_and(|word| word >> (id % 64) & 1 == 1)
    }

    fn on_received(&mut self, now: Duration, id: NodeId) {
        self.set_informed(id, true);
        if let Some(fate) = self.fates.get_mut(id as usize) {
            fate.receipt = fate.receipt.min((now - self.start).as_nanos() as i64);
        }
    }

    /// Notes and returns the hops of a receipt from `sender`. They are unknown if those of the sender are.
    fn count_hops(&mut self, id: NodeId, sender: Option<NodeId>) -> Option<u32> {
        let hops = match sender? {
            sender if sender == self.origin => NonZero::<u32>::MIN,
            sender => (*self.hops.get(sender as usize)?)?.saturating_add(1),
        };

        let index = id as usize;
        if index >= self.hops.len() {
            self.hops.resize(index + 1, None);
        }
        self.hops[index] = Some(hops);
        Some(hops.get())
    }

    /// Sets whether node `id` has the event.
    fn set_informed(&mut self, id: NodeId, is_informed: bool) {
        let index = id as usize / 64;
        let bit = 1 << (id % 64);
        if index >= self.informed.len() {
            self.informed.resize(index + 1, 0);
        }
        if is_informed {
            self.informed[index] |= bit;
        } else {
            self.informed[index] &= !bit;
        }
    }
}

impl Observer<SocketAddr> for Recorder {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<SocketAddr>) {
        match event {
            Event::UserEvent { id, .. } => {
                if let Some(&place) = self.place_by_id.get(id) {
                    self.events[place].1.on_received(now, node);
                }
            }

            Event::MemberChanged { addr, state, .. } => {
                if let Some(member) = addr.id() {
                    match MemberState::from(*state) {
                        MemberState::Dead | MemberState::Left => self.known_departures.insert((member, node)),
                        _ => self.known_departures.remove(&(member, node)),
                    };
                }
                if self.skips_alive_reports && *state == gossip_core::MemberState::Alive {
                    return;
                }
            }

            Event::Joined { .. } => self.node_mut(node).joined = true,
            Event::Left => {
                self.write_for_node(now, node, RecordBody::NodeStopped);
                self.left.push(node);
            }
            _ => {}
        }

        if self.out.is_some()
            && let Some(body) = of_event(event)
        {
            self.write_for_node(now, node, body);
        }
    }

    fn on_sent(&mut self, _: Duration, from: NodeId, _: SocketAddr, bytes: &[u8], fate: Fate) {
        // A datagram that the sender's own fault models dropped never reached the network, so it does not count as
        // sent.
        if matches!(fate, Fate::Dropped(cause) if is_local_fault(cause)) {
            return;
        }

        self.count_sent(from, bytes.len());
    }

    fn on_delivered(&mut self, _: Duration, _: SocketAddr, to: NodeId, bytes: &[u8], _: &Handled<SocketAddr>) {
        self.count_received(to, bytes.len());
    }

    fn on_lost(&mut self, _: Duration, _: SocketAddr, to: NodeId, bytes: &[u8], cause: Cause) {
        // A datagram that the receiver's own fault models dropped has crossed the network, so it counts as received.
        if is_local_fault(cause) {
            self.count_received(to, bytes.len());
        } else if cause == Cause::InboxFull {
            self.count_overflow(to);
        }
    }

    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        match lifecycle {
            Lifecycle::Impaired { fault } => {
                self.node_mut(node).active_faults.push(fault);
                self.write_for_node(now, node, RecordBody::FaultApplied { fault, active: true });
            }
            Lifecycle::FaultEnded { fault } => {
                self.node_mut(node).active_faults.retain(|active| *active != fault);
                self.write_for_node(now, node, RecordBody::FaultApplied { fault, active: false });
            }
            Lifecycle::Healed => {
                let mut faults = std::mem::take(&mut self.node_mut(node).active_faults);
                faults.sort_unstable();
                for fault in faults {
                    self.write_for_node(now, node, RecordBody::FaultApplied { fault, active: false });
                }
            }
            _ => {}
        }
    }
}

impl Recorder {
    /// Counts a datagram of `len` bytes in the traffic that a node has sent.
    pub(super) fn count_sent(&mut self, from: NodeId, len: usize) {
        let wire = &mut self.node_mut(from).traffic;
        wire.datagrams_sent += 1;
        wire.bytes_sent += len as u64;
    }

    /// Counts a datagram of `len` bytes in the traffic that a node has received.
    pub(super) fn count_received(&mut self, to: NodeId, len: usize) {
        let wire = &mut self.node_mut(to).traffic;
        wire.datagrams_received += 1;
        wire.bytes_received += len as u64;
    }

    /// Counts a datagram that found the queue of a node full.
    pub(super) fn count_overflow(&mut self, to: NodeId) {
        self.node_mut(to).traffic.overflows += 1;
    }
}

/// Returns true if a node's own fault models dropped the datagram, rather than the network.
fn is_local_fault(cause: Cause) -> bool {
    matches!(
        cause,
        Cause::Asleep | Cause::Partitioned | Cause::DropNext | Cause::Loss
    )
}
