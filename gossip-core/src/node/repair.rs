//! The origin's part of the delivery guarantee: backpressure, polls and retransmission.
//!
//! ```text
//!   origin                                member
//!     Ping + progress + poll      ──▶
//!                                 ◀──     Receipt: the holes
//!     Repair × n, and a new poll  ──▶
//! ```
//! A member of wire version 1 gets the events in order on `Ping`s instead, and its `Ack` confirms each datagram.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use super::transmit::{Content, Outgoing};
use super::{Node, Phase};
use crate::base::time::Instant;
use crate::config::{Config, event_payload_max};
use crate::delivery::log::Entry;
use crate::delivery::polls::{Peer, Pending, Polls};
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::event::{EventId, Priority};
use crate::rumors::lifetime;
use crate::wire::extension::{Extension, HOLES_MAX, KIND_OWED, KIND_REPAIR, Owed, Receipt};
use crate::wire::{Encoder, Message};

/// Active origins divide the store into at most so many windows. Smaller ones would need too many polls.
const SHARES_MAX: usize = 16;

/// Polls begin when this fraction of the window is in use.
const POLL_FRACTION: usize = 4;

/// Most datagrams of events for one receipt, divided among the active origins. They fit into a socket's default buffer.
const BURST: usize = 48;

/// Polls without progress after which a member waits for the next round. The last repair has short datagrams.
const ATTEMPTS: u8 = 4;

/// Events to resend to a member.
#[derive(Debug)]
pub(super) struct Repair {
    holes: VecDeque<Range<u64>>,
    datagrams: usize,
}

impl<A: Address> Node<A> {
    /// Returns the number of this node's events that some live member has not confirmed. Members are asked only under
    /// load and after [`Request::Flush`](crate::Request::Flush). Expired events do not count.
    #[must_use]
    pub fn events_unconfirmed(&self) -> u64 {
        self.log.end() - self.log.confirmed()
    }

    /// Returns the number of this node's events that no other member is known to have. They may be lost if it leaves.
    #[must_use]
    pub fn events_not_handed_over(&self) -> u64 {
        self.log.end() - self.log.handed_over()
    }

    /// Returns the live members that were asked to confirm events of this node, and have not done so yet.
    pub fn members_unconfirmed(&self) -> impl Iterator<Item = A> + '_ {
        self.peers_behind().map(|(addr, _)| addr)
    }

    /// Returns those of the [`members_unconfirmed`](Self::members_unconfirmed) for which this node no longer waits,
    /// because they make no progress. They may miss events.
    pub fn members_out_of_contact(&self, now: Instant) -> impl Iterator<Item = A> + '_ {
        self.peers_behind().filter(move |(_, peer)| peer.is_out_of_contact(now, &self.config)).map(|(addr, _)| addr)
    }

    fn peers_behind(&self) -> impl Iterator<Item = (A, &Peer)> + '_ {
        let behind = self.polls.peers.iter().filter(|(_, peer)| peer.has < self.polls.target);
        let rows = behind.map(|(&slot, peer)| (self.members.row(slot), peer));
        rows.filter(|(row, _)| row.state.is_live()).map(|(row, peer)| (row.addr, peer))
    }

    /// Returns the number of events and queries that this node still has to gossip.
    #[must_use]
    pub fn event_backlog(&self) -> usize {
        self.rumors.backlog()
    }

    fn shares(&self) -> usize {
        (self.ledgers.active_origins() + 1).min(SHARES_MAX)
    }

    /// Returns true if the window admits another event.
    pub(super) fn has_window(&self, len: usize, priority: Priority) -> bool {
        self.log.has_room(len, priority, self.shares(), &self.config)
    }

    pub(super) fn log_event(&mut self, sequence: u64, entry: Entry) {
        if !self.has_extensions() {
            return;
        }
        let now = entry.started;
        if !self.log.push(sequence, entry) {
            self.polls =
                Polls { evictions: self.polls.evictions, evicted_at: self.polls.evicted_at, ..Polls::default() };
        }
        if self.members.peers() == 0 {
            self.advance_window(now);
        }
        self.log.trim(now, &self.config);
    }

    /// Decides in each gossip round whether gossip alone is enough, and polls the members if not.
    pub(super) fn on_repair_round(&mut self, now: Instant) {
        self.log.trim(now, &self.config);
        let evictions = self.counters.events_evicted;
        let has_evicted = core::mem::replace(&mut self.polls.evictions, evictions) != evictions;
        if has_evicted {
            self.polls.evicted_at = Some(now);
        }
        let is_filling = !self.log.has_room(0, Priority::Low, self.shares() * POLL_FRACTION, &self.config);
        let oldest = self.log.get(now, (), self.polls.target.max(self.log.floor()));
        let is_overdue = self.is_store_full(now)
            && oldest.is_some_and(|(rumor, _)| Duration::from_millis(rumor.age_ms.into()) >= self.config.recent_span());
        if is_filling || is_overdue || (has_evicted && !self.store_holds(now, self.polls.target)) {
            self.polls.target = self.log.end();
        }
        self.poll_members(now);
    }

    /// Returns true if an anti-entropy message with so many datagrams of events is to end. Full stores differ in what
    /// they evicted, so more would mostly be duplicates and overflow the receiver's buffer. Origins repair the rest.
    pub(super) fn has_synced_enough(&self, now: Instant, datagrams: usize) -> bool {
        datagrams >= BURST && self.has_extensions() && self.is_store_full(now)
    }

    fn is_store_full(&self, now: Instant) -> bool {
        self.polls.evicted_at.is_some_and(|at| now.since(at) < self.config.event_lifetime)
    }

    /// Returns true if gossip still spreads all unexpired events of this node from a number on.
    fn store_holds(&self, now: Instant, first: u64) -> bool {
        let origin = self.local();
        let numbers = first.max(self.log.floor())..self.log.end();
        numbers.filter_map(|number| self.log.get(now, origin, number)).all(|(rumor, _)| {
            self.rumors.holds(&EventId { origin, sequence: rumor.sequence })
                || Duration::from_millis(rumor.age_ms.into()) >= lifetime(&rumor.attributes, &self.config)
        })
    }

    /// A member has the same digest, so it has all events of the store.
    #[inline]
    pub(super) fn on_equal_digest(&mut self, now: Instant) {
        if self.events_not_handed_over() > 0 && self.store_holds(now, self.log.handed_over()) {
            self.log.hand_over(self.log.end());
        }
    }

    /// Polls members that have not reached the target, no faster than responses to a query may arrive.
    pub(super) fn poll_members(&mut self, now: Instant) {
        if self.polls.target <= self.log.floor() {
            self.polls.peers.clear();
            return;
        }
        self.advance_window(now);
        let Self { config, polls, .. } = &*self;
        if config.datagrams_per_second_max > 0 && self.outbox.len() > 0 {
            return;
        }
        let per_round = (config.gossip_interval * config.answers_per_second_max).as_secs();
        let budget = per_round.min(config.outbox_max as u64 / 2).max(1) as usize;
        let is_due =
            |slot: &Slot| polls.peers.get(slot).is_none_or(|peer| peer.has < polls.target && peer.is_due(now, config));
        let in_turn = self.peer_slots(polls.cursor).chain(self.peer_slots(0).take_while(|&slot| slot < polls.cursor));
        for slot in in_turn.filter(is_due).take(budget).collect::<Vec<_>>() {
            self.polls.cursor = slot + 1;
            self.poll(now, slot);
        }
    }

    fn peer_slots(&self, first: Slot) -> impl Iterator<Item = Slot> + '_ {
        let members = &self.members;
        members.slots_from(first).filter(|&slot| slot != members.me() && members.row(slot).state.is_live())
    }

    /// Confirms the events that all members in contact have. A node that is still joining waits for its first member.
    fn advance_window(&mut self, now: Instant) {
        if self.phase == Phase::Alone && self.members.peers() == 0 && !self.seeds.is_empty() {
            return;
        }
        let (mut confirmed, mut behind) = (self.log.end(), 0);
        for peer in self.peer_slots(0).map(|slot| self.polls.peers.get(&slot)) {
            if !peer.is_some_and(|peer| peer.is_out_of_contact(now, &self.config)) {
                let has = peer.map_or(0, |peer| peer.has);
                confirmed = confirmed.min(has);
                behind += u32::from(has < self.polls.target);
            }
        }
        self.polls.behind = behind;
        if self.members.peers() > 0 {
            // Later events need not queue behind them.
            for number in self.log.confirmed()..confirmed.min(self.log.handed_over()) {
                self.rumors.stop_sending(&EventId { origin: self.local(), sequence: self.log.sequence(number) });
            }
        }
        self.log.confirm(confirmed);
    }

    fn poll(&mut self, now: Instant, slot: Slot) {
        let (carries_events, token) = (self.old_members.contains(&slot), self.ping_token());
        let peer = self.polls.peers.entry(slot).or_default();
        let floor = self.log.floor();
        let repeated = peer.pending.filter(|pending| pending.carries_events == carries_events && pending.end > floor);
        let new = Pending { token, end: self.polls.target, first_sent: now, sent: now, carries_events };
        peer.pending = Some(Pending { sent: now, ..repeated.unwrap_or(new) });
        peer.stalled_since.get_or_insert(now);
        peer.attempts = peer.attempts.wrapping_add(1);
        self.counters.event_polls += 1;
        let to = self.members.row(slot).addr;
        if carries_events && peer.attempts.is_multiple_of(ATTEMPTS) {
            self.enqueue_short(to, Content::Poll);
        } else {
            self.enqueue_request(now, to, repeated.is_some(), || Content::Poll);
        }
    }

    /// Returns a number for a `Ping` that is no probe: not 0, and below those of address validation.
    pub(super) fn ping_token(&mut self) -> u32 {
        1 + self.rng.below(u32::MAX >> 1)
    }

    /// Ends the poll that a response belongs to.
    fn take_pending(&mut self, from: A, token: u32) -> Option<(Slot, Pending)> {
        let slot = self.members.find(&from)?;
        Some((slot, self.polls.peers.get_mut(&slot)?.pending.take_if(|pending| pending.token == token)?))
    }

    pub(super) fn on_receipt(&mut self, now: Instant, from: A, receipt: Receipt) {
        let Receipt { token, uptime_ms, wants_owed, wants_polls, holes } = receipt;
        if wants_polls && self.is_current {
            self.polls.target = self.log.end();
        }
        let uptime = Duration::from_millis(uptime_ms);
        // After a stall the uptime may be outdated. The member asks again.
        if wants_owed && self.detector.stall.input_delayed_since().is_none() {
            let first = self.log.first_since(now - uptime);
            let body = Owed { life: self.log.life(), first, uptime_ms }.to_bytes();
            self.enqueue(from, Content::Extension { kind: KIND_OWED, body });
        }
        let Some((slot, Pending { end, first_sent, .. })) = self.take_pending(from, token) else { return };
        // A newcomer gets events from before its life only if nobody else has them.
        let first = self.log.first_held_since(first_sent - uptime).min(self.log.handed_over()).max(self.log.floor());
        let covered = holes.get(HOLES_MAX - 1).map_or(end, |last| last.end.min(end));
        let holes = holes.into_iter().map(|hole| hole.start.max(first)..hole.end.min(end));
        let holes: VecDeque<Range<u64>> = holes.filter(|hole| !hole.is_empty()).collect();
        let attempts = self.on_confirmed(now, slot, holes.front().map_or(covered, |hole| hole.start));
        let Some(attempts) = attempts.filter(|&attempts| attempts == 0 || !attempts.is_multiple_of(ATTEMPTS)) else {
            return;
        };
        self.is_short |= attempts % ATTEMPTS == ATTEMPTS - 1;
        if !holes.is_empty() {
            // Each round without progress halves the burst, since the path may drop these events whenever they come.
            let datagrams = (BURST / self.shares()).unbounded_shr((attempts / ATTEMPTS).into()).max(1);
            self.enqueue(from, Content::Repair(Box::new(Repair { holes, datagrams })));
        }
        self.poll(now, slot);
    }

    /// Handles an `Ack` that may respond to a poll. Only members of wire version 1 respond that way.
    pub(super) fn on_poll_ack(&mut self, now: Instant, from: A, token: u32) {
        if self.polls.peers.is_empty() {
            return;
        }
        let Some((slot, pending)) = self.take_pending(from, token) else { return };
        let continues = if pending.carries_events {
            self.on_confirmed(now, slot, pending.end) == Some(0)
        } else {
            self.old_members.contains(&slot)
        };
        if continues {
            self.poll(now, slot);
        }
    }

    /// A member needs no event below `has`. Returns its polls since the last progress, or `None` at the target.
    fn on_confirmed(&mut self, now: Instant, slot: Slot, has: u64) -> Option<u8> {
        let peer = self.polls.peers.get_mut(&slot)?;
        if has > peer.has.max(self.log.floor()) {
            (peer.has, peer.stalled_since, peer.attempts) = (has, None, 0);
            self.log.hand_over(has);
        }
        if peer.has < self.polls.target {
            return Some(peer.attempts);
        }
        self.polls.behind = self.polls.behind.saturating_sub(1);
        if self.polls.behind == 0 {
            self.advance_window(now);
        }
        None
    }

    /// Returns the item from which a member learns which events it can no longer get.
    pub(super) const fn progress(&self) -> Extension<'static> {
        Extension::Progress { life: self.log.life(), floor: self.log.floor() }
    }

    pub(super) fn encode_poll(&mut self, now: Instant, buffer: &mut [u8], to: A) -> Option<usize> {
        let state = self.members.find(&to).and_then(|slot| {
            let peer = self.polls.peers.get(&slot)?;
            Some((slot, peer.has.max(self.log.floor()), peer.pending?))
        });
        let Some((slot, first, Pending { token, end, carries_events, .. })) = state else {
            // The poll ended while it waited in the outbox.
            return self.encode(now, buffer, to, Content::Plain(Message::Gossip { answer: false }));
        };
        let mut encoder = self.encoder(buffer, &Message::Ping { seq: token })?;
        self.push_about_receiver(&mut encoder, to);
        if carries_events {
            let end = self.push_own(now, &mut encoder, first..end);
            self.polls.peers.get_mut(&slot)?.pending.as_mut()?.end = end;
        } else {
            encoder.push_extension(&self.progress());
            encoder.push_extension(&Extension::Poll { first, end });
        }
        Some(encoder.finish())
    }

    /// Returns the length for the next datagram of a repair through a helper, whose `datagram_max` may still be the
    /// default. Only an event that needs more gets `len`.
    pub(super) fn relayed_len(&self, now: Instant, repair: &Repair, len: usize) -> usize {
        let default = Config::lan();
        let next = repair.holes.iter().find(|hole| hole.end > self.log.floor());
        let event = next.and_then(|hole| self.log.get(now, self.local(), hole.start.max(self.log.floor())));
        let is_long = event.is_some_and(|(rumor, _)| rumor.payload.len() > event_payload_max::<A>(&default));
        if is_long { len } else { len.min(default.datagram_max) }
    }

    /// Writes one datagram of a repair. The rest returns to the front of the outbox.
    pub(super) fn encode_repair(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        to: A,
        mut repair: Box<Repair>,
    ) -> Option<usize> {
        let mut encoder = self.encoder(buffer, &Message::Extension { kind: KIND_REPAIR, body: &[] })?;
        let room = encoder.room();
        while let Some(hole) = repair.holes.front_mut() {
            hole.start = self.push_own(now, &mut encoder, hole.clone());
            if !hole.is_empty() {
                break;
            }
            repair.holes.pop_front();
        }
        repair.datagrams -= 1;
        if repair.datagrams > 0 && !repair.holes.is_empty() && encoder.room() < room {
            self.outbox.push_front(Outgoing { to, content: Content::Repair(repair), is_short: self.is_short });
        }
        Some(encoder.finish())
    }

    /// Adds events of the log. Returns the first number that did not fit.
    fn push_own(&mut self, now: Instant, encoder: &mut Encoder<'_>, numbers: Range<u64>) -> u64 {
        for number in numbers.start.max(self.log.floor())..numbers.end {
            if !self.log.get(now, self.local(), number).is_some_and(|event| encoder.push_rumor(event)) {
                return number;
            }
            self.counters.events_resent += 1;
        }
        numbers.end
    }
}
