//! The in-memory database of the simulated control server, and the logs of its tasks. Writes are also passed to the
//! checkers of the simulation's properties, such as that a task runs at most once.

use std::collections::{BTreeMap, BTreeSet};

use hearsay_control::engine::{EngineChange, Former, Saved, SavedJob};
use hearsay_control::model::host::Host;
use hearsay_control::model::job::{Job, JobId, Stage, Task};

use super::checkers::{Checkers, Verdict, check_job_change, check_stage_change, check_task_change};
use super::updates::UpdateTables;

/// The key of a task: its job, the number of its stage, and its host.
type TaskKey = (JobId, u32, String);

/// The tables of the database. A clone serves as a backup.
#[derive(Debug, Default, Clone)]
pub(super) struct Store {
    pub(super) hosts: BTreeMap<String, Host>,
    /// Keys of removed hosts.
    removed_keys: BTreeSet<String>,
    pub(super) jobs: BTreeMap<JobId, Job>,
    /// The jobs that have `keep_going`.
    keep_going: BTreeSet<JobId>,
    stages: BTreeMap<(JobId, u32), Stage>,
    pub(super) tasks: BTreeMap<TaskKey, Task>,
    /// The task of each order, by host and order number.
    orders: BTreeMap<(String, u64), TaskKey>,
    pub(super) updates: UpdateTables,
    pub(super) batches: super::batches::BatchTables,
    pub(super) last_event: u64,
    /// A unique serial number for each job. Unlike a job's ID, it is not reused after a backup has been restored.
    job_serials: BTreeMap<JobId, u64>,
    logs: BTreeMap<TaskKey, TaskLog>,
}

/// The log of a task.
#[derive(Debug, Default, Clone)]
pub(super) struct TaskLog {
    /// The bytes of the output, with `None` for each byte in a gap.
    pub(super) bytes: Vec<Option<u8>>,
    /// Length that survives a power failure.
    synced_len: usize,
}

impl TaskLog {
    /// Appends the part of `data` that the log does not have yet, as the real server does. An `offset` beyond the end
    /// leaves a gap.
    pub(super) fn append(&mut self, offset: u64, data: &[u8]) {
        let offset = offset as usize;
        if offset > self.bytes.len() {
            self.bytes.resize(offset, None);
        }
        let known = self.bytes.len() - offset;
        self.bytes.extend(data.iter().skip(known).map(|&byte| Some(byte)));
    }
}

impl Store {
    /// Writes a change, and checks it. Each verdict is recorded under the name of its checker, such as `once`.
    /// `jobs_created` counts all jobs that were ever created.
    pub(super) fn apply(&mut self, change: EngineChange, jobs_created: &mut u64, checkers: &mut Checkers) {
        match change {
            EngineChange::Host(row) => {
                let mut others = self.hosts.values().filter(|host| host.name != row.name);
                let is_unique = others.all(|host| host.machine != row.machine && host.key_hash != row.key_hash);
                if !is_unique {
                    checkers.record("saved", Err(format!("a host is there twice: {row:?}")));
                }
                self.hosts.insert(row.name.clone(), row);
            }
            EngineChange::RemoveHost(name) => {
                self.removed_keys
                    .extend(self.hosts.remove(&name).map(|host| host.key_hash));
            }
            EngineChange::NewJob(saved) => {
                let SavedJob { job, keep_going, stages, tasks } = *saved;
                self.keep_going.extend(keep_going.then_some(job.id));

                let rows = [EngineChange::Job(job)]
                    .into_iter()
                    .chain(stages.into_iter().map(Box::new).map(EngineChange::Stage))
                    .chain(tasks.into_iter().map(EngineChange::Task));
                rows.for_each(|row| self.apply(row, jobs_created, checkers));
            }
            EngineChange::Job(row) => {
                let id = row.id;
                if let Some(old) = self.jobs.insert(id, row) {
                    checkers.record("final_states", check_job_change(&old, &self.jobs[&id]));
                } else {
                    *jobs_created += 1;
                    self.job_serials.insert(id, *jobs_created);
                }
            }
            EngineChange::Stage(row) => {
                let key = (row.job, row.number);
                if let Some(old) = self.stages.insert(key, *row) {
                    checkers.record("final_states", check_stage_change(&old, &self.stages[&key]));
                }
            }
            EngineChange::Task(row) => {
                let key = (row.job, row.stage, row.host.clone());
                if let Some(order) = row.order_number {
                    checkers.record("once", self.assign_order(order, &key));
                }
                if let Some(old) = self.tasks.insert(key.clone(), row) {
                    checkers.record("final_states", check_task_change(&old, &self.tasks[&key]));
                }
            }
            EngineChange::Event(row) => self.last_event = row.id,
        }
    }

    /// Records that an order number belongs to `task`. Fails if another task of the same host has that number.
    fn assign_order(&mut self, order: u64, task: &TaskKey) -> Verdict {
        let (_, _, host) = task;
        let owner = self.orders.entry((host.clone(), order)).or_insert_with(|| task.clone());
        if owner == task {
            Ok(())
        } else {
            Err(format!("the tasks {owner:?} and {task:?} have order {order}"))
        }
    }

    /// Returns the saved task of an order and whether its job is cancelled. The engine calls this pair a `Former`.
    /// Returns `None` for an unknown order.
    pub(super) fn task_of_order(&self, host: &str, order: u64) -> Option<Former> {
        let task = &self.tasks[self.orders.get(&(host.to_owned(), order))?];
        Some(Former {
            task: task.clone(),
            is_cancelled: self.jobs[&task.job].cancelled_at.is_some(),
        })
    }

    /// Returns a name for a task that is unique in the whole run, even across restored backups.
    pub(super) fn task_name(&self, task: &Task) -> String {
        format!("{}/{}/{}", self.job_serials[&task.job], task.stage, task.host)
    }

    /// Returns the log of an order, if the database has the order.
    pub(super) fn log_mut(&mut self, host: &str, order: u64) -> Option<&mut TaskLog> {
        let key = self.orders.get(&(host.to_owned(), order))?;
        Some(self.logs.entry(key.clone()).or_default())
    }

    /// Makes the log of an order survive a power failure.
    pub(super) fn sync_log(&mut self, host: &str, order: u64) {
        if let Some(log) = self.log_mut(host, order) {
            log.synced_len = log.bytes.len();
        }
    }

    /// Simulates a power failure, which loses the unsynced ends of the logs. The tables are always durable.
    pub(super) fn lose_power(&mut self) {
        self.logs
            .values_mut()
            .for_each(|log| log.bytes.truncate(log.synced_len));
    }

    /// Returns the name of the host with this key. If there is none, the error says whether the key belonged to a
    /// removed host.
    pub(super) fn host_of_key(&self, key: &str) -> Result<&str, bool> {
        let host = self.hosts.values().find(|host| host.key_hash == key);
        host.map(|host| host.name.as_str())
            .ok_or_else(|| self.removed_keys.contains(key))
    }

    /// Returns the highest order number that was ever used for this host name, or 0.
    pub(super) fn highest_order(&self, host: &str) -> u64 {
        let orders = self.orders.range((host.to_owned(), 0)..=(host.to_owned(), u64::MAX));
        orders.last().map_or(0, |((_, order), _)| *order)
    }

    /// Returns a job with its stages and tasks.
    pub(super) fn job(&self, id: JobId) -> SavedJob {
        let stages = self
            .stages
            .range((id, 0)..(id + 1, 0))
            .map(|(_, stage)| stage.clone())
            .collect();
        let begin = (id, 0, String::new());
        let end = (id + 1, 0, String::new());
        let tasks = self.tasks.range(begin..end).map(|(_, task)| task.clone()).collect();
        SavedJob {
            job: self.jobs[&id].clone(),
            keep_going: self.keep_going.contains(&id),
            stages,
            tasks,
        }
    }

    /// Returns what the server loads when it restarts.
    pub(super) fn load(&self) -> Saved {
        let open = self.jobs.values().filter(|job| job.state.is_open());
        Saved {
            hosts: self.hosts.values().cloned().collect(),
            jobs: open.map(|job| self.job(job.id)).collect(),
            last_job: self.jobs.last_key_value().map_or(0, |(&id, _)| id),
            last_event: self.last_event,
        }
    }
}
