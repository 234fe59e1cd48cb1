//! Builds the points of a thermostat from its `climate` entity in Home Assistant's MQTT discovery.

use anyhow::Result;

use super::entity::Entity;
use super::kinds::{EntityPoints, choice_point, encode_options, parse_options, parse_range};
use crate::devices::command::ValueEncoder;
use crate::devices::decode::{NumberScale, ValueDecoder};
use crate::devices::spec::{PointInput, PointSpec};
use crate::model::point::PointKind;

/// The modes of a thermostat whose description lists none.
const DEFAULT_MODES: [&str; 6] = ["auto", "off", "cool", "heat", "dry", "fan_only"];
/// The target temperatures that a thermostat may have. Each entry has the prefix of its options, the suffix of the
/// point's id, and the point's name.
const TARGET_TEMPERATURES: [(&str, &str, &str); 3] = [
    ("temperature", "target", "Target temperature"),
    ("temperature_low", "target_low", "Heating target"),
    ("temperature_high", "target_high", "Cooling target"),
];

pub(super) fn climate_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let mut points = Vec::new();

    let mut main_point = mode_point(
        entity,
        entity.secondary_point("mode", "Mode", PointKind::Text),
        "mode",
        &DEFAULT_MODES,
    )?;
    if !main_point.inputs.is_empty() || main_point.command.is_some() {
        // The mode is the main point, so its id has no suffix.
        main_point.description.point.clone_from(&entity.id);
        points.push(main_point);
    }

    let is_fahrenheit = config.text("temperature_unit").is_some_and(|unit| unit.ends_with('F'));
    let (unit, min, max) = if is_fahrenheit {
        ("°F", 44.6, 95.0)
    } else {
        ("°C", 7.0, 35.0)
    };
    for (key, suffix, name) in TARGET_TEMPERATURES {
        let input = state_input(entity, key)?;
        let command = entity.command_for(key, ValueEncoder::Number(NumberScale::Identity))?;
        if input.is_some() || command.is_some() {
            // Each pair is the key of an option and its default.
            let (min, max, step) = parse_range(entity, [("min_temp", min), ("max_temp", max), ("temp_step", 1.0)])?;
            let point = entity
                .secondary_point(suffix, name, PointKind::Number)
                .with_class("target_temperature");
            let point = point.with_unit(Some(unit)).with_range(min, max, step);
            points.push(
                point
                    .with_inputs(input, ValueDecoder::Number(NumberScale::Identity))
                    .with_command(command),
            );
        }
    }

    let templates = ["current_temperature_template", "value_template"];
    if let Some(input) = entity.input("current_temperature_topic", &templates)? {
        let point = entity
            .secondary_point("current", "Temperature", PointKind::Number)
            .with_class("temperature")
            .with_unit(Some(unit));
        points.push(point.with_inputs([input], ValueDecoder::Number(NumberScale::Identity)));
    }

    points.extend(preset_point(entity)?);
    add_optional_points(entity);
    Ok(points)
}

/// Returns the point for a thermostat's preset, if that can be set. Many radiator valves follow their own schedule
/// until the preset is changed.
fn preset_point(entity: &mut Entity<'_>) -> Result<Option<PointSpec>> {
    let mut presets = parse_options(entity.config.list("preset_modes"))?;
    if presets.is_empty() {
        return Ok(None);
    }

    // Home Assistant's convention always offers the preset `none`, and descriptions do not list it.
    let lacks_none = !presets.iter().any(|preset| preset == "none");
    if lacks_none {
        presets.push("none".to_owned());
    }

    let input = entity.input(
        "preset_mode_state_topic",
        &["preset_mode_value_template", "value_template"],
    )?;
    let command = entity.command_for("preset_mode", encode_options(&presets))?;
    let mut point = entity.secondary_point("preset", "Preset", PointKind::Text);
    point.description.traits.unlisted_option = lacks_none.then(|| "none".into());
    Ok(command.map(|command| choice_point(point, &presets, input, Some(command))))
}

/// Returns the input of `KEY_state_topic`, through `KEY_state_template` or else `value_template`.
fn state_input(entity: &mut Entity<'_>, key: &str) -> Result<Option<PointInput>> {
    entity.input(
        &format!("{key}_state_topic"),
        &[&format!("{key}_state_template"), "value_template"],
    )
}

/// Turns `point` into a choice among the modes that the option `KEYs` lists, or else the `default` modes. If there are
/// no modes, the point gets no topics.
fn mode_point(entity: &mut Entity<'_>, point: PointSpec, key: &str, default: &[&str]) -> Result<PointSpec> {
    let modes = match entity.config.get(&format!("{key}s")) {
        Some(_) => parse_options(entity.config.list(&format!("{key}s")))?,
        None => default.iter().map(|&mode| mode.to_owned()).collect(),
    };
    let input = state_input(entity, key)?;
    let command = entity.command_for(key, encode_options(&modes))?;
    Ok(if modes.is_empty() {
        point
    } else {
        choice_point(point, &modes, input, command)
    })
}

/// Adds the optional points: fan mode, swing mode, activity and humidity.
fn add_optional_points(entity: &mut Entity<'_>) {
    let fan_modes = ["auto", "low", "medium", "high"];
    for (key, name, default) in [
        ("fan_mode", "Fan mode", &fan_modes[..]),
        ("swing_mode", "Swing mode", &["on", "off"]),
    ] {
        entity.add_optional_point(|entity| {
            mode_point(entity, entity.secondary_point(key, name, PointKind::Text), key, default)
        });
    }

    entity.add_optional_point(|entity| {
        let input = entity.input("action_topic", &["action_template", "value_template"])?;
        Ok(entity
            .secondary_point("action", "Activity", PointKind::Text)
            .with_inputs(input, ValueDecoder::Text))
    });

    entity.add_optional_point(|entity| {
        let input = entity.input(
            "current_humidity_topic",
            &["current_humidity_template", "value_template"],
        )?;
        let point = entity
            .secondary_point("humidity", "Humidity", PointKind::Number)
            .with_unit(Some("%"));
        Ok(point.with_inputs(input, ValueDecoder::Number(NumberScale::Identity)))
    });

    entity.add_optional_point(|entity| {
        let (min, max, step) = parse_range(
            entity,
            [("min_humidity", 30.0), ("max_humidity", 99.0), ("humidity_step", 1.0)],
        )?;
        let key = "target_humidity";
        let point = entity
            .secondary_point(key, "Target humidity", PointKind::Number)
            .with_unit(Some("%"))
            .with_range(min, max, step);
        let point = point.with_inputs(state_input(entity, key)?, ValueDecoder::Number(NumberScale::Identity));
        Ok(point.with_command(entity.command_for(key, ValueEncoder::Number(NumberScale::Identity))?))
    });
}
