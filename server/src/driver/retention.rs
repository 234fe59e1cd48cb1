//! The driver's periodic clean-up, which deletes old jobs, batches, events and logs.

use std::thread;
use std::time::{Duration, Instant};

use control::model::time::Time;
use tracing::warn;

use super::Driver;
use crate::clock::wall;
use crate::logs;
use crate::store::{Failure, JOBS_MAX};

/// The time for which ended jobs and events are kept.
const KEPT: Duration = Duration::from_secs(90 * 86_400);
/// The interval between two clean-ups.
const CLEAN: Duration = Duration::from_secs(600);

impl Driver {
    /// Deletes old batches and jobs with their logs, if a clean-up is due. One call deletes a limited number, and the
    /// clean-up stays due while more remain.
    pub(super) fn clean(&mut self) {
        if self.cleaned.is_some_and(|last| last.elapsed() < CLEAN) {
            return;
        }

        // Save pending changes first, because they may include a late report about an old job.
        self.flush();

        let now = wall();
        let cutoff = Time(now.0.saturating_sub(KEPT.as_millis() as u64));
        let warn = |error: &Failure| warn!(%error, "cannot delete old jobs");
        let (mut jobs, mut has_more) = self
            .store
            .clean_batches(cutoff, now)
            .inspect_err(warn)
            .unwrap_or_default();
        if has_more {
            self.store.forget_deleted();
        } else {
            jobs = self.store.clean(cutoff, now).inspect_err(warn).unwrap_or_default();
            has_more = jobs.len() >= JOBS_MAX;
        }

        // The row of the newest job is never deleted, but its logs must go if the job was removed.
        jobs.extend(self.store.removed_newest_job().inspect_err(warn).unwrap_or_default());
        self.cleaned = (!has_more).then(Instant::now);

        let data = self.data.clone();
        // Delete the logs on another thread, because the disk may be slow. Nothing writes to them any more.
        thread::spawn(move || {
            for job in jobs {
                if let Err(error) = logs::remove(&data, job) {
                    warn!(job, %error, "cannot delete the logs of an old job");
                }
            }
        });
    }
}
