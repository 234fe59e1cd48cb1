//! Builds the points of a fan from its entity in Home Assistant's MQTT discovery.

use anyhow::{Result, bail};

use super::entity::Entity;
use super::kinds::{EntityPoints, choice_point, encode_options, parse_options, required};
use crate::devices::command::ValueEncoder;
use crate::devices::decode::{NumberScale, ValueDecoder};
use crate::devices::spec::PointSpec;
use crate::model::point::PointKind;

pub(super) fn fan_points(entity: &mut Entity<'_>) -> EntityPoints {
    let on = entity.config.text_or("payload_on", "ON");
    let off = entity.config.text_or("payload_off", "OFF");
    // The arguments name the entity's options that hold the MQTT topic and the template for its payload.
    let input = entity.input("state_topic", &["state_value_template"])?;
    let command = entity.command(
        "command_topic",
        Some("command_template"),
        ValueEncoder::on_off(&on, &off),
    )?;
    let command = required(command, "command_topic")?;

    for build in [speed_point, preset_point, oscillation_point, direction_point] {
        entity.add_optional_point(build);
    }
    Ok(vec![
        entity
            .main_point(PointKind::Bool)
            .with_inputs(input, ValueDecoder::on_off(&on, &off))
            .with_command(Some(command)),
    ])
}

fn speed_point(entity: &mut Entity<'_>) -> Result<PointSpec> {
    let config = entity.config;
    // The device's number for off lies just below its lowest speed.
    let off = config.number("speed_range_min")?.unwrap_or(1.0) - 1.0;
    let steps = config.number("speed_range_max")?.unwrap_or(100.0) - off;
    if steps < 1.0 {
        bail!("The option speed_range_min is above speed_range_max.");
    }

    // The scale converts between the device's speeds and the point's percent.
    let scale = NumberScale::Speed { off, steps };
    // This payload makes the speed unknown.
    let reset_payload = config.text_or("payload_reset_percentage", "None").into_owned();
    let decode = ValueDecoder::Setting(scale, reset_payload);
    let point = entity
        .secondary_point("percentage", "Speed", PointKind::Number)
        .with_unit(Some("%"))
        .with_range(0.0, 100.0, 1.0);
    let point = point.with_inputs(entity.input_for("percentage")?, decode);
    Ok(point.with_command(entity.command_for("percentage", ValueEncoder::Number(scale))?))
}

fn preset_point(entity: &mut Entity<'_>) -> Result<PointSpec> {
    let point = entity.secondary_point("preset", "Preset", PointKind::Text);
    let presets = parse_options(entity.config.list("preset_modes"))?;
    if presets.is_empty() {
        return Ok(point);
    }

    let command = entity.command_for("preset_mode", encode_options(&presets))?;
    let mut point = choice_point(point, &presets, entity.input_for("preset_mode")?, command);
    if let ValueDecoder::Table(table) = &mut point.decode {
        // This payload makes the preset unknown.
        table.push((
            entity.config.text_or("payload_reset_preset_mode", "None").into_owned(),
            None,
        ));
    }
    Ok(point)
}

fn oscillation_point(entity: &mut Entity<'_>) -> Result<PointSpec> {
    let on = entity.config.text_or("payload_oscillation_on", "oscillate_on");
    let off = entity.config.text_or("payload_oscillation_off", "oscillate_off");
    let point = entity.secondary_point("oscillation", "Oscillation", PointKind::Bool);
    let point = point.with_inputs(entity.input_for("oscillation")?, ValueDecoder::on_off(&on, &off));
    Ok(point.with_command(entity.command_for("oscillation", ValueEncoder::on_off(&on, &off))?))
}

fn direction_point(entity: &mut Entity<'_>) -> Result<PointSpec> {
    let options = ["forward", "reverse"].map(str::to_owned);
    let input = entity.input_for("direction")?;
    let command = entity.command_for("direction", encode_options(&options))?;
    Ok(choice_point(
        entity.secondary_point("direction", "Direction", PointKind::Text),
        &options,
        input,
        command,
    ))
}
