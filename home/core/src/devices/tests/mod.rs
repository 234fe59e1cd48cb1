//! Tests the translation between MQTT messages and points, through the interface of [`DeviceTranslator`]. This file has
//! the fixture that the submodules share.
//!
//! Keys such as `stat_t`, `cmd_t` and `val_tpl` are Home Assistant's abbreviations, which `discovery::config` resolves.

mod bridges;
mod colors;
mod discovery;
mod hostile;
mod identity;
mod kinds;
mod mutation;
mod notices;
mod shelly;
mod tasmota;
mod templates;

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{DeviceChange, DeviceTranslator, EncodedCommand, PointHandle, Publish};
use crate::model::point::{Description, PointKind, TEXT_BYTES_MAX, Value};

/// The state of a point, as a caller of [`DeviceTranslator`] learns it from the changes.
struct ObservedPoint {
    description: Description,
    value: Option<Value>,
    available: bool,
    /// The values of all fresh reports so far.
    fresh_values: Vec<Option<Value>>,
}

/// Acts as the caller of `DeviceTranslator`. It applies each change to its own copy of the points, and asserts that the
/// change is valid.
#[derive(Default)]
struct TestHome {
    devices: DeviceTranslator,
    points: BTreeMap<PointHandle, ObservedPoint>,
    /// The requests for the state of devices that `DeviceTranslator` has asked to publish.
    state_requests: Vec<Publish>,
    /// The topics and payloads that `DeviceTranslator` has asked to save for the next start.
    saved: Vec<(String, Vec<u8>)>,
}

/// Returns a JSON value as an MQTT payload. A JSON string gives its content, without quotes.
fn payload_bytes(payload: &Json) -> Vec<u8> {
    payload
        .as_str()
        .map_or_else(|| payload.to_string(), str::to_owned)
        .into_bytes()
}

/// Returns the Home Assistant discovery topic for the entity `x` of the device `d`. `kind` is, for example, `sensor`.
fn discovery_topic(kind: &str) -> String {
    format!("homeassistant/{kind}/d/x/config")
}

impl TestHome {
    /// Returns a home with one entity, which `add_entity` has described.
    fn with_entity(kind: &str, config: Json) -> Self {
        let mut home = Self::default();
        home.add_entity(kind, config);
        home
    }

    /// Delivers a fresh message, and returns the changes that it causes. A JSON string is sent without its quotes.
    fn send(&mut self, topic: &str, payload: impl Into<Json>) -> Vec<DeviceChange> {
        let fresh = true;
        self.receive(topic, &payload_bytes(&payload.into()), fresh)
    }

    /// Delivers the description of the entity `x` of the device `d`. Its main point gets the id `KIND.x`.
    fn add_entity(&mut self, kind: &str, config: Json) -> Vec<DeviceChange> {
        self.send(&discovery_topic(kind), config)
    }

    /// Delivers a message, and returns the value that `point` has afterwards.
    fn value_after(&mut self, topic: &str, payload: impl Into<Json>, point: &str) -> Json {
        self.send(topic, payload);
        self.value(point)
    }

    fn receive(&mut self, topic: &str, payload: &[u8], fresh: bool) -> Vec<DeviceChange> {
        let mut changes = Vec::new();
        self.devices.receive(topic, payload, fresh, &mut changes);
        self.apply_changes(&changes);
        changes
    }

    /// Applies changes to the copy of the points and the saved messages, and asserts that each change is valid.
    fn apply_changes(&mut self, changes: &[DeviceChange]) {
        for (index, change) in changes.iter().enumerate() {
            match change.clone() {
                DeviceChange::Described(handle, description) => {
                    assert!(matches!(changes[index + 1], DeviceChange::Available(next, _) if next == handle));
                    self.describe(handle, *description);
                }

                DeviceChange::Removed(handle) => assert!(self.points.remove(&handle).is_some()),

                DeviceChange::Report { point, value, fresh } => {
                    let seen = self.points.get_mut(&point).unwrap();
                    match (seen.description.kind, &value) {
                        (PointKind::Bool, Some(Value::Bool(_)))
                        | (PointKind::Bool | PointKind::Number | PointKind::Text, None) => {}
                        (PointKind::Number, Some(Value::Number(number))) => assert!(number.is_finite()),
                        (PointKind::Text, Some(Value::Text(text))) => assert!(text.len() <= TEXT_BYTES_MAX),
                        (PointKind::Event, Some(Value::Bool(true))) => assert!(fresh),
                        unfit => panic!("{unfit:?}"),
                    }

                    if fresh {
                        seen.fresh_values.push(value.clone());
                    }
                    seen.value = value;
                }

                DeviceChange::Available(handle, available) => {
                    self.points.get_mut(&handle).unwrap().available = available;
                }
                DeviceChange::Accepted { .. } | DeviceChange::Refused { .. } | DeviceChange::LastReset(..) => {}
                DeviceChange::RequestState(request) => self.state_requests.push(request),
                DeviceChange::Save { topic, payload } => match self.saved.iter().position(|(saved, _)| *saved == topic)
                {
                    Some(index) if payload.is_empty() => drop(self.saved.remove(index)),
                    Some(index) => self.saved[index].1 = payload,
                    None => self.saved.push((topic, payload)),
                },
            }
        }
    }

    /// Adds or updates a point, and asserts that its description is within the limits.
    fn describe(&mut self, handle: PointHandle, description: Description) {
        let Description {
            device,
            device_name,
            point,
            name,
            unit,
            options,
            min,
            max,
            ..
        } = &description;
        for text in [device, point, name]
            .into_iter()
            .chain(device_name)
            .chain(unit)
            .chain(options)
        {
            assert!(text.len() <= TEXT_BYTES_MAX, "{description:?}");
        }
        assert!(!device.is_empty() && min <= max, "{description:?}");
        assert!(handle.0 < super::limits::POINTS_MAX);

        if let Some(seen) = self.points.get_mut(&handle) {
            assert_eq!((&seen.description.device, &seen.description.point), (device, point));
            seen.description = description;
        } else {
            self.points.insert(
                handle,
                ObservedPoint {
                    description,
                    value: None,
                    available: false,
                    fresh_values: Vec::new(),
                },
            );
        }
    }

    /// Returns a new home that has replayed the saved messages, as after a restart of the smart home's process.
    fn restart(&self) -> Self {
        let mut home = Self::default();
        home.devices.set_prefixes(self.devices.prefixes.clone());
        home.devices.begin_restore(&self.saved);

        // Topics that begin with `#` record which entity owns a contested point id. The replay does not save them
        // again.
        home.saved
            .extend(self.saved.iter().filter(|(topic, _)| topic.starts_with('#')).cloned());
        let fresh = false;
        for (topic, payload) in &self.saved {
            home.receive(topic, payload, fresh);
        }

        let changes = home.devices.end_restore();
        home.apply_changes(&changes);
        home
    }

    /// Returns the sorted ids of all points, as `DEVICE/POINT`.
    fn point_ids(&self) -> Vec<String> {
        let descriptions = self.points.values().map(|seen| &seen.description);
        let mut ids: Vec<_> = descriptions
            .map(|point| format!("{}/{}", point.device, point.point))
            .collect();
        ids.sort();
        ids
    }

    /// Returns the handle of the point with this id, on any device.
    fn handle(&self, point: &str) -> PointHandle {
        let found = self.points.iter().find(|(_, seen)| seen.description.point == point);
        let (handle, _) =
            found.unwrap_or_else(|| panic!("no {point} in {:?}; {:?}", self.point_ids(), self.devices.skipped()));
        *handle
    }

    fn point(&self, point: &str) -> &ObservedPoint {
        &self.points[&self.handle(point)]
    }

    fn value(&self, point: &str) -> Json {
        json!(self.point(point).value)
    }

    /// Returns the MQTT messages that would set a point to `value`, each as `TOPIC PAYLOAD`.
    fn command_messages(&self, point: &str, value: impl Into<Json>) -> Vec<String> {
        let encoded = self.encode(point, value).unwrap();
        encoded
            .messages
            .iter()
            .map(|message| format!("{} {}", message.topic, message.payload))
            .collect()
    }

    /// Returns whether the present value of a point would confirm a command that sets it to `value`.
    fn confirms(&self, point: &str, value: impl Into<Json>) -> bool {
        let encoded = self.encode(point, value).unwrap();
        self.point(point)
            .value
            .as_ref()
            .is_some_and(|value| encoded.is_reached_by(value))
    }

    fn encode(&self, point: &str, value: impl Into<Json>) -> Result<EncodedCommand, String> {
        self.devices
            .encode(self.handle(point), &serde_json::from_value(value.into()).unwrap())
            .map_err(|error| format!("{error:#}"))
    }

    /// Calls a method of `DeviceTranslator`, and applies the changes that it produces.
    fn call_translator<T>(&mut self, action: impl FnOnce(&mut DeviceTranslator, &mut Vec<DeviceChange>) -> T) {
        let mut changes = Vec::new();
        action(&mut self.devices, &mut changes);
        self.apply_changes(&changes);
    }

    /// Returns the traits of a point, which say what the point is for.
    fn traits(&self, point: &str) -> Json {
        json!(self.point(point).description.traits)
    }

    /// Returns why `topic` is listed as skipped, or an empty string if it is not.
    fn skip_reason(&self, topic: &str) -> String {
        self.devices
            .skipped()
            .into_iter()
            .find(|(skipped, _)| skipped == topic)
            .unwrap_or_default()
            .1
    }

    /// Returns how often the limit with this name was exceeded.
    fn times_exceeded(&self, limit: &str) -> u64 {
        self.devices
            .exceeded_limits()
            .into_iter()
            .find(|(name, _)| *name == limit)
            .unwrap()
            .1
    }
}
