//! The *fault shim*, which injects network faults into a real node of an experiment. Every incoming and outgoing
//! datagram passes through the fault models of the crate `netem`, which may drop or delay it. Delayed datagrams are
//! queued here until they are due.
//!
//! The order is the same as in the simulator. An outgoing datagram meets the faults and then the emulated network. An
//! incoming one meets the faults, and then waits for as long as the node is paused.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;
use gossip_node::DatagramDirection;
use gossip_plan::{NodeNetwork, link_models};
use gossip_records::control::Impairment;
use gossip_records::record::FaultCounts;
use netem::spec::Direction;
use netem::{Effect, Endpoint, Fate, Fault, Netem, PAUSED_DATAGRAMS_MAX, Passage, Shaper};

use crate::crash::DatagramOnWire;
use crate::network::{EmulatedNetwork, TrafficCount};

/// The maximum number of delayed datagrams in each direction.
const DELAYED_DATAGRAMS_MAX: usize = 1 << 16;

/// The fault models, and the datagrams that they delay.
#[derive(Debug)]
pub(crate) struct Faults {
    seed: u64,
    netem: Netem,
    delayed_out: Shaper<DelayedDatagram>,
    delayed_in: Shaper<DelayedDatagram>,
    network: Option<EmulatedNetwork>,
    /// True once the master has described the network.
    knows_network: bool,
    /// The start of the latest pause.
    paused_at: Instant,
    /// The datagrams that have arrived during a pause.
    inbox: VecDeque<(SocketAddr, Bytes)>,
    /// True from the start of a pause until the node has had one turn after it. In that turn the node handles its
    /// overdue timers, which come before the inbox as they do in the simulator.
    is_inbox_closed: bool,
    /// The number of datagrams that found the inbox full.
    pub(crate) inbox_overflows: u64,
    /// Returns the number of bytes for which a datagram counts. A program's message may declare more than its length.
    pub(crate) counted_len: fn(&[u8]) -> usize,
}

#[derive(Debug)]
struct DelayedDatagram {
    peer: SocketAddr,
    bytes: Bytes,
    /// Its way through a link of limited bandwidth, if it has one.
    passage: Option<Passage>,
}

impl Faults {
    /// Creates the fault models for the node at `local`, with no active fault.
    #[must_use]
    pub(crate) fn new(seed: u64, local: SocketAddr) -> Self {
        Self {
            seed,
            netem: Netem::new(seed, endpoint_of(local)),
            delayed_out: Shaper::new(DELAYED_DATAGRAMS_MAX),
            delayed_in: Shaper::new(DELAYED_DATAGRAMS_MAX),
            network: None,
            knows_network: false,
            paused_at: Instant::ZERO,
            inbox: VecDeque::new(),
            is_inbox_closed: false,
            inbox_overflows: 0,
            counted_len: <[u8]>::len,
        }
    }

    /// Decides the fate of a datagram. Returns true if it is dropped or delayed, and false if the caller is to pass it
    /// on at once.
    pub(crate) fn intercept(&mut self, at: Instant, way: DatagramDirection, peer: SocketAddr, bytes: &[u8]) -> bool {
        let (direction, queue) = match way {
            DatagramDirection::In => (Direction::In, &mut self.delayed_in),
            DatagramDirection::Out => (Direction::Out, &mut self.delayed_out),
        };

        let at = since_origin(at);
        let len = (self.counted_len)(bytes);
        let (delay, passage) = match self.netem.judge(at, direction, endpoint_of(peer), len) {
            Fate::AT_ONCE if way == DatagramDirection::In => return self.hold_if_paused(at, peer, bytes),
            Fate::AT_ONCE => return self.pass_to_network(at, peer, bytes),
            Fate::Deliver { delay } => (delay, None),
            Fate::Queue { delay, passage } => (delay, Some(passage)),
            Fate::Drop(_) => return true,
        };

        // The error can be ignored: a full queue counts the datagram as dropped.
        let bytes = Bytes::copy_from_slice(bytes);
        let _ = queue.push(at, at + delay, DelayedDatagram { peer, bytes, passage });
        true
    }

    /// Hands a datagram that is sent at the time `at` to the emulated network. Returns false if there is none for it.
    fn pass_to_network(&mut self, at: Duration, to: SocketAddr, bytes: &[u8]) -> bool {
        let len = (self.counted_len)(bytes);
        self.network
            .as_mut()
            .is_some_and(|network| network.accept(at, to, bytes, len))
    }

    /// Takes an incoming datagram and returns true, if the node is paused or has not yet read all that came meanwhile.
    fn hold_if_paused(&mut self, at: Duration, from: SocketAddr, bytes: &[u8]) -> bool {
        let is_paused = self.netem.is_paused(at);
        if !self.is_inbox_closed && self.inbox.is_empty() {
            return false;
        }

        if is_paused && self.inbox.len() >= PAUSED_DATAGRAMS_MAX {
            self.inbox_overflows += 1;
        } else {
            self.inbox.push_back((from, Bytes::copy_from_slice(bytes)));
        }
        true
    }

    /// Returns the next datagram whose delay is over, with its direction and its peer.
    pub(crate) fn release(&mut self, at: Instant) -> Option<(DatagramDirection, SocketAddr, Bytes)> {
        let at = since_origin(at);

        if let Some((to, bytes)) = self.release_outgoing(at) {
            return Some((DatagramDirection::Out, to, bytes));
        }

        while let Some((_, from, bytes)) = pop_released(&mut self.delayed_in, &mut self.netem, at) {
            if !self.hold_if_paused(at, from, &bytes) {
                return Some((DatagramDirection::In, from, bytes));
            }
        }

        if self.is_inbox_closed {
            self.is_inbox_closed = self.netem.is_paused(at);
            return None;
        }
        let (from, bytes) = self.inbox.pop_front()?;
        Some((DatagramDirection::In, from, bytes))
    }

    fn release_outgoing(&mut self, at: Duration) -> Option<(SocketAddr, Bytes)> {
        // The time in the network counts from the planned end of the delay, so that lateness does not add up.
        while let Some((due, to, bytes)) = pop_released(&mut self.delayed_out, &mut self.netem, at) {
            if !self.pass_to_network(due, to, &bytes) {
                return Some((to, bytes));
            }
        }
        self.network.as_mut()?.release(at)
    }

    fn next_outgoing_due(&self) -> Option<Duration> {
        let in_network = self.network.as_ref().and_then(EmulatedNetwork::next_due);
        self.delayed_out.next_due().into_iter().chain(in_network).min()
    }

    /// Returns true while datagrams that the node has sent are held back by a delay or by the emulated network.
    pub(crate) fn holds_outgoing(&self) -> bool {
        self.next_outgoing_due().is_some()
    }

    /// Loses the datagrams that have not left the node's link at the time `at`. Returns the other outgoing ones, in the
    /// order of their arrival.
    pub(crate) fn crash(&mut self, at: Instant) -> Vec<DatagramOnWire> {
        let at = since_origin(at);
        self.netem.end_process(at);

        let mut on_wire = Vec::new();
        while let Some(due) = self.next_outgoing_due() {
            if let Some((to, bytes)) = self.release_outgoing(due) {
                on_wire.push(DatagramOnWire { remaining: due.saturating_sub(at), to, bytes });
            }
        }
        on_wire
    }

    /// Returns the time at which the node's pause began, or `None` if the node is not paused at the time `at`.
    pub(crate) fn paused_since(&mut self, at: Instant) -> Option<Instant> {
        self.netem.is_paused(since_origin(at)).then_some(self.paused_at)
    }

    /// Returns true if a sleep, a pause or a partition separates the node from `peer` at the time `at`.
    pub(crate) fn cuts_off(&mut self, at: Instant, peer: SocketAddr) -> bool {
        self.netem.cuts_off(since_origin(at), endpoint_of(peer))
    }

    /// Begins to emulate a network. A repeated order, as after a lost connection, changes nothing.
    pub(crate) fn emulate_network(&mut self, at: Instant, model: NodeNetwork, nodes: &[SocketAddr]) {
        if std::mem::replace(&mut self.knows_network, true) {
            return;
        }
        for (id, link) in link_models(model.links()) {
            self.netem.start(since_origin(at), id, &link);
        }
        if model.emulates_paths() {
            self.network = Some(EmulatedNetwork::new(self.seed, model, nodes));
        }
    }

    /// Converts the traffic that the socket has sent into the traffic that the node has sent.
    pub(crate) fn traffic_of_node(&self, of_socket: TrafficCount) -> TrafficCount {
        self.network
            .as_ref()
            .map_or(of_socket, |network| network.traffic_of_node(of_socket))
    }

    /// Returns the next time at which a delayed datagram is due or a fault ends.
    #[must_use]
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let due = [
            self.next_outgoing_due(),
            self.delayed_in.next_due(),
            self.netem.next_end(),
            (!self.is_inbox_closed && !self.inbox.is_empty()).then_some(Duration::ZERO),
        ];
        due.into_iter().flatten().min().map(|due| Instant::ZERO + due)
    }

    /// Starts a fault.
    pub(crate) fn impair(&mut self, at: Instant, id: u32, impairment: Impairment) {
        self.netem.impair(since_origin(at), id, to_netem_impairment(impairment));
    }

    /// Starts a fault that [`Impairment`] cannot describe.
    pub(crate) fn start(&mut self, at: Instant, id: u32, fault: &Fault<SocketAddr>) {
        if fault.effect == Effect::Pause {
            self.paused_at = at;
            self.is_inbox_closed = true;
        }
        self.netem
            .start(since_origin(at), id, &fault.map(|peer| endpoint_of(*peer)));
    }

    /// Returns the counters of the bandwidth limits and of the emulated network, with their names in the records.
    pub(crate) fn named_counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let of_network = self.network.iter().flat_map(EmulatedNetwork::counters);
        self.netem.bandwidth_counts().named().chain(of_network)
    }

    /// Schedules fault `id` to end at the time `at`, unless it ends earlier by itself.
    #[cfg(feature = "application")]
    pub(crate) fn end_at(&mut self, at: Instant, id: u32) {
        self.netem.end_at(id, since_origin(at));
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) {
        self.netem.heal();
    }

    /// Returns the id of the next fault that has ended by itself, if there is one.
    pub(crate) fn poll_ended(&mut self, at: Instant) -> Option<u32> {
        self.netem.poll_ended(since_origin(at))
    }

    /// Returns the counts of the fault models. `delay_late_sum_ns` is the total time by which delayed datagrams were
    /// released after they were due.
    #[must_use]
    pub(crate) fn counts(&self) -> FaultCounts {
        FaultCounts {
            queue_dropped: self.delayed_out.dropped() + self.delayed_in.dropped(),
            delay_late_sum_ns: (self.delayed_out.late_sum() + self.delayed_in.late_sum()).as_nanos() as f64,
            ..self.netem.counts().into()
        }
    }
}

/// Returns the next datagram that is due at `at` and that no outage has lost or postponed, with the time at which it
/// was due and its peer.
fn pop_released(
    queue: &mut Shaper<DelayedDatagram>,
    netem: &mut Netem,
    at: Duration,
) -> Option<(Duration, SocketAddr, Bytes)> {
    loop {
        let (due, datagram) = queue.pop_due(at)?;
        match datagram.passage.map_or(Fate::AT_ONCE, |passage| netem.release(passage)) {
            Fate::Deliver { .. } => return Some((due, datagram.peer, datagram.bytes)),
            Fate::Queue { delay, passage } => {
                let postponed = DelayedDatagram { passage: Some(passage), ..datagram };
                queue
                    .push(at, due + delay, postponed)
                    .expect("the datagram has just made room");
            }
            Fate::Drop(_) => {}
        }
    }
}

/// Returns the number by which the fault models identify a node. It is derived from the node's address, so that all
/// nodes agree on it.
fn endpoint_of(addr: SocketAddr) -> Endpoint {
    Endpoint(match addr {
        SocketAddr::V4(addr) => u64::from(addr.ip().to_bits()) << 16 | u64::from(addr.port()),
        SocketAddr::V6(_) => netem::seed::child(0, &addr.to_string()),
    })
}

/// Converts a fault from an order of the experiment's master to the form that `netem` takes.
fn to_netem_impairment(impairment: Impairment) -> netem::Impairment {
    match impairment {
        Impairment::Loss(loss) => netem::Impairment::Loss(loss),
        Impairment::Delay(delay) => netem::Impairment::Delay(delay),
        Impairment::DropNext(next) => netem::Impairment::DropNext(next),
        Impairment::Sleep(sleep) => netem::Impairment::Sleep(sleep),
        Impairment::Block { peers, duration } => netem::Impairment::Block {
            peers: peers.into_iter().map(endpoint_of).collect(),
            duration: duration.get(),
        },
    }
}

/// Converts an instant to the time since the clock's origin, in which `netem` counts.
fn since_origin(at: Instant) -> Duration {
    at.since(Instant::ZERO)
}

#[cfg(test)]
mod tests {
    use netem::spec::{Delay, Distribution, DropNext, Span};

    use super::*;

    fn peer() -> SocketAddr {
        "127.0.0.2:7400".parse().unwrap()
    }

    #[test]
    fn the_models_decide_and_the_effects_are_counted() {
        let mut faults = Faults::new(2, "127.0.0.1:7400".parse().unwrap());
        let at = Instant::from_millis;
        faults.impair(
            at(1),
            0,
            Impairment::DropNext(DropNext { count: 1, direction: Direction::In }),
        );

        let intercepted = [1, 2, 3].map(|ms| faults.intercept(at(ms), DatagramDirection::In, peer(), b"x"));

        assert_eq!(intercepted, [true, false, false]);
        assert_eq!((faults.counts().next_dropped, faults.counts().judged_in), (1, 3));
        assert_eq!(faults.poll_ended(at(4)), Some(0));
    }

    #[test]
    fn a_delayed_datagram_comes_back_when_its_time_has_come() {
        let mut faults = Faults::new(2, "127.0.0.1:7400".parse().unwrap());
        let mean = Span::from_millis(20);
        let jitter = Span::default();
        let delay = Delay {
            mean,
            jitter,
            distribution: Distribution::Fixed,
            direction: Direction::Out,
        };
        let at = Instant::from_millis;
        faults.impair(at(1), 0, Impairment::Delay(delay));

        assert!(faults.intercept(at(10), DatagramDirection::Out, peer(), b"late"));
        assert_eq!((faults.release(at(29)), faults.next_due()), (None, Some(at(30))));
        assert_eq!(
            faults.release(at(30)),
            Some((DatagramDirection::Out, peer(), Bytes::from("late")))
        );
        assert_eq!(faults.release(at(99)), None);
    }
}
