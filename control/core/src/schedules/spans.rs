//! A compact set of the due times of a schedule, in which consecutive due times are stored as one span.
//!
//! A schedule uses it to remember which times have had their turn, so that no run is repeated if the clock goes back.

use serde::{Deserialize, Serialize};

use super::Calendar;
use crate::model::time::Time;

/// The maximum number of spans. Beyond that, the earliest two are merged, so the set may gain times but never loses
/// one.
const SPANS_MAX: usize = 64;

/// The first and the last time of each unbroken series of due times, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct DueTimeSpans(Vec<(Time, Time)>);

impl DueTimeSpans {
    /// Returns the end of the span that contains `time`, if there is such a span.
    pub(super) fn span_end(&self, time: Time) -> Option<Time> {
        self.0
            .iter()
            .find(|&&(first, last)| (first..=last).contains(&time))
            .map(|&(_, last)| last)
    }

    /// Adds a due time. Returns false if the set already contained it.
    pub(super) fn insert(&mut self, due: Time, calendar: &impl Calendar) -> bool {
        if self.span_end(due).is_some() {
            return false;
        }

        let place = self.0.partition_point(|&(first, _)| first < due);
        match self.0[..place].last_mut() {
            Some((_, last)) if calendar.after(*last) == Some(due) => *last = due,
            _ => self.0.insert(place, (due, due)),
        }

        if self.0.len() > SPANS_MAX {
            let (_, second_end) = self.0.remove(1);
            self.0[0].1 = second_end;
        }
        true
    }
}
