//! Builds the points of a light from its entity in Home Assistant's MQTT discovery, in each of the three schemas:
//! basic, JSON and template. A point is one value that is read or set: on and off, brightness, colour temperature,
//! colour or effect.

use serde_json::json;

use super::config::Config;
use super::entity::Entity;
use super::kinds::{Points, choice, encode_options, options, required};
use crate::devices::Publish;
use crate::devices::color::{MODES, SPACES, Space};
use crate::devices::command::{Command, Encode};
use crate::devices::decode::{Decode, Scale};
use crate::devices::reading::Extract;
use crate::devices::spec::{Input, Spec, cut, text};
use crate::model::point::{Category, Kind, Value};

/// A function that returns a numeric point of a light, as yet without topics, and the scale of the device's numbers.
type Level = fn(&Entity<'_>) -> Result<(Spec, Scale), String>;
/// The input and the command of a point, each of which may be absent.
type Wires = Result<(Option<Input>, Option<Command>), String>;

/// The numeric points of a light, each with the prefix of its options.
const LEVELS: [(&str, Level); 2] = [("brightness", brightness), ("color_temp", color_temp)];

pub(super) fn light(entity: &mut Entity<'_>) -> Points {
    let topic = required(entity.config.topic("command_topic")?, "command_topic")?;
    match &*cut(&entity.config.word("schema", "basic"), 40).to_lowercase() {
        "basic" | "default" => basic(entity, &topic),
        "json" => json(entity, &topic),
        "template" => templated(entity, &topic),
        other => Err(format!("Lights with the schema \"{other}\" are not supported.")),
    }
}

/// Marks a command as one that also turns its lamp on.
fn lighting(entity: &Entity<'_>, command: Command) -> Command {
    Command { turns_on: Some(entity.id.clone()), ..command }
}

/// Builds the points of the JSON schema, in which state and commands are JSON objects on one topic each.
fn json(entity: &mut Entity<'_>, topic: &str) -> Points {
    let config = entity.config;
    let state_topic = config.topic("state_topic")?;
    let input = |extract| state_topic.clone().map(|topic| Input { topic, extract });
    let field = |key| Extract::keys(&[key]);
    let command = |encode| Command::new(topic.to_owned(), encode);
    let level = |key, extract, (point, scale): (Spec, Scale)| {
        let encode = Encode::Between(format!(r#"{{"state":"ON","{key}":"#), scale, "}");
        point
            .with_inputs(input(extract), Decode::Number(scale))
            .with_command(Some(lighting(entity, command(encode))))
    };

    let power = entity
        .point(Kind::Bool)
        .with_inputs(input(field("state")), Decode::on_off("ON", "OFF"));
    let mut points = vec![power.with_command(Some(command(Encode::on_off(r#"{"state":"ON"}"#, r#"{"state":"OFF"}"#))))];

    let modes = config.list("supported_color_modes");
    let supports = |name: &str| config.flag(name) || modes.iter().any(|mode| mode == name);
    if config.flag("brightness") || modes.iter().any(|mode| mode != "onoff") {
        points.push(level("brightness", field("brightness"), brightness(entity)?));
    }

    if supports("color_temp") {
        // A lamp that shows a colour goes on reporting a temperature, which must not confirm a command.
        let extract = if MODES.into_iter().any(supports) {
            Extract::Unless([field("color_mode"), field("color_temp")].into(), &MODES)
        } else {
            field("color_temp")
        };
        points.push(level("color_temp", extract, color_temp(entity)?));
    }

    if let Some((_, space)) = MODES.into_iter().zip(SPACES).find(|(mode, _)| supports(mode)) {
        let starts = [r#"{"state":"ON","color":{"#].into_iter().chain(std::iter::repeat(","));
        let texts = starts
            .zip(space.names())
            .map(|(start, (key, _))| format!(r#"{start}"{key}":"#));
        let encode = Encode::Color(space, texts.chain(["}}".to_owned()]).collect());
        let command = lighting(entity, command(encode));
        entity.extra(|entity| Ok(color(entity, space, input(Extract::Color), Some(command))));
    }

    if config.flag("effect") {
        add_effect(entity, |entity, effects| {
            let table = effects.iter().map(|effect| {
                let payload = json!({ "state": "ON", "effect": effect }).to_string();
                (Value::Text(text(effect)), payload)
            });
            let command = lighting(entity, command(Encode::Words(table.collect())));
            Ok((input(field("effect")), Some(command)))
        });
    }

    Ok(points)
}

/// Builds the points of the basic schema, in which each value has topics of its own.
fn basic(entity: &mut Entity<'_>, topic: &str) -> Points {
    let config = entity.config;
    let on = config.word("payload_on", "ON");
    let off = config.word("payload_off", "OFF");
    // This option says whether the payload for on is sent before or after another value, or is replaced by the
    // brightness.
    let order = config.word("on_command_type", "last");

    let input_and_command = |entity: &mut Entity<'_>, key: &str, encode| -> Wires {
        let turn_on = Some(Publish { topic: topic.to_owned(), payload: on.to_string() });
        let command = entity.command_for(key, encode)?.map(|command| match &*order {
            "first" => lighting(entity, Command { before: turn_on, ..command }),
            "brightness" if key == "brightness" => lighting(entity, command),
            "brightness" => command,
            _ => lighting(entity, Command { after: turn_on, ..command }),
        });
        Ok((entity.input_for(key)?, command))
    };
    let has_topic = |key: &str, side: &str| config.filled(&format!("{key}_{side}_topic")).is_some();

    let mut power = Command::new(topic.to_owned(), Encode::on_off(&on, &off));
    power.on_through =
        (order == "brightness" && has_topic("brightness", "command")).then(|| format!("{}.brightness", entity.id));
    let input = entity.input("state_topic", &["state_value_template", "value_template"])?;
    let mut points = vec![
        entity
            .point(Kind::Bool)
            .with_inputs(input, Decode::on_off(&on, &off))
            .with_command(Some(power)),
    ];

    for (key, build_level) in LEVELS
        .into_iter()
        .filter(|(key, _)| has_topic(key, "state") || has_topic(key, "command"))
    {
        let (point, scale) = build_level(entity)?;
        let (input, command) = input_and_command(entity, key, Encode::Number(scale))?;
        points.push(point.with_inputs(input, Decode::Number(scale)).with_command(command));
    }

    if let Some((key, space)) = MODES.into_iter().zip(SPACES).find(|(key, _)| has_topic(key, "command")) {
        entity.extra(|entity| {
            let (input, command) = input_and_command(entity, key, Encode::channels(space, "", ""))?;
            Ok(color(entity, space, input, command))
        });
    }

    add_effect(entity, |entity, effects| {
        input_and_command(entity, "effect", encode_options(effects))
    });
    Ok(points)
}

/// Builds the points of the template schema, in which two templates, for on and off, produce all commands.
fn templated(entity: &mut Entity<'_>, topic: &str) -> Points {
    let config = entity.config;
    // The smart home's first release did not support this schema.
    entity.is_recent = true;
    let [on_template, off] =
        ["command_on_template", "command_off_template"].map(|key| required(entity.template(config, key)?, key));
    let on_template = on_template?;
    let off = off?;

    let command = |encode| Command {
        template: Some(on_template.clone()),
        ..Command::new(topic.to_owned(), encode)
    };
    let has_template = |key: &str| config.filled(&format!("{key}_template")).is_some();
    let input = |entity: &mut Entity<'_>, key: &str| entity.input("state_topic", &[&format!("{key}_template")]);

    let power = entity
        .point(Kind::Bool)
        .with_inputs(input(entity, "state")?, Decode::on_off("on", "off"));
    let mut points = vec![power.with_command(Some(Command {
        off_template: Some(off),
        ..command(Encode::on_off("", ""))
    }))];

    for (key, build_level) in LEVELS.into_iter().filter(|(key, _)| has_template(key)) {
        let (point, scale) = build_level(entity)?;
        // This schema has no option for the scale of the brightness, which is always 255.
        let scale = if key == "brightness" {
            Scale::Brightness(255.0)
        } else {
            scale
        };
        let point = point.with_inputs(input(entity, key)?, Decode::Number(scale));
        points.push(point.with_command(Some(lighting(entity, command(Encode::Named(key, scale))))));
    }

    let channels = ["red", "green", "blue"];
    if channels.into_iter().all(has_template) {
        entity.extra(|entity| {
            let extracts = channels.map(|key| Ok(input(entity, key)?.map(|input| input.extract)));
            let list = extracts
                .into_iter()
                .collect::<Result<Option<_>, String>>()?
                .map(Extract::List);
            let input = config
                .topic("state_topic")?
                .zip(list)
                .map(|(topic, extract)| Input { topic, extract });
            let command = lighting(entity, command(Encode::channels(Space::Hs, "", "")));
            Ok(color(entity, Space::Rgb, input, Some(command)))
        });
    }

    add_effect(entity, |entity, _| {
        let input = input(entity, "effect")?.filter(|_| has_template("effect"));
        let command = lighting(entity, command(Encode::Effect));
        Ok((input, Some(command)))
    });
    Ok(points)
}

/// Returns the point for the colour. `reported` is the colour space of the lamp's reports.
fn color(entity: &Entity<'_>, reported: Space, input: Option<Input>, command: Option<Command>) -> Spec {
    entity
        .part("color", "Colour", Kind::Text)
        .with_inputs(input, Decode::Color(reported))
        .with_command(command)
}

/// Adds the point for the effect, if the light lists any effects. `input_and_command` is called with those effects.
fn add_effect(entity: &mut Entity<'_>, input_and_command: impl FnOnce(&mut Entity<'_>, &[String]) -> Wires) {
    entity.extra(|entity| {
        let effects = options(entity.config.list("effect_list"))?;
        let (input, command) = if effects.is_empty() {
            (None, None)
        } else {
            input_and_command(entity, &effects)?
        };
        let mut point = choice(entity.part("effect", "Effect", Kind::Text), &effects, input, command);
        point.description.traits.category = Some(Category::Config);
        Ok(point)
    });
}

fn brightness(entity: &Entity<'_>) -> Result<(Spec, Scale), String> {
    let max = entity.config.number("brightness_scale")?.unwrap_or(255.0);
    if max < 1.0 {
        return Err("The option brightness_scale is below 1.".to_owned());
    }

    let point = entity
        .part("brightness", "Brightness", Kind::Number)
        .with_unit(Some("%"))
        .with_range(1.0, 100.0, 1.0);
    Ok((point, Scale::Brightness(max)))
}

fn color_temp(entity: &Entity<'_>) -> Result<(Spec, Scale), String> {
    let config = entity.config;
    let min = mireds(config, "min_mireds", "max_kelvin")?.unwrap_or(153.0);
    let max = mireds(config, "max_mireds", "min_kelvin")?.unwrap_or(500.0);
    let point = entity
        .part("color_temp", "Colour temperature", Kind::Number)
        .with_unit(Some("mired"));
    let scale = if config.flag("color_temp_kelvin") {
        Scale::Kelvin
    } else {
        Scale::Mireds
    };
    Ok((point.with_range(min.min(max), min.max(max), 1.0), scale))
}

/// Reads a bound of the colour temperature, in mireds. The option in mireds takes precedence over that in kelvins.
fn mireds(config: Config<'_>, mireds_key: &str, kelvin_key: &str) -> Result<Option<f64>, String> {
    let converted = config.number(kelvin_key)?.and_then(|raw| Scale::Kelvin.read(raw));
    let given = config.number(mireds_key)?.and_then(|raw| Scale::Mireds.read(raw));
    Ok(given.or(converted))
}
