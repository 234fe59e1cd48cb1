//! Records when this node started each of its events, from its own start on and in logarithmic space.
//!
//! The node uses this to determine which of its events a member should have received, given that member's uptime. The
//! older the events, the coarser their recorded times.

use alloc::vec::Vec;
use core::time::Duration;

use crate::base::time::Instant;

/// Events are merged into a run that lasts at most their age divided by this number, or one millisecond. That leaves
/// fewer than 2 · 64 · ln(age in ms) runs.
const AGE_DIVISOR: u32 = 64;

/// Merging does not begin before there are this many runs.
const RUNS_MIN: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Timeline {
    runs: Vec<EventRun>,
    /// Number of runs after the last merge.
    runs_after_merge: usize,
}

/// Consecutive events that share one entry of the timeline.
#[derive(Debug)]
struct EventRun {
    /// The number of the run's first event.
    first_number: u64,
    /// The start time of the first event.
    first_started: Instant,
    /// The start time of the last event.
    last_started: Instant,
}

impl Timeline {
    /// Records that the event `number` started at `now`. Merges old runs whenever their count has doubled.
    pub(super) fn push(&mut self, now: Instant, number: u64) {
        if self.runs.len() >= RUNS_MIN.max(2 * self.runs_after_merge) {
            self.runs.dedup_by(|later, run| {
                let span_max = (now.since(later.last_started) / AGE_DIVISOR).max(Duration::from_millis(1));
                let merges = later.last_started.since(run.first_started) <= span_max;
                if merges {
                    run.last_started = later.last_started;
                }
                merges
            });
            self.runs_after_merge = self.runs.len();
        }

        self.runs.push(EventRun {
            first_number: number,
            first_started: now,
            last_started: now,
        });
    }

    /// Returns the number of the first event that is known to have started at `time` or later.
    pub(super) fn first_since(&self, time: Instant) -> Option<u64> {
        let index = self.runs.partition_point(|run| run.first_started < time);
        self.runs.get(index).map(|run| run.first_number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_is_a_small_part_of_the_age_and_never_includes_an_earlier_event() {
        const EVENTS: u64 = 200_000;
        let mut timeline = Timeline::default();
        (0..EVENTS).for_each(|number| timeline.push(Instant::from_millis(number * 10), number));

        assert!(timeline.runs.len() < 2_000, "{}", timeline.runs.len());
        for number in (0..EVENTS).step_by(997) {
            let first = timeline.first_since(Instant::from_millis(number * 10)).unwrap();
            assert!(
                (number..=number + (EVENTS - number) / 64).contains(&first),
                "{first} for {number}"
            );
        }
    }
}
