//! The events in the server's history, which record what happened and who caused it.

use serde::{Deserialize, Serialize};

use super::job::JobId;
use super::time::Time;

/// One line of history: one row of the table `event`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The event's number. Later events have higher numbers.
    pub id: u64,
    /// Time.
    pub at: Time,
    /// The account or host that caused the event, or `server`, or `membership` for the gossip protocol.
    pub who: String,
    /// Kind.
    pub what: What,
    /// Job to which it belongs.
    pub job: Option<JobId>,
    /// Host to which it belongs.
    pub host: Option<String>,
    /// Explanation for people. May be empty.
    pub detail: String,
}

/// Kind of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum What {
    /// A job was submitted.
    #[serde(rename = "job.submitted")]
    JobSubmitted,
    /// A job started.
    #[serde(rename = "job.started")]
    JobStarted,
    /// Somebody cancelled a job.
    #[serde(rename = "job.cancelled")]
    JobCancelled,
    /// A job ended.
    #[serde(rename = "job.ended")]
    JobEnded,
    /// A task started.
    #[serde(rename = "task.started")]
    TaskStarted,
    /// A task ended.
    #[serde(rename = "task.ended")]
    TaskEnded,
    /// A host reported the end of a task on which the server had already given up.
    #[serde(rename = "task.late")]
    TaskLate,
    /// A host has orders, which are numbered messages to run tasks, that the server's database does not know.
    #[serde(rename = "order.unknown")]
    OrderUnknown,
    /// A host was enrolled.
    #[serde(rename = "host.enrolled")]
    HostEnrolled,
    /// A host was removed.
    #[serde(rename = "host.removed")]
    HostRemoved,
    /// The labels of a host changed.
    #[serde(rename = "host.labelled")]
    HostLabelled,
    /// The agent of a host opened a session.
    #[serde(rename = "host.connected")]
    HostConnected,
    /// The session of a host ended.
    #[serde(rename = "host.disconnected")]
    HostDisconnected,
    /// The gossip protocol reports that a host is alive.
    #[serde(rename = "host.alive")]
    HostAlive,
    /// The gossip protocol reports that a host is dead.
    #[serde(rename = "host.dead")]
    HostDead,
    /// An account was added.
    #[serde(rename = "account.added")]
    AccountAdded,
    /// An account got a password or roles.
    #[serde(rename = "account.changed")]
    AccountChanged,
    /// An account was removed.
    #[serde(rename = "account.removed")]
    AccountRemoved,
    /// Somebody created a token for a program or for new hosts.
    #[serde(rename = "token.added")]
    TokenAdded,
    /// Somebody removed a token.
    #[serde(rename = "token.removed")]
    TokenRemoved,
}
