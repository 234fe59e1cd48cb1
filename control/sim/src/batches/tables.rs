//! The tables of batches in the simulated server's database.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hearsay_control::fleet::batches::{BatchChange, SavedBatch, Wanted};
use hearsay_control::model::batch::{BatchId, Item};
use hearsay_control::model::job::{JobId, State};

use super::list_item;

/// The rows of batches and items, and notes for the checker. The notes are kept here so that restoring a backup of the
/// database also restores them.
#[derive(Debug, Default, Clone)]
pub(in super::super) struct BatchTables {
    pub(super) batches: BTreeMap<BatchId, SavedBatch>,
    pub(super) items: BTreeMap<(BatchId, u32), Item>,
    /// For the checker: the number of jobs of each item since its batch was started or retried.
    pub(super) starts: BTreeMap<(BatchId, u32), u32>,
    /// For the checker: the items of which a task has succeeded.
    pub(super) succeeded: BTreeSet<(BatchId, u32)>,
    /// For the checker: the time at which each item's job was added. It is on the steady clock, because the wall clock
    /// may jump.
    pub(super) added_at: BTreeMap<JobId, Duration>,
}

impl BatchTables {
    pub(in super::super) fn apply(&mut self, change: BatchChange) {
        match change {
            // The request's idempotency key is not stored.
            BatchChange::Add(saved, _) => drop(self.batches.insert(saved.batch.id, *saved)),
            BatchChange::Progress(id, progress) => {
                let old = &mut self.batches.get_mut(&id).expect("a batch is added first").progress;
                // An ended batch that changes has been retried, so the starts of its items are counted afresh.
                if !old.state.is_open() {
                    self.starts.retain(|(batch, _), _| *batch != id);
                }
                *old = progress;
            }
            BatchChange::Item(id, item) => drop(self.items.insert((id, item.number), item)),
            _ => {}
        }
    }

    /// Returns the saved items of a batch, from item number `from` on.
    pub(super) fn items_from(&self, id: BatchId, from: u32) -> impl Iterator<Item = &Item> {
        self.items.range((id, from)..(id + 1, 0)).map(|(_, item)| item)
    }

    /// Returns the number and text of at most `limit` waiting items that the server asks for. They come from the
    /// batch's list if `wanted` names one, and otherwise from the saved items that have not succeeded.
    pub(in super::super) fn wanted_items(&self, wanted: &Wanted, limit: usize) -> Vec<(u32, String)> {
        if wanted.list.is_some() {
            return (wanted.from..)
                .take(limit)
                .map(|number| (number, list_item(number)))
                .collect();
        }

        let unfinished = self
            .items_from(wanted.batch, wanted.from)
            .filter(|item| item.state != State::Successful);
        unfinished
            .take(limit)
            .map(|item| (item.number, item.item.clone()))
            .collect()
    }

    /// Returns what the server loads when it restarts: the open batches with their open items, and the highest batch
    /// ID.
    pub(in super::super) fn load(&self) -> (Vec<SavedBatch>, BatchId) {
        let with_open_items = |saved: &SavedBatch| {
            let mut saved = saved.clone();
            saved.open_items = self
                .items_from(saved.batch.id, 0)
                .filter(|item| item.state.is_open())
                .cloned()
                .collect();
            saved
        };

        let open = self.batches.values().filter(|saved| saved.progress.state.is_open());
        let last_batch = self.batches.keys().next_back().copied().unwrap_or(0);
        (open.map(with_open_items).collect(), last_batch)
    }

    /// Returns labels for the run's statistics: one for the outcome of each batch, and one for each item that needed
    /// further attempts.
    pub(in super::super) fn outcome_labels(&self) -> impl Iterator<Item = &'static str> {
        let batches = self.batches.values().map(|saved| match saved.progress.state {
            State::Successful => "batches that succeeded",
            State::Failed => "batches that failed",
            _ => "batches that were cancelled",
        });
        let retried = self.items.values().filter(|item| !item.earlier_hosts.is_empty());
        batches.chain(retried.map(|_| "items that ran again"))
    }
}
