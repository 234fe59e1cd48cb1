//! Tests that generators of typed clients can use the schemas of the served OpenAPI document.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::support::{ApiClient, start_server};

/// Returns a description of each flaw in a part of `document`. `place` is the path to that part.
fn find_flaws(document: &Value, place: &str, part: &Value) -> Vec<String> {
    let mut flaws = Vec::new();

    // A generator types such an object as one that can have no field.
    if part["type"] == "object" && part["properties"].is_null() && part["additionalProperties"].is_null() {
        flaws.push(format!("{place} has neither properties nor additionalProperties"));
    }
    if part["type"] == "array" && part["items"].is_null() {
        flaws.push(format!("{place} has no items"));
    }
    if resolve(document, part).is_null() && !part.is_null() {
        flaws.push(format!("{place} refers to nothing"));
    }

    // Each schema of an `allOf` judges the whole value, so a closed one refuses the fields of the others.
    let merged = merged_schemas(document, part);
    let fields: BTreeSet<&str> = merged.iter().flat_map(|schema| field_names(schema)).collect();
    for closed in merged.iter().filter(|schema| schema["additionalProperties"] == false) {
        let refused = fields.iter().filter(|&&field| closed["properties"][field].is_null());
        flaws.extend(refused.map(|field| format!("{place} both has and forbids {field}")));
    }

    let children: Vec<(String, &Value)> = match part {
        Value::Object(fields) => fields.iter().map(|(key, child)| (key.clone(), child)).collect(),
        Value::Array(items) => (0..).map(|index: usize| index.to_string()).zip(items).collect(),
        _ => Vec::new(),
    };
    for (key, child) in children {
        flaws.extend(find_flaws(document, &format!("{place}/{key}"), child));
    }
    flaws
}

/// Follows a schema's `$ref`, if it has one. The result is null if the document lacks its target.
fn resolve<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    match schema["$ref"].as_str() {
        Some(target) => document.pointer(target.trim_start_matches('#')).unwrap_or(&Value::Null),
        None => schema,
    }
}

/// Returns a schema, and all those that its `allOf` merges with it.
fn merged_schemas<'a>(document: &'a Value, schema: &'a Value) -> Vec<&'a Value> {
    let parts = schema["allOf"].as_array().into_iter().flatten();
    let nested = parts.flat_map(|part| merged_schemas(document, resolve(document, part)));
    std::iter::once(schema).chain(nested).collect()
}

/// Returns the fields that a schema describes or requires.
fn field_names(schema: &Value) -> impl Iterator<Item = &str> {
    let described = schema["properties"]
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.keys());
    let required = schema["required"].as_array().into_iter().flatten();
    described.map(String::as_str).chain(required.filter_map(Value::as_str))
}

#[tokio::test]
async fn every_schema_has_a_type_that_a_client_can_fill() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let document = client.get("/api/openapi.json").await;
    let flaws = find_flaws(&document, "", &document);
    assert!(flaws.is_empty(), "{flaws:#?}");
    server.end().await;
}

#[test]
fn each_kind_of_flaw_is_found() {
    let document = json!({
        "closed": { "type": "object", "additionalProperties": false, "properties": { "a": {} } },
        "dangling": { "$ref": "#/none" },
        "list": { "type": "array" },
        "merged": { "allOf": [{ "$ref": "#/closed" }, { "type": "object", "required": ["a", "b"] }] },
    });

    assert_eq!(
        find_flaws(&document, "", &document),
        [
            "/dangling refers to nothing",
            "/list has no items",
            "/merged both has and forbids b",
            "/merged/allOf/1 has neither properties nor additionalProperties",
        ]
    );
}
