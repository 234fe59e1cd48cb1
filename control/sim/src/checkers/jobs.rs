//! Checks the property `jobs` of the control plane's simulation: every job ends, whatever the hosts and the network do,
//! and an ended job has no open task.

use std::time::Duration;

use super::Verdict;
use crate::store::Store;

/// Checks that no job or task is open. `waited` only appears in the message.
pub(in super::super) fn check_jobs_ended(store: &Store, waited: Duration) -> Verdict {
    if let Some(job) = store.jobs.values().find(|job| job.state.is_open()) {
        return Err(format!("job {} is open after {} s: {job:?}", job.id, waited.as_secs()));
    }
    match store.tasks.values().find(|task| task.state.is_open()) {
        Some(task) => Err(format!(
            "job {} has ended, and a task of it is open: {task:?}",
            task.job
        )),
        None => Ok(()),
    }
}
