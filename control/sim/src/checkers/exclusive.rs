//! Checks the property `exclusive` of the control plane's simulation: a host runs at most one exclusive command at a
//! time, and belongs to at most one running exclusive job.

use std::collections::BTreeMap;

use hearsay_control::model::job::{JobId, State};

use super::Verdict;
use crate::process::Command;
use crate::store::Store;

/// The running exclusive job of each host.
#[derive(Debug, Default)]
pub(in super::super) struct ExclusiveChecker {
    owners: BTreeMap<String, JobId>,
}

impl ExclusiveChecker {
    /// Checks the command `new`, which is starting, against the `others` that run on its host.
    pub(in super::super) fn check_start<'a>(new: &Command, mut others: impl Iterator<Item = &'a Command>) -> Verdict {
        match others.find(|other| new.is_exclusive && other.is_exclusive) {
            Some(other) => Err(format!("tasks {} and {} run at once on one host", other.task, new.task)),
            None => Ok(()),
        }
    }

    /// Checks a job that has just been saved. A running exclusive job takes over its hosts, and releases them when it
    /// no longer runs.
    pub(in super::super) fn on_job_saved(&mut self, store: &Store, id: JobId) -> Verdict {
        let job = &store.jobs[&id];
        if !job.exclusive {
            return Ok(());
        }
        if job.state != State::Running {
            self.owners.retain(|_, owner| *owner != id);
            return Ok(());
        }

        for task in store.job(id).tasks {
            let owner = *self.owners.entry(task.host.clone()).or_insert(id);
            if owner != id {
                return Err(format!(
                    "the exclusive jobs {owner} and {id} run at once on {}",
                    task.host
                ));
            }
        }
        Ok(())
    }

    /// Forgets the running jobs. This is called when the database is restored from a backup.
    pub(in super::super) fn reset(&mut self) {
        self.owners.clear();
    }
}
