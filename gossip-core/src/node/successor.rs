//! Makes sure that this node's successor on the ring of addresses gets the events that this node forwards.
//!
//! The events go to the successor in a `Ping`, which it acknowledges. If each node's successor has
//! an event, all nodes have it. So a node whose forward is acknowledged has done its part, and stops gossiping the
//! event.
//!
//! Under packet loss, the immediate forwarding of the `eager` strategy misses a few nodes. Each of them has a
//! predecessor that gets no `Ack`. That node repeats the event, and goes on gossiping it. It also remembers the loss,
//! and sends redundant copies of the next events.
//!
//! A *series* consists of the pings for the same events, and only one series runs at a time. Events that arrive
//! meanwhile are forwarded in a plain call, and the next series repeats them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;

use super::timers::Timer;
use super::transmit::MessageContent;
use super::{Node, NodePhase};
use crate::base::time::Instant;
use crate::detection::probe::SEQ_MODULUS;
use crate::members::Slot;
use crate::model::address::Address;
use crate::rumors::ReceiptMark;
use crate::wire::{Encoder, Message};

/// The maximum number of repetitions of an event.
const REPETITIONS_MAX: usize = 8;
/// The number of repetitions after which the pause between them begins to double.
const REPETITIONS_BEFORE_BACKOFF: usize = 4;

/// The number of series for which a node remembers that it lost a ping or an `Ack`. At a loss rate of p, a share
/// 1 − (1 − p)¹⁶ of the nodes then knows of the loss: four in five at 10 %, and one in seven at 1 %.
const LOSS_MEMORY: u8 = 8;

/// The sequence numbers of the pings to the successor. They follow the range for probes on behalf of other members.
const REPETITION_SEQUENCES: Range<u32> = 2 * SEQ_MODULUS..3 * SEQ_MODULUS;

/// Returns true if `seq` is the sequence number of a `Ping` that forwards or repeats events to a successor.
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
    /// True if the first ping of the series is the forward itself, and not a repetition.
    begins_with_forward: bool,
    /// The newest event in that forward, if it had room for all events that were still to be gossiped.
    forwarded_until: Option<ReceiptMark>,
    /// The time at which a confirmation last ended the gossip of events.
    gossip_ended_at: Option<Instant>,
    /// The number of series that have to succeed with their first ping before the last loss is forgotten.
    loss_memory: u8,
}

impl<A> UnconfirmedEvents<A> {
    const fn new() -> Self {
        Self {
            series_start: None,
            next_series_start: None,
            first_seq: REPETITION_SEQUENCES.start,
            pings: Vec::new(),
            begins_with_forward: false,
            forwarded_until: None,
            gossip_ended_at: None,
            loss_memory: 0,
        }
    }
}

impl<A: Address> Node<A> {
    /// Returns the state of the series. It is allocated at its first use, so that a node without events stays small.
    fn series(&mut self) -> &mut UnconfirmedEvents<A> {
        self.unconfirmed_forwards
            .get_or_insert_with(|| Box::new(UnconfirmedEvents::new()))
    }

    /// Returns true while a series is running.
    pub(super) fn awaits_successor(&self) -> bool {
        self.unconfirmed_forwards
            .as_ref()
            .is_some_and(|series| series.series_start.is_some())
    }

    /// Returns true if one of the last `LOSS_MEMORY` series needed more than one ping.
    pub(super) fn has_seen_loss(&self) -> bool {
        self.unconfirmed_forwards
            .as_ref()
            .is_some_and(|series| series.loss_memory > 0)
    }

    /// Forwards the events that have just arrived to the successor, as the first ping of a new series.
    pub(super) fn forward_in_ping(&mut self, now: Instant, successor: Slot) {
        self.on_forwarded_to_successor(now);
        self.series().begins_with_forward = true;
        self.ping_successor(now, successor, now);
    }

    /// Records that the events which have just arrived are forwarded to the successor, and schedules their repetition.
    pub(super) fn on_forwarded_to_successor(&mut self, now: Instant) {
        if self.series().series_start.is_none() {
            self.series().series_start = Some(now);
            self.timers
                .set(Timer::Successor, now + self.config.retransmission_min());
        } else if !self.series().pings.is_empty() {
            self.series().next_series_start.get_or_insert(now);
        }
    }

    /// Sends the next repetition, or ends the series if this node cannot or need not send another.
    pub(super) fn on_successor_timeout(&mut self, now: Instant) {
        let can_send = self.phase == NodePhase::Member && !self.is_rate_limited();
        let successor = self.members.successor().filter(|_| can_send);
        let (Some(successor), Some(since)) = (successor, self.series().series_start) else {
            return self.end_repetitions(now);
        };
        let series = self.series();
        let repetitions = series.pings.len() - usize::from(series.begins_with_forward);
        if repetitions >= REPETITIONS_MAX {
            self.series().loss_memory = LOSS_MEMORY;
            return self.end_repetitions(now);
        }

        let timeout_min = self.config.retransmission_min();
        let pause = self
            .detector
            .round_trips
            .retransmission_timeout(successor, timeout_min)
            .unwrap_or(timeout_min);
        let doublings = (repetitions + 1).saturating_sub(REPETITIONS_BEFORE_BACKOFF);
        self.timers.set(Timer::Successor, now + pause * (1 << doublings));

        self.counters.events_repeated += 1;
        self.ping_successor(now, successor, since);
    }

    /// Queues the next ping of the series, for the events that were received from the time `since` on.
    fn ping_successor(&mut self, now: Instant, successor: Slot, since: Instant) {
        let to = self.members.row(successor).addr;
        let series = self.series();
        let seq = series.first_seq + series.pings.len() as u32;
        series.pings.push((to, now));

        self.enqueue(to, MessageContent::Repetition { seq, since });
    }

    /// Ends the current series if the `Ack` answers one of its pings.
    pub(super) fn on_successor_ack(&mut self, now: Instant, from: A, seq: u32) {
        let index = seq.wrapping_sub(self.series().first_seq) as usize;
        let ping = self.series().pings.get(index).copied();
        if let Some((_, sent_at)) = ping.filter(|&(to, _)| to == from) {
            // The `Ack` serves as a round-trip sample, because probes rarely measure the successor in a large cluster.
            if let Some(slot) = self.members.find(&from) {
                self.detector.record_round_trip(slot, now.since(sent_at), &self.config);
            }

            // On a slow path, the first ping is acknowledged although it has been repeated. That is no sign of loss.
            if index == 0 {
                self.on_first_ping_confirmed(now);
            } else {
                self.series().loss_memory = LOSS_MEMORY;
            }
            self.end_repetitions(now);
        }
    }

    /// Stops gossiping the events that the successor has confirmed, unless other members may need the redundant copies.
    fn on_first_ping_confirmed(&mut self, now: Instant) {
        // Forwards that wait for the rate limit take their events from the backlog only when they are sent.
        if let Some(mark) = self.series().forwarded_until
            && !self.is_rate_limited()
            && !self.needs_redundancy(now)
        {
            self.rumors.stop_sending_until(mark);
            self.series().gossip_ended_at = Some(now);
        }

        self.series().loss_memory = self.series().loss_memory.saturating_sub(1);
    }

    /// Returns true if this node stopped gossiping events so recently that they may still be spreading.
    pub(super) fn has_just_ended_gossip(&self, now: Instant) -> bool {
        let ended_at = self
            .unconfirmed_forwards
            .as_ref()
            .and_then(|series| series.gossip_ended_at);
        ended_at.is_some_and(|at| now.since(at) < self.config.gossip_interval)
    }

    /// Ends the current series of pings, and schedules the next series if more events have arrived meanwhile.
    fn end_repetitions(&mut self, now: Instant) {
        // Each series has its own numbers, so that a late `Ack` cannot end a later series. The forward takes
        // one, and so does each repetition.
        let numbers_per_series = REPETITIONS_MAX as u32 + 1;
        let next_seq = self.series().first_seq + numbers_per_series;
        self.series().first_seq = if next_seq + numbers_per_series <= REPETITION_SEQUENCES.end {
            next_seq
        } else {
            REPETITION_SEQUENCES.start
        };
        self.series().series_start = self.series().next_series_start.take();
        self.series().pings.clear();
        self.series().begins_with_forward = false;
        self.series().forwarded_until = None;

        match self.series().series_start {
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
        let events_due = self.rumors.backlog_len();
        let with_events = true;
        let events_sent = self.push_news(now, &mut encoder, to, with_events);
        self.push_recent(now, &mut encoder, since);

        // In a burst, each datagram has room for only some of the events, so a confirmation says little about them.
        let mark = self.rumors.receipt_mark();
        let series = self.series();
        if series.begins_with_forward && seq == series.first_seq && events_sent == events_due {
            series.forwarded_until = Some(mark);
        }

        Some(encoder.finish())
    }
}
