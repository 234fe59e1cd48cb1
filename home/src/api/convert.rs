//! Converts the types of the model, such as devices, commands and history, to gRPC messages.

use hearsay_home_core::model::command::Command;
use hearsay_home_core::model::history::History;
use hearsay_home_core::model::point::{DeviceGroup, Value};
use hearsay_home_core::model::view::{DeviceList, DeviceView, PointView};

use super::proto::{self, value};

impl proto::Value {
    /// Converts the message to the model's value. Returns `None` if none of its variants is set.
    pub(crate) fn into_model(self) -> Option<Value> {
        Some(match self.kind? {
            value::Kind::Bool(value) => Value::Bool(value),
            value::Kind::Number(number) => Value::Number(number),
            value::Kind::Text(text) => Value::Text(text),
        })
    }
}

impl From<Value> for proto::Value {
    fn from(value: Value) -> Self {
        let kind = match value {
            Value::Bool(value) => value::Kind::Bool(value),
            Value::Number(number) => value::Kind::Number(number),
            Value::Text(text) => value::Kind::Text(text),
        };
        Self { kind: Some(kind) }
    }
}

/// Returns the string to which an enum serialises in the REST API, or `None` for an absent value.
fn serialized_name(value: impl serde::Serialize) -> Option<String> {
    serde_json::json!(value).as_str().map(str::to_owned)
}

impl From<PointView> for proto::Point {
    fn from(point: PointView) -> Self {
        Self {
            name: point.name,
            r#type: point.kind.name().to_owned(),
            value: point.value.map(Into::into),
            at: point.at,
            available: point.available,
            writable: point.writable,
            unit: point.unit,
            min: point.min,
            max: point.max,
            step: point.step,
            options: point.options,
            component: point.traits.component,
            class: point.traits.class,
            category: serialized_name(point.traits.category),
            counter: serialized_name(point.traits.counter),
            alert: serialized_name(point.alert),
            reports: point.reports,
        }
    }
}

impl From<DeviceView> for proto::Device {
    fn from(
        DeviceView {
            id,
            name,
            room,
            group,
            dead,
            confirm_within,
            points,
            // The favourites only order the overview of the web UI.
            favourite: _,
        }: DeviceView,
    ) -> Self {
        let points = points.into_iter().map(|(id, point)| (id, point.into())).collect();
        let group = group.map(|DeviceGroup { id, name }| proto::Group { id, name });
        Self {
            id,
            name,
            room,
            group,
            dead,
            confirm_within,
            points,
        }
    }
}

impl From<DeviceList> for proto::DeviceList {
    fn from(DeviceList { now, connected, devices, .. }: DeviceList) -> Self {
        Self {
            now,
            connected,
            devices: devices.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<Command> for proto::Command {
    fn from(
        Command {
            id,
            device,
            point,
            value,
            expires_at,
            state,
            by,
            reason,
            ..
        }: Command,
    ) -> Self {
        Self {
            id,
            device,
            point,
            value: Some(value.into()),
            expires_at: Some(expires_at),
            state: state.name().to_owned(),
            by,
            reason,
        }
    }
}

impl From<History> for proto::Readings {
    fn from(history: History) -> Self {
        match history {
            History::Readings { readings, next } => {
                let readings = readings
                    .into_iter()
                    .map(|(at, value)| proto::Reading { at, value: Some(value.into()) });
                Self {
                    readings: readings.collect(),
                    buckets: Vec::new(),
                    next,
                }
            }
            History::Buckets { buckets, .. } => {
                let buckets = buckets
                    .into_iter()
                    .map(|(at, min, mean, max)| proto::Bucket { at, min, mean, max });
                Self {
                    readings: Vec::new(),
                    buckets: buckets.collect(),
                    next: None,
                }
            }
        }
    }
}
