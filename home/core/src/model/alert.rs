//! Recognises alarms, low batteries and dead devices from the descriptions and values of their points.

use serde::{Deserialize, Serialize};

use super::channel::Alert;
use super::point::{Description, PointKind, Value};
#[cfg(feature = "schema")]
use super::schema;
use super::settings::Settings;
use super::virtual_point::virtual_name;

/// The percentage at or below which a battery is low.
const BATTERY_LOW_PERCENT: f64 = 15.0;

/// The time without a report after which a battery-powered sensor counts as dead, in milliseconds. Some sensors report
/// only once a day.
pub(crate) const SILENCE_MAX: i64 = 25 * 3_600_000;

/// The alarm that a binary point's value `true` signals.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "schema", schemars(transform = schema::plain_enum))]
pub(crate) enum AlarmClass {
    Moisture,
    Smoke,
    Gas,
    CarbonMonoxide,
    Heat,
    Cold,
    Jammed,
    Safety,
    Problem,
    Tamper,
    /// The owner's choice for a point that is no alarm although its class says so, such as a rain sensor.
    #[serde(rename = "none")]
    NoAlarm,
}

impl AlarmClass {
    /// Returns the word with which messages name the alarm.
    pub(crate) fn summary(self) -> &'static str {
        match self {
            Self::Moisture => "Leak",
            Self::Smoke => "Smoke",
            Self::Gas => "Gas",
            Self::CarbonMonoxide => "Carbon monoxide",
            Self::Heat => "Too hot",
            Self::Cold => "Too cold",
            Self::Jammed => "Jammed",
            Self::Safety => "Unsafe",
            Self::Problem => "Problem",
            Self::Tamper => "Tampering",
            Self::NoAlarm => "No alarm",
        }
    }
}

impl Description {
    /// Returns the alarm that the value `true` signals, or `None` if the point is not an alarm. The owner's choice in
    /// `settings` takes precedence over the point's class.
    pub(crate) fn alarm(&self, settings: &Settings) -> Option<AlarmClass> {
        if self.kind != PointKind::Bool {
            return None;
        }

        let chosen = settings
            .point(&self.device, &self.point)
            .and_then(|custom| custom.alarm);
        chosen
            .or_else(|| self.described_alarm())
            .filter(|&alarm| alarm != AlarmClass::NoAlarm)
    }

    /// Returns the alarm that follows from the point's class.
    pub(super) fn described_alarm(&self) -> Option<AlarmClass> {
        let is_binary_sensor = self.kind == PointKind::Bool && !self.writable;
        let class = self.traits.class.as_deref().filter(|_| is_binary_sensor)?;
        Some(match (class, self.traits.category) {
            ("moisture", _) => AlarmClass::Moisture,
            ("smoke", _) => AlarmClass::Smoke,
            ("gas", _) => AlarmClass::Gas,
            ("carbon_monoxide", _) => AlarmClass::CarbonMonoxide,
            ("jammed", _) => AlarmClass::Jammed,
            ("safety", _) => AlarmClass::Safety,
            ("problem", None) => AlarmClass::Problem,
            ("tamper", None) => AlarmClass::Tamper,
            _ => return None,
        })
    }

    pub(crate) fn is_battery(&self) -> bool {
        self.traits.class.as_deref() == Some("battery")
            && !self.writable
            && self.unit.as_deref().is_none_or(|unit| unit == "%")
    }

    /// Returns the alert that the point raises when it has the given value, if any.
    pub(crate) fn alert_for(&self, value: Option<&Value>, settings: &Settings) -> Option<Alert> {
        match value? {
            Value::Bool(true) if self.alarm(settings).is_some() => Some(Alert::Alarm),
            Value::Bool(true) if self.is_battery() => Some(Alert::Battery),
            Value::Number(level) if *level <= BATTERY_LOW_PERCENT && self.is_battery() => Some(Alert::Battery),
            _ => None,
        }
    }
}

/// A point's description, the time of its last fresh report, and whether it is available.
pub(crate) type PointLiveness<'a> = (&'a Description, Option<i64>, bool);

/// Returns whether a point has been silent for longer than the owner allows.
pub(crate) fn is_overdue((point, at, available): PointLiveness<'_>, settings: &Settings, now: i64) -> bool {
    // A provider's copy of the time is out of date while the module is cut off, so the module's verdict counts too.
    if available {
        return false;
    }

    let limit = settings
        .point(&point.device, &point.point)
        .and_then(|custom| custom.silence_max);
    limit.is_some_and(|limit| at.is_none_or(|at| now.saturating_sub(at) >= limit))
}

/// Returns whether the points are those of a measuring sensor with a battery, which reports at least once a day.
pub(crate) fn reports_daily<'a>(mut points: impl Iterator<Item = &'a Description> + Clone) -> bool {
    let is_measurement =
        |point: &Description| point.kind == PointKind::Number && point.traits.category.is_none() && !point.is_battery();
    points.clone().any(Description::is_battery) && points.any(is_measurement)
}

/// Returns whether a device is dead: all its main points are unavailable, one of its points has been silent for longer
/// than the owner allows, or it is a measuring sensor with a battery that has been silent for too long.
pub(crate) fn is_dead<'a>(
    points: impl Iterator<Item = PointLiveness<'a>> + Clone,
    settings: &Settings,
    now: i64,
) -> bool {
    // A virtual point is unavailable because of its inputs, whose own devices are reported.
    if points
        .clone()
        .all(|(point, ..)| virtual_name(&point.device, &point.point).is_some())
    {
        return false;
    }
    if points.clone().any(|point| is_overdue(point, settings, now)) {
        return true;
    }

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

    let last_report = points.clone().filter_map(|(_, at, _)| at).max();
    let is_silent = last_report.is_some_and(|at| now.saturating_sub(at) >= SILENCE_MAX)
        && reports_daily(points.clone().map(|(point, ..)| point));

    let is_available_main_point = |(point, _, available): PointLiveness<'a>| available && rank(point) == main_rank;
    is_silent || !points.into_iter().any(is_available_main_point)
}
