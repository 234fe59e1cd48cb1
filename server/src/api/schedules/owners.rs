//! Gives a schedule another owner. Each run has the owner's rights, so the same choice of hosts may select other hosts
//! afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use control::model::account::Role;
use control::model::text;
use gossip_node::http::Problem;

use super::require_schedule_role;
use super::save::{CheckedWork, invalid};
use super::targets::{Inventory, read_owner};
use crate::api::App;
use crate::schedules::{SavedWork, Schedule};
use crate::store::Store;
use crate::store::readers::ReadKind;

/// A change of a schedule's owner, and perhaps of its work.
pub(super) struct HandOver<'a> {
    /// The name of the new owner's account.
    pub(super) owner: &'a str,
    pub(super) old_work: &'a SavedWork,
    pub(super) work: &'a SavedWork,
    /// True if the request states the hosts, even if they are the same as before.
    pub(super) names_hosts: bool,
}

impl App {
    /// Changes the owner, after checking that the account can run the work. Returns the reason why a run would be
    /// refused now, if that may pass.
    pub(super) async fn hand_over(
        self: &Arc<Self>,
        schedule: &mut Schedule,
        HandOver { owner: name, old_work, work, names_hosts }: HandOver<'_>,
    ) -> Result<Option<String>, Problem> {
        text::check_name("the owner", name).map_err(|detail| invalid("owner", detail))?;
        let unknown = || {
            invalid(
                "owner",
                format!("there is no account {name}: `hearsay account ls` lists them"),
            )
        };
        let owner_since = self.account_created_at(name).await?.ok_or_else(unknown)?;

        let mut owner = self.account_named(name.to_owned()).await?;
        if owner.require_role_somewhere(Role::Operator).is_err() {
            // This names the schedule's own cluster, where the general check would ask for a role in all clusters.
            require_schedule_role(&owner, Role::Operator, schedule)?;
        }
        owner.schedule_artifacts = old_work.artifacts();
        let CheckedWork { clusters, warning } = self.check_work(&owner, work).await?;

        // If the choice of hosts is the same, only the rights of the new owner can have added a cluster.
        let choices = |work: &SavedWork| work.sample().ok().map(|sample| sample.choices_of_hosts());
        let old_choices = choices(old_work).unwrap_or_default();
        let has_same_hosts = choices(work).is_some_and(|choices| choices.iter().all(|on| old_choices.contains(on)));
        if has_same_hosts && !names_hosts && (&schedule.owner, schedule.owner_since) != (&owner.name, owner_since) {
            let former = self.present_clusters(schedule, old_work).await?;
            refuse_new_clusters(name, &former, &clusters)?;
        }

        schedule.owner = owner.name;
        schedule.owner_since = owner_since;
        schedule.clusters = clusters;
        Ok(warning)
    }

    /// Returns the clusters of the schedule's last run, and those that a run of its present owner would reach now.
    async fn present_clusters(&self, schedule: &Schedule, work: &SavedWork) -> Result<BTreeSet<String>, Problem> {
        let owned_schedule = schedule.clone();
        let read = move |store: &Store| Ok((read_owner(store, &owned_schedule)?, Inventory::read(store)?));
        let (owner, inventory) = self.read_in(ReadKind::List, read).await?;

        let hosts = owner.map(|owner| inventory.possible_hosts(&owner, work));
        Ok(&schedule.clusters | &inventory.clusters_of(&hosts.unwrap_or_default()))
    }
}

fn refuse_new_clusters(owner: &str, former: &BTreeSet<String>, clusters: &BTreeSet<String>) -> Result<(), Problem> {
    if clusters.is_subset(former) {
        return Ok(());
    }

    let added = Vec::from_iter(clusters - former).join(", ");
    let restriction = Vec::from_iter(former.iter().map(|cluster| format!("cluster={cluster}"))).join("|");
    let detail = format!(
        "with the rights of {owner}, the same choice of hosts would also reach {added}: add `,&{restriction}` to the \
         hosts with --on (`on`), or repeat them there to accept that"
    );
    Err(Problem::new(409, "conflict", detail).at("on"))
}
