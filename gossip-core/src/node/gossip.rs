//! Runs a node's gossip rounds, forwards new events immediately, and handles leaving the cluster and coming back.
//!
//! To *call* a member means to send it a `Gossip` message. *News* are the membership updates and events that the node
//! still has to gossip. A *digest* is a hash of the live members and the events that a node knows, and every datagram
//! carries its sender's digest.

use alloc::vec::Vec;
use core::time::Duration;

use super::timers::Timer;
use super::{Node, Phase, next_tick};
use crate::api::Event;
use crate::base::backlog::TRANSMISSIONS_MAX;
use crate::base::math::digits;
use crate::base::time::Instant;
use crate::config::Fanout;
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::member::{Claim, MemberState, next_incarnation};
use crate::wire::{Message, Sender};

/// The number of rounds in which a leaving node announces that it leaves.
const LEAVE_ROUNDS: u8 = 3;

/// The minimum and maximum number of members that get the announcement in each of these rounds.
const LEAVE_FANOUT: core::ops::RangeInclusive<u32> = 3..=64;

/// The maximum number of calls that a node makes at once. A round with more calls is split into parts, which are spread
/// evenly over the interval.
const CALLS_AT_ONCE: u32 = 32;

/// The approximate length in bytes of the shortest membership update.
const UPDATE_LEN: usize = 8;

/// Progress of the running gossip round.
#[derive(Debug)]
pub(super) struct GossipRound<A> {
    /// The number of parts of the round that are over.
    parts: u32,
    /// The number of datagrams that have forwarded events since the round began.
    pub(super) forwards: u16,
    feedback: Feedback<A>,
}

/// A streak of members whose digest was equal to this node's digest (see `Node::on_feedback`).
#[derive(Debug, Clone, Copy)]
struct Feedback<A> {
    /// The digest that the members had in common with this node.
    digest: u32,
    /// The length of the streak.
    members: u8,
    /// The last member of the streak, so that consecutive datagrams of one member count once.
    last: Option<A>,
}

impl<A> GossipRound<A> {
    pub(super) const fn new() -> Self {
        Self {
            parts: 0,
            forwards: 0,
            feedback: Feedback { digest: 0, members: 0, last: None },
        }
    }
}

impl<A: Address> Node<A> {
    /// Runs a gossip round, or one part of a round that is split because of a large fan-out.
    pub(super) fn on_gossip_round(&mut self, now: Instant, deadline: Instant) {
        let calls = self.config.fanout.calls(&self.local(), self.members.live());
        let leaving = matches!(self.phase, Phase::Leaving(_));
        let parts = if leaving || self.config.synchronous_rounds {
            1
        } else {
            calls.div_ceil(CALLS_AT_ONCE)
        };
        self.timers.set(
            Timer::Gossip,
            next_tick(now, deadline, self.config.gossip_interval / parts),
        );
        self.synchronise(now);

        self.round.parts += 1;
        if self.round.parts >= parts {
            self.round.parts = 0;
            self.round.forwards = 0;
            self.anti_entropy.on_gossip_round();

            if let Phase::Leaving(rounds_left) = self.phase {
                self.on_leave_round(rounds_left);
                return;
            }

            self.sweep_ledgers(now);
            self.sweep_routes(now);
            self.on_repair_round(now);
        }

        if self.has_news() || self.config.calls_without_news() {
            self.members
                .random_peers(calls.div_ceil(parts) as usize, None, &mut self.rng, &mut self.drawn);
            self.call_drawn(self.config.strategy.rules().asks_for_answer);
        }
    }

    /// With `synchronous_rounds`, moves the next round to the next multiple of the gossip interval.
    pub(super) fn synchronise(&mut self, now: Instant) {
        if self.config.synchronous_rounds && self.timers.get(Timer::Gossip).is_some() {
            let interval = u64::try_from(self.config.gossip_interval.as_nanos())
                .unwrap_or(u64::MAX)
                .max(1);
            let until_next_round = Duration::from_nanos(interval - now.as_nanos() % interval);
            self.timers.set(Timer::Gossip, now + until_next_round);
        }
    }

    /// Forwards new events to random members at once, if the strategy says so. `sender` is the member that they came
    /// from, which is left out. The datagrams are filled from the queue of news when they are encoded.
    pub(super) fn forward(&mut self, now: Instant, sender: Option<A>) {
        if !self.config.strategy.rules().forwards_at_once {
            return;
        }

        let except = sender.and_then(|sender| self.members.find(&sender));
        let count = self.config.fanout.calls(&self.local(), self.members.live()) as usize;
        self.members.random_peers(count, except, &mut self.rng, &mut self.drawn);
        let has_successor =
            self.config.fanout == Fanout::Logarithmic && self.has_extensions() && self.draw_successor(except);

        let allowed = usize::from(self.config.forwards_max.saturating_sub(self.round.forwards));
        if self.drawn.len() > allowed {
            self.drawn.truncate(allowed);
            self.counters.events_not_forwarded += 1;
        }

        let calls = self.call_drawn(false);
        self.round.forwards += calls as u16;
        self.counters.events_forwarded += calls as u64;

        if has_successor && calls > 0 && self.is_current {
            self.on_successor_called(now);
        }
    }

    /// Puts this node's successor, the next alive member in the ring of addresses, first among the drawn members.
    /// Random calls alone often miss some node, which would then wait for a round. With the ring, its predecessor
    /// always calls it. Returns false if there is no successor, or if it is `except`.
    fn draw_successor(&mut self, except: Option<Slot>) -> bool {
        let Some(successor) = self.members.successor().filter(|&slot| Some(slot) != except) else {
            return false;
        };
        match self.drawn.iter().position(|&slot| slot == successor) {
            Some(index) => self.drawn.swap(0, index),
            None => self.drawn[0] = successor,
        }
        true
    }

    /// Calls the members in `self.drawn`, and returns their number. `answer` says whether the calls ask for an answer.
    /// While the rate limit delays earlier datagrams, all calls are skipped, because later datagrams carry the same
    /// news.
    fn call_drawn(&mut self, answer: bool) -> usize {
        if self.is_rate_limited() {
            self.counters.calls_rate_limited += self.drawn.len() as u64;
            self.drawn.clear();
        }

        for i in 0..self.drawn.len() {
            self.send(self.members.row(self.drawn[i]).addr, Message::Gossip { answer });
        }
        self.drawn.len()
    }

    /// Returns true while the rate limit delays datagrams.
    pub(super) fn is_rate_limited(&self) -> bool {
        self.config.datagrams_per_second_max > 0 && self.outbox.len() > 0
    }

    pub(super) fn has_news(&self) -> bool {
        !self.updates.is_empty() || self.rumors.has_news()
    }

    /// Returns λ·⌈log10(N + 1)⌉, the number of transmissions of an update or event (SWIM §4.1).
    pub(super) fn retransmit_limit(&self) -> u8 {
        self.config
            .retransmit_multiplier
            .saturating_mul(digits(self.members.live()))
            .min(TRANSMISSIONS_MAX)
    }

    /// Returns true if more updates are waiting than fit into one datagram.
    pub(super) fn overflows_datagram(&self) -> bool {
        self.updates.len() * UPDATE_LEN > self.config.datagram_max
    }

    /// Uses the digest of a live member as feedback on whether this node's updates are still needed. `digest` is this
    /// node's digest, and `differs` says whether the member's digest differs from it.
    ///
    /// SWIM sends each update λ·log N times (§4.1), whether it is still needed or not. If a thousand members join at
    /// once, each node has a thousand updates to send, and continues long after all nodes know them. So this node
    /// counts the members in a row whose digest equals its own. When the count reaches the retransmit limit, it drops
    /// its updates about alive members. This is rumor mongering with feedback (Demers et al., PODC 1987, §1.4).
    /// Anti-entropy still finds any node that lacks something.
    ///
    /// This applies only while more updates are waiting than fit into a datagram. Fewer updates are piggybacked at no
    /// extra cost.
    pub(super) fn on_feedback(&mut self, from: A, digest: u32, differs: bool, message: &Message<'_, A>) {
        let empty_streak = Feedback { digest, members: 0, last: None };
        let streak = &mut self.round.feedback;
        if differs || streak.digest != digest {
            *streak = empty_streak;
        }

        // Only these messages count, because their senders are a random sample. Other kinds may come from one member
        // again and again.
        let is_random_sender = matches!(
            message,
            Message::Gossip { .. } | Message::Answer | Message::Ping { .. } | Message::Ack { .. }
        );
        if differs || !is_random_sender || streak.last == Some(from) || !self.overflows_datagram() {
            return;
        }

        let streak = &mut self.round.feedback;
        streak.members += 1;
        streak.last = Some(from);
        if streak.members < self.retransmit_limit() {
            return;
        }

        self.round.feedback = empty_streak;
        // Only updates about alive members are dropped, because the digest does not show that a member is suspect, dead
        // or left.
        let is_alive = |&(slot, _): &(Slot, u8)| self.members.row(slot).state == MemberState::Alive;
        let redundant: Vec<_> = self.updates.iter().filter(is_alive).collect();
        for &(slot, _) in &redundant {
            self.updates.remove(slot);
        }
        self.counters.updates_dropped_by_feedback += redundant.len() as u64;
    }

    /// Marks this node as having left, abandons its running probe, and sends the first round of announcements.
    pub(super) fn begin_leave(&mut self) {
        let me = self.members.me();
        let incarnation = self.members.row(me).incarnation;
        self.members
            .set(me, Claim { incarnation, state: MemberState::Left }, None);
        self.updates.insert(me);

        self.detector.probe = None;
        self.clear_probe_timers();

        self.on_leave_round(LEAVE_ROUNDS);
    }

    /// Announces to random members that this node leaves. Finishes leaving instead if `rounds_left` is 0 or there is no
    /// other member.
    fn on_leave_round(&mut self, rounds_left: u8) {
        if rounds_left == 0 || self.members.peers() == 0 {
            self.phase = Phase::Left;
            self.timers.clear(Timer::Gossip);
            self.timers.clear(Timer::Probe);
            self.drop_indirect_probes();
            // The maximum time makes every open query end now.
            self.serve_queries(Instant::from_nanos(u64::MAX));
            self.events.push_back(Event::Left);
            return;
        }

        self.phase = Phase::Leaving(rounds_left - 1);
        let calls = self.config.fanout.calls(&self.local(), self.members.live());
        let count = calls.clamp(*LEAVE_FANOUT.start(), *LEAVE_FANOUT.end()) as usize;
        self.members.random_peers(count, None, &mut self.rng, &mut self.drawn);
        for i in 0..self.drawn.len() {
            self.send(self.members.row(self.drawn[i]).addr, Message::Leave);
        }
    }

    /// Makes a node that is leaving or has left alive again, with a higher incarnation, so that it can rejoin.
    pub(super) fn come_back(&mut self, now: Instant) {
        let me = self.members.me();
        let incarnation = next_incarnation(self.members.row(me).incarnation);
        self.members
            .set(me, Claim { incarnation, state: MemberState::Alive }, None);
        self.updates.insert(me);
        self.phase = Phase::Alone;

        // Suspects could not refute while this node was not listening, so that time does not count.
        self.extend_suspicions(now, self.detector.stall.silence(now));
        self.detector.stall.on_datagram(now);

        let overdue: Vec<Slot> = self
            .timers
            .tombstones()
            .filter(|&(_, deadline)| deadline <= now)
            .map(|(slot, _)| slot)
            .collect();
        for slot in overdue {
            self.forget(slot);
        }

        self.start_timers(now);
    }

    /// Returns the header fields that describe this node as the sender of a datagram.
    pub(super) fn sender(&self) -> Sender {
        Sender {
            incarnation: self.members.row(self.members.me()).incarnation,
            digest: self.digest(),
        }
    }
}
