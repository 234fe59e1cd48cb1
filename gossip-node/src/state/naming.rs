//! Hides a state until the name of the process that wrote it is known.
//!
//! State and membership travel separately, so either can arrive first. Readers would otherwise see a new process's keys
//! under the name of its predecessor at that address, or under the bare address.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use gossip_core::{Instant, Member};

use super::Head;
use crate::news::SUCCESSION_MAX;

#[derive(Debug, Default)]
pub(super) struct NameWaits {
    /// New lives without metadata, each with the time from which on it counts as nameless.
    unnamed: BTreeMap<SocketAddr, Instant>,
    /// States of a later life than the member table knows.
    early: BTreeMap<SocketAddr, EarlyState>,
}

#[derive(Debug)]
struct EarlyState {
    life: u32,
    /// The end of the wait, or `None` after it. The wait must end, because an owner that outbids the state of a
    /// forgotten predecessor keeps that state's life for good.
    until: Option<Instant>,
}

impl NameWaits {
    /// Returns true if readers must not see this state of `owner` yet.
    pub(super) fn hides(&self, owner: &Member<'_, SocketAddr>, head: &Head) -> bool {
        if head.epoch.life > owner.life() {
            let has_waited = |early: &EarlyState| early.life == head.epoch.life && early.until.is_none();
            return !self.early.get(&owner.addr).is_some_and(has_waited);
        }
        owner.metadata_version == 0 && self.unnamed.contains_key(&owner.addr)
    }

    /// Begins the wait for the metadata of a new life.
    pub(super) fn await_name(&mut self, owner: SocketAddr, until: Instant) {
        self.unnamed.insert(owner, until);
    }

    /// Ends that wait. Returns false if there was none.
    pub(super) fn accept_as_named(&mut self, owner: SocketAddr) -> bool {
        self.unnamed.remove(&owner).is_some()
    }

    /// Follows a change of an owner or of its state. `early_life` is the state's life, if it is ahead of the owner's.
    pub(super) fn on_change(&mut self, now: Instant, owner: SocketAddr, early_life: Option<u32>) {
        let Some(life) = early_life else {
            self.early.remove(&owner);
            return;
        };
        if self.early.get(&owner).is_none_or(|early| early.life != life) {
            self.early.insert(owner, EarlyState { life, until: Some(now + SUCCESSION_MAX) });
        }
    }

    /// Ends the waits whose time is over, and returns their owners.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<SocketAddr> {
        let nameless = self.unnamed.extract_if(.., |_, until| *until <= now);
        let mut owners: Vec<SocketAddr> = nameless.map(|(owner, _)| owner).collect();

        for (owner, early) in &mut self.early {
            if early.until.take_if(|until| *until <= now).is_some() {
                owners.push(*owner);
            }
        }
        owners
    }

    /// Returns the time at which the next wait ends.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let early = self.early.values().filter_map(|early| early.until);
        self.unnamed.values().copied().chain(early).min()
    }
}
