//! A minimal server for the tests of the engine. It feeds inputs to the engine and saves the engine's changes in tables
//! in memory, as the real server's driver does with a database.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hearsay_control::engine::{Effect, Engine, EngineChange, Former, Input, Saved, SavedJob};
use hearsay_control::model::event::Event;
use hearsay_control::model::host::Host;
use hearsay_control::model::job::{Job, JobId, Stage, Task};
use hearsay_control::model::time::{Now, Time};

/// The database tables. Each write asserts the constraints that a database would enforce, and that an ended job, stage
/// or task keeps its state.
#[derive(Debug, Default, Clone)]
pub(crate) struct MemoryStore {
    pub(crate) hosts: BTreeMap<String, Host>,
    pub(crate) jobs: BTreeMap<JobId, Job>,
    pub(crate) stages: BTreeMap<(JobId, u32), Stage>,
    pub(crate) tasks: BTreeMap<(JobId, u32, String), Task>,
    pub(crate) events: Vec<Event>,
    /// The jobs that have `keep_going`.
    keep_going: BTreeSet<JobId>,
    /// The key in `tasks` for each host and order number.
    task_by_order: BTreeMap<(String, u64), (JobId, u32, String)>,
}

impl MemoryStore {
    fn apply(&mut self, change: EngineChange) {
        match change {
            EngineChange::Host(row) => {
                let mut others = self.hosts.values().filter(|host| host.name != row.name);
                assert!(others.all(|host| host.machine != row.machine && host.key_hash != row.key_hash));
                self.hosts.insert(row.name.clone(), row);
            }
            EngineChange::RemoveHost(name) => assert!(self.hosts.remove(&name).is_some(), "{name} is not in the table"),

            EngineChange::NewJob(saved) => {
                let SavedJob { job, keep_going, stages, tasks } = *saved;
                assert!(!self.jobs.contains_key(&job.id), "job {} is there twice", job.id);
                self.keep_going.extend(keep_going.then_some(job.id));

                self.apply(EngineChange::Job(job));
                stages
                    .into_iter()
                    .for_each(|row| self.apply(EngineChange::Stage(Box::new(row))));
                tasks.into_iter().for_each(|row| self.apply(EngineChange::Task(row)));
            }

            EngineChange::Job(row) => {
                let old = self.jobs.insert(row.id, row.clone());
                assert!(
                    old.is_none_or(|old| old.state.is_open() || old == row),
                    "an ended job changed: {row:?}"
                );
            }

            EngineChange::Stage(row) => {
                assert!(self.jobs.contains_key(&row.job));
                let old = self.stages.insert((row.job, row.number), (*row).clone());
                assert!(
                    old.is_none_or(|old| old.state.is_open() || old == *row),
                    "an ended stage changed: {row:?}"
                );
            }

            EngineChange::Task(row) => {
                assert!(self.stages.contains_key(&(row.job, row.stage)));
                let key = (row.job, row.stage, row.host.clone());

                if let Some(order) = row.order_number {
                    let owner = self
                        .task_by_order
                        .entry((row.host.clone(), order))
                        .or_insert_with(|| key.clone());
                    assert_eq!(*owner, key, "two tasks have order {order} of {}", row.host);
                }

                let old = self.tasks.insert(key, row.clone());
                let is_allowed =
                    |old: Task| old.state.is_open() || (old.state, old.reason) == (row.state, row.reason.clone());
                assert!(old.is_none_or(is_allowed), "an ended task changed: {row:?}");
            }

            EngineChange::Event(row) => {
                assert!(self.events.last().is_none_or(|last| last.id < row.id));
                self.events.push(row);
            }
        }
    }

    /// Returns the stored task of an order, in the form in which the driver passes it to the engine.
    pub(crate) fn stored_task(&self, host: &str, order: u64) -> Option<Former> {
        let task = &self.tasks[self.task_by_order.get(&(host.to_owned(), order))?];
        Some(Former {
            task: task.clone(),
            is_cancelled: self.jobs[&task.job].cancelled_at.is_some(),
        })
    }

    /// Returns a job with its stages and tasks.
    pub(crate) fn saved_job(&self, id: JobId) -> SavedJob {
        let stages = self
            .stages
            .range((id, 0)..(id + 1, 0))
            .map(|(_, stage)| stage.clone())
            .collect();
        let tasks = self
            .tasks
            .range((id, 0, String::new())..(id + 1, 0, String::new()))
            .map(|(_, task)| task.clone())
            .collect();
        SavedJob {
            job: self.jobs[&id].clone(),
            keep_going: self.keep_going.contains(&id),
            stages,
            tasks,
        }
    }

    /// Returns the rows from which the engine is loaded at a start. Of the jobs, only the open ones are included.
    fn startup_rows(&self) -> Saved {
        Saved {
            hosts: self.hosts.values().cloned().collect(),
            jobs: self
                .jobs
                .values()
                .filter(|job| job.state.is_open())
                .map(|job| self.saved_job(job.id))
                .collect(),
            last_job: self.jobs.last_key_value().map_or(0, |(&id, _)| id),
            last_event: self.events.last().map_or(0, |event| event.id),
        }
    }
}

/// The engine with its store and a virtual clock. Each call of `handle` saves all changes before it returns, so the
/// inputs of a later call find them in the store.
pub(crate) struct EngineServer {
    pub(crate) engine: Engine,
    pub(crate) store: MemoryStore,
    pub(crate) now: Now,
}

impl EngineServer {
    pub(crate) fn new() -> Self {
        // The time of day is 10:42:07 UTC, which some tests expect in messages.
        let now = Now {
            wall: Time(1_797_590_527_000),
            steady: Duration::from_secs(5),
        };
        Self {
            engine: Engine::load(now, Saved::default()),
            store: MemoryStore::default(),
            now,
        }
    }

    /// Passes all inputs to the engine, saves its changes, and returns its other effects, such as messages to send.
    pub(crate) fn handle(&mut self, inputs: impl IntoIterator<Item = Input>) -> Vec<Effect> {
        for input in inputs {
            self.engine.handle(self.now, input);
        }

        let mut effects = Vec::new();
        while let Some(effect) = self.engine.poll_effect() {
            match effect {
                Effect::Save(change) => self.store.apply(change),
                other => effects.push(other),
            }
        }

        effects
    }

    /// Loads the engine from the store, as after a crash.
    pub(crate) fn restart(&mut self) {
        self.engine = Engine::load(self.now, self.store.startup_rows());
    }

    /// Advances the clock, without firing the engine's timeouts.
    pub(crate) fn sleep(&mut self, duration: Duration) {
        self.now = Now {
            wall: self.now.wall.after(duration),
            steady: self.now.steady + duration,
        };
    }
}
