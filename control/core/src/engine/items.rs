//! The engine's support for batches.
//!
//! Each attempt of an item is a job with one task. Such jobs record no events, and their tasks end only when the server
//! has all their output.

use super::{Answer, Engine, Refusal, TaskPlace};
use crate::model::job::{self, JobId, Task};
use crate::model::time::Now;
use crate::session::TaskResult;

impl Engine {
    /// Starts the job of an item on a host that has a session, and returns the job's number.
    pub(crate) fn submit_item(&mut self, now: Now, author: &str, name: String, stage: job::Stage, host: &str) -> JobId {
        // The job is marked before it is created, so that its creation records no event.
        self.item_jobs.insert(self.last_job + 1);

        let request_key = None;
        let exclusive = false;
        self.submit_stages(
            now,
            author,
            name,
            request_key,
            exclusive,
            vec![(stage, vec![host.to_owned()])],
        )
    }

    /// Marks a job that was loaded from the database as the job of an item.
    pub(crate) fn mark_as_item(&mut self, id: JobId) {
        self.item_jobs.insert(id);
    }

    /// Cancels a job, and records who did so in the history, even if the job is an item's.
    pub(super) fn cancel_with_event(&mut self, now: Now, who: &str, id: JobId) -> Result<Answer, Refusal> {
        let item = self.item_jobs.take(&id);
        let answer = self.cancel_job(now, who, id);
        self.item_jobs.extend(item);
        answer
    }

    /// Cancels the jobs of items without recording events.
    pub(crate) fn cancel_items(&mut self, now: Now, who: &str, jobs: &[JobId]) {
        for &id in jobs {
            // A refusal is ignored, because the job may just have ended.
            let _ = self.cancel_job(now, who, id);
        }
        self.advance_jobs(now);
    }

    /// Gives up the task of an item. If its host reconnects with the command still running, the command is cancelled.
    pub(crate) fn abandon_item(&mut self, now: Now, id: JobId, reason: &str) {
        if self.is_job_open(id) {
            self.abandon_task(now, TaskPlace { job: id, stage: 0, task: 0 }, reason.to_owned());
            self.advance_jobs(now);
        }
    }

    pub(crate) fn has_exclusive_job(&self, host: &str) -> bool {
        self.exclusive_queues.contains_key(host)
    }

    pub(crate) fn last_event(&self) -> u64 {
        self.last_event
    }

    /// Holds back the result of an item whose output has not fully arrived, and returns whether it did. `saved` is the
    /// length of the log that the server has.
    ///
    /// If the host dies now, the item is lost and may run again, rather than succeeding without its output. If only the
    /// session ends, the agent repeats the result.
    pub(super) fn hold_result(&mut self, name: &str, result: &TaskResult, saved: u64) -> bool {
        let Some(host) = self.hosts.get_mut(name).filter(|_| result.log_bytes > saved) else {
            return false;
        };
        let is_item = host
            .running
            .get(&result.order)
            .is_some_and(|place| self.item_jobs.contains(&place.job));
        let Some(session) = host.session.as_mut().filter(|_| is_item) else {
            return false;
        };

        session.held_results.insert(result.order, result.clone());
        true
    }

    /// Processes a result that was held back, if its output is now complete.
    pub(super) fn release_result(&mut self, now: Now, name: &str, order: u64, saved: u64) {
        let Some(session) = self.hosts.get_mut(name).and_then(|host| host.session.as_mut()) else {
            return;
        };
        if session
            .held_results
            .get(&order)
            .is_some_and(|result| result.log_bytes <= saved)
            && let Some(result) = session.held_results.remove(&order)
        {
            // Only a task whose job has ended would have to be supplied from the database.
            let stored_task = None;
            self.on_result(now, name, &result, saved, stored_task);
        }
    }

    /// Processes the held-back result of a task whose deadline has passed. Returns false if there is no such result.
    pub(super) fn release_overdue_result(&mut self, now: Now, place: TaskPlace) -> bool {
        let Task { host, order_number, .. } = self.task(place).clone();
        let session = self.hosts.get_mut(&host).and_then(|host| host.session.as_mut());
        let result = session
            .zip(order_number)
            .and_then(|(session, order)| session.held_results.remove(&order));
        let Some(result) = result else { return false };

        let saved_log_bytes = 0;
        let stored_task = None;
        self.on_result(now, &host, &result, saved_log_bytes, stored_task);
        true
    }
}
