//! Limits the events about wrong passwords, which anybody can cause. It has no IO and no clock.

use std::time::Duration;

/// Kind of the events.
pub(super) const FAILED: &str = "login.failed";

/// Most failures in a period that get an event of their own.
const SINGLE_MAX: u64 = 10;
const PERIOD: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct FailedLogins {
    /// Time of the period's first failure.
    since: Duration,
    count: u64,
}

impl FailedLogins {
    /// Counts a failure, and returns whether it gets an event.
    pub(super) fn admit(&mut self, now: Duration) -> bool {
        if self.count == 0 {
            self.since = now;
        }
        self.count += 1;
        self.count <= SINGLE_MAX
    }

    /// Ends a period that is over, or any if the server ends. Returns the number of its failures without an event.
    pub(super) fn take_rest(&mut self, now: Duration, is_ending: bool) -> u64 {
        let is_over = is_ending || now.saturating_sub(self.since) >= PERIOD;
        if is_over { std::mem::take(&mut self.count).saturating_sub(SINGLE_MAX) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_in_few_events() {
        let (mut logins, mut single, mut rests) = (FailedLogins::default(), 0, Vec::new());
        for now in (0..130).map(Duration::from_secs) {
            rests.extend(Some(logins.take_rest(now, false)).filter(|&rest| rest > 0));
            single += (0..5).filter(|_| logins.admit(now)).count();
        }
        rests.push(logins.take_rest(Duration::from_secs(130), true));
        assert_eq!((single, rests), (30, vec![290, 290, 40]));
    }
}
