//! Jobs, stages and tasks, as users request them and as the server stores them.
//!
//! A job is a list of stages that run in order. A stage is one action on some hosts, and a task is that action on one
//! host. A task is *due* when its turn has come and it only waits for its host.

use std::time::Duration;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use super::action::Action;
use super::options::HostOptions;
use super::select::Select;
use super::spec::{JobFields, Parallel, StageFields};
use super::text;
use super::time::Time;
#[cfg(feature = "schema")]
use crate::schema::{DurationText, Object, plain_enum};

/// Number of a job.
pub type JobId = u64;

/// The maximum length of a stage's name, in bytes.
const STAGE_NAME_BYTES_MAX: usize = 256;

/// State of a job, stage or task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "UPPERCASE")]
pub enum State {
    /// It has not started.
    Pending,
    /// It has started.
    Running,
    /// It succeeded.
    Successful,
    /// It failed, or its outcome is unknown.
    Failed,
    /// It was cancelled, or an earlier failure kept it from starting.
    Canceled,
}

impl State {
    /// Returns whether the state may still change.
    #[must_use]
    pub fn is_open(self) -> bool {
        matches!(self, Self::Pending | Self::Running)
    }

    /// Returns the name of the state in the API and in the database.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Running => "RUNNING",
            Self::Successful => "SUCCESSFUL",
            Self::Failed => "FAILED",
            Self::Canceled => "CANCELED",
        }
    }
}

/// A job that a user asks for: the body of a request, or the content of a job file.
///
/// A [`Command`](super::command::Command) also deserialises to this type. The module [`spec`](super::spec) has its
/// keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(with = "JobFields", description = "A job with its stages.")
)]
#[serde(try_from = "JobFields")]
pub struct NewJob {
    /// Name for people. May be empty.
    pub name: String,
    /// An explanation for those who run the job as a saved one. May be empty.
    pub description: String,
    /// True if the job waits for earlier exclusive jobs with which it shares a host. Without a value, its actions
    /// decide.
    pub exclusive: Option<bool>,
    /// True if a failure stops only its own host: that host skips the later stages, and the job fails at its end.
    pub keep_going: bool,
    /// Stages in order. Each one starts when the one before has succeeded.
    pub stage: Vec<NewStage>,
}

/// One action on some hosts, as a user writes it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(
        with = "StageFields",
        description = "One action on some hosts. It needs one of `exec`, `file`, `get` and `reboot`."
    )
)]
#[serde(try_from = "StageFields")]
pub struct NewStage {
    /// Name for people.
    pub name: Option<String>,
    /// The hosts.
    pub on: Select,
    /// The limit on the tasks that may be due or running at once.
    pub parallel: Parallel,
    /// The number of tasks that may fail without failing the stage.
    pub tolerate: u32,
    /// The time for which a due task waits for its host. Without a value, the task waits for `WAIT`, or
    /// not at all if the gossip protocol reports the host as dead.
    pub wait: Option<Duration>,
    /// The time that the action may take. It defaults to `TIMEOUT`, or to `REBOOT` for
    /// a reboot.
    pub timeout: Duration,
    /// The action.
    pub action: Action,
    /// The options of the action.
    pub options: HostOptions,
}

impl NewStage {
    /// The default time for which a due task waits for its host.
    pub(crate) const WAIT: Duration = Duration::from_secs(30);
    /// The default time that an action may take.
    pub(crate) const TIMEOUT: Duration = Duration::from_secs(3600);
    /// The default time that a machine may take to restart.
    pub(crate) const REBOOT: Duration = Duration::from_secs(600);

    /// Returns a stage with the default limits.
    #[must_use]
    pub fn new(on: Select, action: Action) -> Self {
        let timeout = if matches!(action, Action::Reboot(_)) {
            Self::REBOOT
        } else {
            Self::TIMEOUT
        };
        Self {
            name: None,
            on,
            parallel: Parallel::default(),
            tolerate: 0,
            wait: None,
            timeout,
            action,
            options: HostOptions::default(),
        }
    }

    /// Checks a stage that somebody sent, except for its choice of hosts.
    pub(crate) fn check(&self) -> Result<()> {
        self.action.check()?;
        if let Some(name) = &self.name {
            text::check("`name`", name, STAGE_NAME_BYTES_MAX)?;
        }
        self.options.check(&self.action)?;
        if self.timeout.is_zero() {
            bail!("`timeout` is 0: leave it out, or give the action some time");
        }
        Ok(())
    }

    /// Returns the pending stage for this number of hosts. It belongs to no job yet.
    #[must_use]
    pub fn into_stage(self, host_count: usize) -> Stage {
        let Self {
            name,
            on: _,
            parallel,
            tolerate,
            wait,
            timeout,
            action,
            options,
        } = self;
        let (parallel, parallel_percent) = match parallel {
            Parallel::Hosts(hosts) => (hosts, None),
            Parallel::Percent(percent) => {
                let hosts = u32::try_from(host_count * percent as usize / 100).unwrap_or(u32::MAX);
                (hosts.max(1), Some(percent))
            }
        };
        Stage {
            name,
            parallel,
            parallel_percent,
            tolerate,
            wait,
            options,
            ..Stage::new(action, timeout)
        }
    }
}

/// A job: one row of the table `job`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Job {
    /// The job's number. Later jobs have higher numbers.
    pub id: JobId,
    /// Name for people. May be empty.
    pub name: String,
    /// State.
    pub state: State,
    /// The reason why the job cannot start yet, or why it failed.
    pub reason: Option<String>,
    /// Account that submitted it.
    pub author: String,
    /// The idempotency key of the request. Requests with the same author and key get the same job.
    pub request_key: Option<String>,
    /// Hash of the request with this key.
    #[serde(skip)]
    pub request_hash: Option<String>,
    /// True if the job waits for earlier exclusive jobs with which it shares a host.
    pub exclusive: bool,
    /// The earlier jobs that must end before this one starts.
    #[serde(skip)]
    pub follows: Vec<JobId>,
    /// The earlier job that this job retries.
    pub retry_of: Option<JobId>,
    /// Time at which it was submitted.
    pub created_at: Time,
    /// Time at which it started.
    pub started_at: Option<Time>,
    /// Time at which somebody cancelled it.
    pub cancelled_at: Option<Time>,
    /// Time at which it ended.
    pub ended_at: Option<Time>,
}

/// A stage of a job. Its JSON is for the API, and leaves out the options, which may be secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Stage {
    /// Its job.
    pub job: JobId,
    /// The stage's position in the job, from 1.
    pub number: u32,
    /// State.
    pub state: State,
    /// The action without its options, such as `{"exec":{"command":["true"]}}`.
    #[cfg_attr(feature = "schema", schemars(with = "Object"))]
    pub action: Action,
    /// The maximum number of tasks that may be due or running at once. 0 means all.
    pub parallel: u32,
    /// The number of tasks that may fail without failing the stage.
    pub tolerate: u32,
    /// Time that a due task waits for its host, if the request has given one.
    #[serde(with = "super::duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>"))]
    pub wait: Option<Duration>,
    /// Time that the action may take.
    #[serde(with = "super::duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub timeout: Duration,
    /// Name for people.
    pub name: Option<String>,
    /// The percentage of the stage's hosts from which `parallel` was computed, if the user gave one.
    #[serde(skip)]
    pub parallel_percent: Option<u32>,
    /// The options of the action.
    #[serde(skip)]
    pub options: HostOptions,
}

impl Stage {
    /// Returns a pending stage that runs on all its hosts at once, and tolerates no failure. It belongs to no job yet.
    #[must_use]
    pub fn new(action: Action, timeout: Duration) -> Self {
        Self {
            job: 0,
            number: 0,
            state: State::Pending,
            action,
            parallel: 0,
            tolerate: 0,
            wait: None,
            timeout,
            name: None,
            parallel_percent: None,
            options: HostOptions::default(),
        }
    }
}

/// The action of a stage on one host, run at most once: one row of the table `task`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Task {
    /// Its job.
    pub job: JobId,
    /// Number of its stage.
    pub stage: u32,
    /// Its host.
    pub host: String,
    /// State.
    pub state: State,
    /// Cause of its failure.
    pub reason: Option<String>,
    /// The number of the task's order. No two tasks of a host share a number.
    pub order_number: Option<u64>,
    /// Exit code of the command.
    pub exit_code: Option<i32>,
    /// Length of its log.
    pub log_bytes: u64,
    /// Time until which the task waits for its host. It is set when the task becomes due.
    pub start_by: Option<Time>,
    /// Time at which its order was saved.
    pub started_at: Option<Time>,
    /// Time at which the server gives up on the task.
    pub deadline: Option<Time>,
    /// Time at which it ended.
    pub ended_at: Option<Time>,
    /// Time at which the host reported the task's end. Without a report, the server gave up on the task, or the task
    /// never ran.
    pub reported_at: Option<Time>,
}
