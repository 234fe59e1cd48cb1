//! The engine: a state machine that decides which task runs where and when.
//!
//! ```text
//!  requests · sessions · membership · time ─▶ Engine::handle ─▶ Effect::Save ────▶ one transaction
//!                                                            ├▶ every other effect, after the transaction
//!                                                            └▶ EngineEvent ─────▶ the fleet
//! ```
//!
//! `tests/states/` has a test case for each rule.

mod agents;
mod api;
mod clones;
mod events;
mod hosts;
mod inside;
mod items;
mod jobs;
mod load;
mod secrets;
mod sessions;
mod submit;
mod tasks;
mod timers;

pub use api::{
    Answer, Effect, EngineChange, Enrolment, Former, Input, OPEN_TASKS_MAX, Plan, Problem, Refusal, Request, Saved,
    SavedJob, Submission,
};
pub use events::EngineEvent;

pub(crate) use submit::{StageHosts, list_hosts};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::time::Duration;

use crate::model::action::Action;
use crate::model::configuration::Deliveries;
use crate::model::event::Event;
use crate::model::host;
use crate::model::job::{self, JobId, Task};
use crate::model::secret::Secret;
use crate::model::time::Now;
use crate::session::{TaskResult, ToHost};
use timers::{Timer, Timers};

/// The state machine that runs jobs on hosts.
///
/// # How to drive it
/// 1. Call [`handle`](Self::handle) with every input that waits.
/// 2. Take all events with [`poll_event`](Self::poll_event), and all effects with [`poll_effect`](Self::poll_effect).
/// 3. Write every [`Effect::Save`] in one transaction, in their order.
/// 4. Only then carry out the other effects, in their order.
/// 5. Wait for an input, or for the time that [`poll_timeout`](Self::poll_timeout) returns.
///
/// If the transaction fails, discard the engine, close all sessions, refuse the pending requests, and
/// [`load`](Self::load) the engine again. Nothing was sent, so nothing is lost.
///
/// # What it keeps
/// The engine keeps all hosts and the open jobs in memory. An input about an ended job brings that job's rows from the
/// database with it.
#[derive(Debug, Default)]
pub struct Engine {
    hosts: BTreeMap<String, HostEntry>,
    /// The open jobs, and the ended jobs that are still in memory.
    jobs: BTreeMap<JobId, JobEntry>,
    /// Ended jobs that stay in memory because their end may not be in the database yet.
    ended_jobs: Vec<JobId>,
    /// The open exclusive jobs of each host. An exclusive job waits for the earlier ones with which it shares a host.
    exclusive_queues: BTreeMap<String, BTreeSet<JobId>>,
    /// The open jobs that [follow](job::Job::follows) others.
    following_jobs: BTreeSet<JobId>,
    /// The jobs that run an item of a batch. They record no events.
    item_jobs: BTreeSet<JobId>,
    /// The jobs that the current input has affected, and that have yet to be advanced.
    jobs_to_advance: BTreeSet<JobId>,
    /// The named secrets to which jobs may refer, by name.
    secrets: BTreeMap<String, Secret>,
    open_tasks: usize,
    last_job: JobId,
    /// The number of the last job in the database at the time of loading, if all later jobs are known to be new.
    ///
    /// If the database turns out to be an old backup, an earlier server can have run only the jobs up to this one.
    last_loaded_job: Option<JobId>,
    last_event: u64,
    timers: Timers,
    effects: VecDeque<Effect>,
    events: VecDeque<EngineEvent>,
}

/// A host's database row, and its state in memory.
#[derive(Debug)]
struct HostEntry {
    row: host::Host,
    session: Option<HostSession>,
    /// The steady time at which the last session ended, or at which the engine was loaded.
    disconnected_at: Duration,
    /// True if gossip membership considers the host dead.
    is_dead: bool,
    /// The tasks whose turn has come, and that wait for a session.
    due_tasks: BTreeSet<TaskPlace>,
    /// Running tasks by the number of their order.
    running: BTreeMap<u64, TaskPlace>,
    key_uses: clones::KeyUses,
}

/// The state that lasts for one connection of a host's agent.
#[derive(Debug, Default)]
struct HostSession {
    /// The full lengths of the logs that are still incomplete although their order has ended, by order number.
    incomplete_logs: BTreeMap<u64, u64>,
    /// The results of batch items that are held back until the rest of their log arrives, by order number.
    held_results: BTreeMap<u64, TaskResult>,
}

/// A job's database row, and its progress in memory.
#[derive(Debug)]
struct JobEntry {
    row: job::Job,
    stages: Vec<StageEntry>,
    /// Index of the stage that runs, or runs next.
    current_stage: usize,
    /// True if no further task of this job may start.
    is_stopped: bool,
    /// The reason for which the fleet, the layer above the engine, has halted the job.
    halt_reason: Option<String>,
    /// True if a failure stops only its own host.
    keep_going: bool,
    /// The hosts that failed in an earlier stage, with the number of that stage. It is used with `keep_going`.
    dropped_hosts: BTreeMap<String, u32>,
    /// What each host gets for the job's first step. It is not saved, so a restart of the server fails the tasks that
    /// have not reached their hosts. No host has changed by then.
    deliveries: Deliveries,
    /// The hosts that install after canaries have tried their changes. After a restart, they are as careful as those.
    followers: BTreeSet<String>,
}

impl JobEntry {
    fn has_reboots(&self) -> bool {
        self.stages
            .iter()
            .any(|stage| matches!(stage.row.action, Action::Reboot(_)))
    }
}

#[derive(Debug)]
struct StageEntry {
    row: job::Stage,
    /// The tasks, sorted by host name.
    tasks: Vec<Task>,
    /// Tasks before this index have had their turn.
    next_task: usize,
    /// Number of tasks that are open.
    open: usize,
    /// Number of tasks that are due or running.
    active: usize,
    /// Number of tasks that ended without success.
    failed: usize,
    /// Number of the failed tasks that were cancelled before their turn.
    skipped: usize,
}

/// The position of a task: its job, the index of its stage, and its index within the stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TaskPlace {
    job: JobId,
    stage: usize,
    task: usize,
}

impl Engine {
    /// Processes an input that happened at `now`.
    pub fn handle(&mut self, now: Now, input: Input) {
        self.forget_saved_jobs();

        // `saved` is the length of an order's log that is safe on disk, and `former` is the order's stored task.
        match input {
            Input::Request { id, request } => self.on_request(now, id, request),
            Input::Closed { host } => self.on_closed(now, &host),
            Input::Log { host, order, saved } => self.on_log(now, &host, order, saved),
            // The guard has stored the result, which is processed when its log is complete.
            Input::Result { host, result, saved, .. } if self.hold_result(&host, &result, saved) => {}
            Input::Result { host, result, saved, former } => self.on_result(now, &host, &result, saved, former),
            // Facts are what a host reports about itself, such as its operating system.
            Input::Facts { host, json } => self.on_facts(now, &host, json),
            Input::Membership { host, is_alive } => self.on_membership(now, &host, is_alive),
            Input::Timeout => self.on_timeout(now),
        }

        self.advance_jobs(now);
    }

    /// Drops the ended jobs from memory once their end has been saved.
    fn forget_saved_jobs(&mut self) {
        if self.effects.is_empty() {
            // The driver has taken all effects, so it has saved all earlier changes.
            for job in std::mem::take(&mut self.ended_jobs) {
                self.jobs.remove(&job);
                self.item_jobs.remove(&job);
            }
        }
    }

    /// Returns the next effect.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<EngineEvent> {
        self.events.pop_front()
    }

    /// Returns the time on the steady clock at which to call [`handle`](Self::handle) with [`Input::Timeout`], unless
    /// another input comes first.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.timers.next_deadline()
    }

    fn on_request(&mut self, now: Now, id: u64, request: Request) {
        let answer = match request {
            Request::Submit(submission) => self.submit(now, submission),
            Request::Plan(job) => self.plan(now, job),
            Request::Cancel { who, job } => self.cancel_with_event(now, &who, job),
            Request::Retry { who, job } => self.retry(now, who, *job),
            Request::Enrol(enrolment) => self.enrol(now, enrolment),
            Request::Remove { who, host } => self.remove_host(now, &who, &host),
            Request::Label { who, host, labels } => self.replace_labels(now, &who, &host, labels),
            Request::Relabel { who, host, changes } => self.change_labels(now, &who, &host, changes),
            Request::Move { who, host, cluster } => self.move_host(now, &who, &host, cluster),
            // An agent asks to open a session.
            Request::Open { host, key_hash, hello, former } => {
                let checked = self.check_hello(now, &host, &key_hash, &hello);
                let is_open = checked.is_ok();

                // The answer is queued first, because the agent must get its `Welcome` before its orders.
                self.effects.push_back(Effect::Answer { id, answer: checked });
                if is_open {
                    self.open_session(now, &host, hello, former);
                }
                return;
            }
        };

        self.effects.push_back(Effect::Answer { id, answer });
    }

    fn on_timeout(&mut self, now: Now) {
        while let Some(timer) = self.timers.take_due(now.steady) {
            match timer {
                Timer::Task(place) => self.on_deadline(now, place),
                Timer::DeadHost(host) => self.on_host_dead(now, &host),
            }
        }
    }

    /// Advances each job that the current input has affected. The end of one job may start another.
    fn advance_jobs(&mut self, now: Now) {
        while let Some(job) = self.jobs_to_advance.pop_first() {
            self.advance_job(now, job);
        }
    }

    fn save(&mut self, change: EngineChange) {
        self.effects.push_back(Effect::Save(change));
    }

    fn emit(&mut self, event: EngineEvent) {
        self.events.push_back(event);
    }

    /// Saves a job, and emits its change.
    fn save_job(&mut self, job: job::Job) {
        self.save(EngineChange::Job(job.clone()));
        if job.state.is_open() {
            self.emit(EngineEvent::JobChanged(job));
        } else {
            self.emit(EngineEvent::JobEnded(job));
        }
    }

    /// Saves a stage, and emits its success.
    fn save_stage(&mut self, stage: job::Stage) {
        if stage.state == job::State::Successful {
            self.emit(EngineEvent::StageSucceeded { job: stage.job, stage: stage.number });
        }
        self.save(EngineChange::Stage(Box::new(stage)));
    }

    /// Saves a task, and emits its change.
    fn save_task(&mut self, task: Task) {
        self.save(EngineChange::Task(task.clone()));
        if task.state.is_open() {
            self.emit(EngineEvent::TaskChanged(task));
        } else {
            self.emit(EngineEvent::TaskEnded(task));
        }
    }

    fn save_host(&mut self, name: &str) {
        if let Some(host) = self.hosts.get(name) {
            self.effects
                .push_back(Effect::Save(EngineChange::Host(host.row.clone())));
        }
    }

    fn send(&mut self, host: &str, message: ToHost) {
        self.effects.push_back(Effect::Send { host: host.to_owned(), message });
    }

    /// Appends an event to the history, unless it concerns the job of a batch item.
    fn record_event(
        &mut self,
        now: Now,
        who: &str,
        what: &str,
        job: Option<JobId>,
        host: Option<&str>,
        detail: String,
    ) {
        if job.is_some_and(|job| self.item_jobs.contains(&job)) {
            return;
        }

        self.last_event += 1;
        self.save(EngineChange::Event(Event {
            id: self.last_event,
            at: now.wall,
            who: who.to_owned(),
            what: what.to_owned(),
            job,
            host: host.map(str::to_owned),
            detail,
        }));
    }

    fn task(&self, place: TaskPlace) -> &Task {
        &self.jobs[&place.job].stages[place.stage].tasks[place.task]
    }
}

/// Returns a refusal with a message, or with an error and its causes.
pub(crate) fn refuse(problem: Problem, detail: impl Display) -> Refusal {
    Refusal::new(problem, format!("{detail:#}"))
}
