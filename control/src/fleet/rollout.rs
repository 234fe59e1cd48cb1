//! The way of an open update to its end.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Change, Fleet};
use crate::model::job::{self, Job, JobId, Task};
use crate::model::step::Step;
use crate::model::time::Now;
use crate::model::update::{HostState, SavedUpdate, State, Update, UpdateHost};

/// An open update.
#[derive(Debug)]
pub(super) struct Rollout {
    /// It has a reason from the first failure on.
    pub(super) row: Update,
    pub(super) members: BTreeMap<String, Member>,
    has_open_job: bool,
    /// Time at which a restore is due, or an absent host becomes deferred.
    pub(super) wake_at: Option<Duration>,
}

/// A host of an open update.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) row: UpdateHost,
    /// True while its last restore job is open.
    pub(super) is_restoring: bool,
    /// Earliest time of its next restore.
    pub(super) retry_at: Duration,
    /// Number of consecutive restores that ended without a verdict.
    pub(super) postponed: u32,
}

impl Rollout {
    /// Returns whether this update may still change a host.
    pub(super) fn occupies(&self, host: &str) -> bool {
        self.members.get(host).is_some_and(|member| match self.row.state {
            State::Running => member.row.state != HostState::Skipped,
            _ => member.row.state == HostState::Owed,
        })
    }

    /// Returns the hosts in one of these states.
    pub(super) fn hosts_in(&self, states: &[HostState]) -> Vec<String> {
        let members = self.members.values().filter(|member| states.contains(&member.row.state));
        members.map(|member| member.row.host.clone()).collect()
    }
}

impl Fleet {
    /// Takes an open update into memory.
    pub(super) fn add(&mut self, saved: SavedUpdate) {
        let SavedUpdate { update: row, hosts, .. } = saved;
        let mut members = BTreeMap::new();
        for host in hosts {
            let restore = host.jobs.last().copied().filter(|&job| self.engine.is_open(job));
            self.restores.extend(restore.map(|job| (job, row.id)));
            let member = Member { row: host, is_restoring: restore.is_some(), retry_at: Duration::ZERO, postponed: 0 };
            members.insert(member.row.host.clone(), member);
        }
        let has_open_job = self.engine.is_open(row.id);
        self.touched.insert(row.id);
        self.rollouts.insert(row.id, Rollout { row, members, has_open_job, wake_at: None });
    }

    /// The update's own job has changed.
    pub(super) fn on_job(&mut self, job: &Job) {
        if job.cancelled_at.is_some() || matches!(job.state, job::State::Failed | job::State::Canceled) {
            self.fail(job.id, job.reason.clone().unwrap_or_default());
        }
        if let Some(rollout) = self.rollouts.get_mut(&job.id).filter(|_| !job.state.is_open()) {
            rollout.has_open_job = false;
            self.touched.insert(job.id);
        }
    }

    /// A task of the update's own job has changed.
    pub(super) fn on_task(&mut self, task: &Task) {
        let is_install = matches!(self.engine.step_of(task), Some(Step::Install(_)));
        self.change_host(task.job, &task.host, |row| {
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
        if has_prepared && self.rollouts[&task.job].members[&task.host].row.packages.is_none() {
            self.fail(task.job, format!("{} has not reported its packages: try again", task.host));
        }
        if task.state == job::State::Failed {
            let (host, reason) = (&task.host, task.reason.as_deref().unwrap_or_default());
            let names_host = reason.starts_with(&format!("{host} "));
            self.fail(task.job, if names_host { reason.to_owned() } else { format!("{host}: {reason}") });
        }
        if !task.state.is_open() {
            self.touched.insert(task.job);
        }
    }

    /// The server's database is an old backup. Its updates may have gone on after it was made, on any of their hosts.
    pub(super) fn on_old_database(&mut self, now: Now, host: &str) {
        let reason = format!("the server's database is older than the last order of {host}");
        for id in self.updates_of(host) {
            let unfinished = [HostState::Untouched, HostState::Touched, HostState::Updated, HostState::Owed];
            // Once it rolls back, no further host is told to install.
            let is_running = self.rollouts[&id].row.state == State::Running;
            for host in self.rollouts[&id].hosts_in(&unfinished[usize::from(!is_running)..]) {
                self.give_up(now, id, &host, reason.clone());
            }
            self.fail(id, reason.clone());
        }
    }

    pub(super) fn on_enrolled(&mut self, now: Now, host: &str) {
        for id in self.updates_of(host) {
            let state = self.rollouts[&id].members[host].row.state;
            if matches!(state, HostState::Touched | HostState::Updated | HostState::Owed) {
                let reason = format!("{host} was enrolled again");
                self.give_up(now, id, host, reason.clone());
                self.fail(id, reason);
            }
        }
    }

    pub(super) fn on_removed(&mut self, _: Now, host: &str) {
        for id in self.updates_of(host) {
            self.change_host(id, host, |row| {
                if !matches!(row.state, HostState::Untouched | HostState::Restored) {
                    (row.state, row.deferred) = (HostState::Removed, false);
                }
            });
            self.touched.insert(id);
        }
        self.forget_components(host);
    }

    /// Returns the open updates in which a host takes part.
    pub(super) fn updates_of(&self, host: &str) -> Vec<JobId> {
        let takes_part = |it: &Rollout| it.members.get(host).is_some_and(|it| it.row.state != HostState::Skipped);
        self.rollouts.iter().filter(|(_, rollout)| takes_part(rollout)).map(|(&id, _)| id).collect()
    }

    /// Notes a failure. Only the first one is the update's reason.
    pub(super) fn fail(&mut self, id: JobId, reason: String) {
        if self.rollouts.get(&id).is_some_and(|rollout| rollout.row.reason.is_none()) {
            self.change_update(id, |row| row.reason = Some(reason));
            self.touched.insert(id);
        }
    }

    /// Declares the version of a host uncertain.
    pub(super) fn give_up(&mut self, now: Now, id: JobId, host: &str, reason: String) {
        self.mark_inconsistent(now, id, host, &reason);
        self.change_host(id, host, |row| {
            (row.state, row.reason, row.deferred) = (HostState::Inconsistent, Some(reason), false);
        });
        self.touched.insert(id);
    }

    /// Does all that an update can do now.
    pub(super) fn advance(&mut self, now: Now, id: JobId) {
        let Some(rollout) = self.rollouts.get(&id) else { return };
        let has_open_job = rollout.has_open_job;
        let Some(reason) = rollout.row.reason.clone() else {
            if !has_open_job {
                self.end(now, id, State::Successful);
            }
            return;
        };
        let changed = rollout.hosts_in(&[HostState::Touched, HostState::Updated]);
        let rolls_back = !changed.is_empty() && !rollout.row.release.no_rollback;
        let event = format!("{}.rolling_back", rollout.row.release.noun());
        self.engine.halt(now, id, &reason);
        if rolls_back {
            self.change_update(id, |row| row.state = State::RollingBack);
            self.record(now, "server", &event, Some(id), None, reason);
            changed.iter().for_each(|host| self.change_host(id, host, |row| row.state = HostState::Owed));
        }
        self.restore(now, id);
        let rollout = &self.rollouts[&id];
        let has = |state| rollout.members.values().any(|member| member.row.state == state);
        if has(HostState::Owed) || has_open_job {
            return;
        }
        let state = match rollout.row.state {
            _ if has(HostState::Inconsistent) => State::Inconsistent,
            State::RollingBack => State::RolledBack,
            _ => State::Failed,
        };
        self.end(now, id, state);
    }

    fn end(&mut self, now: Now, id: JobId, state: State) {
        let mut hosts = self.rollouts[&id].members.values().map(|member| &member.row);
        let unchanged = hosts.all(|row| row.unchanged || row.state == HostState::Skipped);
        self.change_update(id, |row| {
            row.unchanged = unchanged && state == State::Successful;
            (row.state, row.ended_at) = (state, Some(now.wall));
            row.succeeded_at = row.succeeded_at.or((state == State::Successful).then_some(now.wall));
        });
        let Some(rollout) = self.rollouts.remove(&id) else { return };
        if state == State::Successful {
            for host in rollout.hosts_in(&[HostState::Updated]) {
                self.mark_consistent(now, &host, &rollout.row.release.name, None);
            }
        }
        let reason = rollout.row.reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        let event = format!("{}.ended", rollout.row.release.noun());
        self.record(now, "server", &event, Some(id), None, format!("{}{reason}", state.name()));
    }

    pub(super) fn change_update(&mut self, id: JobId, change: impl FnOnce(&mut Update)) {
        let Some(rollout) = self.rollouts.get_mut(&id) else { return };
        change(&mut rollout.row);
        self.changes.push_back(Change::Update(Box::new(rollout.row.clone())));
    }

    /// Changes the row of a host, and saves it if it differs.
    pub(super) fn change_host(&mut self, id: JobId, host: &str, change: impl FnOnce(&mut UpdateHost)) {
        let Some(member) = self.rollouts.get_mut(&id).and_then(|rollout| rollout.members.get_mut(host)) else { return };
        let before = member.row.clone();
        change(&mut member.row);
        if member.row != before {
            self.changes.push_back(Change::UpdateHost(id, member.row.clone()));
        }
    }
}
