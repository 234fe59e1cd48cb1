//! Operations: what the fleet does to a service.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::service::{Changes, Deployment};
use crate::model::duration;
use crate::model::job::JobId;
use crate::model::step::Ticket;
use crate::model::time::Time;
use crate::model::update::State;

/// Longest of the times.
const TIME_MAX: Duration = Duration::from_secs(86_400);

/// The kind of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Kind {
    /// Installs, initialises and starts a new service.
    Add,
    /// Starts the members that do not run.
    Start,
    /// Stops all members.
    Stop,
    /// Restarts all members, one at a time.
    Restart,
    /// Restarts the members whose files change with a new settings version, one at a time.
    Set,
    /// Like `Set`, with the content of an earlier version.
    Revert,
    /// Adds members.
    Grow,
    /// Stops all members, and deletes all but their storage.
    Remove,
}

impl Kind {
    /// Returns its name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Restart => "restart",
            Self::Set => "set",
            Self::Revert => "revert",
            Self::Grow => "grow",
            Self::Remove => "remove",
        }
    }
}

/// The limits within which an operation works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Manner {
    /// Time within which a member must be healthy after its start, or safe to stop.
    #[serde(with = "duration")]
    pub ready: Duration,
    /// Time for which a started member must stay healthy before the operation goes on.
    #[serde(with = "duration")]
    pub soak: Duration,
    /// Time limit for installing, and for initialising.
    #[serde(with = "duration")]
    pub timeout: Duration,
    /// True if it ignores `safe.sh` and an unfinished rollback. A start then initialises lost storage again.
    pub force: bool,
    /// True if hosts without a session are left out. Otherwise they prevent the operation.
    pub skip_absent: bool,
}

impl Default for Manner {
    fn default() -> Self {
        let [ready, soak, timeout] = [60, 10, 600].map(Duration::from_secs);
        Self { ready, soak, timeout, force: false, skip_absent: false }
    }
}

impl Manner {
    pub(super) fn check(&self) -> Result<(), String> {
        for (field, time) in [("ready", self.ready), ("soak", self.soak), ("timeout", self.timeout)] {
            if time > TIME_MAX {
                return Err(format!("`{field}` is {}, and may be 1d", duration::format(time)));
            }
        }
        if self.timeout.is_zero() { Err("`timeout` is 0: use 1s or more".to_owned()) } else { Ok(()) }
    }
}

/// An operation: one row of the table `service_operation`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Operation {
    /// Number of the operation and of its job.
    pub id: JobId,
    /// Cluster of the service.
    pub cluster: String,
    /// Name of the service.
    pub service: String,
    /// Kind.
    pub kind: Kind,
    /// State, as of an update.
    pub state: State,
    /// Cause of its failure.
    pub reason: Option<String>,
    /// Account that started it.
    pub author: String,
    /// Its name on the hosts.
    pub ticket: Ticket,
    /// Its limits.
    pub manner: Manner,
    /// The deployment that the members shall have after it.
    pub target: Deployment,
    /// The differences between the settings version before it and its own.
    pub changes: Changes,
    /// Hosts that it leaves out, because they were absent or removed.
    pub skipped: Vec<String>,
    /// The members that it may have changed and has not restored.
    pub debts: Vec<Debt>,
    /// True if its rollback cannot be expected to end soon.
    pub deferred: bool,
    /// Its latest rollback jobs, the oldest first.
    pub rollbacks: Vec<JobId>,
    /// Time at which it was accepted.
    pub created_at: Time,
    /// Time at which it ended.
    pub ended_at: Option<Time>,
}

/// A member that must be restored if its operation fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Debt {
    /// The host.
    pub host: String,
    /// The role.
    pub role: String,
    /// Number of restores that reported a failure.
    pub failures: u32,
    /// The outcome of the last attempt.
    pub reason: Option<String>,
}

impl Operation {
    /// Returns whether it has ended, or only waits for members that cannot be restored now.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        !self.state.is_open() || self.deferred
    }
}
