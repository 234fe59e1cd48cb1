//! The assignment of hosts to roles.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use crate::model::host::Host;
use crate::model::select::Select;
use crate::services::Member;
use crate::services::stack::{Manifest, Role};

/// Most members of a service. The files of each may list all others.
const MEMBERS_MAX: usize = 1000;

/// The hosts that a user names.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Placement {
    /// Hosts for the roles that `roles` does not name. A role with a `max` takes the first ones for itself, and each
    /// other role gets all that remain.
    pub on: Option<Select>,
    /// Hosts by role.
    pub roles: BTreeMap<String, Select>,
}

impl Placement {
    /// Returns the cluster and the members of a new service.
    pub(super) fn first(&self, manifest: &Manifest, hosts: &[Host]) -> Result<(String, Vec<Member>), String> {
        let mut chosen = self.by_role(manifest, hosts)?;
        if let Some(on) = &self.on {
            let mut rest = on.choose(hosts.iter()).map_err(|detail| format!("`on`: {detail}"))?;
            let open: Vec<&Role> = manifest.roles.iter().filter(|role| !chosen.contains_key(&role.name)).collect();
            // The only role takes all, so that no host is dropped silently.
            for role in open.iter().filter(|_| open.len() > 1) {
                let taken = role.max.map(|max| rest.drain(..max.min(rest.len())).collect());
                chosen.extend(taken.map(|taken| (role.name.clone(), taken)));
            }
            let last: Vec<&&Role> = open.iter().filter(|role| !chosen.contains_key(&role.name)).collect();
            if last.is_empty() && !rest.is_empty() {
                return Err(format!("`on`: no role is left for {}: leave them out", rest.join(", ")));
            }
            chosen.extend(last.into_iter().map(|role| (role.name.clone(), rest.clone())));
        }
        let mut members = Vec::new();
        extend(&mut members, manifest, &chosen, hosts)?;
        check_roles(manifest, &members)?;
        let is_member = |host: &&Host| members.iter().any(|member| member.host == host.name);
        let clusters: BTreeSet<&str> = hosts.iter().filter(is_member).map(|host| host.cluster.as_str()).collect();
        match Vec::from_iter(clusters).as_slice() {
            [cluster] => Ok(((*cluster).to_owned(), members)),
            [] => Err("`on` is missing: name the hosts with --on or --role".to_owned()),
            all => Err(format!("`cluster`: the hosts are in {}: choose one with --cluster", all.join(" and "))),
        }
    }

    /// Adds members. Returns the ids of all that are named, also of those that existed.
    pub(super) fn grow(
        &self,
        manifest: &Manifest,
        hosts: &[Host],
        members: &mut Vec<Member>,
    ) -> Result<Vec<u32>, String> {
        let chosen = self.by_role(manifest, hosts)?;
        if chosen.is_empty() {
            return Err("`roles` is missing: name the new members with --role ROLE=HOSTS".to_owned());
        }
        if let Some(role) = manifest.roles.iter().find(|role| chosen.contains_key(&role.name) && !role.grow) {
            return Err(format!("`roles`: the role {} of {} cannot grow: add a new service", role.name, manifest.name));
        }
        extend(members, manifest, &chosen, hosts)?;
        let is_named = |member: &&Member| chosen.get(&member.role).is_some_and(|hosts| hosts.contains(&member.host));
        Ok(members.iter().filter(is_named).map(|member| member.id).collect())
    }

    fn by_role(&self, manifest: &Manifest, hosts: &[Host]) -> Result<BTreeMap<String, Vec<String>>, String> {
        let choose = |(role, on): (&String, &Select)| {
            manifest.role(role).map_err(|detail| format!("`roles`: {detail}"))?;
            Ok((role.clone(), on.choose(hosts.iter()).map_err(|detail| format!("`roles`: {role}: {detail}"))?))
        };
        self.roles.iter().map(choose).collect()
    }
}

fn extend(
    members: &mut Vec<Member>,
    manifest: &Manifest,
    chosen: &BTreeMap<String, Vec<String>>,
    hosts: &[Host],
) -> Result<(), String> {
    for role in &manifest.roles {
        let Some(names) = chosen.get(&role.name) else { continue };
        for host in hosts.iter().filter(|host| names.contains(&host.name)) {
            if members.iter().any(|member| member.host == host.name && member.role == role.name) {
                continue;
            }
            if members.len() == MEMBERS_MAX {
                return Err(format!("`roles`: a service may have {MEMBERS_MAX} members: split it"));
            }
            let (id, address) = (members.last().map_or(1, |last| last.id + 1), address(host)?);
            members.push(Member { host: host.name.clone(), role: role.name.clone(), id, address, initialised: false });
        }
    }
    Ok(())
}

/// Gives members the present addresses of their hosts. One whose host has none keeps its old address.
pub(super) fn refresh(members: &mut [Member], hosts: &[Host]) {
    for member in members {
        if let Some(Ok(address)) = hosts.iter().find(|host| host.name == member.host).map(address) {
            member.address = address;
        }
    }
}

/// Checks that all members have a role of the stack, and each role enough members.
pub(super) fn check_roles(manifest: &Manifest, members: &[Member]) -> Result<(), String> {
    members.iter().try_for_each(|it| manifest.role(&it.role).map(drop).map_err(|it| format!("`stack`: {it}")))?;
    for Role { name, min, max, .. } in &manifest.roles {
        let count = members.iter().filter(|member| member.role == *name).count();
        let limit = match max {
            _ if count < *min => format!("at least {min}"),
            Some(max) if count > *max => format!("at most {max}"),
            _ => continue,
        };
        return Err(format!(
            "`roles`: {name} has {count} hosts, and needs {limit}: name them with --role {name}=HOSTS"
        ));
    }
    Ok(())
}

/// Returns the label `address` of a host, or else the IP address of its gossip.
fn address(host: &Host) -> Result<String, String> {
    let name = &host.name;
    let remedy = format!("give it an IP address or DNS name with `hearsay host label {name} address=ADDRESS`");
    let Some(label) = host.labels.get("address") else {
        let gossip = host.gossip_address.parse::<SocketAddr>().ok().map(|address| address.ip().to_canonical());
        let gossip = gossip.filter(|ip| !ip.is_unspecified());
        return gossip.map(|ip| ip.to_string()).ok_or_else(|| format!("the address of {name} is unknown: {remedy}"));
    };
    let is_name = label.starts_with(char::is_alphanumeric)
        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if is_name || label.parse::<IpAddr>().is_ok() {
        return Ok(label.clone());
    }
    Err(format!("the label `address` of {name} is {label:?}: {remedy}"))
}
