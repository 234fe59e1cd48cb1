//! Builds the points of a light from its entity in Home Assistant's MQTT discovery, in each of the three schemas:
//! basic, JSON and template.

use anyhow::{Result, anyhow, bail};
use serde_json::json;

use super::config::DiscoveryConfig;
use super::entity::Entity;
use super::kinds::{EntityPoints, choice_point, encode_options, parse_options, required};
use crate::devices::Publish;
use crate::devices::color::{COLOR_MODES, COLOR_SPACES, ColorSpace};
use crate::devices::command::{CommandSpec, ValueEncoder};
use crate::devices::decode::{NumberScale, ValueDecoder};
use crate::devices::reading::Extractor;
use crate::devices::spec::{PointInput, PointSpec, bounded_text, truncate};
use crate::model::point::{PointCategory, PointKind, Value};

/// A function that returns a numeric point of a light, as yet without topics, and the scale of the device's numbers.
type LevelBuilder = fn(&Entity<'_>) -> Result<(PointSpec, NumberScale)>;
/// The input and the command of a point, each of which may be absent.
type InputAndCommand = Result<(Option<PointInput>, Option<CommandSpec>)>;

/// The numeric points of a light, each with the prefix of its options.
const LEVELS: [(&str, LevelBuilder); 2] = [("brightness", brightness_point), ("color_temp", color_temp_point)];

pub(super) fn light_points(entity: &mut Entity<'_>) -> EntityPoints {
    let topic = required(entity.config.topic("command_topic")?, "command_topic")?;
    match &*truncate(&entity.config.text_or("schema", "basic"), 40).to_lowercase() {
        "basic" | "default" => basic_schema_points(entity, &topic),
        "json" => json_schema_points(entity, &topic),
        "template" => template_schema_points(entity, &topic),
        other => Err(anyhow!("Lights with the schema \"{other}\" are not supported.")),
    }
}

/// Marks a command as one that also turns its lamp on.
fn turning_lamp_on(entity: &Entity<'_>, command: CommandSpec) -> CommandSpec {
    CommandSpec { turns_on: Some(entity.id.clone()), ..command }
}

/// Builds the points of the JSON schema, in which state and commands are JSON objects on one topic each.
fn json_schema_points(entity: &mut Entity<'_>, topic: &str) -> EntityPoints {
    let config = entity.config;
    let state_topic = config.topic("state_topic")?;
    let input = |extract| state_topic.clone().map(|topic| PointInput { topic, extract });
    let field = |key| Extractor::from_keys(&[key]);
    let command = |encode| CommandSpec::new(topic.to_owned(), encode);
    let level = |key, extract, (point, scale): (PointSpec, NumberScale)| {
        let encode = ValueEncoder::WrappedNumber(format!(r#"{{"state":"ON","{key}":"#), scale, "}");
        point
            .with_inputs(input(extract), ValueDecoder::Number(scale))
            .with_command(Some(turning_lamp_on(entity, command(encode))))
    };

    let power = entity
        .main_point(PointKind::Bool)
        .with_inputs(input(field("state")), ValueDecoder::on_off("ON", "OFF"));
    let mut points = vec![power.with_command(Some(command(ValueEncoder::on_off(
        r#"{"state":"ON"}"#,
        r#"{"state":"OFF"}"#,
    ))))];

    let modes = config.list("supported_color_modes");
    let supports = |name: &str| config.flag(name) || modes.iter().any(|mode| mode == name);
    if config.flag("brightness") || modes.iter().any(|mode| mode != "onoff") {
        points.push(level("brightness", field("brightness"), brightness_point(entity)?));
    }

    if supports("color_temp") {
        // A lamp that shows a colour goes on reporting a temperature, which must not confirm a command. So the
        // temperature is read as unknown while `color_mode` is one of `COLOR_MODES`.
        let extract = if COLOR_MODES.into_iter().any(supports) {
            Extractor::UnlessMode([field("color_mode"), field("color_temp")].into(), &COLOR_MODES)
        } else {
            field("color_temp")
        };
        points.push(level("color_temp", extract, color_temp_point(entity)?));
    }

    if let Some((_, space)) = COLOR_MODES
        .into_iter()
        .zip(COLOR_SPACES)
        .find(|(mode, _)| supports(mode))
    {
        // The encoder gets the text that precedes each number of the colour, and then the text that ends the payload.
        let starts = [r#"{"state":"ON","color":{"#].into_iter().chain(std::iter::repeat(","));
        let texts = starts
            .zip(space.component_names())
            .map(|(start, (key, _))| format!(r#"{start}"{key}":"#));
        let encode = ValueEncoder::Color(space, texts.chain(["}}".to_owned()]).collect());
        let command = turning_lamp_on(entity, command(encode));
        entity.add_optional_point(|entity| Ok(color_point(entity, space, input(Extractor::Color), Some(command))));
    }

    if config.flag("effect") {
        add_effect(entity, |entity, effects| {
            let table = effects.iter().map(|effect| {
                let payload = json!({ "state": "ON", "effect": effect }).to_string();
                (Value::Text(bounded_text(effect)), payload)
            });
            let command = turning_lamp_on(entity, command(ValueEncoder::Table(table.collect())));
            Ok((input(field("effect")), Some(command)))
        });
    }

    Ok(points)
}

/// Builds the points of the basic schema, in which each value has topics of its own.
fn basic_schema_points(entity: &mut Entity<'_>, topic: &str) -> EntityPoints {
    let config = entity.config;
    let on = config.text_or("payload_on", "ON");
    let off = config.text_or("payload_off", "OFF");
    // This option says whether the payload for on is sent before or after another value, or is replaced by the
    // brightness.
    let order = config.text_or("on_command_type", "last");

    let input_and_command = |entity: &mut Entity<'_>, key: &str, encode| -> InputAndCommand {
        let turn_on = Some(Publish { topic: topic.to_owned(), payload: on.to_string() });
        let command = entity.command_for(key, encode)?.map(|command| match &*order {
            "first" => turning_lamp_on(entity, CommandSpec { before: turn_on, ..command }),
            "brightness" if key == "brightness" => turning_lamp_on(entity, command),
            "brightness" => command,
            _ => turning_lamp_on(entity, CommandSpec { after: turn_on, ..command }),
        });
        Ok((entity.input_for(key)?, command))
    };
    let has_topic = |key: &str, side: &str| config.non_empty_text(&format!("{key}_{side}_topic")).is_some();

    let mut power = CommandSpec::new(topic.to_owned(), ValueEncoder::on_off(&on, &off));
    // With the order `brightness`, the lamp is turned on by a command to its brightness point, whose id is given here.
    power.on_via_brightness =
        (order == "brightness" && has_topic("brightness", "command")).then(|| format!("{}.brightness", entity.id));
    let input = entity.input("state_topic", &["state_value_template", "value_template"])?;
    let mut points = vec![
        entity
            .main_point(PointKind::Bool)
            .with_inputs(input, ValueDecoder::on_off(&on, &off))
            .with_command(Some(power)),
    ];

    for (key, build_level) in LEVELS
        .into_iter()
        .filter(|(key, _)| has_topic(key, "state") || has_topic(key, "command"))
    {
        let (point, scale) = build_level(entity)?;
        let (input, command) = input_and_command(entity, key, ValueEncoder::Number(scale))?;
        points.push(
            point
                .with_inputs(input, ValueDecoder::Number(scale))
                .with_command(command),
        );
    }

    if let Some((key, space)) = COLOR_MODES
        .into_iter()
        .zip(COLOR_SPACES)
        .find(|(key, _)| has_topic(key, "command"))
    {
        entity.add_optional_point(|entity| {
            // The payload is the colour's numbers, separated by commas, with no text before or after them.
            let (input, command) = input_and_command(entity, key, ValueEncoder::color_channels(space, "", ""))?;
            Ok(color_point(entity, space, input, command))
        });
    }

    add_effect(entity, |entity, effects| {
        input_and_command(entity, "effect", encode_options(effects))
    });
    Ok(points)
}

/// Builds the points of the template schema, in which two templates, for on and off, produce all commands.
fn template_schema_points(entity: &mut Entity<'_>, topic: &str) -> EntityPoints {
    let config = entity.config;
    // The smart home's first release did not support this schema. The flag decides which entity keeps a contested id
    // after an upgrade.
    entity.is_newly_supported = true;
    let [on_template, off_template] =
        ["command_on_template", "command_off_template"].map(|key| required(entity.compile_template(config, key)?, key));
    let on_template = on_template?;
    let off_template = off_template?;

    let command = |encode| CommandSpec {
        template: Some(on_template.clone()),
        ..CommandSpec::new(topic.to_owned(), encode)
    };
    let has_template = |key: &str| config.non_empty_text(&format!("{key}_template")).is_some();
    let input = |entity: &mut Entity<'_>, key: &str| entity.input("state_topic", &[&format!("{key}_template")]);

    let power = entity
        .main_point(PointKind::Bool)
        .with_inputs(input(entity, "state")?, ValueDecoder::on_off("on", "off"));
    let mut points = vec![power.with_command(Some(CommandSpec {
        off_template: Some(off_template),
        ..command(ValueEncoder::on_off("", ""))
    }))];

    for (key, build_level) in LEVELS.into_iter().filter(|(key, _)| has_template(key)) {
        let (point, scale) = build_level(entity)?;
        // This schema has no option for the scale of the brightness, which is always 255.
        let scale = if key == "brightness" {
            NumberScale::Brightness(255.0)
        } else {
            scale
        };
        let point = point.with_inputs(input(entity, key)?, ValueDecoder::Number(scale));
        points.push(point.with_command(Some(turning_lamp_on(
            entity,
            command(ValueEncoder::NamedNumber(key, scale)),
        ))));
    }

    let channels = ["red", "green", "blue"];
    if channels.into_iter().all(has_template) {
        entity.add_optional_point(|entity| {
            let extracts = channels.map(|key| Ok(input(entity, key)?.map(|input| input.extract)));
            let list = extracts
                .into_iter()
                .collect::<Result<Option<_>>>()?
                .map(Extractor::List);
            let input = config
                .topic("state_topic")?
                .zip(list)
                .map(|(topic, extract)| PointInput { topic, extract });
            // With this encoder the command template gets hue and saturation, as well as red, green and blue.
            let command = turning_lamp_on(entity, command(ValueEncoder::color_channels(ColorSpace::Hs, "", "")));
            Ok(color_point(entity, ColorSpace::Rgb, input, Some(command)))
        });
    }

    add_effect(entity, |entity, _| {
        let input = input(entity, "effect")?.filter(|_| has_template("effect"));
        let command = turning_lamp_on(entity, command(ValueEncoder::Effect));
        Ok((input, Some(command)))
    });
    Ok(points)
}

/// Returns the point for the colour. `reported` is the colour space of the lamp's reports.
fn color_point(
    entity: &Entity<'_>,
    reported: ColorSpace,
    input: Option<PointInput>,
    command: Option<CommandSpec>,
) -> PointSpec {
    entity
        .secondary_point("color", "Colour", PointKind::Text)
        .with_inputs(input, ValueDecoder::Color(reported))
        .with_command(command)
}

/// Adds the point for the effect, if the light lists any effects. `input_and_command` is called with those effects.
fn add_effect(entity: &mut Entity<'_>, input_and_command: impl FnOnce(&mut Entity<'_>, &[String]) -> InputAndCommand) {
    entity.add_optional_point(|entity| {
        let effects = parse_options(entity.config.list("effect_list"))?;
        let (input, command) = if effects.is_empty() {
            (None, None)
        } else {
            input_and_command(entity, &effects)?
        };
        let mut point = choice_point(
            entity.secondary_point("effect", "Effect", PointKind::Text),
            &effects,
            input,
            command,
        );
        point.description.traits.category = Some(PointCategory::Config);
        Ok(point)
    });
}

fn brightness_point(entity: &Entity<'_>) -> Result<(PointSpec, NumberScale)> {
    let max = entity.config.number("brightness_scale")?.unwrap_or(255.0);
    if max < 1.0 {
        bail!("The option brightness_scale is below 1.");
    }

    let point = entity
        .secondary_point("brightness", "Brightness", PointKind::Number)
        .with_unit(Some("%"))
        .with_range(1.0, 100.0, 1.0);
    Ok((point, NumberScale::Brightness(max)))
}

fn color_temp_point(entity: &Entity<'_>) -> Result<(PointSpec, NumberScale)> {
    let config = entity.config;
    let min = mireds_bound(config, "min_mireds", "max_kelvin")?.unwrap_or(153.0);
    let max = mireds_bound(config, "max_mireds", "min_kelvin")?.unwrap_or(500.0);
    let point = entity
        .secondary_point("color_temp", "Colour temperature", PointKind::Number)
        .with_unit(Some("mired"));
    let scale = if config.flag("color_temp_kelvin") {
        NumberScale::Kelvin
    } else {
        NumberScale::Mireds
    };
    Ok((point.with_range(min.min(max), min.max(max), 1.0), scale))
}

/// Reads a bound of the colour temperature, in mireds. The option in mireds takes precedence over that in kelvins.
fn mireds_bound(config: DiscoveryConfig<'_>, mireds_key: &str, kelvin_key: &str) -> Result<Option<f64>> {
    let converted = config
        .number(kelvin_key)?
        .and_then(|raw| NumberScale::Kelvin.to_point_value(raw));
    let given = config
        .number(mireds_key)?
        .and_then(|raw| NumberScale::Mireds.to_point_value(raw));
    Ok(given.or(converted))
}
