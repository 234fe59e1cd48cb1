//! Leaves out the values of a saved job that may be secret, and puts them back when an edited job returns.
//!
//! A value that is left out becomes the *marker* `{"withheld": true}`. In a stage, a marker also has an `id`, which is
//! a fingerprint of its value. So it finds that value again however the stages have moved, and never finds another.

use serde_json::{Value, json};

use super::placeholders::{self, Piece};
use super::{JobTemplate, TemplateError, Values};

/// Returns a short text that identifies a value, and that does not allow to guess it.
pub type Fingerprint<'a> = &'a dyn Fn(&Value) -> String;

/// The values to leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Withhold {
    /// Those of `secret_env`, and those of secret parameters.
    Secrets,
    /// Also all that no view of a job shows: the values of `env`, standard input, and the content of files.
    Hidden,
}

impl Withhold {
    fn covers_value(self, template: &JobTemplate, name: &str) -> bool {
        template.is_secret(name) || (self == Self::Hidden && template.is_hidden(name))
    }

    fn covers_default(self, template: &JobTemplate, name: &str) -> bool {
        template.is_secret(name) || (self == Self::Hidden && template.hides_default(name))
    }

    /// Returns whether the string at `path`, which begins at a stage or at a job of the short form, is left out.
    fn covers_path(self, path: &[&str]) -> bool {
        match path {
            ["exec", "secret_env", _] => true,
            ["exec", "env", _] | ["exec", "stdin" | "stdin_base64"] | ["file", "content"] => self == Self::Hidden,
            _ => false,
        }
    }
}

/// Replaces values of a job by markers. `template` is the parsed job, if it has parameters.
pub fn withhold(job: &mut Value, template: Option<&JobTemplate>, scope: Withhold, fingerprint: Fingerprint<'_>) {
    for path in paths_where(job, &|value| !value.is_object() && !value.is_array()) {
        let keys: Vec<&str> = path.iter().map(String::as_str).collect();
        let Some(value) = job.pointer_mut(&pointer(&keys)) else {
            continue;
        };

        let is_covered = match keys[..] {
            ["parameters", name] | ["parameters", name, "default"] => {
                template.is_some_and(|template| scope.covers_default(template, name))
            }
            ["stage", _, ref rest @ ..] | ref rest => {
                let is_only_placeholders = template.is_some() && value.as_str().is_some_and(has_no_literal);
                scope.covers_path(rest) && !is_only_placeholders
            }
        };
        if is_covered {
            *value = marker((keys[0] == "stage").then(|| fingerprint(value)));
        }
    }
}

/// Returns the saved values of parameters, with markers for those that are left out.
#[must_use]
pub fn withhold_values(template: &JobTemplate, values: &Values, scope: Withhold) -> Value {
    let shown = |(name, value): (&String, &String)| {
        let is_covered = scope.covers_value(template, name);
        (name.clone(), if is_covered { marker(None) } else { json!(value) })
    };
    Value::Object(values.iter().map(shown).collect())
}

/// Returns the paths of all markers in a job.
#[must_use]
pub fn markers(job: &Value) -> Vec<Vec<String>> {
    paths_where(job, &is_marker)
}

/// Refuses a job that has a marker, where there is no saved job that could have its value.
///
/// # Errors
/// The job has one.
pub fn refuse_markers(job: &Value) -> Result<(), TemplateError> {
    match markers(job).first() {
        Some(path) => Err(marker_error(path, "no saved job is being edited: write the value")),
        None => Ok(()),
    }
}

fn marker_error(path: &[String], reason: &str) -> TemplateError {
    let keys = if path[0] == "stage" { &path[2..] } else { path };
    TemplateError {
        path: path.to_vec(),
        parameter: None,
        message: format!("`{}` is withheld, but {reason}", keys.join(".")),
    }
}

/// Replaces each marker in `job` by the value that the job `saved` has in the same place.
///
/// # Errors
/// The saved job has no value there.
pub fn restore(job: &mut Value, saved: &Value, fingerprint: Fingerprint<'_>) -> Result<(), TemplateError> {
    let has_parameters = |job: &Value| job.get("parameters").is_some();
    let needs_escape = has_parameters(job) && !has_parameters(saved);
    let needs_unescape = !has_parameters(job) && has_parameters(saved);

    for path in markers(job) {
        let keys: Vec<&str> = path.iter().map(String::as_str).collect();
        let Some(target) = job.pointer_mut(&pointer(&keys)) else {
            continue;
        };
        let error = |reason: &str| marker_error(&path, reason);

        let value = saved_value(saved, &keys, target, fingerprint).ok_or_else(|| {
            error("the saved job does not have that value there: export it again, or write the value")
        })?;
        *target = match value.as_str() {
            Some(text) if needs_escape => placeholders::escape(text).into(),
            Some(text) if needs_unescape => literal(text)
                .ok_or_else(|| error("it needs the parameters: write the value"))?
                .into(),
            _ => value.clone(),
        };
    }
    Ok(())
}

/// Returns the value of the saved job for the marker at `path`. Only a value that can have been withheld is returned,
/// and only for the same key, so that a marker does not copy a secret into a command.
fn saved_value<'a>(saved: &'a Value, path: &[&str], marker: &Value, fingerprint: Fingerprint<'_>) -> Option<&'a Value> {
    let value = match path {
        ["parameters", name] | ["parameters", name, "default"] => {
            let declaration = saved.get("parameters")?.get(name)?;
            declaration.get("default").unwrap_or(declaration)
        }
        ["stage", index, rest @ ..] if Withhold::Hidden.covers_path(rest) => {
            let stages = saved.get("stage")?.as_array()?;
            let value_in = |stage: &'a Value| stage.pointer(&pointer(rest));
            match marker.get("id") {
                Some(id) => stages
                    .iter()
                    .filter_map(value_in)
                    .find(|value| *id == fingerprint(value))?,
                None => value_in(stages.get(index.parse::<usize>().ok()?)?)?,
            }
        }
        path if Withhold::Hidden.covers_path(path) => saved.pointer(&pointer(path))?,
        _ => return None,
    };
    Some(value).filter(|value| !value.is_object())
}

fn marker(id: Option<String>) -> Value {
    match id {
        Some(id) => json!({ "withheld": true, "id": id }),
        None => json!({ "withheld": true }),
    }
}

/// Returns whether a value is a marker. A table of variables or parameters may itself have the key `withheld`, but a
/// variable's value is never a boolean, and the caller does not ask about the table of parameters.
#[must_use]
pub fn is_marker(value: &Value) -> bool {
    value.get("withheld") == Some(&Value::Bool(true))
}

fn has_no_literal(text: &str) -> bool {
    placeholders::split(text)
        .iter()
        .all(|piece| matches!(piece, Piece::Placeholder(_)))
}

/// Returns the text that a string of a job with parameters stands for, or `None` if it has a placeholder.
fn literal(text: &str) -> Option<String> {
    let literal = |piece| match piece {
        Piece::Literal(literal) => Some(literal),
        Piece::Placeholder(_) => None,
    };
    placeholders::split(text).into_iter().map(literal).collect()
}

/// Returns the JSON pointer (RFC 6901) for a path of keys and indexes.
pub fn pointer(path: &[impl AsRef<str>]) -> String {
    let segment = |key: &str| format!("/{}", key.replace('~', "~0").replace('/', "~1"));
    path.iter().map(|key| segment(key.as_ref())).collect()
}

/// Returns the paths of the outermost values that fit, among those at least two levels below the job.
fn paths_where(job: &Value, fits: &dyn Fn(&Value) -> bool) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    let mut pending = vec![(Vec::new(), job)];

    while let Some((path, value)) = pending.pop() {
        let child_path = |key: String| [&path[..], &[key]].concat();
        match value {
            _ if path.len() >= 2 && fits(value) => found.push(path),
            Value::Object(table) => {
                pending.extend(table.iter().rev().map(|(key, child)| (child_path(key.clone()), child)));
            }
            Value::Array(list) => {
                let children = list.iter().enumerate().rev();
                pending.extend(children.map(|(index, child)| (child_path(index.to_string()), child)));
            }
            _ => {}
        }
    }
    found
}
