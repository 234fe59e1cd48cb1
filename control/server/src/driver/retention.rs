//! The periodic clean-up, which deletes old jobs, batches, events and logs.

use std::thread;
use std::time::{Duration, Instant};

use hearsay_control::model::time::Time;
use tracing::warn;

use super::Driver;
use crate::clock::wall_time;
use crate::logs;
use crate::store::{CLEANUP_JOBS_MAX, StoreError};

/// The time for which ended jobs and events are kept.
const RETENTION_PERIOD: Duration = Duration::from_secs(90 * 86_400);
/// The interval between two clean-ups.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

impl Driver {
    /// Deletes old batches and jobs with their logs, if a clean-up is due. One call deletes a limited number, and the
    /// clean-up stays due while more remain.
    pub(super) fn clean_up_if_due(&mut self) {
        if self.cleaned_at.is_some_and(|last| last.elapsed() < CLEANUP_INTERVAL) {
            return;
        }

        // Save pending changes first, because they may include a late report about an old job.
        self.flush();

        let now = wall_time();
        let cutoff = Time(now.0.saturating_sub(RETENTION_PERIOD.as_millis() as u64));
        let warn = |error: &StoreError| warn!(%error, "cannot delete old jobs");
        let (mut jobs, has_deleted_batches) = self
            .store
            .delete_expired_batches(cutoff, now)
            .inspect_err(warn)
            .unwrap_or_default();
        let has_more = if has_deleted_batches {
            // Erase the remains of the deleted rows from the database's files. Other jobs wait for a later call.
            self.store.purge_deleted();
            true
        } else {
            jobs = self
                .store
                .delete_expired(cutoff, now)
                .inspect_err(warn)
                .unwrap_or_default();
            jobs.len() >= CLEANUP_JOBS_MAX
        };

        // The newest job's row stays, because the numbering continues from it. If a user has removed that job, which
        // only marks the row, its logs must still go.
        jobs.extend(self.store.removed_newest_job().inspect_err(warn).unwrap_or_default());
        self.cleaned_at = (!has_more).then(Instant::now);

        let data = self.data_folder.clone();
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
