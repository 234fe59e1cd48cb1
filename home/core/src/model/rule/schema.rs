//! Describes conditions and actions for OpenAPI. Each kind has some of the fields of a flat struct in [`super::json`].

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::Map;

use super::check::{ACTIONS_MAX, ALTERNATIVES_MAX, CONDITIONS_MAX};
use super::json::{ActionFields, ConditionFields};
use super::{Action, AnyCondition, Condition, PointTarget, PointTest};
use crate::model::guard::AnyAlarm;
use crate::model::place::{Moment, Window};
use crate::model::schema::forbid_null;

pub(super) fn triggers(generator: &mut SchemaGenerator) -> Schema {
    one_or_many::<Condition>(generator, CONDITIONS_MAX)
}

pub(super) fn actions(generator: &mut SchemaGenerator) -> Schema {
    one_or_many::<Action>(generator, ACTIONS_MAX)
}

pub(super) fn condition(generator: &mut SchemaGenerator) -> Schema {
    let kinds = [
        generator.subschema_for::<PointTest>(),
        generator.subschema_for::<Moment>(),
        generator.subschema_for::<Window>(),
        generator.subschema_for::<AnyCondition>(),
    ];
    json_schema!({ "anyOf": kinds })
}

pub(super) fn further_conditions(generator: &mut SchemaGenerator) -> Schema {
    let kinds = [
        generator.subschema_for::<PointTest>(),
        generator.subschema_for::<Window>(),
        generator.subschema_for::<AnyCondition>(),
    ];
    json_schema!({ "type": "array", "items": { "anyOf": kinds }, "maxItems": CONDITIONS_MAX })
}

pub(super) fn alternatives(generator: &mut SchemaGenerator) -> Schema {
    let kinds = [
        generator.subschema_for::<PointTest>(),
        generator.subschema_for::<Window>(),
    ];
    json_schema!({ "type": "array", "items": { "anyOf": kinds }, "minItems": 1, "maxItems": ALTERNATIVES_MAX })
}

pub(in crate::model) fn guard_condition(generator: &mut SchemaGenerator) -> Schema {
    let kinds = [
        generator.subschema_for::<PointTest>(),
        generator.subschema_for::<Window>(),
        generator.subschema_for::<AnyAlarm>(),
    ];
    json_schema!({ "anyOf": kinds })
}

pub(super) fn test(generator: &mut SchemaGenerator) -> Schema {
    let optional = ["is", "above", "below", "lost", "changes", "for"];
    part_of::<ConditionFields>(generator, &["device", "point"], &optional)
}

pub(super) fn any_of(generator: &mut SchemaGenerator) -> Schema {
    part_of::<ConditionFields>(generator, &["any"], &["for"])
}

pub(in crate::model) fn moment(generator: &mut SchemaGenerator) -> Schema {
    part_of::<ConditionFields>(generator, &["at"], &["offset", "days"])
}

pub(in crate::model) fn window(generator: &mut SchemaGenerator) -> Schema {
    part_of::<ConditionFields>(generator, &[], &["after", "before", "days", "months"])
}

pub(super) fn action(generator: &mut SchemaGenerator) -> Schema {
    let kinds = [
        generator.subschema_for::<PointTarget>(),
        part_of::<ActionFields>(generator, &["device", "point", "toggle"], &[]),
        part_of::<ActionFields>(generator, &["device", "point", "step"], &[]),
        part_of::<ActionFields>(generator, &["device", "point", "from"], &[]),
        part_of::<ActionFields>(generator, &["scene"], &[]),
        part_of::<ActionFields>(generator, &["notify"], &["channel"]),
    ];
    json_schema!({ "anyOf": kinds })
}

fn one_or_many<T: JsonSchema>(generator: &mut SchemaGenerator, count_max: usize) -> Schema {
    let one = generator.subschema_for::<T>();
    json_schema!({ "anyOf": [one, { "type": "array", "items": one, "minItems": 1, "maxItems": count_max }] })
}

/// Returns an object that has only these fields of `T`. A null counts as an absent field, and so is not offered.
fn part_of<T: JsonSchema>(generator: &mut SchemaGenerator, required: &[&str], optional: &[&str]) -> Schema {
    let whole = T::json_schema(generator).to_value();
    let mut fields = Map::new();
    for &name in required.iter().chain(optional) {
        let mut field = whole["properties"][name].as_object().expect("the field exists").clone();
        forbid_null(&mut field);
        fields.insert(name.to_owned(), field.into());
    }

    let mut part = json_schema!({ "type": "object", "properties": fields, "additionalProperties": false });
    // OpenAPI 3.0 forbids an empty list.
    if !required.is_empty() {
        part.insert("required".into(), required.into());
    }
    part
}
