//! Builds the points of a fan from its entity in Home Assistant's MQTT discovery. A point is one value that is read or
//! set: here on and off, and optionally the speed, preset, oscillation and direction.

use super::entity::Entity;
use super::kinds::{Points, choice, encode_options, options, required};
use crate::devices::command::Encode;
use crate::devices::decode::{Decode, Scale};
use crate::devices::spec::Spec;
use crate::model::point::Kind;

pub(super) fn fan(entity: &mut Entity<'_>) -> Points {
    let on = entity.config.word("payload_on", "ON");
    let off = entity.config.word("payload_off", "OFF");
    let input = entity.input("state_topic", &["state_value_template"])?;
    let command = entity.command("command_topic", Some("command_template"), Encode::on_off(&on, &off))?;
    let command = required(command, "command_topic")?;

    for build in [speed, preset, oscillation, direction] {
        entity.extra(build);
    }
    Ok(vec![
        entity
            .point(Kind::Bool)
            .with_inputs(input, Decode::on_off(&on, &off))
            .with_command(Some(command)),
    ])
}

fn speed(entity: &mut Entity<'_>) -> Result<Spec, String> {
    let config = entity.config;
    let off = config.number("speed_range_min")?.unwrap_or(1.0) - 1.0;
    let steps = config.number("speed_range_max")?.unwrap_or(100.0) - off;
    if steps < 1.0 {
        return Err("The option speed_range_min is above speed_range_max.".to_owned());
    }

    let scale = Scale::Speed { off, steps };
    let decode = Decode::Setting(scale, config.word("payload_reset_percentage", "None").into_owned());
    let point = entity
        .part("percentage", "Speed", Kind::Number)
        .with_unit(Some("%"))
        .with_range(0.0, 100.0, 1.0);
    let point = point.with_inputs(entity.input_for("percentage")?, decode);
    Ok(point.with_command(entity.command_for("percentage", Encode::Number(scale))?))
}

fn preset(entity: &mut Entity<'_>) -> Result<Spec, String> {
    let point = entity.part("preset", "Preset", Kind::Text);
    let presets = options(entity.config.list("preset_modes"))?;
    if presets.is_empty() {
        return Ok(point);
    }

    let command = entity.command_for("preset_mode", encode_options(&presets))?;
    let mut point = choice(point, &presets, entity.input_for("preset_mode")?, command);
    if let Decode::Words(table) = &mut point.decode {
        table.push((
            entity.config.word("payload_reset_preset_mode", "None").into_owned(),
            None,
        ));
    }
    Ok(point)
}

fn oscillation(entity: &mut Entity<'_>) -> Result<Spec, String> {
    let on = entity.config.word("payload_oscillation_on", "oscillate_on");
    let off = entity.config.word("payload_oscillation_off", "oscillate_off");
    let point = entity.part("oscillation", "Oscillation", Kind::Bool);
    let point = point.with_inputs(entity.input_for("oscillation")?, Decode::on_off(&on, &off));
    Ok(point.with_command(entity.command_for("oscillation", Encode::on_off(&on, &off))?))
}

fn direction(entity: &mut Entity<'_>) -> Result<Spec, String> {
    let options = ["forward", "reverse"].map(str::to_owned);
    let input = entity.input_for("direction")?;
    let command = entity.command_for("direction", encode_options(&options))?;
    Ok(choice(
        entity.part("direction", "Direction", Kind::Text),
        &options,
        input,
        command,
    ))
}
