//! Starts the events that this node's application publishes, and sends its messages to single members. Queries share
//! the checks and the numbering.

use core::time::Duration;

use bytes::Bytes;

use super::Node;
use super::transmit::MessageContent;
use crate::api::CommandError;
use crate::base::time::Instant;
use crate::config::event_payload_max;
use crate::delivery::log::LogEntry;
use crate::model::address::Address;
use crate::model::event::{EventId, EventOptions, Priority};
use crate::rumors::EvictionCounts;
use crate::wire::{RumorAttributes, RumorKind};

impl<A: Address> Node<A> {
    /// Validates and starts an event, and returns its identity. Refuses it if too many earlier events of this node are
    /// unconfirmed.
    pub(super) fn start_event(
        &mut self,
        now: Instant,
        payload: Bytes,
        options: &EventOptions,
    ) -> Result<EventId<A>, CommandError> {
        if let Some(lifetime) = options.lifetime {
            self.check_lifetime(lifetime)?;
        }
        self.check_room(&payload, options.priority)?;

        if !self.window_has_room(payload.len(), options.priority) {
            self.counters.events_refused += 1;
            // The members are polled until they have confirmed all events in this node's log, which frees the window.
            self.polls.target = self.log.end();
            return Err(CommandError::NoRoom);
        }

        let lifetime = options
            .lifetime
            .filter(|&lifetime| lifetime < self.config.event_lifetime);
        let lifetime_ms = lifetime.map(|lifetime| u32::try_from(lifetime.as_millis()).unwrap_or(u32::MAX));

        let id = self.next_id(RumorKind::Event);
        self.counters.events_started += 1;
        let attributes = RumorAttributes {
            priority: options.priority,
            lifetime_ms,
            kind: RumorKind::Event,
        };
        self.log_event(
            id.sequence,
            LogEntry {
                started: now,
                attributes,
                stamp: self.next_stamp,
                payload: payload.clone(),
            },
        );
        self.start_rumor(now, id, attributes, payload);
        Ok(id)
    }

    pub(super) fn check_lifetime(&self, lifetime: Duration) -> Result<(), CommandError> {
        let max = self.config.event_lifetime;
        if lifetime < Duration::from_millis(1) || lifetime > max {
            return Err(CommandError::Lifetime { max });
        }
        Ok(())
    }

    /// Checks that the payload fits into a datagram, and that events of higher priority leave room for it in the store.
    pub(super) fn check_room(&self, payload: &[u8], priority: Priority) -> Result<(), CommandError> {
        self.check_payload(payload)?;
        if !self.rumors.has_room(payload.len(), priority, &self.config) {
            return Err(CommandError::NoRoom);
        }
        Ok(())
    }

    /// Adds a new event or query of this node to the gossip store, and forwards it if the strategy says so.
    pub(super) fn start_rumor(&mut self, now: Instant, id: EventId<A>, attributes: RumorAttributes, payload: Bytes) {
        let evicted = self.rumors.start(now, id, attributes, payload, &self.config);
        self.rumors.set_stamp(&id, self.next_stamp);
        self.count_evicted(evicted);
        let received_from = None;
        let hops = 0;
        self.forward_events(now, received_from, hops);
    }

    /// Returns the identity of the next event or query.
    pub(super) fn next_id(&mut self, kind: RumorKind) -> EventId<A> {
        let origin = self.local();
        let next = if kind == RumorKind::Event {
            &mut self.next_event_sequence
        } else {
            &mut self.next_query_sequence
        };

        loop {
            let id = EventId { origin, sequence: *next };
            if self.rumors.is_old(&id) {
                // Other members would refuse this number as old. So the numbering continues with the next life number
                // in the upper half.
                *next = (*next | u64::from(u32::MAX)).wrapping_add(1);
                continue;
            }

            *next = next.wrapping_add(1);
            if !self.rumors.remembers(&id) {
                return id;
            }
        }
    }

    /// Advances this node's sequence numbers past an event that was received with this node as its origin. Such an
    /// event is from an earlier life, or forged. Other members would mistake a new event with the same or a lower
    /// number for an old one.
    pub(super) fn skip_event_numbers(&mut self, received: &EventId<A>) {
        if received.origin != self.local() {
            return;
        }

        for next in [&mut self.next_event_sequence, &mut self.next_query_sequence] {
            if received.sequence >> 32 == *next >> 32 && received.sequence >= *next {
                *next = received.sequence.wrapping_add(1);
            }
        }
    }

    /// Sends a message to the application or the driver of a member. `content` wraps the payload in the right kind of
    /// message.
    pub(super) fn send_payload(
        &mut self,
        to: A,
        payload: Bytes,
        content: fn(Bytes) -> MessageContent<A>,
    ) -> Result<(), CommandError> {
        let to = self.check_receiver(to, &payload)?;
        self.enqueue(to, content(payload));
        Ok(())
    }

    /// Sends the driver of a member a service message that expects a response. `is_repeated` marks a repetition, of
    /// which a copy also goes through a third member.
    pub(super) fn send_service_request(
        &mut self,
        now: Instant,
        to: A,
        payload: &Bytes,
        is_repeated: bool,
    ) -> Result<(), CommandError> {
        let to = self.check_receiver(to, payload)?;
        self.enqueue_request(now, to, is_repeated, || MessageContent::Service(payload.clone()));
        Ok(())
    }

    /// Checks that the payload fits, that `to` is another live member, and that the outbox has room. Returns the
    /// canonical form of `to`.
    fn check_receiver(&self, to: A, payload: &[u8]) -> Result<A, CommandError> {
        self.check_payload(payload)?;
        let to = to.canonical();
        self.live_peer(&to).ok_or(CommandError::NotAMember)?;
        if self.outbox.len() >= self.config.outbox_max {
            Err(CommandError::Busy)
        } else {
            Ok(to)
        }
    }

    pub(super) fn check_payload(&self, payload: &[u8]) -> Result<(), CommandError> {
        let max = event_payload_max::<A>(&self.config);
        if payload.len() > max {
            Err(CommandError::PayloadTooLong { len: payload.len(), max })
        } else {
            Ok(())
        }
    }

    pub(super) fn count_evicted(&mut self, evicted: EvictionCounts) {
        self.counters.events_evicted += evicted.events;
        self.counters.event_ids_evicted += evicted.ids;
    }
}
