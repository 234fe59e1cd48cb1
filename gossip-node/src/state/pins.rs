//! Keeps (pins) the copies of states that this agent is sending to other members, which are called readers here.
//!
//! A reader gets the rest of the same copy that its transfer began with, so the transfer ends however often the owner
//! writes.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use gossip_core::Instant;

use super::log::StateLog;
use super::wire::{StateHead, StateRank};

/// The maximum number of pinned states.
const STATES_MAX: usize = 256;
/// The maximum memory for pinned states, in bytes.
const MEMORY_MAX: usize = 16 << 20;

/// A state that is kept for the readers that are fetching it.
#[derive(Debug)]
pub(super) struct PinnedState {
    pub(super) head: StateHead,
    pub(super) log: StateLog,
    /// True if the last response reached the end of the state, so that the pin is needed again only after a loss.
    pub(super) is_fully_sent: bool,
    readers: BTreeSet<SocketAddr>,
    /// The time of the last request for this state.
    used_at: Instant,
}

impl PinnedState {
    /// Returns true if this state is of `owner` and `epoch`, and goes beyond `version`.
    fn continues(&self, owner: SocketAddr, (epoch, version): StateRank) -> bool {
        self.head.owner == owner && self.head.epoch == epoch && self.head.version > version
    }
}

/// The pinned states, oldest first.
#[derive(Debug, Default)]
pub(super) struct PinnedStates(Vec<PinnedState>);

impl PinnedStates {
    /// Returns the pinned state whose transfer a request of `reader` continues, if there is one.
    pub(super) fn resume_transfer(
        &mut self,
        now: Instant,
        reader: SocketAddr,
        owner: SocketAddr,
        after: StateRank,
    ) -> Option<&mut PinnedState> {
        let pin = self
            .0
            .iter_mut()
            .find(|pin| pin.continues(owner, after) && pin.readers.contains(&reader))?;
        pin.used_at = now;
        Some(pin)
    }

    /// Pins a state for a reader that wants the records after `version`, and releases the reader's earlier pin of the
    /// same owner. If there is no room, the reader shares the newest suitable state that others are reading. Returns
    /// `None` if there is no such state either.
    pub(super) fn begin_transfer(
        &mut self,
        now: Instant,
        reader: SocketAddr,
        (head, log): (StateHead, StateLog),
        version: u64,
    ) -> Option<&mut PinnedState> {
        self.0.retain_mut(|pin| {
            let is_released = pin.head.owner == head.owner && pin.readers.remove(&reader);
            !is_released || !pin.readers.is_empty()
        });

        if self.0.iter().all(|pin| pin.head != head) && self.make_room(head) {
            self.0.push(PinnedState {
                head,
                log,
                is_fully_sent: false,
                readers: BTreeSet::new(),
                used_at: now,
            });
        }

        let pin = self
            .0
            .iter_mut()
            .rfind(|pin| pin.continues(head.owner, (head.epoch, version)))?;
        pin.readers.insert(reader);
        pin.used_at = now;
        Some(pin)
    }

    /// Drops the states that nobody has asked for since the time `since`.
    pub(super) fn expire(&mut self, since: Instant) {
        self.0.retain(|pin| pin.used_at >= since);
    }

    /// Drops completely sent states, oldest first, until the state `head` fits. Returns false if it still does not fit.
    fn make_room(&mut self, head: StateHead) -> bool {
        let mut memory: usize = self
            .0
            .iter()
            .map(|pin| pin.head)
            .chain([head])
            .map(|head| head.size as usize)
            .sum();
        while self.0.len() == STATES_MAX || memory > MEMORY_MAX {
            let Some(index) = self.0.iter().position(|pin| pin.is_fully_sent) else {
                return false;
            };
            memory -= self.0.remove(index).head.size as usize;
        }
        true
    }
}
