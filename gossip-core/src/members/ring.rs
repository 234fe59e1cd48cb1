//! Finds a node's *successor*: the next alive member in the order of addresses, wrapping around from the highest
//! address to the lowest.
//!
//! The successors form a ring. With `Fanout::Logarithmic`, a node that forwards an event includes its successor among
//! the receivers, so that the random choice of the others leaves no member out.
//!
//! A `Slot` identifies a member's row in the member table, and `me` is the slot of the local node.

use super::{Slot, SlotTable};
use crate::model::address::Address;
use crate::model::member::MemberState;

/// The cached slot of the successor. The whole table is searched only when the successor is needed and none is cached.
#[derive(Debug, Clone, Default)]
pub(super) struct SuccessorCache(Option<Slot>);

impl SuccessorCache {
    pub(super) fn successor<A: Address>(&mut self, table: &SlotTable<A>, me: Slot) -> Option<Slot> {
        if self.0.is_none() {
            self.0 = first_on_ring(table, me, table.slots_from(0));
        }
        self.0
    }

    /// Updates the cache after the member in slot `changed` was added, removed or changed its state.
    pub(super) fn update<A: Address>(&mut self, table: &SlotTable<A>, me: Slot, changed: Slot) {
        self.0 = self
            .0
            .and_then(|known| first_on_ring(table, me, [known, changed].into_iter()));
    }
}

/// Returns the alive member among `slots` that comes first after `me` on the ring.
fn first_on_ring<A: Address>(table: &SlotTable<A>, me: Slot, slots: impl Iterator<Item = Slot>) -> Option<Slot> {
    let local = table.get(me)?.addr;
    let ring_position = |slot| {
        let row = table
            .get(slot)
            .filter(|row| slot != me && row.state == MemberState::Alive)?;
        // `false` sorts first, so addresses above the local one come before those that wrap around.
        Some((row.addr < local, row.addr, slot))
    };
    slots.filter_map(ring_position).min().map(|(.., slot)| slot)
}

#[cfg(test)]
mod tests {
    use crate::base::rng::Rng;
    use crate::members::Members;
    use crate::model::member::{Claim, MemberState};

    #[test]
    fn the_successor_follows_all_changes() {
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
            }
        }
    }
}
