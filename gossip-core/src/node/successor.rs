//! Repetition of forwarded events to the successor on the ring, until it confirms them.
//!
//! Under loss, forwarding misses a few nodes. Each of them has a predecessor, so it need not wait for a probe. The
//! first repetition comes when the event has spread, and does not compete with it. It is a `Ping`, which members of
//! all releases acknowledge.

use alloc::vec::Vec;
use core::ops::Range;

use super::timers::Timer;
use super::transmit::Content;
use super::{Node, Phase};
use crate::base::time::Instant;
use crate::detection::probe::SEQUENCES;
use crate::model::address::Address;
use crate::wire::{Encoder, Message};

/// Most repetitions of an event, and the number of those after which the pause begins to double.
const PINGS_MAX: usize = 8;
const STEADY_PINGS: usize = 4;

/// Numbers of these pings. They follow those of probes for other members.
const NUMBERS: Range<u32> = 2 * SEQUENCES..3 * SEQUENCES;

/// Returns true for the number of a `Ping` that repeats events.
#[inline]
pub(super) fn is_repetition(seq: u32) -> bool {
    NUMBERS.contains(&seq)
}

/// The events that the successor has not confirmed.
#[derive(Debug)]
pub(super) struct Unconfirmed<A> {
    /// Time of receipt of the first of them.
    since: Option<Instant>,
    /// The same for those that came after the first ping.
    later: Option<Instant>,
    /// Number of the first ping.
    first: u32,
    /// Receiver and time of each ping so far.
    pings: Vec<(A, Instant)>,
}

impl<A> Unconfirmed<A> {
    pub(super) const fn new() -> Self {
        Self { since: None, later: None, first: NUMBERS.start, pings: Vec::new() }
    }
}

impl<A: Address> Node<A> {
    /// Notes that the events which have just come were forwarded to the successor.
    pub(super) fn on_successor_called(&mut self, now: Instant) {
        if self.unconfirmed.since.is_none() {
            self.unconfirmed.since = Some(now);
            self.timers.set(Timer::Successor, now + self.config.retransmission_min());
        } else if !self.unconfirmed.pings.is_empty() {
            self.unconfirmed.later.get_or_insert(now);
        }
    }

    pub(super) fn on_successor_timeout(&mut self, now: Instant) {
        let is_able = self.phase == Phase::Member && !self.is_rate_limited();
        let successor = self.members.successor().filter(|_| is_able);
        let count = Some(self.unconfirmed.pings.len()).filter(|&count| count < PINGS_MAX);
        let (Some(successor), Some(count), Some(since)) = (successor, count, self.unconfirmed.since) else {
            return self.end_repetitions(now);
        };
        let (to, least) = (self.members.row(successor).addr, self.config.retransmission_min());
        let pause = self.detector.round_trips.retransmission_timeout(successor, least).unwrap_or(least);
        self.timers.set(Timer::Successor, now + pause * (1 << (count + 1).saturating_sub(STEADY_PINGS)));
        self.unconfirmed.pings.push((to, now));
        self.counters.events_repeated += 1;
        self.enqueue(to, Content::Repetition { seq: self.unconfirmed.first + count as u32, since });
    }

    pub(super) fn on_successor_ack(&mut self, now: Instant, from: A, seq: u32) {
        let ping = self.unconfirmed.pings.get(seq.wrapping_sub(self.unconfirmed.first) as usize).copied();
        if let Some((_, sent)) = ping.filter(|&(to, _)| to == from) {
            // Probes rarely measure the successor in a large cluster.
            if let Some(slot) = self.members.find(&from) {
                self.detector.sample(slot, now.since(sent), &self.config);
            }
            self.end_repetitions(now);
        }
    }

    /// Goes on with the events that came meanwhile.
    fn end_repetitions(&mut self, now: Instant) {
        let Unconfirmed { later, first, .. } = self.unconfirmed;
        let first = Some(first + PINGS_MAX as u32).filter(|first| NUMBERS.contains(first)).unwrap_or(NUMBERS.start);
        (self.unconfirmed.since, self.unconfirmed.later, self.unconfirmed.first) = (later, None, first);
        self.unconfirmed.pings.clear();
        match later {
            Some(_) => self.timers.set(Timer::Successor, now + self.config.retransmission_min()),
            None => self.timers.clear(Timer::Successor),
        }
    }

    pub(super) fn encode_repetition(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        to: A,
        (seq, since): (u32, Instant),
    ) -> Option<usize> {
        let mut encoder: Encoder<'_> = self.encoder(buffer, &Message::Ping { seq })?;
        self.push_news(now, &mut encoder, to, true);
        self.push_recent(now, &mut encoder, since);
        Some(encoder.finish())
    }
}
