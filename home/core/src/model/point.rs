//! Defines points and their values. A *point* is one thing that a device reports or that can be set, such as a
//! temperature or a relay.

use anyhow::{Result, anyhow, bail};
use serde::{Deserialize, Serialize, Serializer};

#[cfg(feature = "schema")]
use super::schema;
use super::{Error, invalid};

/// The current state of a point, as a module reports it to its provider.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "SampleArray", into = "SampleArray")]
pub struct PointSample {
    pub device: String,
    pub point: String,
    pub value: Option<Value>,
    /// The time of the last fresh report.
    pub at: Option<i64>,
    pub is_available: bool,
}

/// The form in which a sample is sent and cached.
type SampleArray = (String, String, Option<Value>, Option<i64>, bool);

impl From<SampleArray> for PointSample {
    fn from((device, point, value, at, is_available): SampleArray) -> Self {
        Self { device, point, value, at, is_available }
    }
}

impl From<PointSample> for SampleArray {
    fn from(sample: PointSample) -> Self {
        (
            sample.device,
            sample.point,
            sample.value,
            sample.at,
            sample.is_available,
        )
    }
}

/// The maximum length of a name, room, unit, option or text value, in bytes.
pub const TEXT_BYTES_MAX: usize = 255;

/// The value of a point: a boolean for the type `bool`, a finite number for `number`, and a string for `text` and
/// `action`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected true, false, a number or a text")]
pub enum Value {
    Bool(bool),
    Number(f64),
    Text(String),
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Number(number) => match exact_integer(*number) {
                Some(whole) => serializer.serialize_i64(whole),
                None => serializer.serialize_f64(*number),
            },
            Self::Text(text) => serializer.serialize_str(text),
        }
    }
}

/// Returns a number as an integer, if that is exact.
pub(crate) fn exact_integer(number: f64) -> Option<i64> {
    // The bound is just below 2^53, up to which an `f64` holds every integer.
    (number.fract() == 0.0 && number.abs() < 9e15).then_some(number as i64)
}

/// Rounds a number to six decimals, which removes the noise that arithmetic in binary leaves in decimal fractions.
pub(crate) fn round_number(number: f64) -> f64 {
    let rounded = (number * 1e6).round() / 1e6;
    // Adding 0 turns a negative zero into a plain one.
    if rounded.is_finite() { rounded + 0.0 } else { number }
}

/// The type of a point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub enum PointKind {
    Bool,
    Number,
    Text,
    /// Each report is an occurrence, such as the press of a button.
    Event,
    /// A point that can be set to one of its options but has no value, such as a button.
    Action,
}

/// A point as its device describes it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Description {
    /// Id of the device.
    pub device: String,
    /// Name of the device, if this description has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_name: Option<String>,
    /// The room that the device suggests for itself, if this description has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_room: Option<String>,
    /// Id of the point within its device.
    pub point: String,
    pub name: String,
    #[serde(rename = "type")]
    pub kind: PointKind,
    pub writable: bool,
    /// True if the device reports the value. Without reports, no command can be confirmed.
    pub reports: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// Increment that a control should offer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<f64>,
    /// The values that a text or an action accepts. A text without options accepts any value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
    #[serde(flatten)]
    pub traits: PointTraits,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<DeviceGroup>,
    /// Milliseconds without a fresh report after which the point is unavailable.
    #[serde(skip)]
    pub expire_after: Option<i64>,
    /// The milliseconds after a report of `true` at which the value becomes `false`, for sensors that only report
    /// `true`.
    #[serde(skip)]
    pub off_delay: Option<i64>,
}

/// The purpose of a point, in the terms of Home Assistant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PointTraits {
    /// The kind of entity that the point belongs to, such as `light` or `binary_sensor`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub component: Option<String>,
    /// The point's device class or function, such as `door` or `brightness`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The category of a secondary point. The main functions of a device have no category.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<PointCategory>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counter: Option<CounterKind>,
    /// One of the options, which commands may use by a convention, although the device does not list it and may well
    /// reject it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unlisted_option: Option<Box<str>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub enum PointCategory {
    Config,
    Diagnostic,
}

/// The kind of a meter, which is a number that adds up consumption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub enum CounterKind {
    /// The number falls only when the meter is reset.
    Increasing,
    /// The number can also count backwards.
    Net,
}

/// A physical device whose points have several device ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct DeviceGroup {
    pub id: String,
    pub name: String,
}

impl PointKind {
    /// Returns the name that the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Number => "number",
            Self::Text => "text",
            Self::Event => "event",
            Self::Action => "action",
        }
    }

    /// Returns whether a value has this type.
    pub(crate) fn admits(self, value: &Value) -> bool {
        match value {
            Value::Bool(_) => matches!(self, Self::Bool | Self::Event),
            Value::Number(number) => self == Self::Number && number.is_finite(),
            Value::Text(_) => matches!(self, Self::Text | Self::Action),
        }
    }

    /// Converts a point's last value to this type, since the point's type may have changed. Returns `None` if that is
    /// impossible.
    pub(crate) fn convert(self, value: Value) -> Option<Value> {
        let converted = match (self, value) {
            (Self::Number, Value::Text(text)) => Value::Number(text.trim().parse().ok()?),
            (Self::Text, number @ Value::Number(_)) => Value::Text(serde_json::json!(number).to_string()),
            (_, value) => value,
        };
        self.admits(&converted).then_some(converted)
    }

    /// Describes the values that this type accepts, for error messages.
    pub(crate) fn describe_expected(self) -> &'static str {
        match self {
            Self::Bool => "true or false",
            Self::Number => "a number",
            Self::Text | Self::Action => "a text",
            Self::Event => "true",
        }
    }
}

impl Value {
    /// Compares two values, ignoring rounding errors.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Number(one), Self::Number(other)) => (one - other).abs() <= 1e-6,
            _ => self == other,
        }
    }
}

impl Description {
    /// Checks that the point is writable, and that it accepts the value.
    pub(crate) fn check_command(&self, value: &Value) -> Result<(), Error> {
        if !self.writable {
            return Err(invalid(
                "point",
                format!("{} is read-only: use a writable point", self.point),
            ));
        }
        self.check(value).map_err(|reason| invalid("value", reason))
    }

    /// Checks a value against the point's type, range and options. The error says why the value does not fit.
    pub(crate) fn check(&self, value: &Value) -> Result<()> {
        if !self.kind.admits(value) {
            bail!("this point takes {}", self.kind.describe_expected());
        }

        match (value, self.min, self.max) {
            (Value::Number(number), Some(min), _) if *number < min => Err(anyhow!("the minimum is {min}")),
            (Value::Number(number), _, Some(max)) if *number > max => Err(anyhow!("the maximum is {max}")),
            (Value::Text(text), ..) if text.len() > TEXT_BYTES_MAX => {
                Err(anyhow!("use at most {TEXT_BYTES_MAX} bytes"))
            }
            (Value::Text(text), ..) if !self.options.is_empty() && !self.options.contains(text) => {
                Err(anyhow!("this point takes one of {:?}", self.options))
            }
            _ => Ok(()),
        }
    }
}
