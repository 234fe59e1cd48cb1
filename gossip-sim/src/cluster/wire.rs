//! Carries datagrams between the nodes of a simulated cluster. When a node sends a datagram, the sender's faults and
//! then the network may drop or delay it. When it arrives, the receiver's faults may drop or delay it too, before the
//! receiving node reads it.

use std::time::Duration;

use gossip_core::raw::{Command, Input};
use gossip_core::{Event, Transmit};
use netem::Endpoint;
use netem::spec::Direction;

use super::Cluster;
use super::run::SimEvent;
use crate::addresses::{Addresses, NodeId};
use crate::host::Datagram;
use crate::network::{Cause, DrawKey, Fate};
use crate::observe::{Handled, Observer};

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Gives a node an input. The caller must then call [`Self::drain_outputs`] to carry out the effects.
    pub(super) fn handle_input(&mut self, id: NodeId, input: Input<'_, A>) -> Handled<A> {
        let now = self.now();
        let host = self.hosts[id as usize].as_mut().expect("a host of the cluster");
        let local = host.clock.local_time(self.now);
        self.observer.on_input(now, local, id, &input);
        host.node.as_mut().expect("a host of the cluster").handle(local, input)
    }

    /// Carries out the effects of a node's last input: sends its datagrams, and then reports its events to the
    /// simulated application. Repeats both steps if the application responds. Finally schedules the node's next timer
    /// event.
    pub(super) fn drain_outputs(&mut self, id: NodeId) {
        let now = self.now();
        loop {
            let host = self.hosts[id as usize].as_mut().expect("a host of the cluster");
            let local = host.clock.local_time(self.now);
            let node = host.node.as_mut().expect("a host of the cluster");

            if let Some(Transmit { to, len }) = node.poll_transmit(local, &mut self.buffer) {
                self.stats.datagrams += 1;
                self.stats.bytes += len as u64;
                self.stats.largest = self.stats.largest.max(len);
                self.send_datagram(id, to, len);
                continue;
            }

            let mut answered = false;
            while let Some(event) = node.poll_event() {
                self.observer.on_event(now, id, &event);
                // The simulated application gives `host.answer` to every query, and responds to those messages that are
                // requests of the simulated traffic.
                match (&event, &host.answer) {
                    (Event::Left, _) => host.has_left = true,
                    (Event::Query { id: query, .. }, Some(answer)) => {
                        let input = Input::Command(Command::Respond { id: *query, payload: answer.clone() });
                        self.observer.on_input(now, local, id, &input);
                        // An error means that the node has already dropped the query, to make room for another query
                        // that arrived with it.
                        answered |= node.handle(local, input).is_ok();
                    }
                    (Event::Message { from, payload }, _) => {
                        if let Some(requests) = &self.requests
                            && let Some(response) = requests.traffic.response(payload)
                        {
                            let input = Input::Command(Command::Send { to: *from, payload: response.into() });
                            self.observer.on_input(now, local, id, &input);
                            answered |= node.handle(local, input).is_ok();
                        }
                    }
                    _ => {}
                }
            }

            if !answered {
                self.schedule_timer(id);
                break;
            }
        }
    }

    /// Sends the datagram in the first `len` bytes of the buffer.
    fn send_datagram(&mut self, from: NodeId, to: A, len: usize) {
        let exists = |&id: &NodeId| self.hosts.get(id as usize).is_some_and(Option::is_some);
        let receiver = to.id().filter(exists);
        let fate = receiver.map_or(Fate::Dropped(Cause::Nobody), |receiver| {
            self.decide_fate(from, receiver, len)
        });
        self.observer.on_sent(self.now(), from, to, &self.buffer[..len], fate);

        let (delay, copy_delay) = match fate {
            Fate::Sent { delay } => (delay, None),
            Fate::Twice { delays: [delay, copy_delay] } => (delay, Some(copy_delay)),
            Fate::Dropped(cause) => {
                self.stats.dropped[cause as usize] += 1;
                return;
            }
        };

        let to = receiver.expect("datagrams to nobody are dropped");
        let sender = self.host(from);
        let address = sender.address;
        let (_, number) = sender.last_sent;
        let draw_key = DrawKey { from, to, at: self.now, number };
        // The network may corrupt or truncate the datagram. The key determines its random decisions.
        let len = self.network.damage(&self.seeds, draw_key, &mut self.buffer[..len]);
        self.stats.duplicated += u64::from(copy_delay.is_some());

        for delay in [Some(delay), copy_delay].into_iter().flatten() {
            let datagram = Datagram { from: address, bytes: self.buffer[..len].into() };
            self.push_event(self.nanos_after(delay), SimEvent::Arrival { to, datagram });
        }
    }

    /// Decides the fate of a datagram: first the faults of its sender, then the network.
    fn decide_fate(&mut self, from: NodeId, to: NodeId, len: usize) -> Fate {
        let now = self.now;
        let host = self.host_mut(from);
        // Datagrams that a host sends at the same instant are numbered, so that each gets its own random decisions.
        let (last_sent_at, last_number) = host.last_sent;
        let number = if last_sent_at == now { last_number + 1 } else { 0 };
        host.last_sent = (now, number);

        let extra_delay = match self.apply_host_faults(from, to, Direction::Out, len) {
            Ok(extra_delay) => extra_delay,
            Err(cause) => return Fate::Dropped(cause),
        };
        if self.blocks.is_cut(from, to) {
            return Fate::Dropped(Cause::Blocked);
        }

        let extra_delay = extra_delay + self.time_per_byte.saturating_mul(len as u32);
        let draw_key = DrawKey { from, to, at: now, number };
        match self.network.draw_fate(&self.seeds, draw_key, len) {
            Fate::Sent { delay } => Fate::Sent { delay: delay + extra_delay },
            Fate::Twice { delays } => Fate::Twice { delays: delays.map(|delay| delay + extra_delay) },
            dropped @ Fate::Dropped(_) => dropped,
        }
    }

    /// Returns how long the faults of a host delay a datagram from or to a peer, or why they drop it.
    fn apply_host_faults(
        &mut self,
        id: NodeId,
        peer: NodeId,
        direction: Direction,
        len: usize,
    ) -> Result<Duration, Cause> {
        let now = self.now;
        let Some(faults) = &mut self.host_mut(id).faults else {
            return Ok(Duration::ZERO);
        };
        if faults.disconnected_until > now {
            return Err(Cause::Disconnected);
        }

        let Some(netem) = &mut faults.netem else {
            return Ok(Duration::ZERO);
        };
        match netem.judge(Duration::from_nanos(now), direction, Endpoint(peer.into()), len) {
            netem::Fate::Deliver { delay } => Ok(delay),
            netem::Fate::Drop(cause) => {
                if cause == netem::Cause::DropNext {
                    // This may have been the last datagram that the fault drops, so check whether the fault has ended.
                    self.push_event(now, SimEvent::FaultEnd(id));
                }
                Err(cause.into())
            }
        }
    }

    /// Handles a datagram that has crossed the network, and applies the receiver's faults to it.
    pub(super) fn on_arrival(&mut self, mut to: NodeId, datagram: Datagram) {
        if let Some((twin, is_twins_turn)) = self.twins.get_mut(&to) {
            // A twin is a second process at this address. While both processes are up, they get the datagrams in turn.
            *is_twins_turn = !*is_twins_turn;
            let twin = *twin;
            let is_twins_turn = *is_twins_turn;
            if (is_twins_turn || !self.is_up(to)) && self.is_up(twin) {
                to = twin;
            }
        }

        if !self.is_up(to) {
            return self.record_loss(to, &datagram, Cause::Nobody);
        }
        match self.apply_host_faults(to, datagram.from, Direction::In, datagram.bytes.len()) {
            Ok(Duration::ZERO) => self.deliver_or_queue(to, datagram),
            Ok(delay) => self.push_event(self.nanos_after(delay), SimEvent::Release { to, datagram }),
            Err(cause) => self.record_loss(to, &datagram, cause),
        }
    }

    /// Hands a datagram to a process, or queues it if the process is paused or busy.
    pub(super) fn deliver_or_queue(&mut self, to: NodeId, datagram: Datagram) {
        let now = self.now;
        let host = self.host_mut(to);
        if !host.is_up {
            return self.record_loss(to, &datagram, Cause::Nobody);
        }

        if let Some(faults) = host.faults.as_mut().filter(|faults| faults.stopped_until > now) {
            if faults.inbox.len() >= faults.inbox_max() {
                return self.record_loss(to, &datagram, Cause::InboxFull);
            }
            return faults.inbox.push_back(datagram);
        }

        self.deliver(to, &datagram);
        self.pause_if_starved(to);
    }

    /// Lets a process read a datagram.
    pub(super) fn deliver(&mut self, to: NodeId, datagram: &Datagram) {
        let from = A::of(datagram.from);
        let bytes = &*datagram.bytes;
        self.stats.delivered += 1;
        let handled = self.handle_input(to, Input::Datagram { from, bytes });
        self.stats.refused += u64::from(handled.is_err());
        self.observer.on_delivered(self.now(), from, to, bytes, &handled);
        self.drain_outputs(to);
        self.pause_if_slow(to);
    }

    /// Counts a datagram that was dropped at the receiver, and reports it to the observer.
    fn record_loss(&mut self, to: NodeId, datagram: &Datagram, cause: Cause) {
        self.stats.dropped[cause as usize] += 1;
        self.observer
            .on_lost(self.now(), A::of(datagram.from), to, &datagram.bytes, cause);
    }
}
