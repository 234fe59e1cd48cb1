//! The clock that the protocol (`gossip-core`) sees in a node of an experiment. It shows the same time as the node's
//! records, unless a test *holds* (freezes) it to imitate a suspended machine, or the plan's network lets it drift.

use std::time::Duration;

use gossip_core::Instant;

/// The protocol's clock. Like the clock of a suspended machine, it stands still while it is held, and lags behind the
/// real time afterwards.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CoreClock {
    /// The real time at which the hold ends.
    held_until: Duration,
    /// The time that the clock shows while it is held.
    held_time: Duration,
    /// The total time by which the clock lags behind once the hold has ended.
    lag: Duration,
}

impl CoreClock {
    /// Holds the clock for `duration`, starting at `now`. If the clock is already held, the hold is extended by
    /// `duration`.
    pub(crate) fn hold(&mut self, now: Instant, duration: Duration) {
        self.held_time = self.time_at(now).since(Instant::ZERO);
        self.held_until = now.since(Instant::ZERO).max(self.held_until) + duration;
        self.lag += duration;
    }

    /// Returns the time that the clock shows at the real time `now`.
    pub(crate) fn time_at(&self, now: Instant) -> Instant {
        let now = now.since(Instant::ZERO);
        let shown = if now < self.held_until {
            self.held_time
        } else {
            now - self.lag
        };
        Instant::ZERO + shown
    }
}

/// An error in the rate of a clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Drift {
    /// The time at which the clock was exact, in nanoseconds.
    pub(crate) exact_at_ns: u64,
    /// The error in parts per million. A positive value makes the clock fast.
    pub(crate) ppm: i32,
}

impl Drift {
    /// Returns what the clock shows at the time `at`.
    pub(crate) fn apply(self, at: Instant) -> Instant {
        let elapsed_ns = at.as_nanos().saturating_sub(self.exact_at_ns);
        let error_ns = i128::from(elapsed_ns) * i128::from(self.ppm) / 1_000_000;
        Instant::from_nanos(at.as_nanos().saturating_add_signed(error_ns as i64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_held_clock_stands_still_and_then_goes_on_without_a_jump() {
        let at = Instant::from_millis;
        let seconds = Duration::from_secs;
        let mut clock = CoreClock::default();
        assert_eq!(clock.time_at(at(7_000)), at(7_000));

        clock.hold(at(10_000), seconds(3));
        let shown = |clock: &CoreClock| [10_000, 12_999, 13_000, 14_000].map(|now| clock.time_at(at(now)));
        assert_eq!(shown(&clock), [10_000, 10_000, 10_000, 11_000].map(at));

        clock.hold(at(12_000), seconds(1));
        assert_eq!(shown(&clock), [10_000; 4].map(at), "it is held until 14 s");
        assert_eq!(clock.time_at(at(15_000)), at(11_000));
    }
}
