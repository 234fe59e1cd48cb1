//! Logs the problems that an agent can diagnose (*troubles*), each with its remedy.
//!
//! The agent's tasks report a trouble each time they notice it. A separate task decides when to log it: at once, then
//! after one minute and after ten more, and then each hour, for as long as the trouble lasts.

mod diagnosis;

use std::collections::HashMap;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::handle::WeakHandle;
use crate::socket::receive_buffer_overflows;
pub(crate) use diagnosis::Diagnosis;

/// The maximum number of troubles that wait for the logging task, and also of those that it remembers. Further troubles
/// are not logged, but the agent's counters still count everything.
const TROUBLES_MAX: usize = 64;

/// The successive pauses between two log lines about the same trouble. The last pause repeats.
const REPEAT_INTERVALS: [Duration; 3] = [
    Duration::from_secs(60),
    Duration::from_secs(600),
    Duration::from_secs(3600),
];

/// The time after which a trouble counts as over if it has not been noticed again.
const TROUBLE_EXPIRY: Duration = Duration::from_secs(600);

/// The interval at which the counters of lost datagrams are checked.
const LOSS_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The number of checks after which the count of shortened exchanges starts again. An anti-entropy exchange is
/// shortened if it succeeded with short datagrams after one had failed.
const SHORTENED_WINDOW_CHECKS: u32 = 10;
/// The number of shortened exchanges that causes a warning. Single ones are ordinary loss.
const SHORTENED_EXCHANGES_MIN: u64 = 3;

/// A sender of troubles to the task that logs them. Sending never waits.
#[derive(Debug, Clone)]
pub(crate) struct Warnings(mpsc::Sender<Diagnosis>);

impl Warnings {
    /// Returns the sender, and the logging task for the caller to spawn.
    pub(crate) fn new() -> (Self, impl Future<Output = ()> + Send) {
        let (sender, troubles) = mpsc::channel(TROUBLES_MAX);
        (Self(sender), log_troubles(troubles))
    }

    /// Reports a trouble. It is dropped if too many are waiting.
    pub(crate) fn report(&self, trouble: Diagnosis) {
        let _ = self.0.try_send(trouble);
    }
}

/// Checks the counters of lost datagrams periodically until the agent stops, and reports losses that have grown.
pub(crate) async fn watch_losses(agent: WeakHandle, warnings: Warnings) {
    let mut losses = LossCounters::default();
    loop {
        sleep(LOSS_CHECK_INTERVAL).await;
        let counts = agent
            .with(|driver| {
                (
                    driver.network.socket.bound_address(),
                    driver.node.counters().syncs_shortened,
                )
            })
            .await;
        let Ok((bound, shortened)) = counts else { return };
        let overflows = bound.map_or(0, receive_buffer_overflows);
        for trouble in losses.check(overflows, shortened) {
            warnings.report(trouble);
        }
    }
}

/// The counts from earlier checks, with which the next check compares.
#[derive(Debug, Default)]
struct LossCounters {
    /// The number of overflows of the receive buffer at the last check.
    overflows: u64,
    /// The number of shortened exchanges when their count last started again.
    shortened: u64,
    /// The number of checks so far.
    checks: u32,
}

impl LossCounters {
    /// Takes the present counts, and returns a trouble for each kind of loss that has grown enough.
    fn check(&mut self, overflows: u64, shortened: u64) -> impl Iterator<Item = Diagnosis> + use<> {
        let has_overflowed = overflows > self.overflows;
        let loses_long_datagrams = shortened >= self.shortened + SHORTENED_EXCHANGES_MIN;

        self.overflows = overflows;
        self.checks += 1;
        if loses_long_datagrams || self.checks.is_multiple_of(SHORTENED_WINDOW_CHECKS) {
            self.shortened = shortened;
        }

        let troubles = [
            has_overflowed.then_some(Diagnosis::FullBuffer),
            loses_long_datagrams.then_some(Diagnosis::LongDatagramsLost),
        ];
        troubles.into_iter().flatten()
    }
}

/// Logs the reported troubles, as often as the schedule allows.
async fn log_troubles(mut troubles: mpsc::Receiver<Diagnosis>) {
    let mut schedule = WarningSchedule::default();
    while let Some(trouble) = troubles.recv().await {
        let cause = trouble.cause();
        let remedy = trouble.remedy();
        if schedule.should_log(&cause, Instant::now()) {
            warn!("{cause}: {remedy}");
        }
    }
}

/// The troubles that have been logged and are not over yet, by their cause.
#[derive(Debug, Default)]
struct WarningSchedule(HashMap<String, LoggedTrouble>);

#[derive(Debug)]
struct LoggedTrouble {
    /// The number of times that the trouble has been logged.
    log_count: usize,
    /// The time at which the trouble was last logged.
    logged_at: Instant,
    /// The time at which the trouble was last reported.
    noticed_at: Instant,
}

impl WarningSchedule {
    /// Records that a trouble was noticed at `now`, and returns true if it should be logged.
    fn should_log(&mut self, cause: &str, now: Instant) -> bool {
        self.0.retain(|_, logged| now - logged.noticed_at < TROUBLE_EXPIRY);

        if let Some(logged) = self.0.get_mut(cause) {
            logged.noticed_at = now;
            let pause = REPEAT_INTERVALS[logged.log_count.min(REPEAT_INTERVALS.len()) - 1];
            if now - logged.logged_at < pause {
                return false;
            }
            logged.log_count += 1;
            logged.logged_at = now;
            return true;
        }

        let has_room = self.0.len() < TROUBLES_MAX;
        if has_room {
            self.0.insert(
                cause.to_owned(),
                LoggedTrouble { log_count: 1, logged_at: now, noticed_at: now },
            );
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_is_written_at_once_and_then_more_and_more_rarely() {
        let start = Instant::now();
        let mut schedule = WarningSchedule::default();
        let mut written = |cause, seconds| schedule.should_log(cause, start + Duration::from_secs(seconds));

        let minutes: Vec<u64> = (0..=200).filter(|minute| written("a", minute * 60)).collect();
        assert_eq!(minutes, [0, 1, 11, 71, 131, 191]);

        assert!(written("b", 12_000) && !written("b", 12_030));
        assert!(written("b", 12_030 + 601), "it was over, and is back");
    }

    #[test]
    fn losses_are_told_when_they_grow() {
        let mut losses = LossCounters::default();
        let mut reported = |overflows, shortened| losses.check(overflows, shortened).collect::<Vec<_>>();

        assert!(reported(0, 1).is_empty());
        assert_eq!(reported(7, 2), [Diagnosis::FullBuffer]);
        assert_eq!(reported(7, 3), [Diagnosis::LongDatagramsLost]);
        assert_eq!(reported(8, 6), [Diagnosis::FullBuffer, Diagnosis::LongDatagramsLost]);
        assert!(
            (7..40)
                .step_by(2)
                .flat_map(|count| [count; 10])
                .all(|count| reported(8, count).is_empty()),
            "rare losses"
        );
    }

    #[test]
    fn a_flood_of_troubles_is_bounded() {
        let now = Instant::now();
        let mut schedule = WarningSchedule::default();
        let written = (0..1_000)
            .filter(|number| schedule.should_log(&number.to_string(), now))
            .count();
        assert_eq!((written, schedule.0.len()), (TROUBLES_MAX, TROUBLES_MAX));
    }
}
