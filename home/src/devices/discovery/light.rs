//! The points of a light, in the default and the JSON schema.

use super::config::Config;
use super::entity::Entity;
use super::kinds::{Points, required};
use crate::devices::Publish;
use crate::devices::command::{Command, Encode};
use crate::devices::reading::{Decode, Extract, Scale};
use crate::devices::spec::{Input, Spec, cut};
use crate::model::point::Kind;

pub(super) fn light(entity: &mut Entity<'_>) -> Points {
    let topic = required(entity.config.topic("command_topic")?, "command_topic")?;
    match &*cut(&entity.config.word("schema", "basic"), 40).to_lowercase() {
        "basic" | "default" => basic(entity, &topic),
        "json" => json(entity, &topic),
        other => Err(format!("Lights with the schema \"{other}\" are not supported.")),
    }
}

fn json(entity: &Entity<'_>, topic: &str) -> Points {
    let config = entity.config;
    let state_topic = config.topic("state_topic")?;
    let input = |key| state_topic.clone().map(|topic| Input { topic, extract: Extract::keys(&[key]) });
    let command = |encode| Some(Command::new(topic.to_owned(), encode));
    let level = |key, (point, scale): (Spec, Scale)| {
        let encode = Encode::Between(format!(r#"{{"state":"ON","{key}":"#), scale, "}");
        let command = Command { turns_on: Some(entity.id.clone()), ..Command::new(topic.to_owned(), encode) };
        point.with_inputs(input(key), Decode::Number(scale)).with_command(Some(command))
    };
    let power = entity.point(Kind::Bool).with_inputs(input("state"), Decode::on_off("ON", "OFF"));
    let mut points = vec![power.with_command(command(Encode::on_off(r#"{"state":"ON"}"#, r#"{"state":"OFF"}"#)))];
    let modes = config.list("supported_color_modes");
    if config.flag("brightness") || modes.iter().any(|mode| mode != "onoff") {
        points.push(level("brightness", brightness(entity)?));
    }
    if config.flag("color_temp") || modes.iter().any(|mode| mode == "color_temp") {
        points.push(level("color_temp", color_temp(entity)?));
    }
    Ok(points)
}

fn basic(entity: &mut Entity<'_>, topic: &str) -> Points {
    let config = entity.config;
    let (on, off) = (config.word("payload_on", "ON"), config.word("payload_off", "OFF"));
    let order = config.word("on_command_type", "last");
    let mut power = Command::new(topic.to_owned(), Encode::on_off(&on, &off));
    let mut points = Vec::new();
    for (key, describe) in [("brightness", brightness as fn(&Entity<'_>) -> _), ("color_temp", color_temp)] {
        let input = entity.input(&format!("{key}_state_topic"), &[&format!("{key}_value_template")])?;
        let command_topic = format!("{key}_command_topic");
        if input.is_none() && config.filled(&command_topic).is_none() {
            continue;
        }
        let (point, scale) = describe(entity)?;
        let template = format!("{key}_command_template");
        let mut command = entity.command(&command_topic, Some(&template), Encode::Number(scale))?;
        if let Some(command) = &mut command {
            let turn_on = Some(Publish { topic: topic.to_owned(), payload: on.to_string() });
            command.turns_on = Some(entity.id.clone());
            match &*order {
                "first" => command.before = turn_on,
                "brightness" if key == "brightness" => power.on_through = Some(point.description.point.clone()),
                "brightness" => command.turns_on = None,
                _ => command.after = turn_on,
            }
        }
        points.push(point.with_inputs(input, Decode::Number(scale)).with_command(command));
    }
    let input = entity.input("state_topic", &["state_value_template", "value_template"])?;
    points.insert(0, entity.point(Kind::Bool).with_inputs(input, Decode::on_off(&on, &off)).with_command(Some(power)));
    Ok(points)
}

fn brightness(entity: &Entity<'_>) -> Result<(Spec, Scale), String> {
    let max = entity.config.number("brightness_scale")?.unwrap_or(255.0);
    if max < 1.0 {
        return Err("The option brightness_scale is below 1.".to_owned());
    }
    let point = entity.part("brightness", "Brightness", Kind::Number).with_unit(Some("%")).with_range(1.0, 100.0, 1.0);
    Ok((point, Scale::Brightness(max)))
}

fn color_temp(entity: &Entity<'_>) -> Result<(Spec, Scale), String> {
    let config = entity.config;
    let min = mireds(config, "min_mireds", "max_kelvin")?.unwrap_or(153.0);
    let max = mireds(config, "max_mireds", "min_kelvin")?.unwrap_or(500.0);
    let point = entity.part("color_temp", "Colour temperature", Kind::Number).with_unit(Some("mired"));
    let scale = if config.flag("color_temp_kelvin") { Scale::Kelvin } else { Scale::Mireds };
    Ok((point.with_range(min.min(max), min.max(max), 1.0), scale))
}

/// Reads a bound of the colour temperature, which is given in either unit.
fn mireds(config: Config<'_>, mireds: &str, kelvin: &str) -> Result<Option<f64>, String> {
    let converted = config.number(kelvin)?.and_then(|kelvin| Scale::Kelvin.read(kelvin));
    Ok(config.number(mireds)?.and_then(|mireds| Scale::Mireds.read(mireds)).or(converted))
}
