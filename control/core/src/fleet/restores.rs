//! Runs the restores of an update that is rolling back.
//!
//! Each host that was told to install *owes* a restore of its old version, and gets restore jobs until one succeeds or
//! too many have failed. A restore ends *without a verdict* if it was cancelled, was not reported, or asked to be
//! repeated later.

use std::time::Duration;

use super::Fleet;
use super::requests::{restore_timeout, step_stage};
use super::rollout::{Rollout, RolloutHost};
use super::services::Placement;
use super::turns::{leaders_last, member_rules, time_for_members};
use crate::model::job::{self, JobId, Task};
use crate::model::step::{LATER, Step, Target, YIELDED};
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
    pub(super) fn start_due_restores(&mut self, now: Now, id: JobId) {
        let Some(rollout) = self.rollouts.get(&id) else { return };

        let is_busy = |member: &RolloutHost| {
            member.is_restoring || self.is_rebooting(member) || self.engine.has_active_task(&member.row.host, id)
        };
        let owing = rollout
            .hosts
            .values()
            .filter(|member| member.row.state == HostState::Owed);
        let (busy, idle): (Vec<&RolloutHost>, Vec<&RolloutHost>) = owing.partition(|member| is_busy(member));
        let changing = busy.iter().filter(|member| !member.row.failed).count();
        let free_slots = (rollout.row.parallel as usize).saturating_sub(changing);

        let mut due = Vec::new();
        let mut absent = Vec::new();
        let mut wake_times = Vec::new();
        for member @ RolloutHost { row, retry_at, .. } in idle {
            match self.engine.absent_since(&row.host) {
                Some(_) if row.deferred => {}
                Some(since) if since + ABSENCE_TIMEOUT > now.steady => wake_times.push(since + ABSENCE_TIMEOUT),
                Some(_) => absent.push(row.host.clone()),
                None if *retry_at > now.steady => wake_times.push(*retry_at),
                None => due.push(member),
            }
        }

        let placement = self.placement_for(&rollout.row);
        let starting = self.next_restores(rollout, due, free_slots, &placement);

        for host in absent {
            self.change_update_host(id, &host, |row| {
                row.deferred = true;
                row.reason = Some("not connected".to_owned());
            });
        }
        for host in starting {
            self.start_restore(now, id, &host, &placement);
        }

        if let Some(rollout) = self.rollouts.get_mut(&id) {
            rollout.wake_at = wake_times.into_iter().min();
        }
    }

    /// Chooses the hosts that restore now, among those whose restore is `due`.
    ///
    /// Hosts on which the update failed need no free slot. The hosts of one service take turns, with its leader last.
    fn next_restores(
        &self,
        rollout: &Rollout,
        mut due: Vec<&RolloutHost>,
        mut free_slots: usize,
        placement: &Placement,
    ) -> Vec<String> {
        // A host that has tried already lets the other hosts of its services go first, since its member may be unable
        // to recover before they have.
        due.sort_by_key(|host| {
            let has_members = !placement.members_on(&host.row.host).is_empty();
            has_members.then_some((host.row.failed_restores + host.postponements, !host.row.failed))
        });
        // The installations have moved the leaders, so only what a host has found since then counts.
        let contenders = due.iter().map(|host| {
            let leads = if host.has_yielded { &*host.row.notes.leads } else { &[] };
            (&*host.row.host, leads)
        });

        let mut taken = self.busy_services(placement);
        let mut starting = Vec::new();
        for host in leaders_last(contenders, placement) {
            // The restore of a host that had the release already changes nothing.
            let row = &rollout.hosts[host].row;
            let services = Vec::from_iter(placement.services_on(host).filter(|_| !row.unchanged));

            // Members that are down need not take turns. A lost quorum can form again only if they do not.
            let is_free = services
                .iter()
                .all(|service| !taken.contains(*service) || self.is_down_in(service, host));
            taken.extend(services.into_iter().cloned());

            if is_free && (row.failed || free_slots > 0) {
                free_slots -= usize::from(!row.failed);
                starting.push(host.to_owned());
            }
        }
        starting
    }

    fn start_restore(&mut self, now: Now, id: JobId, host: &str, placement: &Placement) {
        let mut out_of_turn = Vec::new();
        if !placement.members_on(host).is_empty() {
            let busy = self.busy_services(placement);
            let shared = placement.services_on(host).filter(|service| busy.contains(*service));
            out_of_turn.extend(shared.map(|(_, name)| name.clone()));
        }

        let Some(rollout) = self.rollouts.get_mut(&id) else {
            return;
        };
        let row = &rollout.row;
        let mut target = Target::new(&row.release, &row.ticket);
        target.members = member_rules(row, placement, [host].into_iter());
        target.members.yields_if_leader = rollout.should_yield(host, placement);
        target.members.out_of_turn = out_of_turn;

        let step = Step::Restore(target);
        let no_parallel_limit = 0;
        let timeout = restore_timeout(&row.release) + time_for_members(&row.release, placement.members_on(host).len());
        let stages = vec![step_stage(&step, no_parallel_limit, timeout, vec![host.to_owned()])];

        let name = format!("{step} ({} {id})", row.release.noun());
        // The job is not exclusive, so that no other job delays it.
        let idempotency_key = None;
        let exclusive = false;
        let job = self
            .engine
            .submit_stages(now, &row.author, name, idempotency_key, exclusive, stages);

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
        self.wake_updates();

        let Some(rollout) = self.rollouts.get_mut(&id) else {
            return;
        };
        let Some(member) = rollout.hosts.get_mut(host) else {
            return;
        };

        member.is_restoring = false;
        if member.row.state != HostState::Owed {
            return;
        }
        if task.exit_code == Some(YIELDED.into()) {
            member.has_yielded = true;
            return;
        }

        // With the exit code `LATER`, the host asks for the restore to be repeated later.
        let is_postponed = task.exit_code == Some(LATER.into());
        let reason = if is_postponed {
            let for_service = member.row.notes.waits.clone();
            for_service.or_else(|| Some("another step is changing the host".to_owned()))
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

    /// Reacts to new facts of a host. If they show that its member is down, its restore may no longer have to wait.
    pub(super) fn on_member_facts(&mut self, host: &str) {
        let is_owed = |member: &RolloutHost| member.row.state == HostState::Owed;
        let owing = self
            .rollouts
            .iter()
            .filter(|(_, rollout)| rollout.hosts.get(host).is_some_and(is_owed));
        self.updates_to_advance.extend(owing.map(|(&id, _)| id));
    }

    /// Lets the postponed restores of an update try again at once, because somebody has repeated the request for its
    /// rollback. They have probably repaired a service since, or now want to ignore it.
    pub(super) fn repeat_restores(&mut self, id: JobId, ignore_services: bool) {
        self.change_update(id, |row| row.ignore_services = ignore_services);
        self.updates_to_advance.insert(id);

        let hosts = self
            .rollouts
            .get_mut(&id)
            .into_iter()
            .flat_map(|rollout| rollout.hosts.values_mut());
        let mut postponed = Vec::new();
        for member in hosts.filter(|member| member.row.state == HostState::Owed && member.postponements > 0) {
            member.retry_at = Duration::ZERO;
            member.postponements = 0;
            postponed.push(member.row.host.clone());
        }
        for host in postponed {
            self.change_update_host(id, &host, |row| row.deferred = false);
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

impl Rollout {
    /// Returns whether a host that leads a service should let others restore first. It does so only once, and only if
    /// the update has not failed there.
    fn should_yield(&self, host: &str, placement: &Placement) -> bool {
        let own = &self.hosts[host];
        let shares_service = |other: &str| {
            let mut services = placement.services_on(other);
            services.any(|service| placement.services_on(host).any(|known| known == service))
        };
        let is_rival = |other: &RolloutHost| {
            other.row.state == HostState::Owed && other.row.host != host && shares_service(&other.row.host)
        };

        let has_members = !placement.members_on(host).is_empty();
        has_members && !own.has_yielded && !own.row.failed && self.hosts.values().any(is_rival)
    }
}
