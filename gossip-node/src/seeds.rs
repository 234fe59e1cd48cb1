//! Members to join through: their names become addresses, again and again for as long as the agent is alone.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Command, CommandError, SEEDS_MAX};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::config::{PORT, parse_address};
use crate::handle::WeakHandle;
use crate::warnings::{Trouble, Warnings};
use crate::{Agent, Driver, Error};

/// Time between two looks at whether the agent is alone.
const TICK: Duration = Duration::from_secs(1);

/// Longest time between two attempts to resolve the names.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Time after which a seed without an answer is worth a warning.
const PATIENCE: Duration = Duration::from_secs(5);

/// Time between two looks at whether a seed has answered.
const LOOK: Duration = Duration::from_millis(50);

/// Longest time to wait for a name server.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// Returns the addresses of HOST or HOST:PORT.
pub(crate) async fn resolve(seed: &str) -> io::Result<Vec<SocketAddr>> {
    if let Some(address) = parse_address(seed) {
        return Ok(vec![address]);
    }
    let with_port = seed.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let lookup = timeout(LOOKUP_MAX, tokio::net::lookup_host(with_port.unwrap_or((seed, PORT))));
    Ok(lookup.await??.collect())
}

/// Returns the addresses of all seeds that the socket at `local` can reach, and those seeds that have none.
pub(crate) async fn resolve_all(seeds: &[String], local: SocketAddr) -> (Vec<SocketAddr>, Vec<String>) {
    let lookup = |seed: String| async { (resolve(&seed).await.unwrap_or_default(), seed) };
    let mut lookups: JoinSet<_> = seeds.iter().cloned().map(lookup).collect();
    let (mut addresses, mut unknown) = (Vec::new(), Vec::new());
    while let Some(Ok((found, seed))) = lookups.join_next().await {
        if found.is_empty() {
            unknown.push(seed);
        }
        addresses.extend(found);
    }
    addresses.retain(|address| address.is_ipv4() == local.is_ipv4() && *address != local);
    addresses.sort_unstable();
    addresses.dedup();
    addresses.truncate(SEEDS_MAX);
    (addresses, unknown)
}

impl Agent {
    /// Joins through other members as well, HOST or HOST:PORT. The agent goes on trying after an error.
    ///
    /// # Errors
    /// [`Error::NoAnswer`] if none of them has answered after 5 s.
    pub async fn join(&self, seeds: &[String]) -> Result<(), Error> {
        let added = seeds.to_vec();
        self.with(|driver| driver.add_seeds(added)).await?;
        let until = Instant::now() + PATIENCE;
        let (addresses, _) = resolve_all(seeds, self.address()).await;
        let called = addresses.clone();
        self.with(|driver| driver.join(called)).await??;
        while !addresses.is_empty() && Instant::now() < until {
            let seeds = addresses.clone();
            if self.with(move |driver| driver.knows_any(&seeds)).await? {
                return Ok(());
            }
            sleep(LOOK).await;
        }
        Err(Error::NoAnswer)
    }
}

impl Driver {
    /// Adds seeds to those that are asked while the agent is alone. If there are too many, the oldest go.
    fn add_seeds(&mut self, seeds: Vec<String>) {
        self.seeds.retain(|seed| !seeds.contains(seed));
        self.seeds.extend(seeds);
        let surplus = self.seeds.len().saturating_sub(gossip_core::SEEDS_MAX);
        self.seeds.drain(..surplus);
    }

    fn knows_any(&self, seeds: &[SocketAddr]) -> bool {
        let is_live = |seed| self.node.member(seed).is_some_and(|member| member.state.is_live());
        seeds.iter().any(is_live)
    }

    /// Asks members to let this agent join. For the core a node that leaves comes back with that, so this refuses it.
    pub(crate) fn join(&mut self, seeds: Vec<SocketAddr>) -> Result<(), CommandError> {
        if !self.node.member(&self.node.local()).is_some_and(|me| me.state.is_live()) {
            return Err(CommandError::Left);
        }
        self.command(Command::Join { seeds }).map(drop)
    }
}

/// Joins, and looks for the seeds again while the agent knows no other member. The core itself repeats its calls to
/// their addresses.
pub(crate) async fn keep_joining(agent: WeakHandle, local: SocketAddr, warnings: Warnings) {
    let (mut pause, mut lookup_at, mut alone_since) = (TICK, Instant::now(), Instant::now());
    let mut called = Vec::new();
    loop {
        let state = agent.with(|driver| (driver.seeds.clone(), driver.node.live_members() < 2)).await;
        let Ok((seeds, is_alone)) = state else { return };
        let now = Instant::now();
        if !is_alone || seeds.is_empty() {
            (pause, lookup_at, alone_since) = (TICK, now, now);
            sleep(PAUSE_MAX).await;
            continue;
        }
        if now >= lookup_at {
            let (addresses, unknown) = resolve_all(&seeds, local).await;
            for host in unknown {
                warnings.note(Trouble::Unresolved { host, pause });
            }
            if addresses != called {
                called.clone_from(&addresses);
                // It fails only if the agent leaves.
                let _ = agent.with(|driver| driver.join(addresses)).await;
            }
            lookup_at = Instant::now() + pause;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        if alone_since.elapsed() >= PATIENCE {
            called.iter().for_each(|&seed| warnings.note(Trouble::NoAnswer(seed)));
        }
        sleep(TICK).await;
    }
}
