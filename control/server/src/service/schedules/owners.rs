//! Gives a schedule another owner. Each run has the owner's rights, so the same choice of hosts may select other hosts
//! afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use hearsay_control::model::account::Role;
use hearsay_control::model::text;
use hearsay_web::Problem;

use super::check::{CheckedWork, invalid};
use super::rights::require_schedule_role;
use super::targets::{Inventory, read_owner};
use crate::schedules::{SavedWork, Schedule};
use crate::service::App;
use crate::service::access::Account;
use crate::store::Store;
use crate::store::readers::ReadKind;

/// A change of a schedule's owner, and perhaps of its work.
pub(super) struct HandOver<'a> {
    /// The name of the new owner's account.
    pub(super) owner: &'a str,
    pub(super) old_work: &'a SavedWork,
    pub(super) work: &'a SavedWork,
    pub(super) stated_hosts: StatedHosts,
}

/// The stages whose hosts a request states with `on`, even if they are the same as before.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum StatedHosts {
    None,
    /// The number of the stage, from 1.
    OfStage(usize),
    OfAllStages,
}

impl HandOver<'_> {
    /// Returns for each stage whether it keeps a choice of hosts of the old work, which the request does not repeat.
    fn stages_keep_hosts(&self) -> Vec<bool> {
        let choices = |work: &SavedWork| work.sample().map_or_default(|sample| sample.choices_of_hosts());
        let old_choices = choices(self.old_work);
        let is_stated = |number| [StatedHosts::OfAllStages, StatedHosts::OfStage(number)].contains(&self.stated_hosts);

        (1..)
            .zip(choices(self.work))
            .map(|(number, on)| old_choices.contains(&on) && !is_stated(number))
            .collect()
    }
}

impl App {
    /// Changes the owner, after checking that the account can run the work. Returns the reason why a run would be
    /// refused now, if that may pass.
    pub(super) async fn hand_over(
        self: &Arc<Self>,
        schedule: &mut Schedule,
        change: HandOver<'_>,
    ) -> Result<Option<String>, Problem> {
        let HandOver { owner: name, old_work, work, .. } = change;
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

        if (&schedule.owner, schedule.owner_since) != (&owner.name, owner_since) {
            self.refuse_new_clusters(schedule, &owner, &change).await?;
        }

        schedule.owner = owner.name;
        schedule.owner_since = owner_since;
        schedule.clusters = clusters;
        Ok(warning)
    }

    /// Fails if a stage keeps its choice of hosts, but reaches a further cluster with the rights of the new owner.
    async fn refuse_new_clusters(
        &self,
        schedule: &Schedule,
        new_owner: &Account,
        change: &HandOver<'_>,
    ) -> Result<(), Problem> {
        let owned_schedule = schedule.clone();
        let read = move |store: &Store| Ok((read_owner(store, &owned_schedule)?, Inventory::read(store)?));
        let (old_owner, inventory) = self.read_in(ReadKind::List, read).await?;

        // These are the clusters of the last run, and those that a run of the old owner would reach now.
        let old_hosts = old_owner.map(|owner| inventory.possible_hosts(&owner, change.old_work));
        let former = &schedule.clusters | &inventory.clusters_of(&old_hosts.unwrap_or_default());

        let keep_hosts = change.stages_keep_hosts();
        for index in (0..keep_hosts.len()).filter(|&index| keep_hosts[index]) {
            let hosts = inventory.possible_hosts_of_stage(new_owner, change.work, index);
            let added = &inventory.clusters_of(&hosts) - &former;
            if !added.is_empty() {
                let stage = (keep_hosts.len() > 1).then_some(index + 1);
                return Err(new_clusters_problem(change.owner, stage, &former, &added));
            }
        }
        Ok(())
    }
}

/// Returns the refusal of a new owner. `stage` is the number of the stage, if the work has several.
fn new_clusters_problem(
    owner: &str,
    stage: Option<usize>,
    former: &BTreeSet<String>,
    added: &BTreeSet<String>,
) -> Problem {
    let added = Vec::from_iter(added.iter().map(String::as_str)).join(", ");
    let restriction = Vec::from_iter(former.iter().map(|cluster| format!("cluster={cluster}"))).join("|");

    let detail = match stage {
        None => format!(
            "with the rights of {owner}, the same choice of hosts would also reach {added}: add `,&{restriction}` to \
             the hosts with --on (`on`), or repeat them there to accept that"
        ),
        Some(stage) => format!(
            "with the rights of {owner}, the hosts of stage {stage} would also reach {added}: add `,&{restriction}` \
             to them with --stage and --on (`stage`, `on`), or repeat them there to accept that. To change several \
             stages at once, edit the exported job file"
        ),
    };
    Problem::new(409, "conflict", detail).at("on")
}
