//! The main loop of the simulated cluster. It takes the next event from the queue, advances virtual time to it, and
//! carries it out. This file also schedules the timers of the nodes.

use std::time::Duration;

use gossip_core::raw::Input;

use super::wire::QueuedDatagram;
use super::{Cluster, nanos};
use crate::addresses::{Addresses, NodeId};
use crate::host::Datagram;
use crate::observe::Observer;

type ScheduledAction<A, O> = Box<dyn FnOnce(&mut Cluster<A, O>)>;

/// An event of the simulator.
pub(super) enum SimEvent<A: Addresses, O> {
    /// A datagram reaches a host.
    Arrival { to: NodeId, datagram: Datagram },
    /// The fault models of the receiver release a datagram that they delayed.
    Release { to: NodeId, datagram: Datagram },
    /// A datagram is due to leave a link of limited bandwidth.
    Dequeue(Box<QueuedDatagram>),
    /// A deadline of a node has come.
    Timer(NodeId),
    /// A pause or a disconnection of a host may be over.
    Wake(NodeId),
    /// A fault of a host's fault models ends.
    FaultEnd(NodeId),
    /// The application of a host sends its periodic message. `generation` identifies the call of `set_traffic` that
    /// scheduled this event, which is ignored after a later call.
    Traffic { id: NodeId, generation: u32 },
    /// The application of a host sends a request.
    Request { from: NodeId, to: NodeId },
    /// A scheduled action.
    Action(ScheduledAction<A, O>),
}

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Schedules an action for a virtual time, or for now if that time has passed. Actions for the same time run in the
    /// order in which they were scheduled.
    pub fn at(&mut self, when: Duration, action: impl FnOnce(&mut Self) + 'static) {
        self.push_event(nanos(when).max(self.now), SimEvent::Action(Box::new(action)));
    }

    /// Runs for a time.
    pub fn run_for(&mut self, span: Duration) {
        self.run_to(Duration::from_nanos(self.nanos_after(span)));
    }

    /// Runs up to the time `end`, including the events at exactly that time.
    pub(crate) fn run_to(&mut self, end: Duration) {
        let end = nanos(end);
        while let Some((at, event)) = self.queue.pop(end) {
            self.now = at;
            self.stats.steps += 1;
            self.dispatch(event);
        }
        self.now = self.now.max(end);
    }

    /// Runs until `done` returns true, and checks it every virtual millisecond. Returns how long that took, or `None`
    /// if it took longer than `limit`.
    pub fn run_until(&mut self, limit: Duration, done: impl Fn(&Self) -> bool) -> Option<Duration> {
        self.run_until_every(Duration::from_millis(1), limit, done)
    }

    /// Runs as [`run_until`](Self::run_until) does, but checks `done` at the given interval. Use this for conditions
    /// that are expensive to check.
    pub fn run_until_every(
        &mut self,
        interval: Duration,
        limit: Duration,
        done: impl Fn(&Self) -> bool,
    ) -> Option<Duration> {
        let start = self.now;
        let end = self.nanos_after(limit);
        loop {
            if done(self) {
                return Some(Duration::from_nanos(self.now - start));
            }
            if self.now >= end {
                return None;
            }
            self.run_to(Duration::from_nanos(self.nanos_after(interval).min(end)));
        }
    }

    pub(super) fn push_event(&mut self, at: u64, event: SimEvent<A, O>) {
        self.queue.push(at, event);
    }

    fn dispatch(&mut self, event: SimEvent<A, O>) {
        match event {
            SimEvent::Arrival { to, datagram } => self.on_arrival(to, datagram),
            SimEvent::Release { to, datagram } => self.deliver_or_queue(to, datagram),
            SimEvent::Dequeue(queued) => self.on_dequeue(queued),
            SimEvent::Timer(id) => self.on_timer(id),
            SimEvent::Traffic { id, generation } => self.on_traffic(id, generation),
            SimEvent::Request { from, to } => self.on_request(from, to),
            SimEvent::Wake(id) => self.on_wake(id),
            SimEvent::FaultEnd(id) => self.on_fault_end(id),
            SimEvent::Action(action) => action(self),
        }
    }

    /// Handles a timer event of a node. The event is ignored if another timer event has replaced it. If the node's
    /// deadline has moved to a later time, the event is scheduled again for that time.
    fn on_timer(&mut self, id: NodeId) {
        let now = self.now;
        let host = self.host_mut(id);
        if host.timer_at != now || !host.is_up {
            return;
        }

        host.timer_at = u64::MAX;
        if host.faults.as_ref().is_some_and(|faults| faults.stopped_until > now) {
            // The process is paused, and handles its timers when it resumes.
            return;
        }

        let due = host.timeout_at;
        if due > now {
            self.schedule_timer_at(id, due);
        } else {
            self.handle_timers(id);
            // Starvation is a fault that pauses a process for a random time whenever it has run.
            self.pause_if_starved(id);
        }
    }

    /// Lets a node handle its due timers, and carries out the effects.
    pub(super) fn handle_timers(&mut self, id: NodeId) {
        let _ = self.handle_input(id, Input::Timeout);
        self.drain_outputs(id);
    }

    /// Returns the next deadline of a node, converted from its own clock to virtual nanoseconds.
    pub(super) fn next_deadline(&self, id: NodeId) -> Option<u64> {
        let host = self.host(id);
        host.node
            .as_ref()?
            .poll_timeout()
            .map(|due| host.clock.virtual_time(due))
    }

    /// Schedules the next timer event of a node.
    pub(super) fn schedule_timer(&mut self, id: NodeId) {
        let due = self.next_deadline(id).map_or(u64::MAX, |due| due.max(self.now));
        self.host_mut(id).timeout_at = due;
        self.schedule_timer_at(id, due);
    }

    /// Queues a timer event for `due`, unless one is already queued for that time or earlier.
    fn schedule_timer_at(&mut self, id: NodeId, due: u64) {
        let host = self.host_mut(id);
        if due < host.timer_at {
            host.timer_at = due;
            self.push_event(due, SimEvent::Timer(id));
        }
    }

    /// Returns the virtual time `span` from now, in nanoseconds.
    pub(super) fn nanos_after(&self, span: Duration) -> u64 {
        self.now.saturating_add(nanos(span))
    }
}
