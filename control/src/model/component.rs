//! Components: what updates have installed on hosts, and its health.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::patch::Pending;
use super::report::Report;
use super::step::Ticket;

/// Most components of a host. Their facts must fit into one message.
pub const COMPONENTS_MAX: usize = 100;

/// Health of a component on a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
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
#[non_exhaustive]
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
}

impl Component {
    /// Returns a component.
    #[must_use]
    pub fn new(name: String, version: String, state: Health, reason: Option<String>) -> Self {
        Self { name, version, state, reason }
    }
}

/// The keys of a host's facts that concern updates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Facts {
    /// The [level](super::step::LEVEL) of steps that its agent implements.
    pub steps: u64,
    /// Its components. There is no list if the agent cannot read them.
    pub components: Option<Vec<Component>>,
    /// For the newest update of each component: the version that the host had before it, if it had one.
    pub previous: BTreeMap<Ticket, String>,
    /// Those of these updates that found exactly their release installed.
    pub unchanged: BTreeSet<Ticket>,
    /// The [level](super::release::LEVEL) of the options of updates that its agent implements.
    pub updates: u64,
    /// Its report on the update whose step ran last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<Report>,
    /// The result of its last search for patches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<Pending>,
}
