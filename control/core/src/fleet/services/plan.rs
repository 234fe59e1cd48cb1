//! Plans the job of an operation on a service: which members take part, and which stages run in which order.

use anyhow::{Context, Result};

use super::Fleet;
use super::repair::is_fresh;
use super::stages::{Participants, service_stage};
use crate::engine::StageHosts;
use crate::model::step::service::{ServiceStep, Subject, Verb};
use crate::services::draft::Draft;
use crate::services::stack::Role;
use crate::services::{Kind, Member, Operation, Script, State, Switch, Wanted};

/// Returns the members that an operation starts, changes or stops.
pub(super) fn chosen_members(draft: &Draft) -> impl Iterator<Item = &Member> {
    draft.members.iter().filter(|member| match draft.kind {
        _ if draft.stops_service() => true,
        Kind::Stop | Kind::Grow | Kind::Replace | Kind::Shrink => draft.named_ids.contains(&member.id),
        Kind::Start | Kind::Restart if !draft.named_ids.is_empty() => {
            draft.named_ids.contains(&member.id) && is_full_member(draft, member)
        }
        _ => is_full_member(draft, member),
    })
}

/// Returns the other members that an operation informs by running one of their scripts, provided that their hosts are
/// connected.
pub(super) fn informed_members(draft: &Draft) -> impl Iterator<Item = &Member> {
    let manifest = &draft.version.recipe.stack.manifest;
    let has_script = move |member: &Member| {
        let scripts = match draft.kind {
            Kind::Start | Kind::Restart if draft.named_ids.is_empty() => &[][..],
            Kind::Start if draft.has_changed_address => &[Script::Rotate, Script::Reload],
            Kind::Start | Kind::Restart => &[Script::Rotate],
            kind if kind.changes_member_set() => &[Script::Rotate, Script::Reload, Script::Leave, Script::Allow],
            _ => &[],
        };
        scripts
            .iter()
            .any(|script| manifest.role_has_script(&member.role, *script))
    };

    draft.members.iter().filter(move |member| {
        !draft.named_ids.contains(&member.id) && is_full_member(draft, member) && has_script(member)
    })
}

/// Returns whether a member is a full part of the service. Returns false for a member that is kept down, and for one
/// that a failed `grow` has left behind, if only a repeated `grow` can start it.
pub(super) fn is_full_member(draft: &Draft, member: &Member) -> bool {
    let role = draft.version.recipe.stack.manifest.role(&member.role);
    // `kept` holds the service's present files, if the operation does not render new ones.
    let has_files = draft
        .kept
        .as_ref()
        .is_none_or(|kept| kept.fingerprints.contains_key(&member.key()));
    has_files && !member.kept_down && !(member.joining && role.is_ok_and(Role::has_admission))
}

/// Returns the member that loses its role in a promotion. Returns `None` for other operations, and for a repeated
/// promotion whose roles have already been exchanged.
pub(super) fn demoted_member(draft: &Draft) -> Option<&Member> {
    moved_members(draft).find(|member| !draft.named_ids.contains(&member.id))
}

/// Returns the members whose role a promotion changes, with their new roles.
fn moved_members(draft: &Draft) -> impl Iterator<Item = &Member> {
    let before = draft
        .based_on
        .iter()
        .flat_map(|service| &service.members)
        .filter(|_| draft.kind == Kind::Promote);
    draft
        .members
        .iter()
        .zip(before)
        .filter(|(new, old)| new.role != old.role)
        .map(|(new, _)| new)
}

/// Returns a stage that runs a step on one member. `subject` is another member that the step concerns, such as the
/// member that leaves.
fn single_member_stage(row: &Operation, verb: Verb, member: &Member, subject: Option<&Member>) -> StageHosts {
    let subject = subject.map(|Member { host, id, address, offset, .. }| Subject {
        host: host.clone(),
        id: *id,
        address: address.clone(),
        offset: offset.unwrap_or_default(),
        is_present: !row.skipped.contains(host),
    });
    let step = ServiceStep { subject, ..row.step(verb, &member.role) };
    service_stage(row, step, [&member.host].into_iter())
}

impl Fleet {
    /// Returns the stages of an operation's own job, and its switch if the operation changes members or roles.
    pub(super) fn plan_operation(&self, draft: &Draft, row: &Operation) -> Result<(Vec<StageHosts>, Option<Switch>)> {
        let is_present = |member: &&Member| !row.skipped.contains(&member.host);
        let others = informed_members(draft).filter(is_present).collect();
        let mut participants = Participants::new(row, chosen_members(draft).filter(is_present).collect(), others);
        if let Some(layout) = self.layout(draft, &participants.members) {
            participants.inspected = self.reachable_members(draft, &layout);
            participants.layout = Some(layout);
        }
        let is_stopped = draft
            .based_on
            .as_ref()
            .is_some_and(|service| service.wanted == Wanted::Stopped);

        // `stages` run before the switch, and `after_switch` after it.
        let mut stages = vec![participants.prepare_stage()];
        let mut after_switch = Vec::new();
        stages.retain(|(_, hosts)| !hosts.is_empty());

        match row.kind {
            Kind::Stop if !draft.stops_service() => stages = keep_down_stages(&participants),
            Kind::Stop => {
                stages = participants.stages_by_role(Verb::Stop, &participants.members);
                stages.reverse();
            }
            Kind::Remove => {
                stages = participants.stages_by_role(Verb::Remove, &participants.members);
                stages.reverse();
            }
            Kind::Add | Kind::Start => {
                if !is_stopped && row.kind != Kind::Add {
                    stages.extend(participants.rotate_stages());
                }
                if draft.has_changed_address {
                    stages.extend(participants.reload_stages());
                }
                stages.extend(participants.start_stages(&participants.members, !is_fresh(draft)));
                stages.extend(participants.missed_rotation_stages());
            }
            Kind::Grow | Kind::Shrink | Kind::Replace => {
                stages.extend(self.resize_stages(draft, &participants)?);
                if !is_stopped {
                    after_switch = participants.reload_stages();
                }
            }
            Kind::Promote => {
                let [before, after] = promotion_stages(draft, &participants);
                stages.extend(participants.stages_by_role(Verb::Revive, &self.revived_members(draft, &participants)));
                stages.extend(before);
                after_switch = after;
            }
            _ if is_stopped => {}
            _ => stages.extend(participants.rolling_stages(&self.revived_members(draft, &participants))),
        }

        // The next two calls insert their stages after the preparation, so they must come before the catch-up stages
        // are put in front. In those, members learn of a promotion or removal that their absent host has missed.
        self.insert_comparison_stages(&mut stages, draft, row, &participants.members);
        if !matches!(row.kind, Kind::Stop | Kind::Remove) && stages.len() > 1 {
            let after_preparation = usize::from(!participants.all_members().is_empty());
            stages.splice(
                after_preparation..after_preparation,
                participants.protecting_stages(draft),
            );
        }
        stages.splice(..0, self.preceding_catch_up_stages(draft, row));

        let switch = Switch {
            stage: u32::try_from(stages.len()).unwrap_or(u32::MAX),
            leaving: draft.leaving.iter().map(|member| member.id).collect(),
            moved: moved_members(draft).cloned().collect(),
        };
        stages.extend(after_switch);
        let has_switch = row.kind.changes_member_set() || row.kind == Kind::Promote;
        Ok((stages, has_switch.then_some(switch)))
    }

    /// Returns the members that a change or a promotion starts first, if they do not run.
    fn revived_members<'a>(&self, draft: &Draft, participants: &Participants<'a>) -> Vec<&'a Member> {
        let target = &participants.operation.target;
        let first_role = target
            .version
            .recipe
            .stack
            .manifest
            .roles
            .first()
            .map(|role| &role.name);
        let present = draft.based_on.as_ref().map(|service| &service.deployment);
        let changes = |member: &Member| {
            let fingerprint = present.and_then(|present| present.fingerprints.get(&member.key()));
            draft.kind == Kind::Restart || fingerprint != target.fingerprints.get(&member.key())
        };

        let mut members = participants.members.clone();
        members.retain(|member| match draft.kind {
            _ if self.engine.check_current_agents([&member.host], "", "").is_err() => false,
            // A member that has missed a promotion would start in its former role.
            _ if member.behind => false,
            Kind::Promote => demoted_member(draft).is_some_and(|demoted| demoted.id != member.id),
            // The change itself begins by starting those of the first role, with their new files.
            _ => Some(&member.role) != first_role || !changes(member),
        });
        members
    }

    pub(super) fn is_member_healthy(&self, draft: &Draft, member: &Member) -> bool {
        draft
            .based_on
            .as_ref()
            .is_some_and(|service| self.member_report(service, member).state == State::Healthy)
    }

    /// Returns the stages in which members join and leave.
    ///
    /// Unhealthy members whose peers take them out with `leave.sh` leave first, because they burden a quorum. The
    /// others leave after the new members have joined.
    fn resize_stages(&self, draft: &Draft, participants: &Participants<'_>) -> Result<Vec<StageHosts>> {
        let row = participants.operation;
        let manifest = &draft.version.recipe.stack.manifest;
        let has_admission =
            |member: &&Member| member.joining && manifest.role(&member.role).is_ok_and(Role::has_admission);
        let (admitted, plain): (Vec<&Member>, Vec<&Member>) =
            participants.members.iter().copied().partition(has_admission);
        let (leaving_last, leaving_first): (Vec<&Member>, Vec<&Member>) = draft.leaving.iter().partition(|member| {
            self.is_member_healthy(draft, member) || manifest.leave_script_role(&member.role) != Some(&member.role)
        });

        let mut stages = if participants.members.is_empty() {
            Vec::new()
        } else {
            participants.rotate_stages()
        };
        for member in leaving_first {
            stages.extend(self.leave_stages(draft, row, member, &participants.informed)?);
        }

        // Members that must be made known to the others join one at a time. The remaining new members start together.
        for member in admitted {
            // `Join` runs `join.sh` and `init.sh`, `Replace` starts or restarts the member, `Admit` runs `admit.sh`
            // until it succeeds, and `Await` waits until the member is healthy.
            let verbs = [Verb::Join, Verb::Replace, Verb::Admit, Verb::Await];
            stages.extend(verbs.map(|verb| single_member_stage(row, verb, member, None)));
        }
        let may_have_data = false;
        stages.extend(participants.start_stages(&plain, may_have_data));

        for member in leaving_last {
            let staying = [&participants.informed[..], &participants.members].concat();
            stages.extend(self.leave_stages(draft, row, member, &staying)?);
        }

        Ok(stages)
    }

    /// Returns the stages in which a member leaves. If that takes `leave.sh`, one of the `staying` members in the role
    /// with that script runs it, preferably a healthy one.
    fn leave_stages(
        &self,
        draft: &Draft,
        row: &Operation,
        member: &Member,
        staying: &[&Member],
    ) -> Result<Vec<StageHosts>> {
        let Member { host, role, .. } = member;
        let on_member = |verb| (!row.skipped.contains(host)).then(|| single_member_stage(row, verb, member, None));
        // `Spare` waits until the service can do without the member, and `Dismiss` removes it.
        let mut stages = Vec::from_iter(on_member(Verb::Spare).filter(|_| !member.joining));

        if let Some(remover) = draft.version.recipe.stack.manifest.leave_script_role(role) {
            let peers = staying.iter().filter(|peer| peer.role == remover);
            let peer = peers.min_by_key(|peer| !self.is_member_healthy(draft, peer));
            let other = if remover == role { "other " } else { "" };
            let peer = peer.with_context(|| format!("no {other}{remover} is connected that could take {host} out"))?;
            stages.push(single_member_stage(row, Verb::Leave, peer, Some(member)));
        }

        stages.extend(on_member(Verb::Dismiss));
        Ok(stages)
    }
}

/// Returns the stages of `stop --on`. The members stop one at a time, in the reverse of their starting order, and each
/// only when the service can spare it.
fn keep_down_stages(participants: &Participants<'_>) -> Vec<StageHosts> {
    let row = participants.operation;
    let roles = &row.target.version.recipe.stack.manifest.roles;
    let mut members = participants.members.clone();
    members.sort_by_key(|member| roles.iter().position(|role| role.name == member.role));

    let member_stages = |member| [Verb::Spare, Verb::Stop].map(|verb| single_member_stage(row, verb, member, None));
    members.into_iter().rev().flat_map(member_stages).collect()
}

/// Returns the stages of a promotion as two lists: those up to the change of roles, and those after it.
fn promotion_stages(draft: &Draft, participants: &Participants<'_>) -> [Vec<StageHosts>; 2] {
    let row = participants.operation;
    let Some(promoted) = participants
        .members
        .iter()
        .find(|member| draft.named_ids.contains(&member.id))
    else {
        return Default::default();
    };

    let manifest = &draft.version.recipe.stack.manifest;
    // A role's successor is the role whose members can be promoted to it.
    let successor = manifest
        .role(&promoted.role)
        .ok()
        .and_then(|role| role.successor.as_ref());
    let followers: Vec<&Member> = participants
        .members
        .iter()
        .copied()
        .filter(|member| Some(&member.role) == successor)
        .collect();

    let mut before = Vec::new();
    let mut after = Vec::new();
    if let Some(demoted) = demoted_member(draft) {
        if !row.skipped.contains(&demoted.host) {
            // `Hold` keeps the old primary from restarting while the other member takes over.
            let hold = ServiceStep {
                // Before format 4, `promote.sh` takes over from a dead primary without asking.
                needs_handover: manifest.format < Some(4) && !row.manner.accept_loss,
                ..row.step(Verb::Hold, &demoted.role)
            };
            before.push(service_stage(row, hold, [&demoted.host].into_iter()));
        }
        before.push(single_member_stage(row, Verb::Promote, promoted, Some(demoted)));
        after = participants.stages_by_role(Verb::Follow, &followers);
    }

    after.extend(participants.rotate_stages());
    after.extend(participants.stages_by_role(Verb::Start, &followers));
    after.extend(participants.reload_stages());
    after.extend(participants.stages_by_role(Verb::Await, &followers));
    after.extend(participants.stages_by_role(Verb::Await, &[promoted]));
    [before, after]
}
