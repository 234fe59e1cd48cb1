//! Implements the delivery guarantee at the origin of an event.
//!
//! The origin keeps its events in a log, and accepts only a limited window of unconfirmed events. It polls the members
//! to learn their holes, and resends these events in a *repair*. Polling goes on until the members have all events
//! below a target number.
//!
//! ```text
//!   origin                                member
//!     Ping + progress + poll      ──▶
//!                                 ◀──     Receipt: the holes
//!     Repair × n, and a new poll  ──▶
//! ```
//!
//! An event is *handed over* once at least one other member has it.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use super::transmit::{MessageContent, OutgoingMessage};
use super::{Node, NodePhase};
use crate::base::time::Instant;
use crate::config::{Config, event_payload_max};
use crate::delivery::log::LogEntry;
use crate::delivery::polls::{DeliveryPolls, PendingPoll, PolledMember};
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::event::{EventId, Priority};
use crate::rumors::lifetime;
use crate::wire::extension::{Extension, HOLES_MAX, KIND_OWED, KIND_REPAIR, Owed, Receipt};
use crate::wire::{Encoder, Message};

/// The maximum number of windows into which the active origins divide the gossip store. Smaller windows would need too
/// many polls.
const WINDOWS_MAX: usize = 16;

/// Polling begins when 1 / `POLL_FRACTION` of the window is in use.
const POLL_FRACTION: usize = 4;

/// The maximum number of datagrams of events that one receipt triggers, to be divided among the active origins. This
/// many datagrams fit into a socket's default buffer.
const BURST_DATAGRAMS_MAX: usize = 48;

/// The number of polls without progress after which a member has to wait for the next gossip round. The last repair
/// before that uses short datagrams.
const POLLS_PER_ROUND_MAX: u8 = 4;

/// Events to resend to a member.
#[derive(Debug)]
pub(super) struct Repair {
    /// The ranges of event numbers that are still to be sent.
    holes: VecDeque<Range<u64>>,
    /// The number of datagrams that this repair may still use.
    datagrams_left: usize,
}

impl<A: Address> Node<A> {
    /// Returns the number of this node's events that some live member has not confirmed. Members are asked only under
    /// load and after [`flush`](Self::flush). Expired events do not count.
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
        self.peers_behind()
            .filter(move |(_, peer)| peer.is_out_of_contact(now, &self.config))
            .map(|(addr, _)| addr)
    }

    /// Returns the polled live members that have not reached the target, each with its polling state.
    fn peers_behind(&self) -> impl Iterator<Item = (A, &PolledMember)> + '_ {
        let behind = self
            .polls
            .peers
            .iter()
            .filter(|(_, peer)| peer.confirmed_end < self.polls.target);
        let rows = behind.map(|(&slot, peer)| (self.members.row(slot), peer));
        rows.filter(|(row, _)| row.state.is_live())
            .map(|(row, peer)| (row.addr, peer))
    }

    /// Returns the number of events and queries that this node still has to gossip.
    #[must_use]
    pub fn event_backlog(&self) -> usize {
        self.rumors.backlog_len()
    }

    /// Returns the number of windows that share the gossip store: one for this node and one for each other active
    /// origin.
    fn window_count(&self) -> usize {
        (self.ledgers.active_origins() + 1).min(WINDOWS_MAX)
    }

    /// Returns true if the window admits another event with a payload of `len` bytes.
    pub(super) fn window_has_room(&self, len: usize, priority: Priority) -> bool {
        self.log.has_room(len, priority, self.window_count(), &self.config)
    }

    /// Appends a new event of this node to the log, from which it can be resent.
    pub(super) fn log_event(&mut self, sequence: u64, entry: LogEntry) {
        let now = entry.started;
        // If the numbering has jumped, the log starts anew, and what the members confirmed no longer applies.
        if !self.log.push(sequence, entry) {
            self.polls = DeliveryPolls {
                evictions: self.polls.evictions,
                evicted_at: self.polls.evicted_at,
                ..DeliveryPolls::default()
            };
        }

        if self.members.peer_count() == 0 {
            self.advance_window(now);
        }
        self.log.trim(now, &self.config);
    }

    /// Decides in each gossip round whether gossip alone is enough, and polls the members if not.
    pub(super) fn on_repair_round(&mut self, now: Instant) {
        self.log.trim(now, &self.config);

        let evictions = self.counters.events_evicted;
        let has_evicted = self.polls.evictions != evictions;
        if has_evicted {
            self.polls.evictions = evictions;
            self.polls.evicted_at = Some(now);
        }

        let is_filling = !self
            .log
            .has_room(0, Priority::Low, self.window_count() * POLL_FRACTION, &self.config);
        // Only the event's age is needed, so `()` stands in for its origin.
        let oldest = self.log.get(now, (), self.polls.target.max(self.log.floor()));
        // The oldest event that no poll covers is overdue once it no longer counts as recent.
        let is_overdue = self.is_store_full(now)
            && oldest.is_some_and(|(rumor, _)| Duration::from_millis(rumor.age_ms.into()) >= self.config.recent_span());
        if is_filling || is_overdue || (has_evicted && !self.store_holds(now, self.polls.target)) {
            self.polls.target = self.log.end();
        }

        self.poll_members(now);
    }

    /// Returns true if an anti-entropy message should end after this number of datagrams of events.
    ///
    /// Full stores differ in what they have evicted, so further datagrams would mostly carry duplicates and overflow
    /// the receiver's buffer. The origins repair the rest.
    pub(super) fn has_synced_enough(&self, now: Instant, datagrams: usize) -> bool {
        datagrams >= BURST_DATAGRAMS_MAX && self.is_store_full(now)
    }

    /// Returns true if the gossip store has evicted an event within the last `event_lifetime`.
    fn is_store_full(&self, now: Instant) -> bool {
        self.polls
            .evicted_at
            .is_some_and(|at| now.since(at) < self.config.event_lifetime)
    }

    /// Returns true if the gossip store still holds all unexpired events of this node from the number `first` on.
    fn store_holds(&self, now: Instant, first: u64) -> bool {
        let origin = self.local();
        let numbers = first.max(self.log.floor())..self.log.end();
        numbers
            .filter_map(|number| self.log.get(now, origin, number))
            .all(|(rumor, _)| {
                self.rumors.is_kept(&EventId { origin, sequence: rumor.sequence })
                    || Duration::from_millis(rumor.age_ms.into()) >= lifetime(&rumor.attributes, &self.config)
            })
    }

    /// Handles a member's digest that equals this node's own. That member has all events of the gossip store, so this
    /// node's events count as handed over if the store still holds them.
    #[inline]
    pub(super) fn on_equal_digest(&mut self, now: Instant) {
        if self.events_not_handed_over() > 0 && self.store_holds(now, self.log.handed_over()) {
            self.log.hand_over(self.log.end());
        }
    }

    /// Polls the members that have not reached the target. The polls are limited to `answers_per_second_max`, the rate
    /// at which responses to a query may arrive.
    pub(super) fn poll_members(&mut self, now: Instant) {
        if self.polls.target <= self.log.floor() {
            self.polls.peers.clear();
            return;
        }

        self.advance_window(now);
        if self.is_rate_limited() {
            return;
        }

        let Self { config, polls, .. } = &*self;
        let per_round = (config.gossip_interval * config.answers_per_second_max).as_secs();
        let budget = per_round.min(config.outbox_max as u64 / 2).max(1) as usize;

        let is_due = |slot: &Slot| {
            polls
                .peers
                .get(slot)
                .is_none_or(|peer| peer.confirmed_end < polls.target && peer.is_due(now, config))
        };
        let in_turn = self
            .peer_slots(polls.cursor)
            .chain(self.peer_slots(0).take_while(|&slot| slot < polls.cursor));
        let due_slots: Vec<Slot> = in_turn.filter(is_due).take(budget).collect();

        for slot in due_slots {
            self.polls.cursor = slot + 1;
            self.send_poll(now, slot);
        }
    }

    /// Returns the slots of the other live members, from slot `first` on.
    fn peer_slots(&self, first: Slot) -> impl Iterator<Item = Slot> + '_ {
        let members = &self.members;
        members
            .slots_from(first)
            .filter(|&slot| slot != members.me() && members.row(slot).state.is_live())
    }

    /// Marks the events as confirmed that all members have, not counting the members that are out of contact. A node
    /// that is still joining confirms nothing until it knows its first member.
    fn advance_window(&mut self, now: Instant) {
        if self.phase == NodePhase::Alone && self.members.peer_count() == 0 && !self.seeds.is_empty() {
            return;
        }

        let mut confirmed = self.log.end();
        let mut behind = 0;
        for peer in self.peer_slots(0).map(|slot| self.polls.peers.get(&slot)) {
            if !peer.is_some_and(|peer| peer.is_out_of_contact(now, &self.config)) {
                let confirmed_end = peer.map_or(0, |peer| peer.confirmed_end);
                confirmed = confirmed.min(confirmed_end);
                behind += u32::from(confirmed_end < self.polls.target);
            }
        }
        self.polls.members_behind = behind;

        if self.members.peer_count() > 0 {
            // Confirmed events need no more gossip, and later events should not queue behind them.
            for number in self.log.confirmed()..confirmed.min(self.log.handed_over()) {
                self.rumors.stop_sending(&EventId {
                    origin: self.local(),
                    sequence: self.log.sequence(number),
                });
            }
        }
        self.log.confirm(confirmed);
    }

    /// Queues a poll for a member. If a poll is still pending, repeats it with the same token.
    fn send_poll(&mut self, now: Instant, slot: Slot) {
        let token = self.ping_token();
        let peer = self.polls.peers.entry(slot).or_default();
        let floor = self.log.floor();

        let repeated = peer.pending.filter(|pending| pending.end > floor);
        let new_poll = PendingPoll {
            token,
            end: self.polls.target,
            first_sent: now,
            last_sent: now,
        };
        peer.pending = Some(PendingPoll { last_sent: now, ..repeated.unwrap_or(new_poll) });
        peer.stalled_since.get_or_insert(now);
        peer.attempts = peer.attempts.wrapping_add(1);

        self.counters.event_polls += 1;
        let to = self.members.row(slot).addr;
        self.enqueue_request(now, to, repeated.is_some(), || MessageContent::Poll);
    }

    /// Returns a random sequence number for a `Ping` that is not a probe. The number is not 0, and lies below 2³¹,
    /// where the numbers of address validation begin.
    pub(super) fn ping_token(&mut self) -> u32 {
        1 + self.rng.below(u32::MAX >> 1)
    }

    /// Removes and returns the pending poll that a response with this token answers, together with the member's slot.
    fn take_pending_poll(&mut self, from: A, token: u32) -> Option<(Slot, PendingPoll)> {
        let slot = self.members.find(&from)?;
        let peer = self.polls.peers.get_mut(&slot)?;
        let pending = peer.pending.take_if(|pending| pending.token == token)?;
        Some((slot, pending))
    }

    /// Handles a member's `Receipt`: records what the member has, resends the events in its holes, and polls it again
    /// if it is still behind.
    pub(super) fn on_receipt(&mut self, now: Instant, from: A, receipt: Receipt) {
        let Receipt { token, uptime_ms, wants_owed, wants_polls, holes } = receipt;
        // A member that cannot pass an event on because of its length asks the origin to poll all members.
        if wants_polls {
            self.polls.target = self.log.end();
        }

        let uptime = Duration::from_millis(uptime_ms);
        // `Owed` tells the member the number of the first event since its own start. After a stall of this node, the
        // member's stated uptime may be outdated, so nothing is sent. The member will ask again.
        if wants_owed && self.detector.stall.input_delayed_since().is_none() {
            let first = self.log.first_since(now - uptime);
            let body = Owed { life: self.log.life(), first, uptime_ms }.to_bytes();
            self.enqueue(from, MessageContent::Extension { kind: KIND_OWED, body });
        }

        let Some((slot, PendingPoll { end, first_sent, .. })) = self.take_pending_poll(from, token) else {
            return;
        };
        // A newcomer gets events from before its own start only if no other member has them.
        let first = self
            .log
            .first_held_since(first_sent - uptime)
            .min(self.log.handed_over())
            .max(self.log.floor());
        // A receipt with `HOLES_MAX` holes may be truncated, so it says nothing about the events after its last hole.
        let covered_end = holes.get(HOLES_MAX - 1).map_or(end, |last| last.end.min(end));
        let holes = holes.into_iter().map(|hole| hole.start.max(first)..hole.end.min(end));
        let holes: VecDeque<Range<u64>> = holes.filter(|hole| !hole.is_empty()).collect();

        let confirmed_end = holes.front().map_or(covered_end, |hole| hole.start);
        let attempts = self.on_confirmed(now, slot, confirmed_end);
        let Some(attempts) =
            attempts.filter(|&attempts| attempts == 0 || !attempts.is_multiple_of(POLLS_PER_ROUND_MAX))
        else {
            return;
        };

        self.sends_short_datagrams |= attempts % POLLS_PER_ROUND_MAX == POLLS_PER_ROUND_MAX - 1;
        if !holes.is_empty() {
            // Each round without progress halves the burst, since the path may drop these events whenever they come.
            let datagrams = (BURST_DATAGRAMS_MAX / self.window_count())
                .unbounded_shr((attempts / POLLS_PER_ROUND_MAX).into())
                .max(1);
            self.enqueue(
                from,
                MessageContent::Repair(Box::new(Repair { holes, datagrams_left: datagrams })),
            );
        }
        self.send_poll(now, slot);
    }

    /// Ends the pending poll that an `Ack` responds to. A member sends an `Ack` instead of a receipt while it does not
    /// consider this node live.
    pub(super) fn on_poll_ack(&mut self, from: A, token: u32) {
        if !self.polls.peers.is_empty() {
            self.take_pending_poll(from, token);
        }
    }

    /// Records that a member needs no event below the number `confirmed_end`. Returns the number of polls since the
    /// member last made progress, or `None` if it has reached the target or is not being polled.
    fn on_confirmed(&mut self, now: Instant, slot: Slot, confirmed_end: u64) -> Option<u8> {
        let peer = self.polls.peers.get_mut(&slot)?;
        if confirmed_end > peer.confirmed_end.max(self.log.floor()) {
            peer.confirmed_end = confirmed_end;
            peer.stalled_since = None;
            peer.attempts = 0;
            self.log.hand_over(confirmed_end);
        }

        if peer.confirmed_end < self.polls.target {
            return Some(peer.attempts);
        }

        self.polls.members_behind = self.polls.members_behind.saturating_sub(1);
        if self.polls.members_behind == 0 {
            self.advance_window(now);
        }
        None
    }

    /// Returns the wire item that states the oldest event in the log, from which a member learns which events it can no
    /// longer get.
    pub(super) const fn progress_item(&self) -> Extension<'static> {
        Extension::Progress { life: self.log.life(), floor: self.log.floor() }
    }

    /// Writes the pending poll for `to` into `buffer`, and returns the length of the datagram.
    pub(super) fn encode_poll(&mut self, now: Instant, buffer: &mut [u8], to: A) -> Option<usize> {
        let state = self.members.find(&to).and_then(|slot| {
            let peer = self.polls.peers.get(&slot)?;
            Some((peer.confirmed_end.max(self.log.floor()), peer.pending?))
        });
        let Some((first, PendingPoll { token, end, .. })) = state else {
            // The poll ended while it waited in the outbox, so plain gossip is sent instead.
            return self.encode(
                now,
                buffer,
                to,
                MessageContent::Plain(Message::Gossip { answer: false }),
            );
        };

        let mut encoder = self.encoder(buffer, &Message::Ping { seq: token })?;
        // If this node considers the receiver suspect or gone, the datagram says so, and the receiver can refute it.
        self.push_about_receiver(&mut encoder, to);
        encoder.push_extension(&self.progress_item());
        encoder.push_extension(&Extension::Poll { first, end });
        Some(encoder.finish())
    }

    /// Returns the maximum length of the next datagram of a repair that goes through a helper.
    ///
    /// The helper's `datagram_max` may still be the default, so the full `len` is used only if the next event needs
    /// more than the default.
    pub(super) fn relayed_len(&self, now: Instant, repair: &Repair, len: usize) -> usize {
        let default = Config::lan();
        let next_hole = repair.holes.iter().find(|hole| hole.end > self.log.floor());
        let event = next_hole.and_then(|hole| self.log.get(now, self.local(), hole.start.max(self.log.floor())));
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
        let initial_room = encoder.room();

        while let Some(hole) = repair.holes.front_mut() {
            hole.start = self.push_logged_events(now, &mut encoder, hole.clone());
            if !hole.is_empty() {
                break;
            }
            repair.holes.pop_front();
        }

        repair.datagrams_left -= 1;
        if repair.datagrams_left > 0 && !repair.holes.is_empty() && encoder.room() < initial_room {
            self.outbox.push_front(OutgoingMessage {
                to,
                content: MessageContent::Repair(repair),
                is_short: self.sends_short_datagrams,
            });
        }
        Some(encoder.finish())
    }

    /// Adds the events with these numbers from the log to a datagram. Returns the first number that did not fit, or the
    /// end of the range if all did.
    fn push_logged_events(&mut self, now: Instant, encoder: &mut Encoder<'_>, numbers: Range<u64>) -> u64 {
        for number in numbers.start.max(self.log.floor())..numbers.end {
            let event = self.log.get(now, self.local(), number);
            let was_pushed = event.is_some_and(|event| encoder.push_rumor(event));
            if !was_pushed {
                return number;
            }
            self.counters.events_resent += 1;
        }
        numbers.end
    }
}
