//! Follows an open update to its end.
//!
//! An update has its job's id.
//!
//! The fleet watches the update's job, and tracks the state of each host. After the first failure it halts the job, and
//! each host that was told to install *owes* a restore of its old version, unless the release has `no_rollback` set.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Fleet, FleetChange};
use crate::model::job::{self, Job, JobId, Task};
use crate::model::step::Step;
use crate::model::time::Now;
use crate::model::update::{HostState, SavedUpdate, State, Update, UpdateHost};

/// An open update.
#[derive(Debug)]
pub(super) struct Rollout {
    /// The update's database row. Its `reason` is set from the first failure on.
    pub(super) row: Update,
    /// The update's hosts, by name.
    pub(super) hosts: BTreeMap<String, RolloutHost>,
    /// True until the update's own job has ended.
    pub(super) has_open_job: bool,
    /// The next time at which a restore is due, or at which an absent host is marked as deferred.
    pub(super) wake_at: Option<Duration>,
}

/// A host of an open update.
#[derive(Debug)]
pub(super) struct RolloutHost {
    pub(super) row: UpdateHost,
    /// True while the host's latest restore job is open.
    pub(super) is_restoring: bool,
    /// The earliest time of the host's next restore.
    pub(super) retry_at: Duration,
    /// The number of consecutive restores that ended without a verdict: cancelled, not reported, or put off by the
    /// host.
    pub(super) postponements: u32,
    /// True once the host has let others restore first, because it leads a service.
    pub(super) has_yielded: bool,
}

impl Rollout {
    /// Returns whether this update may still change a host.
    pub(super) fn may_change(&self, host: &str) -> bool {
        self.hosts.get(host).is_some_and(|member| match self.row.state {
            State::Running => member.row.state != HostState::Skipped,
            _ => member.row.state == HostState::Owed,
        })
    }

    /// Returns the hosts in one of these states.
    pub(super) fn hosts_in(&self, states: &[HostState]) -> Vec<String> {
        let members = self.hosts.values().filter(|member| states.contains(&member.row.state));
        members.map(|member| member.row.host.clone()).collect()
    }
}

impl Fleet {
    /// Adds an open update to memory, and finds its open restore and reboot jobs.
    pub(super) fn add_update(&mut self, saved: SavedUpdate) {
        let SavedUpdate { update: row, hosts, .. } = saved;
        let mut members = BTreeMap::new();
        for host in hosts {
            let restore = host.jobs.last().copied().filter(|&job| self.engine.is_job_open(job));
            self.restore_jobs.extend(restore.map(|job| (job, row.id)));
            let reboot = host.reboot_job.filter(|&job| self.engine.is_job_open(job));
            self.reboot_jobs.extend(reboot.map(|job| (job, row.id)));

            let member = RolloutHost {
                row: host,
                is_restoring: restore.is_some(),
                retry_at: Duration::ZERO,
                postponements: 0,
                has_yielded: false,
            };
            members.insert(member.row.host.clone(), member);
        }

        let has_open_job = self.engine.is_job_open(row.id);
        self.updates_to_advance.insert(row.id);
        self.rollouts
            .insert(row.id, Rollout { row, hosts: members, has_open_job, wake_at: None });
    }

    /// Reacts to a change of the update's own job.
    pub(super) fn on_update_job(&mut self, job: &Job) {
        if job.cancelled_at.is_some() || matches!(job.state, job::State::Failed | job::State::Canceled) {
            self.fail_update(job.id, job.reason.clone().unwrap_or_default());
        }

        if let Some(rollout) = self.rollouts.get_mut(&job.id).filter(|_| !job.state.is_open()) {
            rollout.has_open_job = false;
            self.updates_to_advance.insert(job.id);
        }
    }

    /// Reacts to a change of a task in the update's own job: updates the state of its host, and notes a failure.
    pub(super) fn on_update_task(&mut self, task: &Task) {
        let is_install = matches!(self.engine.step_of(task), Some(Step::Install(_)));
        self.change_update_host(task.job, &task.host, |row| {
            if is_install && task.order_number.is_some() && row.state == HostState::Untouched {
                row.state = HostState::Touched;
            }
            if is_install && task.state == job::State::Successful && row.state == HostState::Touched {
                row.state = HostState::Updated;
            }
            if task.state == job::State::Failed && !row.failed {
                row.failed = true;
                row.reason = row.reason.take().or_else(|| task.reason.clone());
            }
        });

        let has_prepared = matches!(self.engine.step_of(task), Some(Step::Prepare(_, release)) if release.is_patch())
            && task.state == job::State::Successful;
        // A host that has prepared a patch must have reported which packages it will change.
        if has_prepared && self.rollouts[&task.job].hosts[&task.host].row.packages.is_none() {
            let reason = format!("{} has not reported its packages: try again", task.host);
            self.fail_update(task.job, reason);
        }

        if task.state == job::State::Failed {
            self.fail_update(task.job, task.reason_with_host());
        }

        if !task.state.is_open() {
            self.wake_updates();
        }
    }

    /// Fails the open updates of `host`, which has shown that the server's database is an old backup.
    ///
    /// The updates may have continued after the backup on any of their hosts, so all unfinished hosts become
    /// inconsistent.
    pub(super) fn fail_updates_for_old_database(&mut self, now: Now, host: &str) {
        let reason = format!("the server's database is older than the last order of {host}");
        for id in self.open_updates_of(host) {
            let mut unfinished = vec![HostState::Touched, HostState::Updated, HostState::Owed];
            // Once an update rolls back, no further host is told to install, so its untouched hosts are left out.
            if self.rollouts[&id].row.state == State::Running {
                unfinished.push(HostState::Untouched);
            }

            for host in self.rollouts[&id].hosts_in(&unfinished) {
                self.give_up_on_host(now, id, &host, reason.clone());
            }
            self.fail_update(id, reason.clone());
        }
    }

    /// Fails the open updates that have changed a host which has now been enrolled again, and marks that host
    /// inconsistent.
    pub(super) fn on_host_enrolled(&mut self, now: Now, host: &str) {
        for id in self.open_updates_of(host) {
            let state = self.rollouts[&id].hosts[host].row.state;
            if matches!(state, HostState::Touched | HostState::Updated | HostState::Owed) {
                let reason = format!("{host} was enrolled again");
                self.give_up_on_host(now, id, host, reason.clone());
                self.fail_update(id, reason);
            }
        }
    }

    pub(super) fn on_host_removed(&mut self, host: &str) {
        for id in self.open_updates_of(host) {
            self.change_update_host(id, host, |row| {
                if !matches!(row.state, HostState::Untouched | HostState::Restored) {
                    row.state = HostState::Removed;
                    row.deferred = false;
                }
            });
            self.updates_to_advance.insert(id);
        }

        self.forget_components(host);
    }

    /// Returns the open updates in which a host takes part.
    pub(super) fn open_updates_of(&self, host: &str) -> Vec<JobId> {
        let takes_part = |rollout: &Rollout| {
            rollout
                .hosts
                .get(host)
                .is_some_and(|member| member.row.state != HostState::Skipped)
        };
        self.rollouts
            .iter()
            .filter(|(_, rollout)| takes_part(rollout))
            .map(|(&id, _)| id)
            .collect()
    }

    /// Notes a failure of an update. Only the first failure becomes the update's reason.
    pub(super) fn fail_update(&mut self, id: JobId, reason: String) {
        if self
            .rollouts
            .get(&id)
            .is_some_and(|rollout| rollout.row.reason.is_none())
        {
            self.change_update(id, |row| row.reason = Some(reason));
            self.updates_to_advance.insert(id);
        }
    }

    /// Marks a host as inconsistent, which means that its version is uncertain and it gets no further restores.
    pub(super) fn give_up_on_host(&mut self, now: Now, id: JobId, host: &str, reason: String) {
        self.mark_inconsistent(now, id, host, &reason);
        self.change_update_host(id, host, |row| {
            row.state = HostState::Inconsistent;
            row.reason = Some(reason);
            row.deferred = false;
        });
        self.updates_to_advance.insert(id);
    }

    /// Advances an update as far as it can go now. After a failure it halts the job and starts the restores. It ends
    /// the update when nothing is left to do.
    pub(super) fn advance_update(&mut self, now: Now, id: JobId) {
        let Some(rollout) = self.rollouts.get(&id) else { return };
        let has_open_job = rollout.has_open_job;
        if rollout.row.rollback_check.is_some() {
            return;
        }

        let Some(reason) = rollout.row.reason.clone() else {
            if has_open_job {
                self.start_due_reboots(now, id);
                self.give_due_turns(now, id);
            } else {
                self.leave_out_unknown_names(id);
                let Rollout { row, hosts, .. } = &self.rollouts[&id];
                let has_left_work = hosts.values().any(|host| host.row.has_left_work(&row.release));
                self.end_update(
                    now,
                    id,
                    if has_left_work {
                        State::Incomplete
                    } else {
                        State::Successful
                    },
                );
            }
            return;
        };

        let changed = rollout.hosts_in(&[HostState::Touched, HostState::Updated]);
        let rolls_back = !changed.is_empty() && !rollout.row.release.no_rollback;
        let event = format!("{}.rolling_back", rollout.row.release.noun());

        self.engine.halt_job(now, id, &reason);
        if rolls_back {
            self.change_update(id, |row| row.state = State::RollingBack);
            self.record_event(now, "server", &event, Some(id), None, reason);
            for host in &changed {
                self.change_update_host(id, host, |row| row.state = HostState::Owed);
            }
        }
        self.start_due_restores(now, id);

        let rollout = &self.rollouts[&id];
        let has_host_in = |state| rollout.hosts.values().any(|member| member.row.state == state);
        let is_rebooting = rollout.hosts.values().any(|member| self.is_rebooting(member));
        if has_host_in(HostState::Owed) || has_open_job || is_rebooting {
            return;
        }

        let state = match rollout.row.state {
            _ if has_host_in(HostState::Inconsistent) => State::Inconsistent,
            State::RollingBack if rollout.hosts.values().any(|host| host.row.has_leftovers()) => {
                State::RollbackIncomplete
            }
            State::RollingBack => State::RolledBack,
            _ => State::Failed,
        };
        self.end_update(now, id, state);
    }

    fn end_update(&mut self, now: Now, id: JobId, state: State) {
        let mut hosts = self.rollouts[&id].hosts.values().map(|member| &member.row);
        // A host is `unchanged` if it had the release installed already.
        let unchanged = hosts.all(|row| row.unchanged || row.state == HostState::Skipped);
        self.change_update(id, |row| {
            row.unchanged = unchanged && state.is_applied();
            row.state = state;
            row.ended_at = Some(now.wall);
            row.succeeded_at = row.succeeded_at.or(state.is_applied().then_some(now.wall));
        });

        let Some(rollout) = self.rollouts.remove(&id) else {
            return;
        };
        if state.is_applied() {
            for host in rollout.hosts_in(&[HostState::Updated]) {
                self.mark_consistent(now, &host, &rollout.row.release.name, None);
            }
        }

        let refusal = rollout
            .row
            .rollback_refusal
            .map(|reason| format!("not rolled back: {reason}"));
        let reason = rollout
            .row
            .reason
            .or(refusal)
            .map_or_default(|reason| format!(": {reason}"));
        let event = format!("{}.ended", rollout.row.release.noun());
        let detail = format!("{}{reason}", state.name());
        self.record_event(now, "server", &event, Some(id), None, detail);
    }

    pub(super) fn change_update(&mut self, id: JobId, change: impl FnOnce(&mut Update)) {
        let Some(rollout) = self.rollouts.get_mut(&id) else {
            return;
        };
        change(&mut rollout.row);
        self.changes
            .push_back(FleetChange::Update(Box::new(rollout.row.clone())));
    }

    /// Changes the row of one of an update's hosts, and saves the row if it has changed.
    pub(super) fn change_update_host(&mut self, id: JobId, host: &str, change: impl FnOnce(&mut UpdateHost)) {
        let Some(member) = self
            .rollouts
            .get_mut(&id)
            .and_then(|rollout| rollout.hosts.get_mut(host))
        else {
            return;
        };
        let before = member.row.clone();
        change(&mut member.row);
        if member.row != before {
            self.changes
                .push_back(FleetChange::UpdateHost(id, Box::new(member.row.clone())));
        }
    }
}
