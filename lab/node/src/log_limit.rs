//! Limits the rate of the log lines that other nodes can cause this agent to write. A forged datagram that names five
//! hundred members would otherwise produce five hundred lines.

use std::sync::{Mutex, PoisonError};

use tracing::{Level, enabled, warn};

/// The number of lines that may be logged in one burst. A cluster of this many nodes can start without any line being
/// omitted.
const BURST_LINES: u64 = 1_000;

/// The time after which one more line is allowed once the burst is used up, in nanoseconds.
const INTERVAL_NS: u64 = 100_000_000;

/// A rate limiter that allows a burst of `BURST_LINES` lines, and then one line per `INTERVAL_NS`.
#[derive(Debug)]
struct LogLimit {
    /// The time at which the lines so far would be finished if they had been logged at one per `INTERVAL_NS`, in
    /// nanoseconds.
    due_ns: u64,
    /// The number of lines that were omitted since the last allowed line.
    omitted: u64,
}

/// The limiter is global, because the whole process shares one log.
static LOG_LIMIT: Mutex<LogLimit> = Mutex::new(LogLimit { due_ns: 0, omitted: 0 });

/// Returns true if a line may be logged now. If lines were omitted before this one, it first logs their number. At the
/// level `debug` there is no limit.
pub(crate) fn allows(now_ns: u64) -> bool {
    if enabled!(Level::DEBUG) {
        return true;
    }

    let allowed = LOG_LIMIT
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .try_acquire(now_ns);
    if let Some(omitted @ 1..) = allowed {
        warn!(omitted, "lines about members were omitted: --log debug shows all");
    }
    allowed.is_some()
}

impl LogLimit {
    /// Counts a line. Returns `None` if the line must be omitted, and otherwise the number of lines that were omitted
    /// directly before it.
    fn try_acquire(&mut self, now_ns: u64) -> Option<u64> {
        let due_ns = self.due_ns.max(now_ns) + INTERVAL_NS;
        if due_ns > now_ns + BURST_LINES * INTERVAL_NS {
            self.omitted += 1;
            return None;
        }

        self.due_ns = due_ns;
        Some(std::mem::take(&mut self.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_burst_one_line_per_interval_is_allowed_and_the_others_are_counted() {
        let mut limit = LogLimit { due_ns: 0, omitted: 0 };
        let now = 7 * INTERVAL_NS;
        let allowed = |limit: &mut LogLimit, now| (0..5_000).filter(|_| limit.try_acquire(now).is_some()).count();

        assert_eq!(allowed(&mut limit, now), 1_000);
        assert_eq!(limit.try_acquire(now + INTERVAL_NS), Some(4_000));
        assert_eq!(limit.try_acquire(now + INTERVAL_NS), None);
        assert_eq!(limit.try_acquire(now + 2 * INTERVAL_NS), Some(1));
        assert_eq!(
            allowed(&mut limit, now + 2_000 * INTERVAL_NS),
            1_000,
            "a quiet time restores the burst"
        );
    }
}
