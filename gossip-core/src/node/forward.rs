//! Forwards new events at once, as the strategy `eager` demands, and decides to how many members.
//!
//! With the logarithmic fan-out, the first receivers are this node's successors on the three rings. Every member thus
//! gets three copies, whereas random receivers give some members many copies and others none. That is enough while no
//! datagrams are lost, so a node then saves two of its forwards. `successor` tells whether datagrams are lost, and
//! repeats the events to the successor on the first ring.

use super::Node;
use crate::base::time::Instant;
use crate::config::Fanout;
use crate::members::{RING_COUNT, Slot};
use crate::model::address::Address;

/// The number of forwards that a node leaves out while it needs no redundancy. It always serves all rings.
const SPARE_FORWARDS: usize = 2;

/// Nodes up to this many hops from an event's origin always use their whole fan-out. They are few, so this costs
/// little, and their copies are the ones that gain the most time.
const WHOLE_FANOUT_HOPS_MAX: u8 = 1;

impl<A: Address> Node<A> {
    /// Forwards new events at once, if the strategy says so. `sender` is the member that they came from, which is left
    /// out, and `hops` is their distance from the origin. The datagrams are filled from the queue of news when they are
    /// encoded.
    pub(super) fn forward_events(&mut self, now: Instant, sender: Option<A>, hops: u8) {
        if !self.config.strategy.rules().forwards_at_once || self.config.fanout == Fanout::Fixed(0) {
            return;
        }

        let has_ring = self.config.fanout == Fanout::Logarithmic;
        let relies_on_rings = has_ring && !self.is_in_burst(now);

        let mut count = self.config.fanout.calls(&self.local(), self.members.live_count()) as usize;
        if relies_on_rings && hops > WHOLE_FANOUT_HOPS_MAX && !self.needs_redundancy(now) {
            count = count.saturating_sub(SPARE_FORWARDS).max(RING_COUNT).min(count);
        }

        let except = sender.and_then(|sender| self.members.find(&sender));
        self.members
            .random_peers(count, except, &mut self.rng, &mut self.drawn_slots);
        let rings = if relies_on_rings { RING_COUNT } else { 1 };
        let has_successor = has_ring && self.draw_successors(rings, except);

        self.limit_forwards(now);
        let calls = self.drawn_slots.len();
        self.round.forwards += calls as u16;
        self.counters.events_forwarded += calls as u64;

        if has_successor && calls > 0 {
            // The limit may have begun a burst just now.
            if relies_on_rings && !self.is_in_burst(now) && !self.awaits_successor() {
                let successor = self.drawn_slots.remove(0);
                self.forward_in_ping(now, successor);
            } else {
                self.on_forwarded_to_successor(now);
            }
        }

        let asks_for_answer = false;
        self.call_drawn(asks_for_answer);
    }

    /// Returns true if the rings alone may leave members out, so that this node has to send all copies of an event that
    /// its fan-out and its retransmit limit allow.
    pub(super) fn needs_redundancy(&self, now: Instant) -> bool {
        // The rings skip suspects, and newcomers that their predecessors do not know yet.
        let is_membership_changing = !self.updates.is_empty() || !self.detector.suspicions.is_empty();

        is_membership_changing || self.has_seen_loss() || self.is_in_burst(now)
    }

    /// Returns true if `forwards_max` has recently held events back. Other nodes then skip forwards too, which leaves
    /// gaps in the rings, and confirmations would only add to the load.
    fn is_in_burst(&self, now: Instant) -> bool {
        let limited_at = self.round.forwards_limited_at;
        limited_at.is_some_and(|at| now.since(at) < self.config.recent_span())
    }

    /// Puts this node's successors on the first `rings` rings in front of the drawn members, in place of random ones.
    /// Returns false if the first ring has no successor, or if that successor is `except`.
    pub(super) fn draw_successors(&mut self, rings: usize, except: Option<Slot>) -> bool {
        let mut placed = 0;
        for ring in 0..rings {
            let successor = self.members.successor_on(ring).filter(|&slot| Some(slot) != except);
            let Some(successor) = successor.filter(|_| placed < self.drawn_slots.len()) else {
                continue;
            };

            match self.drawn_slots.iter().position(|&slot| slot == successor) {
                // The member is the successor on an earlier ring too.
                Some(index) if index < placed => continue,
                Some(index) => self.drawn_slots.swap(placed, index),
                None => self.drawn_slots[placed] = successor,
            }
            placed += 1;
        }

        placed > 0 && self.members.successor() == Some(self.drawn_slots[0])
    }

    /// Drops the drawn members that `forwards_max` or the rate limit leave no room for.
    fn limit_forwards(&mut self, now: Instant) {
        let allowed = usize::from(self.config.forwards_max.saturating_sub(self.round.forwards));
        if self.drawn_slots.len() > allowed {
            self.drawn_slots.truncate(allowed);
            self.counters.events_not_forwarded += 1;
            self.round.forwards_limited_at = Some(now);
        }

        self.skip_calls_if_rate_limited();
    }
}
