//! Generates an OpenAPI 3.0 document from a list of routes, and from the types that they take and return.
//!
//! Each API builds its document in a test, and serves the stored file. So no program contains a generator.

use std::collections::BTreeMap;

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::Problem;

/// A document under construction.
#[derive(Debug)]
pub struct Api {
    document: Value,
    requests: SchemaGenerator,
    responses: SchemaGenerator,
    /// The status of each named error response.
    problems: BTreeMap<&'static str, u16>,
}

impl Api {
    /// Begins a document with the keys that no type determines, such as `info` and `security`.
    #[must_use]
    pub fn new(mut head: Value) -> Self {
        head["openapi"] = "3.0.3".into();
        let settings = || {
            SchemaSettings::openapi3()
                .with_transform(RecursiveTransform(unwrap_description))
                .with_transform(RecursiveTransform(use_standard_integers))
        };
        Self {
            document: head,
            requests: settings().for_deserialize().into_generator(),
            responses: settings().for_serialize().into_generator(),
            problems: BTreeMap::new(),
        }
    }

    /// Defines an error response, which [`Operation::fails`] names.
    pub fn problem(&mut self, name: &'static str, status: u16, description: &str) {
        let schema = schema_of::<Problem>(&mut self.responses);
        let content = json!({ "application/problem+json": { "schema": schema } });
        self.document["components"]["responses"][name] = json!({ "description": description, "content": content });
        self.problems.insert(name, status);
    }

    /// Adds an operation, such as `GET /api/jobs/{id}`.
    pub fn route(&mut self, route: &str, summary: &str) -> Operation<'_> {
        let (method, path) = route.split_once(' ').expect("a route is METHOD PATH");
        let mut operation = Operation {
            api: self,
            path: path.to_owned(),
            method: method.to_lowercase(),
        };
        assert!(operation.json().is_null(), "{route} is described twice");
        operation.json()["summary"] = summary.into();
        operation
    }

    /// Returns the finished document.
    ///
    /// A type that both requests and responses use has one schema, that of requests, in which defaults are optional.
    #[must_use]
    pub fn finish(mut self) -> Value {
        let apply_transforms = true;
        let mut schemas = self.responses.take_definitions(apply_transforms);
        schemas.extend(self.requests.take_definitions(apply_transforms));
        self.document["components"]["schemas"] = schemas.into();
        self.document
    }

    /// Returns the finished document as the text of its file.
    #[must_use]
    pub fn into_text(self) -> String {
        format!("{:#}\n", self.finish())
    }
}

/// One method of one path.
#[derive(Debug)]
pub struct Operation<'a> {
    api: &'a mut Api,
    path: String,
    method: String,
}

impl Operation<'_> {
    /// Sets any other key of the operation, such as `operationId`, `description`, `tags` or `security`.
    pub fn with(&mut self, key: &str, value: impl Into<Value>) -> &mut Self {
        self.json()[key] = value.into();
        self
    }

    /// Describes a variable segment of the path.
    pub fn segment<T: JsonSchema>(&mut self, name: &str, description: &str) -> &mut Self {
        let schema = schema_of::<T>(&mut self.api.requests);
        self.add_parameter(json!({
            "name": name, "in": "path", "required": true, "description": description, "schema": schema,
        }))
    }

    /// Describes an optional header of the request.
    pub fn header<T: JsonSchema>(&mut self, name: &str, description: &str) -> &mut Self {
        let schema = schema_of::<T>(&mut self.api.requests);
        self.add_parameter(json!({ "name": name, "in": "header", "description": description, "schema": schema }))
    }

    /// Adds a parameter of the query for each field of `T`. A list is separated by commas.
    pub fn query<T: JsonSchema>(&mut self) -> &mut Self {
        let generator = &mut self.api.requests;
        let fields = T::json_schema(generator);
        let fields = transformed(fields, generator);
        let is_required = |name: &str| {
            fields["required"]
                .as_array()
                .is_some_and(|names| names.contains(&name.into()))
        };

        for (name, schema) in fields["properties"].as_object().expect("a query is a struct") {
            let mut schema: Map<String, Value> = schema.as_object().cloned().unwrap_or_default();
            // A query can leave a value out, but has no null.
            schema.retain(|key, value| key != "nullable" && !value.is_null());

            let mut parameter = json!({ "name": name, "in": "query", "required": is_required(name) });
            if let Some(description) = schema.remove("description") {
                parameter["description"] = description;
            }
            if schema.get("type").is_some_and(|kind| kind == "array") {
                parameter["explode"] = false.into();
            }
            parameter["schema"] = schema.into();
            self.add_parameter(parameter);
        }
        self
    }

    /// Sets the request's body, which is JSON.
    pub fn body<T: JsonSchema>(&mut self) -> &mut Self {
        self.body_as::<T>("application/json")
    }

    /// Adds a form of the request's body.
    pub fn body_as<T: JsonSchema>(&mut self, media_type: &str) -> &mut Self {
        let schema = schema_of::<T>(&mut self.api.requests);
        let body = &mut self.json()["requestBody"];
        body["required"] = true.into();
        body["content"][media_type]["schema"] = schema;
        self
    }

    /// Adds a response with a body of JSON.
    pub fn returns<T: JsonSchema>(&mut self, status: u16, description: &str) -> &mut Self {
        self.returns_as::<T>(status, "application/json", description)
    }

    /// Adds a response, or a further form of its body.
    pub fn returns_as<T: JsonSchema>(&mut self, status: u16, media_type: &str, description: &str) -> &mut Self {
        let schema = schema_of::<T>(&mut self.api.responses);
        self.response(status)["content"][media_type]["schema"] = schema;
        self.returns_nothing(status, description)
    }

    /// Adds a response without a body.
    pub fn returns_nothing(&mut self, status: u16, description: &str) -> &mut Self {
        self.response(status)["description"] = description.into();
        self
    }

    /// Describes a header of the response 200.
    pub fn response_header<T: JsonSchema>(&mut self, name: &str, description: &str) -> &mut Self {
        let schema = schema_of::<T>(&mut self.api.responses);
        self.response(200)["headers"][name] = json!({ "description": description, "schema": schema });
        self
    }

    /// Adds error responses that [`Api::problem`] has defined.
    pub fn fails(&mut self, names: &[&str]) -> &mut Self {
        for name in names {
            let status = self.api.problems[name];
            *self.response(status) = json!({ "$ref": format!("#/components/responses/{name}") });
        }
        self
    }

    /// Returns the operation's JSON, for a detail that the other methods cannot state.
    pub fn json(&mut self) -> &mut Value {
        &mut self.api.document["paths"][&self.path][&self.method]
    }

    fn response(&mut self, status: u16) -> &mut Value {
        &mut self.json()["responses"][status.to_string()]
    }

    fn add_parameter(&mut self, parameter: Value) -> &mut Self {
        match &mut self.json()["parameters"] {
            Value::Array(parameters) => parameters.push(parameter),
            none => *none = json!([parameter]),
        }
        self
    }
}

fn schema_of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Value {
    let schema = generator.subschema_for::<T>();
    transformed(schema, generator)
}

/// The generator itself converts only its definitions to the dialect of OpenAPI 3.0.
fn transformed(mut schema: Schema, generator: &mut SchemaGenerator) -> Value {
    for transform in generator.transforms_mut() {
        transform.transform(&mut schema);
    }
    schema.into()
}

/// Removes the line breaks within the paragraphs of a doc comment, and the brackets of its links.
fn unwrap_description(schema: &mut Schema) {
    if let Some(Value::String(text)) = schema.get_mut("description") {
        let paragraphs: Vec<String> = text.split("\n\n").map(|lines| lines.replace('\n', " ")).collect();
        *text = paragraphs.join("\n\n").replace("[`", "`").replace("`]", "`");
    }
}

/// OpenAPI knows only `int32` and `int64`. For any other format, some generators of clients take 32 bits.
fn use_standard_integers(schema: &mut Schema) {
    let format = match schema.get("format").and_then(Value::as_str) {
        Some("int8" | "int16" | "uint8" | "uint16") => "int32",
        Some("uint32") => {
            schema.ensure_object().entry("maximum").or_insert(u32::MAX.into());
            "int64"
        }
        Some("int" | "uint" | "uint64") => "int64",
        _ => return,
    };
    schema.insert("format".into(), format.into());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(JsonSchema)]
    #[expect(dead_code, reason = "only its schema is used")]
    struct Search {
        /// The most
        /// results.
        limit: Option<u32>,
        states: Vec<String>,
    }

    #[derive(JsonSchema)]
    #[expect(dead_code, reason = "only its schema is used")]
    struct Job {
        ended_at: Option<u64>,
    }

    #[test]
    fn an_operation_has_the_parameters_and_responses_of_its_types_in_the_dialect_of_3_0() {
        let mut api = Api::new(json!({}));
        api.problem("NoToken", 401, "No token");
        api.route("GET /jobs", "All jobs")
            .query::<Search>()
            .returns::<Vec<Job>>(200, "The jobs")
            .fails(&["NoToken"]);
        let document = api.finish();

        let operation = &document["paths"]["/jobs"]["get"];
        let [limit, states] = [0, 1].map(|index| &operation["parameters"][index]);
        assert_eq!(limit["description"], "The most results.");
        assert_eq!(
            (&limit["required"], &limit["schema"]["nullable"]),
            (&json!(false), &Value::Null)
        );
        assert_eq!((&states["required"], &states["explode"]), (&json!(true), &json!(false)));
        assert_eq!(operation["responses"]["401"]["$ref"], "#/components/responses/NoToken");

        let job = &document["components"]["schemas"]["Job"];
        assert_eq!(job["required"], json!(["ended_at"]));
        assert_eq!(job["properties"]["ended_at"]["type"], "integer");
        assert_eq!(job["properties"]["ended_at"]["format"], "int64");
        assert_eq!(job["properties"]["ended_at"]["nullable"], true);
    }
}
