//! A command sets one point.

use serde::{Deserialize, Serialize};

use super::point::Value;

/// Lifetime of a command without `expires_at`, in milliseconds.
pub(crate) const DEFAULT_LIFETIME: i64 = 10_000;

/// Longest lifetime of a command, in milliseconds.
pub(crate) const MAX_LIFETIME: i64 = 60_000;

/// A command as the caller states it.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Order {
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) value: Value,
    pub(crate) expires_at: Option<i64>,
}

/// State of a command. Only `Sent` can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Sent,
    /// The device reported the wanted value.
    Confirmed,
    /// It may have been published, and the device may have acted.
    Unconfirmed,
    /// It was never published, because its deadline had passed.
    Expired,
    /// It was never published, for another reason.
    Refused,
}

impl State {
    pub(crate) const ALL: [Self; 5] = [Self::Sent, Self::Confirmed, Self::Unconfirmed, Self::Expired, Self::Refused];

    /// Returns the name that the API and the database use.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Confirmed => "confirmed",
            Self::Unconfirmed => "unconfirmed",
            Self::Expired => "expired",
            Self::Refused => "refused",
        }
    }
}

/// A command and its state.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Command {
    pub(crate) id: String,
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) value: Value,
    /// Time of its creation.
    pub(crate) at: i64,
    pub(crate) expires_at: i64,
    pub(crate) state: State,
    /// Name of the key, or `rule:NAME`.
    pub(crate) by: String,
    /// Explains a state other than `Sent` and `Confirmed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}
