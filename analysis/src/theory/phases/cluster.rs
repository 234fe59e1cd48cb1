//! Runs the discrete-event simulation behind `Model::cluster`: nodes that gossip at random phases, the events that they
//! spread, and the datagrams between them. All times are in milliseconds.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use gossip_core::protocol::Fanout;
use rand_core::Rng;

use super::{How, Model};
use crate::stats::{below as random_index, unit as random_fraction};

/// The maximum number of calls that a node makes at once. Larger rounds are split evenly over the interval.
const CALLS_AT_ONCE_MAX: u32 = 32;

/// The maximum number of times that the interval between a node's exchanges is doubled.
const DOUBLINGS_MAX: u32 = 6;

/// Number of intervals after the last event's start at which the simulation gives up.
const INTERVALS_MAX: f64 = 200.0;

/// Simulates events in one cluster. `calls` has the calls per round of each node, and `starts` the start time and
/// origin of each event. Returns for each event the sorted times at which the nodes receive it, counted from its start.
pub(super) fn simulate(model: Model, calls: &[u32], starts: &[(f64, usize)], rng: &mut impl Rng) -> Vec<Vec<f64>> {
    let mut cluster = SimulatedCluster::new(model, calls, starts, rng);
    let last_start = starts.iter().map(|(at, _)| *at).fold(0.0, f64::max);

    while cluster.receipts_missing > 0 {
        let Some(Reverse(next)) = cluster.queue.pop() else {
            break;
        };
        if next.at > last_start + INTERVALS_MAX * model.interval_ms {
            break;
        }
        cluster.run_action(next.at, next.action, rng);
    }

    cluster.events.into_iter().map(EventSpread::into_times).collect()
}

/// Purpose of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DatagramKind {
    /// A gossip call. `wants_answer` is true if the caller asks for an answer.
    Call {
        wants_answer: bool,
    },
    Answer,
    Ping,
    Ack,
    /// The first of the four datagrams of an exchange. It finds the difference together with `Sketch`.
    Open,
    /// The second datagram of an exchange, which answers `Open`.
    Sketch,
    /// The third (`wants_reply` is true) or the fourth datagram of an exchange. These two carry the missing events.
    Want {
        wants_reply: bool,
    },
}

/// An action that the simulation can schedule.
#[derive(Debug)]
enum Action {
    /// An event starts at its origin.
    Start { event: usize },
    /// A node makes the calls of one part of its round.
    Round { node: usize, part: u32 },
    /// A node begins a protocol period, and probes a member.
    Probe { node: usize },
    /// A node repeats the Ping of this protocol period, unless it has been answered.
    Retry { node: usize, period: u32 },
    /// A datagram arrives. `carried` has the indices of the events in it.
    Datagram {
        kind: DatagramKind,
        from: usize,
        to: usize,
        carried: Vec<u32>,
    },
}

/// A scheduled action. Actions at the same time run in the order in which they were scheduled.
#[derive(Debug)]
struct ScheduledAction {
    at: f64,
    sequence: u64,
    action: Action,
}

impl Ord for ScheduledAction {
    fn cmp(&self, other: &Self) -> Ordering {
        self.at.total_cmp(&other.at).then(self.sequence.cmp(&other.sequence))
    }
}

impl PartialOrd for ScheduledAction {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ScheduledAction {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ScheduledAction {}

/// The state of one event's spread.
#[derive(Debug)]
struct EventSpread {
    start: f64,
    origin: usize,
    /// For each node, the time at which it received the event, or infinity if it has not yet.
    received_at: Vec<f64>,
    /// For each node, how often it has sent the event, or `SENT_ENOUGH`.
    send_counts: Vec<u32>,
    /// The number of nodes that still send the event.
    senders: usize,
    informed: usize,
}

/// The send count of a node that has sent the event often enough, and no longer sends it.
const SENT_ENOUGH: u32 = u32::MAX;

impl EventSpread {
    fn is_known_by(&self, node: usize) -> bool {
        self.received_at[node].is_finite()
    }

    /// Returns true if `node` has the event and still sends it.
    fn is_sent_by(&self, node: usize) -> bool {
        self.is_known_by(node) && self.send_counts[node] != SENT_ENOUGH
    }

    /// Returns the sorted times at which the nodes received the event, counted from its start.
    fn into_times(self) -> Vec<f64> {
        let mut times: Vec<f64> = self
            .received_at
            .iter()
            .filter(|at| at.is_finite())
            .map(|at| at - self.start)
            .collect();
        times.sort_unstable_by(f64::total_cmp);
        times
    }
}

#[derive(Debug, Clone, Copy)]
struct NodeState {
    /// The time at which the node opened its last exchange.
    exchange_opened_at: f64,
    /// The number of events that the node had received when it opened its last exchange.
    events_before_exchange: u32,
    /// True if the last exchange was answered.
    exchange_answered: bool,
    /// The number of exchanges in a row that brought no new event.
    fruitless_exchanges: u32,
    /// The number of exchanges in a row that were not answered.
    unanswered_exchanges: u32,
    /// Number of events received.
    events_received: u32,
    /// The number of datagrams that the node may still send for eager forwarding in this interval.
    forwards_left: u32,
    /// The member that the node is probing.
    probe_target: usize,
    /// The number of the node's current protocol period.
    period: u32,
    /// True if the current probe was answered.
    probe_acked: bool,
}

struct SimulatedCluster<'a> {
    model: Model,
    /// The calls per round of each node.
    calls: &'a [u32],
    events: Vec<EventSpread>,
    /// The indices of the started events that some node still sends or still lacks.
    active: Vec<usize>,
    nodes: Vec<NodeState>,
    /// For each node, the members whose round trip it has measured, because they answered its probe.
    rtt_measured: Vec<Vec<usize>>,
    queue: BinaryHeap<Reverse<ScheduledAction>>,
    /// The sequence number of the last scheduled action.
    last_sequence: u64,
    /// Number of receipts that are still missing.
    receipts_missing: usize,
    /// The number of times that a node sends an event. It is `None` if there is no limit, or if the fan-out varies and
    /// the limit is a number of rounds.
    sends_max: Option<u32>,
}

impl<'a> SimulatedCluster<'a> {
    fn new(model: Model, calls: &'a [u32], starts: &[(f64, usize)], rng: &mut impl Rng) -> Self {
        let size = calls.len();
        let size_digits = (size as f64 + 1.0).log10().ceil() as u32;
        let is_fanout_fixed = matches!(model.fanout, Fanout::Fixed(_) | Fanout::Logarithmic);
        let initial_state = NodeState {
            exchange_opened_at: f64::NEG_INFINITY,
            events_before_exchange: 0,
            exchange_answered: false,
            fruitless_exchanges: 0,
            unanswered_exchanges: 0,
            events_received: 0,
            forwards_left: model.forwards_max,
            probe_target: 0,
            period: 0,
            probe_acked: true,
        };

        let mut cluster = Self {
            model,
            calls,
            events: Vec::with_capacity(starts.len()),
            active: Vec::new(),
            nodes: vec![initial_state; size],
            rtt_measured: vec![Vec::new(); size],
            queue: BinaryHeap::new(),
            last_sequence: 0,
            receipts_missing: starts.len() * size,
            sends_max: model
                .multiplier
                .filter(|_| is_fanout_fixed)
                .map(|multiplier| multiplier * size_digits),
        };

        for node in 0..size {
            cluster.schedule(
                random_fraction(rng) * model.interval_ms,
                Action::Round { node, part: 0 },
            );
            if let Some(probes) = model.probes {
                cluster.schedule(random_fraction(rng) * probes.period_ms, Action::Probe { node });
            }
        }

        for (event, &(start, origin)) in starts.iter().enumerate() {
            cluster.events.push(EventSpread {
                start,
                origin,
                received_at: vec![f64::INFINITY; size],
                send_counts: vec![0; size],
                senders: 0,
                informed: 0,
            });
            cluster.schedule(start, Action::Start { event });
        }

        cluster
    }

    /// Schedules an action for the time `at`.
    fn schedule(&mut self, at: f64, action: Action) {
        self.last_sequence += 1;
        self.queue
            .push(Reverse(ScheduledAction { at, sequence: self.last_sequence, action }));
    }

    fn run_action(&mut self, at: f64, action: Action, rng: &mut impl Rng) {
        match action {
            Action::Start { event } => {
                self.active.push(event);
                let origin = self.events[event].origin;
                self.record_receipts(at, origin, None, &[event as u32], rng);
            }
            Action::Round { node, part } => self.run_round(at, node, part, rng),
            Action::Probe { node } => self.start_probe(at, node, rng),
            Action::Retry { node, period } => {
                if self.nodes[node].period == period && !self.nodes[node].probe_acked {
                    self.send_ping(at, node, rng);
                }
            }
            Action::Datagram { kind, from, to, carried } => self.receive(at, kind, (from, to), &carried, rng),
        }
    }

    /// Makes the calls of one part of a node's round, and schedules the next part.
    fn run_round(&mut self, at: f64, node: usize, part: u32, rng: &mut impl Rng) {
        let calls = self.calls[node];
        let parts = calls.div_ceil(CALLS_AT_ONCE_MAX).max(1);
        self.schedule(
            at + self.model.interval_ms / f64::from(parts),
            Action::Round { node, part: (part + 1) % parts },
        );

        if part == 0 {
            self.nodes[node].forwards_left = self.model.forwards_max;
        }

        // With `idle_calls`, a node that has no event to send calls too, in order to get events in the answers.
        let calls_when_idle = self.model.how == How::Pull || (self.model.idle_calls && self.model.how != How::Push);
        if calls_when_idle || self.has_news(node) {
            let call = DatagramKind::Call { wants_answer: self.model.how != How::Push };
            for to in self.draw_peers(node, None, calls.div_ceil(parts), rng) {
                self.send(at, call, node, to, rng);
            }
        }
    }

    fn start_probe(&mut self, at: f64, node: usize, rng: &mut impl Rng) {
        let Some(probes) = self.model.probes else { return };
        self.schedule(at + probes.period_ms, Action::Probe { node });

        let target = self.draw_peer(node, rng);
        let state = &mut self.nodes[node];
        state.probe_target = target;
        state.period += 1;
        state.probe_acked = false;

        self.send_ping(at, node, rng);
    }

    /// Sends a Ping to the node's current target, and schedules its repetition.
    fn send_ping(&mut self, at: f64, node: usize, rng: &mut impl Rng) {
        let Some(probes) = self.model.probes else { return };
        let NodeState { probe_target: target, period, .. } = self.nodes[node];
        self.send(at, DatagramKind::Ping, node, target, rng);

        let is_rtt_measured = self.rtt_measured[node].contains(&target);
        let wait = if is_rtt_measured {
            probes.margin_ms + 2.0 * self.model.latency_ms()
        } else {
            probes.retry_ms
        };
        self.schedule(at + wait.min(probes.retry_ms), Action::Retry { node, period });
    }

    /// Handles a datagram that arrives at `to`: records its events, and sends the response that its kind requires.
    fn receive(
        &mut self,
        at: f64,
        kind: DatagramKind,
        (from, to): (usize, usize),
        carried: &[u32],
        rng: &mut impl Rng,
    ) {
        self.record_receipts(at, to, Some(from), carried, rng);
        let differ = self.events_differ(from, to);

        match kind {
            DatagramKind::Call { wants_answer: true } => {
                if differ {
                    self.send(at, DatagramKind::Answer, to, from, rng);
                }
                return;
            }
            DatagramKind::Ping => self.send(at, DatagramKind::Ack, to, from, rng),
            DatagramKind::Ack if self.nodes[to].probe_target == from => {
                self.nodes[to].probe_acked = true;
                if !self.rtt_measured[to].contains(&from) {
                    self.rtt_measured[to].push(from);
                }
            }
            DatagramKind::Open if differ => {
                self.send(at, DatagramKind::Sketch, to, from, rng);
                return;
            }
            DatagramKind::Sketch => {
                self.nodes[to].exchange_answered = true;
                if differ {
                    self.send(at, DatagramKind::Want { wants_reply: true }, to, from, rng);
                }
                return;
            }
            DatagramKind::Want { wants_reply: true } => {
                if differ {
                    self.send(at, DatagramKind::Want { wants_reply: false }, to, from, rng);
                }
                return;
            }
            DatagramKind::Open | DatagramKind::Want { wants_reply: false } => return,
            DatagramKind::Call { wants_answer: false } | DatagramKind::Answer | DatagramKind::Ack => {}
        }

        // Only the kinds that did not return above can open an exchange.
        if differ {
            self.open_exchange(at, to, from, rng);
        }
    }

    /// Opens an exchange with `peer`, unless the node's last exchange was too recent. The time between exchanges
    /// doubles after each one that brought no new event, and after each one that was not answered.
    fn open_exchange(&mut self, at: f64, node: usize, peer: usize, rng: &mut impl Rng) {
        // This is the minimum time between the exchanges of a node that has news. Without it, there are no exchanges.
        let Some(sync_ms) = self.model.sync_ms else { return };
        let has_no_news = !self.has_news(node);
        let state = &mut self.nodes[node];

        let was_fruitless = state.events_received == state.events_before_exchange;
        let (fruitless, unanswered) = match (state.exchange_answered, was_fruitless) {
            (true, false) => (0, 0),
            (true, true) => (state.fruitless_exchanges + 1, 0),
            (false, true) => (state.fruitless_exchanges, state.unanswered_exchanges + 1),
            (false, false) => (0, state.unanswered_exchanges + 1),
        };

        let (base_wait_ms, doublings) = match (has_no_news, state.exchange_answered) {
            (true, _) => (self.model.interval_ms, fruitless),
            (false, true) => (sync_ms, fruitless),
            (false, false) => (self.model.interval_ms, unanswered),
        };
        let wait_ms = base_wait_ms * f64::from(1 << doublings.min(DOUBLINGS_MAX));
        if at - state.exchange_opened_at < wait_ms {
            return;
        }

        *state = NodeState {
            exchange_opened_at: at,
            events_before_exchange: state.events_received,
            exchange_answered: false,
            fruitless_exchanges: fruitless,
            unanswered_exchanges: unanswered,
            ..*state
        };
        self.send(at, DatagramKind::Open, node, peer, rng);
    }

    /// Fills a datagram with the events that its kind carries, and schedules its arrival unless it is lost.
    fn send(&mut self, at: f64, kind: DatagramKind, from: usize, to: usize, rng: &mut impl Rng) {
        let carried = match kind {
            DatagramKind::Call { .. } if self.model.how == How::Pull => Vec::new(),
            DatagramKind::Answer => {
                // An answer has the events that the node is sending anyway, which count as sent, and also the other
                // recent events that it knows.
                self.piggyback_events(at, from);
                self.known_events(from)
            }
            // The sender's known events include those that the receiver lacks.
            DatagramKind::Want { .. } => self.known_events(from),
            DatagramKind::Ping | DatagramKind::Ack | DatagramKind::Open | DatagramKind::Sketch
                if !self.model.probes_carry =>
            {
                Vec::new()
            }
            _ => self.piggyback_events(at, from),
        };

        if random_fraction(rng) >= self.model.loss {
            let latency_ms = self.model.draw_latency(rng);
            self.schedule(at + latency_ms, Action::Datagram { kind, from, to, carried });
        }
    }

    /// Returns the active events that a node has received.
    fn known_events(&self, node: usize) -> Vec<u32> {
        self.active
            .iter()
            .filter(|event| self.events[**event].is_known_by(node))
            .map(|event| *event as u32)
            .collect()
    }

    /// Returns the events in a node's next datagram, and counts them as sent.
    fn piggyback_events(&mut self, at: f64, node: usize) -> Vec<u32> {
        let mut carried = Vec::new();
        let sends_max = self.sends_max;
        let held_ms_max = self
            .model
            .multiplier
            .map(|rounds| f64::from(rounds) * self.model.interval_ms);

        let mut any_finished = false;
        for &index in &self.active {
            let event = &mut self.events[index];
            if !event.is_sent_by(node) {
                continue;
            }

            carried.push(index as u32);
            event.send_counts[node] += 1;

            let is_last_send = match sends_max {
                Some(sends_max) => event.send_counts[node] >= sends_max,
                None => held_ms_max.is_some_and(|max| at - event.received_at[node] >= max),
            };
            if is_last_send {
                event.send_counts[node] = SENT_ENOUGH;
                event.senders -= 1;
                any_finished |= event.senders == 0;
            }
        }

        // An event that no node sends any longer stays active while a node lacks it.
        if any_finished {
            let events = &self.events;
            let size = self.nodes.len();
            self.active
                .retain(|event| events[*event].senders > 0 || events[*event].informed < size);
        }

        carried
    }

    /// Records that `node` has received the `carried` events from `sender`, which is `None` at an event's origin. With
    /// eager forwarding, the node passes new events on at once.
    fn record_receipts(&mut self, at: f64, node: usize, sender: Option<usize>, carried: &[u32], rng: &mut impl Rng) {
        let mut any_new = false;
        for &index in carried {
            let event = &mut self.events[index as usize];
            if !event.is_known_by(node) {
                event.received_at[node] = at;
                event.informed += 1;
                event.senders += 1;
                self.nodes[node].events_received += 1;
                self.receipts_missing -= 1;
                any_new = true;
            }
        }

        // Without a retransmit limit, nodes stop sending an event as soon as all know it.
        if any_new && self.model.multiplier.is_none() {
            let events = &self.events;
            let size = self.nodes.len();
            self.active.retain(|event| events[*event].informed < size);
        }

        if any_new && self.model.how == How::Eager {
            let count = self.calls[node].min(self.nodes[node].forwards_left);
            self.nodes[node].forwards_left -= count;
            let mut targets = self.draw_peers(node, sender, count, rng);

            // With a logarithmic fan-out, the forwards include the node's successor on the ring of members.
            let successor = (node + 1) % self.nodes.len();
            if self.model.fanout == Fanout::Logarithmic
                && sender != Some(successor)
                && !targets.contains(&successor)
                && let Some(first) = targets.first_mut()
            {
                *first = successor;
            }

            for to in targets {
                self.send(at, DatagramKind::Call { wants_answer: false }, node, to, rng);
            }
        }
    }

    /// Returns true if `node` still has an event to send.
    fn has_news(&self, node: usize) -> bool {
        self.active.iter().any(|event| self.events[*event].is_sent_by(node))
    }

    /// Returns true if one of the two nodes knows an active event that the other lacks.
    fn events_differ(&self, a: usize, b: usize) -> bool {
        self.active
            .iter()
            .any(|event| self.events[*event].is_known_by(a) != self.events[*event].is_known_by(b))
    }

    /// Draws a node other than `node`, uniformly.
    fn draw_peer(&self, node: usize, rng: &mut impl Rng) -> usize {
        // The draw is among the other nodes, so an index from `node` upwards is raised by one.
        let to = random_index(rng, self.nodes.len() - 1);
        to + usize::from(to >= node)
    }

    /// Draws `count` different nodes other than `node` and `except`, or returns all such nodes if there are fewer.
    fn draw_peers(&self, node: usize, except: Option<usize>, count: u32, rng: &mut impl Rng) -> Vec<usize> {
        let available = self.nodes.len() - 1 - usize::from(except.is_some());
        let count = available.min(count as usize);

        let mut chosen = Vec::with_capacity(count);
        while chosen.len() < count {
            let to = self.draw_peer(node, rng);
            if Some(to) != except && !chosen.contains(&to) {
                chosen.push(to);
            }
        }
        chosen
    }
}
