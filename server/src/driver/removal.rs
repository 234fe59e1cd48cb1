//! Removes an ended job.

use control::engine::Answer;
use control::model::job::JobId;

use super::{Driver, Reply};
use crate::store::{self, Write};

/// Kind of the event.
const REMOVED: &str = "job.removed";

impl Driver {
    pub(super) fn remove_job(&mut self, who: &str, id: JobId, reply: Reply<Answer>) -> store::Result<()> {
        // The rows must be there in their last state.
        self.flush();
        if let Some(refusal) = self.store.refuse_removal(id)? {
            let _ = reply.send(Err(refusal));
            return Ok(());
        }
        // A host may still be sending output.
        self.sessions.values_mut().for_each(|session| session.logs.retain(|_, log| log.job != id));
        self.fleet.note(self.now(), who, REMOVED, Some(id), String::new());
        self.writes.push((Write::RemoveJob(id), reply));
        // No later message may read the rows, and write them back.
        self.flush();
        self.store.forget_deleted();
        Ok(())
    }
}
