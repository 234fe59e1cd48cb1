//! The fleet: the [engine], and the updates and [batches] that run on it.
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
mod requests;
mod restores;
mod rollout;
mod services;

pub use api::{Change, Event, HostComponent, Request, Start};
pub use services::{Begin, ServiceChange};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::engine::{self, Call, Effect, Engine, Input};
use crate::model::event::What;
use crate::model::job::JobId;
use crate::model::options::JobOptions;
use crate::model::time::Now;
use crate::model::update::SavedUpdate;
use crate::services::{Operation, Service};
use rollout::Rollout;

/// The fleet.
///
/// # How to drive it
/// Like an [`Engine`]. Also take all changes with [`poll_change`](Self::poll_change), and write them in the same
/// transaction as the engine's.
///
/// # What it keeps
/// The open updates, and the components of all hosts.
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
    /// Returns a fleet that goes on from the open updates and the components that were saved. The engine must just have
    /// been loaded from the same transaction.
    #[must_use]
    pub fn load(now: Now, engine: Engine, updates: Vec<SavedUpdate>, components: Vec<HostComponent>) -> Self {
        Self::load_with_services(now, engine, updates, components, (Vec::new(), Vec::new()))
    }

    /// Like [`load`](Self::load), with all services and their open operations.
    #[must_use]
    pub fn load_with_services(
        now: Now,
        engine: Engine,
        updates: Vec<SavedUpdate>,
        components: Vec<HostComponent>,
        (services, operations): (Vec<Service>, Vec<Operation>),
    ) -> Self {
        let mut fleet = Self { engine, ..Self::default() };
        fleet.add_services(services, operations);
        for row in components {
            fleet.components.entry(row.host.clone()).or_default().insert(row.component.name.clone(), row);
        }
        updates.into_iter().for_each(|update| fleet.add(update));
        fleet.settle(now);
        fleet
    }

    /// Like [`Engine::handle`].
    pub fn handle(&mut self, now: Now, input: Input) {
        match &input {
            Input::Request { request: engine::Request::Open { host, hello, .. }, .. } => {
                let is_ahead = self.engine.host_row(host).is_some_and(|row| hello.last_order >= row.next_order);
                let (host, was_absent) = (host.clone(), self.engine.absent_since(host).is_some());
                self.engine.handle(now, input);
                if is_ahead && was_absent && self.engine.absent_since(&host).is_none() {
                    self.on_old_database(now, &host);
                    self.cancel_batches_for_old_database(now, &host);
                }
            }
            Input::Facts { host, .. } => {
                let host = host.clone();
                self.engine.handle(now, input);
                self.on_facts(now, &host);
                self.on_service_facts(now, &host);
                self.batches.on_facts(&host);
            }
            _ => self.engine.handle(now, input),
        }
        self.settle(now);
    }

    /// Like [`Engine::call`].
    pub fn call(&mut self, now: Now, id: u64, call: Call) {
        self.engine.call(now, id, call);
        self.settle(now);
    }

    /// Processes a request about an update. [`Effect::Answer`] answers it once, with this `id`.
    pub fn request(&mut self, now: Now, id: u64, request: Request) {
        let update = match request {
            Request::Start(start) => self.start(now, *start),
            Request::Cancel { who, update } => self.cancel(now, &who, update),
            Request::RollBack { who, update, later } => self.roll_back(now, &who, *update, &later),
        };
        self.engine.answer(id, update.map(engine::Answer::Job));
        self.settle(now);
    }

    /// Adds a line of history whose kind [`What`] cannot express, and returns its number.
    pub fn note(&mut self, now: Now, who: &str, what: &str, job: Option<JobId>, detail: String) -> u64 {
        let (id, who, what) = (self.engine.next_event(), who.to_owned(), what.to_owned());
        self.changes.push_back(Change::Event(Event { id, at: now.wall, who, what, job, host: None, detail }));
        id
    }

    /// Like [`Engine::poll_effect`].
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.seen = self.seen.saturating_sub(1);
        self.batches.seen = self.batches.seen.saturating_sub(1);
        self.engine.poll_effect()
    }

    /// Like [`Engine::poll_options`].
    pub fn poll_options(&mut self) -> Option<(JobId, JobOptions)> {
        self.engine.poll_options()
    }

    /// Returns the next change of updates, components and batches.
    pub fn poll_change(&mut self) -> Option<Change> {
        self.changes.pop_front().or_else(|| self.batches.poll_change().map(Change::Batch))
    }

    /// Like [`Engine::poll_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let times = self.rollouts.values().filter_map(|rollout| rollout.wake_at).chain(self.services.poll_timeout());
        times.chain(self.batches.poll_timeout()).chain(self.engine.poll_timeout()).min()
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
