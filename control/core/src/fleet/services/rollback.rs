//! Rolls back a failed operation on a service.
//!
//! Each member that the operation may have changed has a `Debt`: it owes a restore. The server starts rollback jobs for
//! these members, with growing delays, until each of them is restored or has failed too often. A rollback is *deferred*
//! if it cannot be expected to end soon, because a host is absent or a member cannot be spared.

use std::time::Duration;

use super::{Fleet, Services, service_key, stages};
use crate::model::job::{self, JobId, Task};
use crate::model::step::LATER;
use crate::model::time::Now;
use crate::model::update::State;
use crate::services::{Debt, Service};

/// The initial delay before a rollback job is repeated. The delay doubles each time, up to `RETRY_DELAY_MAX`.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

/// The number of failed restores after which the server gives up on a member.
const FAILED_RESTORES_MAX: u32 = 3;

/// A rollback is marked as deferred once all hosts that owe a restore have been disconnected for this long.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum number of rollback jobs that an operation lists. Older jobs are dropped from the list.
const LISTED_JOBS_MAX: usize = 10;

impl Services {
    /// Records the outcome of a member's restore in operation `id`. A success clears the member's debt.
    pub(super) fn on_undo_ended(&mut self, id: JobId, task: &Task, role: &str) {
        self.change_operation(id, |row| {
            let Some(index) = row
                .debts
                .iter()
                .position(|debt| debt.host == task.host && debt.role == role)
            else {
                return;
            };

            let debt = &mut row.debts[index];
            if task.state == job::State::Successful {
                row.debts.remove(index);
            } else if task.exit_code == Some(LATER.into()) {
                // With this exit code, the host asks for the step to be repeated later.
                debt.reason = Some("not safe to stop yet".to_owned());
                row.deferred = true;
            } else {
                // Only a failure that the host itself has reported counts towards `FAILED_RESTORES_MAX`.
                debt.failures += u32::from(task.state == job::State::Failed && task.reported_at.is_some());
                debt.reason.clone_from(&task.reason);
            }
        });
    }

    /// Sets the earliest time of the next rollback job of operation `id`, after its previous one has ended.
    pub(super) fn schedule_next_rollback(&mut self, now: Now, id: JobId) {
        let Some(open) = self.open_operations.get_mut(&id) else {
            return;
        };
        open.retry_at = now.steady + RETRY_DELAY_MAX.min(RETRY_DELAY * (1 << open.rollback_attempts.min(8)));
        open.rollback_attempts = open.rollback_attempts.saturating_add(1);
    }

    /// Ends the delay of the rollbacks that may wait for a host that has connected.
    pub(super) fn on_host_connected(&mut self, host: &str) {
        // A new session entitles the host to another catch-up job, which applies a promotion or removal that it missed.
        self.catch_ups_started.retain(|(started, _)| started != host);

        for id in self.rollbacks_with_member_on(host) {
            if let Some(open) = self.open_operations.get_mut(&id) {
                open.retry_at = Duration::ZERO;
            }
            self.to_advance.insert(id);
        }
    }

    /// Re-examines the rollbacks that may wait for a host, because it owes a restore or because the quorum needs it.
    pub(super) fn wake_rollbacks(&mut self, host: &str) {
        let rollbacks = self.rollbacks_with_member_on(host);
        self.to_advance.extend(rollbacks);
    }

    fn rollbacks_with_member_on(&self, host: &str) -> Vec<JobId> {
        let has_member = |service: &Service| service.members.iter().any(|member| member.host == host);
        self.open_operations
            .iter()
            .filter(|(_, open)| open.row.state == State::RollingBack)
            .filter(|(_, open)| self.rows.get(&service_key(&open.row)).is_some_and(has_member))
            .map(|(&id, _)| id)
            .collect()
    }
}

impl Fleet {
    /// Advances a failed operation that has no open job: starts the next rollback job, waits, or ends the operation.
    pub(super) fn advance_service_rollback(&mut self, now: Now, id: JobId, reason: String) {
        let row = &self.services.open_operations[&id].row;
        if row.state == State::Running && row.debts.is_empty() {
            return self.end_operation(now, id, State::Failed);
        }

        // The debts of hosts that have left the cluster are dropped.
        let is_present = |debt: &&Debt| self.host_in_cluster(&row.cluster, &debt.host).is_some();
        let debts: Vec<Debt> = row.debts.iter().filter(is_present).cloned().collect();
        if row.state == State::Running {
            self.record_event(now, "server", "service.rolling_back", Some(id), None, reason);
        }
        self.services.change_operation(id, |row| {
            row.state = State::RollingBack;
            row.debts = debts;
        });

        let open = &self.services.open_operations[&id];
        let owing = open.row.debts.iter().filter(|debt| debt.failures < FAILED_RESTORES_MAX);
        let connected: Vec<&Debt> = owing
            .clone()
            .filter(|debt| self.engine.absent_since(&debt.host).is_none())
            .collect();

        let last_disconnection = owing.filter_map(|debt| self.engine.absent_since(&debt.host)).max();
        // Connected hosts get a rollback job once the delay is over. If only absent hosts owe a restore, the rollback
        // is deferred after a while. If nothing is left to try, the operation ends.
        let wake_at = match last_disconnection {
            // An update and this rollback must not each stop a member at the same time.
            _ if !connected.is_empty() && self.is_changed_by_update(&service_key(&open.row)) => {
                now.steady + RETRY_DELAY
            }

            _ if !connected.is_empty() && open.retry_at <= now.steady => {
                let author = open.row.author.clone();
                let stages = stages::rollback_stages(&open.row, &connected);
                let name = format!("roll back service {} (job {id})", open.row.service);
                // The job is not exclusive, so it does not wait behind other jobs.
                let request_key = None;
                let exclusive = false;
                let job = self
                    .engine
                    .submit_stages(now, &author, name, request_key, exclusive, stages);

                self.services
                    .open_operations
                    .entry(id)
                    .and_modify(|open| open.job = Some(job));
                return self.services.change_operation(id, |row| {
                    row.rollbacks
                        .drain(..row.rollbacks.len().saturating_sub(LISTED_JOBS_MAX - 1));
                    row.rollbacks.push(job);
                });
            }

            _ if !connected.is_empty() => open.retry_at,
            Some(since) if since + ABSENCE_TIMEOUT > now.steady => since + ABSENCE_TIMEOUT,

            Some(_) => {
                return self.services.change_operation(id, |row| {
                    for debt in row.debts.iter_mut().filter(|debt| debt.failures < FAILED_RESTORES_MAX) {
                        debt.reason = Some("not connected".to_owned());
                    }
                    row.deferred = true;
                });
            }

            None if open.row.debts.is_empty() => return self.end_operation(now, id, State::RolledBack),
            // The server has given up on the remaining members, so their state is uncertain.
            None => return self.end_operation(now, id, State::Inconsistent),
        };

        self.services
            .open_operations
            .entry(id)
            .and_modify(|open| open.wake_at = Some(wake_at));
    }
}
