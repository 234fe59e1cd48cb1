//! Assigns hosts to the roles of a service, when the server drafts an operation from a user's request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, anyhow, bail};

use crate::model::field::{Blame as _, FieldError};
use crate::model::host::Host;
use crate::model::select::Select;
use crate::services::stack::{Manifest, Role};
use crate::services::{Member, Service};

/// The largest number of members in a service. There is a limit because each member's files may list all the other
/// members.
const MEMBERS_MAX: usize = 1000;

/// The hosts that a user has chosen for the roles of a service.
#[derive(Debug, Clone, Default)]
pub struct Placement {
    /// The hosts for the roles that `roles` does not name. A role with a `max` takes the first of these hosts for
    /// itself, and each other role gets all the remaining hosts. An optional role gets none.
    pub on: Option<Select>,
    /// The hosts that the user has chosen for particular roles, by the role's name.
    pub roles: BTreeMap<String, Select>,
    /// The optional roles that a new service does not get by default.
    pub without: Vec<String>,
}

impl Placement {
    /// Returns the cluster and the members of a new service.
    pub(super) fn initial_members(&self, manifest: &Manifest, hosts: &[Host]) -> Result<(String, Vec<Member>)> {
        let mut chosen = self.hosts_by_role(manifest, hosts)?;
        if let Some(on) = &self.on {
            let mut free_hosts = on.choose(hosts.iter()).blame("on")?;
            let unfilled_roles: Vec<&Role> = manifest
                .roles
                .iter()
                .filter(|role| !chosen.contains_key(&role.name) && !role.optional)
                .collect();

            // If only one role is left to fill, it gets all hosts despite its `max`, so that no host is dropped
            // silently.
            if unfilled_roles.len() > 1 {
                for role in &unfilled_roles {
                    let Some(max) = role.max else { continue };
                    let taken: Vec<String> = free_hosts.drain(..max.min(free_hosts.len())).collect();
                    chosen.insert(role.name.clone(), taken);
                }
            }

            let remaining_roles: Vec<&&Role> = unfilled_roles
                .iter()
                .filter(|role| !chosen.contains_key(&role.name))
                .collect();
            if remaining_roles.is_empty() && !free_hosts.is_empty() {
                bail!(FieldError::new(
                    "on",
                    format!("no role is left for {}: leave them out", free_hosts.join(", "))
                ));
            }
            chosen.extend(
                remaining_roles
                    .into_iter()
                    .map(|role| (role.name.clone(), free_hosts.clone())),
            );
        }

        self.place_rescuers(manifest, &mut chosen)?;

        let mut roster = Roster::default();
        roster.add_chosen("roles", manifest, &chosen, hosts)?;
        let members = roster.members;
        check_roles(manifest, &members)?;

        let is_member = |host: &&Host| members.iter().any(|member| member.host == host.name);
        let clusters: BTreeSet<&str> = hosts
            .iter()
            .filter(is_member)
            .map(|host| host.cluster.as_str())
            .collect();
        match Vec::from_iter(clusters).as_slice() {
            [cluster] => Ok(((*cluster).to_owned(), members)),
            [] => Err(FieldError::about("on", "is missing: name the hosts with --on or --role").into()),
            several => Err(FieldError::new(
                "cluster",
                format!("the hosts are in {}: choose one with --cluster", several.join(" and ")),
            )
            .into()),
        }
    }

    /// Gives a host to each optional role that keeps a copy of another role's data, unless the user has named its hosts
    /// or declined it. The copy goes to the service's first host without that other role, if there is one.
    fn place_rescuers(&self, manifest: &Manifest, chosen: &mut HostsByRole) -> Result<()> {
        for name in &self.without {
            let role = manifest.role(name).blame("without")?;
            if !role.optional || chosen.contains_key(name) {
                bail!(FieldError::new(
                    "without",
                    format!("{name} is no optional role, or has hosts: leave it out")
                ));
            }
        }

        for role in &manifest.roles {
            let Some(rescuer) = role.rescue_by.as_ref().filter(|name| !self.without.contains(name)) else {
                continue;
            };
            let is_apart = |host: &&String| chosen.get(&role.name).is_none_or(|hosts| !hosts.contains(host));
            if let Some(host) = chosen.values().flatten().filter(is_apart).min().cloned() {
                chosen.entry(rescuer.clone()).or_insert_with(|| vec![host]);
            }
        }
        Ok(())
    }

    /// Resolves the choice of each role in `roles` to host names. Fails if the stack has no such role, or if a choice
    /// is not valid for `hosts`.
    pub(super) fn hosts_by_role(&self, manifest: &Manifest, hosts: &[Host]) -> Result<HostsByRole> {
        let choose = |(role, on): (&String, &Select)| {
            manifest.role(role).blame("roles")?;
            let names = on.choose(hosts.iter()).with_context(|| role.clone()).blame("roles")?;
            Ok((role.clone(), names))
        };
        self.roles.iter().map(choose).collect()
    }
}

/// The names of the chosen hosts, by role.
pub(super) type HostsByRole = BTreeMap<String, Vec<String>>;

/// A working list of a service's members, which assigns ids, addresses and offsets.
#[derive(Default)]
pub(super) struct Roster {
    pub(super) members: Vec<Member>,
    /// Former members that may still be running, so their offsets are not free.
    departed: Vec<Member>,
    /// The highest id that any member has had. Ids are never reused.
    last_id: u32,
}

impl Roster {
    /// Returns the roster of an existing service. It stores each member's present offset, so that the offset stays the
    /// same when other members come or go.
    pub(super) fn from_service(service: &Service) -> Self {
        let with_fixed_offset = |member: &Member| Member {
            offset: Some(service.offset(member)),
            ..member.clone()
        };
        let members: Vec<Member> = service.members.iter().map(with_fixed_offset).collect();
        let last_id = members.last().map(|last| last.id).max(service.last_member).unwrap_or(0);
        Self {
            members,
            departed: service.departed.clone(),
            last_id,
        }
    }

    /// Adds each chosen member that does not exist yet. Returns the ids of all chosen members, both existing and new.
    ///
    /// Errors blame `field`, the field of the request that has chosen the hosts.
    pub(super) fn add_chosen(
        &mut self,
        field: &str,
        manifest: &Manifest,
        chosen: &HostsByRole,
        hosts: &[Host],
    ) -> Result<Vec<u32>> {
        let mut chosen_ids = Vec::new();
        for Role { name: role, .. } in &manifest.roles {
            let Some(names) = chosen.get(role) else { continue };
            for host in hosts.iter().filter(|host| names.contains(&host.name)) {
                let members_on_host = || self.members.iter().filter(|member| member.host == host.name);
                if let Some(member) = members_on_host().find(|member| member.role == *role) {
                    chosen_ids.push(member.id);
                    continue;
                }

                // A member's folder is named after its first role, and keeps that name if the member is promoted to
                // another role. The folder for this role may therefore be in use.
                if let Some(Member { host, role: present_role, .. }) =
                    members_on_host().find(|member| member.folder() == role)
                {
                    bail!(FieldError::new(
                        field,
                        format!("the {present_role} on {host} began as {role} there: choose another host")
                    ));
                }
                if self.members.len() == MEMBERS_MAX {
                    bail!(FieldError::new(
                        field,
                        format!("a service may have {MEMBERS_MAX} members: split it")
                    ));
                }

                let address = member_address(host)?;
                self.last_id += 1;
                chosen_ids.push(self.last_id);
                // A new member's data folder is not initialised yet, and it has not missed a promotion (`behind`).
                // Without a `folder` of its own, its folder is named after its role.
                self.members.push(Member {
                    host: host.name.clone(),
                    role: role.clone(),
                    id: self.last_id,
                    offset: Some(self.free_offset(&address)),
                    address,
                    initialised: false,
                    folder: None,
                    joining: false,
                    replacing: false,
                    behind: false,
                    kept_down: false,
                    has_missed_rotation: false,
                });
            }
        }

        Ok(chosen_ids)
    }

    /// Gives each member for which `may_move` is true the present address of its host, and returns whether any address
    /// has changed. A member whose host has no usable address keeps its old address.
    pub(super) fn refresh_addresses(&mut self, hosts: &[Host], may_move: impl Fn(&Member, &Host) -> bool) -> bool {
        let mut has_moved = false;
        for index in 0..self.members.len() {
            let member = &self.members[index];
            let host = hosts
                .iter()
                .find(|host| host.name == member.host)
                .filter(|host| may_move(member, host));
            let new_address = host
                .and_then(|host| member_address(host).ok())
                .filter(|new| *new != member.address);

            if let Some(new_address) = new_address {
                self.members[index].offset = Some(self.free_offset(&new_address));
                self.members[index].address = new_address;
                has_moved = true;
            }
        }

        has_moved
    }

    /// Returns the lowest offset that no present or departed member uses at `address`.
    fn free_offset(&self, address: &str) -> u32 {
        let neighbours = self
            .members
            .iter()
            .chain(&self.departed)
            .filter(|member| member.address == address);
        let taken: BTreeSet<u32> = neighbours.filter_map(|member| member.offset).collect();
        (0..u32::MAX).find(|offset| !taken.contains(offset)).unwrap_or_default()
    }
}

/// Checks that each member's role exists in the stack, and that each role's number of members is within its `min` and
/// `max`.
pub(super) fn check_roles(manifest: &Manifest, members: &[Member]) -> Result<()> {
    for member in members {
        manifest.role(&member.role).blame("stack")?;
    }

    for Role { name, min, max, .. } in &manifest.roles {
        let count = members.iter().filter(|member| member.role == *name).count();
        let limit = match max {
            _ if count < *min => format!("at least {min}"),
            Some(max) if count > *max => format!("at most {max}"),
            _ => continue,
        };
        bail!(FieldError::new(
            "roles",
            format!("{name} has {count} hosts, and needs {limit}: name them with --role {name}=HOSTS")
        ));
    }

    Ok(())
}

/// Returns the address of a host's members: the host's label `address`, or else the IP address with which it gossips.
fn member_address(host: &Host) -> Result<String> {
    let name = &host.name;
    let remedy = format!("give it an IP address or DNS name with `hearsay host label {name} address=ADDRESS`");

    let Some(label) = host.labels.get("address") else {
        let gossip = host
            .gossip_address
            .parse::<SocketAddr>()
            .ok()
            .map(|address| address.ip().to_canonical());
        let gossip = gossip.filter(|ip| !ip.is_unspecified());
        return gossip
            .map(|ip| ip.to_string())
            .with_context(|| format!("the address of {name} is unknown: {remedy}"));
    };

    let is_name = label.starts_with(char::is_alphanumeric)
        && label
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if is_name || label.parse::<IpAddr>().is_ok() {
        return Ok(label.clone());
    }

    Err(anyhow!("the label `address` of {name} is {label:?}: {remedy}"))
}
