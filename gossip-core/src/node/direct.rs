//! Queries that go to few members, and not by gossip. Each is repeated until the member confirms its receipt.
//!
//! A member of an earlier release takes such a query for gossip, so it responds as well, and spreads the query.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use super::Node;
use super::timers::Timer;
use super::transmit::Content;
use crate::base::time::Instant;
use crate::delivery::log::Entry;
use crate::model::address::Address;
use crate::wire::extension::KIND_ASK;
use crate::wire::{Message, Rumor};

/// Most members to which a query can go directly.
pub const ADDRESSEES_MAX: usize = 16;

/// A query, as it is sent.
#[derive(Debug, Clone)]
pub(super) struct Ask {
    pub(super) sequence: u64,
    pub(super) entry: Entry,
}

/// A query that some of its addressees have not confirmed.
#[derive(Debug)]
pub(super) struct Asking<A> {
    ask: Ask,
    members: Vec<A>,
    attempts: u32,
}

impl<A: Address> Node<A> {
    pub(super) fn ask_directly(&mut self, now: Instant, ask: Ask, members: Vec<A>) {
        let sequence = ask.sequence;
        self.asking.insert(sequence, Asking { ask, members, attempts: 0 });
        self.on_ask_timeout(now, sequence);
    }

    pub(super) fn on_ask_timeout(&mut self, now: Instant, sequence: u64) {
        let Some(mut asking) = self.asking.remove(&sequence) else { return };
        asking.members.retain(|to| self.live_peer(to).is_some_and(|slot| self.queries.awaits(now, sequence, slot)));
        let mut pause = None;
        for &to in &asking.members {
            self.enqueue_request(now, to, asking.attempts > 0, || Content::Ask(Box::new(asking.ask.clone())));
            pause = pause.max(Some(self.response_timeout(&to)));
        }
        if let Some(pause) = pause {
            let pause = pause.saturating_mul(1 << asking.attempts.min(16)).min(self.config.probe_timeout);
            self.timers.set(Timer::Ask(sequence), now + pause);
            self.asking.insert(sequence, Asking { attempts: asking.attempts + 1, ..asking });
        }
    }

    fn response_timeout(&self, member: &A) -> Duration {
        let least = self.config.retransmission_min();
        let slot = self.members.find(member);
        let measured = slot.and_then(|slot| self.detector.round_trips.retransmission_timeout(slot, least));
        measured.unwrap_or(self.config.probe_timeout)
    }

    /// Frees what a query that has ended needed.
    pub(super) fn stop_asking(&mut self, sequence: u64) {
        if self.asking.remove(&sequence).is_some() {
            self.timers.clear(Timer::Ask(sequence));
        }
    }

    pub(super) fn encode_ask(&self, now: Instant, buffer: &mut [u8], Ask { sequence, entry }: &Ask) -> Option<usize> {
        let mut encoder = self.encoder(buffer, &Message::Extension { kind: KIND_ASK, body: &[] })?;
        let age_ms = u32::try_from(now.since(entry.started).as_millis()).unwrap_or(u32::MAX);
        let (origin, attributes) = (self.local(), entry.attributes);
        let rumor = Rumor { origin, sequence: *sequence, age_ms, hops: 1, attributes, payload: &entry.payload };
        encoder.push_rumor((rumor, entry.stamp)).then(|| encoder.finish())
    }
}
