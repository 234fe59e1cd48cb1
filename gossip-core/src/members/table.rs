//! The table of all members that a node remembers, whatever their state.
//!
//! A member keeps its slot until it is forgotten, so the other parts of a node refer to a member by its slot. The table
//! also maintains the digests of the live members.
//!
//! The cost of an operation does not grow with the number of members, unless its comment says so.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::hash::{BuildHasher, Hasher};

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};

use crate::model::address::{Address, protocol_hash};
use crate::model::member::{Claim, MemberState, Metadata};
use crate::reconcile::digest::{Digests, member_item};
use crate::reconcile::sketch::Item;

/// Number of a row in the table.
pub(crate) type Slot = u32;

/// A remembered member.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MemberRow<A> {
    pub(crate) addr: A,
    pub(crate) incarnation: u32,
    pub(crate) state: MemberState,
    /// The number of this node's probes that the member has answered.
    pub(crate) probes_answered: u8,
}

impl<A> MemberRow<A> {
    pub(crate) fn claim(&self) -> Claim {
        Claim { incarnation: self.incarnation, state: self.state }
    }
}

/// The version and the bytes of a member's metadata, in owned form.
type OwnedMetadata = (u32, Box<[u8]>);

/// The members, found by slot and by address.
#[derive(Debug, Clone)]
pub(crate) struct SlotTable<A: Address> {
    rows: Vec<Option<MemberRow<A>>>,
    /// The slots without a member. The lowest is reused first.
    free_slots: BTreeSet<Slot>,
    /// The slots, by the hash of the member's address.
    index: HashTable<Slot>,
    hasher: FixedState,
    /// The number of members that are alive or suspect.
    live_count: u32,
    digests: Digests,
    /// The metadata of the members that have published any.
    metadata: HashMap<Slot, OwnedMetadata, FixedState>,
}

impl<A: Address> SlotTable<A> {
    pub(crate) fn new(hasher: FixedState) -> Self {
        Self {
            rows: Vec::new(),
            free_slots: BTreeSet::new(),
            index: HashTable::new(),
            metadata: HashMap::with_hasher(hasher.clone()),
            hasher,
            live_count: 0,
            digests: Digests::default(),
        }
    }

    /// Returns the number of members in any state.
    pub(crate) fn len(&self) -> usize {
        self.rows.len() - self.free_slots.len()
    }

    /// Returns the number of rows, those without a member included.
    pub(crate) fn row_count(&self) -> u32 {
        self.rows.len() as u32
    }

    /// Returns the number of live members.
    pub(crate) fn live_count(&self) -> u32 {
        self.live_count
    }

    /// Returns the digests of the live members.
    pub(crate) fn digests(&self) -> &Digests {
        &self.digests
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<&MemberRow<A>> {
        self.rows.get(slot as usize)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: Slot) -> Option<&mut MemberRow<A>> {
        self.rows.get_mut(slot as usize)?.as_mut()
    }

    #[inline(always)]
    pub(crate) fn find(&self, addr: &A) -> Option<Slot> {
        let has_addr = |&slot: &Slot| self.get(slot).is_some_and(|row| row.addr == *addr);
        self.index.find(hash_address(&self.hasher, addr), has_addr).copied()
    }

    #[inline]
    pub(crate) fn metadata(&self, slot: Slot) -> Metadata<'_> {
        let stored = self.metadata.get(&slot);
        stored.map_or(Metadata::default(), |(version, bytes)| Metadata {
            version: *version,
            bytes,
        })
    }

    /// Returns the occupied slots from `start` on. The cost grows with the size of the table.
    pub(crate) fn slots_from(&self, start: Slot) -> impl Iterator<Item = Slot> + '_ {
        let rows = self.rows.get(start as usize..).unwrap_or_default();
        // The rows come first in the `zip`, because advancing `start..` would overflow if `start` is `Slot::MAX`.
        rows.iter()
            .zip(start..)
            .filter_map(|(row, slot)| row.as_ref().map(|_| slot))
    }

    /// Returns the item that represents a member in anti-entropy's digests and sketches, or `None` if the member is not
    /// live.
    pub(crate) fn item(&self, slot: Slot) -> Option<Item> {
        let row = self.get(slot).filter(|row| row.state.is_live())?;
        Some(member_item(
            protocol_hash(&row.addr),
            row.incarnation,
            self.metadata(slot),
        ))
    }

    /// Adds a member that is not in the table, and returns its slot.
    pub(crate) fn insert(&mut self, addr: A, claim: Claim, metadata: Option<Metadata<'_>>) -> Slot {
        let slot = self.free_slots.pop_first().unwrap_or_else(|| {
            reserve_sixteenth(&mut self.rows);
            self.rows.push(None);
            self.row_count() - 1
        });

        // The row starts as `Left`, so that `set` below accounts for it as a member that was not live before.
        self.rows[slot as usize] = Some(MemberRow {
            addr,
            incarnation: claim.incarnation,
            state: MemberState::Left,
            probes_answered: 0,
        });

        let Self { index, hasher, rows, .. } = self;
        let rehash = |&slot: &Slot| hash_address(hasher, &rows[slot as usize].as_ref().expect("a member").addr);
        index.insert_unique(rehash(&slot), slot, rehash);

        self.set(slot, claim, metadata);
        slot
    }

    /// Replaces the claim about a member. If `metadata` is `None`, the member keeps its metadata.
    pub(crate) fn set(&mut self, slot: Slot, claim: Claim, metadata: Option<Metadata<'_>>) {
        let Some(row) = self.get_mut(slot) else { return };
        let identity = protocol_hash(&row.addr);
        let old = row.claim();
        row.incarnation = claim.incarnation;
        row.state = claim.state;

        let known = self.metadata(slot);
        let item = |claim: Claim, metadata| {
            claim
                .state
                .is_live()
                .then(|| member_item(identity, claim.incarnation, metadata))
        };
        let before = item(old, known);
        let after = item(claim, metadata.unwrap_or(known));
        // Toggling removes an item that is in the digests, and adds one that is not.
        if let Some(old_item) = before {
            self.digests.toggle(old_item);
        }
        if let Some(new_item) = after {
            self.digests.toggle(new_item);
        }
        self.live_count = self.live_count + u32::from(after.is_some()) - u32::from(before.is_some());

        // Version 0 stands for a member that has published no metadata.
        match metadata {
            Some(Metadata { version: 0, .. }) => _ = self.metadata.remove(&slot),
            Some(Metadata { version, bytes }) => _ = self.metadata.insert(slot, (version, bytes.into())),
            None => {}
        }
    }

    /// Forgets a member.
    pub(crate) fn remove(&mut self, slot: Slot) {
        if let Some(item) = self.item(slot) {
            self.digests.toggle(item);
        }

        let Some(row) = self.rows[slot as usize].take() else {
            return;
        };
        self.live_count -= u32::from(row.state.is_live());
        self.metadata.remove(&slot);
        if let Ok(found) = self
            .index
            .find_entry(hash_address(&self.hasher, &row.addr), |&other| other == slot)
        {
            found.remove();
        }

        self.free_slots.insert(slot);
        while self.rows.last().is_some_and(Option::is_none) {
            self.rows.pop();
            self.free_slots.pop_last();
        }
    }

    /// Recomputes the address index, the live count and the digests from the rows, and compares them with the stored
    /// values.
    ///
    /// # Panics
    /// Panics if a stored value is inconsistent with the rows.
    #[cfg(any(test, fuzzing, feature = "check"))]
    pub(crate) fn check(&self) {
        let mut digests = Digests::default();
        let mut live = 0;
        for slot in self.slots_from(0) {
            let row = self.get(slot).expect("a member");
            assert_eq!(self.find(&row.addr), Some(slot), "{row:?} is found by its address");
            live += u32::from(row.state.is_live());
            if let Some(item) = self.item(slot) {
                digests.toggle(item);
            }
        }

        assert_eq!((self.len(), self.live_count), (self.index.len(), live));
        assert!(
            self.free_slots
                .iter()
                .all(|&slot| slot < self.row_count() && self.get(slot).is_none())
        );
        assert!(
            self.rows.last().is_none_or(Option::is_some),
            "free rows at the end are dropped"
        );
        assert!(
            self.metadata
                .iter()
                .all(|(&slot, (version, _))| *version > 0 && self.get(slot).is_some())
        );
        assert_eq!(self.digests, digests, "the digests are those of the live members");
    }
}

#[inline]
fn hash_address<A: Address>(state: &FixedState, addr: &A) -> u64 {
    let mut hasher = state.build_hasher();
    addr.hash_for_table(&mut hasher);
    hasher.finish()
}

/// Makes sure that there is room for one more item. A full vector grows by a sixteenth, because doubling would waste
/// half of a large table.
fn reserve_sixteenth<T>(items: &mut Vec<T>) {
    if items.len() == items.capacity() {
        items.reserve_exact(items.len() / 16 + 4);
    }
}
