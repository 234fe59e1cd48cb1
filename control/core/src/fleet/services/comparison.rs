//! Plans the stages in which the members of a Redis service compare their data, before any of them stops or starts.
//!
//! A Redis replica drops its own data when it copies its primary, so an empty or outdated primary would erase it. To
//! prevent that, the primary reports how far its data goes (the *survey*), and each replica checks that it has nothing
//! more.

use super::Fleet;
use super::plan::is_full_member;
use super::stages::{service_stage, verb_stage};
use crate::engine::StageHosts;
use crate::model::step::service::Verb;
use crate::services::draft::Draft;
use crate::services::{Kind, Member, Operation};

impl Fleet {
    /// Inserts the comparison after the first of an operation's `stages`, which prepares the hosts. `members` are the
    /// members that the operation starts or changes. Does nothing for services other than Redis.
    pub(super) fn insert_comparison_stages(
        &self,
        stages: &mut Vec<StageHosts>,
        draft: &Draft,
        operation: &Operation,
        members: &[&Member],
    ) {
        // A change of a stopped service has a single stage, which only prepares, so it needs no comparison.
        if !is_redis(draft)
            || matches!(operation.kind, Kind::Stop | Kind::Remove | Kind::Shrink | Kind::Promote)
            || stages.len() < 2
        {
            return;
        }

        let host_row = |member: &Member| self.host_in_cluster(&draft.cluster, &member.host);
        let is_present = |member: &Member| self.engine.absent_since(&member.host).is_none();
        let can_compare = |member: &Member| is_present(member) && host_row(member).is_some();
        let primary = draft
            .members
            .iter()
            .find(|member| member.role == "primary" && !member.kept_down && can_compare(member));

        // A primary that starts alone would erase the data of all replicas that run, so these are compared too.
        let mut members = members.to_vec();
        if operation.kind == Kind::Start && members.iter().any(|member| member.role == "primary") {
            let full_members = draft.members.iter().filter(|member| is_full_member(draft, member));
            members = full_members.filter(|member| can_compare(member)).collect();
        }
        let replicas = members.iter().filter(|member| member.role == "replica");

        // An unasked member can neither compare its data nor move it to a separate folder, as `accept_loss` asks.
        let is_unasked = |member: &&Member| host_row(member).is_some() && !is_present(member);
        // Removing a service keeps its members' data folders. So if adding a service was refused, a member that was
        // never initialised may still hold the data of a removed one.
        let may_have_data =
            |member: &&Member| member.initialised || (operation.kind != Kind::Add && !is_present(member));
        let mut survey = operation.step(Verb::Survey, "primary");
        survey.unasked = draft
            .members
            .iter()
            // A member that is kept down copies nothing, and is compared before its own start.
            .filter(|member| !member.kept_down)
            .filter(may_have_data)
            .filter(is_unasked)
            .map(|member| member.host.clone())
            .collect();

        let primary_host = || primary.into_iter().map(|member| &member.host);
        let replica_hosts = replicas.filter(|member| can_compare(member)).map(|member| &member.host);
        let compare = verb_stage(operation, Verb::Compare, "replica", replica_hosts);

        stages.splice(1..1, [service_stage(operation, survey, primary_host()), compare]);
        if matches!(operation.kind, Kind::Add | Kind::Start | Kind::Grow | Kind::Replace) {
            // The primary begins a new replication stream when its first replica connects. This last check records the
            // stream before the primary can crash.
            stages.push(verb_stage(operation, Verb::Verify, "primary", primary_host()));
        }
        stages.retain(|(_, hosts)| !hosts.is_empty());
    }
}

/// Returns whether the service seems to be Redis. A copy of the built-in stack may have any name, so this goes by a
/// setting and a role. The hosts know for certain whether the stack is such a copy.
pub(super) fn is_redis(draft: &Draft) -> bool {
    let manifest = &draft.version.recipe.stack.manifest;
    manifest.settings.contains_key("appendfsync") && manifest.role("primary").is_ok()
}
