//! Decides when a direct query, or the response to one, is sent again.
//!
//! A caller usually waits for a direct query. So it is repeated as soon as its confirmation is overdue, by the rules of
//! RFC 6298. The failure detector's estimates do not suffice for that. In a large cluster, a member is probed only
//! every few minutes, and a probe does not wait behind a burst of queries.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::base::time::Instant;
use crate::config::Config;
use crate::detection::round_trips::RoundTrips;
use crate::members::Slot;

/// The least time by which a confirmation must be late. Timers are seldom more exact.
const MARGIN_MIN: Duration = Duration::from_millis(1);

/// The greatest number of times that a timeout is doubled. It prevents an overflow, while `probe_timeout` is the limit
/// that counts.
const DOUBLINGS_MAX: u8 = 24;

/// The transmissions of one message so far.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Transmissions {
    pub(crate) first_at: Instant,
    pub(crate) count: u8,
}

impl Transmissions {
    /// Returns true if the next transmission should also go through a third member.
    ///
    /// Such a copy makes both sides use the third member for several protocol periods, which doubles their round trip.
    /// One lost datagram, or a receiver that is busy for a moment, is no reason for that.
    pub(crate) fn suggest_broken_link(self, now: Instant, config: &Config) -> bool {
        let waited = now.since(self.first_at);
        waited >= config.probe_timeout || (self.count >= 2 && waited >= config.retransmission_min())
    }
}

/// Returns `timeout`, doubled this many times.
pub(crate) fn doubled(timeout: Duration, doublings: u8) -> Duration {
    timeout.saturating_mul(1 << doublings.min(DOUBLINGS_MAX))
}

/// The times that members have taken to confirm direct queries and responses.
///
/// The measurements are allocated with the first one, because most nodes of a large simulation never have any.
#[derive(Debug, Default)]
pub(crate) struct ConfirmationTimes(Option<Box<Measurements>>);

#[derive(Debug, Default)]
struct Measurements {
    round_trips: RoundTrips,
    /// For each member whose last confirmation needed repetitions, how often its timeout is doubled.
    doublings: BTreeMap<Slot, u8>,
}

impl ConfirmationTimes {
    /// Records that a member has confirmed a message.
    ///
    /// After a repetition it is unknown which copy was confirmed, so there is no sample. The timeout then stays doubled
    /// until there is one (Karn's algorithm), since a timeout below the round trip could otherwise never be corrected.
    pub(crate) fn on_confirmed(&mut self, now: Instant, member: Slot, sent: Transmissions) {
        let measured = self.0.get_or_insert_default();
        if sent.count == 1 {
            measured.round_trips.add_sample(member, now.since(sent.first_at));
            measured.doublings.remove(&member);
        } else {
            let doublings = measured.doublings.entry(member).or_default();
            *doublings = doublings.saturating_add(1);
        }
    }

    /// Returns the time after which a member's confirmation is overdue. Until the member has confirmed something, the
    /// round trips of the `probes` stand in. The result is at most `probe_timeout`.
    pub(crate) fn timeout(&self, member: Slot, probes: &RoundTrips, config: &Config) -> Duration {
        let estimate = |round_trips: &RoundTrips| {
            // On a steady path the variation tends to zero, and the slightest delay would cause a repetition.
            let margin_min = round_trips.smoothed(member)?.max(MARGIN_MIN);
            round_trips.retransmission_timeout(member, margin_min)
        };

        let measured = self.0.as_deref();
        let own_estimate = measured.and_then(|measured| estimate(&measured.round_trips));
        let Some(timeout) = own_estimate.or_else(|| estimate(probes)) else {
            return config.probe_timeout;
        };

        let doublings = measured.and_then(|measured| measured.doublings.get(&member).copied());
        doubled(timeout, doublings.unwrap_or(0)).min(config.probe_timeout)
    }

    /// Forgets a member, because its slot is freed for another.
    pub(crate) fn forget(&mut self, member: Slot) {
        if let Some(measured) = &mut self.0 {
            measured.round_trips.forget(member);
            measured.doublings.remove(&member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MICROS: fn(u64) -> Duration = Duration::from_micros;

    fn sent(count: u8) -> Transmissions {
        Transmissions { first_at: Instant::ZERO, count }
    }

    #[test]
    fn a_timeout_follows_the_samples_and_doubles_while_there_are_none() {
        let config = Config::lan();
        let mut probes = RoundTrips::default();
        let mut times = ConfirmationTimes::default();
        assert_eq!(times.timeout(3, &probes, &config), config.probe_timeout);

        // After a first sample R, the timeout is R + 4 · R/2.
        probes.add_sample(3, MICROS(640));
        assert_eq!(times.timeout(3, &probes, &config), MICROS(1_920));
        times.on_confirmed(Instant::ZERO + MICROS(6_400), 3, sent(1));
        assert_eq!(times.timeout(3, &probes, &config), MICROS(19_200));

        times.on_confirmed(Instant::from_millis(400), 3, sent(2));
        assert_eq!(times.timeout(3, &probes, &config), MICROS(38_400));
        for _ in 0..300 {
            times.on_confirmed(Instant::from_millis(400), 3, sent(2));
        }
        assert_eq!(times.timeout(3, &probes, &config), config.probe_timeout);

        for _ in 0..20 {
            times.on_confirmed(Instant::ZERO + MICROS(6_400), 3, sent(1));
        }
        assert_eq!(times.timeout(3, &probes, &config), MICROS(12_800));
    }

    #[test]
    fn one_loss_does_not_suggest_a_broken_link() {
        let config = Config::lan();
        let suggests = |count, millis| sent(count).suggest_broken_link(Instant::from_millis(millis), &config);

        assert!(!suggests(1, 499) && suggests(1, 500));
        assert!(!suggests(4, 24) && suggests(2, 25));
    }
}
