//! Updates a service's list of members on the server, as the steps of an operation succeed and as hosts report.

use super::{Services, service_key};
use crate::model::job::{self, JobId, Task};
use crate::model::step::service::{Pass, ServiceStep, Verb};
use crate::services::repair::POSTPONED;
use crate::services::{Kind, Member, Operation, Service};

/// The maximum number of former members that a service remembers, in order to stop them when their hosts connect again.
const DEPARTED_MEMBERS_MAX: usize = 1000;

impl Services {
    /// Updates the flags of a member after its task has changed. The task belongs to an operation's own job, not to a
    /// rollback job.
    ///
    /// `initialised` says that the member's storage is set up. A new member is `joining` until the service has accepted
    /// it.
    pub(super) fn note_progress(&mut self, task: &Task, step: &ServiceStep) {
        let row = &self.open_operations[&task.job].row;
        let is_done = task.state == job::State::Successful;
        let ServiceStep { verb, pass, ref role, .. } = *step;
        let change: fn(&mut Member) = match verb {
            // The first pass may have left this member for the last one.
            Verb::Init if task.reason.as_deref() == Some(POSTPONED) => return,
            Verb::Await if pass == Pass::First => return,
            Verb::Init if is_done => |member| member.initialised = true,
            // Once the order to join has been issued, the other members may know this one, so only `shrink` may drop
            // it.
            Verb::Join if task.order_number.is_some() => |member| member.initialised = true,
            Verb::Await if is_done => |member| member.joining = false,
            // Once the order has been issued, the member may have stopped even if the task seems to fail.
            Verb::Stop if task.order_number.is_some() && !row.on.is_empty() => |member| member.kept_down = true,
            Verb::Settle if is_done => |member| member.has_missed_rotation = false,
            _ => return,
        };

        let key = service_key(row);
        let ends_rotation = verb == Verb::Settle && row.kind.is_rolling();
        self.change_member(&key, |member| member.host == task.host && member.role == *role, change);
        if ends_rotation {
            self.note_missed_rotation(&key);
        }
    }

    /// Notes for each member that is kept down that the others have given up their former secrets.
    fn note_missed_rotation(&mut self, key: &super::ServiceKey) {
        let is_unaware = |member: &Member| member.kept_down && !member.has_missed_rotation;
        if self.rows.get(key).is_some_and(|row| row.members.iter().any(is_unaware)) {
            self.change_service(key, |service| {
                for member in &mut service.members {
                    member.has_missed_rotation |= member.kept_down;
                }
            });
        }
    }

    /// Applies `change` to the first member for which `predicate` holds, and saves the service if that made a
    /// difference.
    pub(super) fn change_member(
        &mut self,
        key: &super::ServiceKey,
        predicate: impl Fn(&Member) -> bool,
        change: fn(&mut Member),
    ) {
        let members = self.rows.get(key).map_or(&[][..], |service| &service.members);
        let Some((index, before)) = members.iter().enumerate().find(|(_, member)| predicate(member)) else {
            return;
        };

        let mut after = before.clone();
        change(&mut after);
        if after != *before {
            self.change_service(key, |service| service.members[index] = after);
        }
    }

    /// Carries out an operation's pending switch: the service takes on the operation's members, roles and files.
    /// Nothing is rolled back after this point.
    pub(super) fn apply_switch(&mut self, id: JobId) {
        let row = self.open_operations[&id].row.clone();
        let Some(switch) = &row.switch else { return };

        let mut notes = Vec::new();
        self.change_service(&service_key(&row), |service| {
            // The highest id is remembered before any member leaves, so that ids are never reused.
            service.last_member = service.last_member.max(service.members.last().map(|member| member.id));

            let leaving = service
                .members
                .extract_if(.., |member| switch.leaving.contains(&member.id));
            // `skipped` lists the hosts that the operation leaves out, because they were absent or removed.
            for member in leaving.filter(|member| row.skipped.contains(&member.host)) {
                let Member { host, role, .. } = &member;
                notes.push(format!(
                    "the {role} on {host} may still run: it is stopped when that host connects"
                ));
                service.departed.push(member);
            }
            service
                .departed
                .drain(..service.departed.len().saturating_sub(DEPARTED_MEMBERS_MAX));

            let manifest = &row.target.version.recipe.stack.manifest;
            // A role's successor is the role from which members are promoted to it, such as Redis replicas. After a
            // promotion, all members in that role are `behind`: they have yet to learn of it.
            let successor = switch
                .moved
                .iter()
                .find_map(|moved_member| manifest.role(&moved_member.role).ok()?.successor.as_ref());
            for member in &mut service.members {
                if let Some(moved) = switch.moved.iter().find(|moved| moved.id == member.id) {
                    member.set_role(&moved.role);
                }
                member.behind |= Some(&member.role) == successor;
                // A member counts as `replacing` only until the member that it replaces has left.
                member.replacing &= switch.leaving.is_empty();
            }

            if service.deployment != row.target {
                service.deployment = row.target.clone();
                // The revision is the last operation that changed what dependent services see of this one.
                service.revision = id;
            }
        });

        self.change_operation(id, |row| {
            row.switch = None;
            row.debts = Vec::new();
            row.notes.extend(notes);
        });
    }
}

/// After a `grow` or `replace`, drops the new members on which the operation has started nothing, so that they do not
/// hinder later operations.
///
/// Returns true if the operation is a `grow` and at least one of its new members remains.
pub(super) fn drop_unused_members(service: &mut Service, row: &Operation) -> bool {
    if !matches!(row.kind, Kind::Grow | Kind::Replace) {
        return false;
    }

    let is_new = |member: &Member| !service.deployment.fingerprints.contains_key(&member.key());
    service.members.retain(|member| member.initialised || !is_new(member));
    row.kind == Kind::Grow && service.members.iter().any(is_new)
}
