//! Repeats forwarded events to this node's *successor* until the successor confirms them. The members form a ring in
//! the order of their addresses, and the successor is the next alive member on that ring.
//!
//! Under packet loss, the immediate forwarding of the `eager` strategy misses a few nodes. Each of them has a
//! predecessor that repeats the event, so it need not wait for a probe to bring the event. The first repetition is sent
//! when the event has spread, so that it does not compete with the forwarding. A repetition is a `Ping`, which members
//! of all releases acknowledge.

use alloc::vec::Vec;
use core::ops::Range;

use super::timers::Timer;
use super::transmit::MessageContent;
use super::{Node, NodePhase};
use crate::base::time::Instant;
use crate::detection::probe::SEQ_MODULUS;
use crate::model::address::Address;
use crate::wire::{Encoder, Message};

/// The maximum number of repetitions of an event.
const REPETITIONS_MAX: usize = 8;
/// The number of repetitions after which the pause between them begins to double.
const REPETITIONS_BEFORE_BACKOFF: usize = 4;

/// The sequence numbers of the pings that repeat events. They follow the range for probes on behalf of other members.
const REPETITION_SEQUENCES: Range<u32> = 2 * SEQ_MODULUS..3 * SEQ_MODULUS;

/// Returns true if `seq` is the sequence number of a `Ping` that repeats events.
#[inline]
pub(super) fn is_repetition(seq: u32) -> bool {
    REPETITION_SEQUENCES.contains(&seq)
}

/// The events that the successor has not confirmed.
#[derive(Debug)]
pub(super) struct UnconfirmedEvents<A> {
    /// The time at which the first unconfirmed event was received.
    series_start: Option<Instant>,
    /// The time of receipt of the first event that arrived after the first ping. The next series of pings starts from
    /// it.
    next_series_start: Option<Instant>,
    /// The sequence number of the first ping of the current series.
    first_seq: u32,
    /// The receiver and the send time of each ping of the series so far.
    pings: Vec<(A, Instant)>,
}

impl<A> UnconfirmedEvents<A> {
    pub(super) const fn new() -> Self {
        Self {
            series_start: None,
            next_series_start: None,
            first_seq: REPETITION_SEQUENCES.start,
            pings: Vec::new(),
        }
    }
}

impl<A: Address> Node<A> {
    /// Records that the events which have just arrived were forwarded to the successor, and schedules their repetition.
    pub(super) fn on_forwarded_to_successor(&mut self, now: Instant) {
        if self.unconfirmed_forwards.series_start.is_none() {
            self.unconfirmed_forwards.series_start = Some(now);
            self.timers
                .set(Timer::Successor, now + self.config.retransmission_min());
        } else if !self.unconfirmed_forwards.pings.is_empty() {
            self.unconfirmed_forwards.next_series_start.get_or_insert(now);
        }
    }

    /// Sends the next repetition, or ends the series if this node cannot or need not send another.
    pub(super) fn on_successor_timeout(&mut self, now: Instant) {
        let can_send = self.phase == NodePhase::Member && !self.is_rate_limited();
        let successor = self.members.successor().filter(|_| can_send);
        let (Some(successor), Some(since)) = (successor, self.unconfirmed_forwards.series_start) else {
            return self.end_repetitions(now);
        };
        let repetitions = self.unconfirmed_forwards.pings.len();
        if repetitions >= REPETITIONS_MAX {
            return self.end_repetitions(now);
        }

        // `successor` is a slot in the member table.
        let to = self.members.row(successor).addr;
        let timeout_min = self.config.retransmission_min();
        let pause = self
            .detector
            .round_trips
            .retransmission_timeout(successor, timeout_min)
            .unwrap_or(timeout_min);
        let doublings = (repetitions + 1).saturating_sub(REPETITIONS_BEFORE_BACKOFF);
        self.timers.set(Timer::Successor, now + pause * (1 << doublings));

        self.unconfirmed_forwards.pings.push((to, now));
        self.counters.events_repeated += 1;
        self.enqueue(
            to,
            MessageContent::Repetition {
                seq: self.unconfirmed_forwards.first_seq + repetitions as u32,
                since,
            },
        );
    }

    /// Ends the current series if the `Ack` answers one of its pings.
    pub(super) fn on_successor_ack(&mut self, now: Instant, from: A, seq: u32) {
        let index = seq.wrapping_sub(self.unconfirmed_forwards.first_seq) as usize;
        let ping = self.unconfirmed_forwards.pings.get(index).copied();
        if let Some((_, sent_at)) = ping.filter(|&(to, _)| to == from) {
            // The `Ack` serves as a round-trip sample, because probes rarely measure the successor in a large cluster.
            if let Some(slot) = self.members.find(&from) {
                self.detector.record_round_trip(slot, now.since(sent_at), &self.config);
            }
            self.end_repetitions(now);
        }
    }

    /// Ends the current series of pings, and schedules the next series if more events have arrived meanwhile.
    fn end_repetitions(&mut self, now: Instant) {
        let next_seq = self.unconfirmed_forwards.first_seq + REPETITIONS_MAX as u32;
        self.unconfirmed_forwards.first_seq = if REPETITION_SEQUENCES.contains(&next_seq) {
            next_seq
        } else {
            REPETITION_SEQUENCES.start
        };
        self.unconfirmed_forwards.series_start = self.unconfirmed_forwards.next_series_start.take();
        self.unconfirmed_forwards.pings.clear();

        match self.unconfirmed_forwards.series_start {
            Some(_) => self
                .timers
                .set(Timer::Successor, now + self.config.retransmission_min()),
            None => self.timers.clear(Timer::Successor),
        }
    }

    /// Writes a `Ping` with pending gossip and the events that were received from the time `since` on.
    pub(super) fn encode_repetition(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        to: A,
        (seq, since): (u32, Instant),
    ) -> Option<usize> {
        let mut encoder: Encoder<'_> = self.encoder(buffer, &Message::Ping { seq })?;
        let with_events = true;
        self.push_news(now, &mut encoder, to, with_events);
        self.push_recent(now, &mut encoder, since);
        Some(encoder.finish())
    }
}
