//! The receiver's part of the delivery guarantee: each event is delivered once, or reported as missed.
//!
//! A node is *owed* the events that were started during its own life.

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;

use super::Node;
use super::transmit::MessageContent;
use crate::api::Event;
use crate::base::time::Instant;
use crate::config::event_payload_max;
use crate::delivery::ledger::{EventStream, Ledger};
use crate::delivery::{QUERY_BIT, split_sequence};
use crate::model::address::Address;
use crate::model::event::{EventId, Via};
use crate::rumors::{ReceiveOutcome, lifetime};
use crate::wire::extension::{HOLES_MAX, KIND_RECEIPT, Owed, Receipt};
use crate::wire::{Rumor, RumorKind, StampedRumor};

/// The circumstances in which a rumor arrived.
#[derive(Debug, Clone, Copy)]
pub(super) struct RumorArrival<A> {
    pub(super) from: A,
    pub(super) via: Via,
    /// True if the rumor came in a `Repair`, in which an origin resends events that this node reported as lacking.
    pub(super) is_repair: bool,
    /// True if the rumor came in an `Ask`: a query that is sent directly to a few members instead of being gossiped.
    pub(super) is_direct: bool,
}

impl<A: Address> Node<A> {
    /// Handles a received event or query, and delivers it if it is new. Returns true if it is new and was added to the
    /// store, so that it can be forwarded.
    pub(super) fn on_rumor(
        &mut self,
        now: Instant,
        arrival: RumorArrival<A>,
        (rumor, stamp): StampedRumor<'_, A>,
    ) -> bool {
        let is_too_long = rumor.payload.len() > event_payload_max::<A>(&self.config);
        let is_event = rumor.attributes.kind == RumorKind::Event;
        let delayed_since = self.detector.stall.input_delayed_since();

        // A rumor that this node cannot or must not pass on is only noted, not stored.
        let (received, evicted) = if is_too_long || (arrival.is_direct && !is_event) {
            self.rumors.receive_identity(now, &rumor, delayed_since, &self.config)
        } else {
            self.rumors.receive(now, &rumor, delayed_since, &self.config)
        };
        self.count_evicted(evicted);

        let is_repair = arrival.is_repair && arrival.from == rumor.origin;
        match received {
            ReceiveOutcome::New { payload, kept } => {
                let id = EventId { origin: rumor.origin, sequence: rumor.sequence };
                // If the rumor names this node as its origin, this node's own numbers must continue beyond it.
                self.skip_event_numbers(&id);
                self.rumors.set_stamp(&id, stamp);

                if is_repair {
                    self.rumors.stop_sending(&id);
                }
                if is_too_long && !arrival.is_direct {
                    self.on_oversized_rumor(now, rumor.origin, is_event && !is_repair);
                }

                if self.record_in_ledger(now, &rumor) {
                    self.deliver(now, arrival, (rumor, stamp), payload);
                }
                return kept;
            }

            ReceiveOutcome::Duplicate => {
                self.counters.events_duplicate += 1;
                // A repair of a known event means that the ledger lacks it, because an earlier life of this node
                // delivered it.
                if is_repair {
                    self.record_in_ledger(now, &rumor);
                }
            }

            ReceiveOutcome::Expired | ReceiveOutcome::TooLong if is_repair && self.accept_from_repair(now, &rumor) => {
                self.deliver(now, arrival, (rumor, stamp), Bytes::copy_from_slice(rumor.payload));
            }

            ReceiveOutcome::Expired => self.counters.events_expired += 1,
            ReceiveOutcome::TooLong => self.counters.events_too_long += 1,
        }
        false
    }

    /// Handles a new rumor that is too long for this node's datagrams, so that this node cannot pass it on. If
    /// `asks_origin` is true, asks the origin to resend it to all members that lack it.
    fn on_oversized_rumor(&mut self, now: Instant, origin: A, asks_origin: bool) {
        self.counters.events_too_long += 1;
        if asks_origin && self.live_peer(&origin).is_some() {
            let uptime_ms = self.ledgers.uptime(now).as_millis() as u64;
            // The token 0 says that this receipt answers no poll. `wants_polls` asks the origin to poll all members for
            // their holes.
            let receipt = Receipt {
                token: 0,
                uptime_ms,
                wants_owed: false,
                wants_polls: true,
                holes: Vec::new(),
            };
            // A repeated request would also be sent through a helper.
            let is_repeated = false;
            self.enqueue_request(now, origin, is_repeated, || MessageContent::Extension {
                kind: KIND_RECEIPT,
                body: receipt.to_bytes(),
            });
        }
    }

    /// Records an event in its ledger. Returns false if it was delivered or reported as missed before. Returns true for
    /// a rumor that no ledger tracks, such as a query.
    fn record_in_ledger(&mut self, now: Instant, rumor: &Rumor<'_, A>) -> bool {
        if rumor.sequence & QUERY_BIT != 0 || rumor.origin == self.local() {
            return true;
        }

        let (life, number) = split_sequence(rumor.sequence);
        // The event is young if it started during this node's life. Ages do not include the time in transit, so one
        // probe interval is added as a margin.
        let is_young = self.age_upper_bound(now, rumor) + self.config.probe_interval < self.ledgers.uptime(now);
        self.with_ledger(now, (rumor.origin, life), |ledger| ledger.receive(number, is_young))
            .unwrap_or(true)
    }

    /// Returns true if a resent event is to be delivered although the store refused it. The store refuses every event
    /// that it may have seen and forgotten, but the ledger knows exactly which events were delivered.
    fn accept_from_repair(&mut self, now: Instant, rumor: &Rumor<'_, A>) -> bool {
        let (life, number) = split_sequence(rumor.sequence);
        let is_expired = self.age_upper_bound(now, rumor) >= lifetime(&rumor.attributes, &self.config);

        let decide = |ledger: &mut Ledger| match ledger.first_owed() {
            Some(first) if number >= first && !is_expired => {
                // The origin has stated the first owed event, so this event's age is not needed to estimate it.
                let is_young = false;
                ledger.receive(number, is_young)
            }
            Some(_) => {
                ledger.give_up(number..number + 1);
                false
            }
            None => false,
        };

        rumor.attributes.kind == RumorKind::Event && self.with_ledger(now, (rumor.origin, life), decide) == Some(true)
    }

    /// Returns the stated age of a rumor, plus the time for which it may have waited unread while this node was
    /// stalled.
    fn age_upper_bound(&self, now: Instant, rumor: &Rumor<'_, A>) -> Duration {
        Duration::from_millis(rumor.age_ms.into()) + now.since(self.detector.stall.input_delayed_since().unwrap_or(now))
    }

    /// Queues an event or query for the application, preceded by its stamp if it has one.
    fn deliver(&mut self, now: Instant, arrival: RumorArrival<A>, (rumor, stamp): StampedRumor<'_, A>, payload: Bytes) {
        self.counters.events_received += 1;

        let id = EventId { origin: rumor.origin, sequence: rumor.sequence };
        let hops = rumor.hops;
        let RumorArrival { from, via, .. } = arrival;
        let event = match rumor.attributes.kind {
            RumorKind::Event => Event::UserEvent { id, payload, hops, from, via },
            RumorKind::Query { receipts } => {
                let age = Duration::from_millis(u64::from(rumor.age_ms));
                let respond_within = lifetime(&rumor.attributes, &self.config).saturating_sub(age);
                if !self.on_query(now, id, (receipts, arrival.is_direct), respond_within) {
                    return;
                }
                Event::Query { id, payload, hops, from, via, respond_within }
            }
        };

        if stamp != 0 {
            self.events.push_back(Event::Stamp { id, stamp });
        }
        self.events.push_back(event);
    }

    /// Handles an origin's statement of its `floor`, the number below which it no longer holds events. If the origin
    /// also polls, `poll` has the token to echo and the event numbers that it asks about.
    ///
    /// Replies with a `Receipt`, which lists the holes among those numbers, if this node was polled, or if it needs to
    /// learn the first event that it is owed.
    pub(super) fn on_progress(
        &mut self,
        now: Instant,
        stream: EventStream<A>,
        floor: u64,
        poll: Option<(u32, Range<u64>)>,
    ) {
        let (token, polled_range) = poll.unwrap_or_default();
        let update_ledger = |ledger: &mut Ledger| {
            ledger.set_floor(floor);
            let wants_owed =
                ledger.first_owed().is_none() && ledger.holes(0..floor.max(polled_range.end)).next().is_some();
            (
                wants_owed,
                ledger.holes(polled_range).take(HOLES_MAX).collect::<Vec<_>>(),
            )
        };
        let Some((wants_owed, holes)) = self.with_ledger(now, stream, update_ledger) else {
            return;
        };

        if token != 0 || wants_owed {
            let uptime_ms = self.ledgers.uptime(now).as_millis() as u64;
            let body = Receipt {
                token,
                uptime_ms,
                wants_owed,
                wants_polls: false,
                holes,
            }
            .to_bytes();
            let (origin, _life) = stream;
            self.enqueue(origin, MessageContent::Extension { kind: KIND_RECEIPT, body });
        }
    }

    /// Handles an origin's statement of the first event that it started during this node's life.
    pub(super) fn on_owed(&mut self, now: Instant, origin: A, owed: Owed) {
        // The message echoes the uptime that this node reported. A longer uptime than the present one comes from an
        // earlier life of this node.
        if Duration::from_millis(owed.uptime_ms) <= self.ledgers.uptime(now) {
            self.with_ledger(now, (origin, owed.life), |ledger| ledger.set_first_owed(owed.first));
        }
    }

    /// Reports the missing events that have expired, and drops unused ledgers.
    pub(super) fn sweep_ledgers(&mut self, now: Instant) {
        let known = |origin: &A| self.members.find(origin).is_some() || self.former_members.get(origin).is_some();
        for (origin, count) in self.ledgers.sweep(now, &self.config, known) {
            self.report_missed(origin, count);
        }
    }

    /// Applies `change` to a ledger, and reports any events that turn out to be missed. Returns `None` if there is no
    /// room for another ledger.
    fn with_ledger<R>(
        &mut self,
        now: Instant,
        stream: EventStream<A>,
        change: impl FnOnce(&mut Ledger) -> R,
    ) -> Option<R> {
        let Some((result, missed)) = self.ledgers.update(now, stream, &self.config, change) else {
            self.counters.event_origins_refused += 1;
            return None;
        };

        let (origin, _life) = stream;
        self.report_missed(origin, missed);
        Some(result)
    }

    fn report_missed(&mut self, origin: A, count: u64) {
        if count > 0 {
            self.counters.events_missed = self.counters.events_missed.saturating_add(count);
            self.events.push_back(Event::EventsMissed { origin, count });
        }
    }
}
