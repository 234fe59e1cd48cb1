//! Builds the points of the simple kinds of entities in Home Assistant's MQTT discovery, such as sensors, switches and
//! locks, and has helpers for the other kinds.
//!
//! An *entity* is one function of a device, and a *point* is one value of it that is read or set.

use serde_json::{Value as Json, json};

use super::entity::Entity;
use crate::devices::command::{Command, Encode};
use crate::devices::decode::{Decode, Scale};
use crate::devices::limits;
use crate::devices::reading::{Bare, scalar};
use crate::devices::spec::{Input, Spec, cut, readable, text};
use crate::model::point::{Category, Counter, Kind, TEXT_MAX, Value};

/// The points of an entity, or the reason why the entity cannot be used.
pub(super) type Points = Result<Vec<Spec>, String>;

/// The device classes of sensors whose values are not numbers.
const TEXT_CLASSES: [&str; 4] = ["date", "enum", "timestamp", "uptime"];

/// Turns an absent option into an error that names its key.
pub(super) fn required<T>(option: Option<T>, key: &str) -> Result<T, String> {
    option.ok_or_else(|| format!("The option {key} is missing."))
}

/// Returns the input of `state_topic`, through `value_template`.
pub(super) fn state(entity: &mut Entity<'_>) -> Result<Option<Input>, String> {
    entity.input("state_topic", &["value_template"])
}

/// Returns the command of `command_topic`, which is required. The `Option` is always `Some`, to suit `with_command`.
fn command(entity: &mut Entity<'_>, encode: Encode) -> Result<Option<Command>, String> {
    required(
        entity.command("command_topic", Some("command_template"), encode)?,
        "command_topic",
    )
    .map(Some)
}

fn milliseconds(seconds: f64) -> i64 {
    (seconds.min(1e9) * 1000.0) as i64
}

/// Returns the required input of an entity that only reports, and applies its option `expire_after`.
fn sensor_state(entity: &mut Entity<'_>) -> Result<[Input; 1], String> {
    let seconds = entity.config.number("expire_after")?.filter(|&seconds| seconds >= 1.0);
    entity.device.expire_after = seconds.map(milliseconds);
    Ok([required(state(entity)?, "state_topic")?])
}

pub(super) fn sensor(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let input = sensor_state(entity)?;

    let unit = config.filled("unit_of_measurement");
    let is_numeric = unit.is_some()
        || config.filled("state_class").is_some()
        || config
            .filled("device_class")
            .is_some_and(|class| !TEXT_CLASSES.contains(&&*class));
    let (kind, decode) = if is_numeric {
        (Kind::Number, Decode::Number(Scale::Same))
    } else {
        (Kind::Text, Decode::Text)
    };
    let mut point = entity.point(kind).with_unit(unit.as_deref()).with_inputs(input, decode);

    point.description.traits.counter = match config.text("state_class").as_deref() {
        Some("total") if config.filled("last_reset_value_template").is_none() => Some(Counter::Net),
        Some("total" | "total_increasing") => Some(Counter::Increasing),
        _ => None,
    };
    Ok(vec![point])
}

pub(super) fn binary_sensor(entity: &mut Entity<'_>) -> Points {
    let input = sensor_state(entity)?;
    let decode = Decode::on_off(
        &entity.config.word("payload_on", "ON"),
        &entity.config.word("payload_off", "OFF"),
    );
    let mut point = entity.point(Kind::Bool).with_inputs(input, decode);
    point.description.off_delay = entity
        .config
        .number("off_delay")?
        .filter(|&seconds| seconds >= 0.0)
        .map(milliseconds);
    Ok(vec![point])
}

pub(super) fn switch(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let on = config.word("payload_on", "ON");
    let off = config.word("payload_off", "OFF");
    let command = command(entity, Encode::on_off(&on, &off))?;
    let decode = Decode::on_off(
        &config.filled("state_on").unwrap_or(on),
        &config.filled("state_off").unwrap_or(off),
    );
    Ok(vec![
        entity
            .point(Kind::Bool)
            .with_inputs(state(entity)?, decode)
            .with_command(command),
    ])
}

pub(super) fn lock(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let encode = Encode::on_off(
        &config.word("payload_lock", "LOCK"),
        &config.word("payload_unlock", "UNLOCK"),
    );

    // The states of a moving lock give no value, because they must not confirm a command.
    let states = [
        ("state_locked", "LOCKED", Some(true)),
        ("state_unlocked", "UNLOCKED", Some(false)),
        ("state_open", "OPEN", Some(false)),
        ("state_jammed", "JAMMED", None),
        ("payload_reset", "None", None),
    ];
    let table = states.map(|(key, default, locked)| (config.word(key, default).into_owned(), locked.map(Value::Bool)));
    let moving = [
        ("state_locking", "LOCKING"),
        ("state_unlocking", "UNLOCKING"),
        ("state_opening", "OPENING"),
    ];
    let moving = moving.map(|(key, default)| config.word(key, default));

    // The values of the point `jammed`, in the order of `states`.
    let jammed = [Some(false), Some(false), Some(false), Some(true), None];
    let jammed = table
        .iter()
        .zip(jammed)
        .map(|((payload, _), jammed)| (payload.clone(), jammed.map(Value::Bool)));
    let input = state(entity)?;
    let alarm = entity
        .part("jammed", "Jammed", Kind::Bool)
        .with_inputs(input.clone(), Decode::Words(jammed.collect()));
    entity.extra(|_| Ok(alarm.with_passing(&moving)));

    let point = entity
        .point(Kind::Bool)
        .with_inputs(input, Decode::Words(table.into()))
        .with_passing(moving);
    Ok(vec![point.with_command(command(entity, encode)?)])
}

pub(super) fn number(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let (min, max, step) = range(entity, [("min", 0.0), ("max", 100.0), ("step", 1.0)])?;
    let decode = Decode::Setting(
        Scale::Within(min, max),
        config.word("payload_reset", "None").into_owned(),
    );
    let point = entity
        .point(Kind::Number)
        .with_unit(config.text("unit_of_measurement").as_deref());
    let point = point.with_range(min, max, step).with_inputs(state(entity)?, decode);
    Ok(vec![point.with_command(command(entity, Encode::Number(Scale::Same))?)])
}

pub(super) fn select(entity: &mut Entity<'_>) -> Points {
    let options = required_options(entity, "options")?;
    let input = state(entity)?;
    let command = command(entity, encode_options(&options))?;
    Ok(vec![choice(entity.point(Kind::Text), &options, input, command)])
}

pub(super) fn button(entity: &mut Entity<'_>) -> Points {
    let payload = entity.config.word("payload_press", "PRESS");
    Ok(vec![action(entity, entity.point(Kind::Action), "press", &payload)?])
}

pub(super) fn scene(entity: &mut Entity<'_>) -> Points {
    let payload = entity.config.word("payload_on", "ON");
    Ok(vec![action(entity, entity.point(Kind::Action), "activate", &payload)?])
}

/// Makes `point` an action with the single option `name`, which sends `payload`.
pub(super) fn action(entity: &mut Entity<'_>, mut point: Spec, name: &str, payload: &str) -> Result<Spec, String> {
    point.description.options = vec![name.to_owned()];
    let encode = Encode::Words(vec![(Value::Text(name.to_owned()), payload.to_owned())]);
    Ok(point.with_command(command(entity, encode)?))
}

pub(super) fn siren(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let on = config.word("payload_on", "ON");
    let off = config.word("payload_off", "OFF");

    // Without a command template, the payload is wrapped in a JSON object.
    let has_template = config.filled("command_template").is_some();
    let off_template = entity.template(config, "command_off_template")?;
    let payload = |state_text: &str, has_template| {
        if has_template {
            state_text.to_owned()
        } else {
            json!({ "state": state_text }).to_string()
        }
    };
    let encode = Encode::on_off(
        &payload(&on, has_template),
        &payload(&off, has_template || off_template.is_some()),
    );
    let command = command(entity, encode)?.map(|command| Command { off_template, ..command });

    let input = entity
        .input("state_topic", &["state_value_template"])?
        .map(|input| input.field("state", Bare::Value));
    let decode = Decode::on_off(
        &config.filled("state_on").unwrap_or(on),
        &config.filled("state_off").unwrap_or(off),
    );
    Ok(vec![
        entity
            .point(Kind::Bool)
            .with_inputs(input, decode)
            .with_command(command),
    ])
}

/// Builds the point of a `text` entity.
pub(super) fn free_text(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let (min, max, _) = range(entity, [("min", 0.0), ("max", 255.0), ("step", 1.0)])?;
    let encode = Encode::Text {
        min: min as usize,
        max: max as usize,
        pattern: config.filled("pattern").map(Into::into),
    };
    // The state of a password is never read, because it must not reach the history.
    let input = state(entity)?.filter(|_| config.word("mode", "text") != "password");
    Ok(vec![
        entity
            .point(Kind::Text)
            .with_inputs(input, Decode::Text)
            .with_command(command(entity, encode)?),
    ])
}

/// Builds the points of an `update` entity: whether a newer version exists, and both versions.
pub(super) fn update(entity: &mut Entity<'_>) -> Points {
    let state = required(state(entity)?, "state_topic")?;
    let installed = state.field("installed_version", Bare::Value);
    let mut latest = vec![state.field("latest_version", Bare::Unrelated)];
    latest.extend(entity.input("latest_version_topic", &["latest_version_template"])?);
    let both_versions = [&installed].into_iter().chain(&latest).cloned();

    let mut points = vec![
        entity.point(Kind::Bool).with_inputs(both_versions, Decode::Versions),
        entity
            .part("installed_version", "Installed version", Kind::Text)
            .with_inputs([installed], Decode::Text),
        entity
            .part("latest_version", "Latest version", Kind::Text)
            .with_inputs(latest, Decode::Text),
    ];
    for point in &mut points {
        point.description.traits.category = Some(Category::Diagnostic);
    }
    Ok(points)
}

/// Builds one event point for each event type of the entity.
pub(super) fn event(entity: &mut Entity<'_>) -> Points {
    let input = required(state(entity)?, "state_topic")?.field("event_type", Bare::Fault);
    let types = required_options(entity, "event_types")?;

    let points = types.iter().enumerate().map(|(index, kind)| {
        let point = entity
            .part(kind, &readable(kind), Kind::Event)
            .with_class(&entity.config.word("device_class", ""));
        let point = point.with_inputs([input.clone()], Decode::Trigger(Some(kind.clone())));
        // Only the first point is told all event types, so that it alone reports an unknown type.
        if index == 0 {
            point.with_passing(types.iter().map(String::as_str).chain(["None"]))
        } else {
            point
        }
    });
    Ok(points.collect())
}

/// Builds the event point of a `device_automation`, such as one kind of press on a remote control.
pub(super) fn trigger(entity: &mut Entity<'_>) -> Points {
    let config = entity.config;
    let input = required(entity.input("topic", &["value_template"])?, "topic")?;

    if let (Some(kind), Some(subtype)) = (config.filled("type"), config.filled("subtype")) {
        let kind = cut(&kind, TEXT_MAX);
        let subtype = cut(&subtype, TEXT_MAX);
        entity.name = readable(&match kind {
            "action" => subtype.to_owned(),
            _ => format!("{subtype} {}", kind.strip_prefix("button_").unwrap_or(kind)),
        });
    }

    let decode = Decode::Trigger(config.filled("payload").map(Into::into));
    Ok(vec![entity.point(Kind::Event).with_inputs([input], decode)])
}

/// Reads a minimum, maximum and step. `keys` has the option's key and the default for each. A step that is not positive
/// is replaced by its default.
pub(super) fn range(entity: &Entity<'_>, keys: [(&str, f64); 3]) -> Result<(f64, f64, f64), String> {
    let [min, max, step] = keys.map(|(key, default)| entity.config.number(key).map(|given| given.unwrap_or(default)));
    let min = min?;
    let max = max?;
    let step = step?;
    if min > max {
        return Err(format!("The option {} is above {}.", keys[0].0, keys[1].0));
    }
    Ok((min, max, if step > 0.0 { step } else { keys[2].1 }))
}

/// Returns the items of a list of options as texts, without duplicates.
pub(super) fn options(items: &[Json]) -> Result<Vec<String>, String> {
    if items.len() > limits::OPTIONS {
        return Err("There are more than 1,000 options.".to_owned());
    }
    let mut seen = std::collections::BTreeSet::new();
    Ok(items
        .iter()
        .filter_map(scalar)
        .filter(|option| seen.insert(text(option)))
        .map(Into::into)
        .collect())
}

/// Returns the list of options under `key`. An empty list counts as missing.
fn required_options(entity: &Entity<'_>, key: &str) -> Result<Vec<String>, String> {
    let listed = options(entity.config.list(key))?;
    required((!listed.is_empty()).then_some(listed), key)
}

/// Returns an encoding that sends each option exactly as the description spells it.
pub(super) fn encode_options(options: &[String]) -> Encode {
    Encode::Words(
        options
            .iter()
            .map(|option| (Value::Text(text(option)), option.clone()))
            .collect(),
    )
}

/// Turns a text point into a choice among `options`. The report `none` makes its value unknown, unless that is one of
/// the options.
pub(super) fn choice(point: Spec, options: &[String], input: Option<Input>, command: Option<Command>) -> Spec {
    let known = options
        .iter()
        .map(|option| (option.clone(), Some(Value::Text(text(option)))));
    let decode = Decode::Words(known.chain([("none".to_owned(), None)]).collect());
    let mut point = point.with_inputs(input, decode).with_command(command);
    point.description.options = options.iter().map(|option| text(option)).collect();
    point
}
