//! Builds the points of one component of a Shelly, such as a relay or a lamp, and the RPC calls that set them.

use serde_json::Value as Json;

use super::fields::{FieldRole, StatusField};
use super::{DYNAMIC_NUMBER_MIN, RPC_SOURCE_PREFIX, answer_topic, lookup_request, status_request};
use crate::devices::DeviceTimer;
use crate::devices::color::ColorSpace;
use crate::devices::command::{CommandSpec, ValueEncoder};
use crate::devices::decode::{NumberScale, ValueDecoder};
use crate::devices::reading::{Extractor, PathStep};
use crate::devices::spec::{DeviceSpec, PointInput, PointSpec, humanize};
use crate::model::point::{PointKind, Value};

const PRESS_EVENTS: [&str; 4] = ["single_push", "double_push", "triple_push", "long_push"];

/// A component of a Shelly whose points are being built.
pub(super) struct ShellyComponent<'a> {
    pub(super) device: &'a DeviceSpec,
    /// The start of the device's MQTT topics.
    pub(super) prefix: &'a str,
    /// The component's key in the status, such as `switch:0`. `kind` and `number` are its two parts.
    pub(super) key: &'a str,
    pub(super) kind: &'a str,
    pub(super) number: u16,
    /// True if default names must include the component's number.
    pub(super) is_numbered: bool,
    /// The name that the owner has given the component in the device.
    pub(super) name: Option<&'a str>,
}

impl ShellyComponent<'_> {
    /// Returns the points for one field of the component's status: one point, or four events for a button.
    pub(super) fn points(&self, field: &StatusField) -> Vec<PointSpec> {
        let id = format!("{}.{}{}", self.kind, self.number, field.suffix);
        let name = match self.name {
            Some(name) if field.suffix.is_empty() => name.to_owned(),
            Some(name) => format!("{name} {}", field.name.to_lowercase()),
            None if self.is_numbered => format!("{} {}", field.name, self.number),
            None => field.name.to_owned(),
        };

        // A lamp with both colours and whites shows only what its mode selects, so a command also sets the mode.
        let mode = |mode| {
            if self.kind == "rgbcct" {
                format!(r#","mode":"{mode}""#)
            } else {
                String::new()
            }
        };
        let reporting_point = |kind, decode| {
            self.device
                .new_point(id.clone(), &name, kind)
                .with_inputs(self.inputs(field.path, field.role), decode)
        };
        let bool_point = || reporting_point(PointKind::Bool, ValueDecoder::on_off("True", "False"));
        // This builds a number that the RPC `method` sets. `params` is the JSON text that precedes the number.
        let level_point = |method, params: &str, scale, unit, (min, max)| {
            let point = reporting_point(PointKind::Number, ValueDecoder::Number(scale))
                .with_unit(Some(unit))
                .with_range(min, max, 1.0);
            let command = self.command(ValueEncoder::WrappedNumber(
                self.request_start(method) + params,
                scale,
                "}}",
            ));
            // This is the id of the lamp's on/off point, which the command also turns on.
            let turns_on = (field.role != FieldRole::Position).then(|| format!("{}.{}", self.kind, self.number));
            point.with_command(command.map(|command| CommandSpec { turns_on, ..command }))
        };

        let point = match field.role {
            FieldRole::Number(unit) => {
                reporting_point(PointKind::Number, ValueDecoder::Number(NumberScale::Identity)).with_unit(Some(unit))
            }
            FieldRole::Flag => bool_point(),
            FieldRole::Text => reporting_point(PointKind::Text, ValueDecoder::Text),
            FieldRole::Output => {
                let [on, off] = [true, false].map(|on| format!(r#"{},"on":{on}}}}}"#, self.request_start("Set")));
                let command = self.command(ValueEncoder::on_off(&on, &off));
                let timer = Some(DeviceTimer::ToggleAfter);
                bool_point().with_command(command.map(|command| CommandSpec { timer, ..command }))
            }
            FieldRole::Brightness => level_point(
                "Set",
                r#","on":true,"brightness":"#,
                NumberScale::Brightness(100.0),
                "%",
                (1.0, 100.0),
            ),
            // The range lies within 2,700 to 6,500 K. It is fixed, because a device's own range is not in its status.
            FieldRole::Kelvins => level_point(
                "Set",
                &(mode("cct") + r#","on":true,"ct":"#),
                NumberScale::Kelvin,
                "mired",
                (154.0, 370.0),
            ),
            FieldRole::Position => level_point(
                "GoToPosition",
                r#","pos":"#,
                NumberScale::Position { closed: 0.0, open: 100.0 },
                "%",
                (0.0, 100.0),
            ),
            FieldRole::Color => {
                let start = self.request_start("Set") + &mode("rgb") + r#","on":true,"rgb":["#;
                let turns_on = Some(format!("{}.{}", self.kind, self.number));
                let command = self.command(ValueEncoder::color_channels(ColorSpace::Rgb, &start, "]}}"));
                reporting_point(PointKind::Text, ValueDecoder::Color(ColorSpace::Rgb))
                    .with_command(command.map(|command| CommandSpec { turns_on, ..command }))
            }
            FieldRole::Motor => self.motor_point(id, &name),
            // An input has only one button, whose index is 0.
            FieldRole::Buttons => return self.press_points(&id, &name, 0).into(),
        };
        vec![self.classify(point, field)]
    }

    /// Sets a point's component and device class, in Home Assistant's terms. There, a component is a kind of entity,
    /// such as `sensor` or `light`.
    fn classify(&self, point: PointSpec, field: &StatusField) -> PointSpec {
        let class = match (field.role, self.kind) {
            (FieldRole::Number("W"), _) => "power",
            (FieldRole::Number("Wh"), _) => "energy",
            (FieldRole::Number("A"), _) => "current",
            (_, "voltmeter") => return point.with_component("sensor").with_class("voltage"),
            (FieldRole::Number("V"), _) => "voltage",
            (_, "devicepower") => "battery",
            (_, "flood") => "moisture",
            (_, "input") => "",
            (FieldRole::Number(_) | FieldRole::Flag, kind) => kind,
            (_, kind) => {
                let component = if matches!(kind, "switch" | "cover") {
                    kind
                } else {
                    "light"
                };
                return point
                    .with_component(component)
                    .with_class(field.suffix.trim_start_matches('.'));
            }
        };
        let is_counter = class == "energy";
        point.into_sensor(class, is_counter)
    }

    /// Returns the point for a value in the status of a dynamic (Bluetooth or virtual) component.
    pub(super) fn dynamic_point(&self, key: &'static str, name: &str, kind: PointKind) -> PointSpec {
        let suffix = if key == "value" {
            String::new()
        } else {
            format!(".{key}")
        };
        let listed = PointInput {
            topic: answer_topic(self.prefix),
            extract: Extractor::ListedStatus { component: self.key.into(), key },
        };
        let decode = match kind {
            PointKind::Bool => ValueDecoder::on_off("True", "False"),
            PointKind::Number => ValueDecoder::Number(NumberScale::Identity),
            _ => ValueDecoder::Text,
        };

        let point = self
            .device
            .new_point(format!("{}.{}{suffix}", self.kind, self.number), name, kind);
        point.with_inputs(self.inputs(&[key], FieldRole::Text).into_iter().chain([listed]), decode)
    }

    /// Returns the inputs for a value at `path` in the component's status. It may arrive in an answer, in a
    /// notification, or on the component's own status topic.
    fn inputs(&self, path: &[&str], role: FieldRole) -> [PointInput; 3] {
        let Self { prefix, key, .. } = *self;
        let input_at = |topic, outer: &[&str]| {
            let steps = || outer.iter().chain(path).map(|&key| PathStep::Key(key.into()));
            // While the lamp is in one of `modes`, it has no such value. Otherwise `then` extracts the value.
            let unless_mode = |modes, then| {
                Extractor::UnlessMode([Extractor::from_keys(&[outer, &["mode"]].concat()), then].into(), modes)
            };
            let channel = |index| Extractor::Path(steps().chain([PathStep::Index(index)]).collect());
            let extract = match role {
                FieldRole::Color => unless_mode(&["cct"], Extractor::List((0..3).map(channel).collect())),
                FieldRole::Kelvins => unless_mode(&["rgb"], Extractor::Path(steps().collect())),
                _ => Extractor::Path(steps().collect()),
            };
            PointInput { topic, extract }
        };

        [
            input_at(answer_topic(prefix), &["result", key]),
            input_at(format!("{prefix}/events/rpc"), &["params", key]),
            input_at(format!("{prefix}/status/{key}"), &[]),
        ]
    }

    /// Returns the action point that opens, closes and stops a cover.
    fn motor_point(&self, id: String, name: &str) -> PointSpec {
        let actions = ["open", "close", "stop"].map(str::to_owned);
        let calls = actions.iter().map(|action| {
            (
                Value::Text(action.clone()),
                self.request_start(&humanize(action)) + "}}",
            )
        });
        let command = self.command(ValueEncoder::Table(calls.collect()));
        let mut point = self.device.new_point(id, name, PointKind::Action).with_command(command);
        point.description.options = actions.into();
        point
    }

    /// Returns an event point for each kind of press of the button with this index.
    pub(super) fn press_points(&self, id: &str, name: &str, button: u8) -> [PointSpec; 4] {
        PRESS_EVENTS.map(|press| {
            let on_any_payload = ValueDecoder::Trigger(None);
            let extract = Extractor::Event { component: self.key.into(), button, event: press };
            let input = PointInput {
                topic: format!("{}/events/rpc", self.prefix),
                extract,
            };
            let point = self.device.new_point(
                format!("{id}.{press}"),
                &humanize(&format!("{name} {press}")),
                PointKind::Event,
            );
            point
                .with_component("event")
                .with_class("button")
                .with_inputs([input], on_any_payload)
        })
    }

    /// Returns the start of a JSON request, up to and including its first parameter, the component's number. The caller
    /// must close it with two braces. The request's own id is inserted later.
    pub(super) fn request_start(&self, method: &str) -> String {
        let is_word = !self.kind.starts_with("rgb") && self.kind != "cct";
        let namespace = if is_word {
            humanize(self.kind)
        } else {
            self.kind.to_uppercase()
        };
        let caller = Json::from(format!("{RPC_SOURCE_PREFIX}{}", self.prefix));
        format!(
            r#"{{"src":{caller},"method":"{namespace}.{method}","params":{{"id":{}"#,
            self.number
        )
    }

    /// Returns a command that calls the device, and then requests the resulting state. The `Option` is always `Some`,
    /// to suit `with_command`.
    pub(super) fn command(&self, encode: ValueEncoder) -> Option<CommandSpec> {
        let command = CommandSpec::new(format!("{}/rpc", self.prefix), encode);
        // A dynamic (Bluetooth or virtual) component is requested on its own, and any other with the whole status.
        let request = if self.number < DYNAMIC_NUMBER_MIN {
            status_request(self.prefix)
        } else {
            lookup_request(self.prefix, self.key)
        };
        Some(CommandSpec { after: Some(request), is_rpc_call: true, ..command })
    }
}
