//! Checks an operation on a service against the services that it uses, and against those that use it.

use super::Fleet;
use super::requests::conflict;
use crate::engine::{Refusal, list_hosts};
use crate::services::draft::Draft;
use crate::services::{Kind, Member, Service, State, Wanted};

impl Fleet {
    /// Refuses to stop or remove a service that another service needs, and to add or start a service whose dependencies
    /// are stopped or unhealthy.
    pub(super) fn check_dependencies(&self, draft: &Draft) -> Result<(), Refusal> {
        match draft.kind {
            Kind::Stop | Kind::Remove => self.check_users(draft),
            Kind::Add | Kind::Start => draft
                .uses
                .values()
                .try_for_each(|used| self.check_used_service(draft, &used.name)),
            _ => Ok(()),
        }
    }

    /// Refuses a `stop` or `rm` that would take from another service what it needs.
    fn check_users(&self, draft: &Draft) -> Result<(), Refusal> {
        let name = &draft.name;
        let is_user =
            |service: &&Service| service.cluster == draft.cluster && service.uses.values().any(|used| used == name);
        let is_active = |service: &&Service| {
            service.wanted == Wanted::Running || self.services.open_operations.contains_key(&service.operation)
        };

        let mut users = self.services.rows.values().filter(is_user);
        let user = users.find(|user| draft.kind == Kind::Remove || is_active(user));
        let Some((Service { name: user, .. }, service)) = user.zip(draft.based_on.as_ref()) else {
            return Ok(());
        };
        if draft.stops_service() {
            let verb = draft.kind.name();
            return Err(conflict(&format!("{user} uses {name}: {verb} {user} first")));
        }

        let is_named = |member: &&Member| draft.named_ids.contains(&member.id);
        let will_be_down = |member: &Member| member.kept_down || is_named(&member);
        let mut named = draft.members.iter().filter(is_named);
        match named.find(|member| lacks_role(service, &member.role, will_be_down)) {
            Some(Member { role, .. }) if !draft.manner.force => Err(conflict(&format!(
                "{user} uses {name}, which would have no {role}: stop {user} first, or use --force"
            ))),
            _ => Ok(()),
        }
    }

    /// Refuses to add or start a service while the service `other`, which it uses, is stopped or unhealthy. A member
    /// that is kept down counts only if no other member can do its work.
    fn check_used_service(&self, draft: &Draft, other: &str) -> Result<(), Refusal> {
        let name = &draft.name;
        let service = self.services.rows.get(&(draft.cluster.clone(), other.to_owned()));
        let Some(service) = service.filter(|service| service.wanted == Wanted::Running) else {
            return Err(conflict(&format!(
                "{name} needs {other}, which is stopped: start it first"
            )));
        };

        let unhealthy = service
            .members
            .iter()
            .filter(|member| self.host_in_cluster(&draft.cluster, &member.host).is_some())
            .filter(|member| !member.kept_down || lacks_role(service, &member.role, |peer| peer.kept_down))
            .filter(|member| self.member_report(service, member).state != State::Healthy);
        match list_hosts(unhealthy.map(|member| &member.host)) {
            Some(hosts) if !draft.manner.force => {
                let remedy = format!("see `hearsay service status {other}`, or use --force");
                Err(conflict(&format!(
                    "{name} needs {other}, which is not healthy on {hosts}: {remedy}"
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether the service's stack requires a member in this role, and all those members are down.
fn lacks_role(service: &Service, role: &str, is_down: impl Fn(&Member) -> bool) -> bool {
    let manifest = &service.version().recipe.stack.manifest;
    let mut in_role = service.members.iter().filter(|member| member.role == role);
    manifest.role(role).is_ok_and(|declared| declared.min > 0) && in_role.all(is_down)
}
