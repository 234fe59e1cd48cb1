//! The error that blames a field of a request.
//!
//! The checks of requests return it inside an `anyhow::Error`, because some of their errors blame no field.

use std::fmt::Display;

use anyhow::Result;

/// A mistake in one field of a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct FieldError {
    /// The field that is wrong.
    pub field: String,
    /// The problem and its remedy.
    pub message: String,
}

impl FieldError {
    /// Returns an error with exactly this message.
    pub(crate) fn new(field: &str, message: impl Display) -> Self {
        Self {
            field: field.to_owned(),
            message: format!("{message:#}"),
        }
    }

    /// Returns an error whose message is a sentence with the field as its subject, such as "`on` is missing".
    pub(crate) fn about(field: &str, predicate: impl Display) -> Self {
        Self::new(field, format_args!("`{field}` {predicate}"))
    }

    /// Returns the field that an error blames, if any.
    #[must_use]
    pub fn field_of(error: &anyhow::Error) -> Option<&str> {
        error.downcast_ref::<Self>().map(|error| error.field.as_str())
    }
}

/// Attributes the error of a general check to a field.
pub(crate) trait Blame<T> {
    /// Turns the error into a [`FieldError`] with the same message.
    fn blame(self, field: &str) -> Result<T>;
}

impl<T> Blame<T> for Result<T> {
    fn blame(self, field: &str) -> Self {
        self.map_err(|error| FieldError::new(field, error).into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::model::batch::NewBatch;
    use crate::model::update::NewUpdate;

    fn with_fields(mut request: Value, fields: &Value) -> Value {
        let request_fields = request.as_object_mut().unwrap();
        request_fields.extend(fields.as_object().unwrap().clone());
        request
    }

    #[test]
    fn the_check_of_a_batch_blames_the_wrong_field() {
        for (fields, blamed) in [
            (json!({ "items": [] }), Some("items")),
            (json!({ "items": ["a", "\0"] }), Some("items[1]")),
            (json!({ "count": 1 }), Some("count")),
            (json!({ "command": [] }), Some("command")),
            (json!({ "command": ["id", "\0"] }), Some("command")),
            (json!({ "env_file": "relative" }), Some("env_file")),
            (json!({ "options": { "cwd": "relative" } }), Some("cwd")),
            (json!({ "options": { "secrets": { "A": "no name" } } }), Some("secrets")),
            (json!({ "options": { "env": { "A": "\0" } } }), None),
            (json!({ "retries": 101 }), Some("retries")),
        ] {
            let request = with_fields(json!({ "on": "all", "command": ["id"], "items": ["a"] }), &fields);
            let batch: NewBatch = serde_json::from_value(request).unwrap();
            assert_eq!(FieldError::field_of(&batch.check().unwrap_err()), blamed, "{fields}");
        }
    }

    #[test]
    fn the_check_of_a_release_blames_the_wrong_field() {
        for (fields, blamed) in [
            (json!({ "name": "-web" }), "name"),
            (json!({ "check": "\0" }), "check"),
            (json!({ "keep_top": true }), "keep_top"),
            (json!({ "every": "0s" }), "every"),
            (json!({ "kind": "archive" }), "artifact"),
            (json!({ "prune": true }), "prune"),
        ] {
            let request = json!({ "on": "all", "name": "web", "version": "1", "kind": "apt" });
            let update: NewUpdate = serde_json::from_value(with_fields(request, &fields)).unwrap();
            let error = update.release.check().unwrap_err();
            assert_eq!(FieldError::field_of(&error), Some(blamed), "{fields}");
        }
    }
}
