//! Runs batches, in which one command runs once for each of many items. Each attempt of an item is a job with one task,
//! which starts when a host has a free slot (room for one running item).
//!
//! Waiting items stay in the database. The *fleet*, the state machine that builds batches from the engine's jobs, holds
//! only the next few items of each batch, the running items, and the items that wait for another attempt. Its *driver*,
//! the server, fetches further items when the fleet asks for them. The jobs of items record no events, so a batch of
//! any size adds only a few events to the history.
//!
//! `tests/batches.rs` has a test case for each rule.

mod api;
mod dispatch;
mod ends;
mod requests;

pub use api::{Change, Request, SavedBatch, Start, Wanted};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::Fleet;
use crate::engine::{self, Effect};
use crate::model::batch::{Batch, BatchId, Item, Progress};
use crate::model::event::What;
use crate::model::job::{JobId, State};
use crate::model::time::Now;

/// The open batches.
#[derive(Debug, Default)]
pub(super) struct Batches {
    open: BTreeMap<BatchId, Run>,
    /// The highest number of a batch that ever existed.
    last: BatchId,
    /// The number of the engine's queued effects that have already been read for batches.
    pub(super) seen: usize,
    /// Running items, by their job.
    running: BTreeMap<JobId, (BatchId, Item)>,
    /// The jobs of running items, by their host.
    busy: BTreeMap<String, BTreeSet<JobId>>,
    /// The number of processors of each host, cached from the facts that its agent has reported.
    processors: BTreeMap<String, u32>,
    /// The hosts on which a slot may have become free.
    freed: BTreeSet<String>,
    /// True if a change may allow items to start on any host, so that the next dispatch must check all hosts.
    is_stirred: bool,
    /// True if an item could not start because too many tasks are open.
    is_full: bool,
    /// The times at which to check a host again, because its pause after failures ends or its absence times out.
    alarms: BTreeSet<(Duration, String)>,
    /// The batches that the current input has affected.
    touched: BTreeSet<BatchId>,
    /// Batches whose progress the driver has not taken yet.
    unsaved: BTreeSet<BatchId>,
}

/// An open batch.
#[derive(Debug)]
struct Run {
    row: Batch,
    progress: Progress,
    /// The numbers and texts of the next items that have not had their turn.
    ahead: VecDeque<(u32, String)>,
    /// The item number from which to read on when the items in memory are used up.
    read: u32,
    /// The items that wait for another attempt.
    again: VecDeque<Item>,
    /// The recent results of each host in this batch. A restart forgets them.
    records: BTreeMap<String, Record>,
    /// The slot numbers that the running items use for the placeholder `{%}` in their command.
    slots: BTreeSet<u32>,
}

/// The recent results of one host in one batch.
#[derive(Debug, Default)]
struct Record {
    /// Number of items that the host has failed in a row.
    failures: u32,
    /// True if the host's last item succeeded.
    is_sound: bool,
    /// The steady time until which the host gets no items of this batch, after too many failures.
    rests_until: Duration,
}

impl Batches {
    /// Takes the next unsaved progress of a batch.
    pub(super) fn poll_change(&mut self) -> Option<Change> {
        let id = self.unsaved.pop_first()?;
        Some(Change::Progress(id, self.open.get(&id)?.progress.clone()))
    }

    /// Returns the items that the driver must fetch from the database before the next transaction, if any.
    pub(super) fn wanted(&self) -> Option<Wanted> {
        let run = self.open.values().find(|run| run.is_dry() && !run.counts())?;
        let list = run.row.list.clone().filter(|_| run.read >= run.progress.fresh);
        Some(Wanted { batch: run.row.id, from: run.read, list })
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        self.alarms.first().map(|&(at, _)| at)
    }

    /// Forgets the cached number of processors of a host whose facts may have changed, and has its slots checked again.
    pub(super) fn on_facts(&mut self, host: &str) {
        self.processors.remove(host);
        self.freed.insert(host.to_owned());
    }

    /// Returns an open batch for modification, and marks it as affected and its progress as unsaved.
    fn change(&mut self, id: BatchId) -> Option<&mut Run> {
        let run = self.open.get_mut(&id)?;
        self.touched.insert(id);
        self.unsaved.insert(id);
        Some(run)
    }

    fn add(&mut self, row: Batch, progress: Progress) {
        let run = Run {
            read: progress.next,
            row,
            progress,
            ahead: VecDeque::new(),
            again: VecDeque::new(),
            records: BTreeMap::new(),
            slots: BTreeSet::new(),
        };
        self.open.insert(run.row.id, run);
        self.is_stirred = true;
    }

    fn add_running(&mut self, batch: BatchId, item: Item) {
        if let Some(run) = self.open.get_mut(&batch) {
            run.slots.extend(item.slot);
        }
        self.busy.entry(item.host.clone()).or_default().insert(item.job);
        self.running.insert(item.job, (batch, item));
    }
}

impl Run {
    /// Returns whether the batch has items waiting for their turn, but none of them is in memory.
    fn is_dry(&self) -> bool {
        self.ahead.is_empty() && self.progress.pending as usize > self.again.len()
    }

    /// Returns whether the next items can be generated without the database, because they are plain numbers that have
    /// never run.
    fn counts(&self) -> bool {
        self.row.list.is_none() && self.read >= self.progress.fresh
    }
}

impl Fleet {
    /// Resumes the open batches that were saved. It must be called before the driver has taken any effect.
    pub(super) fn add_batches(&mut self, batches: Vec<SavedBatch>, last: BatchId) {
        // Loading the engine may have ended tasks of items, so the engine's effects are read again from the start.
        self.batches = Batches { last, ..Batches::default() };

        for SavedBatch { batch, progress, open_items } in batches {
            let id = batch.id;
            self.batches.add(batch, progress);
            for item in open_items {
                if item.state == State::Running {
                    self.engine.make_item(item.job);
                    self.watch_absence(&item.host);
                    self.batches.add_running(id, item);
                } else if let Some(run) = self.batches.open.get_mut(&id) {
                    run.again.push_back(item);
                }
            }
        }
    }

    /// Accepts the items that the driver has fetched from the database.
    pub(super) fn on_items(&mut self, wanted: &Wanted, items: Vec<(u32, String)>) {
        let Some(run) = self.batches.open.get_mut(&wanted.batch).filter(|run| run.is_dry()) else {
            return;
        };

        run.ahead = items
            .into_iter()
            .filter(|(number, _)| (wanted.from..run.row.count).contains(number))
            .collect();
        match run.ahead.back() {
            Some(&(last, _)) => run.read = last + 1,
            // No earlier item is left to retry, so the batch continues with those that have never started.
            None if run.read < run.progress.fresh => run.read = run.progress.fresh,
            None => self.lose_items(wanted.batch),
        }

        self.batches.is_stirred = true;
    }

    /// Advances the batches after an input: handles due alarms and ended items, starts new items, and ends finished
    /// batches.
    pub(super) fn settle_batches(&mut self, now: Now) {
        while let Some((_, host)) = self.batches.alarms.first().filter(|(at, _)| *at <= now.steady).cloned() {
            self.batches.alarms.pop_first();
            self.batches.is_stirred = true;
            self.give_up_absent(now, &host);
        }

        self.read_item_effects(now);
        if self.batches.is_stirred {
            self.batches.touched.extend(self.batches.open.keys());
        }

        self.dispatch(now);
        self.read_item_effects(now);

        while let Some(id) = self.batches.touched.pop_first() {
            self.conclude_batch(now, id);
        }
    }

    /// Reacts to the rows that the engine has queued for saving since the last call.
    fn read_item_effects(&mut self, now: Now) {
        while let Some(effect) = self.engine.effect(self.batches.seen) {
            self.batches.seen += 1;
            let Effect::Save(change) = effect else { continue };

            match change {
                engine::Change::Task(task) if !task.state.is_open() => {
                    self.batches.is_stirred |= std::mem::take(&mut self.batches.is_full);
                    if self.batches.running.contains_key(&task.job) {
                        self.on_item_ended(now, &task.clone());
                    }
                }
                engine::Change::Job(job) if job.exclusive => self.batches.is_stirred = true,
                engine::Change::RemoveHost(host) => {
                    self.batches.processors.remove(host);
                    self.batches.is_stirred = true;
                }
                engine::Change::Event(event) => match (event.what, &event.host) {
                    (What::HostConnected | What::HostLabelled, _) => self.batches.is_stirred = true,
                    (What::HostDisconnected, Some(host)) => {
                        self.batches.is_stirred = true;
                        self.watch_absence(&host.clone());
                    }
                    _ => {}
                },
                _ => {}
            }
        }
    }

    fn save_batch(&mut self, change: Change) {
        self.changes.push_back(super::Change::Batch(change));
    }

    /// Records an event in the history, and links it to the batch.
    fn record_batch(&mut self, now: Now, who: &str, what: &str, id: BatchId, host: Option<&str>, detail: &str) {
        let separator = if detail.is_empty() { "" } else { ": " };
        self.record(now, who, what, None, host, format!("batch {id}{separator}{detail}"));
        self.save_batch(Change::Event(id, self.engine.last_event()));
    }
}
