//! Defines thermostats, as the settings store them among the virtual points. `house::guards::thermostat` runs them.
//!
//! A thermostat is the device `virtual:NAME`. Its points are the dial, the mode, the temperature, and what it is doing.

use std::collections::BTreeSet;
use std::iter;

use serde::{Deserialize, Serialize};

use super::place::{Moment, Place, TimeOfDay, Weekdays};
use super::point::{Description, PointKind, Value};
use super::rule::{Condition, PointDescriptions, PointIds, prefix_field};
#[cfg(feature = "schema")]
use super::schema;
use super::settings::Settings;
use super::view::serialize_number;
use super::virtual_point::POINT_ID;
use super::{Error, invalid};

pub(crate) const MODE_ID: &str = "mode";

/// The ids of a thermostat's points. The dial comes first.
pub(crate) const POINT_IDS: [&str; 4] = [POINT_ID, MODE_ID, "temperature", "action"];

pub(crate) const MODE_HEAT: &str = "heat";
pub(crate) const MODE_AWAY: &str = "away";
pub(crate) const MODE_OFF: &str = "off";

/// The maximum number of heaters, and also of windows.
const POINTS_MAX: usize = 20;

const WEEK_ENTRIES_MAX: usize = 50;

/// Keeps a room warm. It is the device `virtual:NAME`, with four points.
///
/// `value` is the dial, from 5 to 35 °C or 41 to 95 °F. It starts at 20 °C or 68 °F. `mode` is `heat`, `away` or `off`.
/// Members and rules set these two. `temperature` is the sensor's value.
///
/// `action` is `heating`, `idle` or `off`. Otherwise it names an obstacle: `window`, `lost` (the sensor), `paused`,
/// `guarded` (a guard or a rule keeps the heater off) or `failing` (a heater does not obey). A thermostat whose heater
/// a person or a rule has turned off is `paused` for an hour, or until the dial is turned.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Thermostat {
    /// A temperature in °C or °F, which is also the unit of the other fields. While it is lost, the heaters are off.
    pub(crate) sensor: PointIds,
    /// 1 to 20 switches, or points with the modes `heat` and `off`. Each is kept off above the upper limit, with an
    /// open window, without the sensor, and in the mode `off`. It also goes off when the thermostat is deleted.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = POINTS_MAX)))]
    pub(crate) heaters: Vec<PointIds>,
    /// Up to 20 contacts, which are `true` while they are open. One that is lost counts as closed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = POINTS_MAX)))]
    pub(crate) windows: Vec<PointIds>,
    /// Up to 50 times at which the dial is turned. A turn by hand lasts until the next one. After an outage, the latest
    /// one applies. It needs the home's zone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = WEEK_ENTRIES_MAX)))]
    pub(crate) week: Vec<WeekEntry>,
    /// The target in the mode `away`, which ignores the dial. It has the dial's range. The default is 16 °C or 61 °F.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    away: Option<f64>,
    /// The distance between turning on and turning off, from 0.1 to 10 degrees. The target lies in the middle. The
    /// default is 1 °C or 2 °F.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0.1, max = 10)))]
    hysteresis: Option<f64>,
}

/// A time at which the dial is turned.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) struct WeekEntry {
    /// The time of day: `HH:MM`, `HH:MM:SS`, `sunrise` or `sunset`.
    at: TimeOfDay,
    /// The days of the week, such as `["sat", "sun"]`. The default is every day.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::Days>"))]
    days: Weekdays,
    /// The dial's new value, from 5 to 35 °C or 41 to 95 °F.
    pub(crate) target: f64,
}

/// The range and the defaults of a thermostat, in one unit.
pub(crate) struct Scale {
    min: f64,
    max: f64,
    step: f64,
    pub(crate) initial: f64,
    away: f64,
    hysteresis: f64,
}

impl Scale {
    pub(crate) fn of(unit: Option<&str>) -> Self {
        if unit == Some("°F") {
            Self {
                min: 41.0,
                max: 95.0,
                step: 1.0,
                initial: 68.0,
                away: 61.0,
                hysteresis: 2.0,
            }
        } else {
            Self {
                min: 5.0,
                max: 35.0,
                step: 0.5,
                initial: 20.0,
                away: 16.0,
                hysteresis: 1.0,
            }
        }
    }
}

impl WeekEntry {
    fn coincides_with(&self, other: &Self) -> bool {
        let days = self.days.as_ref().zip(other.days.as_ref());
        self.at == other.at && days.is_none_or(|(own, other)| !own.is_disjoint(other))
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment { at: self.at, offset: 0, days: self.days.clone() }
    }
}

/// Returns the value that turns a heater on or off. A heater is a switch, or has the modes `heat` and `off`.
pub(crate) fn heater_value(kind: PointKind, is_on: bool) -> Value {
    match kind {
        PointKind::Text => Value::Text(if is_on { MODE_HEAT } else { MODE_OFF }.to_owned()),
        _ => Value::Bool(is_on),
    }
}

impl Thermostat {
    pub(crate) fn away(&self, scale: &Scale) -> f64 {
        self.away.unwrap_or(scale.away)
    }

    pub(crate) fn hysteresis(&self, scale: &Scale) -> f64 {
        self.hysteresis.unwrap_or(scale.hysteresis)
    }

    pub(crate) fn has_heater(&self, device: &str, point: &str) -> bool {
        self.heaters
            .iter()
            .any(|heater| heater.device == device && heater.point == point)
    }

    /// Returns the points that the thermostat reads or sets.
    pub(crate) fn used_points(&self) -> impl Iterator<Item = &PointIds> {
        iter::once(&self.sensor).chain(&self.heaters).chain(&self.windows)
    }

    /// Describes the points of [`POINT_IDS`]. `base` has the device, with the unit of its temperatures.
    pub(super) fn descriptions(base: &Description) -> [Description; 4] {
        let scale = Scale::of(base.unit.as_deref());
        let describe = |point: &str, name: &str, kind, class: Option<&str>| {
            let mut description = base.clone();
            point.clone_into(&mut description.point);
            name.clone_into(&mut description.name);
            description.kind = kind;
            description.unit.take_if(|_| kind != PointKind::Number);
            description.traits.component = Some("climate".to_owned());
            description.traits.class = class.map(str::to_owned);
            description
        };

        let [dial, mode, temperature, action] = POINT_IDS;
        [
            Description {
                writable: true,
                min: Some(scale.min),
                max: Some(scale.max),
                step: Some(scale.step),
                ..describe(dial, "Target", PointKind::Number, Some("target_temperature"))
            },
            Description {
                writable: true,
                options: [MODE_HEAT, MODE_AWAY, MODE_OFF].map(str::to_owned).into(),
                ..describe(mode, "Mode", PointKind::Text, None)
            },
            describe(temperature, "Temperature", PointKind::Number, Some("temperature")),
            describe(action, "Action", PointKind::Text, None),
        ]
    }

    /// Checks the properties that do not depend on other points. `unit` is that of the temperatures.
    pub(super) fn check_form(&self, unit: Option<&str>) -> Result<(), Error> {
        self.used_points().try_for_each(PointIds::check_form)?;
        if !(1..=POINTS_MAX).contains(&self.heaters.len()) {
            return Err(invalid("heaters", format!("list 1 to {POINTS_MAX} points")));
        }
        if self.windows.len() > POINTS_MAX {
            return Err(invalid("windows", format!("list at most {POINTS_MAX} points")));
        }
        if self.week.len() > WEEK_ENTRIES_MAX {
            return Err(invalid("week", format!("list at most {WEEK_ENTRIES_MAX} entries")));
        }
        if self.hysteresis.is_some_and(|degrees| !(0.1..=10.0).contains(&degrees)) {
            return Err(invalid("hysteresis", "use 0.1 to 10 degrees"));
        }

        let Scale { min, max, .. } = Scale::of(unit);
        let check_target = |field: &str, target: f64| {
            if (min..=max).contains(&target) {
                return Ok(());
            }
            Err(invalid(
                field,
                format!("use {min} to {max} {}", unit.unwrap_or("degrees")),
            ))
        };
        self.away.iter().try_for_each(|&away| check_target("away", away))?;

        for (index, entry) in self.week.iter().enumerate() {
            check_target(&format!("week[{index}].target"), entry.target)?;
            if self.week[..index].iter().any(|earlier| earlier.coincides_with(entry)) {
                let detail = "an earlier entry has this time on the same day: keep one of them";
                return Err(invalid(&format!("week[{index}].at"), detail));
            }
            if entry.days.as_ref().is_some_and(BTreeSet::is_empty) {
                let remedy = "list at least one day, or omit them for all days";
                return Err(invalid(&format!("week[{index}].days"), remedy));
            }
        }
        Ok(())
    }

    /// Checks that the home's place has what the week needs.
    pub(super) fn check_place(&self, place: &Place) -> Result<(), Error> {
        let mut moments = self.week.iter().map(|entry| Condition::Moment(entry.moment()));
        let checked = moments.try_for_each(|moment| moment.check_place(place));
        checked.map_err(|error| prefix_field("week", error))
    }

    /// Checks the thermostat's use of the devices that `is_chosen` selects.
    pub(super) fn check_points_where(
        &self,
        is_chosen: impl Fn(&str) -> bool,
        points: &dyn PointDescriptions,
    ) -> Result<(), Error> {
        let check = |field: String, ids: &PointIds, suits: fn(&Description) -> bool, remedy: &str| {
            if !is_chosen(&ids.device) {
                return Ok(());
            }
            let description = points.description(&ids.device, &ids.point);
            let description = description.map_err(|error| invalid(&field, error))?;
            if description.reports && suits(description) {
                Ok(())
            } else {
                Err(invalid(&field, remedy))
            }
        };

        let is_number = |point: &Description| point.kind == PointKind::Number;
        check(
            "sensor".to_owned(),
            &self.sensor,
            is_number,
            "use a point that reports a temperature",
        )?;

        let is_heater = |point: &Description| {
            let takes = |is_on| point.check_command(&heater_value(point.kind, is_on)).is_ok();
            takes(true) && takes(false) && !point.is_component("lock")
        };
        for (index, heater) in self.heaters.iter().enumerate() {
            let remedy = "use a switch, or a mode with `heat` and `off`, that reports its state";
            check(format!("heaters[{index}]"), heater, is_heater, remedy)?;
        }

        let is_contact = |point: &Description| point.kind == PointKind::Bool;
        for (index, window) in self.windows.iter().enumerate() {
            check(
                format!("windows[{index}]"),
                window,
                is_contact,
                "use a point that is true while it is open",
            )?;
        }
        Ok(())
    }
}

impl Settings {
    /// Returns the thermostats with their names.
    pub(crate) fn thermostats(&self) -> impl Iterator<Item = (&String, &Thermostat)> {
        let definitions = self.virtual_points.iter();
        definitions.filter_map(|(name, definition)| Some((name, definition.thermostat.as_ref()?)))
    }

    /// Checks the new thermostat `name` against the home. Returns the unit of its temperatures.
    pub(super) fn check_thermostat(
        &self,
        name: &str,
        thermostat: &Thermostat,
        points: &dyn PointDescriptions,
    ) -> Result<String, Error> {
        thermostat.check_points_where(|_| true, points)?;
        thermostat.check_place(&self.place)?;

        let sensor = points.description(&thermostat.sensor.device, &thermostat.sensor.point)?;
        let Some(unit @ ("°C" | "°F")) = self.unit_of(sensor) else {
            return Err(invalid(
                "sensor",
                "it is not in °C or °F: use another, or give the point its unit",
            ));
        };
        thermostat.check_form(Some(unit))?;

        for (index, PointIds { device, point }) in thermostat.heaters.iter().enumerate() {
            let mut others = self.thermostats().filter(|(other, _)| *other != name);
            if let Some((other, _)) = others.find(|(_, other)| other.has_heater(device, point)) {
                let detail = format!(
                    "the thermostat {} has this heater: use another",
                    self.virtual_title(other)
                );
                return Err(invalid(&format!("heaters[{index}]"), detail));
            }
        }
        Ok(unit.to_owned())
    }
}
