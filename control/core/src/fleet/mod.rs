//! The fleet: a state machine that wraps the [engine], and builds updates, services and [batches] from the engine's
//! jobs. The server drives it, and does its IO.
//!
//! An update is one exclusive job: prepare on all hosts, install on the canaries, install on the rest, and verify on
//! all hosts. The fleet follows the job by the engine's events. If the job fails, each host that was told to install
//! *owes* a restore of its old version, and gets restore jobs until one succeeds or too many have failed.
//! A task runs at most once, but an owed restore outlasts the task that attempted it.
//!
//! `tests/updates/` has a test case for each rule.

mod api;
pub mod batches;
mod components;
mod configurations;
mod driving;
mod job_reboots;
mod patches;
mod reboots;
mod requests;
mod restores;
mod rollback;
mod rollback_check;
pub mod rolled_back;
mod rollout;
mod services;
pub mod sync;
pub mod tested;
#[cfg(test)]
mod tests;
mod turns;

pub use api::{Comparison, FleetChange, HostComponent, Request, Start};
pub use driving::{Decisions, Input, Save, Saved};
pub use services::{Begin, ServiceChange};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::from_fn;
use std::time::Duration;

use crate::engine::{self, Effect, Engine, EngineEvent};
use crate::model::event::Event;
use crate::model::job::{self, JobId};
use crate::model::time::Now;
use batches::Wanted;
use rollout::Rollout;

/// The state machine that decides about all hosts, jobs, updates, services and batches.
///
/// # How to drive it
/// 1. Call [`handle_input`](Self::handle_input) with every input that waits.
/// 2. Call [`drain`](Self::drain). For as long as it wants items, pass them as [`Input::Items`] and call it again.
/// 3. Write its [`saves`](Decisions::saves) in one transaction.
/// 4. Only then carry out its [`effects`](Decisions::effects).
/// 5. Wait for an input. At the time that [`poll_timeout`](Self::poll_timeout) returns, pass
///    [`engine::Input::Timeout`].
///
/// If the transaction fails, discard the fleet, close all sessions, refuse the pending requests, and
/// [`resume`](Self::resume) from the database. Nothing was sent, so nothing is lost.
///
/// # What it keeps
/// The fleet keeps the rows of [`Saved`] in memory, as well as the rows of its engine.
#[derive(Debug, Default)]
pub struct Fleet {
    engine: Engine,
    /// The open updates, by the number of their job.
    rollouts: BTreeMap<JobId, Rollout>,
    /// For each open restore job, the update to which it belongs.
    restore_jobs: BTreeMap<JobId, JobId>,
    /// For each open job that reboots a host, the patch to which it belongs.
    reboot_jobs: BTreeMap<JobId, JobId>,
    /// The open jobs that have a stage with the action `reboot`.
    jobs_with_reboots: BTreeSet<JobId>,
    /// The updates that the current input has affected, and that have yet to be advanced.
    updates_to_advance: BTreeSet<JobId>,
    /// The installed components, by host and then by component name.
    components: BTreeMap<String, BTreeMap<String, HostComponent>>,
    services: services::Services,
    batches: batches::Batches,
    /// The fleet's own database changes that the driver has yet to take.
    changes: VecDeque<FleetChange>,
}

impl Fleet {
    /// Returns a fleet that continues from the saved rows. The engine must just have been loaded from the same
    /// transaction.
    #[must_use]
    pub fn resume(now: Now, engine: Engine, saved: Saved) -> Self {
        let Saved {
            updates,
            components,
            services,
            operations,
            batches,
            last_batch,
            secrets,
        } = saved;
        let mut fleet = Self { engine, ..Self::default() };
        // The jobs from here on are new, so no earlier server can have run them.
        fleet.engine.begin_new_jobs();
        fleet.jobs_with_reboots = fleet.engine.jobs_with_reboots().collect();

        for (name, secret) in secrets {
            fleet.engine.put_secret(name, Some(secret));
        }
        fleet.add_services(services, operations);
        for row in components {
            fleet
                .components
                .entry(row.host.clone())
                .or_default()
                .insert(row.component.name.clone(), row);
        }
        for update in updates {
            fleet.add_update(update);
        }
        fleet.add_batches(batches, last_batch);

        fleet.advance_all(now);
        fleet
    }

    /// Processes an input that happened at `now`.
    pub fn handle_input(&mut self, now: Now, input: impl Into<Input>) {
        match input.into() {
            Input::Engine(input) => self.on_engine_input(now, input),
            Input::Update(id, request) => self.on_update_request(now, id, request),
            Input::Service(id, begin) => self.on_service_request(now, id, *begin),
            Input::Batch(id, request) => self.on_batch_request(now, id, request),
            Input::Items(wanted, items) => self.on_items(&wanted, items),
            Input::Secret(name, secret) => self.engine.put_secret(name, secret),
        }
        self.advance_all(now);
    }

    /// Takes all database changes and effects that the fleet has decided on since the last call.
    ///
    /// # Errors
    /// Returns the batch items that the fleet first needs from the database, and takes nothing. It asks for the same
    /// items until it gets them.
    pub fn drain(&mut self) -> Result<Decisions, Wanted> {
        if let Some(wanted) = self.batches.wanted_items() {
            return Err(wanted);
        }

        let mut saves = Vec::new();
        let mut effects = Vec::new();
        while let Some(effect) = self.engine.poll_effect() {
            match effect {
                Effect::Save(change) => saves.push(Save::Engine(change)),
                effect => effects.push(effect),
            }
        }

        saves.extend(from_fn(|| self.next_change()).map(Save::Fleet));
        saves.extend(from_fn(|| self.services.next_change()).map(Save::Service));
        Ok(Decisions { saves, effects })
    }

    /// Records an event in the history, and returns the event's number.
    pub fn note(&mut self, now: Now, who: &str, what: &str, job: Option<JobId>, detail: String) -> u64 {
        let id = self.engine.allocate_event_id();
        self.changes.push_back(FleetChange::Event(Event {
            id,
            at: now.wall,
            who: who.to_owned(),
            what: what.to_owned(),
            job,
            host: None,
            detail,
        }));
        id
    }

    /// Returns the retry of a job, as long as that is open or unsaved. A driver can so save an event about a new retry
    /// in the same transaction.
    #[must_use]
    pub fn loaded_retry_of(&self, job: JobId) -> Option<JobId> {
        self.engine.loaded_retry_of(job)
    }

    /// Records an event about a host in the history, in the name of the server.
    pub fn note_host(&mut self, now: Now, what: &str, host: &str, detail: String) {
        self.record_event(now, "server", what, None, Some(host), detail);
    }

    /// Records that an account has replaced the variables of a host. Only their number is given, since viewers see it.
    pub fn note_variables(&mut self, now: Now, who: &str, host: &str, count: usize) {
        self.record_event(
            now,
            who,
            "host.variables",
            None,
            Some(host),
            format!("variables: {count}"),
        );
    }

    /// Like [`Engine::poll_timeout`], but also covers the timers of updates, services and batches.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let times = self
            .rollouts
            .values()
            .filter_map(|rollout| rollout.wake_at)
            .chain(self.services.poll_timeout());
        times
            .chain(self.batches.poll_timeout())
            .chain(self.engine.poll_timeout())
            .min()
    }

    fn on_engine_input(&mut self, now: Now, input: engine::Input) {
        match &input {
            engine::Input::Request {
                request: engine::Request::Open { host, hello, .. }, ..
            } => {
                // A host that knows an order which the database has not issued shows that the database is an old
                // backup. This counts only if the engine accepts the new session.
                let is_ahead = self
                    .engine
                    .host_row(host)
                    .is_some_and(|row| hello.last_order >= row.next_order);
                let was_absent = self.engine.absent_since(host).is_some();
                let host = host.clone();

                self.engine.handle(now, input);
                if is_ahead && was_absent && self.engine.absent_since(&host).is_none() {
                    self.fail_updates_for_old_database(now, &host);
                    self.cancel_batches_for_old_database(now, &host);
                }
            }

            engine::Input::Facts { host, .. } => {
                let host = host.clone();
                self.engine.handle(now, input);
                self.on_facts(now, &host);
                self.on_service_facts(now, &host);
                self.on_member_facts(&host);
                self.batches.on_facts(&host);
            }

            _ => {
                let mut input = input;
                if let engine::Input::Request { id, request } = &mut input
                    && let Err(refusal) = self.plan_reboots(request)
                {
                    return self.engine.queue_answer(*id, Err(refusal));
                }
                self.engine.handle(now, input);
            }
        }
    }

    fn on_update_request(&mut self, now: Now, id: u64, request: Request) {
        let update = match request {
            Request::Start(start) => self.start_update(now, *start),
            Request::Compare(comparison) => self.start_comparison(now, comparison),
            Request::Cancel { who, update } => self.cancel_update(now, &who, update),
            Request::RollBack { who, update, later } => self.roll_back_update(now, &who, *update, &later),
        };
        self.engine.queue_answer(id, update.map(engine::Answer::Job));
    }

    fn next_change(&mut self) -> Option<FleetChange> {
        self.changes
            .pop_front()
            .or_else(|| self.batches.poll_change().map(FleetChange::Batch))
    }

    /// Advances each update, service operation and batch that the current input has affected. This may cause further
    /// events in the engine, which are dispatched in turn.
    fn advance_all(&mut self, now: Now) {
        let due = self
            .rollouts
            .iter()
            .filter(|(_, rollout)| rollout.wake_at.is_some_and(|at| at <= now.steady));
        self.updates_to_advance.extend(due.map(|(&id, _)| id));

        loop {
            self.dispatch_events(now);
            if self.advance_services(now) {
                self.wake_updates();
                continue;
            }
            if let Some(id) = self.updates_to_advance.pop_first() {
                self.advance_update(now, id);
            } else if !self.give_reboot_turns(now) {
                break;
            }
        }

        self.settle_batches(now);
    }

    /// Passes each of the engine's events to services, updates and batches, once.
    fn dispatch_events(&mut self, now: Now) {
        while let Some(event) = self.engine.poll_event() {
            self.notify_services(now, &event);
            self.notify_updates(now, &event);
            self.notify_batches(now, &event);
        }
    }

    fn notify_updates(&mut self, now: Now, event: &EngineEvent) {
        use EngineEvent::{JobChanged, JobEnded, TaskChanged, TaskEnded};

        match event {
            JobChanged(job) | JobEnded(job) if self.rollouts.contains_key(&job.id) => self.on_update_job(job),
            JobEnded(job) if self.reboot_jobs.contains_key(&job.id) => self.on_reboot_ended(job.id),
            JobEnded(job) => {
                if let Some(id) = self.update_checked_by(job.id) {
                    self.on_rollback_check_ended(id, job);
                }
            }

            TaskChanged(task) | TaskEnded(task) if self.rollouts.contains_key(&task.job) => self.on_update_task(task),
            TaskEnded(task) if self.restore_jobs.contains_key(&task.job) => self.on_restore_ended(now, task),
            TaskEnded(task) if self.reboot_jobs.contains_key(&task.job) => self.on_reboot_task_ended(task),
            TaskChanged(task) | TaskEnded(task) if self.jobs_with_reboots.contains(&task.job) => self.wake_updates(),
            TaskEnded(task) if task.state == job::State::Failed => {
                if let Some(id) = self.update_checked_by(task.job) {
                    self.on_rollback_objection(id, task.reason_with_host());
                }
            }

            EngineEvent::JobSubmitted { job, has_reboots: true } => {
                self.jobs_with_reboots.insert(*job);
            }
            EngineEvent::HostConnected(host) | EngineEvent::HostDisconnected(host) => {
                self.on_session_changed(now, host);
            }
            EngineEvent::HostEnrolled(host) => self.on_host_enrolled(now, host),
            EngineEvent::HostRemoved(host) => self.on_host_removed(host),
            _ => {}
        }
    }

    /// Appends an event to the history.
    fn record_event(
        &mut self,
        now: Now,
        who: &str,
        what: &str,
        job: Option<JobId>,
        host: Option<&str>,
        detail: String,
    ) {
        let event = Event {
            id: self.engine.allocate_event_id(),
            at: now.wall,
            who: who.to_owned(),
            what: what.to_owned(),
            job,
            host: host.map(str::to_owned),
            detail,
        };
        self.changes.push_back(FleetChange::Event(event));
    }
}
