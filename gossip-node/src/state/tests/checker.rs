//! Checks the consistency of replicated state while a simulated `World` runs. A reader may see only states that the
//! owner has really had, and never a state that is older than one it saw before.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use gossip_core::Node;

use super::world::host_of;
use crate::state::log::StateLogEntries;
use crate::state::own::StateUpdates;
use crate::state::replicator::Replicator;
use crate::state::wire::StateHead;

/// The keys and values of one state.
pub(super) type StateContents = BTreeMap<String, Bytes>;

/// The true history of one host's state, across its restarts.
#[derive(Default)]
struct OwnerHistory {
    /// All states so far, each with the number of the process that had it.
    history: Vec<(usize, StateContents)>,
    /// The highest life of the former processes.
    former_life_max: Option<u32>,
    /// The life of the running process.
    life: u32,
    /// True if a process had members while its life was not above that of a former process. The members then could not
    /// tell which process is the later one.
    is_ambiguous: bool,
}

pub(super) struct ConsistencyChecker {
    /// Disables the checks, for tests in which members send forged messages.
    pub(super) is_off: bool,
    owners: Vec<OwnerHistory>,
    /// For each pair of reader and owner, the head of the state that the reader saw last, and its index in the owner's
    /// history.
    seen: BTreeMap<(usize, usize), (StateHead, usize)>,
}

impl ConsistencyChecker {
    pub(super) fn new(size: usize) -> Self {
        Self {
            is_off: false,
            owners: (0..size).map(|_| OwnerHistory::default()).collect(),
            seen: BTreeMap::new(),
        }
    }

    /// Returns the keys and values among these entries, without deleted keys.
    pub(super) fn contents(entries: &StateLogEntries) -> StateContents {
        entries
            .iter()
            .filter_map(|(key, entry)| Some((key.to_string(), entry.value.clone()?)))
            .collect()
    }

    /// Returns the owner's current state.
    pub(super) fn current_state(&self, owner: usize) -> &StateContents {
        &self.owners[owner].history.last().unwrap().1
    }

    /// Records that a host has started a new process, which has an empty state and has seen nothing.
    pub(super) fn on_start(&mut self, host: usize) {
        let OwnerHistory { history, former_life_max, life, .. } = &mut self.owners[host];
        if !history.is_empty() {
            *former_life_max = (*former_life_max).max(Some(*life));
        }
        *life = 0;

        let new_process = history.last().map_or(0, |(process, _)| process + 1);
        history.push((new_process, StateContents::new()));
        self.seen.retain(|&(reader, _), _| reader != host);
    }

    pub(super) fn on_update(&mut self, host: usize, changes: &StateUpdates) {
        let history = &mut self.owners[host].history;
        let (process, mut contents) = history.last().unwrap().clone();
        for (key, value) in changes.clone() {
            match value {
                Some(value) => contents.insert(key, value),
                None => contents.remove(&key),
            };
        }
        history.push((process, contents));
    }

    /// Records that a reader has forgotten an owner, so that it may see any of the owner's states next.
    pub(super) fn on_forgotten(&mut self, reader: usize, owner: usize) {
        self.seen.remove(&(reader, owner));
    }

    /// Records the current life of a node, and whether it makes the order of the host's processes ambiguous.
    pub(super) fn record_life(&mut self, node: &Node<SocketAddr>) {
        let owner = &mut self.owners[host_of(node.local())];
        owner.life = node.member(&node.local()).unwrap().life();
        owner.is_ambiguous |= node.live_members() > 1 && Some(owner.life) <= owner.former_life_max;
    }

    /// Checks each state that has changed at a reader against its owner's history.
    pub(super) fn on_change(&mut self, reader: usize, node: &Node<SocketAddr>, replicator: &Replicator) {
        for (head, entries) in replicator.live_states(node).filter(|_| !self.is_off) {
            let owner = host_of(head.owner);
            let before = self.seen.get(&(reader, owner)).copied();
            let Some(entries) = entries.filter(|_| before.is_none_or(|(known, _)| known != head)) else {
                continue;
            };

            let OwnerHistory { history, is_ambiguous, .. } = &self.owners[owner];
            let contents = Self::contents(entries);
            // The search begins at the state that the reader saw last. Earlier states count only if they are of a
            // former process, and the order of the processes is ambiguous.
            let first = before.map_or(0, |(_, index)| index);
            let has_contents = |&index: &usize| history[index].1 == contents;
            let of_former_process = (0..first).filter(|&index| *is_ambiguous && history[index].0 < history[first].0);
            let Some(index) = (first..history.len()).chain(of_former_process).find(has_contents) else {
                let fault = if (0..first).any(|index| has_contents(&index)) {
                    "an older state"
                } else {
                    "a mixture"
                };
                panic!("{reader} sees {fault} of {owner}: {head:?} after {before:?}");
            };

            self.seen.insert((reader, owner), (head, index));
        }
    }
}
