//! Sends direct queries, which go to a few named members (the *addressees*) in an `Ask` message instead of spreading by
//! gossip. The query is repeated to each addressee until that member confirms its receipt.
//!
//! A member of release 0.1.2 or earlier treats such a query as gossip. So it responds as well, but also spreads the
//! query.
//!
//! A *rumor* is the form in which an event or query is sent, and a *stamp* is a number that the application attached.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use super::Node;
use super::timers::Timer;
use super::transmit::MessageContent;
use crate::base::time::Instant;
use crate::delivery::log::LogEntry;
use crate::model::address::Address;
use crate::wire::extension::KIND_ASK;
use crate::wire::{Message, Rumor};

/// The maximum number of members to which a query can be sent directly.
pub const ADDRESSEES_MAX: usize = 16;

/// The contents of a direct query.
#[derive(Debug, Clone)]
pub(super) struct DirectQuery {
    pub(super) sequence: u64,
    pub(super) entry: LogEntry,
}

/// A direct query that some of its addressees have not confirmed.
#[derive(Debug)]
pub(super) struct PendingDirectQuery<A> {
    query: DirectQuery,
    /// The addressees that had not confirmed the query when it was last sent.
    members: Vec<A>,
    /// The number of times that the query has been sent.
    attempts: u32,
}

impl<A: Address> Node<A> {
    pub(super) fn start_direct_query(&mut self, now: Instant, query: DirectQuery, members: Vec<A>) {
        let sequence = query.sequence;
        self.direct_queries
            .insert(sequence, PendingDirectQuery { query, members, attempts: 0 });
        self.on_direct_query_timeout(now, sequence);
    }

    /// Sends a direct query to the live addressees that have not confirmed it, and schedules the next repetition with
    /// exponential backoff. Drops the query's state if no such addressee is left.
    pub(super) fn on_direct_query_timeout(&mut self, now: Instant, sequence: u64) {
        let Some(mut pending) = self.direct_queries.remove(&sequence) else {
            return;
        };
        pending.members.retain(|to| {
            self.live_peer(to)
                .is_some_and(|slot| self.queries.awaits_receipt(now, sequence, slot))
        });

        let mut retry_delay = None;
        for &to in &pending.members {
            let is_repeated = pending.attempts > 0;
            self.enqueue_request(now, to, is_repeated, || {
                MessageContent::Ask(Box::new(pending.query.clone()))
            });
            retry_delay = retry_delay.max(Some(self.response_timeout(&to)));
        }

        if let Some(retry_delay) = retry_delay {
            let retry_delay = retry_delay
                .saturating_mul(1 << pending.attempts.min(16))
                .min(self.config.probe_timeout);
            self.timers.set(Timer::DirectQuery(sequence), now + retry_delay);
            self.direct_queries.insert(
                sequence,
                PendingDirectQuery { attempts: pending.attempts + 1, ..pending },
            );
        }
    }

    /// Returns the retransmission timeout measured for a member, or `probe_timeout` if there is no measurement.
    fn response_timeout(&self, member: &A) -> Duration {
        let margin_min = self.config.retransmission_min();
        let slot = self.members.find(member);
        let measured = slot.and_then(|slot| self.detector.round_trips.retransmission_timeout(slot, margin_min));
        measured.unwrap_or(self.config.probe_timeout)
    }

    /// Stops repeating a direct query that has ended.
    pub(super) fn stop_direct_query(&mut self, sequence: u64) {
        if self.direct_queries.remove(&sequence).is_some() {
            self.timers.clear(Timer::DirectQuery(sequence));
        }
    }

    /// Encodes an `Ask` datagram. Returns its length, or `None` if it does not fit into `buffer`.
    pub(super) fn encode_ask(
        &self,
        now: Instant,
        buffer: &mut [u8],
        DirectQuery { sequence, entry }: &DirectQuery,
    ) -> Option<usize> {
        let mut encoder = self.encoder(buffer, &Message::Extension { kind: KIND_ASK, body: &[] })?;
        let age_ms = u32::try_from(now.since(entry.started).as_millis()).unwrap_or(u32::MAX);
        let rumor = Rumor {
            origin: self.local(),
            sequence: *sequence,
            age_ms,
            hops: 1,
            attributes: entry.attributes,
            payload: &entry.payload,
        };
        encoder.push_rumor((rumor, entry.stamp)).then(|| encoder.finish())
    }
}
