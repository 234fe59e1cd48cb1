//! The driver's handling of a request to remove a job that has ended.

use hearsay_control::engine::Answer;
use hearsay_control::model::job::JobId;

use super::{Driver, Reply};
use crate::store::{self, StoreWrite};

/// The kind of the event that records the removal.
const JOB_REMOVED: &str = "job.removed";

impl Driver {
    pub(super) fn remove_job(&mut self, who: &str, id: JobId, reply: Reply<Answer>) -> store::Result<()> {
        // Save pending changes first, so that the rows read below are current.
        self.flush();
        if let Some(refusal) = self.store.removal_refusal(id)? {
            let _ = reply.send(Err(refusal));
            return Ok(());
        }

        // Drop the job's open logs, because a host may still be sending output.
        for session in self.sessions.values_mut() {
            session.logs.retain(|_, log| log.job != id);
        }
        self.fleet.note(self.now(), who, JOB_REMOVED, Some(id), String::new());
        self.pending_writes.push((StoreWrite::RemoveJob(id), reply));

        // Save at once, so that no later message can read the job's rows and write them back.
        self.flush();
        // This removes the remains of the deleted rows from the database's files, as far as it can without delay.
        self.store.purge_deleted();
        Ok(())
    }
}
