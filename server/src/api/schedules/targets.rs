//! Works out the hosts on which a schedule would run now, or the reason why it would not run at all.

use std::collections::BTreeSet;

use control::model::account::Role;
use control::model::host::Host;
use control::model::select::Select;
use gossip_node::http::Problem;

use crate::api::access::Account;
use crate::api::components::choose_visible_hosts;
use crate::schedules::Schedule;
use crate::store::{self, Store};

/// What the server has at one moment, and what the work of a schedule may refer to.
pub(super) struct Inventory {
    hosts: Vec<Host>,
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
        "its owner {} was removed: take it over with `hearsay schedule edit NAME --owner ACCOUNT`",
        schedule.owner
    );
    Problem::new(409, "conflict", detail)
}

impl Inventory {
    pub(super) fn read(store: &Store) -> store::Result<Self> {
        Ok(Self { hosts: store.hosts()? })
    }

    /// Returns the hosts of a run that started now, or the reason why that run would be refused.
    pub(super) fn hosts_of_next_run(
        &self,
        store: &Store,
        schedule: &Schedule,
    ) -> store::Result<Result<BTreeSet<String>, String>> {
        let Some(owner) = read_owner(store, schedule)? else {
            return Ok(Err(owner_removed(schedule).detail));
        };
        let work = match store.schedule_work(&schedule.name) {
            Ok(Some(work)) => work,
            Ok(None) => return Ok(Err("it was removed".to_owned())),
            Err(error) if error.is_missing_key() => return Ok(Err(error.to_string())),
            Err(error) => return Err(error),
        };

        let stages = self.select(&owner, work.choices_of_hosts());
        Ok(stages
            .map(|stages| stages.into_iter().flatten().collect())
            .map_err(|problem| problem.detail))
    }

    /// Returns the hosts that each choice selects in a request of `account`.
    pub(super) fn select(&self, account: &Account, mut choices: Vec<Select>) -> Result<Vec<BTreeSet<String>>, Problem> {
        // Check this first, because an account without any role would get the misleading error that there is no host.
        account.require_role_somewhere(Role::Operator)?;
        account.restrict_to_operable(&self.hosts, choices.iter_mut().collect())?;

        let invalid = |problem: Problem| Problem::new(400, "not valid", problem.detail).at("on");
        let choose = |on| choose_visible_hosts(account, &self.hosts, Some(on)).map_err(invalid);
        choices.iter().map(choose).collect()
    }

    /// Returns the clusters of these hosts.
    pub(super) fn clusters_of(&self, hosts: &BTreeSet<String>) -> BTreeSet<String> {
        let chosen = self.hosts.iter().filter(|host| hosts.contains(&host.name));
        chosen.map(|host| host.cluster.clone()).collect()
    }
}
