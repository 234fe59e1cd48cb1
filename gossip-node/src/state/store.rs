//! Stores this agent's replicas of the other members' states, within a memory limit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::{Address as _, Instant, Node};
use siphasher::sip::SipHasher13;

use super::fetch::StatePatch;
use super::lag::LagTracker;
use super::log::{StateLog, StateLogEntries};
use super::wire::{BUCKET_BITS_MAX, StateHead, StateRank};

/// The estimated memory that a replica takes beside its entries, in bytes.
const REPLICA_OVERHEAD: usize = 1024;

/// The time for which a state is kept while its owner is not in the member table. State can arrive before the news that
/// its owner has joined.
const UNKNOWN_OWNER_LIFETIME: Duration = Duration::from_secs(10);

type CoreNode = Node<SocketAddr>;

#[derive(Debug)]
struct Replica {
    head: StateHead,
    /// The entries, or `None` if they did not fit into memory. The head stays, so that no older state is accepted.
    log: Option<StateLog>,
    stored_at: Instant,
}

/// The states of other members. The state of a dead member is hidden but kept, so that only the difference has to be
/// fetched if the member returns.
#[derive(Debug)]
pub(super) struct ReplicaStore {
    replicas: BTreeMap<SocketAddr, Replica>,
    /// The memory that the replicas take, in bytes.
    memory_used: usize,
    memory_max: usize,
    /// True if the states of members that are dead or have left stay readable. They are still left out of digests.
    keeps_departed: bool,
    lags: LagTracker,
    /// The owners whose state may look different to readers since this set was last taken.
    pub(super) changed: BTreeSet<SocketAddr>,
    /// The number of states that did not fit into memory.
    pub(super) refused_states: u64,
    /// The number of fetched states that did not have the size that their head announced.
    pub(super) damaged_states: u64,
}

impl ReplicaStore {
    pub(super) fn new(limit: usize, keeps_departed: bool) -> Self {
        Self {
            replicas: BTreeMap::new(),
            memory_used: 0,
            memory_max: limit,
            keeps_departed,
            lags: LagTracker::default(),
            changed: BTreeSet::new(),
            refused_states: 0,
            damaged_states: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    #[cfg(test)]
    pub(super) fn measure_memory(&self) -> usize {
        self.replicas
            .values()
            .filter_map(|replica| replica.log.as_ref())
            .map(|log| REPLICA_OVERHEAD + log.size())
            .sum()
    }

    pub(super) fn get(&self, owner: SocketAddr) -> Option<(StateHead, &StateLog)> {
        let replica = self.replicas.get(&owner)?;
        Some((replica.head, replica.log.as_ref()?))
    }

    /// Returns the owners of all states, visible or not.
    pub(super) fn owners(&self) -> impl Iterator<Item = SocketAddr> {
        self.replicas.keys().copied()
    }

    /// Returns an owner's state if readers may see it. A state that did not fit into memory has no entries.
    pub(super) fn readable_state(
        &self,
        node: &CoreNode,
        owner: SocketAddr,
    ) -> Option<(StateHead, Option<&Arc<StateLogEntries>>)> {
        let replica = self
            .replicas
            .get(&owner)
            .filter(|replica| is_visible(node, &replica.head, self.keeps_departed))?;
        Some((replica.head, replica.log.as_ref().map(StateLog::entries)))
    }

    /// Returns true if readers would see the state `head`, but only an older state or none is known.
    pub(super) fn lacks(&self, node: &CoreNode, head: &StateHead) -> bool {
        is_visible(node, head, self.keeps_departed)
            && self
                .replicas
                .get(&head.owner)
                .is_none_or(|replica| replica.head.rank() < head.rank())
    }

    /// Returns the members that are dead or have left, each with the rank of its stored state. The list is empty unless
    /// the states of such members are kept.
    pub(super) fn departed_ranks(&self, node: &CoreNode) -> Vec<(SocketAddr, StateRank)> {
        let members = self.keeps_departed.then(|| node.members()).into_iter().flatten();
        let rank = |owner| self.replicas.get(&owner).map_or_default(|replica| replica.head.rank());
        members
            .filter(|member| !member.state.is_live())
            .map(|member| (member.addr, rank(member.addr)))
            .collect()
    }

    /// Returns the live owners whose newest known state has not arrived, each with the time at which the lag began.
    pub(super) fn lags(&self, node: &CoreNode) -> impl Iterator<Item = (SocketAddr, Instant)> {
        self.lags
            .oldest()
            .filter(move |(head, _)| is_visible(node, head, false))
            .map(|(head, since)| (head.owner, since))
    }

    /// Returns the states of the live members. A state that did not fit into memory has no entries.
    pub(super) fn live_states(
        &self,
        node: &CoreNode,
    ) -> impl Iterator<Item = (StateHead, Option<&Arc<StateLogEntries>>)> {
        let visible = self
            .replicas
            .values()
            .filter(move |replica| is_visible(node, &replica.head, false));
        visible.map(|replica| (replica.head, replica.log.as_ref().map(StateLog::entries)))
    }

    /// Returns the heads that go into digests. A state that does not fit into memory counts as held, so it causes no
    /// exchanges. Once it fits, it gets a head that no member has, so that exchanges go on until the state is fetched
    /// or its owner replaces it.
    pub(super) fn digest_heads(&self, node: &CoreNode) -> impl Iterator<Item = StateHead> {
        self.live_states(node).map(|(head, entries)| match entries {
            None if self.fits(&head) => StateHead { version: !head.version, ..head },
            _ => head,
        })
    }

    /// Decides whether to fetch the state `head`. Returns the version after which to fetch it, or `None` if it is not
    /// new or does not fit into memory. A state that does not fit displaces its owner's older replica.
    pub(super) fn admit(&mut self, now: Instant, node: &CoreNode, head: StateHead) -> Option<u64> {
        if !is_of_current_life(node, &head) {
            return None;
        }

        // A state of the same rank as the stored one is wanted only if the stored one has no entries.
        let is_known = |known: &Replica| {
            known.head.rank() > head.rank() || (known.head.rank() == head.rank() && known.log.is_some())
        };
        if self.replicas.get(&head.owner).is_some_and(is_known) {
            return None;
        }

        if !self.fits(&head) {
            self.evict_hidden(node);
        }
        if !self.fits(&head) {
            let old = self.remove(head.owner);
            self.refused_states += u64::from(old.is_none_or(|old| old.head != head));
            if node.member(&head.owner).is_some() {
                self.insert(Replica { head, log: None, stored_at: now });
            }
            return None;
        }

        if node.member(&head.owner).is_some() {
            self.lags.on_lacking(now, head);
        }
        let same_epoch = self.get(head.owner).filter(|(known, _)| known.epoch == head.epoch);
        Some(same_epoch.map_or(0, |(known, _)| known.version))
    }

    /// Applies the result of a transfer. Returns false if it no longer matches the replica, does not fit into memory,
    /// or yields a state of the wrong size.
    pub(super) fn apply(
        &mut self,
        now: Instant,
        node: &CoreNode,
        StatePatch { head, base_version, mut log }: StatePatch,
    ) -> bool {
        let Some(held_version) = self.admit(now, node, head) else {
            return false;
        };
        if base_version != 0 && base_version != held_version {
            return false;
        }

        if let Some(mut old) = self
            .remove(head.owner)
            .and_then(|old| old.log)
            .filter(|_| base_version != 0)
        {
            for (key, entry) in log.into_entries() {
                old.put(key, entry);
            }
            log = old;
        }

        let has_announced_size = log.size() == head.size as usize;
        if has_announced_size {
            self.insert(Replica { head, log: Some(log), stored_at: now });
        } else {
            self.damaged_states += 1;
        }
        has_announced_size
    }

    pub(super) fn forget(&mut self, owner: SocketAddr) {
        self.remove(owner);
    }

    /// Drops the states of former lives and of owners that have stayed unknown. If a live member's state lacks room, it
    /// also drops the hidden states of departed members.
    pub(super) fn sweep(&mut self, now: Instant, node: &CoreNode) {
        let is_obsolete = |replica: &&Replica| match node.member(&replica.head.owner) {
            Some(_) => !is_of_current_life(node, &replica.head),
            None => now.since(replica.stored_at) > UNKNOWN_OWNER_LIFETIME,
        };
        let obsolete: Vec<_> = self
            .replicas
            .values()
            .filter(is_obsolete)
            .map(|replica| replica.head.owner)
            .collect();
        for owner in obsolete {
            self.forget(owner);
        }

        self.lags.retain(|head| is_visible(node, head, false));
        if self.live_states(node).any(|(_, entries)| entries.is_none()) {
            self.evict_hidden(node);
        }
    }

    /// Returns true if the state `head` fits into memory in place of its owner's present replica.
    fn fits(&self, head: &StateHead) -> bool {
        let replaced = self.get(head.owner).map_or(0, |(known, _)| replica_memory(&known));
        (self.memory_used - replaced).saturating_add(replica_memory(head)) <= self.memory_max
    }

    /// Frees the entries of all states that readers do not see, and drops the replicas of unknown owners entirely.
    fn evict_hidden(&mut self, node: &CoreNode) {
        self.replicas.retain(|owner, replica| {
            if !is_visible(node, &replica.head, self.keeps_departed) && replica.log.take().is_some() {
                self.memory_used -= replica_memory(&replica.head);
            }
            node.member(owner).is_some()
        });
    }

    fn insert(&mut self, replica: Replica) {
        self.memory_used += replica.log.as_ref().map_or(0, |_| replica_memory(&replica.head));
        self.lags.on_held(replica.head);
        self.changed.insert(replica.head.owner);
        self.replicas.insert(replica.head.owner, replica);
    }

    fn remove(&mut self, owner: SocketAddr) -> Option<Replica> {
        let replica = self.replicas.remove(&owner)?;
        self.memory_used -= replica.log.as_ref().map_or(0, |_| replica_memory(&replica.head));
        self.changed.insert(owner);
        Some(replica)
    }
}

/// Returns the memory that a replica of this state takes, in bytes.
const fn replica_memory(head: &StateHead) -> usize {
    REPLICA_OVERHEAD.saturating_add(head.size as usize)
}

/// Returns true unless the state was written by a life that is known to be over.
pub(super) fn is_of_current_life(node: &CoreNode, head: &StateHead) -> bool {
    node.member(&head.owner)
        .is_none_or(|owner| head.epoch.life >= owner.life())
}

/// Returns true if the state's owner is a known member and its life is not over. The owner must also be live, unless
/// `includes_departed` is set.
fn is_visible(node: &CoreNode, head: &StateHead, includes_departed: bool) -> bool {
    let owner = node.member(&head.owner);
    owner.is_some_and(|owner| (includes_departed || owner.state.is_live()) && head.epoch.life >= owner.life())
}

/// Returns the number of the owner's bucket among 2^`bits` buckets, and the fingerprint of the head.
pub(super) fn bucket_and_fingerprint(head: &StateHead, bits: u8) -> (usize, u64) {
    let mut hasher = SipHasher13::new();
    let mut address = [0; SocketAddr::ENCODED_MAX];
    let len = head.owner.encode(&mut address).unwrap_or(0);
    hasher.write(&address[..len]);

    // The bucket depends only on the address, so that all versions of a state fall into the same one.
    let bucket = (hasher.finish() >> (64 - BUCKET_BITS_MAX)) as usize >> (BUCKET_BITS_MAX - bits);

    hasher.write(&head.epoch.number.to_be_bytes());
    hasher.write(&head.version.to_be_bytes());
    (bucket, hasher.finish())
}
