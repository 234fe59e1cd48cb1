//! A set of due times that stays small.

use serde::{Deserialize, Serialize};

use super::Calendar;
use crate::model::time::Time;

/// Most spans. Beyond that the earliest two become one, so the set gains times and never loses one.
const SPANS_MAX: usize = 64;

/// The first and the last time of each unbroken series of due times, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Spans(Vec<(Time, Time)>);

impl Spans {
    /// Returns the end of the span that has this time.
    pub(super) fn end_around(&self, time: Time) -> Option<Time> {
        self.0.iter().find(|&&(first, last)| (first..=last).contains(&time)).map(|&(_, last)| last)
    }

    /// Adds a due time. Returns false if it was there.
    pub(super) fn insert(&mut self, due: Time, calendar: &impl Calendar) -> bool {
        if self.end_around(due).is_some() {
            return false;
        }
        let place = self.0.partition_point(|&(first, _)| first < due);
        match self.0[..place].last_mut() {
            Some((_, last)) if calendar.after(*last) == Some(due) => *last = due,
            _ => self.0.insert(place, (due, due)),
        }
        if self.0.len() > SPANS_MAX {
            self.0[0].1 = self.0.remove(1).1;
        }
        true
    }
}
