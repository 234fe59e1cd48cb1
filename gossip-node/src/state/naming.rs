//! Hides a member's state until the name of the process that wrote it is known.
//!
//! State and membership travel separately, so either can arrive first. Readers would otherwise see a new process's keys
//! under the name of its predecessor at that address, or under the bare address. A wait for the news of the writer's
//! life lasts at most `SUCCESSION_TIMEOUT`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use gossip_core::{Instant, Member};

use super::StateHead;
use crate::news::SUCCESSION_TIMEOUT;

/// The owners whose state is hidden for now, and the deadlines at which it is shown anyway.
#[derive(Debug, Default)]
pub(super) struct NameWaits {
    /// The members whose new life has no metadata yet, each with the time after which it counts as nameless.
    unnamed: BTreeMap<SocketAddr, Instant>,
    /// The states that were written by a later life than the member table knows.
    early_states: BTreeMap<SocketAddr, EarlyState>,
    /// The deadlines of all waits, earliest first. They are kept sorted because the agent's main loop asks for the next
    /// one on each turn, and after a join every member of the cluster may be waiting.
    deadlines: BTreeSet<(Instant, SocketAddr, WaitReason)>,
}

/// The thing that a wait is for: an owner's metadata, or the news of its new life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum WaitReason {
    Metadata,
    Life,
}

#[derive(Debug)]
struct EarlyState {
    life: u32,
    /// The end of the wait, or `None` once it is over. The wait must end, because the member table may never reach this
    /// life: an owner that supersedes the state of a forgotten predecessor keeps that state's life number for good.
    until: Option<Instant>,
}

impl NameWaits {
    /// Returns true if readers must not see this state of `owner` yet.
    pub(super) fn hides(&self, owner: &Member<'_, SocketAddr>, head: &StateHead) -> bool {
        if head.epoch.life > owner.life() {
            let has_waited = |early: &EarlyState| early.life == head.epoch.life && early.until.is_none();
            return !self.early_states.get(&owner.addr).is_some_and(has_waited);
        }

        // The name is part of the metadata, whose version is 0 until the member has published any.
        owner.metadata_version == 0 && self.unnamed.contains_key(&owner.addr)
    }

    /// Begins the wait for the metadata of a new life.
    pub(super) fn await_name(&mut self, owner: SocketAddr, until: Instant) {
        // This cancels an earlier wait, so that its deadline does not stay behind.
        self.accept_as_named(owner);
        self.unnamed.insert(owner, until);
        self.deadlines.insert((until, owner, WaitReason::Metadata));
    }

    /// Ends the wait for an owner's metadata. Returns false if there was no such wait.
    pub(super) fn accept_as_named(&mut self, owner: SocketAddr) -> bool {
        let Some(until) = self.unnamed.remove(&owner) else {
            return false;
        };
        self.deadlines.remove(&(until, owner, WaitReason::Metadata));
        true
    }

    /// Starts or cancels the wait for an owner's new life, after the owner or its state has changed. `early_life` is
    /// the state's life, if it is later than the owner's life in the member table.
    pub(super) fn on_change(&mut self, now: Instant, owner: SocketAddr, early_life: Option<u32>) {
        if self.early_states.get(&owner).map(|early| early.life) == early_life {
            return;
        }

        if let Some(until) = self.early_states.remove(&owner).and_then(|early| early.until) {
            self.deadlines.remove(&(until, owner, WaitReason::Life));
        }

        if let Some(life) = early_life {
            let until = now + SUCCESSION_TIMEOUT;
            self.early_states.insert(owner, EarlyState { life, until: Some(until) });
            self.deadlines.insert((until, owner, WaitReason::Life));
        }
    }

    /// Ends the waits whose time is over, and returns their owners.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<SocketAddr> {
        let mut owners = Vec::new();
        while let Some(&(_, owner, awaited)) = self.deadlines.first().filter(|(until, ..)| *until <= now) {
            self.deadlines.pop_first();
            match awaited {
                WaitReason::Metadata => {
                    self.unnamed.remove(&owner);
                }
                WaitReason::Life => {
                    self.early_states.entry(owner).and_modify(|early| early.until = None);
                }
            }
            owners.push(owner);
        }

        owners
    }

    /// Returns the time at which the next wait ends.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.deadlines.first().map(|(until, ..)| *until)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn member(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn a_wait_that_was_replaced_or_ended_is_never_due() {
        let mut waits = NameWaits::default();
        waits.await_name(member(1), at(1));
        waits.await_name(member(1), at(3));
        waits.await_name(member(2), at(2));
        assert!(waits.accept_as_named(member(2)));
        waits.on_change(at(0), member(3), Some(7));
        waits.on_change(at(0), member(3), None);

        assert_eq!(waits.next_due(), Some(at(3)));
        assert_eq!(waits.take_due(at(2)), []);
        assert_eq!(waits.take_due(at(60)), [member(1)]);
        assert!(!waits.accept_as_named(member(1)));
    }

    #[test]
    fn only_another_life_begins_the_wait_for_an_early_state_again() {
        let mut waits = NameWaits::default();
        waits.on_change(at(0), member(1), Some(7));
        waits.on_change(at(1), member(1), Some(7));
        assert_eq!(waits.take_due(at(0) + SUCCESSION_TIMEOUT), [member(1)]);

        waits.on_change(at(10), member(1), Some(7));
        assert_eq!(waits.next_due(), None);
        waits.on_change(at(20), member(1), Some(8));
        assert_eq!(waits.next_due(), Some(at(20) + SUCCESSION_TIMEOUT));
    }
}
