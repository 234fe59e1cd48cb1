//! Lets an agent wait until it is *synced*, which means that it knows the members, tags and state that the cluster
//! knew.
//!
//! The agent reads another member's *inventory*, a list of the members and of the versions of their data, and waits
//! until the usual replication has brought all of it. That member, the source, is *settled* if it has caught up itself
//! or has run for long enough.
//!
//! The inventory is read in pages. In their layout, `v` is a varint:
//!
//! ```text
//!   request    nothing, or the address after which the page begins
//!   response   flags u8 (1 = settled, 2 = more follow), items by address
//!   item       address, incarnation v, version of the metadata v, flags u8 (1 = a head follows, 2 = departed), head
//! ```

mod progress;
#[cfg(feature = "http")]
mod readers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Member;
use gossip_core::wire::{Reader, Writer};
use tokio::time::{Instant, sleep, timeout};

use crate::calls::Service;
use crate::handle::WeakHandle;
use crate::state::{StateHead, put_head, read_head};
use crate::versions::PeerKind;
use crate::{Agent, Driver, Error};
pub(crate) use progress::SyncProgress;
use progress::{AttemptStart, SyncedWith};

/// The time after its own start or join at which an agent counts as settled, so that its inventory alone is enough.
const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// The maximum number of agents that are asked for their inventory in one attempt.
const CANDIDATES_MAX: usize = 16;
/// The maximum number of inventories that are read in one attempt.
const SOURCES_MAX: usize = 4;

/// The interval at which a wait checks what is still lacking.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The interval at which the inventory is read again, in order to stop waiting for members that are gone.
const INVENTORY_INTERVAL: Duration = Duration::from_secs(3);

/// The time for which a cluster without a settled member must keep its size before the wait ends.
const GROWTH_INTERVAL: Duration = Duration::from_secs(1);

// The first two flags are those of a page, and the other two those of an item.
const PAGE_SETTLED: u8 = 1;
const PAGE_HAS_MORE: u8 = 2;
const ITEM_HAS_HEAD: u8 = 1;
const ITEM_DEPARTED: u8 = 2;

/// The data that a wait covers: only the members with their tags, or their state as well.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncScope {
    #[cfg_attr(not(any(feature = "serf", feature = "http")), allow(dead_code))]
    Members,
    All,
}

/// One entry of an inventory: a member as the source knows it. The member is live, or the source keeps its state.
#[derive(Debug, Clone, Copy)]
struct InventoryItem {
    source: SocketAddr,
    incarnation: u32,
    metadata_version: u32,
    is_departed: bool,
    head: Option<StateHead>,
}

impl InventoryItem {
    /// Returns a value that is greater for an item with newer knowledge.
    fn rank(&self) -> impl Ord + use<> {
        (
            self.head.map(StateHead::opaque_rank),
            self.incarnation,
            self.metadata_version,
        )
    }
}

type InventoryItems = BTreeMap<SocketAddr, InventoryItem>;

/// The kind of members whose inventories were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InventorySources {
    /// There is no other member.
    None,
    /// All sources have only just started or joined, or no other member is an agent.
    Unsettled,
    /// One source is settled.
    Settled,
}

/// The result of asking a member for its inventory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InventoryReading {
    Settled,
    Unsettled,
    /// The member is built on `gossip-core` alone, so it has neither an inventory nor state.
    NotAnAgent,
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
        let mut cause = "no member has responded yet".to_owned();
        let result = timeout(limit, self.keep_syncing(scope, &mut cause)).await;
        result.unwrap_or(Err(Error::NotSynced(cause)))
    }

    /// Waits until the agent is synced, and keeps the reason for waiting up to date in `cause`.
    ///
    /// Members that are not settled may be catching up themselves. Their inventories count only once the cluster has
    /// stopped growing, and the former members of a restarted seed have had time to call it.
    async fn keep_syncing(&self, scope: SyncScope, cause: &mut String) -> Result<(), Error> {
        let mut size = 0;
        let mut began = None;
        let sources = loop {
            let recall_left = self.recall_time_left(scope).await?;
            let sources = self.catch_up(scope, cause, &mut began).await?;
            let is_last_word = match sources {
                InventorySources::Settled => true,
                InventorySources::None => self.recall_time_left(scope).await?.is_zero(),
                InventorySources::Unsettled => false,
            };
            if is_last_word {
                break sources;
            }

            let present_size = self.with(|driver| driver.node.live_members()).await?;
            let has_size_changed = present_size != size;
            size = present_size;
            if !has_size_changed && recall_left.is_zero() {
                break sources;
            }

            "the members have only just started or joined, and may not know the whole cluster".clone_into(cause);
            let pause = if has_size_changed {
                GROWTH_INTERVAL
            } else {
                GROWTH_INTERVAL.min(recall_left)
            };
            sleep(pause).await;
        };

        self.with(move |driver| {
            // An inventory from before a join says nothing about the cluster that was joined.
            if scope == SyncScope::All && driver.sync.attempt_started_at == began {
                let source = if sources == InventorySources::None {
                    SyncedWith::Nobody
                } else {
                    SyncedWith::Member
                };
                driver.sync.synced = driver.sync.synced.max(Some(source));
            }

            driver.sync.knows_members |= scope == SyncScope::All;
            let now = driver.now();
            driver.review_sync(now);
        })
        .await
    }

    /// Returns the time for which former members may still call.
    async fn recall_time_left(&self, scope: SyncScope) -> Result<Duration, Error> {
        match scope {
            SyncScope::All => self.with(Driver::recall_time_left).await,
            // Serf's `join` promises only what the seed knows.
            SyncScope::Members => Ok(Duration::ZERO),
        }
    }

    /// Reads an inventory, and waits until this agent has everything in it. Returns the kind of its sources, and sets
    /// `began` to [`SyncProgress::attempt_started_at`] at the time of reading.
    async fn catch_up(
        &self,
        scope: SyncScope,
        cause: &mut String,
        began: &mut AttemptStart,
    ) -> Result<InventorySources, Error> {
        let mut lacking: Option<(InventoryItems, InventorySources)> = None;
        loop {
            let latest = self.with(|driver| driver.sync.attempt_started_at).await?;
            if *began != latest {
                *began = latest;
                lacking = None;
            }

            let listed = match self.collect_inventory().await {
                Err(error @ (Error::NotJoined(_) | Error::NoResponse(_))) => {
                    *cause = error.to_string();
                    sleep(CHECK_INTERVAL).await;
                    continue;
                }
                Err(Error::NotSynced(isolation)) => {
                    *cause = isolation;
                    sleep(CHECK_INTERVAL).await;
                    continue;
                }
                listed => listed?,
            };

            // A later inventory only removes items and never updates them, so that a busy owner cannot keep moving the
            // goal.
            let (mut items, sources) = lacking.take().unwrap_or_else(|| listed.clone());
            items.retain(|address, _| listed.0.contains_key(address));

            let reread_at = Instant::now() + INVENTORY_INTERVAL;
            while Instant::now() < reread_at {
                let (still_lacking, first) = self.with(move |driver| driver.lacking_items(items, scope)).await??;
                items = still_lacking;
                let Some(first) = first else { return Ok(sources) };
                *cause = format!("it lacks {first} (members that are not fully known: {})", items.len());
                sleep(CHECK_INTERVAL).await;
            }
            lacking = Some((items, sources));
        }
    }

    /// Returns the inventory of a settled member or, if none is found, the merged inventories of several members.
    async fn collect_inventory(&self) -> Result<(InventoryItems, InventorySources), Error> {
        let mut items = InventoryItems::new();
        let mut source_count = 0;
        let mut failure_count = 0;
        let mut failure = None;
        let candidates = self.with(Driver::inventory_candidates).await??;
        let is_alone = candidates.is_empty();

        for member in candidates {
            let error: fn(String) -> Error = match self.read_inventory(member, &mut items).await {
                Ok(InventoryReading::Settled) => return Ok((items, InventorySources::Settled)),
                Ok(InventoryReading::Unsettled) if source_count + 1 == SOURCES_MAX => {
                    return Ok((items, InventorySources::Unsettled));
                }
                Ok(InventoryReading::Unsettled) => {
                    source_count += 1;
                    continue;
                }
                Ok(InventoryReading::NotAnAgent) => continue,
                Err(Error::OldMember(_)) => Error::OldMember,
                Err(Error::Ended) => return Err(Error::Ended),
                Err(_) => Error::NoResponse,
            };

            // A silent member may respond to the next attempt, so that error takes precedence.
            let error = error(self.with(move |driver| driver.member_name(member)).await?);
            if failure.is_none() || matches!(error, Error::NoResponse(_)) {
                failure = Some(error);
            }
            failure_count += 1;
            if source_count + failure_count >= CANDIDATES_MAX {
                break;
            }
        }

        match failure {
            Some(failure) if source_count == 0 => Err(failure),
            _ if is_alone => Ok((items, InventorySources::None)),
            _ => Ok((items, InventorySources::Unsettled)),
        }
    }

    /// Reads a member's inventory, and merges it into `items`.
    async fn read_inventory(&self, source: SocketAddr, items: &mut InventoryItems) -> Result<InventoryReading, Error> {
        if self.peer_kind(source).await? == PeerKind::CoreOnly {
            return Ok(InventoryReading::NotAnAgent);
        }

        let mut after = None;
        let max = self.with(|driver| driver.node.config().members_max).await?;
        loop {
            let request = after.map_or_else(Vec::new, |after| encode_with(|writer| writer.address(&after)));
            let response = self.call(source, Service::Inventory, request.into()).await?;
            let page = read_page(source, after, &response).filter(|_| items.len() <= max);
            let (flags, page) = page.ok_or_else(|| Error::NoResponse(source.to_string()))?;

            after = page.last_key_value().map(|(&last, _)| last);
            for (address, item) in page {
                let known = items.entry(address).or_insert(item);
                if item.rank() > known.rank() {
                    *known = item;
                }
            }

            if flags & PAGE_HAS_MORE == 0 || after.is_none() {
                return Ok(if flags & PAGE_SETTLED == 0 {
                    InventoryReading::Unsettled
                } else {
                    InventoryReading::Settled
                });
            }
        }
    }
}

impl Driver {
    /// Starts a wait in the background, unless one is running.
    fn sync_in_background(&mut self) {
        /// The time after which the background wait gives up and records its cause. A later check starts a new wait.
        const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

        while self.sync.background_wait.try_join_next().is_some() {}
        if self.sync.background_wait.is_empty() {
            let agent = self.network.agent.clone();
            self.sync.background_wait.spawn(async move {
                if let Err(error) = agent.sync(ATTEMPT_TIMEOUT, SyncScope::All).await {
                    let cause = if let Error::NotSynced(cause) = error {
                        cause
                    } else {
                        error.to_string()
                    };
                    let _ = agent.with(|driver| driver.sync.last_failure = cause).await;
                    sleep(INVENTORY_INTERVAL).await;
                }
            });
        }
    }

    /// Returns the members to ask. The seeds of the last join come first, because they may know another cluster.
    fn inventory_candidates(&mut self) -> Result<Vec<SocketAddr>, Error> {
        self.check_joined()?;
        if let Some(isolation) = self.isolation() {
            return Err(Error::NotSynced(isolation.to_string()));
        }

        let now = self.now();
        let (network, view) = self.network_and_view(now);
        let seeds = network.seed_book.members(view, &network.paths);
        let others = self.node.random_members(now.as_nanos()).map(|member| member.addr);
        let others = others.filter(|member| !seeds.contains(member));
        Ok(seeds.iter().copied().take(SOURCES_MAX).chain(others).collect())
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

    /// Responds to a request for this agent's inventory with one page.
    pub(crate) fn serve_inventory(&mut self, request: &[u8]) -> Bytes {
        let now = self.now();
        let after = Reader::new(request).address::<SocketAddr>();
        let is_settled = self.is_settled(now);

        let mut members: Vec<_> = self.node.members().filter(|member| Some(member.addr) > after).collect();
        members.sort_unstable_by_key(|member| member.addr);

        let mut page = vec![u8::from(is_settled) * PAGE_SETTLED];
        for member in members {
            let Some(item) = self.inventory_item(member) else {
                continue;
            };
            if page.len() + item.len() > self.call_payload_max() {
                page[0] |= PAGE_HAS_MORE;
                break;
            }
            page.extend(item);
        }

        page.into()
    }

    /// Returns the encoded item about a member, or `None` for one that has departed without a state that is kept.
    fn inventory_item(&self, member: Member<'_, SocketAddr>) -> Option<Vec<u8>> {
        let is_departed = !member.state.is_live();
        let head = self.state_head(member.addr);
        if is_departed && head.is_none() {
            return None;
        }

        let mut item = encode_with(|writer| {
            writer.address(&member.addr)?;
            writer.varint(member.incarnation.into())?;
            writer.varint(member.metadata_version.into())
        });
        item.push((u8::from(head.is_some()) * ITEM_HAS_HEAD) | (u8::from(is_departed) * ITEM_DEPARTED));
        if let Some(head) = &head {
            put_head(&mut item, head);
        }
        Some(item)
    }

    /// Returns the encoded item about this agent, which must not have left.
    pub(crate) fn own_inventory_item(&self) -> Bytes {
        let me = self.node.member(&self.node.local());
        let item = me.and_then(|me| self.inventory_item(me));
        item.expect("a live member has an item").into()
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

/// Decodes a single item that `source` has sent.
fn read_item(source: SocketAddr, item: &[u8]) -> Option<(SocketAddr, InventoryItem)> {
    let page_without_flags = [&[0], item].concat();
    read_page(source, None, &page_without_flags)?.1.pop_first()
}

fn encode_with(encode: impl FnOnce(&mut Writer<'_>) -> Option<()>) -> Vec<u8> {
    let mut buffer = [0; 48];
    let mut writer = Writer::new(&mut buffer);
    encode(&mut writer).expect("an address and two numbers are shorter");
    writer.written().to_vec()
}

/// Decodes a page into its flags and its items. Returns `None` if the page is invalid. All addresses must be greater
/// than `after`, so that reading page after page comes to an end.
fn read_page(source: SocketAddr, after: Option<SocketAddr>, bytes: &[u8]) -> Option<(u8, InventoryItems)> {
    let mut reader = Reader::new(bytes);
    let mut items = InventoryItems::new();
    let flags = reader.u8()?;

    while !reader.rest().is_empty() {
        let address = reader.address().filter(|&address| Some(address) > after)?;
        let incarnation = reader.varint32()?;
        let metadata_version = reader.varint32()?;
        let flags = reader.u8()?;
        let head = if flags & ITEM_HAS_HEAD == 0 {
            None
        } else {
            Some(read_head(&mut reader)?)
        };
        items.insert(
            address,
            InventoryItem {
                source,
                incarnation,
                metadata_version,
                is_departed: flags & ITEM_DEPARTED != 0,
                head,
            },
        );
    }

    Some((flags, items))
}

#[cfg(test)]
mod tests {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const PAGE: &[u8] = b"\x03\x04\x0a\0\0\x01\0\x07\x02\x03\x01\x04\x0a\0\0\x01\0\x07\x01\0\0\0\0\0\0\0\x02\x05\x09";

    #[tokio::test(start_paused = true)]
    async fn a_wait_from_before_a_join_does_not_make_the_agent_ready() {
        let network = crate::MemoryNetwork::seeded(1);
        let address = |number| SocketAddr::from(([10, 0, 0, number], 7400));
        let builder = |number| Agent::builder().transport(network.bind(address(number)).unwrap());
        let (_near, _) = builder(1).state("k", [1; 60_000]).start().await.unwrap();
        let (_far, _) = builder(2).state("k", [2; 60_000]).start().await.unwrap();
        let (agent, _) = builder(3).start().await.unwrap();
        sleep(SETTLED_AFTER).await;

        network.set_latency(Duration::from_millis(40));
        agent.join_through([address(1)]).await.unwrap();
        let join = async {
            sleep(Duration::from_millis(300)).await;
            agent.join_through([address(2)]).await
        };
        let limit = Duration::from_secs(10);
        tokio::try_join!(agent.wait_until_synced(limit), join).unwrap();

        let progress = async || {
            let read =
                move |driver: &mut Driver| (driver.sync.synced.is_some(), driver.state_head(address(2)).is_some());
            agent.with(read).await.unwrap()
        };
        assert_eq!(progress().await, (false, false));

        agent.wait_until_synced(limit).await.unwrap();
        assert_eq!(progress().await, (true, true));
    }

    #[test]
    fn a_page_has_its_documented_bytes_and_a_damaged_one_cannot_lead_back() {
        let member = SocketAddr::from(([10, 0, 0, 1], 7));
        let (flags, items) = read_page(member, None, PAGE).unwrap();
        let InventoryItem { incarnation, metadata_version, head, .. } = items[&member];
        assert_eq!(
            (flags, incarnation, metadata_version, head.is_some()),
            (PAGE_SETTLED | PAGE_HAS_MORE, 2, 3, true)
        );

        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        for _ in 0..20_000 {
            let mut bytes = PAGE[..rng.random_range(1..=PAGE.len())].to_vec();
            let place = rng.random_range(0..bytes.len());
            bytes[place] = rng.random();
            let items = read_page(member, Some(member), &bytes)
                .into_iter()
                .flat_map(|(_, items)| items.into_keys());
            assert!(items.into_iter().all(|address| address > member));
        }
    }
}
