//! Recognises alarms, low batteries and dead devices from the descriptions and values of their points. A point is one
//! value of a device, and its `class` is its function, such as `door` or `smoke`. Only secondary points, such as
//! diagnostic ones, have a `category`.

use super::channel::Alert;
use super::point::{Description, PointKind, Value};

/// The percentage at or below which a battery is low.
const BATTERY_LOW_PERCENT: f64 = 15.0;

/// The time without a report after which a battery-powered sensor counts as dead, in milliseconds. Some sensors report
/// only once a day.
pub(crate) const SILENCE_MAX: i64 = 25 * 3_600_000;

impl Description {
    /// Returns the name of the alarm that the value `true` signals, or `None` if the point is not an alarm.
    pub(crate) fn alarm_name(&self) -> Option<&'static str> {
        let class = self
            .traits
            .class
            .as_deref()
            .filter(|_| self.kind == PointKind::Bool && !self.writable)?;
        Some(match (class, self.traits.category) {
            ("moisture", _) => "Leak",
            ("smoke", _) => "Smoke",
            ("gas", _) => "Gas",
            ("carbon_monoxide", _) => "Carbon monoxide",
            ("jammed", _) => "Jammed",
            ("safety", _) => "Unsafe",
            ("problem", None) => "Problem",
            ("tamper", None) => "Tampering",
            _ => return None,
        })
    }

    /// Returns whether the point is an alarm whose name does not say what is wrong.
    pub(crate) fn has_vague_alarm(&self) -> bool {
        self.alarm_name().is_some() && self.traits.class.as_deref() == Some("problem")
    }

    pub(crate) fn is_battery(&self) -> bool {
        self.traits.class.as_deref() == Some("battery")
            && !self.writable
            && self.unit.as_deref().is_none_or(|unit| unit == "%")
    }

    /// Returns the alert that the point raises when it has the given value, if any.
    pub(crate) fn alert_for(&self, value: Option<&Value>) -> Option<Alert> {
        match value? {
            Value::Bool(true) if self.alarm_name().is_some() => Some(Alert::Alarm),
            Value::Bool(true) if self.is_battery() => Some(Alert::Battery),
            Value::Number(level) if *level <= BATTERY_LOW_PERCENT && self.is_battery() => Some(Alert::Battery),
            _ => None,
        }
    }
}

/// Returns whether a device is dead: all its main points are unavailable, or it is a measuring sensor with a battery
/// that has been silent for too long.
///
/// Each item of `points` is a description, the time of the point's last report, and whether the point is available.
pub(crate) fn is_dead<'a>(
    points: impl Iterator<Item = (&'a Description, Option<i64>, bool)> + Clone,
    now: i64,
) -> bool {
    // Triggers and diagnostic points often have no availability messages, so they count only if the device has no other
    // points.
    let rank = |point: &Description| {
        (
            matches!(point.kind, PointKind::Event | PointKind::Action),
            point.traits.category.is_some(),
        )
    };
    let Some(main_rank) = points.clone().map(|(point, ..)| rank(point)).min() else {
        return false;
    };

    let is_measurement =
        |point: &Description| point.kind == PointKind::Number && point.traits.category.is_none() && !point.is_battery();
    let last_report = points.clone().filter_map(|(_, at, _)| at).max();
    let is_silent = last_report.is_some_and(|at| now.saturating_sub(at) >= SILENCE_MAX)
        && points.clone().any(|(point, ..)| point.is_battery())
        && points.clone().any(|(point, ..)| is_measurement(point));

    let is_available_main_point =
        |(point, _, available): (&'a Description, Option<i64>, bool)| available && rank(point) == main_rank;
    is_silent || !points.into_iter().any(is_available_main_point)
}
