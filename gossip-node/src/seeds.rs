//! Joins a cluster through seeds, which are the names or addresses of possible members.
//!
//! The [`SeedBook`] decides which seeds to resolve and to call. This file has the agent's methods for joining, and the
//! background task that carries out the book's decisions.
//!
//! Names are resolved again after pauses that double from 1 s to 30 s. That goes on while the agent has members, so
//! that groups which formed while DNS was incomplete merge. At most 64 addresses are called, and `seeds_dropped` counts
//! the rest. While no live member is at an address, the agent calls
//!
//! - a configured seed for as long as it is listed and resolves to that address;
//! - a seed that was added at run time likewise, but only until the member there leaves;
//! - a member that has left or was removed not at all, unless both left together and have restarted;
//! - a dead member, or one from the snapshot whose fate nobody knows, without a limit, as it may be behind a partition.

mod book;
mod found;
mod resolve;
mod seed;
mod source;
#[cfg(feature = "dns-srv")]
mod srv;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::time::Duration;

use gossip_core::{Command, CommandError, SEEDS_MAX};
use tokio::time::{Instant, sleep};

use crate::handle::WeakHandle;
use crate::paths::AgentView;
use crate::warnings::Diagnosis;
use crate::{Agent, Driver, Error};
pub(crate) use book::SeedBook;
pub(crate) use found::{FoundSeeds, seeds_in_snapshot};
pub(crate) use resolve::{ResolvedAddress, parse_ip_seed, resolve, split_port};
pub(crate) use source::{SeedSource, SourceAnswer};

/// The interval between two checks of the seeds while the agent is still joining.
const JOINING_TICK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between two checks of the seeds at other times.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a seed that has not responded is reported, in an error or a warning.
const SEED_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval at which a caller that waits for a join polls its progress.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The maximum number of causes that one error message lists.
const CAUSES_MAX: usize = 8;

/// The interval between two calls to a seed that is already a member, but has not responded.
const CALL_INTERVAL: Duration = Duration::from_millis(500);

impl Agent {
    /// Adds seeds and joins through them. A seed is a [`SocketAddr`](std::net::SocketAddr), or a text such as `HOST`,
    /// `HOST:PORT` or `dnssrv+NAME`. Returns when one seed has responded;
    /// [`wait_until_synced`](Self::wait_until_synced) waits for the rest of the cluster. The agent goes on trying after
    /// an error.
    ///
    /// # Errors
    /// Fails if no seed has responded as a member after 5 s: with [`Error::NoAnswer`] if all seeds were silent, and
    /// otherwise with [`Error::NotJoined`].
    pub async fn join_through(&self, seeds: impl IntoIterator<Item = impl Display>) -> Result<(), Error> {
        let seeds: Vec<String> = seeds.into_iter().map(|seed| seed.to_string()).collect();
        self.join_within(&seeds, SEED_TIMEOUT).await.map(drop)
    }

    /// Adds the seeds, and waits up to `limit` until one of them has responded as a member. Returns the time at which
    /// the seeds were added: only responses from then on count.
    pub(crate) async fn join_within(&self, seeds: &[String], limit: Duration) -> Result<gossip_core::Instant, Error> {
        let added = seeds.to_vec();
        let added_at = self.with(|driver| driver.add_seeds(added)).await??;

        let deadline = Instant::now() + limit;
        loop {
            let asked = seeds.to_vec();
            let progress = self
                .with(move |driver| driver.check_seed_responded(&asked, Some(added_at)))
                .await?;
            let Err(causes) = progress else { return Ok(added_at) };

            let is_hopeless = seeds.is_empty() || (!causes.is_empty() && causes.iter().all(has_no_address));
            if is_hopeless || Instant::now() >= deadline {
                return Err(match &causes[..] {
                    [] if !seeds.is_empty() => Error::NotJoined("the seeds lead only to this agent itself".to_owned()),
                    all if all.iter().all(|cause| matches!(cause, Diagnosis::NoAnswer(_))) => Error::NoAnswer,
                    _ => not_joined_error(causes),
                });
            }

            sleep(JOIN_POLL_INTERVAL).await;
        }
    }

    /// Joins like [`join_through`](Self::join_through), but waits for all seeds. Returns a cause for each host that has
    /// still not responded as a member when the wait ends.
    #[cfg(feature = "http")]
    pub(crate) async fn join_all(&self, seeds: &[String]) -> Result<Vec<String>, Error> {
        let deadline = Instant::now() + SEED_TIMEOUT;
        let added_at = self.join_within(seeds, SEED_TIMEOUT).await?;

        loop {
            let asked = seeds.to_vec();
            let causes = self
                .with(move |driver| driver.poll_seed_failures(&asked, Some(added_at)))
                .await?;
            if causes.iter().all(has_no_address) || Instant::now() >= deadline {
                return Ok(causes.iter().map(Diagnosis::to_string).collect());
            }
            sleep(JOIN_POLL_INTERVAL).await;
        }
    }

    /// Checks that the agent knows another live member, has no seed other than itself, or has founded the cluster as
    /// its [`first_member`](crate::Config::first_member).
    ///
    /// # Errors
    /// [`Error::NotJoined`] with the causes. Other errors if the agent is leaving or has ended.
    pub async fn check_joined(&self) -> Result<(), Error> {
        self.with(Driver::check_joined).await?
    }
}

/// Returns true if the cause is that a seed has no usable address, so that waiting for a response is pointless.
fn has_no_address(cause: &Diagnosis) -> bool {
    matches!(cause, Diagnosis::Unresolved { .. } | Diagnosis::OtherAddressFamily(_))
}

/// Builds the error for a failed join. Silent seeds come last, so that the limit cuts off the least specific causes.
fn not_joined_error(mut causes: Vec<Diagnosis>) -> Error {
    causes.sort_by_key(|cause| matches!(cause, Diagnosis::NoAnswer(_)));
    let texts: Vec<String> = causes.iter().take(CAUSES_MAX).map(Diagnosis::to_string).collect();
    Error::NotJoined(texts.join("; "))
}

impl Driver {
    /// Adds seeds, and returns the present time. If there are too many seeds, it drops the oldest ones that are not in
    /// the configuration.
    fn add_seeds(&mut self, seeds: Vec<String>) -> Result<gossip_core::Instant, CommandError> {
        self.check_not_leaving()?;

        let now = self.now();
        // The new seeds may lead to more members, with which the agent has to catch up.
        self.restart_sync(now);
        self.network.seed_book.reset_seeds(now, &seeds);

        self.seeds.retain(|seed| !seeds.contains(seed));
        self.seeds.extend(seeds);

        // The stable sort moves the configured seeds to the end, and keeps the others in the order of their age.
        self.seeds.sort_by_key(|seed| self.config.join.contains(seed));
        let surplus = self.seeds.len().saturating_sub(SEEDS_MAX + self.config.join.len());
        self.network.seed_book.dropped += self.seeds.drain(..surplus).count() as u64;
        self.review_sync(now);

        Ok(now)
    }

    /// Fails with `CommandError::Left` if this agent is leaving or has left.
    fn check_not_leaving(&self) -> Result<(), CommandError> {
        let me = self.node.member(&self.node.local());
        me.filter(|me| me.state.is_live()).map(drop).ok_or(CommandError::Left)
    }

    /// Returns true if the agent has any seed, or a source of seeds.
    pub(crate) fn has_seeds(&self) -> bool {
        let found = &self.network.seed_book.found;
        !self.seeds.is_empty() || found.texts().next().is_some() || found.source_trouble().is_some()
    }

    /// Returns true if some seed, resolved or not, is neither a live member nor this agent, or if the source of seeds
    /// has given no answer. An agent that has founded the cluster as its `first_member` waits for no seed.
    pub(crate) fn awaits_seeds(&self, now: gossip_core::Instant) -> bool {
        if self.has_founded_cluster(now) {
            return false;
        }

        let view = AgentView {
            now,
            node: &self.node,
            keyring: self.keyring.as_ref(),
        };
        let book = &self.network.seed_book;
        let mut seeds = book.select_seeds(&self.seeds).chain(book.found_seeds());
        book.found.source_trouble().is_some()
            || seeds.any(|seed| !seed.failure_causes(view, &self.network.paths).is_empty())
    }

    pub(crate) fn check_joined(&mut self) -> Result<(), Error> {
        self.check_not_leaving()?;

        let now = self.now();
        if self.node.live_members() > 1 || self.has_founded_cluster(now) {
            return Ok(());
        }

        let found = &self.network.seed_book.found;
        let seeds: Vec<String> = self.seeds.iter().chain(found.texts()).cloned().collect();
        let mut causes = Vec::from_iter(found.source_trouble().cloned());
        causes.extend(self.check_seed_responded(&seeds, None).err().unwrap_or_default());

        if causes.is_empty() {
            Ok(())
        } else {
            Err(not_joined_error(causes))
        }
    }

    /// Succeeds if one of the seeds in `texts` leads to a live member that has responded at or after `since`. Without
    /// `since`, any live member counts. Otherwise it returns the causes.
    fn check_seed_responded(
        &mut self,
        texts: &[String],
        since: Option<gossip_core::Instant>,
    ) -> Result<(), Vec<Diagnosis>> {
        let causes = self.poll_seed_failures(texts, since);
        let now = self.now();
        let (network, view) = self.network_and_view(now);
        let mut members = network
            .seed_book
            .select_seeds(texts)
            .flat_map(|seed| seed.members(view, &network.paths));
        if members.any(|member| network.seed_book.has_responded(member, since)) {
            Ok(())
        } else {
            Err(causes)
        }
    }

    /// Returns a cause for each host of the seeds in `texts` that is neither this agent nor a member that has responded
    /// at or after `since`. It also starts the work on seeds that is due, and schedules another call if a member is
    /// silent.
    fn poll_seed_failures(&mut self, texts: &[String], since: Option<gossip_core::Instant>) -> Vec<Diagnosis> {
        self.serve_seeds();

        let now = self.now();
        let (network, view) = self.network_and_view(now);
        let members = network
            .seed_book
            .select_seeds(texts)
            .flat_map(|seed| seed.members(view, &network.paths));
        let silent: Vec<_> = members
            .filter(|&member| !network.seed_book.has_responded(member, since))
            .collect();
        if !silent.is_empty() {
            network.seed_book.call_again_after(now, CALL_INTERVAL);
        }

        let causes = network
            .seed_book
            .select_seeds(texts)
            .flat_map(|seed| seed.failure_causes(view, &network.paths));
        let causes = causes.chain(silent.into_iter().map(Diagnosis::NoAnswer));
        causes.map(|cause| network.explain(cause)).collect()
    }

    /// Starts the lookups, calls and handshakes that are due.
    pub(crate) fn serve_seeds(&mut self) {
        let now = self.now();
        self.network.seed_book.set_seeds(now, &self.seeds);

        for name in self.network.seed_book.take_lookups(now) {
            self.network
                .lookups
                .spawn(resolve_and_report(self.network.agent.clone(), name));
        }
        while self.network.lookups.try_join_next().is_some() {}

        let (network, view) = self.network_and_view(now);
        // `paths` only queues the greetings, and `drain_path_outputs` carries them out.
        network.seed_book.greet_seeds(view, &mut network.paths);
        self.call_seeds();
        self.drain_path_outputs();
    }

    /// Passes the addresses of the seeds to the core if a call is due. It does not do so while the agent is leaving,
    /// because a `Join` would bring the agent back.
    pub(crate) fn call_seeds(&mut self) {
        let now = self.now();
        let (network, view) = self.network_and_view(now);
        if let Some(seeds) = network.seed_book.take_calls(view, &network.paths)
            && self.check_not_leaving().is_ok()
        {
            // The core refuses a `Join` only if it has too many seeds, and the book stays within that limit.
            let _ = self.command(Command::Join { seeds });
        }
    }

    /// Stops calling the seeds whose member has left, unless they are configured. Then starts the work that is due.
    pub(crate) fn drop_obsolete_seeds(&mut self) {
        let now = self.now();
        let configured = self.config.join.clone();
        let (network, view) = self.network_and_view(now);
        let obsolete = network.seed_book.take_obsolete_seeds(view, &network.paths, &configured);

        self.seeds.retain(|seed| !obsolete.contains(seed));
        self.serve_seeds();
    }

    /// Does the periodic work on seeds, and warns of those that fail. Returns the time until the next tick.
    fn on_seed_tick(&mut self) -> Duration {
        self.drop_obsolete_seeds();

        let now = self.now();
        let (network, view) = self.network_and_view(now);
        network.seed_book.review_snapshot_seeds(view, &network.paths);
        for cause in network.seed_book.warnings(view, &network.paths) {
            network.warnings.report(network.explain(cause));
        }

        if self.node.live_members() < 2 && !self.node.seeds().is_empty() {
            JOINING_TICK_INTERVAL
        } else {
            TICK_INTERVAL
        }
    }
}

/// Resolves the name of a seed, and reports the result to the driver.
async fn resolve_and_report(agent: WeakHandle, name: String) {
    let result = resolve(&name).await.map_err(|error| error.to_string());

    let report = move |driver: &mut Driver| {
        let now = driver.now();
        driver.network.seed_book.on_resolved(now, &name, result);
        driver.on_seed_tick();
    };
    // This fails only if the agent has stopped.
    let _ = agent.with(report).await;
}

/// Runs the periodic work on seeds for as long as the agent runs. The core itself repeats its calls to their addresses.
pub(crate) async fn keep_joining(agent: WeakHandle) {
    while let Ok(pause) = agent.with(Driver::on_seed_tick).await {
        sleep(pause).await;
    }
}
