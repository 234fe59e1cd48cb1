//! An agent's reports about the members of services on its host. They travel to the server as part of the host's facts.

use serde::{Deserialize, Serialize};

use crate::model::host::Host;
use crate::model::text;
#[cfg(feature = "schema")]
use crate::schema::plain_enum;

/// The largest number of members on one host. There is a limit because their reports must fit into the host's facts.
pub const MEMBERS_PER_HOST_MAX: usize = 32;

/// The largest length of a report's `detail`, in bytes.
pub(super) const DETAIL_BYTES_MAX: usize = 200;

/// State of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The member is running, and at least one of its last two checks passed.
    Healthy,
    /// The member has exited, or its last two checks failed.
    Unhealthy,
    /// The member's initialisation did not finish, or its record is unreadable.
    Inconsistent,
    /// The member was stopped, or has never started.
    Stopped,
    /// The member has not yet passed a check since it started, or its host is not connected.
    #[serde(other)]
    Unknown,
}

impl State {
    /// Returns the name of the state in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
            Self::Inconsistent => "inconsistent",
            Self::Stopped => "stopped",
            Self::Unknown => "unknown",
        }
    }
}

/// The state of a member, as its host sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Name of the service.
    pub service: String,
    /// The role in which the member joined, which names its folder.
    pub role: String,
    /// The role with which the member runs, or last ran. Agents of release 0.1.4 do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub present_role: Option<String>,
    /// The member's state.
    pub state: State,
    /// The first line of a check that passed, or the cause of another state.
    pub detail: String,
    /// The settings version with which the member was started.
    pub settings_version: Option<u32>,
    /// A hash of the files and software with which the member was started. It is empty if the member has never started.
    pub fingerprint: String,
}

/// The keys of a host's facts that concern services.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// A report for each member on the host.
    pub services: Vec<Report>,
}

impl Report {
    /// Returns a report that has no settings version and no fingerprint.
    #[must_use]
    pub fn new(service: &str, role: &str, state: State, detail: &str) -> Self {
        Self {
            service: service.to_owned(),
            role: role.to_owned(),
            present_role: None,
            state,
            detail: text::clean(detail, DETAIL_BYTES_MAX),
            settings_version: None,
            fingerprint: String::new(),
        }
    }

    /// Returns what the server knows about a member from its host's facts. `host` is `None` if the member's host is no
    /// longer in the service's cluster.
    #[must_use]
    pub fn of(host: Option<&Host>, is_connected: bool, service: &str, role: &str) -> Self {
        let unknown = |detail| Self::new(service, role, State::Unknown, detail);
        let Some(host) = host else {
            return unknown("the host was removed");
        };

        let found = Facts::of(host)
            .services
            .into_iter()
            .find(|report| report.service == service && report.role == role);
        match found {
            Some(report) if is_connected => report,
            Some(report) => Self {
                state: State::Unknown,
                detail: "not connected".to_owned(),
                ..report
            },
            None if !is_connected => unknown("not connected"),
            None if host.facts.is_empty() => unknown("the agent has not reported yet"),
            None => Self::new(service, role, State::Stopped, "not installed"),
        }
    }
}

impl Facts {
    /// Parses the facts of a host, and truncates the list of reports and each detail to their size limits. Facts that
    /// cannot be parsed count as empty.
    #[must_use]
    pub(crate) fn of(host: &Host) -> Self {
        let mut facts: Self = serde_json::from_str(&host.facts).unwrap_or_default();
        facts.services.truncate(MEMBERS_PER_HOST_MAX);
        for report in &mut facts.services {
            report.detail = text::clean(&report.detail, DETAIL_BYTES_MAX);
        }
        facts
    }
}
