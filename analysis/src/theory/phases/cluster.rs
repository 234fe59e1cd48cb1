//! Runs the discrete-event simulation behind `Model::cluster`: nodes that gossip at random phases, the events that they
//! spread, and the datagrams between them. All times are in milliseconds.
//!
//! A *call* is a gossip message of a round. An *exchange* is an anti-entropy exchange, in which two nodes find the
//! events that one of them lacks and send them.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use event_log::protocol::Fanout;
use rand_core::Rng;

use super::{How, Model};
use crate::stats::{below, unit};

/// The maximum number of calls that a node makes at once. Larger rounds are split evenly over the interval.
const CALLS_AT_ONCE: u32 = 32;

/// The maximum number of times that the interval between a node's exchanges is doubled.
const DOUBLINGS_MAX: u32 = 6;

/// Number of intervals after the last event's start at which the simulation gives up.
const INTERVALS_MAX: f64 = 200.0;

/// Simulates events in one cluster. `calls` has the calls per round of each node, and `starts` the start time and
/// origin of each event. Returns for each event the sorted times at which the nodes receive it, counted from its start.
pub(super) fn run(model: Model, calls: &[u32], starts: &[(f64, usize)], rng: &mut impl Rng) -> Vec<Vec<f64>> {
    let mut cluster = Cluster::new(model, calls, starts, rng);
    let last_start = starts.iter().map(|(at, _)| *at).fold(0.0, f64::max);

    while cluster.left > 0 {
        let Some(Reverse(next)) = cluster.queue.pop() else {
            break;
        };
        if next.at > last_start + INTERVALS_MAX * model.interval_ms {
            break;
        }
        cluster.step(next.at, next.action, rng);
    }

    cluster.events.into_iter().map(Event::times).collect()
}

/// Purpose of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A gossip call. `answer` is true if the caller asks for an answer.
    Call {
        answer: bool,
    },
    Answer,
    Ping,
    Ack,
    /// The first of the four datagrams of an exchange. It finds the difference together with `Sketch`.
    Open,
    /// The second datagram of an exchange, which answers `Open`.
    Sketch,
    /// The third (`wanted` is true) or the fourth datagram of an exchange. These two carry the missing events.
    Want {
        wanted: bool,
    },
}

/// An action that the simulation can schedule.
#[derive(Debug)]
enum What {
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
        kind: Kind,
        from: usize,
        to: usize,
        carried: Vec<u32>,
    },
}

/// A scheduled action. Actions at the same time run in the order in which they were scheduled.
#[derive(Debug)]
struct Entry {
    at: f64,
    order: u64,
    action: What,
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.at.total_cmp(&other.at).then(self.order.cmp(&other.order))
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Entry {}

/// The state of one event's spread.
#[derive(Debug)]
struct Event {
    start: f64,
    origin: usize,
    /// For each node, the time at which it received the event, or infinity if it has not yet.
    learnt: Vec<f64>,
    /// For each node, how often it has sent the event, or `ENOUGH`.
    told: Vec<u32>,
    /// The number of nodes that still send the event.
    telling: usize,
    informed: usize,
}

/// The send count of a node that has sent the event often enough, and no longer sends it.
const ENOUGH: u32 = u32::MAX;

impl Event {
    fn knows(&self, node: usize) -> bool {
        self.learnt[node].is_finite()
    }

    /// Returns true if `node` has the event and still sends it.
    fn tells(&self, node: usize) -> bool {
        self.knows(node) && self.told[node] != ENOUGH
    }

    /// Returns the sorted times at which the nodes received the event, counted from its start.
    fn times(self) -> Vec<f64> {
        let mut times: Vec<f64> = self
            .learnt
            .iter()
            .filter(|at| at.is_finite())
            .map(|at| at - self.start)
            .collect();
        times.sort_unstable_by(f64::total_cmp);
        times
    }
}

#[derive(Debug, Clone, Copy)]
struct Node {
    /// The time at which the node opened its last exchange.
    opened: f64,
    /// The number of events that the node had received when it opened its last exchange.
    learnt_then: u32,
    /// True if the last exchange was answered.
    answered: bool,
    /// The number of exchanges in a row that brought no new event.
    fruitless: u32,
    /// The number of exchanges in a row that were not answered.
    unanswered: u32,
    /// Number of events received.
    learnt: u32,
    /// The number of datagrams that the node may still send for eager forwarding in this interval.
    forwards: u32,
    /// The member that the node is probing.
    target: usize,
    /// The number of the node's current protocol period.
    period: u32,
    /// True if the current probe was answered.
    acked: bool,
}

struct Cluster<'a> {
    model: Model,
    /// The calls per round of each node.
    calls: &'a [u32],
    events: Vec<Event>,
    /// The indices of the started events that some node still sends or still lacks.
    active: Vec<usize>,
    nodes: Vec<Node>,
    /// For each node, the members whose round trip it has measured, because they answered its probe.
    measured: Vec<Vec<usize>>,
    queue: BinaryHeap<Reverse<Entry>>,
    /// The sequence number of the last scheduled action.
    order: u64,
    /// Number of receipts that are still missing.
    left: usize,
    /// The number of times that a node sends an event. It is `None` if there is no limit, or if the fan-out varies and
    /// the limit is a number of rounds.
    times: Option<u32>,
}

impl<'a> Cluster<'a> {
    fn new(model: Model, calls: &'a [u32], starts: &[(f64, usize)], rng: &mut impl Rng) -> Self {
        let size = calls.len();
        let digits = (size as f64 + 1.0).log10().ceil() as u32;
        let is_fanout_fixed = matches!(model.fanout, Fanout::Fixed(_) | Fanout::Logarithmic);
        let node = Node {
            opened: f64::NEG_INFINITY,
            learnt_then: 0,
            answered: false,
            fruitless: 0,
            unanswered: 0,
            learnt: 0,
            forwards: model.forwards_max,
            target: 0,
            period: 0,
            acked: true,
        };

        let mut cluster = Self {
            model,
            calls,
            events: Vec::with_capacity(starts.len()),
            active: Vec::new(),
            nodes: vec![node; size],
            measured: vec![Vec::new(); size],
            queue: BinaryHeap::new(),
            order: 0,
            left: starts.len() * size,
            times: model
                .multiplier
                .filter(|_| is_fanout_fixed)
                .map(|multiplier| multiplier * digits),
        };

        for node in 0..size {
            cluster.put(unit(rng) * model.interval_ms, What::Round { node, part: 0 });
            if let Some(probes) = model.probes {
                cluster.put(unit(rng) * probes.period_ms, What::Probe { node });
            }
        }

        for (event, &(start, origin)) in starts.iter().enumerate() {
            cluster.events.push(Event {
                start,
                origin,
                learnt: vec![f64::INFINITY; size],
                told: vec![0; size],
                telling: 0,
                informed: 0,
            });
            cluster.put(start, What::Start { event });
        }

        cluster
    }

    /// Schedules an action for the time `at`.
    fn put(&mut self, at: f64, action: What) {
        self.order += 1;
        self.queue.push(Reverse(Entry { at, order: self.order, action }));
    }

    fn step(&mut self, at: f64, action: What, rng: &mut impl Rng) {
        match action {
            What::Start { event } => {
                self.active.push(event);
                let origin = self.events[event].origin;
                self.learn(at, origin, None, &[event as u32], rng);
            }
            What::Round { node, part } => self.round(at, node, part, rng),
            What::Probe { node } => self.probe(at, node, rng),
            What::Retry { node, period } => {
                if self.nodes[node].period == period && !self.nodes[node].acked {
                    self.ping(at, node, rng);
                }
            }
            What::Datagram { kind, from, to, carried } => self.receive(at, kind, (from, to), &carried, rng),
        }
    }

    /// Makes the calls of one part of a node's round, and schedules the next part.
    fn round(&mut self, at: f64, node: usize, part: u32, rng: &mut impl Rng) {
        let calls = self.calls[node];
        let parts = calls.div_ceil(CALLS_AT_ONCE).max(1);
        self.put(
            at + self.model.interval_ms / f64::from(parts),
            What::Round { node, part: (part + 1) % parts },
        );

        if part == 0 {
            self.nodes[node].forwards = self.model.forwards_max;
        }

        let calls_when_idle = self.model.how == How::Pull || (self.model.idle_calls && self.model.how != How::Push);
        if calls_when_idle || self.has_news(node) {
            let call = Kind::Call { answer: self.model.how != How::Push };
            for to in self.others(node, None, calls.div_ceil(parts), rng) {
                self.send(at, call, node, to, rng);
            }
        }
    }

    fn probe(&mut self, at: f64, node: usize, rng: &mut impl Rng) {
        let Some(probes) = self.model.probes else { return };
        self.put(at + probes.period_ms, What::Probe { node });

        let target = self.other(node, rng);
        let state = &mut self.nodes[node];
        state.target = target;
        state.period += 1;
        state.acked = false;

        self.ping(at, node, rng);
    }

    /// Sends a Ping to the node's current target, and schedules its repetition.
    fn ping(&mut self, at: f64, node: usize, rng: &mut impl Rng) {
        let Some(probes) = self.model.probes else { return };
        let Node { target, period, .. } = self.nodes[node];
        self.send(at, Kind::Ping, node, target, rng);

        let is_rtt_measured = self.measured[node].contains(&target);
        let wait = if is_rtt_measured {
            probes.margin_ms + 2.0 * self.model.latency_ms()
        } else {
            probes.retry_ms
        };
        self.put(at + wait.min(probes.retry_ms), What::Retry { node, period });
    }

    /// Handles a datagram that arrives at `to`: records its events, and sends the response that its kind requires.
    fn receive(&mut self, at: f64, kind: Kind, (from, to): (usize, usize), carried: &[u32], rng: &mut impl Rng) {
        self.learn(at, to, Some(from), carried, rng);
        let differ = self.differ(from, to);

        match kind {
            Kind::Call { answer: true } => {
                if differ {
                    self.send(at, Kind::Answer, to, from, rng);
                }
                return;
            }
            Kind::Ping => self.send(at, Kind::Ack, to, from, rng),
            Kind::Ack if self.nodes[to].target == from => {
                self.nodes[to].acked = true;
                if !self.measured[to].contains(&from) {
                    self.measured[to].push(from);
                }
            }
            Kind::Open if differ => {
                self.send(at, Kind::Sketch, to, from, rng);
                return;
            }
            Kind::Sketch => {
                self.nodes[to].answered = true;
                if differ {
                    self.send(at, Kind::Want { wanted: true }, to, from, rng);
                }
                return;
            }
            Kind::Want { wanted: true } => {
                if differ {
                    self.send(at, Kind::Want { wanted: false }, to, from, rng);
                }
                return;
            }
            Kind::Open | Kind::Want { wanted: false } => return,
            Kind::Call { answer: false } | Kind::Answer | Kind::Ack => {}
        }

        // Only the kinds that did not return above can open an exchange.
        if differ {
            self.exchange(at, to, from, rng);
        }
    }

    /// Opens an exchange with `peer`, unless the node's last exchange was too recent. The time between exchanges
    /// doubles after each one that brought no new event, and after each one that was not answered.
    fn exchange(&mut self, at: f64, node: usize, peer: usize, rng: &mut impl Rng) {
        let Some(sync_ms) = self.model.sync_ms else { return };
        let has_no_news = !self.has_news(node);
        let state = &mut self.nodes[node];

        let (fruitless, unanswered) = match (state.answered, state.learnt == state.learnt_then) {
            (true, false) => (0, 0),
            (true, true) => (state.fruitless + 1, 0),
            (false, true) => (state.fruitless, state.unanswered + 1),
            (false, false) => (0, state.unanswered + 1),
        };

        let (base_wait_ms, doublings) = match (has_no_news, state.answered) {
            (true, _) => (self.model.interval_ms, fruitless),
            (false, true) => (sync_ms, fruitless),
            (false, false) => (self.model.interval_ms, unanswered),
        };
        let wait_ms = base_wait_ms * f64::from(1 << doublings.min(DOUBLINGS_MAX));
        if at - state.opened < wait_ms {
            return;
        }

        *state = Node {
            opened: at,
            learnt_then: state.learnt,
            answered: false,
            fruitless,
            unanswered,
            ..*state
        };
        self.send(at, Kind::Open, node, peer, rng);
    }

    /// Fills a datagram with the events that its kind carries, and schedules its arrival unless it is lost.
    fn send(&mut self, at: f64, kind: Kind, from: usize, to: usize, rng: &mut impl Rng) {
        let carried = match kind {
            Kind::Call { .. } if self.model.how == How::Pull => Vec::new(),
            Kind::Answer => {
                // An answer has the events that the node is sending anyway, which count as sent, and also the other
                // recent events that it knows.
                self.tell(at, from);
                self.known(from)
            }
            // The sender's known events include those that the receiver lacks.
            Kind::Want { .. } => self.known(from),
            Kind::Ping | Kind::Ack | Kind::Open | Kind::Sketch if !self.model.probes_carry => Vec::new(),
            _ => self.tell(at, from),
        };

        if unit(rng) >= self.model.loss {
            let latency_ms = self.model.latency(rng);
            self.put(at + latency_ms, What::Datagram { kind, from, to, carried });
        }
    }

    /// Returns the active events that a node has received.
    fn known(&self, node: usize) -> Vec<u32> {
        self.active
            .iter()
            .filter(|event| self.events[**event].knows(node))
            .map(|event| *event as u32)
            .collect()
    }

    /// Returns the events in a node's next datagram, and counts them as sent.
    fn tell(&mut self, at: f64, node: usize) -> Vec<u32> {
        let mut carried = Vec::new();
        let sends_max = self.times;
        let held_ms_max = self
            .model
            .multiplier
            .map(|rounds| f64::from(rounds) * self.model.interval_ms);

        let mut any_finished = false;
        for &index in &self.active {
            let event = &mut self.events[index];
            if !event.tells(node) {
                continue;
            }

            carried.push(index as u32);
            event.told[node] += 1;

            let is_last_send = match sends_max {
                Some(sends_max) => event.told[node] >= sends_max,
                None => held_ms_max.is_some_and(|max| at - event.learnt[node] >= max),
            };
            if is_last_send {
                event.told[node] = ENOUGH;
                event.telling -= 1;
                any_finished |= event.telling == 0;
            }
        }

        // An event that no node sends any longer stays active while a node lacks it.
        if any_finished {
            let events = &self.events;
            let size = self.nodes.len();
            self.active
                .retain(|event| events[*event].telling > 0 || events[*event].informed < size);
        }

        carried
    }

    /// Records that `node` has received the `carried` events from `sender`, which is `None` at an event's origin. With
    /// eager forwarding, the node passes new events on at once.
    fn learn(&mut self, at: f64, node: usize, sender: Option<usize>, carried: &[u32], rng: &mut impl Rng) {
        let mut any_new = false;
        for &index in carried {
            let event = &mut self.events[index as usize];
            if !event.knows(node) {
                event.learnt[node] = at;
                event.informed += 1;
                event.telling += 1;
                self.nodes[node].learnt += 1;
                self.left -= 1;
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
            let count = self.calls[node].min(self.nodes[node].forwards);
            self.nodes[node].forwards -= count;
            let mut targets = self.others(node, sender, count, rng);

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
                self.send(at, Kind::Call { answer: false }, node, to, rng);
            }
        }
    }

    /// Returns true if `node` still has an event to send.
    fn has_news(&self, node: usize) -> bool {
        self.active.iter().any(|event| self.events[*event].tells(node))
    }

    /// Returns true if one of the two nodes knows an active event that the other lacks.
    fn differ(&self, a: usize, b: usize) -> bool {
        self.active
            .iter()
            .any(|event| self.events[*event].knows(a) != self.events[*event].knows(b))
    }

    /// Draws a node other than `node`, uniformly.
    fn other(&self, node: usize, rng: &mut impl Rng) -> usize {
        let to = below(rng, self.nodes.len() - 1);
        to + usize::from(to >= node)
    }

    /// Draws `count` different nodes other than `node` and `except`, or returns all such nodes if there are fewer.
    fn others(&self, node: usize, except: Option<usize>, count: u32, rng: &mut impl Rng) -> Vec<usize> {
        let available = self.nodes.len() - 1 - usize::from(except.is_some());
        let count = available.min(count as usize);

        let mut chosen = Vec::with_capacity(count);
        while chosen.len() < count {
            let to = self.other(node, rng);
            if Some(to) != except && !chosen.contains(&to) {
                chosen.push(to);
            }
        }
        chosen
    }
}
