//! Erases individual jobs on request. A removed job keeps its row, hidden and without content, so that a repeated
//! request with its idempotency key starts nothing.
//!
//! A job cannot be removed while larger work needs it: a batch, an operation on a service, or an update.

use hearsay_control::engine::{Problem, Refusal};
use hearsay_control::model::job::JobId;

use super::database::{Database, Result, params};
use super::rows::{read_u64, sql_int};
use super::{Store, unknown_job};

/// The statements that erase the job `?1`. The events of the job and its tasks lose their details, but keep the
/// account, the kind, the host and the final state.
pub(super) const ERASE_STATEMENTS: &[&str] = &[
    "DELETE FROM stage WHERE job_id = ?1",
    "DELETE FROM job_options WHERE job_id = ?1",
    "UPDATE job SET is_removed = 1, name = '', reason = NULL, ended_at = coalesce(ended_at, created_at),
       state = CASE WHEN ended_at IS NULL THEN 'FAILED' ELSE state END WHERE id = ?1",
    "UPDATE event SET detail = CASE WHEN detail LIKE 'SUCCESSFUL%' THEN 'SUCCESSFUL'
       WHEN detail LIKE 'FAILED%' THEN 'FAILED' WHEN detail LIKE 'CANCELED%' THEN 'CANCELED' ELSE '' END
     WHERE job_id = ?1 AND (what LIKE 'job.%' OR what LIKE 'task.%')",
];

pub(super) fn erase_job(database: &Database, job: JobId) -> Result<()> {
    ERASE_STATEMENTS
        .iter()
        .try_for_each(|sql| database.execute(sql, params![sql_int(job)]))
}

impl Store {
    /// Returns the reason why a job cannot be removed now, or `None` if it can.
    pub(crate) fn removal_refusal(&self, id: JobId) -> Result<Option<Refusal>> {
        let conflict = |detail| Ok(Some(Refusal::new(Problem::Conflict, detail)));
        let sql = "SELECT ended_at FROM job WHERE id = ?1 AND is_removed = 0";
        match self.query_one(sql, params![sql_int(id)], |row| row.get::<Option<i64>>(0))? {
            None => return Ok(Some(unknown_job(id))),
            Some(None) => return conflict(format!("job {id} is still open: wait for its end, or cancel it")),
            Some(Some(_)) => {}
        }

        if let Some(batch) = self.batch_of_job(id)? {
            return conflict(format!(
                "job {id} ran an item of batch {batch}: `hearsay batch rm {batch}` removes all"
            ));
        }

        // An operation has the number of its job, and `rollbacks` lists its rollback jobs.
        let operation = self
            .open_operations()?
            .into_iter()
            .find(|operation| operation.id == id || operation.rollbacks.contains(&id));
        if let Some(operation) = operation {
            let service = operation.service;
            return conflict(format!(
                "job {id} belongs to an open change of the service {service}: wait for its end"
            ));
        }

        let update = self.update_of_action(id, self.first_action(id)?.as_ref())?;
        let Some(update) = update else { return Ok(None) };
        // The noun is `update` or `patch`.
        let noun = update.release.noun();
        let number = update.id;
        if update.ended_at.is_none() {
            return conflict(format!(
                "job {id} belongs to {noun} {number}, which is still open: wait for its end"
            ));
        }
        if self.can_roll_back(&update)? {
            return conflict(format!(
                "job {id} belongs to {noun} {number}, which can still be rolled back: remove it once that is rolled \
                 back or replaced"
            ));
        }

        Ok(None)
    }

    /// Returns the newest job if it has been removed. The clean-up never deletes the row of the newest job.
    pub(crate) fn removed_newest_job(&self) -> Result<Option<JobId>> {
        self.query_one(
            "SELECT id FROM job WHERE id = (SELECT max(id) FROM job) AND is_removed = 1",
            &[],
            |row| read_u64(row, 0),
        )
    }

    /// Returns whether somebody has removed this job.
    pub(crate) fn is_job_removed(&self, id: JobId) -> Result<bool> {
        let sql = "SELECT id FROM job WHERE id = ?1 AND is_removed = 1";
        Ok(self.query_one(sql, params![sql_int(id)], |_| Ok(()))?.is_some())
    }
}
