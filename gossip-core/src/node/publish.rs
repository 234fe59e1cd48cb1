//! Events and messages that the application of this node sends.

use core::time::Duration;

use bytes::Bytes;

use super::Node;
use super::transmit::Content;
use crate::api::CommandError;
use crate::base::time::Instant;
use crate::config::event_payload_max;
use crate::delivery::log::Entry;
use crate::model::address::Address;
use crate::model::event::{EventId, EventOptions, Priority};
use crate::rumors::Evicted;
use crate::wire::{RumorAttributes, RumorKind};

impl<A: Address> Node<A> {
    pub(super) fn start_event(
        &mut self,
        now: Instant,
        payload: Bytes,
        options: &EventOptions,
    ) -> Result<EventId<A>, CommandError> {
        options.lifetime.map_or(Ok(()), |lifetime| self.check_lifetime(lifetime))?;
        self.check_room(&payload, options.priority)?;
        if !self.has_window(payload.len(), options.priority) {
            self.counters.events_refused += 1;
            self.polls.target = self.log.end();
            return Err(CommandError::NoRoom);
        }
        let lifetime = options.lifetime.filter(|&lifetime| lifetime < self.config.event_lifetime);
        let lifetime_ms = lifetime.map(|lifetime| u32::try_from(lifetime.as_millis()).unwrap_or(u32::MAX));
        let id = self.next_id(RumorKind::Event);
        self.counters.events_started += 1;
        let attributes = RumorAttributes { priority: options.priority, lifetime_ms, kind: RumorKind::Event };
        self.log_event(id.sequence, Entry { started: now, attributes, stamp: self.stamp, payload: payload.clone() });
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

    /// Checks that the payload fits into a datagram and finds room among events of higher priority.
    pub(super) fn check_room(&self, payload: &[u8], priority: Priority) -> Result<(), CommandError> {
        self.check_payload(payload)?;
        if !self.rumors.has_room(payload.len(), priority, &self.config) {
            return Err(CommandError::NoRoom);
        }
        Ok(())
    }

    pub(super) fn start_rumor(&mut self, now: Instant, id: EventId<A>, attributes: RumorAttributes, payload: Bytes) {
        let evicted = self.rumors.start(now, id, attributes, payload, &self.config);
        self.rumors.stamp(&id, self.stamp);
        self.count_evicted(evicted);
        self.forward(now, None);
    }

    /// Returns the identity of the next event or query.
    pub(super) fn next_id(&mut self, kind: RumorKind) -> EventId<A> {
        let origin = self.local();
        let is_apart = kind != RumorKind::Event && self.has_extensions();
        let next = if is_apart { &mut self.next_query } else { &mut self.next_sequence };
        loop {
            let id = EventId { origin, sequence: *next };
            if self.rumors.is_old(&id) {
                // Others would refuse it. This takes another number of the life.
                *next = (*next | u64::from(u32::MAX)).wrapping_add(1);
                continue;
            }
            *next = next.wrapping_add(1);
            if !self.rumors.remembers(&id) {
                return id;
            }
        }
    }

    /// Skips numbers that were received under this node's name, from a former life or forged: others would take a new event with such a
    /// number, or a lower one, for an old one.
    pub(super) fn skip_event_numbers(&mut self, received: &EventId<A>) {
        if received.origin != self.local() {
            return;
        }
        for next in [&mut self.next_sequence, &mut self.next_query] {
            if received.sequence >> 32 == *next >> 32 && received.sequence >= *next {
                *next = received.sequence.wrapping_add(1);
            }
        }
    }

    /// Sends a message to the application or the driver of a member.
    pub(super) fn send_payload(
        &mut self,
        to: A,
        payload: Bytes,
        content: fn(Bytes) -> Content<A>,
    ) -> Result<(), CommandError> {
        let to = self.check_receiver(to, &payload)?;
        self.enqueue(to, content(payload));
        Ok(())
    }

    /// Sends a call to the driver of a member.
    pub(super) fn send_call(&mut self, now: Instant, to: A, payload: &Bytes, again: bool) -> Result<(), CommandError> {
        let to = self.check_receiver(to, payload)?;
        self.enqueue_request(now, to, again, || Content::Service(payload.clone()));
        Ok(())
    }

    /// Returns the canonical address, if the payload can be sent to it now.
    fn check_receiver(&self, to: A, payload: &[u8]) -> Result<A, CommandError> {
        self.check_payload(payload)?;
        let to = to.canonical();
        self.live_peer(&to).ok_or(CommandError::NotAMember)?;
        if self.outbox.len() >= self.config.outbox_max { Err(CommandError::Busy) } else { Ok(to) }
    }

    pub(super) fn check_payload(&self, payload: &[u8]) -> Result<(), CommandError> {
        let max = event_payload_max::<A>(&self.config);
        if payload.len() > max { Err(CommandError::PayloadTooLong { len: payload.len(), max }) } else { Ok(()) }
    }

    pub(super) fn count_evicted(&mut self, evicted: Evicted) {
        self.counters.events_evicted += evicted.events;
        self.counters.event_ids_evicted += evicted.ids;
    }
}
