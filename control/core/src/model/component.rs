//! Components, the named pieces of software that updates install on hosts.
//!
//! An agent reports the version and the health of each component in its facts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::configuration::Drift;
use super::patch::Pending;
use super::report::Report;
use super::step::Ticket;
#[cfg(feature = "schema")]
use crate::schema::plain_enum;

/// The maximum number of components on a host. It is limited because the host's facts must fit into one message.
pub const COMPONENTS_MAX: usize = 100;

/// Health of a component on a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// At least one of the last two checks passed.
    Healthy,
    /// The last two checks failed.
    Unhealthy,
    /// An installation or a restore did not finish, so the version is uncertain.
    Inconsistent,
    /// The host is not connected.
    #[serde(other)]
    Unknown,
}

impl Health {
    /// Returns its name in the API and in the database.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
            Self::Inconsistent => "inconsistent",
            Self::Unknown => "unknown",
        }
    }
}

/// A component of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Component {
    /// Name.
    pub name: String,
    /// Version.
    pub version: String,
    /// Health.
    pub state: Health,
    /// Cause of a state other than healthy: one line of at most 200 bytes.
    #[serde(default)]
    pub reason: Option<String>,
    /// For a configuration: a text that changes whenever the things that the host should have do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// For a configuration: the things that have changed since it was applied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drift: Vec<Drift>,
}

impl Component {
    /// Returns a component.
    #[must_use]
    pub fn new(name: String, version: String, state: Health, reason: Option<String>) -> Self {
        Self {
            name,
            version,
            state,
            reason,
            fingerprint: None,
            drift: Vec::new(),
        }
    }
}

/// The keys of a host's facts that concern updates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// The host's components, or `None` if the agent cannot read them.
    pub components: Option<Vec<Component>>,
    /// The version that the host had before the newest update of each component, by the ticket that identifies the
    /// update. There is no entry if the host had no version.
    pub previous: BTreeMap<Ticket, String>,
    /// The tickets of those newest updates that found exactly their release already installed.
    pub unchanged: BTreeSet<Ticket>,
    /// The host's report on the update whose step ran last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<Report>,
    /// The result of the host's last search for package upgrades.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<Pending>,
}
