//! The state and the timeouts of the direct probe that a node sends to one member in each protocol period (SWIM §3.1,
//! §4.3; the `Nack` is from Lifeguard).
//!
//! ```text
//!   period begins        answer overdue                     period ends
//!        |--------------------|-----------------------------------|
//!   Ping to target       no Ack: PingReq to k helpers        no Ack: suspect the target
//!                        a helper without an Ack sends a Nack
//! ```
//! Unlike in the papers, the `Ping` is repeated until it is answered or the period ends, because a lost datagram is no
//! reason to suspect a member. If nothing is lost, nothing is repeated.
//!
//! Let p be `probe_pings`, and q the probe timeout divided by p. Pings to a member without measured round trips are q
//! apart, and helpers are asked at the probe timeout. Otherwise the schedule depends on RTO, the time after which the
//! member's answer is overdue (see `round_trips`):
//!
//! ```text
//!   second Ping       after min(RTO, probe timeout)
//!   further ones      min(RTO, q) apart, and q once helpers were asked
//!   helpers asked     after min(p·RTO, probe timeout)
//! ```
//! So helpers are asked early about a member that usually answers quickly, and a slow member is not pinged again while
//! its answer is on its way. Measurements do not change the end of the period, at which an unanswered probe fails. All
//! of these durations are multiplied by the local health score + 1 (see `awareness`).

use core::time::Duration;

use crate::base::time::Instant;
use crate::config::HELPERS_MAX;
use crate::members::Slot;

/// The maximum number of pings in one probe, however long the period is.
const PINGS_MAX: u32 = 64;

/// The value at which the sequence numbers of pings wrap around. A number takes two bytes as a varint, and there are
/// far more numbers than pings in flight. Pings on behalf of other members use a range of the same size just above this
/// one.
pub(crate) const SEQ_MODULUS: u32 = 1 << 13;

/// Times at which a node acts on a probe without an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProbeTimeouts {
    /// Time from the first ping to the second.
    pub(crate) first_retry: Duration,
    /// Time between further pings.
    pub(crate) retry_interval: Duration,
    /// Time from the first ping until helpers are asked.
    pub(crate) ask_helpers: Duration,
}

impl ProbeTimeouts {
    /// Computes the timeouts from the probe timeout, the number of pings within it, and the RTO if it is known. The
    /// caller has already scaled `timeout` and `rto` by the local health score.
    pub(crate) fn new(timeout: Duration, pings: u8, rto: Option<Duration>) -> Self {
        let spacing = timeout / u32::from(pings);
        let rto = rto.unwrap_or(spacing).max(Duration::from_micros(1));
        Self {
            first_retry: rto.min(timeout),
            retry_interval: rto.min(spacing),
            ask_helpers: rto.saturating_mul(u32::from(pings)).min(timeout),
        }
    }
}

/// The probe of the running period.
#[derive(Debug, Clone)]
pub(crate) struct Probe<A> {
    /// The member table slot of the probed member.
    pub(crate) target: Slot,
    pub(crate) addr: A,
    /// The sequence number of the first ping, which also identifies the probe to the helpers. Repeated pings have the
    /// following numbers.
    pub(crate) seq: u32,
    pub(crate) timeouts: ProbeTimeouts,
    pub(crate) acked: bool,
    /// The number of pings after the first.
    repeats: u32,
    /// The time of the first ping.
    first_sent: Instant,
    /// The time of the latest ping.
    last_sent: Instant,
    /// True once this probe has given a round-trip sample.
    measured: bool,
    /// The helpers that were asked. Only the first `helper_count` elements are in use.
    helpers: [Slot; HELPERS_MAX],
    helper_count: u8,
    /// One bit for each helper that sent a `Nack`, by its index in `helpers`.
    nack_bits: u8,
}

impl<A: Copy + Eq> Probe<A> {
    pub(crate) fn new(target: Slot, addr: A, seq: u32, now: Instant, timeouts: ProbeTimeouts) -> Self {
        Self {
            target,
            addr,
            seq,
            timeouts,
            acked: false,
            repeats: 0,
            first_sent: now,
            last_sent: now,
            measured: false,
            helpers: [0; HELPERS_MAX],
            helper_count: 0,
            nack_bits: 0,
        }
    }

    /// Returns the time of the first ping.
    pub(crate) fn first_sent(&self) -> Instant {
        self.first_sent
    }

    /// Records that another ping is sent now, and returns its sequence number. Returns `None` if the probe has reached
    /// `PINGS_MAX`.
    pub(crate) fn record_repeat(&mut self, now: Instant) -> Option<u32> {
        if self.repeats + 1 >= PINGS_MAX {
            return None;
        }

        self.repeats += 1;
        self.last_sent = now;
        Some((self.seq + self.repeats) % SEQ_MODULUS)
    }

    /// Returns true if an `Ack` with this sequence number can answer the probe.
    pub(crate) fn expects(&self, seq: u32) -> bool {
        self.ping_index(seq).is_some()
    }

    /// Adds a helper. There are at most [`HELPERS_MAX`].
    pub(crate) fn add_helper(&mut self, helper: Slot) {
        self.helpers[usize::from(self.helper_count)] = helper;
        self.helper_count += 1;
    }

    /// Returns true if the member was asked to help.
    pub(crate) fn has_helper(&self, helper: Slot) -> bool {
        self.helper_index(helper).is_some()
    }

    /// Returns the index of a member in `helpers`, or `None` if it was not asked.
    fn helper_index(&self, helper: Slot) -> Option<usize> {
        self.helpers[..usize::from(self.helper_count)]
            .iter()
            .position(|&asked| asked == helper)
    }

    /// Returns the index of the ping with this sequence number, counted from 0, or `None` if this probe sent no such
    /// ping.
    fn ping_index(&self, seq: u32) -> Option<u32> {
        let index = seq.wrapping_sub(self.seq) % SEQ_MODULUS;
        (seq < SEQ_MODULUS && index <= self.repeats).then_some(index)
    }

    /// Returns the round-trip time of the ping that the target answered. Each probe gives at most one sample, and only
    /// from its first or its latest ping, because the times of the other pings are not kept.
    pub(crate) fn measure_round_trip(&mut self, seq: u32, now: Instant) -> Option<Duration> {
        let sent = match self.ping_index(seq)? {
            0 => self.first_sent,
            repeat if repeat == self.repeats => self.last_sent,
            _ => return None,
        };
        if self.measured {
            return None;
        }

        self.measured = true;
        Some(now.since(sent))
    }

    pub(crate) fn on_nack(&mut self, helper: Slot) {
        if let Some(index) = self.helper_index(helper) {
            self.nack_bits |= 1 << index;
        }
    }

    /// Returns the number of helpers.
    pub(crate) fn helper_count(&self) -> u8 {
        self.helper_count
    }

    /// Returns the number of helpers that sent a Nack.
    pub(crate) fn nack_count(&self) -> u8 {
        self.nack_bits.count_ones() as u8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[test]
    fn hand_worked_timeouts() {
        let timeouts = |first, repeat, help| ProbeTimeouts {
            first_retry: MS(first),
            retry_interval: MS(repeat),
            ask_helpers: MS(help),
        };
        let new = |rto: Option<u64>| ProbeTimeouts::new(MS(500), 4, rto.map(MS));

        assert_eq!(new(None), timeouts(125, 125, 500), "nothing known: as configured");
        assert_eq!(new(Some(30)), timeouts(30, 30, 120), "quick");
        assert_eq!(new(Some(125)), timeouts(125, 125, 500));
        assert_eq!(new(Some(300)), timeouts(300, 125, 500), "slow");
        assert_eq!(new(Some(9_000)), timeouts(500, 125, 500), "never later than configured");
    }

    #[test]
    fn every_ping_is_known_by_its_number_and_the_round_trip_is_that_of_the_answered_ping() {
        let at = |ms: u64| Instant::from_millis(1_000 + ms);
        let new = || Probe::new(0, 7_u16, SEQ_MODULUS - 2, at(0), ProbeTimeouts::new(MS(500), 4, None));

        let mut probe = new();
        let numbers = [125, 250, 375].map(|ms| probe.record_repeat(at(ms)).unwrap());
        assert_eq!(numbers, [SEQ_MODULUS - 1, 0, 1], "the numbers begin again");
        assert!(
            [SEQ_MODULUS - 2, SEQ_MODULUS - 1, 0, 1]
                .iter()
                .all(|&seq| probe.expects(seq))
        );
        assert!(
            ![SEQ_MODULUS - 3, 2, SEQ_MODULUS, u32::MAX]
                .iter()
                .any(|&seq| probe.expects(seq))
        );

        probe.add_helper(5);
        assert!(
            probe.has_helper(5) && !probe.has_helper(6) && !probe.has_helper(0),
            "only helpers can pass on an answer"
        );
        [5, 5, 6].iter().for_each(|&helper| probe.on_nack(helper));
        assert_eq!((probe.helper_count(), probe.nack_count()), (1, 1));

        assert_eq!(
            probe.measure_round_trip(0, at(400)),
            None,
            "the time of that ping was not kept"
        );
        assert_eq!(probe.measure_round_trip(SEQ_MODULUS - 2, at(410)), Some(MS(410)));
        assert_eq!(probe.measure_round_trip(1, at(411)), None, "once is enough");

        let mut probe = new();
        let last = probe.record_repeat(at(125)).unwrap();
        assert_eq!(probe.measure_round_trip(last, at(130)), Some(MS(5)));
        assert_eq!(
            core::iter::from_fn(|| probe.record_repeat(at(131))).count() as u32,
            PINGS_MAX - 2
        );
    }
}
