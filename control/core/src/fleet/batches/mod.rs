//! Runs batches. Each attempt of an item is a job with one task, which starts when a host has a free slot.
//!
//! Waiting items stay in the database. The fleet holds only the next few items of each batch, the running items, and
//! the items that wait for another attempt. The server fetches further items when the fleet asks for them. The jobs of
//! items record no events, so a batch of any size adds only a few events to the history. Like any job, each
//! attempt has its own copy of the script and the input in the database.
//!
//! Items from the number `progress.fresh` on have never started. A retried batch first repeats the unsuccessful items
//! below that number. `progress.next` is the first item that has not had its turn since the batch was started or
//! retried.
//!
//! `tests/batches.rs` has a test case for each rule.

mod api;
mod dispatch;
mod ends;
mod requests;

pub use api::{BatchChange, Request, SavedBatch, Start, Wanted};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::Fleet;
use crate::engine::EngineEvent;
use crate::model::batch::{Batch, BatchId, Item, Progress};
use crate::model::job::{JobId, State};
use crate::model::time::Now;

/// The open batches.
#[derive(Debug, Default)]
pub(super) struct Batches {
    open: BTreeMap<BatchId, BatchRun>,
    /// The highest number of a batch that ever existed.
    last_id: BatchId,
    /// Running items, by their job.
    running: BTreeMap<JobId, (BatchId, Item)>,
    /// The jobs of running items, by their host.
    jobs_by_host: BTreeMap<String, BTreeSet<JobId>>,
    /// The number of processors of each host, cached from the facts that its agent has reported.
    processors: BTreeMap<String, u32>,
    /// The hosts on which a slot may have become free.
    freed_hosts: BTreeSet<String>,
    /// True if a change may allow items to start on any host, so that the next dispatch must check all hosts.
    must_check_all_hosts: bool,
    /// True if an item could not start because too many tasks are open.
    hit_task_limit: bool,
    /// The times at which to check a host again, because its pause after failures ends or its absence times out.
    alarms: BTreeSet<(Duration, String)>,
    /// The batches that the current input has affected.
    to_advance: BTreeSet<BatchId>,
    /// Batches whose progress the driver has not taken yet.
    unsaved: BTreeSet<BatchId>,
}

/// An open batch.
#[derive(Debug)]
struct BatchRun {
    row: Batch,
    progress: Progress,
    /// The numbers and texts of the next items that have not had their turn.
    prefetched: VecDeque<(u32, String)>,
    /// The item number from which to read on when the items in memory are used up.
    read_from: u32,
    /// The items that wait for another attempt.
    retry_queue: VecDeque<Item>,
    /// The recent results of each host in this batch. A restart forgets them.
    host_results: BTreeMap<String, HostResults>,
    /// The slot numbers that the running items use for the placeholder `{%}` in their command.
    used_slots: BTreeSet<u32>,
}

/// The recent results of one host in one batch.
#[derive(Debug, Default)]
struct HostResults {
    /// Number of items that the host has failed in a row.
    consecutive_failures: u32,
    /// True if the host's last item succeeded.
    last_succeeded: bool,
    /// The steady time until which the host gets no items of this batch, after too many failures.
    paused_until: Duration,
}

impl Batches {
    /// Takes the next unsaved progress of a batch.
    pub(super) fn poll_change(&mut self) -> Option<BatchChange> {
        let id = self.unsaved.pop_first()?;
        Some(BatchChange::Progress(id, self.open.get(&id)?.progress.clone()))
    }

    /// Returns the items that the driver must fetch from the database before the next transaction, if any.
    pub(super) fn wanted_items(&self) -> Option<Wanted> {
        let run = self
            .open
            .values()
            .find(|run| run.needs_items() && !run.can_generate_items())?;
        // `list` names the batch's list of items in the database. Only items that have never started are read from it.
        let list = run.row.list.clone().filter(|_| run.read_from >= run.progress.fresh);
        Some(Wanted { batch: run.row.id, from: run.read_from, list })
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        self.alarms.first().map(|&(at, _)| at)
    }

    /// Forgets the cached number of processors of a host whose facts may have changed, and has its slots checked again.
    pub(super) fn on_facts(&mut self, host: &str) {
        self.processors.remove(host);
        self.freed_hosts.insert(host.to_owned());
    }

    /// Returns an open batch for modification, and marks it as affected and its progress as unsaved.
    fn modify(&mut self, id: BatchId) -> Option<&mut BatchRun> {
        let run = self.open.get_mut(&id)?;
        self.to_advance.insert(id);
        self.unsaved.insert(id);
        Some(run)
    }

    fn add(&mut self, row: Batch, progress: Progress) {
        let run = BatchRun {
            read_from: progress.next,
            row,
            progress,
            prefetched: VecDeque::new(),
            retry_queue: VecDeque::new(),
            host_results: BTreeMap::new(),
            used_slots: BTreeSet::new(),
        };
        self.open.insert(run.row.id, run);
        self.must_check_all_hosts = true;
    }

    fn add_running(&mut self, batch: BatchId, item: Item) {
        if let Some(run) = self.open.get_mut(&batch) {
            run.used_slots.extend(item.slot);
        }
        self.jobs_by_host.entry(item.host.clone()).or_default().insert(item.job);
        self.running.insert(item.job, (batch, item));
    }
}

impl BatchRun {
    /// Returns whether the batch has items waiting for their turn, but none of them is in memory.
    fn needs_items(&self) -> bool {
        self.prefetched.is_empty() && self.progress.pending as usize > self.retry_queue.len()
    }

    /// Returns whether the next items can be generated without the database, because they are plain numbers that have
    /// never run.
    fn can_generate_items(&self) -> bool {
        self.row.list.is_none() && self.read_from >= self.progress.fresh
    }
}

impl Fleet {
    /// Resumes the open batches that were saved. It must be called before the engine's events are dispatched,
    /// because loading the engine may have ended tasks of items.
    pub(super) fn add_batches(&mut self, batches: Vec<SavedBatch>, last: BatchId) {
        self.batches = Batches { last_id: last, ..Batches::default() };

        for SavedBatch { batch, progress, open_items } in batches {
            let id = batch.id;
            self.batches.add(batch, progress);
            for item in open_items {
                if item.state == State::Running {
                    self.engine.mark_as_item(item.job);
                    self.set_absence_alarm(&item.host);
                    self.batches.add_running(id, item);
                } else if let Some(run) = self.batches.open.get_mut(&id) {
                    run.retry_queue.push_back(item);
                }
            }
        }
    }

    /// Accepts the items that the driver has fetched from the database.
    pub(super) fn on_items(&mut self, wanted: &Wanted, items: Vec<(u32, String)>) {
        let Some(run) = self.batches.open.get_mut(&wanted.batch).filter(|run| run.needs_items()) else {
            return;
        };

        run.prefetched = items
            .into_iter()
            .filter(|(number, _)| (wanted.from..run.row.count).contains(number))
            .collect();
        match run.prefetched.back() {
            Some(&(last, _)) => run.read_from = last + 1,
            // No earlier item is left to retry, so the batch continues with those that have never started.
            None if run.read_from < run.progress.fresh => run.read_from = run.progress.fresh,
            None => self.cancel_lost_items(wanted.batch),
        }

        self.batches.must_check_all_hosts = true;
    }

    /// Advances the batches after an input: handles due alarms and ended items, starts new items, and ends finished
    /// batches.
    pub(super) fn settle_batches(&mut self, now: Now) {
        while let Some((_, host)) = self.batches.alarms.first().filter(|(at, _)| *at <= now.steady).cloned() {
            self.batches.alarms.pop_first();
            self.batches.must_check_all_hosts = true;
            self.abandon_items_if_absent(now, &host);
        }

        self.dispatch_events(now);
        if self.batches.must_check_all_hosts {
            self.batches.to_advance.extend(self.batches.open.keys());
        }

        self.dispatch_items(now);
        self.dispatch_events(now);

        while let Some(id) = self.batches.to_advance.pop_first() {
            self.advance_batch(now, id);
        }
    }

    pub(super) fn notify_batches(&mut self, now: Now, event: &EngineEvent) {
        match event {
            EngineEvent::TaskEnded(task) => {
                self.batches.must_check_all_hosts |= std::mem::take(&mut self.batches.hit_task_limit);
                self.on_item_ended(now, task);
            }
            EngineEvent::JobChanged(job) | EngineEvent::JobEnded(job) if job.exclusive => {
                self.batches.must_check_all_hosts = true;
            }
            EngineEvent::HostDropped(host) => {
                self.batches.processors.remove(host);
                self.batches.must_check_all_hosts = true;
            }
            EngineEvent::HostConnected(_) | EngineEvent::HostLabelled(_) => self.batches.must_check_all_hosts = true,
            EngineEvent::HostDisconnected(host) => {
                self.batches.must_check_all_hosts = true;
                self.set_absence_alarm(host);
            }
            _ => {}
        }
    }

    fn save_batch(&mut self, change: BatchChange) {
        self.changes.push_back(super::FleetChange::Batch(change));
    }

    /// Records an event in the history, and links it to the batch.
    fn record_batch_event(&mut self, now: Now, who: &str, what: &str, id: BatchId, host: Option<&str>, detail: &str) {
        let separator = if detail.is_empty() { "" } else { ": " };
        // The event belongs to no job.
        self.record_event(now, who, what, None, host, format!("batch {id}{separator}{detail}"));
        self.save_batch(BatchChange::Event(id, self.engine.last_event()));
    }
}
