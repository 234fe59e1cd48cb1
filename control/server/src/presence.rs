//! Makes the control server a member of the hosts' gossip network, from which it learns which hosts are alive.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use anyhow::{Result, anyhow};
use gossip_node::gossip_core::MemberState;
use gossip_node::{Agent, Builder, Config, Driver, State};
use hearsay_service::folder;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::address::{AdvertisedAddress, reachable_address};
use crate::driver::{DriverMessage, SharedState};
use crate::secret;

/// The interval at which the list of members is polled.
const MEMBER_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time for which a host still counts as alive after its agent was killed. Gossip knows of that at once, but the
/// host's commands keep running, and systemd starts the agent again. Probes take as long to find a silent host.
const KILLED_AGENT_GRACE: Duration = Duration::from_secs(5);

/// Returns the path of the keyring of the server's own gossip network. Creates the file with a random key if it is
/// missing.
pub(crate) fn ensure_own_keyring(data: &Path) -> Result<PathBuf> {
    let keyring = data.join("keyring");
    if hearsay_base::stored::is_missing(&keyring) {
        let key = secret::hash(&secret::encode(&secret::generate()?));
        // A line of a keyring file has the id of a key and its secret.
        folder::write_secret(&keyring, &format!("1 {key}\n"))?;
    }
    Ok(keyring)
}

/// Starts the server's gossip agent at `address`, and joins the network of the hosts.
pub(crate) async fn join(
    data: &Path,
    address: SocketAddr,
    advertised: Option<&AdvertisedAddress>,
    join: Vec<String>,
    keyring: Option<PathBuf>,
    is_open: bool,
) -> Result<Agent> {
    let mut config = Config::new(address.to_string());
    config.join = join;
    config.keyring = keyring;
    config.open = is_open;
    config.data = Some(data.to_owned());

    let start = async |advertise| {
        let mut config = config.clone();
        config.advertise = advertise;
        Builder::from(config).start().await
    };

    // An address such as `0.0.0.0` cannot be advertised, so the local address of the default route replaces it.
    let local_address = address
        .ip()
        .is_unspecified()
        .then(|| reachable_address(address).to_string());
    let joined = match advertised {
        None => start(local_address).await,
        Some(advertised) => match start(Some(advertised.to_string())).await {
            // The name may be resolvable only by the hosts. That is no reason to fail, because jobs do not depend on
            // gossip.
            Err(gossip_node::Error::Config { key: "advertise", reason }) if !advertised.is_ip() => {
                warn!("gossip announces this machine's own address in place of {advertised}: {reason}");
                start(local_address).await
            }
            joined => joined,
        },
    };

    joined
        .map(|(agent, _)| agent) // The message already includes its cause.
        .map_err(|error| anyhow!("cannot join the gossip network: {error}"))
}

/// Reports regularly to the driver which hosts are alive. Returns when the gossip agent or the driver has stopped.
pub(crate) async fn watch_members(agent: Agent, driver: mpsc::Sender<DriverMessage>, shared: Arc<SharedState>) {
    let read_states = |driver: &mut Driver| {
        let members = driver.node().members();
        BTreeMap::from_iter(members.map(|member| (member.addr, member.state)))
    };

    let mut graces = Graces::default();
    while let Ok(members) = agent.members().await
        && let Ok(states) = agent.with(read_states).await
    {
        graces.update(Instant::now(), &states);
        let mut alive = BTreeMap::new();
        // An agent that left gracefully is not reported as dead, because its commands keep running.
        for member in members.into_iter().filter(|member| member.state != State::Left) {
            // A host that has changed its address is also listed as dead at the old address, so one live entry is
            // enough.
            let is_alive = member.state == State::Alive || graces.0.contains_key(&member.address);
            *alive.entry(member.name).or_insert(false) |= is_alive;
        }

        shared
            .alive
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(&alive);
        if driver.send(DriverMessage::Members(alive)).await.is_err() {
            return;
        }

        sleep(MEMBER_POLL_INTERVAL).await;
    }
}

/// The time until which each member counts as alive, even if it is declared dead.
#[derive(Debug, Default)]
struct Graces(BTreeMap<SocketAddr, Instant>);

impl Graces {
    fn update(&mut self, now: Instant, states: &BTreeMap<SocketAddr, MemberState>) {
        // A suspect has its grace in the suspicion.
        self.0
            .retain(|address, until| now < *until && states.get(address) == Some(&MemberState::Dead));

        let alive = states.iter().filter(|(_, state)| **state == MemberState::Alive);
        self.0
            .extend(alive.map(|(&address, _)| (address, now + KILLED_AGENT_GRACE)));
    }
}

#[cfg(test)]
mod tests {
    use MemberState::{Alive, Dead, Suspect};

    use super::*;

    #[test]
    fn only_a_death_without_a_suspicion_gets_a_grace() {
        let seconds_in_grace = |states: [MemberState; 8]| {
            let start = Instant::now();
            let mut graces = Graces::default();
            let in_grace = (0..).zip(states).filter(|&(second, state)| {
                let states = BTreeMap::from([(SocketAddr::from(([10, 0, 0, 1], 7400)), state)]);
                graces.update(start + Duration::from_secs(second), &states);
                state == Dead && !graces.0.is_empty()
            });
            in_grace.count()
        };

        assert_eq!(seconds_in_grace([Alive, Dead, Dead, Dead, Dead, Dead, Dead, Dead]), 4);
        assert_eq!(
            seconds_in_grace([Alive, Suspect, Dead, Dead, Dead, Dead, Dead, Dead]),
            0
        );
        assert_eq!(seconds_in_grace([Dead; 8]), 0);
    }
}
