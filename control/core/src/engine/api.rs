//! The engine's interface: the inputs that its driver passes in, and the effects that the driver carries out.
//!
//! The driver is the code that does the engine's IO, such as the server.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::model::event::Event;
use crate::model::host::Host;
use crate::model::job::{Job, JobId, NewJob, Stage, Task};
use crate::session::{Hello, TaskResult, ToHost};

/// The maximum number of tasks that may be open, that is unfinished, at once.
pub const OPEN_TASKS_MAX: usize = 100_000;

/// Something that happens to the engine.
#[derive(Debug, Clone)]
pub enum Input {
    /// A request from a person, a program or an agent. [`Effect::Answer`] answers each request once.
    Request {
        /// Number that the driver chose. The answer repeats it.
        id: u64,
        /// The request.
        request: Request,
    },
    /// The session of a host has ended. The driver must pass on no further input from a session that [`Effect::Close`]
    /// has ended or that a later session has replaced.
    Closed {
        /// The host.
        host: String,
    },
    /// The driver has saved part of an order's log. The first part of each log is empty, and shows that the order has
    /// reached the host.
    Log {
        /// The host.
        host: String,
        /// Number of the order.
        order: u64,
        /// Length of the log that is safe on disk.
        saved: u64,
    },
    /// A host reports the end of an order.
    Result {
        /// The host.
        host: String,
        /// The outcome that the host reports.
        result: TaskResult,
        /// Length of the log that is safe on disk.
        saved: u64,
        /// The order's task as the database has it.
        former: Option<Former>,
    },
    /// A host reports its facts, such as its operating system and its agent's version.
    Facts {
        /// The host.
        host: String,
        /// The facts as JSON.
        json: String,
    },
    /// Gossip membership has changed its opinion of a host. A host that membership does not know counts as alive.
    Membership {
        /// The host.
        host: String,
        /// False if membership considers the host dead.
        is_alive: bool,
    },
    /// The time that [`poll_timeout`](crate::engine::Engine::poll_timeout) returned has come. Passing this input too
    /// early does no harm.
    Timeout,
}

/// Something that a person, a program or an agent asks for.
#[derive(Debug, Clone)]
pub enum Request {
    /// Starts a job. The answer is [`Answer::Job`].
    Submit(Submission),
    /// Asks what a job would do, and starts nothing. The answer is [`Answer::Plan`].
    Plan(NewJob),
    /// Cancels a job.
    Cancel {
        /// Account that asks.
        who: String,
        /// The job.
        job: JobId,
    },
    /// Starts a new job for the work that an ended job left undone: its failed stage on the hosts that did not succeed,
    /// and then its later stages. The answer is [`Answer::Job`].
    Retry {
        /// Account that asks.
        who: String,
        /// The ended job as the database has it.
        job: Box<SavedJob>,
    },
    /// Enrols a machine as a host. The driver has checked the join token.
    Enrol(Enrolment),
    /// Removes a host and ends its session. The driver remembers the host's key, and tells an agent that presents this
    /// key that it was removed.
    Remove {
        /// Account that asks.
        who: String,
        /// The host.
        host: String,
    },
    /// Replaces the labels of a host.
    Label {
        /// Account that asks.
        who: String,
        /// The host.
        host: String,
        /// The labels.
        labels: BTreeMap<String, String>,
    },
    /// Changes some labels of a host, and keeps the others.
    Relabel {
        /// Account that asks.
        who: String,
        /// The host.
        host: String,
        /// The new value of each label. `None` removes it.
        changes: BTreeMap<String, Option<String>>,
    },
    /// Puts an idle host into another cluster. It keeps its labels, its key and its session.
    Move {
        /// Account that asks.
        who: String,
        /// The host.
        host: String,
        /// Its new cluster.
        cluster: String,
    },
    /// Opens the session of an agent that the driver has identified by its key.
    ///
    /// After [`Answer::Done`] the driver sends `Welcome`, and passes on the agent's messages. If the stream is gone by
    /// then, [`Input::Closed`] follows. After a refusal the driver closes the stream.
    Open {
        /// The host.
        host: String,
        /// Hash of the agent's key. The engine checks it again, because another machine may just have taken the host's
        /// place.
        key_hash: String,
        /// The agent's first message.
        hello: Hello,
        /// The tasks of the agent's open orders, as the database has them.
        former: Vec<Former>,
    },
}

/// A request to start a job.
#[derive(Debug, Clone)]
pub struct Submission {
    /// Account that submits it.
    pub author: String,
    /// The job.
    pub job: NewJob,
    /// The request's idempotency key and the hash of its body. The same author and key mean the same job.
    pub key: Option<(String, String)>,
    /// The job that the database already has for this author and key, with the hash of its request's body.
    pub former: Option<(JobId, String)>,
    /// The earlier jobs that must end before this one starts.
    pub follows: Vec<JobId>,
}

/// A request to enrol a machine as a host.
#[derive(Debug, Clone)]
pub struct Enrolment {
    /// Name of the host.
    pub host: String,
    /// Cluster of the join token.
    pub cluster: String,
    /// Content of the machine's `/etc/machine-id`.
    pub machine: String,
    /// Hash of the agent's key.
    pub key_hash: String,
    /// The highest order number that the agent ever accepted.
    pub last_order: u64,
    /// The highest order number that the database has for this name, or 0.
    pub used_order: u64,
    /// True if the join token replaces the host that has this name.
    pub replaces: bool,
}

/// The stored task of an order that a host mentions. The driver supplies it, because the engine itself knows only open
/// jobs.
#[derive(Debug, Clone)]
pub struct Former {
    /// The task.
    pub task: Task,
    /// True if its job was cancelled.
    pub is_cancelled: bool,
}

/// Something that the driver has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Writes to the database, in the transaction before all other effects.
    Save(EngineChange),
    /// Sends a message through the session of a host.
    Send {
        /// The host.
        host: String,
        /// The message.
        message: ToHost,
    },
    /// Ends the session of a host. [`Input::Closed`] does not follow.
    Close {
        /// The host.
        host: String,
        /// Explanation for its agent.
        reason: String,
    },
    /// Answers a request.
    Answer {
        /// Number of the request.
        id: u64,
        /// The answer.
        answer: Result<Answer, Refusal>,
    },
}

/// A change of the database. Rows replace those with the same key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EngineChange {
    /// Writes a host.
    Host(Host),
    /// Deletes the host with this name.
    RemoveHost(String),
    /// Inserts a job with all its rows. The later changes concern only its progress.
    NewJob(Box<SavedJob>),
    /// Writes a job.
    Job(Job),
    /// Writes a stage.
    Stage(Box<Stage>),
    /// Writes a task.
    Task(Task),
    /// Appends an event.
    Event(Event),
}

/// Answer to a request that was granted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The number of the job.
    Job(JobId),
    /// The hosts on which a job would run, and what it would wait for. The job was not started.
    Plan(Plan),
    /// The request was carried out.
    Done,
}

/// The hosts on which a job would run, and what it would wait for, if it were submitted now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Plan {
    /// The hosts of each stage.
    pub hosts: Vec<Vec<String>>,
    /// Readable descriptions of the other jobs and the absent hosts for which the job would wait.
    pub waits_for: Vec<String>,
}

/// Refusal of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Kind of problem.
    pub problem: Problem,
    /// Explanation for people, with the remedy.
    pub detail: String,
    /// The field of the request that is wrong, if the refusal blames one.
    pub field: Option<String>,
}

impl Refusal {
    /// Returns a refusal that blames no field.
    #[must_use]
    pub fn new(problem: Problem, detail: String) -> Self {
        Self { problem, detail, field: None }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

impl std::error::Error for Refusal {}

/// Kind of problem with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// The request is wrong (HTTP 400).
    Invalid,
    /// The request names something that does not exist (404).
    Missing,
    /// The request conflicts with the current state (409).
    Conflict,
    /// The agent's saved state is a copy or an old backup. The agent cancels its orders.
    OldAgent,
    /// Too many tasks are open (429).
    Full,
}

/// The rows that a restart loads.
#[derive(Debug, Clone, Default)]
pub struct Saved {
    /// All hosts.
    pub hosts: Vec<Host>,
    /// Open jobs.
    pub jobs: Vec<SavedJob>,
    /// The highest number of a job that ever existed.
    pub last_job: JobId,
    /// The highest number of an event that ever existed.
    pub last_event: u64,
}

/// A job with all its rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedJob {
    /// The job.
    pub job: Job,
    /// True if a failure stops only its own host.
    pub keep_going: bool,
    /// Its stages.
    pub stages: Vec<Stage>,
    /// The tasks of all its stages.
    pub tasks: Vec<Task>,
}
