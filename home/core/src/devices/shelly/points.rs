//! Builds the points (the values that are read or set) of one component of a Shelly, such as a relay or a lamp, and the
//! RPC calls that set them.

use serde_json::Value as Json;

use super::fields::{Field, Role};
use super::{CALLER, DYNAMIC, answer_topic, lookup_request, status_request};
use crate::devices::color::Space;
use crate::devices::command::{Command, Encode};
use crate::devices::decode::{Decode, Scale};
use crate::devices::reading::{Extract, Step};
use crate::devices::spec::{Device, Input, Spec, readable};
use crate::model::point::{Kind, Value};

const PRESSES: [&str; 4] = ["single_push", "double_push", "triple_push", "long_push"];

/// A component of a Shelly whose points are being built.
pub(super) struct Component<'a> {
    pub(super) device: &'a Device,
    /// The start of the device's MQTT topics.
    pub(super) prefix: &'a str,
    /// The component's key in the status, such as `switch:0`. `kind` and `n` are its two parts.
    pub(super) key: &'a str,
    pub(super) kind: &'a str,
    pub(super) n: u16,
    /// True if default names must include the component's number.
    pub(super) numbered: bool,
    /// The name that the owner has given the component in the device.
    pub(super) name: Option<&'a str>,
}

impl Component<'_> {
    /// Returns the points for one field of the component's status: one point, or four events for a button.
    pub(super) fn points(&self, field: &Field) -> Vec<Spec> {
        let id = format!("{}.{}{}", self.kind, self.n, field.suffix);
        let name = match self.name {
            Some(name) if field.suffix.is_empty() => name.to_owned(),
            Some(name) => format!("{name} {}", field.name.to_lowercase()),
            None if self.numbered => format!("{} {}", field.name, self.n),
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
                .point(id.clone(), &name, kind)
                .with_inputs(self.inputs(field.path, field.role), decode)
        };
        let bool_point = || reporting_point(Kind::Bool, Decode::on_off("True", "False"));
        let level_point = |method, params: &str, scale, unit, (min, max)| {
            let point = reporting_point(Kind::Number, Decode::Number(scale))
                .with_unit(Some(unit))
                .with_range(min, max, 1.0);
            let command = self.command(Encode::Between(self.call(method) + params, scale, "}}"));
            let turns_on = (field.role != Role::Position).then(|| format!("{}.{}", self.kind, self.n));
            point.with_command(command.map(|command| Command { turns_on, ..command }))
        };

        let point = match field.role {
            Role::Number(unit) => reporting_point(Kind::Number, Decode::Number(Scale::Same)).with_unit(Some(unit)),
            Role::Flag => bool_point(),
            Role::Text => reporting_point(Kind::Text, Decode::Text),
            Role::Output => {
                let [on, off] = [true, false].map(|on| format!(r#"{},"on":{on}}}}}"#, self.call("Set")));
                bool_point().with_command(self.command(Encode::on_off(&on, &off)))
            }
            Role::Brightness => level_point(
                "Set",
                r#","on":true,"brightness":"#,
                Scale::Brightness(100.0),
                "%",
                (1.0, 100.0),
            ),
            // The range lies within 2,700 to 6,500 K. It is fixed, because a device's own range is not in its status.
            Role::Kelvins => level_point(
                "Set",
                &(mode("cct") + r#","on":true,"ct":"#),
                Scale::Kelvin,
                "mired",
                (154.0, 370.0),
            ),
            Role::Position => level_point(
                "GoToPosition",
                r#","pos":"#,
                Scale::Position { closed: 0.0, open: 100.0 },
                "%",
                (0.0, 100.0),
            ),
            Role::Color => {
                let start = self.call("Set") + &mode("rgb") + r#","on":true,"rgb":["#;
                let turns_on = Some(format!("{}.{}", self.kind, self.n));
                let command = self.command(Encode::channels(Space::Rgb, &start, "]}}"));
                reporting_point(Kind::Text, Decode::Color(Space::Rgb))
                    .with_command(command.map(|command| Command { turns_on, ..command }))
            }
            Role::Motor => self.motor(id, &name),
            Role::Buttons => return self.presses(&id, &name, 0).into(),
        };
        vec![self.classify(point, field)]
    }

    /// Sets a point's component and device class, in Home Assistant's terms.
    fn classify(&self, point: Spec, field: &Field) -> Spec {
        let class = match (field.role, self.kind) {
            (Role::Number("W"), _) => "power",
            (Role::Number("Wh"), _) => "energy",
            (Role::Number("A"), _) => "current",
            (_, "voltmeter") => return point.with_component("sensor").with_class("voltage"),
            (Role::Number("V"), _) => "voltage",
            (_, "devicepower") => "battery",
            (_, "flood") => "moisture",
            (_, "input") => "",
            (Role::Number(_) | Role::Flag, kind) => kind,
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
        point.measuring(class, class == "energy")
    }

    /// Returns the point for a value in the status of a dynamic (Bluetooth or virtual) component.
    pub(super) fn dynamic(&self, key: &'static str, name: &str, kind: Kind) -> Spec {
        let suffix = if key == "value" {
            String::new()
        } else {
            format!(".{key}")
        };
        let listed = Input {
            topic: answer_topic(self.prefix),
            extract: Extract::Listed { component: self.key.into(), key },
        };
        let decode = match kind {
            Kind::Bool => Decode::on_off("True", "False"),
            Kind::Number => Decode::Number(Scale::Same),
            _ => Decode::Text,
        };

        let point = self
            .device
            .point(format!("{}.{}{suffix}", self.kind, self.n), name, kind);
        point.with_inputs(self.inputs(&[key], Role::Text).into_iter().chain([listed]), decode)
    }

    /// Returns the inputs for a value at `path` in the component's status. It may arrive in an answer, in a
    /// notification, or on the component's own status topic.
    fn inputs(&self, path: &[&str], role: Role) -> [Input; 3] {
        let Self { prefix, key, .. } = *self;
        let input_at = |topic, outer: &[&str]| {
            let steps = || outer.iter().chain(path).map(|&key| Step::Key(key.into()));
            let unless_mode =
                |modes, then| Extract::Unless([Extract::keys(&[outer, &["mode"]].concat()), then].into(), modes);
            let channel = |index| Extract::Path(steps().chain([Step::Index(index)]).collect());
            let extract = match role {
                Role::Color => unless_mode(&["cct"], Extract::List((0..3).map(channel).collect())),
                Role::Kelvins => unless_mode(&["rgb"], Extract::Path(steps().collect())),
                _ => Extract::Path(steps().collect()),
            };
            Input { topic, extract }
        };

        [
            input_at(answer_topic(prefix), &["result", key]),
            input_at(format!("{prefix}/events/rpc"), &["params", key]),
            input_at(format!("{prefix}/status/{key}"), &[]),
        ]
    }

    /// Returns the action point that opens, closes and stops a cover.
    fn motor(&self, id: String, name: &str) -> Spec {
        let actions = ["open", "close", "stop"].map(str::to_owned);
        let calls = actions
            .iter()
            .map(|action| (Value::Text(action.clone()), self.call(&readable(action)) + "}}"));
        let command = self.command(Encode::Words(calls.collect()));
        let mut point = self.device.point(id, name, Kind::Action).with_command(command);
        point.description.options = actions.into();
        point
    }

    /// Returns an event point for each kind of press of the button with this index.
    pub(super) fn presses(&self, id: &str, name: &str, button: u8) -> [Spec; 4] {
        PRESSES.map(|press| {
            let extract = Extract::Event { component: self.key.into(), button, event: press };
            let input = Input {
                topic: format!("{}/events/rpc", self.prefix),
                extract,
            };
            let point = self.device.point(
                format!("{id}.{press}"),
                &readable(&format!("{name} {press}")),
                Kind::Event,
            );
            point
                .with_component("event")
                .with_class("button")
                .with_inputs([input], Decode::Trigger(None))
        })
    }

    /// Returns the start of a JSON request, up to and including its first parameter, the component's number. The caller
    /// must close it with two braces. The request's own id is inserted later.
    pub(super) fn call(&self, method: &str) -> String {
        let is_word = !self.kind.starts_with("rgb") && self.kind != "cct";
        let namespace = if is_word {
            readable(self.kind)
        } else {
            self.kind.to_uppercase()
        };
        let caller = Json::from(format!("{CALLER}{}", self.prefix));
        format!(
            r#"{{"src":{caller},"method":"{namespace}.{method}","params":{{"id":{}"#,
            self.n
        )
    }

    /// Returns a command that calls the device, and then requests the resulting state. The `Option` is always `Some`,
    /// to suit `with_command`.
    pub(super) fn command(&self, encode: Encode) -> Option<Command> {
        let command = Command::new(format!("{}/rpc", self.prefix), encode);
        let request = if self.n < DYNAMIC {
            status_request(self.prefix)
        } else {
            lookup_request(self.prefix, self.key)
        };
        Some(Command { after: Some(request), is_call: true, ..command })
    }
}
