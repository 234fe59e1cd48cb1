//! The queue of messages that a node has yet to send, and the limit on datagrams per second.
//!
//! The limit is a token bucket in the form of the generic cell rate algorithm (ITU-T I.371): its only state is the time
//! until which the datagrams sent so far have used up the allowance. A burst may use a quarter of a second's allowance.
//!
//! Half of the burst is reserved for failure detection messages, which go first, so that a rate-limited node does not
//! seem dead. Among these messages the newest goes first, and at most half a second's allowance waits. Otherwise, once
//! the queue is long, all of them would arrive too late and be repeated.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::transmit::{MessageContent, OutgoingMessage};
use crate::base::time::Instant;
use crate::wire::Message;

/// The maximum number of datagrams per second. 0 means no limit.
type DatagramRate = u32;

/// The waiting messages.
#[derive(Debug)]
pub(super) struct Outbox<A: 'static> {
    /// The receiver and sequence number of an `Ack` that found the outbox empty. This is a fast path: most messages are
    /// such `Ack`s, and a queue would copy each of them several times.
    fast_ack: Option<(A, u32)>,
    /// Failure detection messages. They use this queue only if there is a rate limit.
    urgent: VecDeque<OutgoingMessage<A>>,
    others: VecDeque<OutgoingMessage<A>>,
    /// The time until which the datagrams sent so far have used up the allowance.
    charged_until: Instant,
}

impl<A> Outbox<A> {
    pub(super) const fn new() -> Self {
        Self {
            fast_ack: None,
            urgent: VecDeque::new(),
            others: VecDeque::new(),
            charged_until: Instant::ZERO,
        }
    }

    pub(super) fn len(&self) -> usize {
        usize::from(self.fast_ack.is_some()) + self.urgent.len() + self.others.len()
    }

    /// Drops the newest messages beyond `max`, failure detection messages last. Returns the number of dropped messages.
    pub(super) fn truncate(&mut self, max: usize) -> usize {
        let before = self.len();
        let max = max.saturating_sub(self.fast_ack.is_some().into());
        self.others.truncate(max.saturating_sub(self.urgent.len()));
        self.urgent.truncate(max);
        before - self.len()
    }

    /// Adds a message. Returns false if the oldest failure detection message was dropped to make room for it.
    #[inline(always)]
    pub(super) fn push_back(&mut self, outgoing: OutgoingMessage<A>, rate: DatagramRate) -> bool {
        let is_urgent = rate > 0 && outgoing.is_failure_detection();
        let queue = if is_urgent { &mut self.urgent } else { &mut self.others };
        queue.push_back(outgoing);

        let overflows = is_urgent && self.urgent.len() > rate.div_ceil(2) as usize;
        if overflows {
            self.urgent.pop_front();
        }
        !overflows
    }

    /// Stores an `Ack` on the fast path, which requires an empty outbox and no rate limit. Returns true if it was
    /// stored. Otherwise the caller has to queue it as usual.
    #[inline]
    pub(super) fn push_ack(&mut self, to: A, seq: u32, rate: DatagramRate) -> bool {
        let is_next = rate == 0 && self.len() == 0;
        if is_next {
            self.fast_ack = Some((to, seq));
        }
        is_next
    }

    /// Takes the `Ack` of the fast path, which [`pop`](Self::pop) would otherwise return next.
    #[inline]
    pub(super) fn pop_ack(&mut self) -> Option<(A, u32)> {
        self.fast_ack.take()
    }

    /// Puts the rest of a message that takes several datagrams back at the front of the queue.
    pub(super) fn push_front(&mut self, outgoing: OutgoingMessage<A>) {
        self.others.push_front(outgoing);
    }

    /// Takes the next message. Returns `None` if there is none, or if the rate limit delays it.
    #[inline]
    pub(super) fn pop(&mut self, now: Instant, rate: DatagramRate) -> Option<OutgoingMessage<A>> {
        if let Some((to, seq)) = self.pop_ack() {
            return Some(OutgoingMessage {
                to,
                content: MessageContent::Plain(Message::Ack { seq }),
                is_short: false,
            });
        }

        if self.next_send_time(rate).is_some_and(|due| due > now) {
            return None;
        }

        if self.urgent.is_empty() {
            self.others.pop_front()
        } else {
            self.urgent.pop_back()
        }
    }

    /// Charges one sent datagram against the rate limit.
    #[inline]
    pub(super) fn charge_datagram(&mut self, now: Instant, rate: DatagramRate) {
        if rate > 0 {
            self.charged_until = self.charged_until.max(now) + datagram_interval(rate);
        }
    }

    /// Returns the time at which the rate limit allows the next message, or `None` if there is no limit or no message.
    #[inline]
    pub(super) fn next_send_time(&self, rate: DatagramRate) -> Option<Instant> {
        if rate == 0 {
            return None;
        }

        // The burst allowance as a duration, not counting the next datagram itself. Only failure detection may use all
        // of it.
        let burst = datagram_interval(rate) * (rate / 4).saturating_sub(1);
        match (self.urgent.is_empty(), self.others.is_empty()) {
            (false, _) => Some(self.charged_until - burst),
            (true, false) => Some(self.charged_until - burst / 2),
            (true, true) => None,
        }
    }
}

/// Returns the time between two datagrams at this rate.
fn datagram_interval(rate: DatagramRate) -> Duration {
    Duration::from_nanos(1_000_000_000 / u64::from(rate.max(1)))
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const RATE: DatagramRate = 40;

    fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    fn gossip() -> OutgoingMessage<u16> {
        OutgoingMessage {
            to: 2,
            content: MessageContent::Plain(Message::Gossip { answer: true }),
            is_short: false,
        }
    }

    fn ack() -> OutgoingMessage<u16> {
        OutgoingMessage {
            to: 3,
            content: MessageContent::Plain(Message::Ack { seq: 0 }),
            is_short: false,
        }
    }

    /// Sends all that the limit allows at `now`. Returns the number of failure detection messages and the number of
    /// other messages.
    fn send_allowed(outbox: &mut Outbox<u16>, now: Instant, rate: DatagramRate) -> (u32, u32) {
        let mut sent = (0, 0);
        while let Some(outgoing) = outbox.pop(now, rate) {
            outbox.charge_datagram(now, rate);
            if outgoing.is_failure_detection() {
                sent.0 += 1;
            } else {
                sent.1 += 1;
            }
        }
        sent
    }

    /// Returns an outbox with `pairs` gossip messages and as many `Ack`s, alternating.
    fn outbox(pairs: usize, rate: DatagramRate) -> Outbox<u16> {
        let mut outbox = Outbox::new();
        for _ in 0..pairs {
            outbox.push_back(gossip(), rate);
            outbox.push_back(ack(), rate);
        }
        outbox
    }

    #[test]
    fn a_burst_is_sent_at_once_then_the_rate_holds_and_failure_detection_goes_first() {
        let mut outbox = outbox(100, RATE);

        // 40 per second: a burst of ten, then one every 25 ms.
        assert_eq!(send_allowed(&mut outbox, at(1_000), RATE), (10, 0));
        assert_eq!(outbox.next_send_time(RATE), Some(at(1_025)));
        assert_eq!(send_allowed(&mut outbox, at(1_024), RATE), (0, 0));
        assert_eq!(send_allowed(&mut outbox, at(1_025), RATE), (1, 0));
        assert_eq!(send_allowed(&mut outbox, at(1_100), RATE), (3, 0));

        (0..10).for_each(|_| _ = outbox.push_back(ack(), RATE));
        assert_eq!(
            send_allowed(&mut outbox, at(9_000), RATE),
            (10, 0),
            "a quiet time allows another burst, and no more"
        );

        outbox.urgent.clear();
        assert_eq!(
            send_allowed(&mut outbox, at(9_025), RATE),
            (0, 0),
            "half of the burst is left to failure detection"
        );
        assert_eq!(outbox.next_send_time(RATE), Some(Instant::from_nanos(9_137_500_000)));
        assert_eq!(send_allowed(&mut outbox, at(12_000), RATE), (0, 5));

        outbox.push_back(ack(), RATE);
        assert_eq!(
            send_allowed(&mut outbox, at(12_000), RATE),
            (1, 0),
            "which may still go"
        );
    }

    #[test]
    fn too_many_messages_of_failure_detection_do_not_delay_the_newest() {
        let mut outbox = Outbox::new();
        let kept = (0..100)
            .filter(|&to| outbox.push_back(OutgoingMessage { to, ..ack() }, RATE))
            .count();
        assert_eq!((kept, outbox.len()), (20, 20));

        let sent: Vec<u16> = (1..=20)
            .filter_map(|second| outbox.pop(at(1_000 * second), RATE))
            .map(|outgoing| outgoing.to)
            .collect();
        assert_eq!(sent, (80..100).rev().collect::<Vec<_>>());
    }

    #[test]
    fn messages_of_failure_detection_are_the_last_to_be_dropped() {
        let mut outbox = outbox(3, RATE);
        assert_eq!((outbox.truncate(7), outbox.truncate(4), outbox.truncate(2)), (0, 2, 2));
        assert_eq!(send_allowed(&mut outbox, at(1_000), RATE), (2, 0));
    }

    #[test]
    fn without_a_limit_all_are_sent_at_once_in_their_order() {
        let mut outbox = outbox(10, 0);
        assert_eq!(outbox.next_send_time(0), None);

        for _ in 0..10 {
            assert_eq!(outbox.pop(at(0), 0).map(|outgoing| outgoing.to), Some(2));
            assert_eq!(outbox.pop(at(0), 0).map(|outgoing| outgoing.to), Some(3));
        }

        assert_eq!(outbox.len(), 0);
    }

    #[test]
    fn a_rate_of_one_datagram_per_second_holds() {
        let mut outbox = outbox(5, 1);
        outbox.urgent.clear();

        let sent: u32 = (1_000..4_000)
            .map(|millis| send_allowed(&mut outbox, at(millis), 1).1)
            .sum();
        assert_eq!(sent, 3);
    }
}
