//! The replicas of all owners, within a memory limit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::{Address as _, Instant, Node};
use siphasher::sip::SipHasher13;

use super::fetch::Patch;
use super::lag::Lags;
use super::log::{Entries, Log};
use super::wire::{BITS_MAX, Head, Rank};

/// Memory that a replica takes beside its entries, bytes.
const REPLICA_OVERHEAD: usize = 1024;

/// Time for which state is kept that arrived before the news of its owner.
const STRANGER_LIFETIME: Duration = Duration::from_secs(10);

type Members = Node<SocketAddr>;

#[derive(Debug)]
struct Replica {
    head: Head,
    /// `None` if there was no room. The head stays, so that no older state is accepted.
    log: Option<Log>,
    stored: Instant,
}

/// The states of other members. Those of dead ones are hidden but kept, so that a return costs only the difference.
#[derive(Debug)]
pub(super) struct Store {
    replicas: BTreeMap<SocketAddr, Replica>,
    used: usize,
    limit: usize,
    /// The states of members that are dead or have left stay readable. They are in no digest.
    keeps_departed: bool,
    lags: Lags,
    /// Owners of which readers may see something else than at the last reset.
    pub(super) changed: BTreeSet<SocketAddr>,
    /// States that found no room, and those that did not have their stated size.
    pub(super) refused: u64,
    pub(super) damaged: u64,
}

impl Store {
    pub(super) fn new(limit: usize, keeps_departed: bool) -> Self {
        let (replicas, lags, changed) = Default::default();
        Self { replicas, used: 0, limit, keeps_departed, lags, changed, refused: 0, damaged: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    #[cfg(test)]
    pub(super) fn used(&self) -> usize {
        self.replicas.values().filter_map(|replica| replica.log.as_ref()).map(|log| REPLICA_OVERHEAD + log.size()).sum()
    }

    pub(super) fn get(&self, owner: SocketAddr) -> Option<(Head, &Log)> {
        let replica = self.replicas.get(&owner)?;
        Some((replica.head, replica.log.as_ref()?))
    }

    /// Returns the owners of all states, visible or not.
    pub(super) fn owners(&self) -> impl Iterator<Item = SocketAddr> {
        self.replicas.keys().copied()
    }

    /// Returns a state that readers see. One that found no room has no entries.
    pub(super) fn readable(&self, node: &Members, owner: SocketAddr) -> Option<(Head, Option<&Arc<Entries>>)> {
        let replica = self.replicas.get(&owner).filter(|it| is_visible(node, &it.head, self.keeps_departed))?;
        Some((replica.head, replica.log.as_ref().map(Log::entries)))
    }

    /// Returns true for the state that readers would see, if only an older one is known.
    pub(super) fn lacks(&self, node: &Members, head: &Head) -> bool {
        is_visible(node, head, self.keeps_departed)
            && self.replicas.get(&head.owner).is_none_or(|it| it.head.rank() < head.rank())
    }

    /// Returns the members that are dead or have left, each with the rank of its state here, if that is kept.
    pub(super) fn departed(&self, node: &Members) -> Vec<(SocketAddr, Rank)> {
        let members = self.keeps_departed.then(|| node.members()).into_iter().flatten();
        let rank = |owner| self.replicas.get(&owner).map(|replica| replica.head.rank()).unwrap_or_default();
        members.filter(|member| !member.state.is_live()).map(|member| (member.addr, rank(member.addr))).collect()
    }

    /// Returns the owners of which a newer state is known, and the time since which it is.
    pub(super) fn lags(&self, node: &Members) -> impl Iterator<Item = (SocketAddr, Instant)> {
        self.lags
            .oldest()
            .filter(move |(head, _)| is_visible(node, head, false))
            .map(|(head, since)| (head.owner, since))
    }

    /// Returns the states of the live members. Those that found no room have no entries.
    pub(super) fn visible(&self, node: &Members) -> impl Iterator<Item = (Head, Option<&Arc<Entries>>)> {
        let visible = self.replicas.values().filter(move |replica| is_visible(node, &replica.head, false));
        visible.map(|replica| (replica.head, replica.log.as_ref().map(Log::entries)))
    }

    /// Returns the heads for digests. A state without room causes no exchanges. Once it fits, its head is one that no
    /// holder has, so that they go on until it is fetched or its owner outbids it.
    pub(super) fn for_digests(&self, node: &Members) -> impl Iterator<Item = Head> {
        self.visible(node).map(|(head, entries)| match entries {
            None if self.fits(&head) => Head { version: !head.version, ..head },
            _ => head,
        })
    }

    /// Returns the version from which on a state is to be fetched, or `None` if it is old or finds no room.
    pub(super) fn admit(&mut self, now: Instant, node: &Members, head: Head) -> Option<u64> {
        if !is_current(node, &head) {
            return None;
        }
        // At the same rank, only a state that found no room is wanted.
        let is_known = |known: &Replica| (known.head.rank(), known.log.is_some()) > (head.rank(), false);
        if self.replicas.get(&head.owner).is_some_and(is_known) {
            return None;
        }
        if !self.fits(&head) {
            self.evict_hidden(node);
        }
        if !self.fits(&head) {
            let old = self.remove(head.owner);
            self.refused += u64::from(old.is_none_or(|old| old.head != head));
            if node.member(&head.owner).is_some() {
                self.insert(Replica { head, log: None, stored: now });
            }
            return None;
        }
        if node.member(&head.owner).is_some() {
            self.lags.on_lacking(now, head);
        }
        Some(self.get(head.owner).filter(|(known, _)| known.epoch == head.epoch).map_or(0, |(known, _)| known.version))
    }

    /// Applies a patch. Returns false if it no longer matches the replica, or finds no room.
    pub(super) fn apply(&mut self, now: Instant, node: &Members, Patch { head, base, mut log }: Patch) -> bool {
        if self.admit(now, node, head).is_none_or(|version| base != 0 && base != version) {
            return false;
        }
        if let Some(mut old) = self.remove(head.owner).and_then(|old| old.log).filter(|_| base != 0) {
            for (key, entry) in log.into_entries() {
                old.put(key, entry);
            }
            log = old;
        }
        let is_whole = log.size() == head.size as usize;
        if is_whole {
            self.insert(Replica { head, log: Some(log), stored: now });
        } else {
            self.damaged += 1;
        }
        is_whole
    }

    pub(super) fn forget(&mut self, owner: SocketAddr) {
        self.remove(owner);
    }

    /// Drops the states of former lives and of strangers, and those of dead members if live ones lack room.
    pub(super) fn sweep(&mut self, now: Instant, node: &Members) {
        let is_obsolete = |replica: &&Replica| match node.member(&replica.head.owner) {
            Some(_) => !is_current(node, &replica.head),
            None => now.since(replica.stored) > STRANGER_LIFETIME,
        };
        let obsolete: Vec<_> = self.replicas.values().filter(is_obsolete).map(|replica| replica.head.owner).collect();
        obsolete.into_iter().for_each(|owner| self.forget(owner));
        self.lags.retain(|head| is_visible(node, head, false));
        if self.visible(node).any(|(_, entries)| entries.is_none()) {
            self.evict_hidden(node);
        }
    }

    fn fits(&self, head: &Head) -> bool {
        let replaced = self.get(head.owner).map_or(0, |(known, _)| cost(&known));
        (self.used - replaced).saturating_add(cost(head)) <= self.limit
    }

    fn evict_hidden(&mut self, node: &Members) {
        self.replicas.retain(|owner, replica| {
            if !is_visible(node, &replica.head, self.keeps_departed) && replica.log.take().is_some() {
                self.used -= cost(&replica.head);
            }
            node.member(owner).is_some()
        });
    }

    fn insert(&mut self, replica: Replica) {
        self.used += replica.log.as_ref().map_or(0, |_| cost(&replica.head));
        self.lags.on_held(replica.head);
        self.changed.insert(replica.head.owner);
        self.replicas.insert(replica.head.owner, replica);
    }

    fn remove(&mut self, owner: SocketAddr) -> Option<Replica> {
        let replica = self.replicas.remove(&owner)?;
        self.used -= replica.log.as_ref().map_or(0, |_| cost(&replica.head));
        self.changed.insert(owner);
        Some(replica)
    }
}

const fn cost(head: &Head) -> usize {
    REPLICA_OVERHEAD.saturating_add(head.size as usize)
}

/// Returns false for the state of a life that is known to be over.
pub(super) fn is_current(node: &Members, head: &Head) -> bool {
    node.member(&head.owner).is_none_or(|owner| head.epoch.life >= owner.life())
}

fn is_visible(node: &Members, head: &Head, if_departed: bool) -> bool {
    let owner = node.member(&head.owner);
    owner.is_some_and(|owner| (if_departed || owner.state.is_live()) && head.epoch.life >= owner.life())
}

/// Returns the bucket of an owner among 2^`bits`, and the fingerprint of its head.
pub(super) fn fingerprint(head: &Head, bits: u8) -> (usize, u64) {
    let (mut hasher, mut address) = (SipHasher13::new(), [0; SocketAddr::ENCODED_MAX]);
    let len = head.owner.encode(&mut address).unwrap_or(0);
    hasher.write(&address[..len]);
    let bucket = (hasher.finish() >> (64 - BITS_MAX)) as usize >> (BITS_MAX - bits);
    hasher.write(&head.epoch.number.to_be_bytes());
    hasher.write(&head.version.to_be_bytes());
    (bucket, hasher.finish())
}
