//! The events in the server's history, which record what happened and who caused it.

use serde::{Deserialize, Serialize};

use super::job::JobId;
use super::time::Time;

/// One line of the history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Event {
    /// The event's number. Later events have higher numbers.
    pub id: u64,
    /// Time.
    pub at: Time,
    /// The account or host that caused the event, or `server`, or `membership` for the gossip protocol.
    pub who: String,
    /// The kind, such as `job.ended` or `update.started`.
    #[cfg_attr(feature = "schema", schemars(example = &"job.ended"))]
    pub what: String,
    /// Job or update to which it belongs.
    pub job: Option<JobId>,
    /// Host to which it belongs.
    pub host: Option<String>,
    /// Explanation for people. May be empty.
    pub detail: String,
}

/// The beginning of the detail of an event that moves a host.
const MOVED_FROM: &str = "moved from the cluster ";

impl Event {
    /// Returns the detail of the event that moves a host from one cluster to another.
    pub(crate) fn describe_move(from: &str, to: &str) -> String {
        format!("{MOVED_FROM}{from} to {to}")
    }

    /// Returns the cluster that the host has left, if this is the event of a move.
    #[must_use]
    pub fn cluster_left(&self) -> Option<&str> {
        let clusters = self
            .detail
            .strip_prefix(MOVED_FROM)
            .filter(|_| self.what == HOST_LABELLED)?;
        clusters.split(' ').next()
    }
}

/// A job was submitted.
pub(crate) const JOB_SUBMITTED: &str = "job.submitted";
/// A job started.
pub(crate) const JOB_STARTED: &str = "job.started";
/// Somebody cancelled a job.
pub(crate) const JOB_CANCELLED: &str = "job.cancelled";
/// A job ended.
pub const JOB_ENDED: &str = "job.ended";
/// A thing that a configuration manages has changed.
pub const COMPONENT_DRIFTED: &str = "component.drifted";
/// A task started.
pub(crate) const TASK_STARTED: &str = "task.started";
/// A task ended.
pub(crate) const TASK_ENDED: &str = "task.ended";
/// A host reported the end of a task on which the server had already given up.
pub const TASK_LATE: &str = "task.late";
/// A host has orders that the server's database does not know.
pub const ORDER_UNKNOWN: &str = "order.unknown";
/// A host was enrolled.
pub const HOST_ENROLLED: &str = "host.enrolled";
/// A host was removed.
pub const HOST_REMOVED: &str = "host.removed";
/// Two machines have used the key of a host.
pub(crate) const HOST_CLONED: &str = "host.cloned";
/// The labels of a host changed, or its cluster.
pub const HOST_LABELLED: &str = "host.labelled";
/// The agent of a host opened a session.
pub const HOST_CONNECTED: &str = "host.connected";
/// The session of a host ended.
pub const HOST_DISCONNECTED: &str = "host.disconnected";
/// The gossip protocol reports that a host is alive.
pub(crate) const HOST_ALIVE: &str = "host.alive";
/// The gossip protocol reports that a host is dead.
pub(crate) const HOST_DEAD: &str = "host.dead";
/// An account was added.
pub const ACCOUNT_ADDED: &str = "account.added";
/// An account got a password or roles.
pub const ACCOUNT_CHANGED: &str = "account.changed";
/// An account was removed.
pub const ACCOUNT_REMOVED: &str = "account.removed";
/// Somebody created a token for a program or for new hosts.
pub const TOKEN_ADDED: &str = "token.added";
/// Somebody removed a token.
pub const TOKEN_REMOVED: &str = "token.removed";
