//! Follows the packets to one member until they are acknowledged or lost, and decides when another may be sent.
//!
//! The rules are those of QUIC (RFC 9002), except that the window counts packets, and never shrinks below its initial
//! size. So random loss slows a transfer down, but does not make it crawl.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use gossip_core::Instant;

use super::receipts::ACK_DELAY;

/// The initial and smallest window. So many packets fit into Linux's default receive buffer.
const WINDOW_MIN: u32 = 32;
const WINDOW_MAX: u32 = 4096;
/// After the first loss, the window grows by one packet for this many acknowledged ones.
const ACKS_PER_GROWTH: u32 = 16;

/// The resolution of the coarsest timer, which is tokio's.
const GRANULARITY: Duration = Duration::from_millis(1);

/// The timeout doubles up to this time, which is therefore the longest delay after an outage has ended.
const BACKOFF_MAX: Duration = Duration::from_millis(250);

/// A link may be broken if this many probes in a row, and this time, have passed without an acknowledgement.
const BROKEN_LINK_PROBES: u32 = 2;
const BROKEN_LINK_SILENCE: Duration = Duration::from_millis(25);

/// The packets in flight. `T` is an item of their contents.
#[derive(Debug)]
pub(super) struct Flight<T> {
    /// Oldest first.
    packets: VecDeque<Sent<T>>,
    last_number: u64,
    highest_acked: u64,
    last_sent_at: Instant,
    /// The time since which an acknowledgement has been awaited in vain.
    waiting_since: Instant,

    round_trip: Duration,
    /// The mean deviation of the round trip, or `None` while `round_trip` is only a guess.
    deviation: Option<Duration>,
    /// The number of timeouts since the last acknowledgement.
    timeouts: u32,
    /// True if the next packet is a *probe*, which asks for an acknowledgement although the window may be full.
    owes_probe: bool,

    window: u32,
    /// The most packets that were in flight since the last loss. A window that is not used does not grow.
    peak: u32,
    /// The last packet that was sent before the window last shrank. It is 0 until the first loss.
    recovery_number: u64,
    acks_since_growth: u32,
    /// The time until which the packets so far have used up the pace.
    paced_until: Instant,
}

#[derive(Debug)]
struct Sent<T> {
    number: u64,
    at: Instant,
    contents: Vec<T>,
}

impl<T> Flight<T> {
    /// `round_trip` is a guess, which the first acknowledgement replaces.
    pub(super) const fn new(now: Instant, round_trip: Duration) -> Self {
        Self {
            packets: VecDeque::new(),
            last_number: 0,
            highest_acked: 0,
            last_sent_at: now,
            waiting_since: now,
            round_trip,
            deviation: None,
            timeouts: 0,
            owes_probe: false,
            window: WINDOW_MIN,
            peak: 0,
            recovery_number: 0,
            acks_since_growth: 0,
            paced_until: Instant::ZERO,
        }
    }

    pub(super) const fn round_trip(&self) -> Duration {
        self.round_trip
    }

    pub(super) const fn last_sent_at(&self) -> Instant {
        self.last_sent_at
    }

    pub(super) const fn owes_probe(&self) -> bool {
        self.owes_probe
    }

    pub(super) const fn ask_for_probe(&mut self) {
        self.owes_probe = true;
    }

    pub(super) fn is_window_full(&self) -> bool {
        self.packets.len() >= self.window as usize
    }

    /// Returns the time from which the next packet may be sent, or `None` while the window is full.
    pub(super) fn next_send_at(&self) -> Option<Instant> {
        (!self.is_window_full()).then_some(self.paced_until)
    }

    /// Returns true if packets should also go through a third member.
    pub(super) fn suggests_broken_link(&self, now: Instant) -> bool {
        self.timeouts >= BROKEN_LINK_PROBES && now.since(self.waiting_since) >= BROKEN_LINK_SILENCE
    }

    /// Records a packet, and returns its number.
    pub(super) fn on_sent(&mut self, now: Instant, contents: Vec<T>) -> u64 {
        if self.packets.is_empty() {
            self.waiting_since = now;
        }
        self.last_number += 1;
        self.last_sent_at = now;
        self.owes_probe = false;
        self.packets
            .push_back(Sent { number: self.last_number, at: now, contents });
        self.peak = self.peak.max(self.packets.len() as u32);

        // A window is spread over half a round trip. After a pause, a burst of the smallest window may go at once.
        let interval = self.round_trip / (2 * self.window);
        let credit = (interval * WINDOW_MIN).max(2 * GRANULARITY);
        self.paced_until = self.paced_until.max(now - credit) + interval;
        self.last_number
    }

    /// Takes an acknowledgement, and appends the contents of the newly acknowledged packets to `acked`.
    pub(super) fn on_ack(&mut self, now: Instant, delay: Duration, numbers: &[Range<u64>], acked: &mut Vec<T>) {
        let highest = numbers.last().map_or(0, |range| range.end - 1).min(self.last_number);
        self.highest_acked = self.highest_acked.max(highest);

        let mut index = 0;
        while let Some(packet) = self.packets.get(index).filter(|packet| packet.number <= highest) {
            if !numbers.iter().any(|range| range.contains(&packet.number)) {
                index += 1;
                continue;
            }

            let packet = self.packets.remove(index).expect("it was there a moment ago");
            if packet.number == highest {
                self.on_round_trip(now.since(packet.at).saturating_sub(delay));
            }
            self.grow_window(packet.number);
            self.timeouts = 0;
            self.waiting_since = now;
            acked.extend(packet.contents);
        }
    }

    fn on_round_trip(&mut self, sample: Duration) {
        (self.round_trip, self.deviation) = match self.deviation {
            None => (sample, Some(sample / 2)),
            Some(deviation) => (
                (7 * self.round_trip + sample) / 8,
                Some((3 * deviation + self.round_trip.abs_diff(sample)) / 4),
            ),
        };
    }

    fn grow_window(&mut self, acked_number: u64) {
        if acked_number <= self.recovery_number || self.window >= WINDOW_MAX.min(2 * self.peak) {
            return;
        }

        self.acks_since_growth += 1;
        if self.recovery_number == 0 || self.acks_since_growth >= ACKS_PER_GROWTH {
            self.acks_since_growth = 0;
            self.window += 1;
        }
    }

    /// Returns the time at which to call [`find_losses`](Self::find_losses).
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.overtaken_until().or_else(|| self.probe_at())
    }

    /// If a later packet than the oldest has been acknowledged, returns the time at which the oldest counts as lost.
    fn overtaken_until(&self) -> Option<Instant> {
        let oldest = self
            .packets
            .front()
            .filter(|packet| packet.number < self.highest_acked)?;
        let reordering = (self.round_trip / 4).max(2 * self.deviation.unwrap_or_default());
        Some(oldest.at + self.round_trip + reordering)
    }

    fn probe_at(&self) -> Option<Instant> {
        self.packets.front().filter(|_| !self.owes_probe)?;
        Some(self.last_sent_at + self.timeout())
    }

    /// Returns the time after which an acknowledgement is overdue.
    fn timeout(&self) -> Duration {
        let deviation = self.deviation.unwrap_or(self.round_trip / 2);
        let first = self.round_trip + (4 * deviation).max(GRANULARITY) + ACK_DELAY;
        backed_off(first, self.timeouts)
    }

    /// Appends the contents that have to be sent again to `lost`.
    pub(super) fn find_losses(&mut self, now: Instant, lost: &mut VecDeque<T>) {
        while self.overtaken_until().is_some_and(|due| due <= now)
            && let Some(packet) = self.packets.pop_front()
        {
            // All losses within one round trip have one cause.
            if packet.number > self.recovery_number {
                self.recovery_number = self.last_number;
                self.window = WINDOW_MIN.max(self.window * 7 / 10);
                self.peak = 0;
            }
            lost.extend(packet.contents);
        }

        if self.overtaken_until().is_none() && self.probe_at().is_some_and(|due| due <= now) {
            self.timeouts += 1;
            self.owes_probe = true;
            // The packet itself stays in flight, so that a late acknowledgement still measures the round trip.
            if let Some(oldest) = self.packets.iter_mut().find(|packet| !packet.contents.is_empty()) {
                lost.extend(std::mem::take(&mut oldest.contents));
            }
            if self.packets.len() > 2 * WINDOW_MAX as usize {
                lost.extend(self.packets.pop_front().into_iter().flat_map(|packet| packet.contents));
            }
        }
    }
}

/// Returns a timeout that has been doubled for each earlier one, within a limit.
pub(super) fn backed_off(first: Duration, timeouts: u32) -> Duration {
    (first * (1 << timeouts.min(10))).min(BACKOFF_MAX).max(first)
}
