//! The age of history that is dated far ahead.
//!
//! Either its dates or our own clock are wrong. So it expires when it has been seen for as long as history is kept,
//! which is right in both cases.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::day_of;
use crate::model::DAY;

/// Returns the time from which history is far ahead. It is the start of a day.
pub(crate) fn horizon(now: i64) -> i64 {
    day_of(now) + 2 * DAY
}

/// The history of a home that is far ahead. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ahead {
    pub(crate) readings: Option<Watch>,
    pub(crate) summaries: Option<Watch>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Watch {
    /// The times that have been far ahead at each look.
    pub(crate) range: Range<i64>,
    pub(crate) age: i64,
    seen: i64,
    /// A number by which the store recognises that readings have arrived since the first look.
    pub(crate) tally: Option<i64>,
}

impl Ahead {
    /// Takes the times after the newest reading and after the newest summary.
    pub(crate) fn look(&mut self, now: i64, readings: i64, summaries: i64) {
        for (watch, end) in [(&mut self.readings, readings), (&mut self.summaries, summaries.max(readings))] {
            let new = Watch { range: horizon(now)..end, age: 0, seen: now, tally: None };
            let old = watch.take().map(|old| old.at(now)).filter(|old| !old.range.is_empty());
            *watch = (!new.range.is_empty()).then(|| old.unwrap_or(new));
        }
    }
}

impl Watch {
    /// A jump of the clock counts as a day at most.
    fn at(self, now: i64) -> Self {
        let range = self.range.start.max(horizon(now))..self.range.end;
        Self { range, age: self.age + (now - self.seen).clamp(0, DAY), seen: now, ..self }
    }
}

#[test]
fn a_wrong_clock_neither_widens_nor_ages_a_watch() {
    let last = |looks: &[(i64, i64)]| {
        let mut ahead = Ahead::default();
        looks.iter().for_each(|&(now, end)| ahead.look(now * DAY, end * DAY, 0));
        ahead.readings.map(|it| (it.range.start / DAY..it.range.end / DAY, it.age / DAY))
    };
    assert_eq!(last(&[(500, 900), (501, 950), (502, 990)]), Some((504..900, 2)));
    assert_eq!(last(&[(500, 900), (0, 900)]), Some((502..900, 0)), "the clock falls back");
    assert_eq!(last(&[(0, 500), (300, 500)]), Some((302..500, 1)), "it jumps to another wrong time");
    assert_eq!(last(&[(0, 500), (500, 500)]), None, "it is corrected");
}
