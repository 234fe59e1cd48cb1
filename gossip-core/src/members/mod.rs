//! A node's view of the cluster: the member table, and the structures that are kept in step with it (probe order,
//! successors on the rings, change log and name index).

pub(crate) mod changes;
mod cycle;
pub mod names;
mod ring;
mod table;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use foldhash::fast::FixedState;

use crate::base::permutation::Permutation;
use crate::base::rng::Rng;
use crate::model::address::Address;
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, Metadata};
use crate::reconcile::digest::Digests;
use crate::reconcile::sketch::Item;
use changes::ChangeLog;
use cycle::ProbeCycle;
use names::{NameIndex, split_name};
pub(crate) use ring::RING_COUNT;
use ring::SuccessorCache;
pub(crate) use table::{MemberRow, Slot, SlotTable};

/// A table of members with which several nodes in one process can start: see
/// [`Node::with_members`](crate::Node::with_members).
///
/// Clones share one table. A node copies the table before it changes anything in it.
#[derive(Debug, Clone)]
pub struct MemberTable<A: Address>(Arc<SlotTable<A>>);

impl<A: Address> MemberTable<A> {
    /// Creates a table in which the given members are alive. Each is a tuple of address, incarnation and metadata. If
    /// an address occurs twice, the first occurrence counts.
    #[must_use]
    pub fn new<'m>(members: impl IntoIterator<Item = (A, u32, &'m [u8])>) -> Self {
        let mut table = SlotTable::new(FixedState::default());
        for (addr, incarnation, metadata) in members {
            let addr = addr.canonical();
            if table.find(&addr).is_none() {
                table.insert(addr, alive_claim(incarnation), initial_metadata(metadata));
            }
        }

        Self(Arc::new(table))
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if the table has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Returns the claim that a member is alive, with the incarnation capped at `INCARNATION_MAX`.
fn alive_claim(incarnation: u32) -> Claim {
    Claim {
        incarnation: incarnation.min(INCARNATION_MAX),
        state: MemberState::Alive,
    }
}

/// Returns a member's initial metadata, with version 1, or `None` if they are empty.
fn initial_metadata(bytes: &[u8]) -> Option<Metadata<'_>> {
    (!bytes.is_empty()).then_some(Metadata { version: 1, bytes })
}

/// The members as one node knows them.
#[derive(Debug, Clone)]
pub(crate) struct Members<A: Address> {
    /// The member table. It may be shared with other nodes until this node changes it (copy on write).
    table: Arc<SlotTable<A>>,
    /// Slot of this node.
    me: Slot,
    /// The slot of the last sender, cached because it is likely the next receiver. Another member may have taken the
    /// slot since.
    last_sender: Slot,
    /// The order in which members are probed.
    probe_cycle: ProbeCycle,
    /// The cached results of `successor_on`.
    ring: SuccessorCache,
    changes: ChangeLog<A>,
    /// The index of member names, if the configuration asks for one.
    names: Option<NameIndex>,
    /// Members that count as having left because an application removed them while they were dead.
    removed: BTreeSet<Slot>,
    hash_seed: u64,
}

impl<A: Address> Members<A> {
    /// Creates the view of a node that knows only itself, or the members in `shared`.
    pub(crate) fn new(
        local: A,
        incarnation: u32,
        metadata: &[u8],
        hash_seed: u64,
        shared: Option<&MemberTable<A>>,
    ) -> Self {
        let table = shared.map_or_else(
            || Arc::new(SlotTable::new(FixedState::with_seed(hash_seed))),
            |table| table.0.clone(),
        );
        let own_slot = table.find(&local);
        let mut members = Self {
            table,
            me: own_slot.unwrap_or(0),
            last_sender: 0,
            probe_cycle: ProbeCycle::NEW,
            ring: SuccessorCache::default(),
            changes: ChangeLog::new(0),
            names: None,
            removed: BTreeSet::new(),
            hash_seed,
        };

        match own_slot {
            None => members.me = members.insert(local, alive_claim(incarnation), initial_metadata(metadata)),
            Some(me) => {
                // The node's own row is replaced only if it differs, because any change copies the shared table.
                let known = members.metadata(me);
                if members.row(me).claim() != alive_claim(incarnation)
                    || known != initial_metadata(metadata).unwrap_or_default()
                {
                    members.remove(me);
                    members.me = members.insert(local, alive_claim(incarnation), initial_metadata(metadata));
                }
            }
        }

        members
    }

    /// Returns the slot of this node.
    pub(crate) fn me(&self) -> Slot {
        self.me
    }

    /// Returns the address of this node.
    pub(crate) fn local(&self) -> A {
        self.row(self.me).addr
    }

    /// Returns the number of members in any state, this node included.
    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    /// Returns the number of live members, this node included if it has not left.
    pub(crate) fn live_count(&self) -> u32 {
        self.table.live_count()
    }

    /// Returns the number of *peers*: the live members other than this node.
    pub(crate) fn peer_count(&self) -> u32 {
        self.live_count() - u32::from(self.row(self.me).state.is_live())
    }

    /// Returns the digests of the live members.
    pub(crate) fn digests(&self) -> &Digests {
        self.table.digests()
    }

    pub(crate) fn changes(&self) -> &ChangeLog<A> {
        &self.changes
    }

    pub(crate) fn changes_mut(&mut self) -> &mut ChangeLog<A> {
        &mut self.changes
    }

    pub(crate) fn find(&self, addr: &A) -> Option<Slot> {
        self.table.find(addr)
    }

    /// Like [`find`](Self::find), for the sender of a datagram. Caches the slot for `find_receiver`.
    #[inline(always)]
    pub(crate) fn find_sender(&mut self, addr: &A) -> Option<Slot> {
        self.last_sender = self.table.find(addr)?;
        Some(self.last_sender)
    }

    /// Like [`find`](Self::find), but faster if the address is that of the last sender, as it is for a response.
    #[inline(always)]
    pub(crate) fn find_receiver(&self, addr: &A) -> Option<Slot> {
        if self.get(self.last_sender).is_some_and(|row| row.addr == *addr) {
            Some(self.last_sender)
        } else {
            self.find(addr)
        }
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<&MemberRow<A>> {
        self.table.get(slot)
    }

    /// Returns the row of a slot. Panics if the slot has no member.
    #[inline]
    pub(crate) fn row(&self, slot: Slot) -> &MemberRow<A> {
        self.table.get(slot).expect("a slot with a member")
    }

    pub(crate) fn metadata(&self, slot: Slot) -> Metadata<'_> {
        self.table.metadata(slot)
    }

    /// Returns the slots of all members. The cost grows with the number of members.
    pub(crate) fn slots(&self) -> impl Iterator<Item = Slot> + '_ {
        self.table.slots_from(0)
    }

    /// Returns the slots of the members from `start` on.
    pub(crate) fn slots_from(&self, start: Slot) -> impl Iterator<Item = Slot> + '_ {
        self.table.slots_from(start)
    }

    /// Returns the live members, each with the item that represents it in anti-entropy. The cost grows with the number
    /// of members.
    pub(crate) fn items(&self) -> impl Iterator<Item = (Slot, Item)> + '_ {
        self.slots().filter_map(|slot| Some((slot, self.table.item(slot)?)))
    }

    /// Adds a member that is not in the table, and returns its slot.
    pub(crate) fn insert(&mut self, addr: A, claim: Claim, metadata: Option<Metadata<'_>>) -> Slot {
        let slot = Arc::make_mut(&mut self.table).insert(addr, claim, metadata);

        if let Some(names) = &mut self.names {
            names.replace(slot, &[], metadata.unwrap_or_default().bytes);
        }
        self.ring.update(&self.table, self.me, slot);
        self.changes.record(addr);

        slot
    }

    /// Replaces the claim about a member. If `metadata` is `None`, the member keeps its metadata.
    pub(crate) fn set(&mut self, slot: Slot, claim: Claim, metadata: Option<Metadata<'_>>) {
        let has_new_state = self.row(slot).state != claim.state;
        let table = Arc::make_mut(&mut self.table);

        if let (Some(names), Some(metadata)) = (&mut self.names, metadata) {
            names.replace(slot, table.metadata(slot).bytes, metadata.bytes);
        }

        table.set(slot, claim, metadata);
        if has_new_state {
            self.ring.update(table, self.me, slot);
        }

        if !self.removed.is_empty() {
            self.removed.remove(&slot);
        }
        self.changes.record(self.row(slot).addr);
    }

    /// Records that a member counts as having left because an application removed it.
    pub(crate) fn set_removed(&mut self, slot: Slot) {
        self.removed.insert(slot);
    }

    pub(crate) fn is_removed(&self, slot: Slot) -> bool {
        self.removed.contains(&slot)
    }

    /// Sets the number of probes that a member has answered. Does nothing if the table is shared with other nodes, to
    /// avoid copying it.
    pub(crate) fn set_probes_answered(&mut self, slot: Slot, answers: u8) {
        if let Some(row) = Arc::get_mut(&mut self.table).and_then(|table| table.get_mut(slot)) {
            row.probes_answered = answers;
        }
    }

    /// Forgets a member.
    pub(crate) fn remove(&mut self, slot: Slot) {
        let addr = self.row(slot).addr;
        let table = Arc::make_mut(&mut self.table);

        if let Some(names) = &mut self.names {
            names.replace(slot, table.metadata(slot).bytes, &[]);
        }

        table.remove(slot);
        self.ring.update(table, self.me, slot);
        self.removed.remove(&slot);
        self.changes.record(addr);
    }

    /// Builds the name index and maintains it from now on, or drops it if `wanted` is false. The cost grows with the
    /// number of members.
    pub(crate) fn set_name_index(&mut self, wanted: bool) {
        self.names = wanted.then(|| {
            let mut names = NameIndex::new(FixedState::with_seed(self.hash_seed));
            for slot in self.slots() {
                names.replace(slot, &[], self.metadata(slot).bytes);
            }
            names
        });
    }

    /// Returns the members that have this name, in any state. Without a name index, the result is empty.
    pub(crate) fn named<'n>(&'n self, name: &'n str) -> impl Iterator<Item = Slot> + 'n {
        let candidates = self.names.iter().flat_map(move |names| names.candidates(name));
        candidates.filter(move |&slot| split_name(self.metadata(slot).bytes).is_some_and(|(found, _)| found == name))
    }

    /// Returns true for a slot with a live member other than this node.
    fn is_peer(&self, slot: Slot) -> bool {
        slot != self.me && self.get(slot).is_some_and(|row| row.state.is_live())
    }

    /// Fills `chosen` with up to `count` distinct random live members other than this node and `except`.
    pub(crate) fn random_peers(&self, count: usize, except: Option<Slot>, rng: &mut Rng, chosen: &mut Vec<Slot>) {
        chosen.clear();

        let is_candidate = |slot: Slot| Some(slot) != except && self.is_peer(slot);
        let candidates = self.peer_count() - u32::from(except.is_some_and(|slot| self.is_peer(slot)));
        let wanted = count.min(candidates as usize);

        if 2 * wanted >= candidates as usize {
            // If at least half of the candidates are wanted, repeated drawing would hit many duplicates. So all
            // candidates are collected and partially shuffled.
            chosen.extend(self.slots().filter(|&slot| is_candidate(slot)));
            for i in 0..wanted {
                let j = i + rng.below((chosen.len() - i) as u32) as usize;
                chosen.swap(i, j);
            }
            chosen.truncate(wanted);
        }

        while chosen.len() < wanted {
            let slot = rng.below(self.table.row_count());
            if is_candidate(slot) && !chosen.contains(&slot) {
                chosen.push(slot);
            }
        }
    }

    /// Returns this node's successor on the ring: the alive member with the next higher address, or else the alive
    /// member with the lowest address.
    pub(crate) fn successor(&mut self) -> Option<Slot> {
        self.successor_on(0)
    }

    /// Returns this node's successor on one of the `RING_COUNT` rings. Ring 0 is that of `successor`.
    pub(crate) fn successor_on(&mut self, ring: usize) -> Option<Slot> {
        self.ring.successor(&self.table, self.me, ring)
    }

    /// Returns the live members other than this node in an order that depends on `random`.
    pub(crate) fn shuffled_peers(&self, random: u64) -> impl Iterator<Item = Slot> + '_ {
        let order = Permutation::new(self.table.row_count(), &mut Rng::new(random));
        (0..order.len())
            .map(move |position| order.at(position))
            .filter(|&slot| self.is_peer(slot))
    }

    /// Returns the next member to probe: round-robin in a random order (SWIM §4.3).
    pub(crate) fn next_probe(&mut self, rng: &mut Rng) -> Option<Slot> {
        if self.peer_count() == 0 {
            return None;
        }

        loop {
            let slot = self.probe_cycle.next_slot(self.table.row_count(), rng);
            if self.is_peer(slot) {
                return Some(slot);
            }
        }
    }

    /// Checks the invariants of the table, the removed members and the name index.
    ///
    /// # Panics
    /// Panics if an invariant does not hold.
    #[cfg(any(test, fuzzing, feature = "check"))]
    pub(crate) fn check(&self) {
        self.table.check();

        let has_left = |&slot: &Slot| self.get(slot).is_some_and(|row| row.state == MemberState::Left);
        assert!(self.removed.iter().all(has_left), "a removed member has left");

        for slot in self.slots() {
            let name = split_name(self.metadata(slot).bytes).map(|(name, _)| name);
            let found = name.is_none_or(|name| self.names.is_none() || self.named(name).any(|named| named == slot));
            assert!(found, "{:?} is found by its name", self.row(slot));
        }
    }
}
