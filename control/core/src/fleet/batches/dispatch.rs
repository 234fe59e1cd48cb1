//! Decides which item of a batch starts on which host. A host has a number of *slots*, each of which runs one item at a
//! time.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{BatchChange, BatchRun, Fleet};
use crate::model::batch::{BatchId, Item};
use crate::model::job::{self, State};
use crate::model::time::Now;

/// The maximum number of slots of a host.
const SLOTS_MAX: u32 = 1024;

/// The maximum number of items that run at once. The rest of the engine's limit on open tasks is left for other jobs.
const RUNNING_ITEMS_MAX: usize = 50_000;

/// A batch starts no new item while this many of its items wait for another attempt.
const RETRY_QUEUE_MAX: usize = 1000;

/// The item that a batch offers to a host.
#[derive(Clone, Copy)]
enum ItemChoice {
    /// The item at this index of `BatchRun::retry_queue`, which waits for another attempt.
    Retry(usize),
    /// The next item that has not had its turn.
    Next,
}

/// The part of a host's facts that gives its default number of slots.
#[derive(Deserialize)]
struct ProcessorFacts {
    processors: u32,
}

impl Fleet {
    /// Fills free slots, always on the host that runs the fewest items.
    pub(super) fn dispatch_items(&mut self, now: Now) {
        // Only the hosts on which a slot may have become free are checked, unless a change may concern any host.
        let mut hosts = std::mem::take(&mut self.batches.freed_hosts);
        if std::mem::take(&mut self.batches.must_check_all_hosts) {
            let waiting = self.batches.open.values().filter(|run| run.progress.pending > 0);
            hosts.extend(waiting.flat_map(|run| run.row.hosts.keys().cloned()));
        }

        let mut queue: BTreeSet<(usize, String)> = hosts
            .into_iter()
            .map(|host| (self.running_item_count(&host), host))
            .collect();
        while let Some((load, host)) = queue.pop_first() {
            if self.batches.open.is_empty() || load >= self.slot_count(&host) as usize {
                continue;
            }
            let Some((id, choice)) = self.choose_item(now, &host) else {
                continue;
            };

            // The batch stops, because all its further items would fail in the same way.
            if let Err(reason) = self.engine.check_secrets([&host], &self.batches.open[&id].row.options) {
                self.cancel_pending_items(id, &format!("{reason:#}"));
                queue.insert((load, host));
                continue;
            }

            if self.batches.running.len() >= RUNNING_ITEMS_MAX || self.engine.check_task_limit(1).is_err() {
                self.batches.hit_task_limit = true;
                return;
            }

            if self.start_item(now, id, choice, &host) {
                // The batch may start new items again, so the hosts that were passed over get another chance.
                let hosts = self
                    .batches
                    .open
                    .get(&id)
                    .into_iter()
                    .flat_map(|run| run.row.hosts.keys());
                queue.extend(
                    hosts
                        .filter(|other| **other != host)
                        .map(|other| (self.running_item_count(other), other.clone())),
                );
            }
            queue.insert((load + 1, host));
        }
    }

    fn running_item_count(&self, host: &str) -> usize {
        self.batches.jobs_by_host.get(host).map_or(0, BTreeSet::len)
    }

    /// Returns the value of the host's label `slots`, if it has one that is a number.
    fn labelled_slots(&self, host: &str) -> Option<u32> {
        self.engine.host_row(host)?.labels.get("slots")?.parse().ok()
    }

    /// Returns the number of items that a host may run at once: its label `slots`, or else its number of processors.
    fn slot_count(&mut self, host: &str) -> u32 {
        let slots = self
            .labelled_slots(host)
            .or_else(|| self.batches.processors.get(host).copied());
        let slots = slots.unwrap_or_else(|| {
            let facts = self
                .engine
                .host_row(host)
                .and_then(|row| serde_json::from_str(&row.facts).ok());
            let processors = facts.map_or(1, |facts: ProcessorFacts| facts.processors.max(1));
            self.batches.processors.insert(host.to_owned(), processors);
            processors
        });
        slots.min(SLOTS_MAX)
    }

    /// Returns whether a host belongs to a batch. A host with the same name in another cluster does not.
    pub(super) fn is_batch_host(&self, run: &BatchRun, host: &str) -> bool {
        self.engine
            .host_row(host)
            .is_some_and(|row| run.row.hosts.get(host) == Some(&row.cluster))
    }

    /// Returns whether a host would take an item of a batch if it had a free slot. After too many failures, a host is
    /// paused for that batch.
    fn accepts_items(&self, now: Now, run: &BatchRun, host: &str) -> bool {
        self.is_batch_host(run, host)
            && self.engine.absent_since(host).is_none()
            && !self.engine.has_exclusive_job(host)
            && self.labelled_slots(host) != Some(0)
            && run
                .host_results
                .get(host)
                .is_none_or(|record| record.paused_until <= now.steady)
    }

    /// Chooses the next item for a host. Of the batches that offer one, it takes the batch with the fewest running
    /// items.
    fn choose_item(&self, now: Now, host: &str) -> Option<(BatchId, ItemChoice)> {
        let runs = self
            .batches
            .open
            .values()
            .filter(|run| run.progress.pending > 0 && self.accepts_items(now, run, host));
        let offers = runs.filter_map(|run| Some((run, self.offered_item(now, run, host)?)));
        offers
            .min_by_key(|(run, _)| run.progress.running)
            .map(|(run, choice)| (run.row.id, choice))
    }

    /// Returns the item that a batch would run on a host, preferring items that wait for another attempt.
    ///
    /// An item returns to a host on which it has failed only if it has failed on all hosts that serve the batch.
    fn offered_item(&self, now: Now, run: &BatchRun, host: &str) -> Option<ItemChoice> {
        let has_tried =
            |item: &Item, host: &str| item.host == host || item.earlier_hosts.iter().any(|earlier| earlier == host);
        let mut serving = None;
        let may_run_here = |item: &Item| {
            let find_serving = || {
                run.row
                    .hosts
                    .keys()
                    .filter(|other| self.accepts_items(now, run, other))
                    .collect::<Vec<_>>()
            };
            !has_tried(item, host)
                || serving
                    .get_or_insert_with(find_serving)
                    .iter()
                    .all(|other| has_tried(item, other))
        };

        // The next item is either in memory, or is a plain number that need not be read from the database.
        let has_next = !run.prefetched.is_empty() || (run.needs_items() && run.can_generate_items());
        let next = (has_next && run.retry_queue.len() < RETRY_QUEUE_MAX).then_some(ItemChoice::Next);
        run.retry_queue
            .iter()
            .position(may_run_here)
            .map(ItemChoice::Retry)
            .or(next)
    }

    /// Starts the chosen item on a host. Returns true if this takes the batch below `RETRY_QUEUE_MAX`, so that it may
    /// start new items again.
    fn start_item(&mut self, now: Now, id: BatchId, choice: ItemChoice, host: &str) -> bool {
        let Some(run) = self.batches.modify(id) else {
            return false;
        };
        let was_blocked = run.retry_queue.len() == RETRY_QUEUE_MAX;

        let (number, item, earlier_hosts) = run.take_item(choice);
        // An item gets a slot number only if the batch's command has the placeholder `{%}`.
        let slot = run.row.template().has_slot().then(|| run.free_slot());
        let (action, options) = run.row.item_action(&item, number, slot.unwrap_or(0));

        let progress = &mut run.progress;
        let row = &run.row;
        progress.pending -= 1;
        progress.running += 1;
        progress.state = State::Running;
        progress.reason = None;

        let stage = job::Stage { options, ..job::Stage::new(action, row.timeout) };
        let name = format!("batch {id} item {number}");
        let job = self.engine.submit_item(now, &row.author, name, stage, host);

        let item = Item {
            number,
            item,
            state: State::Running,
            reason: None,
            job,
            host: host.into(),
            earlier_hosts,
            slot,
        };
        self.save_batch(BatchChange::Item(id, item.clone()));
        self.batches.add_running(id, item);

        was_blocked
    }
}

impl BatchRun {
    /// Returns the lowest slot number from 1 that no running item uses. It replaces `{%}` in the item's command.
    fn free_slot(&self) -> u32 {
        let count = self.used_slots.len() as u32;
        let has_gap = self.used_slots.last().is_some_and(|&last| last > count);
        if !has_gap {
            return count + 1;
        }

        (1..)
            .zip(&self.used_slots)
            .find(|(free, taken)| free != *taken)
            .map_or(count + 1, |(free, _)| free)
    }

    /// Takes the chosen item. Returns its number, its text, and the hosts of its attempts so far.
    fn take_item(&mut self, choice: ItemChoice) -> (u32, String, Vec<String>) {
        if let ItemChoice::Retry(index) = choice
            && let Some(Item { number, item, host, mut earlier_hosts, .. }) = self.retry_queue.remove(index)
        {
            earlier_hosts.push(host);
            return (number, item, earlier_hosts);
        }

        // In a batch without a list, the text of an item is its number. `read_from` is the number of the first item
        // after those in memory.
        let (number, item) = self
            .prefetched
            .pop_front()
            .unwrap_or_else(|| (self.read_from, self.read_from.to_string()));
        let next = number + 1;
        self.read_from = self.read_from.max(next);
        self.progress.next = next;
        // `fresh` is the number of the first item that has never started. A retry of the batch does not reset it.
        self.progress.fresh = self.progress.fresh.max(next);
        (number, item, Vec::new())
    }
}
