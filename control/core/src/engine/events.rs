//! The events by which the engine tells the fleet about its jobs and hosts.

use crate::model::job::{Job, JobId, Task};

/// Something that has happened in the engine. It is not saved, unlike [an entry of the history](crate::model::event).
///
/// A job or task is a copy from the moment of the event, and the engine may be further by now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EngineEvent {
    /// A job was created.
    JobSubmitted {
        /// The job.
        job: JobId,
        /// True if one of its stages has the action `reboot`.
        has_reboots: bool,
    },
    /// An open job has started, was cancelled, or waits for another reason.
    JobChanged(Job),
    /// A job has ended.
    JobEnded(Job),
    /// A stage has succeeded.
    StageSucceeded {
        /// Its job.
        job: JobId,
        /// Its number.
        stage: u32,
    },
    /// An open task waits for its host, has started, or was told to stop.
    TaskChanged(Task),
    /// A task has ended. The event is repeated if the host's report arrives after the end.
    TaskEnded(Task),
    /// A machine was enrolled as this host.
    HostEnrolled(String),
    /// This host has opened a session.
    HostConnected(String),
    /// The session of this host has ended.
    HostDisconnected(String),
    /// The labels or the cluster of this host were set.
    HostLabelled(String),
    /// The engine has forgotten this host. `HostRemoved` follows, or `HostEnrolled` if another machine replaces it.
    HostDropped(String),
    /// A user has removed this host.
    HostRemoved(String),
}
