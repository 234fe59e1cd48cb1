//! The types in which the API of a module or a provider shows devices, their points and the caller's session.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};

use super::alert::{AlarmClass, is_dead};
use super::channel::Alert;
use super::command::Command;
use super::naming::{PointNames, same_function_as};
use super::point::{Description, DeviceGroup, PointKind, PointTraits, Value};
use super::settings::PointSettings;
use super::settings::{Role, Settings};
#[cfg(feature = "schema")]
use super::{point::TEXT_BYTES_MAX, schema};

/// The maximum number of open event streams of one home at one server.
pub const STREAMS_MAX: usize = 32;

/// The name and role of the caller's key, and the state of the home.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Session {
    #[cfg_attr(feature = "schema", schemars(with = "schema::Name"))]
    pub name: String,
    pub role: Role,
    /// The server's time.
    pub now: i64,
    /// True if the module is connected to its broker, and at a provider also to the provider.
    #[cfg_attr(feature = "schema", schemars(with = "schema::Connected"))]
    pub connected: bool,
    /// True if the module's database can write.
    pub writable: bool,
    /// The kind of server that responds.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["module", "provider"])))]
    pub server: &'static str,
    /// Whether module and provider are in contact. It is null at a module without a provider.
    pub uplink: Option<bool>,
    /// The level of the settings format.
    pub level: u32,
    /// True at a module whose provider is too old for guards and thermostats, which are then edited at the module.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub older_provider: bool,
    /// True at a module whose provider has suspended the home.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub suspended: bool,
}

/// An item of an event stream: the new state of a device or a command.
pub enum StreamUpdate {
    Device(DeviceView),
    Command(Command),
}

/// All devices that a caller may see.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeviceList {
    /// The server's time.
    pub now: i64,
    /// True if the module is connected to its broker, and at a provider also to the provider.
    #[cfg_attr(feature = "schema", schemars(with = "schema::Connected"))]
    pub connected: bool,
    pub devices: Vec<DeviceView>,
    /// The descriptions that are not used. The list is empty for a guest, and at a provider.
    pub skipped: Vec<SkippedMessage>,
}

/// A device's MQTT message that the module has ignored, with the reason.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Skipped"))]
pub struct SkippedMessage {
    pub(crate) topic: String,
    pub(crate) reason: String,
}

/// A device with its points. A removed device is shown without points.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Device", transform = schema::omit_nulls))]
pub struct DeviceView {
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub id: String,
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub name: String,
    pub room: Option<String>,
    /// The physical device to which this one belongs, if that has its points under several device ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<DeviceGroup>,
    /// True if all the device's main points are unavailable, if a point has been silent for longer than the owner
    /// allows, or if it is a battery sensor that has long been silent. Triggers, settings and diagnostic points count
    /// as main points only if the device has no others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dead: bool,
    /// True if the owner wants the overview to show the device first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub favourite: bool,
    /// The time that the owner allows the device to confirm a command, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirm_within: Option<i64>,
    /// The points, by id.
    pub points: BTreeMap<String, PointView>,
}

/// A point with its value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Point", transform = schema::omit_nulls))]
pub struct PointView {
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub name: String,
    #[serde(rename = "type")]
    pub kind: PointKind,
    /// The value is null while it is unknown.
    pub value: Option<Value>,
    /// The time of the last fresh report. A replayed value, such as a retained MQTT message, does not count.
    pub at: Option<i64>,
    /// An unavailable point keeps its last value.
    pub available: bool,
    pub writable: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub unit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    pub min: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    pub max: Option<f64>,
    /// The increment that a control should offer.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    pub step: Option<f64>,
    /// The values that a text or an action takes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(inner(length(max = TEXT_BYTES_MAX))))]
    pub options: Vec<String>,
    /// The point's purpose, in the terms of Home Assistant.
    #[serde(flatten)]
    pub traits: PointTraits,
    /// The alarm that the value `true` signals, whether or not the point has that value now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alarm: Option<AlarmClass>,
    /// Present while the value needs attention.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["alarm", "battery"])))]
    pub alert: Option<Alert>,
    /// The id of another point of the device with the same function. A user interface shows only that one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) same_as: Option<String>,
    /// False if the point does not report its value, and so cannot confirm a command. Otherwise it is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reports: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) custom: Option<PointSettings>,
}

impl DeviceView {
    /// Returns a device without points. `name` is the name that the device gives itself, which is used unless the owner
    /// has set another. The room is only the owner's: [`Settings::room_of`] also knows the suggested ones.
    pub fn new(id: &str, name: Option<&String>, settings: &Settings) -> Self {
        let custom = settings.devices.get(id);
        let name = custom.and_then(|custom| custom.name.as_ref()).or(name);
        Self {
            id: id.to_owned(),
            name: name.map_or(id, String::as_str).to_owned(),
            room: custom.and_then(|custom| custom.room.clone()),
            group: None,
            dead: false,
            favourite: custom.is_some_and(|custom| custom.favourite),
            confirm_within: settings.confirm_within(id),
            points: BTreeMap::new(),
        }
    }

    pub fn with_points(self, states: &[PointState<'_>], settings: &Settings, now: i64) -> Self {
        let liveness = states
            .iter()
            .map(|&(description, _, at, available)| (description, at, available));
        let descriptions = states.iter().map(|&(description, ..)| description);
        let names = PointNames::new(descriptions.clone());

        let point_view = |&state: &PointState<'_>| {
            let (description, ..) = state;
            let find = |id: &str| descriptions.clone().find(|other| other.point == id);
            let view = PointView {
                same_as: same_function_as(description, find),
                ..PointView::new(state, &names, settings)
            };
            (description.point.clone(), view)
        };

        Self {
            group: states.iter().find_map(|(description, ..)| description.group.clone()),
            dead: is_dead(liveness, settings, now),
            points: states.iter().map(point_view).collect(),
            ..self
        }
    }
}

/// A point's description, value, time of the last fresh report, and availability.
pub type PointState<'a> = (&'a Description, Option<&'a Value>, Option<i64>, bool);

impl PointView {
    fn new((description, value, at, available): PointState<'_>, names: &PointNames<'_>, settings: &Settings) -> Self {
        let &Description { kind, writable, min, max, step, .. } = description;
        let custom = settings.point(&description.device, &description.point).cloned();
        let PointSettings { name, unit, .. } = custom.clone().unwrap_or_default();

        Self {
            name: name.unwrap_or_else(|| names.name_of(description)),
            kind,
            value: value.cloned(),
            at,
            available,
            writable,
            unit: unit.or_else(|| description.unit.clone()),
            min,
            max,
            step,
            options: description.options.clone(),
            traits: description.traits.clone(),
            alarm: description.alarm(settings),
            alert: description.alert_for(value, settings),
            same_as: None,
            reports: (!description.reports).then_some(false),
            custom,
        }
    }
}

/// Serialises an optional number. A whole number is written without a fraction.
pub(super) fn serialize_number<S: Serializer>(number: &Option<f64>, serializer: S) -> Result<S::Ok, S::Error> {
    number.map(Value::Number).serialize(serializer)
}
