//! Tells the slot of a key, and the member at which a slot belongs, by rendezvous hashing.

use std::cmp::Reverse;
use std::net::SocketAddr;

use gossip_core::rendezvous::{KeyHash, MemberHash};
use siphasher::sip::SipHasher24;

use super::wire::Slot;

/// The number of slots of a set. All members must agree on it, so it is part of the wire format.
pub(super) const SLOT_COUNT: Slot = 4096;

/// The number of other hosts at which a caller looks for a slot that its owner lacks.
const FORMER_OWNERS_MAX: usize = 2;

pub(super) fn slot_of(key: &str, slot_count: Slot) -> Slot {
    let hash = SipHasher24::new_with_key(b"hearsay-slothash").hash(key.as_bytes());
    (hash % u64::from(slot_count)) as Slot
}

fn slot_hash(slot: Slot) -> KeyHash {
    KeyHash::new(&slot.to_be_bytes())
}

/// A member that may hold slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Host {
    pub(super) address: SocketAddr,
    pub(super) name: String,
    /// False if it is giving its slots away.
    pub(super) is_owner: bool,
    hash: MemberHash,
}

impl Host {
    pub(super) fn new(address: SocketAddr, name: &str, is_owner: bool) -> Self {
        Self {
            address,
            name: name.to_owned(),
            is_owner,
            hash: MemberHash::new(name),
        }
    }

    /// The address decides between two members with the same name.
    fn rank(&self, slot: KeyHash) -> (u64, SocketAddr) {
        (slot.weight(self.hash), self.address)
    }
}

/// Returns the hosts at which a caller tries a slot, in order. The owner comes first. While the slot is on its way to
/// it, the former owner still serves it, and that is the best of the other hosts.
pub(super) fn route(hosts: &[Host], slot: Slot) -> impl Iterator<Item = &Host> {
    let slot = slot_hash(slot);
    let owner = hosts
        .iter()
        .filter(|host| host.is_owner)
        .max_by_key(|host| host.rank(slot));

    let others = std::iter::once_with(move || {
        let mut others: Vec<&Host> = hosts.iter().filter(|&host| Some(host) != owner).collect();
        others.sort_by_key(|host| Reverse(host.rank(slot)));
        // Without an owner no slot moves, so it can be anywhere.
        others.truncate(owner.map_or(usize::MAX, |_| FORMER_OWNERS_MAX));
        others
    });
    owner.into_iter().chain(others.flatten())
}

/// The owner of each slot.
#[derive(Debug)]
pub(super) struct Placement {
    /// The owners, sorted by address.
    owners: Vec<Host>,
    /// The hash of each slot, and the index of its owner.
    slots: Vec<(KeyHash, Option<usize>)>,
}

impl Placement {
    pub(super) fn new(slot_count: Slot) -> Self {
        Self {
            owners: Vec::new(),
            slots: (0..slot_count).map(|slot| (slot_hash(slot), None)).collect(),
        }
    }

    pub(super) fn owner(&self, slot: Slot) -> Option<SocketAddr> {
        self.slots[usize::from(slot)].1.map(|index| self.owners[index].address)
    }

    /// Takes the present hosts. A slot whose owner stays is compared only with the new owners.
    pub(super) fn update(&mut self, hosts: &[Host]) {
        let owners: Vec<Host> = hosts.iter().filter(|host| host.is_owner).cloned().collect();
        if owners == self.owners {
            return;
        }

        let new_index = |former: &Host| owners.iter().position(|owner| owner == former);
        let new_indices: Vec<Option<usize>> = self.owners.iter().map(new_index).collect();
        let all: Vec<usize> = (0..owners.len()).collect();
        let added: Vec<usize> = (0..owners.len())
            .filter(|&index| !new_indices.contains(&Some(index)))
            .collect();

        for (hash, owner) in &mut self.slots {
            let kept = owner.and_then(|former| new_indices[former]);
            let rivals = if kept.is_some() { &added } else { &all };
            *owner = rivals
                .iter()
                .copied()
                .chain(kept)
                .max_by_key(|&index| owners[index].rank(*hash));
        }
        self.owners = owners;
    }
}
