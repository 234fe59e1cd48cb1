//! Devices as the API shows them.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use super::point::{Kind, Value};

/// All devices that a caller may see.
#[derive(Debug, Serialize)]
pub(crate) struct DeviceList {
    pub(crate) now: i64,
    /// True if the module is connected to its broker.
    pub(crate) connected: bool,
    pub(crate) devices: Vec<Device>,
    pub(crate) skipped: Vec<Skipped>,
}

/// A description that is not used.
#[derive(Debug, Serialize)]
pub(crate) struct Skipped {
    pub(crate) topic: String,
    pub(crate) reason: String,
}

/// A device. A removed one has no points.
#[derive(Debug, Serialize)]
pub(crate) struct Device {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) room: Option<String>,
    pub(crate) points: BTreeMap<String, Point>,
}

/// A point with its value.
#[derive(Debug, Serialize)]
pub(crate) struct Point {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: Kind,
    pub(crate) value: Option<Value>,
    /// Time of the last fresh report.
    pub(crate) at: Option<i64>,
    pub(crate) available: bool,
    pub(crate) writable: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "number")]
    pub(crate) min: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "number")]
    pub(crate) max: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "number")]
    pub(crate) step: Option<f64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) options: Vec<String>,
}

/// Writes a whole number without a fraction.
pub(super) fn number<S: Serializer>(number: &Option<f64>, serializer: S) -> Result<S::Ok, S::Error> {
    number.map(Value::Number).serialize(serializer)
}
