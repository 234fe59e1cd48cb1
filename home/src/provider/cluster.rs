//! Lets the processes of a provider find each other by gossip, so that gateways know where to send requests.
//!
//! Each process announces its roles and its site in tags. It serves its internal REST routes on the same port number as
//! its gossip.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, Result};
use gossip_node::{Agent, Events, State};
use tokio::sync::watch;

use super::Role;

/// The tag of a process that is stopping.
const DRAINING_TAG: &str = "draining";

/// Another live process.
#[derive(Clone)]
pub(super) struct Peer {
    pub(super) address: SocketAddr,
    pub(super) site: String,
    pub(super) is_draining: bool,
    /// The names of its roles, separated by commas.
    roles: String,
}

impl Peer {
    pub(super) fn has_role(&self, role: Role) -> bool {
        self.roles.split(',').any(|name| name == role.name())
    }
}

/// Starts this process's gossip agent, which joins the cluster through `seeds`.
pub(super) async fn join(
    address: SocketAddr,
    seeds: &[String],
    keyring: &Path,
    site: &str,
    roles: &[Role],
) -> Result<(Agent, Events)> {
    let roles: Vec<_> = roles.iter().map(|role| role.name()).collect();
    let mut builder = Agent::builder()
        .network("hearsay-home")
        .bind(address)
        .keyring(keyring)
        .tag("roles", roles.join(","))
        .tag("site", site);
    for seed in seeds {
        builder = builder.join(seed.as_str());
    }

    builder
        .start()
        .await
        .context("cannot gossip with --internal, --join and --keyring")
}

/// Tags this process as draining, so that gateways prefer other replicas.
pub(super) async fn announce_drain(agent: &Agent) -> Result<(), gossip_node::Error> {
    let local_member = agent
        .members()
        .await?
        .into_iter()
        .find(|member| member.address == agent.address() && member.state == State::Alive);

    let mut tags = local_member.map_or_default(|member| member.tags);
    tags.insert(DRAINING_TAG.to_owned(), "1".to_owned());
    agent.set_tags(tags).await
}

/// Keeps `peers` up to date with the other live processes, until the agent stops.
pub(super) async fn track_peers(agent: Agent, mut events: Events, peers: watch::Sender<Vec<Peer>>) {
    while let Ok(members) = agent.members().await {
        let others = members
            .into_iter()
            .filter(|member| member.state == State::Alive && member.address != agent.address());
        let peer = |mut member: gossip_node::Member| {
            Some(Peer {
                address: member.address,
                site: member.tags.remove("site")?,
                is_draining: member.tags.contains_key(DRAINING_TAG),
                roles: member.tags.remove("roles")?,
            })
        };
        peers.send_replace(others.filter_map(peer).collect());

        if events.next().await.is_none() {
            return;
        }
    }
}
