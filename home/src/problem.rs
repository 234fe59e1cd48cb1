//! The error responses of the APIs, and the HTTP status and title of each cause for which a home refuses a request.

use std::fmt::Display;

use axum::response::{IntoResponse, Response};
use hearsay_home_core::model::Error;
use serde::Serialize;

/// An error of the API: `application/problem+json` (RFC 9457).
///
/// It has the form of the agent's [`hearsay_web::Problem`]. Only a type of this crate can be made from the home's
/// [`Error`] with `?`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct Problem {
    /// The kind of error, in a few words.
    pub(crate) title: &'static str,
    /// The HTTP status.
    pub(crate) status: u16,
    /// The field, parameter or header that is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) field: Option<String>,
    /// The problem and its remedy.
    pub(crate) detail: String,
}

impl Problem {
    pub(crate) fn new(status: u16, title: &'static str, detail: impl Display) -> Self {
        Self {
            title,
            status,
            field: None,
            detail: format!("{detail:#}"),
        }
    }

    /// Names the field that is wrong.
    pub(crate) fn with_field(self, field: impl Into<String>) -> Self {
        Self { field: Some(field.into()), ..self }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let (status, title) = status_and_title(&error);
        Self {
            title,
            status,
            field: error.field().map(str::to_owned),
            detail: error.to_string(),
        }
    }
}

impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Self {
        Self::new(500, "internal error", error)
    }
}

impl From<hearsay_web::Problem> for Problem {
    fn from(hearsay_web::Problem { title, status, field, detail, .. }: hearsay_web::Problem) -> Self {
        Self { title, status, field, detail }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut problem = hearsay_web::Problem::new(self.status, self.title, self.detail);
        problem.field = self.field;
        problem.into_response()
    }
}

fn status_and_title(error: &Error) -> (u16, &'static str) {
    match error {
        Error::Invalid { .. } | Error::UnworkableRule { .. } => (400, "not valid"),
        Error::UnknownKey | Error::ExpiredKey | Error::RestoredKey => (401, "no valid key"),
        Error::NotAllowed { .. } => (403, "not allowed"),
        Error::NoDevice(_) => (404, "no such device"),
        Error::NoPoint(_) => (404, "no such point"),
        Error::NoCommand => (404, "no such command"),
        Error::NoRule => (404, "no such rule"),
        Error::NoGuard => (404, "no such guard"),
        Error::NoVirtualPoint => (404, "no such virtual point"),
        Error::NoScene => (404, "no such scene"),
        Error::NoChannel => (404, "no such channel"),
        Error::NoKey => (404, "no such key"),
        Error::NoAlarm => (409, "no alarm"),
        Error::CommandIdTaken(_) => (409, "id taken"),
        Error::KeyNameTaken => (409, "name taken"),
        // The owner's key can only be replaced by deleting its file.
        Error::OwnerKeyStays => (409, "the owner's key stays"),
        Error::DeviceIsVirtual => (409, "virtual point"),
        Error::TooManyVirtualPoints { .. } => (409, "too many virtual points"),
        Error::InUse { .. } => (409, "in use"),
        Error::Contradiction(_) => (409, "contradiction"),
        Error::TooManyGuards => (409, "too many guards"),
        Error::UnknownInquiry | Error::ModuleTooOld => (409, "older release"),
        Error::ManagedByProvider => (409, "managed by the provider"),
        Error::TooManyChannels => (409, "too many channels"),
        Error::QueueFull => (409, "queue full"),
        Error::SettingsTooLarge => (413, "settings too large"),
        Error::TooManyCommands => (429, "too many commands"),
        Error::TooManyStreams => (429, "too many streams"),
        Error::Internal(_) => (500, "internal error"),
        Error::StreamTooSlow => (503, "stream too slow"),
        Error::NoBroker => (503, "no broker"),
        // This is an error in one field of a larger request.
        Error::Nested { error, .. } => status_and_title(error),
    }
}
