//! The nodes of a user's program in virtual time, as a state machine without IO. It turns due messages and timers into
//! lines of input, and the program's lines of output into further messages and timers.
//!
//! A message passes the sender's faults, the network and the receiver's faults, like a datagram of a simulated Hearsay
//! node.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::bail;
use gossip_core::EventId;
use gossip_plan::schedule::node_seed;
use gossip_plan::{Plan, Run, Topology, node_name};
use gossip_records::program::clocked::{ClockedInput, ClockedMessage, ClockedOutput, MessageCounts};
use gossip_records::program::{BroadcastValue, WITHOUT_MESSAGE};
use netem::spec::Direction;
use netem::{Endpoint, Fate, Netem, Passage};

use super::causes::PastEvents;
use super::links::Links;
use crate::host::Clock;
use crate::network::DrawKey;
use crate::queue::EventQueue;
use crate::run::recorder::Recorder;
use crate::{Addresses as _, INBOX_MAX, Lifecycle, NodeId, Observer as _};

/// An input that follows its cause within less than this time does not count as progress of the virtual time.
const PROGRESS_MIN: Duration = Duration::from_micros(10);

/// A program spins if this many inputs, and one more for each node, have caused each other without such progress.
const SPIN_INPUTS_MAX: u32 = 10_000;

/// The limit for the memory of all messages and timers that are under way, and the estimate for one without its body.
const PENDING_BYTES_MAX: usize = 1 << 30;
const EVENT_BYTES: usize = 128;

/// The number of messages and timers that may be under way in any cluster, and the further number for each event and
/// each ordered pair of nodes. A flood needs one. Messages that multiply pass this long before they fill the memory.
const PENDING_COUNT_BASE: u64 = 200_000;
const PENDING_PER_PAIR: u64 = 4;

/// Something that happens to one node at a virtual time.
struct NodeEvent {
    node: NodeId,
    /// The number of earlier inputs that have caused this event, one after the other, without progress of the time.
    chain_len: u32,
    kind: EventKind,
}

enum EventKind {
    Start {
        life: u32,
    },
    Broadcast {
        life: u32,
        value: u64,
    },
    Timer {
        life: u32,
        id: u64,
    },
    /// A message is due to leave one of the node's links of limited bandwidth.
    Dequeue(Message, Box<Passage>),
    /// A message has crossed the network.
    Arrival(Message),
    /// A message has passed the receiver's faults.
    Delivery(Message),
    /// One of the node's faults may have ended.
    FaultEnd,
}

#[derive(Clone)]
struct Message {
    /// The sender and the receiver, and the key of the network's random decisions.
    key: DrawKey,
    body: Rc<str>,
    /// The number of bytes for which the message counts.
    len: usize,
    /// The events that the sender could know of.
    past: PastEvents,
}

/// An input that the program has not finished yet.
struct UnhandledInput {
    node: NodeId,
    chain_len: u32,
    /// The other node whose message this is.
    sender: Option<NodeId>,
    /// The events that the node can know of while it handles this input.
    past: PastEvents,
}

impl NodeEvent {
    fn waits_for_link(&self) -> bool {
        matches!(self.kind, EventKind::Dequeue(..))
    }

    fn memory_bytes(&self) -> usize {
        match &self.kind {
            EventKind::Dequeue(message, _) | EventKind::Arrival(message) | EventKind::Delivery(message) => {
                EVENT_BYTES + message.body.len()
            }
            _ => EVENT_BYTES,
        }
    }
}

/// The simulator's state of one node.
struct NodeState {
    is_up: bool,
    /// The number of starts so far. Timers of earlier lives do not expire.
    life: u32,
    clock: Clock,
    /// The fault models, which are created with the first fault.
    faults: Option<Box<Netem>>,
    /// The timers, and any other inputs but messages, that have come due during a pause.
    overdue: Vec<NodeEvent>,
    /// The messages that have arrived during a pause.
    inbox: Vec<NodeEvent>,
    counts: MessageCounts,
    /// The events that the node can know of. They outlast a crash, because a program may keep them on disk.
    past: PastEvents,
}

/// All nodes of one run.
pub(in crate::run) struct ProgramNodes {
    pub(in crate::run) recorder: Recorder,
    nodes: Vec<NodeState>,
    /// The neighbours of each node. `None` if each has all others.
    neighbours: Option<Vec<Vec<NodeId>>>,
    links: Links,
    /// The seed of the run, from which the nodes get the same seeds as on real backends.
    run_seed: u64,
    fault_seed: u64,
    payload_bytes: u32,
    /// The virtual time in nanoseconds.
    now: u64,
    queue: EventQueue<NodeEvent>,
    pending_bytes: usize,
    /// The number of events in `queue`, without those that wait for a link, whose queue has a limit of its own.
    pending_count: u64,
    /// The inputs that the program has not finished yet, in their order.
    unhandled: VecDeque<UnhandledInput>,
    /// The number of messages so far, which gives each its own random draws.
    messages_sent: u32,
    /// The number of events that have happened.
    pub(in crate::run) steps: u64,
}

impl ProgramNodes {
    /// Creates the nodes of a run, which are all down. `seed` is for the network and the faults.
    pub(super) fn new(plan: &Plan, run: &Run, seed: u64, recorder: Recorder) -> anyhow::Result<Self> {
        let key = &run.key;
        let new_node = |node| NodeState {
            is_up: false,
            life: 0,
            clock: Clock::new(0, plan.drift_ppm(run.seed, key, node)),
            faults: None,
            overdue: Vec::new(),
            inbox: Vec::new(),
            counts: MessageCounts::default(),
            past: PastEvents::default(),
        };

        let topology = plan.topology_of(&key.setting).drawn(run.seed);
        Ok(Self {
            recorder,
            nodes: (0..key.size).map(new_node).collect(),
            neighbours: (*topology != Topology::Total).then(|| topology.neighbours(key.size)),
            links: Links::new(plan, run, seed)?,
            run_seed: run.seed,
            fault_seed: netem::seed::child(seed, "netem"),
            payload_bytes: plan.payload_bytes_of(&key.setting),
            now: 0,
            queue: EventQueue::new(),
            pending_bytes: 0,
            pending_count: 0,
            unhandled: VecDeque::new(),
            messages_sent: 0,
            steps: 0,
        })
    }

    pub(in crate::run) fn now(&self) -> Duration {
        Duration::from_nanos(self.now)
    }

    fn cluster_size(&self) -> u32 {
        self.nodes.len() as u32
    }

    // ---- orders of the conductor ----

    /// Begins a new life of a node. Its faults continue.
    pub(in crate::run) fn start(&mut self, node: NodeId) {
        let state = &mut self.nodes[node as usize];
        state.is_up = true;
        state.life += 1;
        state.counts = MessageCounts::default();

        let kind = EventKind::Start { life: state.life };
        self.schedule(self.now, NodeEvent { node, chain_len: 0, kind });
    }

    pub(in crate::run) fn crash(&mut self, node: NodeId) {
        let now = self.now();
        let state = &mut self.nodes[node as usize];
        state.is_up = false;
        if let Some(faults) = &mut state.faults {
            faults.end_process(now);
        }
    }

    /// Lets a node start event `index`, and returns the event's identity.
    pub(in crate::run) fn broadcast(&mut self, node: NodeId, index: u32) -> EventId<SocketAddr> {
        let event = BroadcastValue { origin: node, index: index.into() };
        let kind = EventKind::Broadcast {
            life: self.nodes[node as usize].life,
            value: event.encode(self.cluster_size()),
        };

        self.schedule(self.now, NodeEvent { node, chain_len: 0, kind });
        event_id(event)
    }

    pub(in crate::run) fn start_fault(&mut self, node: NodeId, fault: u32, model: &netem::Fault<Endpoint>) {
        let now = self.now();
        let create_models = || Box::new(Netem::new(self.fault_seed, Endpoint(node.into())));
        let faults = self.nodes[node as usize].faults.get_or_insert_with(create_models);
        faults.start(now, fault, model);

        self.recorder.on_lifecycle(now, node, Lifecycle::Impaired { fault });
        if let Some(duration) = model.duration {
            self.schedule_fault_end(node, duration.get());
        }
    }

    /// Ends all faults of a node.
    pub(in crate::run) fn heal(&mut self, node: NodeId) {
        let now = self.now();
        if let Some(faults) = &mut self.nodes[node as usize].faults {
            faults.heal();
            self.recorder.on_lifecycle(now, node, Lifecycle::Healed);
        }
    }

    /// Records the cumulative counts of a node.
    pub(in crate::run) fn record_counters(&mut self, node: NodeId) {
        let now = self.now();
        let state = &self.nodes[node as usize];
        let faults = state.faults.as_deref();

        let of_bandwidth = faults.map_or_default(Netem::bandwidth_counts).named();
        let counters = of_bandwidth
            .map(|(name, count)| (name.to_owned(), count))
            .chain(state.counts.named());
        self.recorder
            .record_counts(now, node, faults.map(Netem::counts), counters);
    }

    // ---- input for the program ----

    /// Advances to the next instant at which something happens, and appends the inputs of that instant to `input`.
    /// Returns false, and advances to `end`, if nothing happens until then.
    pub(super) fn begin_instant(&mut self, end: Duration, input: &mut Vec<u8>) -> bool {
        let end = end.as_nanos() as u64;
        let Some((instant, first_event)) = self.queue.pop(end) else {
            self.now = self.now.max(end);
            return false;
        };
        self.now = instant;

        let mut next_event = Some(first_event);
        while let Some(event) = next_event {
            self.steps += 1;
            self.pending_bytes -= event.memory_bytes();
            self.pending_count -= u64::from(!event.waits_for_link());
            self.dispatch(event, input);
            next_event = self.queue.pop(instant).map(|(_, event)| event);
        }
        true
    }

    fn dispatch(&mut self, event: NodeEvent, input: &mut Vec<u8>) {
        let node = event.node;
        let state = &self.nodes[node as usize];

        match event.kind {
            EventKind::FaultEnd => self.on_fault_end(node, input),
            EventKind::Dequeue(message, passage) => {
                let faults = self.nodes[node as usize].faults.as_mut();
                let fate = faults.expect("a node keeps its fault models").release(*passage);
                match passage.direction {
                    Direction::Out => self.pass_outgoing(message, fate, event.chain_len),
                    Direction::In => self.pass_incoming(message, fate, event.chain_len, input),
                }
            }
            _ if !state.is_up => {}
            EventKind::Start { life } | EventKind::Broadcast { life, .. } | EventKind::Timer { life, .. }
                if life != state.life => {}

            EventKind::Arrival(message) => {
                self.recorder.count_received(node, message.len);
                let fate = self.apply_faults(node, Direction::In, message.key.from, message.len);
                self.pass_incoming(message, fate, event.chain_len, input);
            }
            _ => self.write_or_hold(event, input),
        }
    }

    /// Carries out the fate that the faults of its receiver have given a message.
    fn pass_incoming(&mut self, message: Message, fate: Fate, chain_len: u32, input: &mut Vec<u8>) {
        let node = message.key.to;
        let (delay, kind) = match fate {
            Fate::AT_ONCE => {
                return self.dispatch(
                    NodeEvent {
                        node,
                        chain_len,
                        kind: EventKind::Delivery(message),
                    },
                    input,
                );
            }
            Fate::Deliver { delay } => (delay, EventKind::Delivery(message)),
            Fate::Queue { delay, passage } => (delay, EventKind::Dequeue(message, Box::new(passage))),
            Fate::Drop(_) => return,
        };
        self.schedule(self.after(delay), NodeEvent { node, chain_len: 0, kind });
    }

    /// Appends the input for an event to `input`, or keeps the event if its node is paused.
    fn write_or_hold(&mut self, event: NodeEvent, input: &mut Vec<u8>) {
        let now = self.now();
        let node = event.node;
        let cluster_size = self.cluster_size();
        let state = &mut self.nodes[node as usize];

        if state.faults.as_mut().is_some_and(|faults| faults.is_paused(now)) {
            match event.kind {
                EventKind::Delivery(_) if state.inbox.len() >= INBOX_MAX => self.recorder.count_overflow(node),
                EventKind::Delivery(_) => state.inbox.push(event),
                _ => state.overdue.push(event),
            }
            return;
        }

        let line = match &event.kind {
            EventKind::Start { .. } => ClockedInput::Start {
                seed: node_seed(self.run_seed, &node_name(node)),
                neighbours: self.neighbours.as_ref().map(|lists| &lists[node as usize][..]),
            },
            &EventKind::Broadcast { value, .. } => {
                let id = event_id(BroadcastValue::decode(value, cluster_size));
                state.past.insert(
                    self.recorder
                        .place_of(id)
                        .expect("the start of an event is recorded at once"),
                );
                ClockedInput::Broadcast { value, payload_bytes: self.payload_bytes }
            }
            &EventKind::Timer { id, .. } => ClockedInput::Timer { id },
            EventKind::Delivery(message) => {
                state.counts.received += 1;
                state.past.extend(&message.past);
                ClockedInput::Message { from: message.key.from, body: &message.body }
            }
            EventKind::Dequeue(..) | EventKind::Arrival(_) | EventKind::FaultEnd => {
                unreachable!("the simulator handles these events itself")
            }
        };

        let node_time = Duration::from_nanos(state.clock.local_time(self.now).as_nanos());
        line.write(input, node, node_time);
        self.unhandled.push_back(UnhandledInput {
            node,
            chain_len: event.chain_len,
            sender: line.sender(node),
            past: state.past.clone(),
        });
    }

    /// Records the faults of a node that have ended. After a pause, the node gets its timers and then its messages.
    fn on_fault_end(&mut self, node: NodeId, input: &mut Vec<u8>) {
        let now = self.now();
        let state = &mut self.nodes[node as usize];
        let Some(faults) = &mut state.faults else { return };

        while let Some(fault) = faults.poll_ended(now) {
            self.recorder.on_lifecycle(now, node, Lifecycle::FaultEnded { fault });
        }

        if !faults.is_paused(now) {
            let mut waiting = std::mem::take(&mut state.overdue);
            waiting.append(&mut state.inbox);
            for event in waiting {
                self.dispatch(NodeEvent { chain_len: 0, ..event }, input);
            }
        }
    }

    // ---- output of the program ----

    /// Returns the node whose input the program is handling, or `None` if it has finished all inputs.
    pub(super) fn busy_node(&self) -> Option<NodeId> {
        self.unhandled.front().map(|input| input.node)
    }

    /// Handles a line that the program printed for the [busy node](Self::busy_node). Returns true if the line finishes
    /// that node's input. An error describes how the program has failed.
    pub(super) fn handle_line(&mut self, line: &[u8]) -> anyhow::Result<bool> {
        let &UnhandledInput { node, chain_len, sender, ref past } = self.unhandled.front().expect("a node is busy");
        if chain_len > SPIN_INPUTS_MAX + self.cluster_size() {
            bail!(
                "spins without advancing time: {chain_len} timers or messages have caused each other with delays below \
                 {PROGRESS_MIN:?}"
            );
        }

        match ClockedOutput::parse(line, node, self.cluster_size())? {
            ClockedOutput::Done => {
                self.unhandled.pop_front();
                return Ok(true);
            }
            ClockedOutput::Received { value } => {
                let event = event_id(BroadcastValue::decode(value, self.cluster_size()));
                let Some(place) = self.recorder.place_of(event) else {
                    bail!("announced the value {value}, which nobody broadcast");
                };
                if !past.contains(place) {
                    bail!("announced the value {value} {WITHOUT_MESSAGE}");
                }
                self.recorder.record_receipt(self.now(), node, place, sender);
            }
            ClockedOutput::SetTimer { id, after } => {
                let state = &self.nodes[node as usize];
                let due = state.clock.virtual_time(state.clock.local_time(self.now) + after);
                let delay = Duration::from_nanos(due.saturating_sub(self.now));
                self.schedule_effect(node, delay, chain_len, EventKind::Timer { life: state.life, id });
            }
            ClockedOutput::Send(message) => self.send(&message, chain_len, past.clone()),
        }

        self.check_pending()?;
        Ok(false)
    }

    /// Fails if more messages and timers are under way than the cluster can need, or than the memory is to hold.
    fn check_pending(&self) -> anyhow::Result<()> {
        let pairs = u64::from(self.cluster_size()).pow(2);
        let events = self.recorder.event_count().max(1) as u64;
        let count_max = (PENDING_PER_PAIR * pairs)
            .saturating_mul(events)
            .saturating_add(PENDING_COUNT_BASE);
        if self.pending_count > count_max {
            bail!(
                "has more than {count_max} messages and timers under way: they multiply, as they do if a node forwards \
                 a value that it has seen before"
            );
        }

        // The inputs of this instant have left the queue, but are still in memory.
        if self.pending_bytes + self.unhandled.len() * EVENT_BYTES > PENDING_BYTES_MAX {
            bail!(
                "has more than {} GiB of messages and timers under way: they multiply without end, or the topology \
                 has too many edges",
                PENDING_BYTES_MAX >> 30
            );
        }
        Ok(())
    }

    /// Sends a message that an input with this `chain_len` and this `past` has caused.
    fn send(&mut self, message: &ClockedMessage<'_>, chain_len: u32, past: PastEvents) {
        let &ClockedMessage { from, to, body, .. } = message;
        let len = message.counted_len();
        let mut message = Message {
            key: DrawKey { from, to, at: self.now, number: 0 },
            body: body.into(),
            len,
            past,
        };
        self.nodes[from as usize].counts.count_sent(body);

        // A message of a node to itself meets neither faults nor the network.
        if from == to {
            return self.schedule_effect(to, Duration::ZERO, chain_len, EventKind::Delivery(message));
        }

        let fate = self.apply_faults(from, Direction::Out, to, len);
        if !matches!(fate, Fate::Drop(_)) {
            self.messages_sent = self.messages_sent.wrapping_add(1);
            message.key.number = self.messages_sent;
        }
        self.pass_outgoing(message, fate, chain_len);
    }

    /// Carries out the fate that the faults of its sender have given a message.
    fn pass_outgoing(&mut self, message: Message, fate: Fate, chain_len: u32) {
        let DrawKey { from, to, .. } = message.key;
        match fate {
            Fate::Deliver { delay } => {
                self.recorder.count_sent(from, message.len);
                for network_delay in self.links.draw_delays(message.key, message.len) {
                    self.schedule_effect(
                        to,
                        delay + network_delay,
                        chain_len,
                        EventKind::Arrival(message.clone()),
                    );
                }
            }
            Fate::Queue { delay, passage } => {
                self.schedule_effect(from, delay, chain_len, EventKind::Dequeue(message, Box::new(passage)));
            }
            Fate::Drop(_) => {}
        }
    }

    /// Returns the fate that the faults of a node give a message from or to `peer`.
    fn apply_faults(&mut self, node: NodeId, direction: Direction, peer: NodeId, len: usize) -> Fate {
        let now = self.now();
        let Some(faults) = &mut self.nodes[node as usize].faults else {
            return Fate::AT_ONCE;
        };

        let fate = faults.judge(now, direction, Endpoint(peer.into()), len);
        // This may have been the last message that the fault drops.
        if fate == Fate::Drop(netem::Cause::DropNext) {
            self.schedule_fault_end(node, Duration::ZERO);
        }
        fate
    }

    // ---- the queue ----

    /// Schedules an event for `node` that an input with the `chain_len` of `cause_chain_len` has caused.
    fn schedule_effect(&mut self, node: NodeId, delay: Duration, cause_chain_len: u32, kind: EventKind) {
        let chain_len = if delay < PROGRESS_MIN { cause_chain_len + 1 } else { 0 };
        self.schedule(self.after(delay), NodeEvent { node, chain_len, kind });
    }

    fn schedule_fault_end(&mut self, node: NodeId, delay: Duration) {
        let kind = EventKind::FaultEnd;
        self.schedule(self.after(delay), NodeEvent { node, chain_len: 0, kind });
    }

    fn schedule(&mut self, at: u64, event: NodeEvent) {
        self.pending_bytes += event.memory_bytes();
        self.pending_count += u64::from(!event.waits_for_link());
        self.queue.push(at, event);
    }

    /// Returns the virtual time `delay` from now, in nanoseconds.
    fn after(&self, delay: Duration) -> u64 {
        self.now.saturating_add(delay.as_nanos() as u64)
    }
}

/// Returns the identity that an event of a program has in the records.
fn event_id(event: BroadcastValue) -> EventId<SocketAddr> {
    EventId {
        origin: SocketAddr::of(event.origin),
        sequence: event.index,
    }
}
