//! Tracks the age of history that is dated far in the future, so that a module or a provider can expire it.
//!
//! Either the dates of such history are wrong, or the local clock is. It therefore expires once it has been observed
//! for as long as history is kept, which is right in both cases. History of this kind that arrives during a watch waits
//! for the next one, and so can stay twice as long.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::day_of;
use crate::model::DAY;

/// Returns the time from which history counts as far ahead: the start of the day after tomorrow (UTC).
pub fn future_horizon(now: i64) -> i64 {
    day_of(now) + 2 * DAY
}

/// The readings and summaries of a home that are dated far ahead, if there are any. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FutureHistory {
    pub readings: Option<FutureWatch>,
    pub summaries: Option<FutureWatch>,
}

/// A range of far-future history that is under observation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FutureWatch {
    /// The times that have been far ahead at every check so far.
    pub range: Range<i64>,
    /// The time for which the range has been observed, in milliseconds.
    pub age: i64,
    /// The time of the last check.
    seen: i64,
    /// A number by which the store recognises readings that have arrived since the first check. A module uses the
    /// sequence number of its last summarised reading, and a provider the count of readings in the range.
    pub tally: Option<i64>,
}

impl FutureHistory {
    /// Checks for history that is far ahead, and starts, ages or ends each watch accordingly. `readings` and
    /// `summaries` are the times just after the newest reading and the newest summary.
    pub fn update_watches(&mut self, now: i64, readings: i64, summaries: i64) {
        for (watch, end) in [
            (&mut self.readings, readings),
            (&mut self.summaries, summaries.max(readings)),
        ] {
            let new = FutureWatch {
                range: future_horizon(now)..end,
                age: 0,
                seen: now,
                tally: None,
            };
            let old = watch
                .take()
                .map(|old| old.aged_to(now))
                .filter(|old| !old.range.is_empty());
            *watch = (!new.range.is_empty()).then(|| old.unwrap_or(new));
        }
    }
}

impl FutureWatch {
    /// Returns the watch as of `now`. It ages by at most a day, so that a jump of the clock has little effect.
    fn aged_to(self, now: i64) -> Self {
        let range = self.range.start.max(future_horizon(now))..self.range.end;
        Self {
            range,
            age: self.age + (now - self.seen).clamp(0, DAY),
            seen: now,
            ..self
        }
    }
}

#[test]
fn a_wrong_clock_neither_widens_nor_ages_a_watch() {
    // Each check is a pair of the current day and the day on which the readings end. The result is the range and the
    // age of the final watch, in days.
    let final_watch = |checks: &[(i64, i64)]| {
        let mut ahead = FutureHistory::default();
        checks
            .iter()
            .for_each(|&(now, end)| ahead.update_watches(now * DAY, end * DAY, 0));
        ahead
            .readings
            .map(|watch| (watch.range.start / DAY..watch.range.end / DAY, watch.age / DAY))
    };

    assert_eq!(final_watch(&[(500, 900), (501, 950), (502, 990)]), Some((504..900, 2)));
    assert_eq!(
        final_watch(&[(500, 900), (0, 900)]),
        Some((502..900, 0)),
        "the clock falls back"
    );
    assert_eq!(
        final_watch(&[(0, 500), (300, 500)]),
        Some((302..500, 1)),
        "it jumps to another wrong time"
    );
    assert_eq!(final_watch(&[(0, 500), (500, 500)]), None, "it is corrected");
}
