//! Decides whether a collector may blame a module for its silence. After an outage of the provider itself, every module
//! seems silent until it has reconnected.
//!
//! It does no IO and reads no clock. Times are in milliseconds.

use hearsay_home_core::model::Now;

/// The longest time between two rounds of a process that works. After a longer one, the process or its database has
/// stood still, or the clock has stepped.
const ROUND_GAP_MAX: u64 = 20_000;

#[derive(Default)]
pub(super) struct SilenceTrust {
    last_round: Option<Now>,
    /// The time since which this collector could have heard any module, on the monotonic clock.
    listening_since: i64,
}

impl SilenceTrust {
    /// Records a round of the watch. `is_listening` is false if the provider is known not to hear modules now. Returns
    /// the time for which it has listened without a break.
    pub(super) fn on_round(&mut self, is_listening: bool, now: Now) -> i64 {
        let follows_closely =
            |last: Now| now.ticks.abs_diff(last.ticks).max(now.wall.abs_diff(last.wall)) <= ROUND_GAP_MAX;
        if !self.last_round.is_some_and(follows_closely) || !is_listening {
            self.listening_since = now.ticks;
        }

        self.last_round = is_listening.then_some(now);
        now.ticks - self.listening_since
    }
}
