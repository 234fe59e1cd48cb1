//! Runs a node's gossip rounds, and handles leaving the cluster and coming back.
//!
//! To *call* a member means to send it a `Gossip` message.

use alloc::vec::Vec;
use core::time::Duration;

use super::timers::Timer;
use super::{Node, NodePhase, next_tick};
use crate::api::Event;
use crate::base::backlog::TRANSMISSIONS_MAX;
use crate::base::math::decimal_digits;
use crate::base::time::Instant;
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
const CALLS_AT_ONCE_MAX: u32 = 32;

/// The approximate length in bytes of the shortest membership update.
const UPDATE_LEN_MIN: usize = 8;

/// Progress of the running gossip round.
#[derive(Debug)]
pub(super) struct GossipRound<A> {
    /// The number of parts of the round that are over.
    parts_done: u32,
    /// The number of datagrams that have forwarded events since the round began.
    pub(super) forwards: u16,
    /// The number of datagrams with notices of killed members since the round began.
    pub(super) notices: u16,
    /// The last time, in any round, at which `forwards_max` held a datagram back.
    pub(super) forwards_limited_at: Option<Instant>,
    /// Set while a leave waits for confirmations: the time at which it begins without them.
    pub(super) leave_by: Option<Instant>,
    streak: DigestStreak<A>,
}

/// A streak of members whose digest was equal to this node's digest (see `Node::on_feedback`).
#[derive(Debug, Clone, Copy)]
struct DigestStreak<A> {
    /// The digest that the members had in common with this node.
    digest: u32,
    /// The length of the streak.
    len: u8,
    /// The last member of the streak, so that consecutive datagrams of one member count once.
    last_member: Option<A>,
}

impl<A> GossipRound<A> {
    pub(super) const fn new() -> Self {
        Self {
            parts_done: 0,
            forwards: 0,
            notices: 0,
            forwards_limited_at: None,
            leave_by: None,
            streak: DigestStreak { digest: 0, len: 0, last_member: None },
        }
    }
}

impl<A: Address> Node<A> {
    /// Runs a gossip round, or one part of a round that is split because of a large fan-out.
    pub(super) fn on_gossip_round(&mut self, now: Instant, deadline: Instant) {
        let calls = self.config.fanout.calls(&self.local(), self.members.live_count());
        let leaving = matches!(self.phase, NodePhase::Leaving(_));
        let parts = if leaving || self.config.synchronous_rounds {
            1
        } else {
            // A round without calls still has one part, for the housekeeping below.
            calls.div_ceil(CALLS_AT_ONCE_MAX).max(1)
        };
        self.timers.set(
            Timer::Gossip,
            next_tick(now, deadline, self.config.gossip_interval / parts),
        );
        self.align_gossip_timer(now);

        self.round.parts_done += 1;
        if self.round.parts_done >= parts {
            self.round.parts_done = 0;
            self.round.forwards = 0;
            self.round.notices = 0;
            self.anti_entropy.on_gossip_round();

            if let NodePhase::Leaving(rounds_left) = self.phase {
                self.on_leave_round(rounds_left);
                return;
            }

            // These steps report missed events, drop expired relay routes, and ask the members for confirmations.
            self.sweep_ledgers(now);
            self.sweep_routes(now);
            self.on_repair_round(now);

            self.continue_handover(now);
            if matches!(self.phase, NodePhase::Leaving(_)) {
                return;
            }
        }

        if calls > 0 && (self.has_news() || self.config.calls_without_news()) {
            self.members.random_peers(
                calls.div_ceil(parts) as usize,
                None,
                &mut self.rng,
                &mut self.drawn_slots,
            );
            self.skip_calls_if_rate_limited();
            self.call_drawn(self.config.strategy.rules().asks_for_answer);
        }
    }

    /// With `synchronous_rounds`, moves the next round to the next multiple of the gossip interval.
    pub(super) fn align_gossip_timer(&mut self, now: Instant) {
        if self.config.synchronous_rounds && self.timers.get(Timer::Gossip).is_some() {
            let interval = u64::try_from(self.config.gossip_interval.as_nanos())
                .unwrap_or(u64::MAX)
                .max(1);
            let until_next_round = Duration::from_nanos(interval - now.as_nanos() % interval);
            self.timers.set(Timer::Gossip, now + until_next_round);
        }
    }

    /// Empties `self.drawn_slots` while the rate limit delays earlier datagrams, because later datagrams carry the same
    /// news.
    pub(super) fn skip_calls_if_rate_limited(&mut self) {
        if self.is_rate_limited() {
            self.counters.calls_rate_limited += self.drawn_slots.len() as u64;
            self.drawn_slots.clear();
        }
    }

    /// Calls the members in `self.drawn_slots`. `answer` makes the calls ask for an answer.
    pub(super) fn call_drawn(&mut self, answer: bool) {
        for i in 0..self.drawn_slots.len() {
            self.send(self.members.row(self.drawn_slots[i]).addr, Message::Gossip { answer });
        }
    }

    /// Returns true while the rate limit delays datagrams.
    #[doc(hidden)]
    #[must_use]
    pub fn is_rate_limited(&self) -> bool {
        self.config.datagrams_per_second_max > 0 && self.outbox.len() > 0
    }

    /// Returns true if the node has *news*: membership updates or events that it still has to gossip.
    pub(super) fn has_news(&self) -> bool {
        !self.updates.is_empty() || self.rumors.has_news()
    }

    /// Returns λ·⌈log10(N + 1)⌉, the number of transmissions of an update or event (SWIM §4.1).
    pub(super) fn retransmit_limit(&self) -> u8 {
        self.config
            .retransmit_multiplier
            .saturating_mul(decimal_digits(self.members.live_count()))
            .min(TRANSMISSIONS_MAX)
    }

    /// Returns true if more updates are waiting than fit into one datagram.
    pub(super) fn updates_overflow_datagram(&self) -> bool {
        self.updates.len() * UPDATE_LEN_MIN > self.config.datagram_max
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
        let empty_streak = DigestStreak { digest, len: 0, last_member: None };
        let streak = &mut self.round.streak;
        if differs || streak.digest != digest {
            *streak = empty_streak;
        }

        // Only these messages count, because their senders are a random sample. Other kinds may come from one member
        // again and again.
        let is_random_sender = matches!(
            message,
            Message::Gossip { .. } | Message::Answer | Message::Ping { .. } | Message::Ack { .. }
        );
        if differs || !is_random_sender || streak.last_member == Some(from) || !self.updates_overflow_datagram() {
            return;
        }

        let streak = &mut self.round.streak;
        streak.len += 1;
        streak.last_member = Some(from);
        if streak.len < self.retransmit_limit() {
            return;
        }

        self.round.streak = empty_streak;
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
        self.round.leave_by = None;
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
        if rounds_left == 0 || self.members.peer_count() == 0 {
            self.phase = NodePhase::Left;
            self.timers.clear(Timer::Gossip);
            self.timers.clear(Timer::Probe);
            self.drop_indirect_probes();
            // The maximum time makes every open query end now.
            self.serve_queries(Instant::from_nanos(u64::MAX));
            self.events.push_back(Event::Left);
            return;
        }

        self.phase = NodePhase::Leaving(rounds_left - 1);
        let calls = self.config.fanout.calls(&self.local(), self.members.live_count());
        let count = calls.clamp(*LEAVE_FANOUT.start(), *LEAVE_FANOUT.end()) as usize;
        self.members
            .random_peers(count, None, &mut self.rng, &mut self.drawn_slots);
        for i in 0..self.drawn_slots.len() {
            self.send(self.members.row(self.drawn_slots[i]).addr, Message::Leave);
        }
    }

    /// Makes a node that is leaving or has left alive again, with a higher incarnation, so that it can rejoin.
    pub(super) fn cancel_leave(&mut self, now: Instant) {
        let me = self.members.me();
        let incarnation = next_incarnation(self.members.row(me).incarnation);
        self.members
            .set(me, Claim { incarnation, state: MemberState::Alive }, None);
        self.updates.insert(me);
        self.phase = NodePhase::Alone;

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
            self.forget_member(slot);
        }

        self.start_timers(now);
    }

    /// Returns the header fields that describe this node as the sender of a datagram.
    pub(super) fn sender_fields(&self) -> Sender {
        Sender {
            incarnation: self.members.row(self.members.me()).incarnation,
            digest: self.digest(),
        }
    }
}
