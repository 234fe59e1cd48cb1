//! Adjusts derived schemas for `openapi.json`, so that generated clients get plain objects.

use schemars::Schema;
use serde_json::{Map, Value, json};

/// Turns the variants of an enum into one object, which has the fields of all as optional ones.
pub(super) fn merge_variants(schema: &mut Schema) {
    let variants = schema.remove("oneOf").or_else(|| schema.remove("anyOf"));
    let mut fields = Map::new();
    for variant in variants.iter().filter_map(Value::as_array).flatten() {
        fields.extend(variant["properties"].as_object().cloned().unwrap_or_default());
    }

    schema.insert("type".into(), json!("object"));
    schema.insert("properties".into(), fields.into());
}
