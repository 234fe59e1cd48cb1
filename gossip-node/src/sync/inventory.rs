//! Serves this agent's inventory, and reads those of other members.
//!
//! The inventory is read in pages. In their layout, `v` is a varint:
//!
//! ```text
//!   request    nothing, or the address after which the page begins
//!   response   flags u8 (1 = settled, 2 = more follow), items by address
//!   item       address, incarnation v, version of the metadata v, flags u8 (1 = a head follows, 2 = departed), head
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use gossip_core::Member;
use gossip_core::wire::{Reader, Writer};

use crate::calls::Service;
use crate::handle::WeakHandle;
use crate::state::{StateHead, put_head, read_head};
use crate::versions::PeerKind;
use crate::{Driver, Error};

/// The maximum number of agents that are asked for their inventory in one attempt.
const CANDIDATES_MAX: usize = 16;
/// The maximum number of inventories that are read in one attempt.
const SOURCES_MAX: usize = 4;

// The first two flags are those of a page, and the other two those of an item.
const PAGE_SETTLED: u8 = 1;
const PAGE_HAS_MORE: u8 = 2;
const ITEM_HAS_HEAD: u8 = 1;
const ITEM_DEPARTED: u8 = 2;

/// One entry of an inventory: a member as the source knows it. The member is live, or the source keeps its state.
#[derive(Debug, Clone, Copy)]
pub(super) struct InventoryItem {
    pub(super) source: SocketAddr,
    pub(super) incarnation: u32,
    pub(super) metadata_version: u32,
    pub(super) is_departed: bool,
    pub(super) head: Option<StateHead>,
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

pub(super) type InventoryItems = BTreeMap<SocketAddr, InventoryItem>;

/// The kind of members whose inventories were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InventorySources {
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

impl WeakHandle {
    /// Returns the inventory of a settled member or, if none is found, the merged inventories of several members.
    pub(super) async fn collect_inventory(&self) -> Result<(InventoryItems, InventorySources), Error> {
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

    /// Responds to a request for this agent's inventory with one page.
    pub(crate) fn serve_inventory(&mut self, request: &[u8]) -> Bytes {
        let now = self.now();
        let after = Reader::new(request).address::<SocketAddr>();
        let is_settled = self.sync.is_settled(now, self.recall_time());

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
}

/// Decodes a single item that `source` has sent.
pub(super) fn read_item(source: SocketAddr, item: &[u8]) -> Option<(SocketAddr, InventoryItem)> {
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
