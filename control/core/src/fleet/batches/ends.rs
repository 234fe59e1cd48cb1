//! Handles the end of an item's attempt and the end of a whole batch. This module decides whether an item is tried
//! again, pauses hosts that keep failing, and gives up on absent hosts.

use std::time::Duration;

use super::{BatchChange, BatchRun, Fleet};
use crate::model::batch::{BatchId, Item, failed_items_reason};
use crate::model::job::{JobId, State, Task};
use crate::model::time::Now;

/// The number of consecutive failed items after which a host is paused, if another host succeeds with the same batch.
const CONSECUTIVE_FAILURES_MAX: u32 = 5;
/// The length of that pause, during which the host gets no items of the batch.
const HOST_PAUSE: Duration = Duration::from_secs(60);

/// After a host has had no session for this long, its items run elsewhere if they have attempts left. This timeout is
/// needed because gossip membership does not know every host, and so may never declare this one dead.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(60);

impl BatchRun {
    /// Returns whether an item may have another attempt.
    fn may_retry(&self, item: &Item) -> bool {
        item.earlier_hosts.len() < self.row.retries as usize
            && self.progress.cancelled_at.is_none()
            && !self.has_reached_max_failures()
    }

    /// Returns whether the batch has reached its limit `max_failures`.
    fn has_reached_max_failures(&self) -> bool {
        self.row.max_failures.is_some_and(|max| self.progress.failed >= max)
    }
}

impl Fleet {
    /// Counts the outcome of an item's attempt, and queues the item again if it failed and may be repeated.
    pub(super) fn on_item_ended(&mut self, now: Now, task: &Task) {
        let batches = &mut self.batches;
        let Some((id, mut item)) = batches.running.remove(&task.job) else {
            return;
        };
        if let Some(jobs) = batches.jobs_by_host.get_mut(&task.host)
            && jobs.remove(&task.job)
            && jobs.is_empty()
        {
            batches.jobs_by_host.remove(&task.host);
        }
        batches.freed_hosts.insert(task.host.clone());

        let Some(run) = batches.modify(id) else { return };
        let is_retried = task.state == State::Failed && run.may_retry(&item);
        item.state = if is_retried { State::Pending } else { task.state };
        item.reason.clone_from(&task.reason);

        run.progress.running -= 1;
        // This slot is the number that replaced `{%}` in the item's command.
        if let Some(slot) = &item.slot {
            run.used_slots.remove(slot);
        }
        match item.state {
            State::Successful => run.progress.successful += 1,
            State::Failed => run.progress.failed += 1,
            State::Canceled => run.progress.canceled += 1,
            State::Pending | State::Running => run.progress.pending += 1,
        }

        let failures = (run.has_reached_max_failures() && run.progress.pending > 0).then_some(run.progress.failed);
        if is_retried {
            run.retry_queue.push_back(item.clone());
            batches.must_check_all_hosts = true;
        }

        self.save_batch(BatchChange::Item(id, item));
        if let Some(failures) = failures {
            let plural = if failures == 1 { "" } else { "s" };
            self.cancel_pending_items(id, &format!("stopped after {failures} failed item{plural}"));
        }

        // An attempt without a reported result says nothing about whether the command works on that host.
        if task.reported_at.is_some() && task.state != State::Canceled {
            self.note_host_result(now, id, &task.host, task.state == State::Successful);
        }
    }

    /// Notes a host's result, and pauses the host if it keeps failing while another one succeeds. A failing host would
    /// otherwise use up the items fastest.
    fn note_host_result(&mut self, now: Now, id: BatchId, host: &str, has_succeeded: bool) {
        let Some(run) = self.batches.open.get_mut(&id) else {
            return;
        };
        let record = run.host_results.entry(host.to_owned()).or_default();
        if record.paused_until > now.steady {
            return;
        }

        record.last_succeeded = has_succeeded;
        record.consecutive_failures = if has_succeeded {
            0
        } else {
            record.consecutive_failures + 1
        };
        let failures = record.consecutive_failures;
        let is_connected = |other: &str| self.engine.absent_since(other).is_none();
        if failures < CONSECUTIVE_FAILURES_MAX
            || !run
                .host_results
                .iter()
                .any(|(other, results)| results.last_succeeded && is_connected(other))
        {
            return;
        }

        let until = now.steady + HOST_PAUSE;
        if let Some(record) = run.host_results.get_mut(host) {
            record.consecutive_failures = 0;
            record.paused_until = until;
        }
        self.batches.alarms.insert((until, host.to_owned()));
        self.batches.must_check_all_hosts = true;

        let detail = format!(
            "{host} failed {failures} items in a row, and gets none for {} s",
            HOST_PAUSE.as_secs()
        );
        self.record_batch_event(now, "server", "batch.host_resting", id, Some(host), &detail);
    }

    /// Sets an alarm for the time at which a host without a session has been absent for too long.
    pub(super) fn set_absence_alarm(&mut self, host: &str) {
        if let Some(since) = self.engine.absent_since(host).filter(|_| !self.batches.open.is_empty()) {
            self.batches.alarms.insert((since + ABSENCE_TIMEOUT, host.to_owned()));
        }
    }

    /// Abandons the items that have attempts left on a host that has been absent for too long.
    pub(super) fn abandon_items_if_absent(&mut self, now: Now, host: &str) {
        if self
            .engine
            .absent_since(host)
            .is_none_or(|since| since + ABSENCE_TIMEOUT > now.steady)
        {
            return;
        }

        let may_retry = |job: &JobId| {
            let (id, item) = &self.batches.running[job];
            self.batches.open.get(id).is_some_and(|run| run.may_retry(item))
        };
        let jobs: Vec<JobId> = self
            .batches
            .jobs_by_host
            .get(host)
            .into_iter()
            .flatten()
            .copied()
            .filter(may_retry)
            .collect();
        for job in jobs {
            let reason = format!("{host} has not been connected for {} s", ABSENCE_TIMEOUT.as_secs());
            self.engine.abandon_item(now, job, &reason);
        }
    }

    /// Cancels the waiting items of a batch.
    pub(super) fn cancel_pending_items(&mut self, id: BatchId, reason: &str) {
        let Some(run) = self.batches.modify(id) else { return };
        run.progress.canceled += std::mem::take(&mut run.progress.pending);
        run.progress.reason = Some(reason.to_owned());

        run.prefetched.clear();
        for item in std::mem::take(&mut run.retry_queue) {
            self.save_batch(BatchChange::Item(id, Item { state: State::Canceled, ..item }));
        }
    }

    /// Cancels the waiting items of a batch because the database no longer has them.
    pub(super) fn cancel_lost_items(&mut self, id: BatchId) {
        self.cancel_pending_items(id, "the database has lost its list of items");
    }

    /// Ends a batch that has no open item. For a batch with waiting items, it updates the reason why they wait.
    pub(super) fn advance_batch(&mut self, now: Now, id: BatchId) {
        let Some(run) = self.batches.open.get(&id) else { return };
        let progress = &run.progress;
        if progress.pending > 0 {
            let mut hosts = run
                .row
                .hosts
                .keys()
                .filter(|host| self.is_batch_host(run, host))
                .peekable();
            // The next items are not in memory, and only plain numbers can be generated without reading the database.
            let waits_for_database = || run.needs_items() && !run.can_generate_items();
            let waiting_reason = if progress.running > 0 || waits_for_database() {
                None
            } else if hosts.peek().is_none() {
                return self.cancel_pending_items(id, "all its hosts were removed");
            } else if hosts.any(|host| self.engine.absent_since(host).is_none()) {
                Some("waits for a free slot")
            } else {
                Some("waits for one of its hosts to connect")
            };

            if progress.reason.as_deref() != waiting_reason
                && let Some(run) = self.batches.modify(id)
            {
                run.progress.reason = waiting_reason.map(str::to_owned);
            }
        } else if progress.running == 0 {
            self.end_batch(now, id);
        }
    }

    fn end_batch(&mut self, now: Now, id: BatchId) {
        let Some(BatchRun { row, mut progress, .. }) = self.batches.open.remove(&id) else {
            return;
        };
        self.batches.unsaved.remove(&id);

        let missing = row.count - progress.successful;
        (progress.state, progress.reason) = match progress.reason.take() {
            _ if missing == 0 => (State::Successful, None),
            reason if progress.cancelled_at.is_some() => (State::Canceled, reason),
            Some(reason) => (State::Failed, Some(reason)),
            None => (State::Failed, Some(failed_items_reason(missing, row.count))),
        };
        progress.ended_at = Some(now.wall);

        let reason = progress.reason.as_ref().map_or_default(|reason| format!(", {reason}"));
        let detail = format!("{}{reason}", progress.state.name());
        self.save_batch(BatchChange::Progress(id, progress));
        self.record_batch_event(now, "server", "batch.ended", id, None, &detail);
    }
}
