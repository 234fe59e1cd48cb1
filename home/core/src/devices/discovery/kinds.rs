//! Builds the points of the simple kinds of entities in Home Assistant's MQTT discovery, such as sensors, switches and
//! locks, and has helpers for the other kinds.

use anyhow::{Context as _, Result, bail};
use serde_json::{Value as Json, json};

use super::entity::Entity;
use crate::devices::command::{CommandSpec, ValueEncoder};
use crate::devices::decode::{NumberScale, ValueDecoder};
use crate::devices::limits;
use crate::devices::reading::{BareText, Extractor, scalar_text};
use crate::devices::spec::{PointInput, PointSpec, bounded_text, humanize, truncate};
use crate::model::point::{CounterKind, PointCategory, PointKind, TEXT_BYTES_MAX, Value};

/// The points of an entity, or the reason why the entity cannot be used.
pub(super) type EntityPoints = Result<Vec<PointSpec>>;

/// The device classes of sensors whose values are not numbers.
const TEXT_CLASSES: [&str; 4] = ["date", "enum", "timestamp", "uptime"];

/// The longest time for which a command can sound a siren, in seconds.
const SIREN_SECONDS_MAX: f64 = 1800.0;

/// Turns an absent option into an error that names its key.
pub(super) fn required<T>(option: Option<T>, key: &str) -> Result<T> {
    option.with_context(|| format!("The option {key} is missing."))
}

/// Returns the input of `state_topic`, through `value_template`.
pub(super) fn state_input(entity: &mut Entity<'_>) -> Result<Option<PointInput>> {
    entity.input("state_topic", &["value_template"])
}

/// Returns the command of `command_topic`, which is required. The `Option` is always `Some`, to suit `with_command`.
fn required_command(entity: &mut Entity<'_>, encode: ValueEncoder) -> Result<Option<CommandSpec>> {
    required(
        entity.command("command_topic", Some("command_template"), encode)?,
        "command_topic",
    )
    .map(Some)
}

fn seconds_to_millis(seconds: f64) -> i64 {
    (seconds.min(1e9) * 1000.0) as i64
}

/// Returns the required input of an entity that only reports, and applies its option `expire_after`.
fn sensor_input(entity: &mut Entity<'_>) -> Result<[PointInput; 1]> {
    let seconds = entity.config.number("expire_after")?.filter(|&seconds| seconds >= 1.0);
    entity.device.expire_after = seconds.map(seconds_to_millis);
    Ok([required(state_input(entity)?, "state_topic")?])
}

pub(super) fn sensor_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let input = sensor_input(entity)?;

    let unit = config.non_empty_text("unit_of_measurement");
    let is_numeric = unit.is_some()
        || config.non_empty_text("state_class").is_some()
        || config
            .non_empty_text("device_class")
            .is_some_and(|class| !TEXT_CLASSES.contains(&&*class));
    let (kind, decode) = if is_numeric {
        (PointKind::Number, ValueDecoder::Number(NumberScale::Identity))
    } else {
        (PointKind::Text, ValueDecoder::Text)
    };
    let mut point = entity
        .main_point(kind)
        .with_unit(unit.as_deref())
        .with_inputs(input, decode);

    // A `Net` counter can also count backwards. An `Increasing` one falls only when the meter is reset.
    point.description.traits.counter = match config.text("state_class").as_deref() {
        Some("total") if config.non_empty_text("last_reset_value_template").is_none() => Some(CounterKind::Net),
        Some("total" | "total_increasing") => Some(CounterKind::Increasing),
        _ => None,
    };

    if config.text("state_class").as_deref() == Some("total") {
        // A template that cannot be used must not cost the sensor its values.
        let was_newly_supported = entity.is_newly_supported;
        match entity.compile_template(config, "last_reset_value_template") {
            Ok(template) => point.last_reset = template.map(|template| Box::new(Extractor::Template(template))),
            Err(reason) => entity.problems.push(format!("{reason:#}")),
        }
        entity.is_newly_supported = was_newly_supported;
    }
    Ok(vec![point])
}

pub(super) fn binary_sensor_points(entity: &mut Entity<'_>) -> EntityPoints {
    let input = sensor_input(entity)?;
    let decode = ValueDecoder::on_off(
        &entity.config.text_or("payload_on", "ON"),
        &entity.config.text_or("payload_off", "OFF"),
    );
    let mut point = entity.main_point(PointKind::Bool).with_inputs(input, decode);
    point.description.off_delay = entity
        .config
        .number("off_delay")?
        .filter(|&seconds| seconds >= 0.0)
        .map(seconds_to_millis);
    Ok(vec![point])
}

pub(super) fn switch_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let on = config.text_or("payload_on", "ON");
    let off = config.text_or("payload_off", "OFF");
    let command = required_command(entity, ValueEncoder::on_off(&on, &off))?;
    let decode = ValueDecoder::on_off(
        &config.non_empty_text("state_on").unwrap_or(on),
        &config.non_empty_text("state_off").unwrap_or(off),
    );
    Ok(vec![
        entity
            .main_point(PointKind::Bool)
            .with_inputs(state_input(entity)?, decode)
            .with_command(command),
    ])
}

pub(super) fn lock_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let encode = ValueEncoder::on_off(
        &config.text_or("payload_lock", "LOCK"),
        &config.text_or("payload_unlock", "UNLOCK"),
    );

    // The states of a moving lock give no value, because they must not confirm a command.
    let states = [
        ("state_locked", "LOCKED", Some(true)),
        ("state_unlocked", "UNLOCKED", Some(false)),
        ("state_open", "OPEN", Some(false)),
        ("state_jammed", "JAMMED", None),
        ("payload_reset", "None", None),
    ];
    let table =
        states.map(|(key, default, locked)| (config.text_or(key, default).into_owned(), locked.map(Value::Bool)));
    let moving = [
        ("state_locking", "LOCKING"),
        ("state_unlocking", "UNLOCKING"),
        ("state_opening", "OPENING"),
    ];
    let moving = moving.map(|(key, default)| config.text_or(key, default));

    // The values of the point `jammed`, in the order of `states`.
    let jammed = [Some(false), Some(false), Some(false), Some(true), None];
    let jammed = table
        .iter()
        .zip(jammed)
        .map(|((payload, _), jammed)| (payload.clone(), jammed.map(Value::Bool)));
    let input = state_input(entity)?;
    let alarm = entity
        .secondary_point("jammed", "Jammed", PointKind::Bool)
        .with_inputs(input.clone(), ValueDecoder::Table(jammed.collect()));
    entity.add_optional_point(|_| Ok(alarm.with_ignored_payloads(&moving)));

    let point = entity
        .main_point(PointKind::Bool)
        .with_inputs(input, ValueDecoder::Table(table.into()))
        .with_ignored_payloads(moving);
    Ok(vec![point.with_command(required_command(entity, encode)?)])
}

pub(super) fn number_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let (min, max, step) = parse_range(entity, [("min", 0.0), ("max", 100.0), ("step", 1.0)])?;
    let unknown_payload = config.text_or("payload_reset", "None").into_owned();
    // Reports outside the range are ignored.
    let decode = ValueDecoder::Setting(NumberScale::Within(min, max), unknown_payload);
    let point = entity
        .main_point(PointKind::Number)
        .with_unit(config.text("unit_of_measurement").as_deref());
    let point = point
        .with_range(min, max, step)
        .with_inputs(state_input(entity)?, decode);
    Ok(vec![point.with_command(required_command(
        entity,
        ValueEncoder::Number(NumberScale::Identity),
    )?)])
}

pub(super) fn select_points(entity: &mut Entity<'_>) -> EntityPoints {
    let options = required_options(entity, "options")?;
    let input = state_input(entity)?;
    let command = required_command(entity, encode_options(&options))?;
    Ok(vec![choice_point(
        entity.main_point(PointKind::Text),
        &options,
        input,
        command,
    )])
}

pub(super) fn button_points(entity: &mut Entity<'_>) -> EntityPoints {
    let payload = entity.config.text_or("payload_press", "PRESS");
    Ok(vec![action_point(
        entity,
        entity.main_point(PointKind::Action),
        "press",
        &payload,
    )?])
}

pub(super) fn scene_points(entity: &mut Entity<'_>) -> EntityPoints {
    let payload = entity.config.text_or("payload_on", "ON");
    Ok(vec![action_point(
        entity,
        entity.main_point(PointKind::Action),
        "activate",
        &payload,
    )?])
}

/// Makes `point` an action with the single option `name`, which sends `payload`.
pub(super) fn action_point(
    entity: &mut Entity<'_>,
    mut point: PointSpec,
    name: &str,
    payload: &str,
) -> Result<PointSpec> {
    point.description.options = vec![name.to_owned()];
    let encode = ValueEncoder::Table(vec![(Value::Text(name.to_owned()), payload.to_owned())]);
    Ok(point.with_command(required_command(entity, encode)?))
}

pub(super) fn siren_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let on = config.text_or("payload_on", "ON");
    let off = config.text_or("payload_off", "OFF");

    // Without a command template, the payload is wrapped in a JSON object.
    let has_template = config.non_empty_text("command_template").is_some();
    let off_template = entity.compile_template(config, "command_off_template")?;
    let payload = |state_text: &str, has_template| {
        if has_template {
            state_text.to_owned()
        } else {
            json!({ "state": state_text }).to_string()
        }
    };
    let encode = ValueEncoder::on_off(
        &payload(&on, has_template),
        &payload(&off, has_template || off_template.is_some()),
    );
    let command = required_command(entity, encode)?.map(|command| CommandSpec { off_template, ..command });

    // A template that does not use the duration would sound the siren for another time than the requested one.
    let can_send_duration = config
        .non_empty_text("command_template")
        .is_none_or(|template| template.contains("duration"));
    if can_send_duration && (config.get("support_duration").is_none() || config.flag("support_duration")) {
        entity.add_optional_point(|entity| siren_duration_point(entity, &on));
    }

    let input = entity
        .input("state_topic", &["state_value_template"])?
        .map(|input| input.field("state", BareText::Value));
    let decode = ValueDecoder::on_off(
        &config.non_empty_text("state_on").unwrap_or(on),
        &config.non_empty_text("state_off").unwrap_or(off),
    );
    Ok(vec![
        entity
            .main_point(PointKind::Bool)
            .with_inputs(input, decode)
            .with_command(command),
    ])
}

/// Builds the point that sounds a siren for a number of seconds. `on` is the siren's payload for on.
fn siren_duration_point(entity: &mut Entity<'_>, on: &str) -> Result<PointSpec> {
    let command = required_command(entity, ValueEncoder::SirenDuration(on.to_owned()))?
        .map(|command| CommandSpec { turns_on: Some(entity.id.clone()), ..command });

    Ok(entity
        .secondary_point("duration", "Sound for", PointKind::Number)
        .with_unit(Some("s"))
        .with_range(1.0, SIREN_SECONDS_MAX, 1.0)
        .with_command(command))
}

/// Builds the point of a `text` entity.
pub(super) fn text_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let (min, max, _) = parse_range(entity, [("min", 0.0), ("max", 255.0), ("step", 1.0)])?;
    let encode = ValueEncoder::Text {
        min: min as usize,
        max: max as usize,
        pattern: config.non_empty_text("pattern").map(Into::into),
    };
    // The state of a password is never read, because it must not reach the history.
    let input = state_input(entity)?.filter(|_| config.text_or("mode", "text") != "password");
    Ok(vec![
        entity
            .main_point(PointKind::Text)
            .with_inputs(input, ValueDecoder::Text)
            .with_command(required_command(entity, encode)?),
    ])
}

/// Builds the points of an `update` entity: whether a newer version exists, and both versions.
pub(super) fn update_points(entity: &mut Entity<'_>) -> EntityPoints {
    let state = required(state_input(entity)?, "state_topic")?;
    let installed = state.field("installed_version", BareText::Value);
    let mut latest = vec![state.field("latest_version", BareText::Unrelated)];
    latest.extend(entity.input("latest_version_topic", &["latest_version_template"])?);
    let both_versions = [&installed].into_iter().chain(&latest).cloned();

    let mut points = vec![
        entity
            .main_point(PointKind::Bool)
            .with_inputs(both_versions, ValueDecoder::Versions),
        entity
            .secondary_point("installed_version", "Installed version", PointKind::Text)
            .with_inputs([installed], ValueDecoder::Text),
        entity
            .secondary_point("latest_version", "Latest version", PointKind::Text)
            .with_inputs(latest, ValueDecoder::Text),
    ];
    for point in &mut points {
        point.description.traits.category = Some(PointCategory::Diagnostic);
    }
    Ok(points)
}

/// Builds one event point for each event type of the entity.
pub(super) fn event_points(entity: &mut Entity<'_>) -> EntityPoints {
    let input = required(state_input(entity)?, "state_topic")?.field("event_type", BareText::Invalid);
    let types = required_options(entity, "event_types")?;

    let points = types.iter().enumerate().map(|(index, kind)| {
        let point = entity
            .secondary_point(kind, &humanize(kind), PointKind::Event)
            .with_class(&entity.config.text_or("device_class", ""));
        let point = point.with_inputs([input.clone()], ValueDecoder::Trigger(Some(kind.clone())));
        // Only the first point is told all event types, so that it alone reports an unknown type.
        if index == 0 {
            point.with_ignored_payloads(types.iter().map(String::as_str).chain(["None"]))
        } else {
            point
        }
    });
    Ok(points.collect())
}

/// Builds the event point of a `device_automation`, such as one kind of press on a remote control.
pub(super) fn trigger_points(entity: &mut Entity<'_>) -> EntityPoints {
    let config = entity.config;
    let input = required(entity.input("topic", &["value_template"])?, "topic")?;

    if let (Some(kind), Some(subtype)) = (config.non_empty_text("type"), config.non_empty_text("subtype")) {
        let kind = truncate(&kind, TEXT_BYTES_MAX);
        let subtype = truncate(&subtype, TEXT_BYTES_MAX);
        entity.name = humanize(&match kind {
            "action" => subtype.to_owned(),
            _ => format!("{subtype} {}", kind.strip_prefix("button_").unwrap_or(kind)),
        });
    }

    // Without the option `payload`, any payload triggers the event.
    let decode = ValueDecoder::Trigger(config.non_empty_text("payload").map(Into::into));
    Ok(vec![entity.main_point(PointKind::Event).with_inputs([input], decode)])
}

/// Reads a minimum, maximum and step. `keys` has the option's key and the default for each. A step that is not positive
/// is replaced by its default.
pub(super) fn parse_range(entity: &Entity<'_>, keys: [(&str, f64); 3]) -> Result<(f64, f64, f64)> {
    let [min, max, step] = keys.map(|(key, default)| entity.config.number(key).map(|given| given.unwrap_or(default)));
    let min = min?;
    let max = max?;
    let step = step?;
    let [(min_key, _), (max_key, _), (_, default_step)] = keys;
    if min > max {
        bail!("The option {min_key} is above {max_key}.");
    }
    Ok((min, max, if step > 0.0 { step } else { default_step }))
}

/// Returns the items of a list of options as texts, without duplicates. Items count as equal if they are equal after
/// `bounded_text` has cut them to the size limit for values.
pub(super) fn parse_options(items: &[Json]) -> Result<Vec<String>> {
    if items.len() > limits::OPTIONS_MAX {
        bail!("There are more than 1,000 options.");
    }
    let mut seen = std::collections::BTreeSet::new();
    Ok(items
        .iter()
        .filter_map(scalar_text)
        .filter(|option| seen.insert(bounded_text(option)))
        .map(Into::into)
        .collect())
}

/// Returns the list of options under `key`. An empty list counts as missing.
fn required_options(entity: &Entity<'_>, key: &str) -> Result<Vec<String>> {
    let listed = parse_options(entity.config.list(key))?;
    required((!listed.is_empty()).then_some(listed), key)
}

/// Returns an encoding that sends each option exactly as the description spells it.
pub(super) fn encode_options(options: &[String]) -> ValueEncoder {
    ValueEncoder::Table(
        options
            .iter()
            .map(|option| (Value::Text(bounded_text(option)), option.clone()))
            .collect(),
    )
}

/// Turns a text point into a choice among `options`. The report `none` makes its value unknown, unless that is one of
/// the options.
pub(super) fn choice_point(
    point: PointSpec,
    options: &[String],
    input: Option<PointInput>,
    command: Option<CommandSpec>,
) -> PointSpec {
    let known = options
        .iter()
        .map(|option| (option.clone(), Some(Value::Text(bounded_text(option)))));
    let decode = ValueDecoder::Table(known.chain([("none".to_owned(), None)]).collect());
    let mut point = point.with_inputs(input, decode).with_command(command);
    point.description.options = options.iter().map(|option| bounded_text(option)).collect();
    point
}
