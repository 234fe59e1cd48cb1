//! The fleet: the [engine], and the updates, services and [batches] that run on it.
//!
//! An update is one exclusive job: prepare everywhere, install on the canaries, install on the rest, verify everywhere.
//! The fleet reads what the engine saves. If the job fails, each host that was told to install *owes* a restore, and
//! gets restore jobs until one succeeds. A task runs at most once, but a debt stays until it is paid.
//!
//! `tests/updates.rs` has a case for each rule.

mod api;
pub mod batches;
mod compat;
mod components;
mod driving;
mod patches;
mod requests;
mod restores;
mod rollback;
#[doc(hidden)]
pub mod rolled_back;
mod rollout;
mod services;
pub mod sync;
#[cfg(test)]
mod tests;

pub use api::{Change, Event, HostComponent, Request, Start};
pub use driving::{Decisions, Input, Save, Saved};
pub use services::{Begin, ServiceChange};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::from_fn;
use std::time::Duration;

use crate::engine::{self, Effect, Engine};
use crate::model::event::What;
use crate::model::job::JobId;
use crate::model::time::Now;
use batches::Wanted;
use rollout::Rollout;

/// The fleet.
///
/// # How to drive it
/// 1. Call [`handle_input`](Self::handle_input) with every input that waits.
/// 2. Call [`drain`](Self::drain). For as long as it wants items, pass them as [`Input::Items`] and call it again.
/// 3. Write its [`saves`](Decisions::saves) in one transaction.
/// 4. Only then carry out its [`effects`](Decisions::effects).
/// 5. Wait for an input. At the time that [`poll_timeout`](Self::poll_timeout) returns, pass
///    [`engine::Input::Timeout`].
///
/// If the transaction fails, throw the fleet away, end all sessions, refuse the requests that wait, and
/// [`resume`](Self::resume) from the database. Nothing was sent, so nothing is lost.
///
/// # What it keeps
/// The rows of [`Saved`], and those of its engine.
#[derive(Debug, Default)]
pub struct Fleet {
    engine: Engine,
    /// Number of the engine's waiting effects that the fleet has read.
    seen: usize,
    rollouts: BTreeMap<JobId, Rollout>,
    /// The update of each open restore job.
    restores: BTreeMap<JobId, JobId>,
    /// Updates for which something has changed during this input.
    touched: BTreeSet<JobId>,
    /// By host and name.
    components: BTreeMap<String, BTreeMap<String, HostComponent>>,
    services: services::Services,
    batches: batches::Batches,
    changes: VecDeque<Change>,
}

impl Fleet {
    /// Returns a fleet that goes on from what was saved. The engine must just have been loaded from the same
    /// transaction.
    #[must_use]
    pub fn resume(now: Now, engine: Engine, saved: Saved) -> Self {
        let Saved { updates, components, services, operations, batches, last_batch } = saved;
        let mut fleet = Self { engine, ..Self::default() };
        fleet.engine.begin_new_jobs();
        fleet.add_services(services, operations);
        for row in components {
            fleet.components.entry(row.host.clone()).or_default().insert(row.component.name.clone(), row);
        }
        updates.into_iter().for_each(|update| fleet.add(update));
        fleet.settle(now);
        fleet.add_batches(batches, last_batch);
        fleet.settle(now);
        fleet
    }

    /// Processes something that happened at `now`.
    pub fn handle_input(&mut self, now: Now, input: impl Into<Input>) {
        match input.into() {
            Input::Engine(input) => self.on_engine_input(now, input),
            Input::Call(id, call) => self.engine.call(now, id, call),
            Input::Update(id, request) => self.on_update_request(now, id, request),
            Input::Service(id, begin) => self.on_service_request(now, id, *begin),
            Input::Batch(id, request) => self.on_batch_request(now, id, request),
            Input::Items(wanted, items) => self.on_items(&wanted, items),
        }
        self.settle(now);
    }

    /// Takes all that the fleet has decided.
    ///
    /// # Errors
    /// It first needs items from the database, and asks for the same ones until it gets them. Nothing is taken.
    pub fn drain(&mut self) -> Result<Decisions, Wanted> {
        if let Some(wanted) = self.batches.wanted() {
            return Err(wanted);
        }
        let (mut saves, mut effects) = (Vec::new(), Vec::new());
        while let Some(effect) = self.next_effect() {
            match effect {
                Effect::Save(change) => saves.push(Save::Engine(change)),
                effect => effects.push(effect),
            }
        }
        saves.extend(from_fn(|| self.engine.poll_options()).map(|(job, options)| Save::Options(job, options)));
        saves.extend(from_fn(|| self.next_change()).map(Save::Fleet));
        saves.extend(from_fn(|| self.services.next_change()).map(Save::Service));
        Ok(Decisions { saves, effects })
    }

    /// Adds a line of history whose kind [`What`] cannot express, and returns its number.
    pub fn note(&mut self, now: Now, who: &str, what: &str, job: Option<JobId>, detail: String) -> u64 {
        let (id, who, what) = (self.engine.next_event(), who.to_owned(), what.to_owned());
        self.changes.push_back(Change::Event(Event { id, at: now.wall, who, what, job, host: None, detail }));
        id
    }

    /// Records what the server has noticed about a host.
    #[doc(hidden)]
    pub fn note_host(&mut self, now: Now, what: &str, host: &str, detail: String) {
        self.record(now, "server", what, None, Some(host), detail);
    }

    /// Like [`Engine::poll_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let times = self.rollouts.values().filter_map(|rollout| rollout.wake_at).chain(self.services.poll_timeout());
        times.chain(self.batches.poll_timeout()).chain(self.engine.poll_timeout()).min()
    }

    fn on_engine_input(&mut self, now: Now, input: engine::Input) {
        match &input {
            engine::Input::Request { request: engine::Request::Open { host, hello, .. }, .. } => {
                let is_ahead = self.engine.host_row(host).is_some_and(|row| hello.last_order >= row.next_order);
                let (host, was_absent) = (host.clone(), self.engine.absent_since(host).is_some());
                self.engine.handle(now, input);
                if is_ahead && was_absent && self.engine.absent_since(&host).is_none() {
                    self.on_old_database(now, &host);
                    self.cancel_batches_for_old_database(now, &host);
                }
            }
            engine::Input::Facts { host, .. } => {
                let host = host.clone();
                self.engine.handle(now, input);
                self.on_facts(now, &host);
                self.on_service_facts(now, &host);
                self.batches.on_facts(&host);
            }
            _ => self.engine.handle(now, input),
        }
    }

    fn on_update_request(&mut self, now: Now, id: u64, request: Request) {
        let update = match request {
            Request::Start(start) => self.start(now, *start),
            Request::Cancel { who, update } => self.cancel(now, &who, update),
            Request::RollBack { who, update, later } => {
                let later: Vec<_> = later.into_iter().map(|row| rollback::on_hosts_of(&update, row)).collect();
                self.roll_back(now, &who, *update, &later)
            }
            Request::RollBackHosts { who, update, later } => self.roll_back(now, &who, *update, &later),
        };
        self.engine.answer(id, update.map(engine::Answer::Job));
    }

    /// Takes an effect from the engine. The positions from which the fleet reads the others move with it.
    fn next_effect(&mut self) -> Option<Effect> {
        self.seen = self.seen.saturating_sub(1);
        self.batches.seen = self.batches.seen.saturating_sub(1);
        self.engine.poll_effect()
    }

    fn next_change(&mut self) -> Option<Change> {
        self.changes.pop_front().or_else(|| self.batches.poll_change().map(Change::Batch))
    }

    /// Lets each update go on for which something has changed. That may give the engine more to save.
    fn settle(&mut self, now: Now) {
        let due = self.rollouts.iter().filter(|(_, rollout)| rollout.wake_at.is_some_and(|at| at <= now.steady));
        self.touched.extend(due.map(|(&id, _)| id));
        loop {
            self.read_effects(now);
            if self.advance_services(now) {
                continue;
            }
            let Some(id) = self.touched.pop_first() else { break };
            self.advance(now, id);
        }
        self.settle_batches(now);
    }

    fn read_effects(&mut self, now: Now) {
        loop {
            self.read_for_services(now, self.seen);
            let Some(effect) = self.engine.effect(self.seen) else { return };
            self.seen += 1;
            let Effect::Save(change) = effect else { continue };
            match change {
                engine::Change::Job(job) if self.rollouts.contains_key(&job.id) => self.on_job(&job.clone()),
                engine::Change::Task(task) if self.rollouts.contains_key(&task.job) => self.on_task(&task.clone()),
                engine::Change::Task(task) if self.restores.contains_key(&task.job) && !task.state.is_open() => {
                    self.on_restore_ended(now, &task.clone());
                }
                engine::Change::Event(event) => {
                    let handler: fn(&mut Self, Now, &str) = match event.what {
                        What::HostConnected | What::HostDisconnected => Self::on_session,
                        What::HostEnrolled => Self::on_enrolled,
                        What::HostRemoved => Self::on_removed,
                        _ => continue,
                    };
                    let host = event.host.clone().unwrap_or_default();
                    handler(self, now, &host);
                }
                _ => {}
            }
        }
    }

    fn record(&mut self, now: Now, who: &str, what: &str, job: Option<JobId>, host: Option<&str>, detail: String) {
        let (id, who, what, host) =
            (self.engine.next_event(), who.to_owned(), what.to_owned(), host.map(str::to_owned));
        self.changes.push_back(Change::Event(Event { id, at: now.wall, who, what, job, host, detail }));
    }
}
