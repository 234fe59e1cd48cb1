//! Finds a node's *successors*: the next alive member on each of three rings.
//!
//! A *ring* is an order of all members that wraps around from the last member to the first. Ring 0 has the order of the
//! addresses. The other rings have the orders of two hashes of the addresses. So a node's successors are as scattered
//! as random members, and yet every member is the successor of exactly one node on each ring. With
//! `Fanout::Logarithmic`, a node that forwards an event includes its successors among the receivers.

use super::{Slot, SlotTable};
use crate::base::hash::mix;
use crate::model::address::{Address, protocol_hash};
use crate::model::member::MemberState;

/// The number of rings.
pub(crate) const RING_COUNT: usize = 3;

/// The cached slot of the successor on each ring. The whole table is searched only when a successor is needed and none
/// is cached.
#[derive(Debug, Clone, Default)]
pub(super) struct SuccessorCache([Option<Slot>; RING_COUNT]);

impl SuccessorCache {
    pub(super) fn successor<A: Address>(&mut self, table: &SlotTable<A>, me: Slot, ring: usize) -> Option<Slot> {
        if self.0[ring].is_none() {
            self.0[ring] = first_on_ring(table, me, ring, table.slots_from(0));
        }
        self.0[ring]
    }

    /// Updates the cache after the member in slot `changed` was added, removed or changed its state.
    pub(super) fn update<A: Address>(&mut self, table: &SlotTable<A>, me: Slot, changed: Slot) {
        for (ring, cached) in self.0.iter_mut().enumerate() {
            *cached = cached.and_then(|known| first_on_ring(table, me, ring, [known, changed].into_iter()));
        }
    }
}

/// Returns the alive member among `slots` that comes first after `me` on a ring.
fn first_on_ring<A: Address>(
    table: &SlotTable<A>,
    me: Slot,
    ring: usize,
    slots: impl Iterator<Item = Slot>,
) -> Option<Slot> {
    let own_position = ring_position(table.get(me)?.addr, ring);
    let sort_key = |slot| {
        let row = table
            .get(slot)
            .filter(|row| slot != me && row.state == MemberState::Alive)?;
        let position = ring_position(row.addr, ring);
        // `false` sorts first, so positions above this node's come before those that wrap around.
        Some((position < own_position, position, slot))
    };
    slots.filter_map(sort_key).min().map(|(.., slot)| slot)
}

/// Returns the value by which a ring orders a member. All nodes have to agree on it, so it must never change.
fn ring_position<A: Address>(addr: A, ring: usize) -> (u64, A) {
    if ring == 0 {
        return (0, addr);
    }

    let hash = u64::from(protocol_hash(&addr).finish());
    (mix((ring as u64) << 32 | hash), addr)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{RING_COUNT, ring_position};
    use crate::base::rng::Rng;
    use crate::members::Members;
    use crate::model::member::{Claim, MemberState};

    #[test]
    fn the_successors_follow_all_changes() {
        let mut rng = Rng::new(1);
        let local = 12_u16;
        let first_incarnation = 0;
        let hash_seed = 0;
        // The node has no metadata, and no shared table of members to start from.
        let mut members = Members::new(local, first_incarnation, &[], hash_seed, None);
        let mut alive = alloc::collections::BTreeSet::new();

        for incarnation in 0..5_000 {
            // This is any address below 16 except the node's own.
            let addr = (13 + rng.below(15) as u16) % 16;
            let state = [MemberState::Alive, MemberState::Suspect, MemberState::Dead][rng.below(3) as usize];

            alive.remove(&addr);
            // The argument `None` means that no metadata is given.
            match members.find(&addr) {
                Some(slot) if state == MemberState::Dead && incarnation % 2 == 0 => members.remove(slot),
                Some(slot) => members.set(slot, Claim { incarnation, state }, None),
                None => _ = members.insert(addr, Claim { incarnation, state }, None),
            }
            alive.extend((state == MemberState::Alive).then_some(addr));

            if incarnation % 3 == 0 {
                let expected = alive.range(12..).chain(&alive).next().copied();
                assert_eq!(members.successor().map(|slot| members.row(slot).addr), expected);

                for ring in 0..RING_COUNT {
                    let mut order: Vec<_> = alive.iter().copied().chain([local]).collect();
                    order.sort_by_key(|&addr| ring_position(addr, ring));
                    let mut from_local = order.iter().copied().cycle().skip_while(|&addr| addr != local);
                    let expected = from_local.nth(1).filter(|&addr| addr != local);
                    assert_eq!(members.successor_on(ring).map(|slot| members.row(slot).addr), expected);
                }
            }
        }
    }

    /// The expected orders were computed from `docs/dev/protocol.md` with another program.
    #[test]
    fn the_rings_have_the_documented_orders() {
        let orders = [0, 1, 2].map(|ring| {
            let mut order = [1_u16, 2, 3, 4, 5, 6, 7, 8];
            order.sort_by_key(|&addr| ring_position(addr, ring));
            order
        });
        assert_eq!(
            orders,
            [
                [1, 2, 3, 4, 5, 6, 7, 8],
                [6, 3, 5, 7, 4, 1, 8, 2],
                [4, 5, 7, 3, 2, 8, 1, 6]
            ]
        );
    }
}
