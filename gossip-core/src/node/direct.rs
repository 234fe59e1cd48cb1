//! Sends direct queries, which go to a few named members (the *addressees*) in an `Ask` message instead of spreading by
//! gossip. The query is repeated to each addressee until that member confirms its receipt.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use super::Node;
use super::timers::Timer;
use super::transmit::MessageContent;
use crate::base::time::Instant;
use crate::delivery::log::LogEntry;
use crate::detection::measures_round_trips;
use crate::members::Slot;
use crate::model::address::Address;
use crate::queries::timing::{Transmissions, doubled};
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
    attempts: u8,
}

impl<A> PendingDirectQuery<A> {
    const fn transmissions(&self) -> Transmissions {
        Transmissions {
            first_at: self.query.entry.started,
            count: self.attempts,
        }
    }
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

        let needs_helper = if self.times_confirmations() {
            pending.transmissions().suggest_broken_link(now, &self.config)
        } else {
            pending.attempts > 0
        };

        let mut retry_delay = None;
        for &to in &pending.members {
            self.enqueue_request(now, to, needs_helper, || {
                MessageContent::Ask(Box::new(pending.query.clone()))
            });
            retry_delay = retry_delay.max(Some(self.response_timeout(&to)));
        }

        if let Some(retry_delay) = retry_delay {
            let retry_delay = doubled(retry_delay, pending.attempts).min(self.config.probe_timeout);
            self.timers.set(Timer::DirectQuery(sequence), now + retry_delay);
            self.direct_queries.insert(
                sequence,
                PendingDirectQuery {
                    attempts: pending.attempts.saturating_add(1),
                    ..pending
                },
            );
        }
    }

    /// Returns true if direct queries and their responses are repeated after the time that confirmations have taken.
    pub(super) fn times_confirmations(&self) -> bool {
        measures_round_trips(&self.config)
    }

    /// Returns the time after which a member's confirmation of a direct message is overdue. It is `probe_timeout` if
    /// nothing was measured.
    #[doc(hidden)]
    #[must_use]
    pub fn response_timeout(&self, member: &A) -> Duration {
        let Some(slot) = self.members.find(member) else {
            return self.config.probe_timeout;
        };

        let probes = &self.detector.round_trips;
        if self.times_confirmations() {
            return self.queries.confirmation_times.timeout(slot, probes, &self.config);
        }
        probes
            .retransmission_timeout(slot, self.config.retransmission_min())
            .unwrap_or(self.config.probe_timeout)
    }

    /// Measures how long a member has taken to confirm a query of this node, if the query is a direct one.
    pub(super) fn on_direct_query_confirmed(&mut self, now: Instant, sequence: u64, member: Slot) {
        if let Some(pending) = self
            .direct_queries
            .get(&sequence)
            .filter(|_| self.times_confirmations())
        {
            self.queries
                .confirmation_times
                .on_confirmed(now, member, pending.transmissions());
        }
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
