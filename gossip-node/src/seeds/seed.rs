//! Tracks one seed. It keeps the addresses that the seed resolves to, and explains why they have not let the agent
//! join.
//!
//! A member may answer at an address other than the one that it advertises, so `Paths::target` translates a called
//! address into the address of that member.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Instant, MemberState, SEEDS_MAX};

use super::resolve::ResolvedAddress;
use crate::PORT;
use crate::address::LocalAddresses;
use crate::paths::{AgentView, Paths};
use crate::warnings::Diagnosis;

/// The time between the first two lookups of a name. It doubles with each lookup, up to `LOOKUP_INTERVAL_MAX`.
const LOOKUP_INTERVAL_MIN: Duration = Duration::from_secs(1);
const LOOKUP_INTERVAL_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Seed {
    /// The seed as it was given, such as `HOST:PORT`.
    pub(super) text: String,
    pub(super) added_at: Instant,
    /// The time at which a lookup last found a new host.
    pub(super) changed_at: Instant,
    /// The time of the next lookup. It is `None` for an IP address, and while a lookup is running.
    pub(super) lookup_at: Option<Instant>,
    /// The time between the next result and the lookup after it.
    lookup_interval: Duration,
    /// For each host, the addresses at which its agent may listen, or the reason why the seed has no hosts.
    hosts: Result<Vec<Vec<SocketAddr>>, Diagnosis>,
}

impl Seed {
    pub(super) fn new(now: Instant, text: String) -> Self {
        let hosts = Err(Diagnosis::Resolving(text.clone()));
        Self {
            text,
            added_at: now,
            changed_at: now,
            lookup_at: Some(now),
            lookup_interval: LOOKUP_INTERVAL_MIN,
            hosts,
        }
    }

    /// Stores the result of a lookup, and schedules the next one. Returns the number of hosts that were dropped because
    /// of the limit `SEEDS_MAX`.
    pub(super) fn on_resolved(
        &mut self,
        now: Instant,
        own: &LocalAddresses,
        result: Result<Vec<ResolvedAddress>, String>,
    ) -> usize {
        let host = self.text.clone();
        let pause = self.lookup_interval;
        self.lookup_at = super::parse_ip_seed(&host).is_none().then_some(now + pause);
        self.lookup_interval = (pause * 2).min(LOOKUP_INTERVAL_MAX);

        let mut hosts: Vec<_> = result
            .iter()
            .flatten()
            .filter_map(|found| candidate_addresses(own, found))
            .collect();
        hosts.sort_unstable();
        hosts.dedup();
        let surplus = hosts.len().saturating_sub(SEEDS_MAX);
        hosts.truncate(SEEDS_MAX);

        let has_new_host = hosts
            .iter()
            .any(|host| !self.hosts.as_ref().is_ok_and(|known| known.contains(host)));
        if has_new_host {
            self.changed_at = now;
        }

        self.hosts = match result {
            Err(reason) => Err(Diagnosis::Unresolved { host, pause, reason }),
            Ok(_) if hosts.is_empty() => Err(Diagnosis::OtherAddressFamily(host)),
            Ok(_) => Ok(hosts),
        };
        surplus
    }

    /// Returns the addresses to call. Once a member has been found at one port of a host, the host's other port is no
    /// longer called.
    pub(super) fn addresses(&self, view: AgentView<'_>, paths: &Paths) -> Vec<SocketAddr> {
        let local = view.node.local();
        let leads_to_member = |address: &SocketAddr| is_other_member(view, paths.target(view, *address));
        let hosts = self.hosts.iter().flatten();
        let wanted = hosts.flat_map(|host| {
            host.iter()
                .filter(|address| leads_to_member(address) || !host.iter().any(leads_to_member))
        });
        wanted.copied().filter(|&address| address != local).collect()
    }

    /// Returns the addresses of the members, present or not, that the seed leads to.
    pub(super) fn targets(&self, view: AgentView<'_>, paths: &Paths) -> impl Iterator<Item = SocketAddr> {
        let addresses = self.hosts.iter().flatten().flatten();
        addresses.map(move |&address| paths.target(view, address))
    }

    /// Returns the live members, other than this agent, that the seed leads to.
    pub(super) fn members(&self, view: AgentView<'_>, paths: &Paths) -> Vec<SocketAddr> {
        let targets = self.targets(view, paths);
        targets.filter(|&target| is_other_member(view, target)).collect()
    }

    /// Returns true if the seed leads to a member that has left, and to no other live member.
    pub(super) fn has_left(&self, view: AgentView<'_>, paths: &Paths) -> bool {
        let mut members = self.targets(view, paths).filter_map(|target| view.node.member(&target));
        members.any(|member| member.state == MemberState::Left) && self.members(view, paths).is_empty()
    }

    /// Returns a cause for each host that is neither a live member nor this agent.
    pub(super) fn failure_causes(&self, view: AgentView<'_>, paths: &Paths) -> Vec<Diagnosis> {
        match &self.hosts {
            Ok(hosts) => hosts
                .iter()
                .flat_map(|host| host_failure_causes(view, paths, host))
                .collect(),
            Err(trouble) => vec![trouble.clone()],
        }
    }
}

fn is_other_member(view: AgentView<'_>, address: SocketAddr) -> bool {
    address != view.node.local() && view.is_live(address)
}

/// Returns the addresses at which a host's agent may listen, or `None` if the host's IP version differs from this
/// agent's. An address of this agent is replaced by its advertised address.
fn candidate_addresses(own: &LocalAddresses, found: &ResolvedAddress) -> Option<Vec<SocketAddr>> {
    // `is_own_name` means that this machine's own name has resolved to a loopback address. `source` is the address from
    // which the agent's socket sends.
    let ip = if found.is_own_name {
        own.source.unwrap_or(own.advertised.ip())
    } else {
        found.ip
    };
    // A seed without a port is tried at the default port, and also at this agent's configured port (`seed_port`).
    let mut ports = found.port.map_or_else(|| vec![PORT, own.seed_port], |port| vec![port]);
    ports.dedup();

    let address = |port| {
        let is_here =
            found.is_own_name || ip == own.bound.ip() || (ip.is_loopback() && own.bound.ip().is_unspecified());
        if is_here && port == own.bound.port() {
            own.advertised
        } else {
            SocketAddr::new(ip, port)
        }
    };
    (ip.is_ipv4() == own.advertised.is_ipv4()).then(|| ports.into_iter().map(address).collect())
}

/// Returns the reasons why a host has not led to a live member, or nothing if it has. Silence is reported only if no
/// more specific cause is known for any of the host's ports.
fn host_failure_causes(view: AgentView<'_>, paths: &Paths, host: &[SocketAddr]) -> Vec<Diagnosis> {
    let targets = || host.iter().map(|&seed| (seed, paths.target(view, seed)));
    if targets().any(|(_, member)| view.is_live(member)) {
        return Vec::new();
    }

    let known = targets().filter_map(|(seed, member)| match paths.recent_failure(view.now, member) {
        None | Some(Diagnosis::SendFailed { .. }) if member != seed => Some(Diagnosis::Misadvertised { seed, member }),
        failure => failure.cloned(),
    });
    // With TLS, a port at which nothing listens has a cause too. It must not hide that of the other port.
    match known.min_by_key(|cause| !cause.is_certain()) {
        Some(cause) => vec![cause],
        None => host.iter().copied().map(Diagnosis::NoAnswer).collect(),
    }
}
