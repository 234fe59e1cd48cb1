//! The parts of the OpenAPI description that cannot be derived from one type of the model.

use std::borrow::Cow;
use std::collections::BTreeSet;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use super::Named;
use super::place::Weekday;
use super::point::TEXT_BYTES_MAX;

/// An id or a name that the caller chooses.
#[derive(JsonSchema)]
#[schemars(with = "String", extend("pattern" = "^[a-z0-9_-]{1,64}$"))]
pub struct Id;

/// Letters of any language, digits, inner spaces, _, - and '.
#[derive(JsonSchema)]
#[schemars(with = "String", extend("minLength" = 1, "maxLength" = 64))]
pub struct Name;

/// A name for people, in any language.
#[derive(JsonSchema)]
#[schemars(with = "String", extend("maxLength" = TEXT_BYTES_MAX))]
pub(super) struct Title;

/// True if the module is connected to its broker, and at a provider also to the provider.
#[derive(JsonSchema)]
#[schemars(with = "bool")]
pub(super) struct Connected;

/// Days of the week.
#[derive(JsonSchema)]
#[schemars(with = "BTreeSet<Weekday>", extend("minItems" = 1))]
pub(super) struct Days;

/// Each entry accepts its `name` too, so a client can send one back as it received it.
impl<T: JsonSchema> JsonSchema for Named<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Named{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}

/// Returns the fields of a flattened `Automation`, of which at most one is present.
pub(super) fn automation(_: &mut SchemaGenerator) -> Schema {
    let name = json!({ "type": "string", "description": "The name of the automation that fails." });
    json_schema!({ "properties": { "rule": name, "guard": name, "thermostat": name } })
}

/// Turns the kinds of log entry into one object, which a client can also read if it has a kind of a later release.
pub(super) fn merge_log_entries(schema: &mut Schema) {
    let variants = schema.remove("oneOf").expect("a log entry is an enum");
    let mut kinds = Vec::new();
    let mut fields = Map::new();
    for variant in variants.as_array().into_iter().flatten() {
        kinds.push(variant["properties"]["kind"]["const"].clone());
        fields.extend(variant["properties"].as_object().cloned().unwrap_or_default());
    }

    fields.insert("kind".into(), json!({ "type": "string", "enum": kinds }));
    // Alarms and commands have different states.
    fields.insert("state".into(), json!({ "type": "string" }));

    schema.insert("type".into(), "object".into());
    schema.insert("required".into(), json!(["kind", "at"]));
    schema.insert("properties".into(), fields.into());
}

/// Turns the `oneOf` that documented variants get into an `enum`, which generators of clients understand. The variants'
/// descriptions join that of the type.
pub(super) fn plain_enum(schema: &mut Schema) {
    let Some(Value::Array(variants)) = schema.remove("oneOf") else {
        return;
    };

    let mut values = Vec::new();
    let mut paragraphs = Vec::from_iter(schema.get("description").and_then(Value::as_str).map(str::to_owned));
    for variant in &variants {
        // The variants without a description share one `enum`.
        values.extend(variant["enum"].as_array().into_iter().flatten().cloned());
        if let (Some(value), Some(description)) = (variant["const"].as_str(), variant["description"].as_str()) {
            values.push(value.into());
            paragraphs.push(format!("`{value}`: {description}"));
        }
    }

    schema.insert("type".into(), "string".into());
    schema.insert("enum".into(), values.into());
    schema.insert("description".into(), paragraphs.join("\n\n").into());
}

/// States that the optional fields of a response are left out, and never null.
pub(super) fn omit_nulls(schema: &mut Schema) {
    let required = schema
        .get("required")
        .and_then(Value::as_array)
        .cloned()
        .unwrap_or_default();
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);

    for (name, field) in fields.into_iter().flatten() {
        if !required.contains(&json!(name)) {
            forbid_null(field.as_object_mut().expect("a field has a type"));
        }
    }
}

/// Undoes what `Option` adds to a schema.
pub(super) fn forbid_null(schema: &mut Map<String, Value>) {
    if let Some(Value::Array(alternatives)) = schema.get("anyOf")
        && let [Value::Object(inner), null] = &alternatives[..]
        && null["type"] == "null"
    {
        let inner = inner.clone();
        schema.remove("anyOf");
        schema.extend(inner);
    }

    if let Some(Value::Array(types)) = schema.get("type") {
        schema.insert("type".into(), types[0].clone());
    }
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
}
