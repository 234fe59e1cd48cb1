//! Works out the hosts on which a schedule would run now, or the reason why it would not run at all.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow};
use hearsay_control::model::account::Role;
use hearsay_control::model::host::Host;
use hearsay_control::template::JobTemplate;
use hearsay_web::Problem;

use crate::schedules::{SavedWork, Schedule, ScheduledWork};
use crate::service::access::Account;
use crate::service::components::choose_visible_hosts;
use crate::store::secrets::{self, SecretRow};
use crate::store::{self, Store};

/// What the server has at one moment, and what the work of a schedule may refer to.
pub(crate) struct Inventory {
    hosts: Vec<Host>,
    secrets: Vec<SecretRow>,
}

/// Reads the account of a schedule's owner with its present roles. Returns `None` if the account has been removed, even
/// if a new one has its name.
pub(super) fn read_owner(store: &Store, schedule: &Schedule) -> store::Result<Option<Account>> {
    let accounts = store.accounts(Some(&schedule.owner))?;
    let exists = accounts
        .iter()
        .any(|account| account.created_at == schedule.owner_since);
    exists.then(|| Account::read(store, schedule.owner.clone())).transpose()
}

/// Returns the error for a schedule whose owner has been removed.
pub(super) fn owner_removed(schedule: &Schedule) -> Problem {
    let detail = format!(
        "the owner {} was removed: take it over with `hearsay schedule edit NAME --owner ACCOUNT`",
        schedule.owner
    );
    Problem::new(409, "conflict", detail)
}

impl Inventory {
    pub(crate) fn read(store: &Store) -> store::Result<Self> {
        Ok(Self { hosts: store.hosts()?, secrets: store.secrets()? })
    }

    /// Reads the work of a schedule, and calls [`Self::hosts_of_next_run`].
    pub(crate) fn read_hosts_of_next_run(
        &self,
        store: &Store,
        schedule: &Schedule,
    ) -> store::Result<Result<BTreeSet<String>>> {
        match store.schedule_work(&schedule.name) {
            Ok(Some(work)) => self.hosts_of_next_run(store, schedule, &work),
            Ok(None) => Ok(Err(anyhow!("it was removed"))),
            Err(error) if error.is_missing_key() => Ok(Err(error.into())),
            Err(error) => Err(error),
        }
    }

    /// Returns the hosts of the runs that could start now, or the reason why a run would be refused.
    pub(super) fn hosts_of_next_run(
        &self,
        store: &Store,
        schedule: &Schedule,
        work: &SavedWork,
    ) -> store::Result<Result<BTreeSet<String>>> {
        let Some(owner) = read_owner(store, schedule)? else {
            return Ok(Err(anyhow!(owner_removed(schedule).detail)));
        };

        let mut samples = std::iter::once(work.sample()).chain(work.samples_of_choices(JobTemplate::chooses_setting));
        if let Some(obstacle) = samples.find_map(|sample| self.obstacle_of_secrets(&owner, &sample.ok()?)) {
            return Ok(Err(anyhow!(obstacle)));
        }

        let hosts = self.possible_hosts(&owner, work);
        let first_run = work.sample().and_then(|sample| self.select(&owner, &sample));
        Ok(match first_run {
            // A schedule without times is still of use while any of its choices is.
            Err(problem) if hosts.is_empty() || schedule.timing.is_some() => Err(anyhow!(problem.detail)),
            _ => Ok(hosts),
        })
    }

    /// Returns why a job could not get the named secrets to which it refers.
    fn obstacle_of_secrets(&self, account: &Account, work: &ScheduledWork) -> Option<String> {
        let ScheduledWork::Job(spec) = work else { return None };
        if spec.stage.iter().all(|stage| stage.options.secrets.is_empty()) {
            return None;
        }

        let stages = self.select(account, work).ok()?;
        let clusters = Vec::from_iter(stages.iter().map(|hosts| self.clusters_of(hosts)));
        secrets::obstacle(spec, &clusters, &self.secrets)
    }

    /// Returns all hosts that the work can select with its own values and its choices.
    pub(super) fn possible_hosts(&self, account: &Account, work: &SavedWork) -> BTreeSet<String> {
        self.possible_selections(account, work).flatten().flatten().collect()
    }

    /// Like [`Self::possible_hosts`], but only for the stage with this index.
    pub(super) fn possible_hosts_of_stage(
        &self,
        account: &Account,
        work: &SavedWork,
        index: usize,
    ) -> BTreeSet<String> {
        self.possible_selections(account, work)
            .filter_map(|stages| stages.into_iter().nth(index))
            .flatten()
            .collect()
    }

    /// Returns the hosts of each stage, for the work's own values and for each of its choices.
    fn possible_selections(&self, account: &Account, work: &SavedWork) -> impl Iterator<Item = Vec<BTreeSet<String>>> {
        let samples = work
            .samples_of_choices(JobTemplate::chooses_hosts)
            .chain([work.sample()]);
        samples.filter_map(|sample| self.select(account, &sample.ok()?).ok())
    }

    /// Returns the hosts of each stage, if `account` submitted the work now.
    pub(super) fn select(&self, account: &Account, work: &ScheduledWork) -> Result<Vec<BTreeSet<String>>, Problem> {
        let mut choices = work.choices_of_hosts();

        // Check this first, because an account without any role would get the misleading error that there is no host.
        account.require_role_somewhere(Role::Operator)?;
        account.restrict_to_operable(&self.hosts, choices.iter_mut().collect())?;

        let invalid = |problem: Problem| Problem::new(400, "not valid", problem.detail).at("on");
        let choose = |on| choose_visible_hosts(account, &self.hosts, Some(on)).map_err(invalid);
        choices.iter().map(choose).collect()
    }

    /// Returns the hosts that the account may view.
    pub(super) fn visible_hosts(&self, account: &Account) -> BTreeSet<String> {
        let visible = self.hosts.iter().filter(|host| account.can_view(host));
        visible.map(|host| host.name.clone()).collect()
    }

    /// Returns the clusters of these hosts.
    pub(super) fn clusters_of(&self, hosts: &BTreeSet<String>) -> BTreeSet<String> {
        let chosen = self.hosts.iter().filter(|host| hosts.contains(&host.name));
        chosen.map(|host| host.cluster.clone()).collect()
    }
}
