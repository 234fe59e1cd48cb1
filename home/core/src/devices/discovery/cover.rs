//! Builds the points of covers (such as blinds and garage doors) and valves from their entities in Home Assistant's
//! MQTT discovery.

use anyhow::{Result, anyhow};
use serde_json::Value as Json;

use super::entity::Entity;
use super::kinds::{EntityPoints, action_point, state_input};
use crate::devices::command::ValueEncoder;
use crate::devices::decode::{NumberScale, ValueDecoder};
use crate::devices::reading::{BareText, Extractor};
use crate::devices::spec::{PointInput, PointSpec};
use crate::devices::template;
use crate::model::point::{PointKind, Value};

pub(super) fn cover_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let actions = [
        ("open", "payload_open"),
        ("close", "payload_close"),
        ("stop", "payload_stop"),
    ];
    // A payload of null says that the cover lacks the action.
    let actions = actions
        .into_iter()
        .filter(|(_, key)| !config.get(key).is_some_and(Json::is_null));
    let (options, payloads): (Vec<_>, Vec<_>) = actions
        .map(|(action, key)| {
            let payload = config.text(key).map_or_else(|| action.to_uppercase(), Into::into);
            (action.to_owned(), (Value::Text(action.to_owned()), payload))
        })
        .unzip();

    let mut points = Vec::new();
    let template_key = None;
    if let Some(command) = entity.command("command_topic", template_key, ValueEncoder::Table(payloads))?
        && !options.is_empty()
    {
        let mut point = entity.main_point(PointKind::Action).with_command(Some(command));
        point.description.options = options;
        points.push(point);
    }

    let input = entity.input("position_topic", &["position_template"])?;
    if input.is_none() {
        points.extend(state_point(entity)?);
    }
    if input.is_some() || config.non_empty_text("set_position_topic").is_some() {
        let (closed, open) = travel_ends(entity, "position_closed", "position_open")?;
        let scale = NumberScale::Position { closed, open };
        let input = input.map(|input| with_travel(input, closed, open));
        let command = entity.command(
            "set_position_topic",
            Some("set_position_template"),
            ValueEncoder::Number(scale),
        )?;
        points.push(
            percent_point(entity, "position", "Position")
                .with_inputs(input, ValueDecoder::Number(scale))
                .with_command(command),
        );
    }

    // The point is added only if it has a topic, and an error in its options does not affect the other points.
    entity.add_optional_point(tilt_point);
    Ok(points)
}

/// Returns the point that tells whether a cover without a position, such as a garage door, is open.
fn state_point(entity: &mut Entity<'_>) -> Result<Option<PointSpec>> {
    let Some(input) = state_input(entity)? else {
        return Ok(None);
    };
    let table = ["open", "closed", "opening", "closing", "stopped"].map(|state| {
        (
            entity.config.text_or(&format!("state_{state}"), state).into_owned(),
            Some(Value::Text(state.to_owned())),
        )
    });
    Ok(Some(
        entity
            .secondary_point("state", "State", PointKind::Text)
            .with_inputs([input], ValueDecoder::Table(table.into())),
    ))
}

/// Passes the device's numbers for closed and open to an input's template, as additional variables.
fn with_travel(mut input: PointInput, closed: f64, open: f64) -> PointInput {
    if let Extractor::Template(inner) = input.extract {
        input.extract = Extractor::TemplateWith(inner, template::travel_variables(closed, open));
    }
    input
}

/// Reads the device's numbers for closed and open from the options with these keys. They default to 0 and 100.
fn travel_ends(entity: &Entity<'_>, closed_key: &str, open_key: &str) -> Result<(f64, f64)> {
    let closed = entity.config.number(closed_key)?.unwrap_or(0.0);
    let open = entity.config.number(open_key)?.unwrap_or(100.0);
    if closed == open {
        Err(anyhow!("The options {open_key} and {closed_key} are equal."))
    } else {
        Ok((closed, open))
    }
}

/// Returns a secondary point with whole percent from 0 to 100.
fn percent_point(entity: &Entity<'_>, suffix: &str, name: &str) -> PointSpec {
    entity
        .secondary_point(suffix, name, PointKind::Number)
        .with_unit(Some("%"))
        .with_range(0.0, 100.0, 1.0)
}

fn tilt_point(entity: &mut Entity<'_>) -> Result<PointSpec> {
    let (closed, open) = travel_ends(entity, "tilt_min", "tilt_max")?;
    let scale = NumberScale::Position { closed, open };
    let input = entity
        .input("tilt_status_topic", &["tilt_status_template"])?
        .map(|input| with_travel(input, closed, open));
    // This reads the options `tilt_command_topic` and `tilt_command_template`.
    let command = entity.command_for("tilt", ValueEncoder::Number(scale))?;
    Ok(percent_point(entity, "tilt", "Tilt")
        .with_inputs(input, ValueDecoder::Number(scale))
        .with_command(command))
}

pub(super) fn valve_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let (point, key, decode, encode) = if config.flag("reports_position") {
        let (closed, open) = travel_ends(entity, "position_closed", "position_open")?;
        let scale = NumberScale::Position { closed, open };
        (
            percent_point(entity, "position", "Position"),
            "position",
            ValueDecoder::Number(scale),
            ValueEncoder::Number(scale),
        )
    } else {
        let decode = ValueDecoder::on_off(
            &config.text_or("state_open", "open"),
            &config.text_or("state_closed", "closed"),
        );
        let payloads = [(true, "payload_open", "OPEN"), (false, "payload_close", "CLOSE")].into_iter();
        let offered = payloads.filter(|(_, key, _)| !config.get(key).is_some_and(Json::is_null));
        let table = offered.map(|(open, key, default)| (Value::Bool(open), config.text_or(key, default).into_owned()));
        (
            entity.main_point(PointKind::Bool),
            "state",
            decode,
            ValueEncoder::Table(table.collect()),
        )
    };

    // A report is either a JSON object with the field `key`, or the bare value.
    let point = point.with_inputs(
        state_input(entity)?.map(|input| input.field(key, BareText::Value)),
        decode,
    );
    let point = point.with_ignored_payloads([
        config.text_or("state_opening", "opening"),
        config.text_or("state_closing", "closing"),
    ]);
    let point = point.with_command(entity.command("command_topic", Some("command_template"), encode)?);

    if let Some(payload) = config.text("payload_stop") {
        entity.add_optional_point(|entity| {
            action_point(
                entity,
                entity.secondary_point("stop", "Stop", PointKind::Action),
                "stop",
                &payload,
            )
        });
    }

    Ok(if point.inputs.is_empty() && point.command.is_none() {
        Vec::new()
    } else {
        vec![point]
    })
}
