//! Plans the stages that run before an operation changes anything, in order to keep empty members from overruling
//! surviving data. The hosts decide with [`crate::services::repair`] what each of these stages does.

use std::collections::BTreeSet;

use super::Fleet;
use super::stages::Participants;
use crate::engine::StageHosts;
use crate::model::step::service::Verb;
use crate::services::draft::Draft;
use crate::services::repair::{Layout, RoleRules, Seat};
use crate::services::stack::{Manifest, Role};
use crate::services::{Kind, Member, OldData, Script};

impl Fleet {
    /// Returns the layout of the service, if the operation is a start that may initialise storage. `chosen` are the
    /// members that it starts.
    pub(super) fn layout(&self, draft: &Draft, chosen: &[&Member]) -> Option<Layout> {
        let initialises = draft.manner.repairs_storage() || chosen.iter().any(|member| !member.initialised);
        if !matches!(draft.kind, Kind::Add | Kind::Start) || !initialises {
            return None;
        }

        let manifest = &draft.version.recipe.stack.manifest;
        let has_joined =
            |member: &&Member| !member.joining || !manifest.role(&member.role).is_ok_and(Role::has_admission);
        let members = || draft.members.iter().filter(has_joined);
        let ids = |is_selected: &dyn Fn(&Member) -> bool| -> BTreeSet<u32> {
            members()
                .filter(|member| is_selected(member))
                .map(|member| member.id)
                .collect()
        };

        let seat = |member: &Member| Seat {
            host: member.host.clone(),
            role: member.role.clone(),
            id: member.id,
            offset: member.offset_among(&draft.members),
            address: member.address.clone(),
        };
        let rules = |role: &Role| RoleRules {
            name: role.name.clone(),
            when_empty: manifest.when_empty(role),
            successor: role.successor.clone(),
            rescue_by: role.rescue_by.clone(),
            repairing_stack: repairing_stack(manifest, role),
        };
        let is_enrolled = |member: &Member| self.host_in_cluster(&draft.cluster, &member.host).is_some();

        Some(Layout {
            seats: members().map(seat).collect(),
            roles: manifest.roles.iter().map(rules).collect(),
            chosen: chosen.iter().map(|member| member.id).collect(),
            new: ids(&|member| !member.initialised),
            kept_down: ids(&|member| member.kept_down),
            absent: ids(&|member| is_enrolled(member) && self.engine.absent_since(&member.host).is_some()),
            is_established: draft.based_on.as_ref().is_some_and(|service| service.established),
        })
    }

    /// Returns the members of a layout whose hosts can be asked, including those that the operation does not start.
    pub(super) fn reachable_members<'a>(&self, draft: &'a Draft, layout: &Layout) -> Vec<&'a Member> {
        let is_reachable = |member: &&Member| {
            layout.seat(&member.host, &member.role).is_some()
                && !layout.absent.contains(&member.id)
                && self.host_in_cluster(&draft.cluster, &member.host).is_some()
        };
        draft.members.iter().filter(is_reachable).collect()
    }
}

impl Participants<'_> {
    /// Returns the stages that may refuse the operation, followed by those that clear the storage of empty members.
    pub(super) fn protecting_stages(&self, draft: &Draft) -> Vec<StageHosts> {
        let mut stages = Vec::new();
        if draft.manner.old_data == Some(OldData::SetAside) {
            // Without a layout, the step sets the data aside whatever the other members have.
            let newcomers = Vec::from_iter(self.members.iter().copied().filter(|member| !member.initialised));
            stages.extend(self.stages_with(Verb::Reset, &newcomers, |step| step.layout = None));
        }

        stages.extend(self.stages_by_role(Verb::Inspect, &self.inspected));

        let leaving = Vec::from_iter(
            draft
                .leaving
                .iter()
                .map(|member| format!("{}/{}", member.host, member.role)),
        );
        let asked = self.members_with_script(Script::Allow, &self.all_members());
        stages.extend(self.stages_with(Verb::Allow, &asked, |step| step.leaving.clone_from(&leaving)));

        if self.layout.is_some() && !is_fresh(draft) {
            stages.extend(self.stages_by_role(Verb::Rescue, &self.members_with_script(Script::Rescue, &self.members)));
            // Members stop in the reverse of their starting order.
            stages.extend(self.stages_by_role(Verb::Reset, &self.members).into_iter().rev());
        }
        stages
    }
}

/// Returns whether the operation is the first attempt to add a service, none of whose members starts with data.
pub(super) fn is_fresh(draft: &Draft) -> bool {
    draft.based_on.is_none() && draft.manner.old_data != Some(OldData::Keep)
}

/// Returns the version of a built-in stack that can repair the role, if this version cannot. Before version 4, HDFS
/// cannot use its checkpoint, and an empty Kafka broker may become the leader of its partitions.
fn repairing_stack(manifest: &Manifest, role: &Role) -> Option<String> {
    let needs_scripts = matches!(
        (&*manifest.name, &*role.name),
        ("hdfs", "namenode") | ("kafka", "broker")
    );
    (needs_scripts && manifest.format < Some(4)).then(|| format!("{}=4", manifest.name))
}
