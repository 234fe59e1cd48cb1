//! Writes the routes of an OpenAPI document, and the types that they take and return.

use serde_json::Value;

use crate::keys::{self, description, elements};
use crate::markdown::{entry, escape, item, paragraphs, section_link};

/// Describes the operations that `is_wanted` accepts.
pub(crate) fn sections(document: &Value, is_wanted: impl Fn(&Value) -> bool) -> String {
    let mut contents = String::new();
    let mut routes = String::new();
    let mut operations = Vec::new();
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods).filter(|(_, operation)| is_wanted(operation)) {
            let route = format!("`{} {path}`", method.to_uppercase());
            contents += &item(&entry(&section_link(&route, &route), &[], &summary(operation)));
            routes += &paragraphs(&[&format!("### {route}"), &describe(operation)]);
            operations.push(operation);
        }
    }

    let errors: String = entries(&document["components"]["responses"])
        .map(|(name, response)| item(&entry(name, &[], &description(response))))
        .collect();
    paragraphs(&[
        &description(&document["info"]),
        "## Routes",
        &contents,
        &routes,
        "## Errors",
        &format!("An error's body is a {}.", section_link("Problem", "Problem")),
        &errors,
        "## Types",
        &keys::sections_of_types(document, &operations, "###"),
    ])
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn summary(operation: &Value) -> String {
    escape(operation["summary"].as_str().unwrap_or_default())
}

fn describe(operation: &Value) -> String {
    let mut list = String::new();
    for parameter in elements(&operation["parameters"]) {
        let text = |key: &str| parameter[key].as_str().unwrap_or_default();
        let name = format!("**`{}`** in the {}", text("name"), text("in"));
        let is_required = parameter["required"] == true;
        list += &keys::key(&name, &parameter["schema"], &description(parameter), is_required);
    }
    if let Some(body) = operation.get("requestBody") {
        list += &message("Body", body);
    }

    let mut errors = Vec::new();
    for (status, response) in entries(&operation["responses"]) {
        match response["$ref"].as_str().and_then(|pointer| pointer.rsplit_once('/')) {
            Some((_, name)) => errors.push(format!("{status} {name}")),
            None => list += &message(&format!("Response {status}"), response),
        }
    }
    if !errors.is_empty() {
        list += &item(&entry(&section_link("Errors", "Errors"), &[], &errors.join(", ")));
    }

    paragraphs(&[&summary(operation), &description(operation), &list])
}

/// Describes the body and the headers of a request or a response.
fn message(name: &str, message: &Value) -> String {
    let mut forms = Vec::new();
    let mut details = String::new();
    for (media_type, content) in entries(&message["content"]) {
        let form = keys::form(&content["schema"]);
        forms.push(match media_type.as_str() {
            "application/json" => form,
            _ => format!("{form} as `{media_type}`"),
        });
        details += &keys::details(&content["schema"]);
    }
    for (name, header) in entries(&message["headers"]) {
        details += &item(&entry(&format!("header `{name}`"), &[], &description(header)));
    }
    item(&format!("{}\n{details}", entry(name, &forms, &description(message))))
}
