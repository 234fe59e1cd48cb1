//! Estimates the round-trip time to each member, and the time after which a member's answer to a ping is overdue (RFC
//! 6298).
//!
//! ```text
//!   first sample R:   SRTT = R                       RTTVAR = R/2                                (2.2)
//!   later samples:    RTTVAR = 3/4·RTTVAR + 1/4·|SRTT − R|      SRTT = 7/8·SRTT + 1/8·R          (2.3)
//!   overdue after     RTO = SRTT + max(G, 4·RTTVAR)                                              (2.2, 2.3)
//! ```
//! SRTT is the smoothed round-trip time, RTTVAR its variation, and G the least margin.
//!
//! Each ping has its own sequence number, which the `Ack` echoes. So the answer to a repeated ping gives a sample as
//! well. (Karn's rule forbids samples only if it is not known which request was answered; RFC 6298 §3.)
//!
//! In a large cluster, hours pass between two probes of one member. A cache of recently probed members would have
//! evicted each member by its next turn, and one estimate for all would be wrong for distant members. So each member
//! has its own estimate, in four bytes.

use alloc::vec::Vec;
use core::time::Duration;

use crate::members::Slot;

/// The unit of an estimate, in microseconds. The longest round trip that fits is 4.2 s.
const UNIT_MICROS: u64 = 64;

/// Estimate for one member in units of 64 µs. An SRTT of 0 means that nothing is known.
#[derive(Debug, Clone, Copy, Default)]
struct RttEstimate {
    srtt: u16,
    rttvar: u16,
}

/// The estimates, indexed by the members' slots in the member table.
#[derive(Debug, Clone, Default)]
pub(crate) struct RoundTrips(Vec<RttEstimate>);

impl RoundTrips {
    /// Adds a measured round trip.
    pub(crate) fn add_sample(&mut self, slot: Slot, rtt: Duration) {
        let len = self.0.len();
        let needed_len = slot as usize + 1;
        if len < needed_len {
            // Members are probed in a random order, so the vector grows only about ln N times for N members.
            self.0.reserve_exact(needed_len - len);
            self.0.resize(needed_len, RttEstimate::default());
        }

        let estimate = &mut self.0[slot as usize];
        let sample = u64::try_from(rtt.as_micros())
            .unwrap_or(u64::MAX)
            .div_ceil(UNIT_MICROS)
            .clamp(1, u16::MAX.into()) as u16;
        *estimate = if estimate.srtt == 0 {
            RttEstimate { srtt: sample, rttvar: sample.div_ceil(2) }
        } else {
            let average = |old: u16, new: u16, weight: u32| {
                // Rounded up, so that a steady value is reached from below as well.
                ((u32::from(old) * (weight - 1) + u32::from(new)).div_ceil(weight)) as u16
            };
            let rttvar = average(estimate.rttvar, estimate.srtt.abs_diff(sample), 4);
            RttEstimate { srtt: average(estimate.srtt, sample, 8), rttvar }
        };
    }

    /// Discards the estimate for a member. This is needed when the member did not answer, or when its slot is freed for
    /// another member.
    pub(crate) fn forget(&mut self, slot: Slot) {
        if let Some(estimate) = self.0.get_mut(slot as usize) {
            *estimate = RttEstimate::default();
        }
    }

    /// Returns the smoothed round-trip time (SRTT), or `None` if the member has no estimate.
    pub(crate) fn smoothed(&self, slot: Slot) -> Option<Duration> {
        self.estimate(slot)
            .map(|estimate| duration_from_units(estimate.srtt.into()))
    }

    /// Returns the retransmission timeout (RTO) with `margin_min` as G, or `None` if the member has no estimate.
    pub(crate) fn retransmission_timeout(&self, slot: Slot, margin_min: Duration) -> Option<Duration> {
        let estimate = self.estimate(slot)?;
        Some(
            duration_from_units(estimate.srtt.into())
                + margin_min.max(duration_from_units(4 * u64::from(estimate.rttvar))),
        )
    }

    fn estimate(&self, slot: Slot) -> Option<RttEstimate> {
        self.0.get(slot as usize).copied().filter(|estimate| estimate.srtt > 0)
    }
}

/// Converts a number of units, each `UNIT_MICROS` long, into a duration.
fn duration_from_units(units: u64) -> Duration {
    Duration::from_micros(units * UNIT_MICROS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[test]
    fn hand_worked_estimates() {
        let mut trips = RoundTrips::default();
        assert_eq!(
            (trips.smoothed(3), trips.retransmission_timeout(3, MS(1))),
            (None, None)
        );

        // R = 100: SRTT 100, RTTVAR 50, RTO 300. R = 140: RTTVAR 47.5, SRTT 105, RTO 295.
        trips.add_sample(3, MS(100));
        let near = |got: Duration, expected: f64| {
            assert!(
                (got.as_secs_f64() * 1e3 - expected).abs() < 0.5,
                "{got:?}, expected {expected} ms"
            );
        };
        near(trips.smoothed(3).unwrap(), 100.0);
        near(trips.retransmission_timeout(3, MS(1)).unwrap(), 300.0);

        trips.add_sample(3, MS(140));
        near(trips.smoothed(3).unwrap(), 105.0);
        near(trips.retransmission_timeout(3, MS(1)).unwrap(), 295.0);
        assert_eq!(trips.smoothed(2), None, "a neighbour of the slot is not the slot");

        trips.forget(3);
        assert_eq!(trips.smoothed(3), None);
    }

    #[test]
    fn a_steady_round_trip_leaves_the_least_margin_and_a_longer_one_is_followed() {
        let mut trips = RoundTrips::default();
        (0..50).for_each(|_| trips.add_sample(0, MS(20)));
        let overdue = trips.retransmission_timeout(0, MS(25)).unwrap();
        assert!((MS(44)..MS(46)).contains(&overdue), "{overdue:?}");

        trips.add_sample(0, MS(200));
        assert!(
            trips.retransmission_timeout(0, MS(25)).unwrap() > MS(200),
            "one sample is enough to wait for the next like it"
        );

        (0..50).for_each(|_| trips.add_sample(0, MS(200)));
        let smoothed = trips.smoothed(0).unwrap();
        assert!((MS(199)..=MS(201)).contains(&smoothed), "{smoothed:?}");
    }

    #[test]
    fn extreme_samples_do_no_harm() {
        let mut trips = RoundTrips::default();
        for rtt in [Duration::ZERO, Duration::MAX, Duration::ZERO, Duration::MAX] {
            trips.add_sample(0, rtt);
            assert!(
                trips
                    .retransmission_timeout(0, Duration::ZERO)
                    .is_some_and(|overdue| overdue <= Duration::from_secs(22))
            );
        }
    }
}
