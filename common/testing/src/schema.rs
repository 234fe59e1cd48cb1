//! Turns a JSON Schema that schemars has derived into a file of `docs/schemas`, for editors and for the references.
//!
//! The files follow draft 7. Alternatives are always `oneOf`, so they must exclude each other. A key that a program
//! accepts, but that nobody should write, stands in `patternProperties`, where editors do not offer it.

use std::path::Path;

use serde_json::{Map, Value, json};

/// The units of the crate `humantime`.
const TIME_UNITS: &str = "nanos|n(s|sec)|u(s|sec)|µs|millis|m(s|sec)|s(ec(ond)?s?)?|m(in(ute)?s?)?|h((ou)?rs?)?|\
                          d(ays?)?|w((ee)?ks?)?|M|months?|y((ea)?rs?)?";

/// Removes what only Rust or OpenAPI needs from a derived schema: nulls, formats, and the line breaks of comments.
#[must_use]
pub fn tidy(mut schema: Value) -> Value {
    for_each_subschema(&mut schema, &mut |subschema| {
        remove_null(subschema);
        use_few_keywords(subschema);

        if let Some(Value::String(text)) = subschema.get_mut("description") {
            let paragraphs: Vec<String> = text.split("\n\n").map(|lines| lines.replace('\n', " ")).collect();
            *text = paragraphs.join("\n\n").replace("[`", "`").replace("`]", "`");
        }
    });
    schema
}

/// Asserts that `docs/schemas/NAME.json` has this schema, without the definitions that it does not use.
#[track_caller]
pub fn assert_is_stored(name: &str, title: &str, mut schema: Value) {
    schema["title"] = title.into();
    remove_unused_definitions(&mut schema);

    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/schemas/{name}.json"));
    crate::assert_is_generated(&file, &format!("{schema:#}\n"));
}

/// Returns the schema of a duration. `limits` is a sentence that ends its description.
#[must_use]
pub fn duration(limits: &str) -> Value {
    json!({
        "description": format!(
            "A duration is a number with a unit, in quotes, such as `\"30s\"`, `\"1.5h\"` or `\"1m 30s\"`. The units \
             are `ns`, `us`, `ms`, `s`, `m`, `h` and `d`. {limits}"
        ),
        "type": "string",
        "pattern": format!("^ *(0|([0-9]+(\\.[0-9]+)? *({TIME_UNITS}) *)+)$"),
    })
}

/// Returns a reference to the definition `name`.
#[must_use]
pub fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/definitions/{name}") })
}

/// Makes a table demand exactly one of these keys.
pub fn require_one_of(table: &mut Value, keys: &[&str]) {
    for key in keys {
        assert!(table["properties"].get(key).is_some(), "there is no key {key}");
    }
    let alternatives: Value = keys.iter().map(|key| json!({ "required": [key] })).collect();
    table["allOf"] = json!([{ "oneOf": alternatives }]);
}

/// Removes a key from a table, and returns its schema.
pub fn remove_key(table: &mut Value, key: &str) -> Value {
    let removed = table["properties"].as_object_mut().and_then(|keys| keys.remove(key));
    removed.unwrap_or_else(|| panic!("there is no key {key}"))
}

/// Makes a table accept a key without offering it.
pub fn hide_key(table: &mut Value, key: &str) {
    table["patternProperties"][format!("^{key}$")] = remove_key(table, key);
}

/// Calls `visit` for `schema`, and then for each schema within it.
pub fn for_each_subschema(schema: &mut Value, visit: &mut impl FnMut(&mut Map<String, Value>)) {
    let Value::Object(schema) = schema else { return };
    visit(schema);

    for (keyword, value) in schema {
        let children = match (keyword.as_str(), value) {
            ("definitions" | "properties" | "patternProperties", Value::Object(named)) => named.values_mut().collect(),
            ("allOf" | "anyOf" | "oneOf" | "items", Value::Array(list)) => list.iter_mut().collect(),
            ("additionalProperties" | "items" | "if" | "then" | "else" | "not", child) => vec![child],
            _ => Vec::new(),
        };
        for child in children {
            for_each_subschema(child, visit);
        }
    }
}

/// Undoes what `Option` adds to a schema.
fn remove_null(schema: &mut Map<String, Value>) {
    if let Some(Value::Array(alternatives)) = schema.get_mut("anyOf") {
        alternatives.retain(|alternative| alternative["type"] != "null");
    }
    for keyword in ["anyOf", "allOf"] {
        if let Some(Value::Array(list)) = schema.get(keyword)
            && let [Value::Object(only)] = &list.clone()[..]
        {
            schema.remove(keyword);
            for (keyword, value) in only {
                schema.entry(keyword).or_insert_with(|| value.clone());
            }
        }
    }

    if let Some(Value::Array(types)) = schema.get_mut("type") {
        types.retain(|name| name != "null");
        if let [only] = &types[..] {
            schema["type"] = only.clone();
        }
    }
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
}

/// Leaves one keyword for each purpose, and no default that says nothing.
fn use_few_keywords(schema: &mut Map<String, Value>) {
    schema.remove("format");
    schema.remove("writeOnly");
    if let Some(alternatives) = schema.remove("anyOf") {
        schema.insert("oneOf".into(), alternatives);
    }
    for (single, list) in [("const", "enum"), ("example", "examples")] {
        if let Some(value) = schema.remove(single) {
            schema.insert(list.into(), json!([value]));
        }
    }

    let says_nothing = |value: &Value| value.is_null() || value.is_object() || value == "" || *value == json!([]);
    schema.retain(|keyword, value| keyword != "default" || !says_nothing(value));
}

fn remove_unused_definitions(schema: &mut Value) {
    let Some(Value::Object(mut unused)) = schema.as_object_mut().and_then(|root| root.remove("definitions")) else {
        return;
    };

    loop {
        let text = schema.to_string();
        let is_used = |name: &&String| text.contains(&format!("\"#/definitions/{name}\""));
        let Some(name) = unused.keys().find(is_used).cloned() else {
            return;
        };
        schema["definitions"][&name] = unused.remove(&name).into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tidy_schema_has_no_nulls_and_keeps_keys_that_are_named_like_keywords() {
        let derived = json!({ "properties": {
            "format": { "type": ["integer", "null"], "format": "uint32", "default": null },
            "const": { "description": "Two\nlines.", "anyOf": [reference("A"), { "type": "null" }] },
        } });
        let expected = json!({ "properties": {
            "format": { "type": "integer" },
            "const": { "description": "Two lines.", "$ref": "#/definitions/A" },
        } });
        assert_eq!(tidy(derived), expected);
    }

    #[test]
    fn a_definition_stays_if_the_root_leads_to_it() {
        let mut schema = json!({
            "items": reference("A"),
            "definitions": { "A": reference("B"), "B": true, "Unused": reference("Unused") },
        });
        remove_unused_definitions(&mut schema);
        assert_eq!(schema["definitions"], json!({ "A": reference("B"), "B": true }));
    }
}
