//! Stores *marks* among a point's readings, which tell the hourly summaries what the numbers alone do not: that the
//! unit has changed, or that a counter has begun a new cycle from 0.

use std::collections::BTreeMap;

use super::House;
use crate::devices::PointHandle;
use crate::model::Now;
use crate::model::point::Value;
use crate::model::summary::units::{CYCLE_MARK, unit_mark};

/// The prefix of the names under which the starts of cycles are saved in the database.
const STATE_PREFIX: &str = "cycle/";

/// The time at which each counter last began to count from 0, as its device writes it, by the id of its series.
#[derive(Default)]
pub(super) struct CycleStarts(BTreeMap<i64, String>);

impl CycleStarts {
    pub(super) fn load(states: &BTreeMap<String, String>) -> Self {
        let read = |(name, json): (&String, &String)| {
            let series = name.strip_prefix(STATE_PREFIX)?.parse().ok()?;
            Some((series, serde_json::from_str(json).ok()?))
        };
        Self(states.iter().filter_map(read).collect())
    }
}

impl House {
    /// Compares the unit of a point that has just been described with the unit of its series.
    pub(super) fn mark_changed_unit(&mut self, handle: PointHandle, now: Now) {
        let Some(point) = self.points.get_mut(handle.0).and_then(Option::as_mut) else {
            return;
        };
        let series = &mut point.series;
        let Some(unit) = point.description.unit.as_ref() else {
            return;
        };
        if series.unit.as_ref() == Some(unit) {
            return;
        }

        let former_unit = series.unit.replace(unit.clone());
        if series.id.is_some() {
            self.dirty_points.insert(handle);
        }
        if let Some(mark) = former_unit.and_then(|former_unit| unit_mark(&former_unit, unit)) {
            self.add_mark(handle, mark, now);
        }
    }

    /// Compares the start of a counter's cycle with the one that its previous report named.
    pub(super) fn mark_new_cycle(&mut self, handle: PointHandle, start: String, now: Now) {
        let Some(id) = self.point_mut_unsaved(handle).and_then(|point| point.series.id) else {
            return;
        };
        if self.cycle_starts.0.get(&id) == Some(&start) {
            return;
        }

        self.unsaved.set_state(format!("{STATE_PREFIX}{id}"), &start);
        if self.cycle_starts.0.insert(id, start).is_some() {
            self.add_mark(handle, Value::Text(CYCLE_MARK.to_owned()), now);
        }
    }

    /// Stores a mark after the last reading of a point. A point without readings needs none.
    fn add_mark(&mut self, handle: PointHandle, mark: Value, now: Now) {
        let Some(series) = self.points[handle.0].as_mut().map(|point| &mut point.series) else {
            return;
        };
        let Some((id, last_reading_at)) = series.id.zip(series.stored_at) else {
            return;
        };

        let at = now.wall.max(last_reading_at + 1);
        series.stored_at = Some(at);
        // The next report must be stored even if its number is the same.
        series.stored_value = None;
        self.unsaved.add_reading(id, at, mark);
    }
}
