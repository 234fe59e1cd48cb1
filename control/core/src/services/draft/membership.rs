//! Validates the requests that name members of an existing service, and applies them to its list of members. These
//! requests are `grow`, `shrink`, `replace`, `promote` and `restart`.
//!
//! The result is only a draft of the operation: nothing here contacts a host. Most errors are a [`FieldError`].

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use super::Request;
use super::members::{HostsByRole, Roster};
use crate::model::field::{Blame as _, FieldError};
use crate::model::host::Host;
use crate::model::text;
use crate::model::time::Time;
use crate::services::stack::Manifest;
use crate::services::{Kind, Member, Report, Service, State, Wanted};

/// A change to a service's list of members, while it is being worked out from a request.
pub(super) struct MembershipEdit<'a> {
    pub(super) service: &'a Service,
    pub(super) request: &'a Request,
    /// The hosts of the service's cluster.
    pub(super) hosts: &'a [Host],
    /// The members as they will be after the operation.
    pub(super) roster: Roster,
    /// The ids of the members that are added, promoted, started, stopped or restarted.
    pub(super) named_ids: Vec<u32>,
    /// The members that the request takes out of the service.
    pub(super) leaving: Vec<Member>,
}

impl<'a> MembershipEdit<'a> {
    /// Applies the request as an operation of the given kind. Does nothing for a kind that names no members.
    pub(super) fn apply(&mut self, kind: Kind) -> Result<()> {
        match kind {
            Kind::Grow => self.grow(
                "roles",
                &self.request.placement.hosts_by_role(self.manifest(), self.hosts)?,
            ),
            Kind::Shrink => self.shrink("on", &self.choose_member_ids()?),
            Kind::Replace => self.replace(),
            Kind::Promote => self.promote(),
            Kind::Restart if self.request.placement.on.is_some() => {
                self.named_ids = self.choose_member_ids()?;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn manifest(&self) -> &'a Manifest {
        &self.service.version().recipe.stack.manifest
    }

    /// Returns the error message for a request that this version of the stack does not support. If the stack's
    /// manifest has a format below 2, which runs no optional scripts, the message suggests a later version.
    fn unsupported_error(&self, field: &str, what: &str) -> anyhow::Error {
        let Manifest { name, version, format, .. } = self.manifest();
        let service = &self.service.name;
        let upgrade_hint =
            format!(". A later version may: see `hearsay service set {service} --stack {name} --dry-run`");
        FieldError::new(
            field,
            format!(
                "in {name} {version}, {what}{}",
                if *format < Some(2) { &upgrade_hint } else { "" }
            ),
        )
        .into()
    }

    /// Adds the chosen members, and marks the new ones as joining. Fails if one of their roles cannot grow. Errors
    /// blame `field`, the field of the request that has chosen the members.
    fn grow(&mut self, field: &str, chosen: &HostsByRole) -> Result<()> {
        let manifest = self.manifest();
        if chosen.is_empty() {
            bail!(FieldError::about(
                "roles",
                "is missing: name the new members with --role ROLE=HOSTS"
            ));
        }
        if let Some(role) = manifest
            .roles
            .iter()
            .find(|role| chosen.contains_key(&role.name) && !role.grow)
        {
            return Err(self.unsupported_error(field, &format!("the role {} cannot grow", role.name)));
        }

        let former_count = self.roster.members.len();
        self.named_ids = self.roster.add_chosen(field, manifest, chosen, self.hosts)?;
        for member in &mut self.roster.members[former_count..] {
            member.joining = true;
        }
        Ok(())
    }

    /// Returns the ids of the members that the request's placement (its choice of hosts, by `on` or by role) names. It
    /// also finds members whose hosts have been removed from the server.
    pub(super) fn choose_member_ids(&self) -> Result<Vec<u32>> {
        let placement = &self.request.placement;
        let members = &self.roster.members;
        if placement.on.is_none() && placement.roles.is_empty() {
            bail!(FieldError::about("on", "is missing: name the hosts with --on"));
        }

        let for_any_role = placement.on.iter().map(|on| ("on", None, on));
        let for_one_role = placement.roles.iter().map(|(role, on)| ("roles", Some(role), on));
        let mut ids = BTreeSet::new();
        for (field, role, on) in for_any_role.chain(for_one_role) {
            if let Some(role) = role {
                self.manifest().role(role).blame("roles")?;
            }

            let candidates = || {
                members
                    .iter()
                    .filter(|member| role.is_none_or(|role| member.role == *role))
            };
            let names: BTreeSet<&str> = candidates().map(|member| member.host.as_str()).collect();
            let rows: Vec<Host> = names.iter().map(|name| self.host_or_placeholder(name)).collect();
            let hosts = on.choose(rows.iter()).map_err(|_| {
                let on = text::clean(&on.to_string(), 200);
                let name = &self.service.name;
                FieldError::new(
                    field,
                    format!("`{on}` does not fit the members of {name}: see `hearsay service status {name}`"),
                )
            })?;

            ids.extend(
                candidates()
                    .filter(|member| hosts.contains(&member.host))
                    .map(|member| member.id),
            );
        }

        Ok(ids.into_iter().collect())
    }

    /// Returns the host of this name. For a host that is no longer in the cluster, it returns a placeholder without
    /// labels, so that the member can still be chosen by name.
    fn host_or_placeholder(&self, name: &str) -> Host {
        self.hosts
            .iter()
            .find(|host| host.name == name)
            .cloned()
            .unwrap_or_else(|| Host {
                name: name.to_owned(),
                cluster: self.service.cluster.clone(),
                machine: String::new(),
                key_hash: String::new(),
                labels: Default::default(),
                facts: String::new(),
                next_order: 0,
                seen_order: 0,
                gossip_address: String::new(),
                enrolled_at: Time(0),
                seen_at: Time(0),
                clone: None,
            })
    }

    /// Moves the members with these ids from the roster to `leaving`. Fails if one of them may not leave. Errors blame
    /// `field`, the field of the request that has chosen the members.
    fn shrink(&mut self, field: &str, ids: &[u32]) -> Result<()> {
        let manifest = self.manifest();
        let name = &self.service.name;
        self.leaving = self
            .roster
            .members
            .extract_if(.., |member| ids.contains(&member.id))
            .collect();

        for member in &self.leaving {
            let host = &member.host;
            let role = manifest.role(&member.role)?;
            // A role that names a successor role is that of a primary.
            if let Some(successor) = &role.successor {
                let remedy = format!("first give its role to a {successor} with `hearsay service promote {name} HOST`");
                bail!(FieldError::new(field, format!("{host} is the {}: {remedy}", role.name)));
            }

            let row = self.hosts.iter().find(|row| row.name == *host);
            // A member whose `grow` has failed may leave even a role that cannot shrink.
            let is_connected = true;
            let is_unused =
                member.joining && Report::of(row, is_connected, name, member.folder()).state != State::Healthy;
            if !role.shrink && !is_unused {
                return Err(self.unsupported_error(field, &format!("the role {} cannot shrink safely", role.name)));
            }

            let in_role = || self.roster.members.iter().filter(|other| other.role == role.name);
            let staying = in_role().filter(|other| !other.joining).count();
            let arriving = in_role().filter(|other| self.named_ids.contains(&other.id)).count();
            if staying + arriving < role.min || self.roster.members.is_empty() {
                let least = role.min.max(1);
                bail!(FieldError::new(
                    field,
                    format!(
                        "the role {} needs at least {least}: grow it first, or use rm",
                        role.name
                    )
                ));
            }

            if manifest.leave_script_role(&role.name).is_some() && self.service.wanted == Wanted::Stopped {
                bail!("the others must agree that {host} leaves: run `hearsay service start {name}`");
            }
        }

        Ok(())
    }

    /// Returns the members on `host`, which is the value of the request's field `field`. Fails if the field is missing,
    /// or if the host has no member.
    fn members_on_host(&self, field: &str, host: Option<&String>) -> Result<Vec<Member>> {
        let host = host.ok_or_else(|| FieldError::about(field, "is missing"))?;
        let name = &self.service.name;
        let members: Vec<Member> = self
            .roster
            .members
            .iter()
            .filter(|member| member.host == *host)
            .cloned()
            .collect();
        if members.is_empty() {
            let host = text::clean(host, text::NAME_MAX);
            bail!(FieldError::new(
                field,
                format!("{name} has no member on {host}: see `hearsay service status {name}`")
            ));
        }
        Ok(members)
    }

    /// Adds members on the request's new host in the roles of its old host, and takes out the old host's members.
    fn replace(&mut self) -> Result<()> {
        let old_members = self.members_on_host("old", self.request.old.as_ref())?;
        let name = &self.service.name;
        let new_host = self
            .request
            .host
            .as_ref()
            .ok_or_else(|| FieldError::about("new", "is missing"))?;
        if !self.hosts.iter().any(|host| host.name == *new_host) {
            let new_host = text::clean(new_host, text::NAME_MAX);
            let cluster = &self.service.cluster;
            bail!(FieldError::new(
                "new",
                format!("{cluster} has no host {new_host}: `hearsay host ls` lists the hosts")
            ));
        }
        if old_members[0].host == *new_host {
            let remedy = format!("for a new machine of the same name, run `hearsay service start {name} --force`");
            bail!(FieldError::new(
                "new",
                format!("{new_host} cannot replace itself: {remedy}")
            ));
        }

        // A primary is not added on the new host. `shrink` refuses it below, and tells the user to promote first.
        let is_primary = |member: &&Member| {
            self.manifest()
                .role(&member.role)
                .is_ok_and(|role| role.successor.is_some())
        };
        let growing: HostsByRole = old_members
            .iter()
            .filter(|member| !is_primary(member))
            .map(|member| (member.role.clone(), vec![new_host.clone()]))
            .collect();
        if !growing.is_empty() {
            self.grow("new", &growing)?;
        }

        // The new host must not have the role already, because the service would then only shrink.
        let is_known = |member: &&Member| self.named_ids.contains(&member.id) && !member.joining && !member.replacing;
        if let Some(Member { role, .. }) = self.roster.members.iter().find(is_known) {
            bail!(FieldError::new(
                "new",
                format!("{new_host} is a {role} of {name} already: choose another host, or use shrink")
            ));
        }

        for member in &mut self.roster.members {
            if self.named_ids.contains(&member.id) {
                member.replacing = true;
            }
        }

        let old_ids: Vec<u32> = old_members.iter().map(|member| member.id).collect();
        self.shrink("old", &old_ids)
    }

    /// Swaps the roles of the member on the request's host and the primary, which is the member whose role names a
    /// `successor`.
    fn promote(&mut self) -> Result<()> {
        let host_members = self.members_on_host("host", self.request.host.as_ref())?;
        let name = &self.service.name;

        // Each pair is the name of a primary's role and the name of its successor role.
        let mut pairs = self
            .manifest()
            .roles
            .iter()
            .filter_map(|role| Some((&role.name, role.successor.as_ref()?)));
        let found = pairs.find(|(primary, successor)| {
            host_members
                .iter()
                .any(|member| member.role == **primary || member.role == **successor)
        });
        let Some((primary, successor)) = found else {
            return Err(self.unsupported_error("host", &format!("a {} cannot be promoted", host_members[0].role)));
        };

        // If the host is the primary already, the request repeats an earlier promotion, and only completes it.
        if let Some(member) = host_members.iter().find(|member| member.role == *primary) {
            self.named_ids = vec![member.id];
            return Ok(());
        }

        let members = &mut self.roster.members;
        let old = members.iter().position(|member| member.role == *primary);
        let new = members
            .iter()
            .position(|member| member.role == *successor && member.host == host_members[0].host);
        let Some((old, new)) = old.zip(new) else {
            bail!("{name} has no {primary}");
        };

        // A member that is kept down is refused later, with its own remedy.
        let Member { host, joining, behind, kept_down, id, .. } = members[new].clone();
        if (joining || behind) && !kept_down {
            bail!(FieldError::new(
                "host",
                format!("{host} has not caught up with {name}: choose another {successor}")
            ));
        }
        if members
            .iter()
            .any(|member| member.role == *successor && member.host == members[old].host)
        {
            let host = &members[old].host;
            bail!(FieldError::new(
                "host",
                format!("{host} would have two of {successor}: first shrink --role {successor}={host}")
            ));
        }

        members[old].set_role(successor);
        members[new].set_role(primary);
        self.named_ids = vec![id];
        Ok(())
    }
}
