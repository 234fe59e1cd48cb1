//! Builds the points of covers (such as blinds and garage doors) and valves from their entities in Home Assistant's
//! MQTT discovery. A point is one value that is read or set, such as a position.

use serde_json::Value as Json;

use super::entity::Entity;
use super::kinds::{Points, action, state};
use crate::devices::command::Encode;
use crate::devices::decode::{Decode, Scale};
use crate::devices::reading::{Bare, Extract};
use crate::devices::spec::{Input, Spec};
use crate::devices::template;
use crate::model::point::{Kind, Value};

pub(super) fn cover(entity: &mut Entity<'_>) -> Points {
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
    if let Some(command) = entity.command("command_topic", None, Encode::Words(payloads))?
        && !options.is_empty()
    {
        let mut point = entity.point(Kind::Action).with_command(Some(command));
        point.description.options = options;
        points.push(point);
    }

    let input = entity.input("position_topic", &["position_template"])?;
    if input.is_none() {
        points.extend(cover_state(entity)?);
    }
    if input.is_some() || config.filled("set_position_topic").is_some() {
        let (closed, open) = travel(entity, "position_closed", "position_open")?;
        let scale = Scale::Position { closed, open };
        let input = input.map(|input| with_travel(input, closed, open));
        let command = entity.command(
            "set_position_topic",
            Some("set_position_template"),
            Encode::Number(scale),
        )?;
        points.push(
            percent(entity, "position", "Position")
                .with_inputs(input, Decode::Number(scale))
                .with_command(command),
        );
    }

    entity.extra(tilt);
    Ok(points)
}

/// Returns the point that tells whether a cover without a position, such as a garage door, is open.
fn cover_state(entity: &mut Entity<'_>) -> Result<Option<Spec>, String> {
    let Some(input) = state(entity)? else { return Ok(None) };
    let table = ["open", "closed", "opening", "closing", "stopped"].map(|state| {
        (
            entity.config.word(&format!("state_{state}"), state).into_owned(),
            Some(Value::Text(state.to_owned())),
        )
    });
    Ok(Some(
        entity
            .part("state", "State", Kind::Text)
            .with_inputs([input], Decode::Words(table.into())),
    ))
}

/// Passes the device's numbers for closed and open to an input's template, as additional variables.
fn with_travel(mut input: Input, closed: f64, open: f64) -> Input {
    if let Extract::Template(inner) = input.extract {
        input.extract = Extract::TemplateWith(inner, template::travel(closed, open));
    }
    input
}

/// Reads the device's numbers for closed and open from the options with these keys. They default to 0 and 100.
fn travel(entity: &Entity<'_>, closed_key: &str, open_key: &str) -> Result<(f64, f64), String> {
    let closed = entity.config.number(closed_key)?.unwrap_or(0.0);
    let open = entity.config.number(open_key)?.unwrap_or(100.0);
    if closed == open {
        Err(format!("The options {open_key} and {closed_key} are equal."))
    } else {
        Ok((closed, open))
    }
}

/// Returns a secondary point with whole percent from 0 to 100.
fn percent(entity: &Entity<'_>, suffix: &str, name: &str) -> Spec {
    entity
        .part(suffix, name, Kind::Number)
        .with_unit(Some("%"))
        .with_range(0.0, 100.0, 1.0)
}

fn tilt(entity: &mut Entity<'_>) -> Result<Spec, String> {
    let (closed, open) = travel(entity, "tilt_min", "tilt_max")?;
    let scale = Scale::Position { closed, open };
    let input = entity
        .input("tilt_status_topic", &["tilt_status_template"])?
        .map(|input| with_travel(input, closed, open));
    let command = entity.command_for("tilt", Encode::Number(scale))?;
    Ok(percent(entity, "tilt", "Tilt")
        .with_inputs(input, Decode::Number(scale))
        .with_command(command))
}

pub(super) fn valve(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let (point, key, decode, encode) = if config.flag("reports_position") {
        let (closed, open) = travel(entity, "position_closed", "position_open")?;
        let scale = Scale::Position { closed, open };
        (
            percent(entity, "position", "Position"),
            "position",
            Decode::Number(scale),
            Encode::Number(scale),
        )
    } else {
        let decode = Decode::on_off(
            &config.word("state_open", "open"),
            &config.word("state_closed", "closed"),
        );
        let payloads = [(true, "payload_open", "OPEN"), (false, "payload_close", "CLOSE")].into_iter();
        let offered = payloads.filter(|(_, key, _)| !config.get(key).is_some_and(Json::is_null));
        let table = offered.map(|(open, key, default)| (Value::Bool(open), config.word(key, default).into_owned()));
        (
            entity.point(Kind::Bool),
            "state",
            decode,
            Encode::Words(table.collect()),
        )
    };

    let point = point.with_inputs(state(entity)?.map(|input| input.field(key, Bare::Value)), decode);
    let point = point.with_passing([
        config.word("state_opening", "opening"),
        config.word("state_closing", "closing"),
    ]);
    let point = point.with_command(entity.command("command_topic", Some("command_template"), encode)?);

    if let Some(payload) = config.text("payload_stop") {
        entity.extra(|entity| action(entity, entity.part("stop", "Stop", Kind::Action), "stop", &payload));
    }

    Ok(if point.inputs.is_empty() && point.command.is_none() {
        Vec::new()
    } else {
        vec![point]
    })
}
