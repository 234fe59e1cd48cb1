//! Says what the values of points mean for safety: which are on and off, and which readings are impossible.

use super::point::{Description, PointKind, Value};
use super::unit::conversion_factor;

/// The temperature in °C at and below which a reading is a probe's code for an error, such as the −127 of a DS18B20.
const IMPOSSIBLE_CELSIUS: f64 = -100.0;

/// The ends of the ids of the points that report a cover's state, after the id of its action.
pub(crate) const COVER_STATE_SUFFIXES: [&str; 2] = [".state", ".position"];

impl Description {
    pub(crate) fn is_component(&self, component: &str) -> bool {
        self.traits.component.as_deref() == Some(component)
    }

    pub(crate) fn class(&self) -> &str {
        self.traits.class.as_deref().unwrap_or_default()
    }

    /// Returns whether a value cannot be a measurement.
    pub(crate) fn is_impossible(&self, value: &Value) -> bool {
        let Value::Number(number) = *value else { return false };
        celsius(self.unit.as_deref(), self.class(), number).is_some_and(|degrees| degrees <= IMPOSSIBLE_CELSIUS)
    }

    /// Returns the value that turns the point off or closes it, if it has one. That of a lock would unlock it.
    pub(crate) fn off_value(&self) -> Option<Value> {
        let option = |name: &str| self.options.iter().find(|it| *it == name).cloned().map(Value::Text);
        match self.kind {
            _ if self.is_component("lock") || self.traits.category.is_some() => None,
            PointKind::Bool => Some(Value::Bool(false)),
            PointKind::Number => self.is_position().then_some(Value::Number(0.0)),
            PointKind::Text => option("off"),
            PointKind::Action => option("close"),
            PointKind::Event => None,
        }
    }

    pub(crate) fn is_off(&self, value: &Value) -> bool {
        self.off_value().is_some_and(|off| off.matches(value))
    }

    /// Returns the factor that converts the point's numbers to the unit of another point, if there is one.
    pub(crate) fn factor_to(&self, other: &Self) -> Option<f64> {
        match (&self.unit, &other.unit) {
            (Some(own), Some(other)) => conversion_factor(own, other),
            _ => Some(1.0),
        }
    }

    fn is_position(&self) -> bool {
        (self.is_component("valve") || self.is_component("cover")) && self.point.ends_with(".position")
    }

    /// Returns whether the point is the action of a cover, and the value moves that to one of its ends.
    pub(crate) fn is_cover_movement(&self, value: &Value) -> bool {
        let is_movement = matches!(value, Value::Text(action) if action == "open" || action == "close");
        is_movement && self.kind == PointKind::Action && self.is_component("cover")
    }

    /// Returns whether the point is the action of a cover or a valve, and the value halts its movement.
    pub(crate) fn is_stop(&self, value: &Value) -> bool {
        let is_motor = self.kind == PointKind::Action && (self.is_component("cover") || self.is_component("valve"));
        is_motor && matches!(value, Value::Text(action) if action == "stop")
    }
}

/// Converts a number with this unit and class to °C. Returns `None` unless it is a temperature.
pub(crate) fn celsius(unit: Option<&str>, class: &str, number: f64) -> Option<f64> {
    match (unit.unwrap_or_default(), class) {
        ("°F", _) => Some((number - 32.0) / 1.8),
        ("K", "temperature") => Some(number - 273.15),
        ("°C", _) | (_, "temperature") => Some(number),
        _ => None,
    }
}

/// Returns how far open a cover is, in percent, by its position or state, or by an action that has been carried out.
pub(crate) fn cover_opening(value: &Value) -> Option<f64> {
    match value {
        Value::Number(percent) => Some(*percent),
        Value::Text(word) if word == "open" => Some(100.0),
        Value::Text(word) if word == "close" || word == "closed" => Some(0.0),
        _ => None,
    }
}
