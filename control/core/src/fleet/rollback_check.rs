//! Asks the hosts of services whether a requested rollback would remove a program that one of their members runs.
//!
//! A restore refuses that by itself. But other hosts might have their old version by then, and the refusing host would
//! count as inconsistent although nothing is wrong with it. So the rollback of a successful update begins with a job
//! that only asks. If that job fails, the update is SUCCESSFUL again, and no host has changed.

use super::Fleet;
use super::requests::{TIMEOUT_MARGIN, step_stage};
use crate::model::job::{self, Job, JobId};
use crate::model::step::{Step, Target};
use crate::model::time::Now;
use crate::model::update::{HostState, SavedUpdate, UpdateHost};

impl Fleet {
    /// Starts the job that checks the rollback of an update, unless none of its hosts needs to be asked and can be.
    pub(super) fn start_rollback_check(&mut self, now: Now, who: &str, saved: &SavedUpdate) -> Option<JobId> {
        let update = &saved.update;
        if !update.state.is_applied() || update.ignore_services {
            return None;
        }

        let placement = self.placement();
        let is_asked = |row: &&UpdateHost| {
            let will_change = row.state == HostState::Owed && !row.unchanged;
            will_change && !placement.members_on(&row.host).is_empty() && self.engine.absent_since(&row.host).is_none()
        };
        let hosts = Vec::from_iter(saved.hosts.iter().filter(is_asked).map(|row| row.host.clone()));
        if hosts.is_empty() {
            return None;
        }

        let step = Step::CheckRestore(Target::new(&update.release, &update.ticket));
        let no_parallel_limit = 0;
        let timeout = update.release.timeout + TIMEOUT_MARGIN;
        let stages = vec![step_stage(&step, no_parallel_limit, timeout, hosts)];

        let name = format!("{step} ({} {})", update.release.noun(), update.id);
        let idempotency_key = None;
        let exclusive = false;
        Some(
            self.engine
                .submit_stages(now, who, name, idempotency_key, exclusive, stages),
        )
    }

    /// Returns the open update whose rollback this job checks.
    pub(super) fn update_checked_by(&self, job: JobId) -> Option<JobId> {
        let mut rows = self.rollouts.values().map(|rollout| &rollout.row);
        rows.find(|row| row.rollback_check == Some(job)).map(|row| row.id)
    }

    /// Keeps the reason of the first host on which the check has failed, since the job's own reason only counts them.
    pub(super) fn on_rollback_objection(&mut self, id: JobId, reason: String) {
        self.change_update(id, |row| {
            row.rollback_refusal = row.rollback_refusal.take().or(Some(reason));
        });
    }

    /// Lets the rollback begin if its check has succeeded, and otherwise takes the request back.
    pub(super) fn on_rollback_check_ended(&mut self, id: JobId, check: &Job) {
        self.change_update(id, |row| row.rollback_check = None);
        self.updates_to_advance.insert(id);

        // A repeated request may have ignored the services meanwhile. An update with an inconsistent host cannot become
        // SUCCESSFUL again, so its restores go on, and each of them checks for itself.
        let rollout = &self.rollouts[&id];
        let is_overruled = rollout.row.ignore_services || !rollout.hosts_in(&[HostState::Inconsistent]).is_empty();
        if check.state == job::State::Successful || is_overruled {
            return self.change_update(id, |row| row.rollback_refusal = None);
        }

        for host in rollout.hosts_in(&[HostState::Owed, HostState::Restored]) {
            self.change_update_host(id, &host, |row| row.state = HostState::Updated);
        }
        self.change_update(id, |row| {
            row.reason = None;
            row.rollback_refusal
                .get_or_insert_with(|| check.reason.clone().unwrap_or_default());
        });
    }
}
