//! Notices that a device describes a point (one of its values) in another unit than that of its latest readings, and
//! stores a mark among the readings, with which the hourly summaries convert them.

use super::House;
use crate::devices::PointHandle;
use crate::model::Now;
use crate::model::summary::units::unit_mark;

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
        let Some(id) = series.id else { return };
        self.dirty_points.insert(handle);

        let mark = former_unit.and_then(|former_unit| unit_mark(&former_unit, unit));
        if let Some((mark, last_reading_at)) = mark.zip(series.stored_at) {
            let at = now.wall.max(last_reading_at + 1);
            series.stored_at = Some(at);
            // The next report must be stored even if its number is the same.
            series.stored_value = None;
            self.unsaved.add_reading(id, at, mark);
        }
    }
}
