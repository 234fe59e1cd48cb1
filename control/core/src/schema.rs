//! The JSON Schemas that cannot be derived, and transforms of derived ones, for the server's OpenAPI document.
//!
//! Only the server's tests turn on the feature `schema`. Generators of clients name their classes after the schemas of
//! that document, so a type either keeps its name there or is `inline`.

#[cfg(test)]
mod files;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use crate::model::select::Select;
use crate::model::spec::Parallel;
use crate::model::text::NAME_MAX;
use crate::model::time::Time;
use crate::template::{JobTemplate, Parameter};

/// The pattern of the absolute path of a file.
pub(crate) const FILE_PATTERN: &str = "^/.*[^/]$";

/// Any JSON object.
pub type Object = Map<String, Value>;

/// Implements `JsonSchema` by a literal. The schema is inline unless it gets a name.
macro_rules! literal_schema {
    ($type:ty, |$generator:pat_param| $schema:tt) => {
        literal_schema!($type, stringify!($type), inline = true, |$generator| $schema);
    };
    ($type:ty as $name:literal, |$generator:pat_param| $schema:tt) => {
        literal_schema!($type, $name, inline = false, |$generator| $schema);
    };
    ($type:ty, $name:expr, inline = $is_inline:literal, |$generator:pat_param| $schema:tt) => {
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }

            fn inline_schema() -> bool {
                $is_inline
            }

            fn json_schema($generator: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

/// A duration as [`duration`](crate::model::duration) writes it.
#[derive(Debug)]
pub struct DurationText;

/// A text that passes [`check_name`](crate::model::text::check_name).
#[derive(Debug)]
pub struct Name;

/// The marker that [`withhold`](crate::template::withheld::withhold) puts in the place of a value.
#[derive(Debug)]
pub struct Withheld;

/// The [`Changes`](crate::services::Changes) of an operation, whose own schema would not be valid in OpenAPI 3.0.
#[derive(Debug)]
pub struct ChangeTable;

literal_schema!(DurationText, |_| { "type": "string", "example": "30s" });
literal_schema!(Name, |_| { "type": "string", "maxLength": NAME_MAX, "pattern": "^[A-Za-z0-9][A-Za-z0-9_.-]*$" });
literal_schema!(Select, |_| { "type": "string", "example": "all" });

literal_schema!(Time, |_| {
    "description": "Milliseconds since 1970.",
    "type": "integer",
    "format": "int64",
    "minimum": 0,
});

literal_schema!(ChangeTable, |_| {
    "type": "object",
    "additionalProperties": { "type": "array", "items": { "nullable": true }, "minItems": 2, "maxItems": 2 },
});

literal_schema!(Parallel, |_| {
    "anyOf": [
        { "type": "integer", "format": "int32", "minimum": 0 },
        { "type": "string", "pattern": "^[0-9]+%?$", "example": "25%" },
    ],
});

literal_schema!(Withheld as "Withheld", |_| {
    "description": "Stands for a value that may be secret. In the `job` of an edit, it keeps the saved value.",
    "type": "object",
    "additionalProperties": false,
    "required": ["withheld"],
    "properties": {
        "withheld": { "type": "boolean", "enum": [true] },
        "id": {
            "description": "Finds the value in any saved stage. Default: the stage in the same position.",
            "type": "string",
        },
    },
});

literal_schema!(Parameter as "ParameterDeclaration", |generator| {
    "type": "object",
    "additionalProperties": false,
    "properties": {
        "default": scalar_or([generator.subschema_for::<Withheld>()]),
        "choices": { "type": "array", "items": scalar_or([]), "minItems": 1 },
        "pattern": { "description": "A regular expression that must match the whole value.", "type": "string" },
        "description": { "type": "string" },
        "secret": {
            "description": "True: never show its values. False: show them, also if it is used in `env`.",
            "type": "boolean",
        },
    },
});

literal_schema!(JobTemplate as "SavedJob", |generator| {
    "description": "A `NewJob` or a `Command`. With `parameters`, any of its strings may have placeholders such as \
                    `{{name}}`. In an export and in an edit, a value may be `Withheld`.",
    "type": "object",
    "additionalProperties": true,
    "properties": {
        "parameters": {
            "description": "Each is a declaration, or only a default.",
            "type": "object",
            "additionalProperties":
                scalar_or([generator.subschema_for::<Parameter>(), generator.subschema_for::<Withheld>()]),
        },
        "parameter_order": {
            "description": "Names of `parameters`, in the order of the form. The others follow alphabetically.",
            "type": "array",
            "items": { "type": "string" },
        },
    },
});

/// Returns the schema of a parameter's value, with further alternatives.
fn scalar_or<const N: usize>(others: [Schema; N]) -> Value {
    let scalars = ["string", "integer", "boolean"].map(|kind| json_schema!({ "type": kind }));
    json!({ "anyOf": Vec::from_iter(scalars.into_iter().chain(others)) })
}

/// The value of each of these parameters.
#[derive(Debug, JsonSchema)]
pub struct ParameterValues(pub crate::template::Values);

/// With `like`: for each operating system, the version of each package.
#[derive(Debug, JsonSchema)]
pub struct TestedVersions(pub crate::model::patch::TestedVersions);

/// Strings, numbers and booleans by name. In a request, a string may spell the others, and null brings back the
/// default.
#[derive(Debug, JsonSchema)]
pub struct ServiceSettings(pub BTreeMap<String, Value>);

/// A value of either type. Alternatives in `B` join the same list.
#[derive(Debug)]
pub struct AnyOf<A, B>(PhantomData<(A, B)>);

impl<A: JsonSchema, B: JsonSchema> JsonSchema for AnyOf<A, B> {
    fn schema_name() -> Cow<'static, str> {
        format!("{}Or{}", A::schema_name(), B::schema_name()).into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut alternatives = vec![generator.subschema_for::<A>().to_value()];
        let second = generator.subschema_for::<B>();
        match second.get("anyOf") {
            Some(Value::Array(more)) => alternatives.extend_from_slice(more),
            _ => alternatives.push(second.to_value()),
        }
        json_schema!({ "anyOf": alternatives })
    }
}

/// A flattened field that refers to the schema of `T`, instead of repeating it. Its struct needs [`extend_base`].
#[derive(Debug)]
pub struct Base<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for Base<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("Base{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        json_schema!({ "allOf": [generator.subschema_for::<T>()] })
    }
}

/// Moves a struct's own fields into its `allOf`, after its [`Base`]. Generators ignore fields beside that key.
pub fn extend_base(schema: &mut Schema) {
    let keys = ["type", "properties", "required"].into_iter();
    let own = keys.filter_map(|key| Some((key, schema.remove(key)?))).collect();
    let parts = schema.get_mut("allOf").and_then(Value::as_array_mut);
    parts.expect("the struct has a base").push(own);
}

/// Turns an enum with documented variants into a plain list of strings, for which generators make one type.
pub fn plain_enum(schema: &mut Schema) {
    let mut values = Vec::new();
    let mut paragraphs = Vec::from_iter(schema.get("description").and_then(Value::as_str).map(str::to_owned));
    for variant in take_variants(schema) {
        match (variant["const"].as_str(), variant["description"].as_str()) {
            (Some(value), Some(meaning)) => {
                values.push(value.into());
                paragraphs.push(format!("`{value}`: {meaning}"));
            }
            // The variants without a comment share one list.
            _ => values.extend(variant["enum"].as_array().into_iter().flatten().cloned()),
        }
    }
    *schema = json_schema!({ "description": paragraphs.join("\n\n"), "type": "string", "enum": values });
}

/// Turns an enum of objects into one object with the fields of all variants, for which generators make one class.
pub fn merge_variants(schema: &mut Schema) {
    let variants = take_variants(schema);
    let mut properties = Map::new();
    for (name, field) in variants
        .iter()
        .filter_map(|one| one["properties"].as_object())
        .flatten()
    {
        if let Some(tag) = field.get("const") {
            let tags = properties
                .entry(name)
                .or_insert(json!({ "type": "string", "enum": [] }));
            tags["enum"].as_array_mut().expect("a tag has a list").push(tag.clone());
        } else {
            properties.entry(name).or_insert(field.clone());
        }
    }

    let is_always_required = |name: &&String| variants.iter().all(|variant| is_required(variant, name));
    let required = Vec::from_iter(properties.keys().filter(is_always_required));
    if !required.is_empty() {
        schema.insert("required".to_owned(), json!(required));
    }
    schema.insert("type".to_owned(), "object".into());
    schema.insert("properties".to_owned(), properties.into());
}

/// Removes null from the optional fields of a struct. A response leaves their `None` out, and so can a request.
pub fn omit_none(schema: &mut Schema) {
    let object = schema.as_value().clone();
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (name, field) in fields.expect("a struct has fields") {
        if !is_required(&object, name) {
            forbid_null(field);
        }
    }
}

/// Turns the schema of an `Option<T>` into that of `T`.
pub fn forbid_null(field: &mut Value) {
    let Value::Object(field) = field else { return };
    field.retain(|key, value| !(key == "default" && value.is_null()));
    if let Some(Value::Array(kinds)) = field.get("type") {
        field["type"] = kinds[0].clone();
    }
    if let Some(Value::Array(values)) = field.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
    if let Some(Value::Array(alternatives)) = field.get("anyOf")
        && let [Value::Object(some), none] = &alternatives.clone()[..]
        && none["type"] == "null"
    {
        field.remove("anyOf");
        field.extend(some.clone());
    }
}

/// Removes a field's default. Generators refuse one beside a reference to an object.
pub fn no_default(schema: &mut Schema) {
    schema.remove("default");
}

/// Keeps only those fields of a struct for whose name `is_kept` is true.
pub fn retain_fields(schema: &mut Schema, is_kept: impl Fn(&str) -> bool) {
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.retain(|name, _| is_kept(name));
    }
    if let Some(Value::Array(names)) = schema.get_mut("required") {
        names.retain(|name| name.as_str().is_some_and(&is_kept));
    }
}

fn take_variants(schema: &mut Schema) -> Vec<Value> {
    match schema.remove("oneOf") {
        Some(Value::Array(variants)) => variants,
        _ => panic!("{schema:?} has no variants"),
    }
}

fn is_required(object: &Value, field: &str) -> bool {
    let names = object["required"].as_array();
    names.is_some_and(|names| names.contains(&field.into()))
}
