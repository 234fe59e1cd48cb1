//! Limits the rate at which the driver records events for failed logins, because anybody can cause them. Failures
//! beyond the limit are only counted. This module does no IO and reads no clock.

use std::time::Duration;

/// The kind of the events that record failed logins.
pub(super) const LOGIN_FAILED_EVENT: &str = "login.failed";

/// The maximum number of failures in one period that each get an event of their own.
const PERIOD_EVENTS_MAX: u64 = 10;
const RATE_PERIOD: Duration = Duration::from_secs(60);

/// The count of failed logins in the current period.
#[derive(Debug, Default)]
pub(super) struct FailedLogins {
    /// Time of the period's first failure.
    period_start: Duration,
    count: u64,
}

impl FailedLogins {
    /// Counts a failure, and returns whether it gets an event.
    pub(super) fn admit(&mut self, now: Duration) -> bool {
        if self.count == 0 {
            self.period_start = now;
        }
        self.count += 1;
        self.count <= PERIOD_EVENTS_MAX
    }

    /// Ends the period if its time is over or the server is stopping, and returns the number of its failures that got
    /// no event. Returns 0 while the period continues.
    pub(super) fn take_suppressed(&mut self, now: Duration, is_ending: bool) -> u64 {
        let is_over = is_ending || now.saturating_sub(self.period_start) >= RATE_PERIOD;
        if is_over {
            std::mem::take(&mut self.count).saturating_sub(PERIOD_EVENTS_MAX)
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_in_few_events() {
        let mut logins = FailedLogins::default();
        let mut admitted = 0;
        let mut suppressed_counts = Vec::new();

        for now in (0..130).map(Duration::from_secs) {
            let is_ending = false;
            suppressed_counts.extend(Some(logins.take_suppressed(now, is_ending)).filter(|&count| count > 0));
            admitted += (0..5).filter(|_| logins.admit(now)).count();
        }
        let is_ending = true;
        suppressed_counts.push(logins.take_suppressed(Duration::from_secs(130), is_ending));

        assert_eq!((admitted, suppressed_counts), (30, vec![290, 290, 40]));
    }
}
