//! Lets an agent wait until it is *synced*, which means that it knows the members, tags and state that the cluster
//! knew.
//!
//! The agent reads another member's *inventory*, a list of the members and of the versions of their data, and waits
//! until the usual replication has brought all of it. That member, the source, is *settled* if it has caught up itself
//! or has run for long enough.

mod catch_up;
mod inventory;
mod progress;
#[cfg(feature = "http")]
mod readers;

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Instant, Member, MemberState};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::catch_up::{CatchUp, INVENTORY_INTERVAL, Situation, SyncStep};
use self::inventory::{InventoryItem, InventoryItems, read_item};
pub(crate) use self::progress::SyncProgress;
use self::progress::{Isolation, Solitude};
use crate::handle::WeakHandle;
use crate::{Agent, Driver, Error};

/// The wait that a readiness check or a watch of the owners has started, if any.
#[derive(Debug, Default)]
pub(crate) struct BackgroundSync {
    task: JoinSet<()>,
    #[cfg_attr(not(feature = "http"), allow(dead_code))]
    last_failure: String,
}

/// The data that a wait covers: only the members with their tags, or their state as well.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncScope {
    #[cfg_attr(not(any(feature = "serf", feature = "http")), allow(dead_code))]
    Members,
    All,
}

impl Agent {
    /// Waits until this agent has joined, and knows all members, tags and state that another member knows now. Call it
    /// after the start or a join, before the first read. If all members have only just started, the wait takes 4.5
    /// protocol periods, since their cluster may be about to return.
    ///
    /// An agent without other live members is not synced while it misses a seed, a dead member, or the members of its
    /// snapshot.
    ///
    /// # Errors
    /// [`Error::NotSynced`] if the wait takes longer than `timeout`; the error names what is lacking.
    /// [`Error::StateMissing`] if a state does not fit into memory, and [`Error::OldMember`] if the members are too
    /// old.
    pub async fn wait_until_synced(&self, timeout: Duration) -> Result<(), Error> {
        self.handle.downgrade().sync(timeout, SyncScope::All).await
    }
}

impl WeakHandle {
    pub(crate) async fn sync(&self, limit: Duration, scope: SyncScope) -> Result<(), Error> {
        let mut wait = CatchUp::new();
        let result = timeout(limit, self.catch_up(&mut wait, scope)).await;
        result.unwrap_or_else(|_| Err(Error::NotSynced(wait.into_cause())))
    }

    async fn catch_up(&self, wait: &mut CatchUp, scope: SyncScope) -> Result<(), Error> {
        loop {
            let situation = self.with(move |driver| driver.sync_situation(scope)).await?;
            match wait.poll(situation) {
                SyncStep::Sleep(pause) => sleep(pause).await,
                SyncStep::ReadInventory => match self.collect_inventory().await {
                    Ok((items, sources)) => wait.handle_inventory(items, sources),
                    Err(error @ (Error::NotJoined(_) | Error::NoResponse(_))) => wait.handle_failure(error.to_string()),
                    Err(Error::NotSynced(isolation)) => wait.handle_failure(isolation),
                    Err(error) => return Err(error),
                },
                SyncStep::Check(items) => {
                    let (lacking, first) = self.with(move |driver| driver.lacking_items(items, scope)).await??;
                    wait.handle_lacking(lacking, first);
                }
                SyncStep::Finish(success) => {
                    let finish = move |driver: &mut Driver| {
                        if scope == SyncScope::All {
                            driver.sync.on_caught_up(success);
                        }
                        let now = driver.now();
                        driver.review_sync(now);
                    };
                    return self.with(finish).await;
                }
            }
        }
    }
}

impl Driver {
    /// Brings the progress up to date, and tells the watches of owners whether they can rely on the member list.
    pub(crate) fn review_sync(&mut self, now: Instant) {
        let solitude = self.solitude();
        let awaits_seeds = solitude.is_some_and(|alone| !alone.may_found_cluster) && self.awaits_seeds(now);
        if self.sync.misses_cluster(solitude, awaits_seeds) {
            self.restart_sync(now);
        }
        self.sync.handle_time(now, solitude, self.recall_time());

        let lacks_members = self.sync.lacks_members(self.has_seeds());
        self.history.set_lacks_members(lacks_members);

        // The others already count this agent as an owner, so a watch should get its keys as soon as possible.
        if lacks_members && solitude.is_none() && self.history.is_watched_for_owners() {
            self.sync_in_background();
        }
    }

    /// Marks the agent as not synced from `now` on.
    pub(crate) fn restart_sync(&mut self, now: Instant) {
        self.sync.restart(now);
        self.background_sync.task.abort_all();
    }

    /// Returns the reason why this agent must assume that it has been cut off from its cluster.
    pub(crate) fn isolation(&self) -> Option<Isolation> {
        self.sync.isolation(self.solitude()?)
    }

    /// Returns true if this agent, as the first member, counts as the whole cluster although its seeds have not
    /// responded.
    pub(crate) fn has_founded_cluster(&self, now: Instant) -> bool {
        self.may_found_cluster() && self.sync.has_run_for(now, self.recall_time())
    }

    /// Returns `None` if another member is live.
    fn solitude(&self) -> Option<Solitude> {
        (self.node.live_members() < 2).then(|| Solitude {
            may_found_cluster: self.may_found_cluster(),
            knows_dead_members: self.node.members().any(|member| member.state == MemberState::Dead),
        })
    }

    /// Returns true if this agent is the configured first member, and all other members that it knows have left.
    fn may_found_cluster(&self) -> bool {
        let is_first = self.config.first_member.is_some() && self.config.first_member == self.config.name;
        let is_other =
            |member: Member<'_, SocketAddr>| member.addr != self.node.local() && member.state != MemberState::Left;
        is_first && !self.node.members().any(is_other)
    }

    /// Returns the recall time, within which the members of a running cluster call a seed that has restarted. Each
    /// member calls a missing seed or former member at least in every fourth protocol period.
    fn recall_time(&self) -> Duration {
        self.node.config().probe_interval * 9 / 2
    }

    fn sync_situation(&mut self, scope: SyncScope) -> Situation {
        let now = self.now();
        let recall_time_left = match scope {
            SyncScope::All => self.recall_time().saturating_sub(self.sync.age(now)),
            // Serf's `join` promises only what the seed knows.
            SyncScope::Members => Duration::ZERO,
        };
        Situation {
            now,
            attempt: self.sync.attempt(),
            recall_time_left,
            live_members: self.node.live_members(),
        }
    }

    /// Starts a wait in the background, unless one is running.
    fn sync_in_background(&mut self) {
        /// The time after which the background wait gives up and records its cause. A later check starts a new wait.
        const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

        while self.background_sync.task.try_join_next().is_some() {}
        if self.background_sync.task.is_empty() {
            let agent = self.network.agent.clone();
            self.background_sync.task.spawn(async move {
                if let Err(error) = agent.sync(ATTEMPT_TIMEOUT, SyncScope::All).await {
                    let cause = if let Error::NotSynced(cause) = error {
                        cause
                    } else {
                        error.to_string()
                    };
                    let _ = agent.with(|driver| driver.background_sync.last_failure = cause).await;
                    sleep(INVENTORY_INTERVAL).await;
                }
            });
        }
    }

    /// Returns the items that this agent does not fully know yet, and a description of what it lacks of the first one.
    fn lacking_items(
        &mut self,
        items: InventoryItems,
        scope: SyncScope,
    ) -> Result<(InventoryItems, Option<String>), Error> {
        let mut rest = InventoryItems::new();
        let mut first = None;
        for (address, item) in items {
            if let Some(part) = self.lacking_part(address, item, scope)? {
                first.get_or_insert_with(|| format!("{part} {}", self.member_name(address).escape_debug()));
                rest.insert(address, item);
            }
        }
        Ok((rest, first))
    }

    /// Returns the words for the part of an item that this agent lacks, or `None` if it lacks nothing. It also starts
    /// to fetch a lacking state.
    fn lacking_part(
        &mut self,
        address: SocketAddr,
        item: InventoryItem,
        scope: SyncScope,
    ) -> Result<Option<&'static str>, Error> {
        let is_kept = self.config.keep_departed_state && self.node.member(&address).is_some();
        if address == self.node.local() || (item.is_departed && !is_kept) {
            return Ok(None);
        }

        let Some(member) = self
            .node
            .member(&address)
            .filter(|known| item.is_departed || known.incarnation >= item.incarnation)
        else {
            return Ok(Some("the member"));
        };

        let is_live = member.state.is_live() && !item.is_departed;
        // Versions of metadata count within a life.
        let is_same_life = member.life() == Member { incarnation: item.incarnation, ..member }.life();
        let has_older_metadata = is_same_life && member.metadata_version < item.metadata_version;
        // Long tags are fetched separately, and `missing_tags_marker` returns `Some` until they have arrived.
        if is_live && (has_older_metadata || self.missing_tags_marker(address).is_some()) {
            return Ok(Some("the name or tags of"));
        }

        // The member's metadata are complete, so its history entry and its state need not wait any longer for a name.
        self.announce_newcomer(address);
        self.show_state_as_named(address);

        let Some(head) = item.head.filter(|_| scope == SyncScope::All) else {
            return Ok(None);
        };
        let is_readable = self.obtain_state(head, item.source)? && !self.state_awaits_name(address);
        Ok((!is_readable).then_some("the state of"))
    }

    /// Returns true if this agent's readers see everything that the member at `from` says about itself in `item`. It
    /// starts to fetch a state that is lacking.
    pub(crate) fn has_seen_item(&mut self, from: SocketAddr, item: &[u8]) -> Result<bool, Error> {
        let is_about_sender = |(address, item): &(SocketAddr, InventoryItem)| {
            *address == from && item.head.is_none_or(|head| head.owner == from)
        };
        let Some((_, item)) = read_item(from, item).filter(is_about_sender) else {
            return Ok(false);
        };

        Ok(self.lacking_part(from, item, SyncScope::All)?.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_from_before_a_join_does_not_make_the_agent_ready() {
        let network = crate::MemoryNetwork::seeded(1);
        let address = |number| SocketAddr::from(([10, 0, 0, number], 7400));
        let builder = |number| Agent::builder().transport(network.bind(address(number)).unwrap());
        let (_near, _) = builder(1).state("k", [1; 60_000]).start().await.unwrap();
        let (_far, _) = builder(2).state("k", [2; 60_000]).start().await.unwrap();
        let (agent, _) = builder(3).start().await.unwrap();
        sleep(progress::SETTLED_AFTER).await;

        network.set_latency(Duration::from_millis(40));
        agent.join_through([address(1)]).await.unwrap();
        let join = async {
            sleep(Duration::from_millis(300)).await;
            agent.join_through([address(2)]).await
        };
        let limit = Duration::from_secs(10);
        tokio::try_join!(agent.wait_until_synced(limit), join).unwrap();

        let progress = async || {
            let read = move |driver: &mut Driver| (driver.sync.is_synced(), driver.state_head(address(2)).is_some());
            agent.with(read).await.unwrap()
        };
        assert_eq!(progress().await, (false, false));

        agent.wait_until_synced(limit).await.unwrap();
        assert_eq!(progress().await, (true, true));
    }
}
