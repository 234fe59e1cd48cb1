//! Waits until the other members have seen what this agent has written: its name, its tags and its state.
//!
//! The agent sends each member its own item of an inventory (see `sync`), which has the versions of all that. The
//! member responds with one byte that says whether its readers see these versions, and fetches a state that it lacks.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::calls::Service;
use crate::handle::WeakHandle;
use crate::versions::PeerKind;
use crate::{Agent, Driver, Error};

/// The response of a member that has seen everything.
const SEEN: &[u8] = &[1];
/// The response of a member that still lacks something.
const NOT_YET_SEEN: &[u8] = &[0];
/// The response of a member whose `state_memory` is too small for the state.
const NO_ROOM: &[u8] = &[2];

/// The maximum number of members that are asked at a time.
const CONCURRENT_CALLS_MAX: usize = 64;

/// The pause before a member that lacks something is asked again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The maximum number of members that an error names.
const ERROR_NAMES_MAX: usize = 8;

/// The result of asking one member once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sighting {
    Seen,
    NotYet,
    /// The member is built on `gossip-core` alone, so it holds no state and confirms nothing.
    NotAnAgent,
}

impl Agent {
    /// Waits until every live member has seen this agent's present state and tags, or later ones. Returns the number of
    /// members that have confirmed them.
    ///
    /// The wait includes members that join meanwhile. It leaves out those that are declared dead, such as the other
    /// side of a partition, and those that are built on `gossip-core` alone. It fails if only dead members are left.
    ///
    /// # Errors
    /// [`Error::NotSeen`] names the members that have not confirmed within `timeout`, or have no room for the state.
    /// [`Error::NotJoined`] if the agent has not joined, and [`Error::OldMember`] for a member that is too old.
    pub async fn wait_until_seen(&self, timeout: Duration) -> Result<usize, Error> {
        let own_item = |driver: &mut Driver| driver.check_can_be_seen().map(|()| driver.own_inventory_item());
        let item = self.with(own_item).await??;

        let seen_count = self.collect_sightings(item, timeout).await?;
        if seen_count == 0 {
            // The last members may have died during the wait.
            self.with(|driver| driver.check_not_isolated()).await??;
        }
        Ok(seen_count)
    }

    /// Asks the live members about `item` until all have seen it, or until `limit` has passed.
    async fn collect_sightings(&self, item: Bytes, limit: Duration) -> Result<usize, Error> {
        let mut settled = BTreeSet::new();
        let mut seen_count = 0;

        let ask_until_all_have_seen = async {
            loop {
                let awaited = self.unsettled_members(&settled).await?;
                if awaited.is_empty() {
                    return Ok(());
                }

                let mut unasked = awaited.into_iter();
                let mut calls = JoinSet::new();
                let mut has_laggards = false;
                loop {
                    for member in unasked.by_ref().take(CONCURRENT_CALLS_MAX - calls.len()) {
                        let agent = self.handle.downgrade();
                        let item = item.clone();
                        calls.spawn(async move { (member, agent.ask_whether_seen(member, item).await) });
                    }

                    let Some(finished) = calls.join_next().await else { break };
                    let (member, result) = finished.map_err(|_| Error::Ended)?;
                    match result {
                        // A member that is silent or no longer alive is asked again only if it is still listed.
                        Ok(Sighting::NotYet) | Err(Error::NoResponse(_) | Error::Refused(_)) => has_laggards = true,
                        Ok(sighting) => {
                            settled.insert(member);
                            seen_count += usize::from(sighting == Sighting::Seen);
                        }
                        Err(error) => return Err(error),
                    }
                }

                if has_laggards {
                    sleep(POLL_INTERVAL).await;
                }
            }
        };

        if let Ok(result) = timeout(limit, ask_until_all_have_seen).await {
            return result.map(|()| seen_count);
        }

        let awaited = self.unsettled_members(&settled).await?;
        if awaited.is_empty() {
            return Ok(seen_count);
        }
        Err(self.with(move |driver| driver.not_seen_error(&awaited)).await?)
    }

    /// Returns the other live members that are not among the `settled` ones.
    async fn unsettled_members(&self, settled: &BTreeSet<SocketAddr>) -> Result<Vec<SocketAddr>, Error> {
        let live_peers = |driver: &mut Driver| -> Vec<SocketAddr> {
            let live = driver.node.members().filter(|member| member.state.is_live());
            let addresses = live.map(|member| member.addr);
            addresses.filter(|&address| address != driver.node.local()).collect()
        };

        let mut members = self.with(live_peers).await?;
        members.retain(|member| !settled.contains(member));
        Ok(members)
    }
}

impl WeakHandle {
    /// Asks one member whether it has seen this agent's `item`.
    async fn ask_whether_seen(&self, member: SocketAddr, item: Bytes) -> Result<Sighting, Error> {
        if self.peer_kind(member).await? == PeerKind::CoreOnly {
            return Ok(Sighting::NotAnAgent);
        }

        let response = self.call(member, Service::Seen, item).await?;
        if response == NO_ROOM {
            let name = self.with(move |driver| driver.member_name(member)).await?;
            return Err(Error::NotSeen(format!(
                "{name}, which has no room for it: raise state_memory there"
            )));
        }

        Ok(if response == SEEN {
            Sighting::Seen
        } else {
            Sighting::NotYet
        })
    }
}

impl Driver {
    /// Fails if a wait for the other members is pointless, because the agent has not joined or has lost them all.
    pub(crate) fn check_can_be_seen(&mut self) -> Result<(), Error> {
        self.check_joined()?;
        self.check_not_isolated()
    }

    fn check_not_isolated(&self) -> Result<(), Error> {
        self.isolation().map_or(Ok(()), |isolation| {
            Err(Error::NotSeen(format!("any member, since {isolation}")))
        })
    }

    /// Responds to a member that asks whether this agent has seen its `item`.
    pub(crate) fn serve_seen(&mut self, from: SocketAddr, item: &[u8]) -> Bytes {
        Bytes::from_static(match self.has_seen_item(from, item) {
            Ok(true) => SEEN,
            Ok(false) => NOT_YET_SEEN,
            Err(_) => NO_ROOM,
        })
    }

    fn not_seen_error(&self, awaited: &[SocketAddr]) -> Error {
        let named = awaited.iter().take(ERROR_NAMES_MAX);
        let mut names: Vec<String> = named.map(|&member| self.member_name(member)).collect();
        if awaited.len() > ERROR_NAMES_MAX {
            names.push(format!("and {} more", awaited.len() - ERROR_NAMES_MAX));
        }

        Error::NotSeen(format!("{}: wait longer, or check the network", names.join(", ")))
    }
}
