//! Remembers which packets of one member have arrived, and decides when to acknowledge them.

use std::time::Duration;

use gossip_core::Instant;

use super::ranges::Ranges;
use super::wire::DataWriter;

/// The time for which an acknowledgement waits for a reply or another request, whose packet it can share.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(1);

/// The number of packets that are acknowledged without waiting.
const PACKETS_PER_ACK: u32 = 16;

/// The most ranges in an acknowledgement. They take half of the shortest packet.
const RANGES_MAX: usize = 16;

/// An acknowledgement is repeated with this many later packets, in case it was lost.
const REPEATED_FOR_PACKETS: u64 = 64;

#[derive(Debug, Default)]
pub(super) struct Receipts {
    numbers: Ranges,
    /// The time at which the highest number arrived.
    highest_at: Option<Instant>,
    unacked_count: u32,
    due: Option<Instant>,
}

impl Receipts {
    pub(super) fn on_packet(&mut self, now: Instant, number: u64, is_urgent: bool) {
        let expected = self.numbers.end().max(1);
        if number >= expected {
            self.highest_at = Some(now);
        }
        self.numbers.insert(number..number + 1);
        self.unacked_count += 1;

        // A packet out of order suggests a loss, of which the sender should learn at once.
        let can_wait = !is_urgent && number == expected && self.unacked_count < PACKETS_PER_ACK;
        self.due = Some(if can_wait {
            self.due.unwrap_or(now + ACK_DELAY)
        } else {
            now
        });
    }

    /// Returns the time at which an acknowledgement needs a packet of its own.
    pub(super) const fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Writes the acknowledgement, if one is owed.
    pub(super) fn write(&mut self, now: Instant, packet: &mut DataWriter) {
        if self.due.take().is_none() {
            return;
        }

        self.unacked_count = 0;
        self.numbers.keep_highest(RANGES_MAX, 0);
        packet.put_ack(now.since(self.highest_at.unwrap_or(now)), self.numbers.as_slice());

        let floor = self.numbers.end().saturating_sub(REPEATED_FOR_PACKETS);
        self.numbers.keep_highest(RANGES_MAX, floor);
    }
}
