//! Counts meters whose total contains energy that has flowed back, as their makers define that total.
//!
//! - A Shelly's `aenergy` adds up both directions, and `ret_aenergy` is the part that was returned.
//! - Tasmota's `Total` is lowered by what it adds to `ExportActive`, if the firmware integrates the power itself, as on
//!   a Shelly EM. With a Modbus meter, `Total` can be the import alone. Only the readings tell which it is.
//!
//! This is applied when consumption is queried, so it holds for stored history and for a module of any release.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::model::DAY;
use crate::model::summary::{Amounts, HOUR, Summaries, day_of, hour_of};

/// A Tasmota's total is net on a day on which its falls match at least this share of the export. An import that only
/// loses its unsaved part at a restart stays below it.
const NET_SHARE_MIN: f64 = 0.1;

/// The rounding of a Tasmota's two totals, in kWh.
const ROUNDING_MAX: f64 = 0.005;

/// The way in which a meter's total contains returned energy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TwoWayTotal {
    Added,
    MaybeSubtracted,
}

impl TwoWayTotal {
    /// Returns the way of a point, and the ids of the points of its device that may count its returned energy.
    pub(super) fn of_point(point: &str) -> Option<(Self, Vec<String>)> {
        if let Some(component) = point.strip_suffix(".aenergy") {
            return Some((Self::Added, vec![format!("{component}.ret_aenergy")]));
        }

        // The total of all phases can come with one export, or with one for each phase.
        let phases = match point.strip_prefix("sensor.ENERGY.Total")? {
            "" => vec!["", ".0", ".1", ".2"],
            phase if phase.starts_with('.') => vec![phase],
            _ => return None,
        };
        let exports = phases.iter().map(|phase| format!("sensor.ENERGY.ExportActive{phase}"));
        Some((Self::MaybeSubtracted, exports.collect()))
    }
}

/// The energy that a meter has returned, by the start of the quarter hour.
#[derive(Debug, Default)]
pub(crate) struct ReturnedEnergy(BTreeMap<i64, f64>);

impl ReturnedEnergy {
    pub(super) fn add(&mut self, quarter: i64, amount: f64) {
        *self.0.entry(quarter).or_default() += amount;
    }

    pub(super) fn in_quarter(&self, quarter: i64) -> f64 {
        self.0.get(&quarter).copied().unwrap_or(0.0)
    }

    fn within(&self, times: Range<i64>) -> f64 {
        self.0.range(times).map(|(_, amount)| amount).sum()
    }

    /// Returns the UTC days on which a `total` fell as energy was returned. Each day is judged alone, so that its
    /// amount does not depend on the range of a query.
    pub(super) fn net_days(&self, total: &Summaries) -> BTreeSet<i64> {
        // The checked amount leaves small falls out, which reveals those that a later rise has made up for.
        let mut left_out: BTreeMap<i64, f64> = BTreeMap::new();
        for (start, Amounts { net, checked, .. }) in total.quarters() {
            *left_out.entry(hour_of(start)).or_default() += checked - net;
        }

        let mut fallen: BTreeMap<i64, f64> = BTreeMap::new();
        for (start, visible_fall) in total.hourly_falls() {
            // A fall beyond the returned energy is a reset or a false reading.
            let fall_max = self.within(start..start + HOUR) + ROUNDING_MAX;
            let falls = [visible_fall, left_out.get(&start).copied().unwrap_or(0.0)];
            let fall = falls.into_iter().filter(|&fall| fall <= fall_max).fold(0.0, f64::max);
            *fallen.entry(day_of(start)).or_default() += fall;
        }

        fallen.retain(|&day, fallen| {
            let returned = self.within(day..day + DAY);
            returned > 0.0 && *fallen >= NET_SHARE_MIN * returned
        });
        fallen.into_keys().collect()
    }
}
