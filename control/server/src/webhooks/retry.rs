//! Decides what a webhook does after a failed attempt to send a message. This module does no IO and reads no clock.

use std::time::Duration;

#[cfg(test)]
use hearsay_control::schema::plain_enum;
use serde::{Deserialize, Serialize};

/// The pauses between the attempts to send a message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookBackoff", transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub(crate) enum Backoff {
    /// The default: 1 s to 30 s, without end.
    #[default]
    Quick,
    /// The schedule that the Standard Webhooks specification gives under "Deliverability and reliability".
    /// The pauses are 5 s to a day, and the status 410 or the tenth failure disables the webhook.
    Standard,
}

/// A failed attempt to send a message.
pub(crate) struct DeliveryFailure {
    pub(crate) detail: String,
    /// The HTTP status, if the receiver has responded.
    pub(crate) status: Option<u16>,
    /// The delay that the receiver requested with `Retry-After`.
    pub(crate) retry_after: Option<Duration>,
}

/// The decision after a failed attempt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AfterFailure {
    /// Send the message again after this pause.
    Retry(Duration),
    /// Keep the message for an admin, and go on with the next one.
    SetAside,
    /// Send nothing more until an admin resumes the webhook. The text is the reason.
    Disable(String),
}

/// The failed attempts to send one message.
pub(crate) struct DeliveryAttempts {
    backoff: Backoff,
    failures: usize,
    /// The number of the latest attempts that all got the status 500.
    server_errors: usize,
}

impl DeliveryAttempts {
    pub(crate) fn new(backoff: Backoff) -> Self {
        Self { backoff, failures: 0, server_errors: 0 }
    }

    /// Counts a failure, and decides what follows. `random` chooses the jitter.
    pub(crate) fn on_failure(&mut self, failure: &DeliveryFailure, may_set_aside: bool, random: u8) -> AfterFailure {
        let earlier_failures = self.failures;
        self.failures += 1;
        self.server_errors = match failure.status {
            Some(500) => self.server_errors + 1,
            _ => 0,
        };

        // Other failures, such as 401, 404 or 503, say nothing about the message, and would hit the next one too.
        let is_refused = matches!(failure.status, Some(400 | 413 | 422)) || self.server_errors >= SERVER_ERRORS_MAX;
        if is_refused && may_set_aside {
            return AfterFailure::SetAside;
        }

        let requested = failure.retry_after.unwrap_or_default();
        match self.backoff {
            Backoff::Quick => {
                let pause = QUICK_PAUSES[earlier_failures.min(QUICK_PAUSES.len() - 1)];
                AfterFailure::Retry(pause.max(requested.min(QUICK_RETRY_AFTER_MAX)))
            }
            Backoff::Standard if failure.status == Some(410) => AfterFailure::Disable(failure.detail.clone()),
            Backoff::Standard => match STANDARD_PAUSES.get(earlier_failures) {
                Some(&pause) => AfterFailure::Retry(jitter(pause, random).max(requested.min(STANDARD_RETRY_AFTER_MAX))),
                None => AfterFailure::Disable(format!("{} attempts have failed: {}", self.failures, failure.detail)),
            },
        }
    }
}

/// Returns between 80 % and 120 % of a pause.
fn jitter(pause: Duration, random: u8) -> Duration {
    pause.mul_f64(0.8 + 0.4 * f64::from(random) / f64::from(u8::MAX))
}

/// The number of responses 500 in a row after which a message counts as one that crashes its receiver.
const SERVER_ERRORS_MAX: usize = 5;

/// The last of these pauses is repeated.
const QUICK_PAUSES: [Duration; 6] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
    Duration::from_secs(16),
    Duration::from_secs(30),
];
const QUICK_RETRY_AFTER_MAX: Duration = Duration::from_mins(10);

const STANDARD_PAUSES: [Duration; 9] = [
    Duration::from_secs(5),
    Duration::from_mins(5),
    Duration::from_mins(30),
    Duration::from_hours(2),
    Duration::from_hours(5),
    Duration::from_hours(10),
    Duration::from_hours(14),
    Duration::from_hours(20),
    Duration::from_hours(24),
];
const STANDARD_RETRY_AFTER_MAX: Duration = Duration::from_hours(24);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the decision after each of the statuses, as seconds or a word. The receiver asks for `retry_after`
    /// seconds.
    fn decisions((backoff, may_set_aside): (Backoff, bool), statuses: &[u16], retry_after: u64, random: u8) -> String {
        let mut attempts = DeliveryAttempts::new(backoff);
        let decide = |&status: &u16| {
            let failure = DeliveryFailure {
                detail: String::new(),
                status: Some(status),
                retry_after: Some(Duration::from_secs(retry_after)),
            };
            match attempts.on_failure(&failure, may_set_aside, random) {
                AfterFailure::Retry(pause) => format!("{:.0}", pause.as_secs_f64()),
                AfterFailure::SetAside => "aside".to_owned(),
                AfterFailure::Disable(_) => "disable".to_owned(),
            }
        };
        statuses.iter().map(decide).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_default_repeats_after_every_status() {
        let quick = (Backoff::Quick, false);

        assert_eq!(
            decisions(quick, &[410, 422, 500, 500, 500, 500, 500], 0, 0),
            "1 2 4 8 16 30 30"
        );
        assert_eq!(decisions(quick, &[429], u64::MAX, 0), "600");
    }

    #[test]
    fn the_standard_backoff_has_jitter_and_an_end() {
        let standard = (Backoff::Standard, false);

        assert_eq!(
            decisions(standard, &[503; 10], 0, 0),
            "4 240 1440 5760 14400 28800 40320 57600 69120 disable"
        );
        assert_eq!(decisions(standard, &[503, 503, 410], 0, u8::MAX), "6 360 disable");
        assert_eq!(decisions(standard, &[429, 429], 60, 0), "60 240");
        assert_eq!(decisions(standard, &[429], u64::MAX, 0), "86400");
    }

    #[test]
    fn only_a_failure_that_points_to_the_message_sets_it_aside() {
        let setting_aside = (Backoff::Quick, true);

        assert_eq!(
            decisions(setting_aside, &[401, 404, 429, 503, 413], 0, 0),
            "1 2 4 8 aside"
        );
        assert_eq!(
            decisions(setting_aside, &[500, 502, 500, 500, 500, 500, 500], 0, 0),
            "1 2 4 8 16 30 aside"
        );
    }
}
