//! Lets the action `reboot` of an ordinary job respect services.
//!
//! The hosts of one service take turns, also with those of other jobs and of updates. Each host waits by itself until
//! its services can spare it, and its task ends only when its members are healthy again. So a host has its turn for as
//! long as its task is due or running.

use std::collections::BTreeSet;

use super::Fleet;
use super::services::Placement;
use crate::engine::{Refusal, Request};
use crate::model::action::{Action, Reboot};
use crate::model::job::JobId;
use crate::model::step::MemberRules;
use crate::model::time::Now;

impl Fleet {
    /// Gives each reboot in a request for a job its rules for members. Other requests stay as they are.
    pub(super) fn plan_reboots(&self, request: &mut Request) -> Result<(), Refusal> {
        let new = match request {
            Request::Submit(submission) => &mut submission.job,
            Request::Plan(job) => job,
            Request::Retry { job, .. } => {
                for stage in &mut job.stages {
                    if let Action::Reboot(reboot) = &mut stage.action {
                        let tasks = job.tasks.iter().filter(|task| task.stage == stage.number);
                        self.plan_reboot(reboot, &Vec::from_iter(tasks.map(|task| task.host.clone())))?;
                    }
                }
                return Ok(());
            }
            _ => return Ok(()),
        };

        for stage in &mut new.stage {
            if let Action::Reboot(reboot) = &mut stage.action {
                // The engine reports an invalid choice of hosts.
                let hosts = stage.on.choose(self.engine.host_rows()).unwrap_or_default();
                self.plan_reboot(reboot, &hosts)?;
            }
        }
        Ok(())
    }

    fn plan_reboot(&self, reboot: &mut Reboot, hosts: &[String]) -> Result<(), Refusal> {
        let placement = if reboot.ignore_services {
            Placement::default()
        } else {
            self.placement()
        };
        let with_members = Vec::from_iter(hosts.iter().filter(|host| !placement.members_on(host).is_empty()));

        let work = "a reboot that asks the services";
        self.engine
            .check_current_agents(with_members.iter().copied(), work, "use `hearsay reboot --rolling`")?;

        reboot.members = MemberRules {
            ignore: reboot.ignore_services,
            indispensable: placement.indispensable_on(hosts.iter().map(String::as_str)),
            takes_turns: !with_members.is_empty(),
            ..MemberRules::default()
        };
        Ok(())
    }

    /// Returns the hosts that ordinary jobs are rebooting now.
    pub(super) fn hosts_rebooted_by_jobs(&self) -> impl Iterator<Item = &str> {
        self.jobs_with_reboots
            .iter()
            .flat_map(|&id| self.engine.rebooting_hosts(id))
    }

    /// Gives their turn to the hosts that may reboot now. Returns whether there were any.
    pub(super) fn give_reboot_turns(&mut self, now: Now) -> bool {
        self.jobs_with_reboots.retain(|&id| self.engine.is_job_open(id));

        let mut has_given = false;
        for id in self.jobs_with_reboots.clone() {
            let hosts = self.next_reboots(id);
            has_given |= !hosts.is_empty();
            self.engine.give_turns(now, id, &hosts);
        }
        has_given
    }

    fn next_reboots(&self, id: JobId) -> BTreeSet<String> {
        let Some((stage, waiting)) = self.engine.waiting_for_turns(id) else {
            return BTreeSet::new();
        };
        let free_slots = match stage.parallel {
            0 => usize::MAX,
            limit => (limit as usize).saturating_sub(self.engine.rebooting_hosts(id).count()),
        };

        let placement = self.placement();
        let mut taken = self.busy_services(&placement);
        let take_turn = |host: &&str| {
            let is_free = placement.services_on(host).all(|service| !taken.contains(service));
            if is_free {
                taken.extend(placement.services_on(host).cloned());
            }
            is_free
        };
        waiting
            .into_iter()
            .filter(take_turn)
            .take(free_slots)
            .map(str::to_owned)
            .collect()
    }
}
