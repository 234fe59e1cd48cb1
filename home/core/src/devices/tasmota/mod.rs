//! Parses the two messages in which a device with the Tasmota firmware describes itself: `config`, with its topics and
//! relays, and `sensors`, with a sample of all its sensor values.
//!
//! The short JSON keys, and names such as `SetOption4`, are Tasmota's own.

mod units;

use std::sync::Arc;

use anyhow::{Result, bail};
use serde_json::Value as Json;

use super::color::ColorSpace;
use super::command::{CommandSpec, ValueEncoder};
use super::decode::{NumberScale, ValueDecoder};
use super::reading::{Extractor, JsonObject, PathStep};
use super::spec::{
    Availability, AvailabilitySignal, DeviceSpec, ParsedDescription, PointInput, PointSpec, bounded_text,
    connection_id, humanize, truncate,
};
use super::{DeviceTimer, Publish, limits, topics};
use crate::model::point::{PointKind, TEXT_BYTES_MAX};

/// The most relays, switches or buttons that the firmware supports.
const RELAYS_MAX: usize = 32;
/// The deepest nesting of sensor values that is followed.
const SENSOR_DEPTH_MAX: usize = 6;

/// One of the two descriptions of a device.
#[derive(PartialEq, Eq)]
pub(super) enum DescriptionPart {
    Config,
    Sensors,
}

/// Returns the MAC address and the part, if the topic is that of a description.
pub(super) fn parse_topic(topic: &str) -> Option<(&str, DescriptionPart)> {
    match topic.strip_prefix("tasmota/discovery/")?.split_once('/')? {
        (mac, "config") => Some((mac, DescriptionPart::Config)),
        (mac, "sensors") => Some((mac, DescriptionPart::Sensors)),
        _ => None,
    }
}

pub(super) fn config_topic(mac: &str) -> String {
    format!("tasmota/discovery/{mac}/config")
}

pub(super) fn sensors_topic(mac: &str) -> String {
    format!("tasmota/discovery/{mac}/sensors")
}

/// Returns the topic on which a device reports its sensors.
pub(super) fn report_topic(mac: &str, config: &JsonObject) -> Option<String> {
    Some(Tasmota::new(mac, config).ok()?.telemetry_prefix + "SENSOR")
}

/// A device, as its `config` describes it.
struct Tasmota<'a> {
    config: &'a JsonObject,
    device: DeviceSpec,
    /// The prefix of the topics for commands.
    command_prefix: String,
    /// The prefix of the topics for the results of commands.
    result_prefix: String,
    /// The prefix of the topics for periodic reports.
    telemetry_prefix: String,
}

impl<'a> Tasmota<'a> {
    fn new(mac: &str, config: &'a JsonObject) -> Result<Self> {
        if mac.is_empty() || mac.len() > TEXT_BYTES_MAX {
            bail!("The id of the device is empty or longer than 255 bytes.");
        }

        let field = |key| {
            config
                .get(key)
                .and_then(Json::as_str)
                .map(|value| truncate(value, TEXT_BYTES_MAX))
        };
        // `ft` is the setting FullTopic, a pattern for all topics, and `t` is the setting Topic.
        let (Some(pattern), Some(topic)) = (field("ft"), field("t")) else {
            bail!("The description lacks ft or t.");
        };

        let [command_prefix, result_prefix, telemetry_prefix] =
            [(0, "cmnd"), (1, "stat"), (2, "tele")].map(|(index, default)| {
                let prefix = config_item(config, "tp", index).unwrap_or(default);
                let host = field("hn").unwrap_or_default();
                // The firmware keeps commands apart from reports, by appending the prefix if FullTopic lacks it.
                let end = if index == 0 && !pattern.contains("%prefix%") {
                    "/%prefix%"
                } else {
                    ""
                };
                expand_full_topic(
                    &format!("{pattern}{end}"),
                    [
                        ("%prefix%", prefix),
                        ("%topic%", topic),
                        ("%hostname%", host),
                        ("%id%", mac),
                    ],
                )
            });
        [&command_prefix, &result_prefix, &telemetry_prefix]
            .into_iter()
            .try_for_each(|start| topics::check_name(&format!("{start}STATE")))?;

        let online = field("onln").unwrap_or("Online").to_owned();
        // A device that sleeps between its reports is offline most of the time, so its offline message is not honoured.
        let sleeps = config.get("dslp").is_some_and(|flag| flag == 1);
        let offline = if sleeps {
            online.clone()
        } else {
            field("ofln").unwrap_or("Offline").to_owned()
        };
        let input = PointInput {
            topic: format!("{telemetry_prefix}LWT"),
            extract: Extractor::Whole,
        };
        let availability = Arc::new(Availability {
            signals: vec![AvailabilitySignal { input, online, offline }],
            is_presumed_online: sleeps,
            request: Some(Publish {
                topic: format!("{command_prefix}STATE"),
                payload: String::new(),
            }),
            ..Availability::default()
        });

        let device = DeviceSpec {
            id: mac.to_owned(),
            name: field("dn").map(bounded_text),
            room: None,
            connection: Some(connection_id("mac", mac)),
            availability,
            expire_after: None,
        };
        Ok(Self {
            config,
            device,
            command_prefix,
            result_prefix,
            telemetry_prefix,
        })
    }

    /// Returns an integer from the config, or 0 if it is absent.
    fn config_number(&self, key: &str) -> i64 {
        self.config.get(key).and_then(Json::as_i64).unwrap_or(0)
    }

    /// Returns the inputs for a key of the device's state. With `SetOption4`, results arrive on a topic that is named
    /// after their `command`.
    fn state_inputs(&self, key: &str, command: &str) -> Vec<PointInput> {
        let input = |start: &str, end: &str, keys: &[&str]| PointInput {
            topic: format!("{start}{end}"),
            extract: Extractor::from_keys(keys),
        };
        let mut inputs = vec![
            input(&self.result_prefix, "RESULT", &[key]),
            input(&self.telemetry_prefix, "STATE", &[key]),
            input(&self.result_prefix, "STATUS11", &["StatusSTS", key]),
        ];

        if self.has_option("4") {
            let mut ends = vec!["STATE", command];
            if key.starts_with("POWER") && self.config_number("lt_st") > 0 {
                ends.extend(["DIMMER", "CT", "HSBCOLOR"]);
            }
            inputs.extend(ends.into_iter().map(|end| input(&self.result_prefix, end, &[key])));
        }
        inputs
    }

    /// Returns whether the `SetOption` with this number is on.
    fn has_option(&self, number: &str) -> bool {
        self.config
            .get("so")
            .and_then(|options| options.get(number))
            .is_some_and(|value| value == 1)
    }

    /// Returns the device's payloads for on and off. The list `state` has those for off, on, toggle and hold.
    fn on_off_payloads(&self) -> (&str, &str) {
        (
            config_item(self.config, "state", 1).unwrap_or("ON"),
            config_item(self.config, "state", 0).unwrap_or("OFF"),
        )
    }

    /// Returns the point of relay `n`, counted from 1.
    fn relay_point(&self, n: usize, kind: &str, name: &str) -> PointSpec {
        let (on, off) = self.on_off_payloads();
        // A single relay has no number in reports, unless SetOption26 is on.
        let keys = [format!("POWER{n}")]
            .into_iter()
            .chain((n == 1).then(|| "POWER".to_owned()));
        let inputs = keys.flat_map(|key| {
            let bare = PointInput {
                topic: format!("{}{key}", self.result_prefix),
                extract: Extractor::Whole,
            };
            self.state_inputs(&key, &key).into_iter().chain([bare])
        });

        let command = CommandSpec {
            timer: Some(DeviceTimer::PulseTime(format!("{}PulseTime{n}", self.command_prefix))),
            ..CommandSpec::new(
                format!("{}Power{n}", self.command_prefix),
                ValueEncoder::on_off(on, off),
            )
        };
        let point = self.device.new_point(format!("{kind}.{n}"), name, PointKind::Bool);
        point
            .with_inputs(inputs, ValueDecoder::on_off(on, off))
            .with_command(Some(command))
    }

    /// Returns the points for the brightness and any colours of relay `n`. `lights` is the number of the device's
    /// lights, and `rank` is this relay's position among them, counted from 1.
    fn level_points(&self, n: usize, rank: usize, lights: usize, name: &str) -> Vec<PointSpec> {
        // `lt_st` is the number of the light's channels. With `SetOption68`, each channel is a separate light.
        let channels = self.config_number("lt_st");
        let is_separate = self.has_option("68");
        // Colour and white may be split into two lights, of which the first is the colour.
        let is_split = lights == 2 && self.config_number("lk") == 0 && channels >= 4;

        let level_point = |suffix: &str, title: &str, key: &str, result: &str, scale: NumberScale| {
            // With `SetOption20`, a new level does not turn the light on, so a command for that follows.
            let turn_on = Publish {
                topic: format!("{}Power{n}", self.command_prefix),
                payload: self.on_off_payloads().0.to_owned(),
            };
            let command = CommandSpec {
                after: self.has_option("20").then_some(turn_on),
                turns_on: Some(format!("light.{n}")),
                ..CommandSpec::new(format!("{}{key}", self.command_prefix), ValueEncoder::Number(scale))
            };

            let name = if lights == 1 {
                humanize(title)
            } else {
                format!("{name} {title}")
            };
            let point = self
                .device
                .new_point(format!("light.{n}.{suffix}"), &name, PointKind::Number)
                .with_class(suffix);
            point
                .with_inputs(self.state_inputs(key, result), ValueDecoder::Number(scale))
                .with_command(Some(command))
        };

        let (key, result) = match (is_separate, is_split) {
            (true, _) => (format!("Channel{n}"), "CHANNEL"),
            (_, true) => (format!("Dimmer{rank}"), "DIMMER"),
            _ => ("Dimmer".to_owned(), "DIMMER"),
        };
        let brightness = level_point("brightness", "brightness", &key, result, NumberScale::Brightness(100.0));
        let mut points = vec![brightness.with_unit(Some("%")).with_range(1.0, 100.0, 1.0)];

        if matches!(channels, 2 | 5) && !is_separate && !(is_split && rank == 1) {
            // `SetOption82` narrows the range of colour temperatures.
            let (min, max) = if self.has_option("82") {
                (200.0, 380.0)
            } else {
                (153.0, 500.0)
            };
            let point = level_point("color_temp", "colour temperature", "CT", "CT", NumberScale::Mireds);
            points.push(point.with_unit(Some("mired")).with_range(min, max, 1.0));
        }
        if channels >= 3 && !is_separate && !(is_split && rank == 2) {
            let color_name = if lights == 1 {
                "Colour".to_owned()
            } else {
                format!("{name} colour")
            };
            points.push(self.color_point(n, &color_name));
        }
        points
    }

    /// Returns the point for the colour of relay `n`. Its command sets hue and saturation separately, which leaves the
    /// brightness alone.
    fn color_point(&self, n: usize, name: &str) -> PointSpec {
        let start = format!("NoDelay;Power{n} {};NoDelay;HsbColor1 ", self.on_off_payloads().0);
        // In the payload, the hue follows the first of these texts, and the saturation follows the second.
        let encode = ValueEncoder::Color(
            ColorSpace::Hsb,
            vec![start, ";NoDelay;HsbColor2 ".to_owned(), String::new()],
        );
        let command = CommandSpec::new(format!("{}Backlog", self.command_prefix), encode);
        let point = self
            .device
            .new_point(format!("light.{n}.color"), name, PointKind::Text)
            .with_class("color");
        let point = point.with_inputs(
            self.state_inputs("HSBColor", "HSBCOLOR"),
            ValueDecoder::Color(ColorSpace::Hsb),
        );
        point.with_command(Some(CommandSpec { turns_on: Some(format!("light.{n}")), ..command }))
    }

    /// Returns the action and the position of shutter `n`, counted from 1. `shutters` is the number of the device's
    /// shutters.
    fn shutter_points(&self, n: usize, shutters: usize) -> [PointSpec; 2] {
        let name = if shutters == 1 {
            "Shutter".to_owned()
        } else {
            format!("Shutter {n}")
        };
        let topic = |verb: &str| format!("{}Shutter{}{n}", self.command_prefix, humanize(verb));
        let actions = ["open", "close", "stop"];
        let topics = ValueEncoder::Topics(actions.map(|action| (action, topic(action))).into());
        let mut cover = self
            .device
            .new_point(format!("cover.{n}"), &name, PointKind::Action)
            .with_class("shutter");
        cover.description.options = actions.map(str::to_owned).into();

        // ShutterInvert is the lowest bit of the options, and makes 0 mean open.
        let options = self.config.get("sho").and_then(|options| options.get(n - 1)?.as_u64());
        let (closed, open) = if options.unwrap_or(0) & 1 == 1 {
            (100.0, 0.0)
        } else {
            (0.0, 100.0)
        };
        let scale = NumberScale::Position { closed, open };

        let path = [
            PathStep::Key(format!("Shutter{n}").into()),
            PathStep::Key("Position".into()),
        ];
        let end = if self.has_option("4") { "SHUTTER" } else { "RESULT" };
        let result = PointInput {
            topic: format!("{}{end}", self.result_prefix),
            extract: Extractor::Path(path.clone().into()),
        };
        let position = self.device.new_point(
            format!("cover.{n}.position"),
            &format!("{name} position"),
            PointKind::Number,
        );
        let position = position.with_inputs(
            self.sensor_inputs(&path).into_iter().chain([result]),
            ValueDecoder::Number(scale),
        );
        let position = position.with_command(Some(CommandSpec::new(topic("position"), ValueEncoder::Number(scale))));

        [
            cover.with_command(Some(CommandSpec::new(topic("stop"), topics))),
            position
                .with_class("position")
                .with_unit(Some("%"))
                .with_range(0.0, 100.0, 1.0),
        ]
    }

    /// Returns the input for the actions of a switch or a button. With `SetOption4`, they arrive on a topic that ends
    /// with `own_suffix`.
    fn action_input(&self, key: &str, own_suffix: &str) -> PointInput {
        let end = if self.has_option("4") { own_suffix } else { "RESULT" };
        PointInput {
            topic: format!("{}{end}", self.result_prefix),
            extract: Extractor::from_keys(&[key, "Action"]),
        }
    }

    /// Returns the point of switch `n`, which `SetOption114` has detached from its relay. Depending on `mode`, its
    /// `SwitchMode`, the point is a bool or an event for each toggle.
    fn switch_point(&self, n: usize, mode: i64) -> PointSpec {
        let key = config_item(self.config, "swn", n - 1).map_or_else(|| format!("Switch{n}"), str::to_owned);
        let actions = self.action_input(&key, &format!("SWITCH{n}"));

        // A switch reports on and off in the listed modes, and toggles in all others.
        if !matches!(mode, 1 | 2 | 9 | 10 | 13..=16) {
            let toggle = ValueDecoder::Trigger(Some(
                config_item(self.config, "state", 2).unwrap_or("TOGGLE").to_owned(),
            ));
            let point = self
                .device
                .new_point(format!("input.{n}.toggle"), &key, PointKind::Event);
            return point.with_component("event").with_inputs([actions], toggle);
        }

        // The modes for motion sensors report only the start of a motion, so the point turns itself off after a second.
        let pulses = matches!(mode, 13 | 14);
        let levels = self
            .sensor_inputs(&[PathStep::Key(key.as_str().into())])
            .into_iter()
            .filter(|_| !pulses);
        let (on, off) = self.on_off_payloads();
        let no_class = "";
        let is_counter = false;
        let mut point = self
            .device
            .new_point(format!("input.{n}"), &key, PointKind::Bool)
            .into_sensor(no_class, is_counter);
        point.description.off_delay = pulses.then_some(1000);
        point.with_inputs(levels.chain([actions]), ValueDecoder::on_off(on, off))
    }

    /// Returns the events of button `n`, which `SetOption73` has detached from its relay.
    fn button_points(&self, n: usize) -> [PointSpec; 4] {
        let hold = config_item(self.config, "state", 3).unwrap_or("HOLD");
        [
            ("single", "SINGLE"),
            ("double", "DOUBLE"),
            ("triple", "TRIPLE"),
            ("hold", hold),
        ]
        .map(|(press, payload)| {
            let point = self.device.new_point(
                format!("button.{n}.{press}"),
                &format!("Button {n} {press}"),
                PointKind::Event,
            );
            let actions = self.action_input(&format!("Button{n}"), &format!("BUTTON{n}"));
            point
                .with_component("event")
                .with_class("button")
                .with_inputs([actions], ValueDecoder::Trigger(Some(payload.to_owned())))
        })
    }

    /// Returns the inputs for a path within the report of all sensors.
    fn sensor_inputs(&self, path: &[PathStep]) -> [PointInput; 4] {
        let input_at = |topic: String, outer: Option<&str>| {
            let steps = outer
                .map(|key| PathStep::Key(key.into()))
                .into_iter()
                .chain(path.iter().cloned());
            PointInput { topic, extract: Extractor::Path(steps.collect()) }
        };
        [
            input_at(format!("{}SENSOR", self.telemetry_prefix), None),
            input_at(format!("{}STATUS8", self.result_prefix), Some("StatusSNS")),
            input_at(format!("{}STATUS10", self.result_prefix), Some("StatusSNS")),
            input_at(sensors_topic(&self.device.id), Some("sn")),
        ]
    }

    /// Returns the point for the number at `path` in the sample of sensor values.
    fn sensor_point(&self, path: &[PathStep], sample: &JsonObject) -> PointSpec {
        let mut inputs = Vec::from(self.sensor_inputs(path));
        // A meter may announce several phases, and then report only one, without a list.
        if let [list @ .., PathStep::Index(0)] = path {
            inputs.extend(self.sensor_inputs(list));
        }

        let mut id = "sensor".to_owned();
        let mut words = Vec::new();
        for step in path {
            let (part, word) = match step {
                PathStep::Key(key) => (key.to_string(), key.to_string()),
                PathStep::Index(index) => (index.to_string(), (index + 1).to_string()),
            };
            id = format!("{id}.{part}");
            if word != "ENERGY" || path.len() == 1 {
                words.push(word);
            }
        }

        let point = self
            .device
            .new_point(id, &humanize(&words.join(" ")), PointKind::Number);
        let point =
            units::classify(point, path, sample).with_inputs(inputs, ValueDecoder::Number(NumberScale::Identity));
        PointSpec { is_in_periodic_report: true, ..point }
    }

    /// Recursively adds a point for each number within `json`, the part of the sample at `path`.
    fn add_sensors(&self, json: &Json, path: &mut Vec<PathStep>, sample: &JsonObject, parsed: &mut ParsedDescription) {
        let children: Vec<(PathStep, &Json)> = match json {
            _ if parsed.exceeded_limit.is_some() => return,
            Json::Number(_) => return parsed.add(self.sensor_point(path, sample)),
            // A null with a known unit is a sensor that has no reading at the moment, but will have one later.
            Json::Null if units::sensor_unit(path, sample).is_some() => {
                return parsed.add(self.sensor_point(path, sample));
            }
            _ if path.len() >= SENSOR_DEPTH_MAX => return,
            // A key that is cut here still makes an id that is too long, so its point is skipped.
            Json::Object(object) => object
                .iter()
                .map(|(key, value)| (PathStep::Key(truncate(key, TEXT_BYTES_MAX).into()), value))
                .collect(),
            Json::Array(items) => items
                .iter()
                .enumerate()
                .map(|(index, item)| (PathStep::Index(index), item))
                .collect(),
            _ => return,
        };

        for (step, child) in children.into_iter().take(limits::POINTS_MAX + 1) {
            path.push(step);
            self.add_sensors(child, path, sample, parsed);
            path.pop();
        }
    }
}

/// Returns a list from the config, cut to `RELAYS_MAX` items.
fn config_list<'a>(config: &'a JsonObject, key: &str) -> &'a [Json] {
    config
        .get(key)
        .and_then(Json::as_array)
        .map_or(&[], |items| &items[..items.len().min(RELAYS_MAX)])
}

/// Returns the text at an index of a list in the config, unless it is absent or empty.
fn config_item<'a>(config: &'a JsonObject, key: &str, index: usize) -> Option<&'a str> {
    Some(truncate(config.get(key)?.get(index)?.as_str()?, TEXT_BYTES_MAX)).filter(|item| !item.is_empty())
}

/// Fills in the tokens of the pattern `FullTopic`. Returns a prefix for topics, which ends with a slash.
fn expand_full_topic(pattern: &str, tokens: [(&str, &str); 4]) -> String {
    let fill =
        |topic: String, (token, value)| truncate(&topic.replace(token, value), 2 * limits::TOPIC_BYTES_MAX).to_owned();
    let mut start = tokens.into_iter().fold(pattern.to_owned(), fill).replace("//", "/");
    if !start.ends_with('/') {
        start.push('/');
    }
    start
}

/// Returns the points of a `config` message: relays, lights, shutters, switches and buttons.
pub(super) fn parse_config(mac: &str, config: &JsonObject) -> Result<ParsedDescription> {
    let tasmota = Tasmota::new(mac, config)?;
    let mut parsed = ParsedDescription::default();
    // The description is kept even if it has no points.
    parsed.keep_empty = true;
    parsed.requests.extend(tasmota.device.availability.request.clone());

    // `rl` has the type of each relay: 0 for none, 1 for a switch, 2 for a light and 3 for a shutter.
    let relays = config_list(config, "rl");
    let is_only_relay = relays.iter().filter(|&relay| relay != 0).count() == 1;
    let lights = relays.iter().filter(|&relay| relay == 2).count();
    let mut rank = 0;
    for (relay, n) in relays.iter().zip(1..) {
        let kind = match relay.as_i64() {
            Some(1) => "switch",
            Some(2) => "light",
            _ => continue,
        };
        // `fn` has the name of each relay. A name that only repeats the device's is not used.
        let given = config_item(config, "fn", n - 1).filter(|&name| Some(name) != tasmota.device.name.as_deref());
        let name = match given {
            Some(given) => bounded_text(given),
            None if is_only_relay => humanize(kind),
            None => humanize(&format!("{kind} {n}")),
        };

        parsed.add(tasmota.relay_point(n, kind, &name));
        if kind == "light" && tasmota.config_number("if") == 1 {
            parsed.note_problem("The fan of an iFan is not supported.");
        } else if kind == "light" && tasmota.config_number("lt_st") > 0 {
            rank += 1;
            for spec in tasmota.level_points(n, rank, lights, &name) {
                parsed.add(spec);
            }
        }
    }

    // Each shutter has two relays.
    let shutters = relays.iter().filter(|&relay| relay == 3).count() / 2;
    for spec in (1..=shutters).flat_map(|n| tasmota.shutter_points(n, shutters)) {
        parsed.add(spec);
    }

    // `swc` has the mode of each switch, which is negative unless the switch is detached from its relay.
    for (mode, n) in config_list(config, "swc").iter().zip(1..) {
        if let Some(mode @ 0..) = mode.as_i64() {
            parsed.add(tasmota.switch_point(n, mode));
        }
    }

    let buttons = config_list(config, "btn")
        .iter()
        .zip(1..)
        .filter(|&(flag, _)| flag == 1 && tasmota.has_option("73"));
    for spec in buttons.flat_map(|(_, n)| tasmota.button_points(n)) {
        parsed.add(spec);
    }
    Ok(parsed)
}

/// Returns the points of a `sensors` message. There are none until the device's `config` is known.
pub(super) fn parse_sensors(mac: &str, config: Option<&JsonObject>, root: &JsonObject) -> Result<ParsedDescription> {
    let Some(json @ Json::Object(sample)) = root.get("sn") else {
        bail!("The description lacks sn.");
    };
    let mut parsed = ParsedDescription::default();
    parsed.keep_empty = true;
    match config {
        Some(config) => Tasmota::new(mac, config)?.add_sensors(json, &mut Vec::new(), sample, &mut parsed),
        None => parsed.note_problem("The config of the device has not arrived."),
    }
    Ok(parsed)
}
