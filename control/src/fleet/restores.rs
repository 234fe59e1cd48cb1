//! Runs the restores of an update that is rolling back. A *rollout* is the state in memory of an open update.
//!
//! Each host that was told to install *owes* a restore of its old version, and gets restore jobs until one succeeds or
//! too many have failed. A restore ends *without a verdict* if it was cancelled, was not reported, or asked to be
//! repeated later.
//!
//! The `row` of an update or of one of its hosts is the part of its state that is saved in the database.

use std::time::Duration;

use super::Fleet;
use super::requests::{restore_timeout, step_stage};
use super::rollout::RolloutHost;
use crate::model::job::{self, JobId, Task};
use crate::model::step::{LATER, Step, Target};
use crate::model::time::Now;
use crate::model::update::HostState;

/// The delay before a restore is repeated. It doubles each time that the restore ends without a verdict.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The upper limit of the doubled delay.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

/// The number of failed restores after which a host is *inconsistent*: its version is uncertain, and it gets no further
/// steps unless somebody asks.
const FAILED_RESTORES_MAX: u32 = 3;

/// After a host has had no session for this long, it is marked as deferred, which means that its restore cannot be
/// expected soon.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of consecutive restores without a verdict after which a host is marked as deferred.
const POSTPONEMENTS_MAX: u32 = 3;

/// The maximum number of restore jobs that the row of a host lists.
const LISTED_JOBS_MAX: usize = 10;

impl Fleet {
    /// Starts the restores of an update that may start now, and sets the time of the next check.
    ///
    /// Hosts on which the update failed restore at once. Of the other hosts, at most `parallel` restore at a time.
    pub(super) fn start_due_restores(&mut self, now: Now, id: JobId) {
        let Some(rollout) = self.rollouts.get(&id) else { return };

        let is_busy = |member: &RolloutHost| member.is_restoring || self.engine.has_active_task(&member.row.host, id);
        let owing = rollout
            .hosts
            .values()
            .filter(|member| member.row.state == HostState::Owed);
        let (busy, idle): (Vec<&RolloutHost>, Vec<&RolloutHost>) = owing.partition(|member| is_busy(member));
        let changing = busy.iter().filter(|member| !member.row.failed).count();
        let mut free_slots = (rollout.row.parallel as usize).saturating_sub(changing);

        let mut starting = Vec::new();
        let mut absent = Vec::new();
        let mut wake_times = Vec::new();
        for RolloutHost { row, retry_at, .. } in idle {
            match self.engine.absent_since(&row.host) {
                Some(_) if row.deferred => {}
                Some(since) if since + ABSENCE_TIMEOUT > now.steady => wake_times.push(since + ABSENCE_TIMEOUT),
                Some(_) => absent.push(row.host.clone()),
                None if *retry_at > now.steady => wake_times.push(*retry_at),
                None if row.failed || free_slots > 0 => {
                    free_slots -= usize::from(!row.failed);
                    starting.push(row.host.clone());
                }
                None => {}
            }
        }

        for host in absent {
            self.change_update_host(id, &host, |row| {
                row.deferred = true;
                row.reason = Some("not connected".to_owned());
            });
        }
        for host in starting {
            self.start_restore(now, id, &host);
        }

        if let Some(rollout) = self.rollouts.get_mut(&id) {
            rollout.wake_at = wake_times.into_iter().min();
        }
    }

    fn start_restore(&mut self, now: Now, id: JobId, host: &str) {
        let Some(rollout) = self.rollouts.get_mut(&id) else {
            return;
        };
        let row = &rollout.row;
        let step = Step::Restore(Target::new(&row.release, &row.ticket));
        let no_parallel_limit = 0;
        let stages = vec![step_stage(
            &step,
            no_parallel_limit,
            restore_timeout(&row.release),
            vec![host.to_owned()],
        )];

        let name = format!("{step} ({} {id})", row.release.noun());
        // The job is not exclusive, so that no other job delays it.
        let idempotency_key = None;
        let exclusive = false;
        let job = self
            .engine
            .submit_steps(now, &row.author, name, idempotency_key, exclusive, stages);

        if let Some(member) = rollout.hosts.get_mut(host) {
            member.is_restoring = true;
        }
        self.restore_jobs.insert(job, id);
        self.change_update_host(id, host, |row| {
            row.jobs.drain(..row.jobs.len().saturating_sub(LISTED_JOBS_MAX - 1));
            row.jobs.push(job);
            row.deferred = false;
        });
    }

    /// Marks a host as restored, or schedules its next attempt. After too many failures the host becomes inconsistent.
    pub(super) fn on_restore_ended(&mut self, now: Now, task: &Task) {
        let host = &task.host;
        let Some(id) = self.restore_jobs.remove(&task.job) else {
            return;
        };
        let Some(rollout) = self.rollouts.get_mut(&id) else {
            return;
        };
        let Some(member) = rollout.hosts.get_mut(host) else {
            return;
        };

        member.is_restoring = false;
        self.updates_to_advance.insert(id);
        if member.row.state != HostState::Owed {
            return;
        }

        // With the exit code `LATER`, the host asks for the restore to be repeated later.
        let is_postponed = task.exit_code == Some(LATER.into());
        let reason = if is_postponed {
            Some("another step is changing the host".to_owned())
        } else {
            task.reason.clone()
        };
        if task.state == job::State::Successful {
            let name = rollout.row.release.name.clone();
            self.change_update_host(id, host, |row| {
                row.state = HostState::Restored;
                row.reason = None;
            });
            self.mark_consistent(now, host, &name, Some(id));
        } else if is_postponed || task.reported_at.is_none() || task.state == job::State::Canceled {
            member.retry_at = now.steady + RETRY_DELAY_MAX.min(RETRY_DELAY * (1 << member.postponements.min(8)));
            member.postponements = member.postponements.saturating_add(1);
            let deferred = member.postponements >= POSTPONEMENTS_MAX;
            self.change_update_host(id, host, |row| {
                row.deferred = deferred;
                row.reason = reason;
            });
        } else {
            member.retry_at = now.steady + RETRY_DELAY;
            member.postponements = 0;
            let failures = member.row.failed_restores + 1;
            self.change_update_host(id, host, |row| {
                row.failed_restores = failures;
                row.reason.clone_from(&reason);
            });
            if failures >= FAILED_RESTORES_MAX {
                self.give_up_on_host(now, id, host, reason.unwrap_or_default());
            }
        }
    }

    /// Reacts to the start or end of a host's session. A host that reconnects need not wait for the delay of its
    /// postponed restore.
    pub(super) fn on_session_changed(&mut self, _: Now, host: &str) {
        let is_connected = self.engine.absent_since(host).is_none();
        for id in self.open_updates_of(host) {
            let member = self
                .rollouts
                .get_mut(&id)
                .and_then(|rollout| rollout.hosts.get_mut(host));
            let Some(member) = member.filter(|member| member.row.state == HostState::Owed) else {
                continue;
            };

            if is_connected && member.postponements > 0 {
                member.retry_at = Duration::ZERO;
            }
            if is_connected && member.row.deferred {
                self.change_update_host(id, host, |row| {
                    row.deferred = false;
                    row.reason = None;
                });
            }
            self.updates_to_advance.insert(id);
        }
    }
}
