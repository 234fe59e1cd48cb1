//! Reboots the hosts of a patch after their installation, if the patch asks for that.
//!
//! Each reboot is a job of its own, with two steps: the host reboots once its services can spare it, and then waits for
//! its units and members. The host keeps its turn until that job ends, so that no other host of its services changes.
//! The job is not exclusive, because the patch's own job is still open and keeps other exclusive jobs away.
//!
//! A reboot that has begun is not interrupted when the patch fails elsewhere. A restore could otherwise reach the host
//! while it shuts down.

use super::Fleet;
use super::requests::{TIMEOUT_MARGIN, step_stage};
use super::rollout::{Rollout, RolloutHost};
use super::turns::{member_rules, time_for_members};
use crate::model::job::{self, JobId, Task};
use crate::model::step::{Step, Target};
use crate::model::time::Now;
use crate::model::update::HostState;

impl Rollout {
    /// Returns whether a host of a running patch has installed, and its reboot has yet to start.
    pub(super) fn is_reboot_due(&self, host: &RolloutHost) -> bool {
        let is_running = self.has_open_job && self.row.reason.is_none();
        let has_installed = host.row.state == HostState::Updated && host.row.reboot_job.is_none();

        // A host is spared only if it has said so. If its report was lost, a needless reboot does less harm than a
        // patch that claims success while the old kernel runs.
        is_running && has_installed && self.row.release.reboot().is_some() && !host.row.notes.stays_up
    }
}

impl Fleet {
    /// Starts the reboot of each host of a running patch that has installed, and needs one.
    pub(super) fn start_due_reboots(&mut self, now: Now, id: JobId) {
        let rollout = &self.rollouts[&id];
        let due = rollout.hosts.values().filter(|host| rollout.is_reboot_due(host));
        for host in Vec::from_iter(due.map(|host| host.row.host.clone())) {
            self.start_reboot(now, id, &host);
        }
    }

    fn start_reboot(&mut self, now: Now, id: JobId, host: &str) {
        let update = &self.rollouts[&id].row;
        let release = &update.release;
        let placement = self.placement_for(update);
        let target = Target {
            members: member_rules(update, &placement, [host].into_iter()),
            ..Target::new(release, &update.ticket)
        };

        let margin = time_for_members(release, placement.members_on(host).len()) + TIMEOUT_MARGIN;
        let reboot_timeout = release.timeout + margin;
        // The units get the time `ready` to start, and then the health check gets it again.
        let resume_timeout = release.ready * 2 + release.soak + margin;
        let no_parallel_limit = 0;
        let stage = |step, timeout| step_stage(&step, no_parallel_limit, timeout, vec![host.to_owned()]);
        let stages = vec![
            stage(Step::Reboot(target.clone()), reboot_timeout),
            stage(Step::Resume(target), resume_timeout),
        ];

        let name = format!("reboot {host} (patch {id})");
        let idempotency_key = None;
        let exclusive = false;
        let job = self
            .engine
            .submit_stages(now, &update.author, name, idempotency_key, exclusive, stages);

        self.reboot_jobs.insert(job, id);
        self.change_update_host(id, host, |row| row.reboot_job = Some(job));
    }

    /// Returns whether the job that reboots a host is open.
    pub(super) fn is_rebooting(&self, host: &RolloutHost) -> bool {
        host.row
            .reboot_job
            .is_some_and(|job| self.reboot_jobs.contains_key(&job))
    }

    /// Reacts to the end of a task in a job that reboots a host. Any end but a success fails the patch.
    pub(super) fn on_reboot_task_ended(&mut self, task: &Task) {
        let id = self.reboot_jobs[&task.job];
        let host = &task.host;

        let is_successful = task.state == job::State::Successful;
        if is_successful && matches!(self.engine.step_of(task), Some(Step::Reboot(_))) {
            return;
        }

        if is_successful {
            self.change_update_host(id, host, |row| row.rebooted = true);
        } else {
            self.change_update_host(id, host, |row| {
                row.failed = true;
                row.reason = row.reason.take().or_else(|| task.reason.clone());
            });
            self.fail_update(id, task.reason_with_host());
        }
    }

    /// Ends the turn of a host whose reboot job has ended.
    pub(super) fn on_reboot_ended(&mut self, job: JobId) {
        self.reboot_jobs.remove(&job);
        self.wake_updates();
    }
}
