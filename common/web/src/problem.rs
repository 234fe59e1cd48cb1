//! The error response of all APIs.

use std::fmt;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

/// An error of the API: `application/problem+json` (RFC 9457).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Problem {
    /// The kind of error, in a few words.
    pub title: &'static str,
    /// The HTTP status.
    pub status: u16,
    /// The field, parameter or header that is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// The problem and its remedy.
    pub detail: String,
}

impl Problem {
    /// Returns an error with an HTTP status.
    #[must_use]
    pub fn new(status: u16, title: &'static str, detail: impl fmt::Display) -> Self {
        Self {
            title,
            status,
            field: None,
            detail: detail.to_string(),
        }
    }

    /// Names the field that is wrong.
    #[must_use]
    pub fn at(mut self, field: impl Into<String>) -> Self {
        self.field = Some(field.into());
        self
    }

    /// Returns a 400 error for an invalid field.
    #[must_use]
    pub fn invalid_field(field: impl Into<String>, detail: impl fmt::Display) -> Self {
        Self::new(400, "not valid", detail).at(field)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_vec(&self).unwrap_or_default();
        let retry = (status == StatusCode::TOO_MANY_REQUESTS).then_some([(header::RETRY_AFTER, "1")]);
        (
            status,
            retry,
            [(header::CONTENT_TYPE, "application/problem+json")],
            body,
        )
            .into_response()
    }
}
