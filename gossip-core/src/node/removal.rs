//! Removal of dead members by an application.
//!
//! Only who holds the member dead believes it. For others it is a reported death. So nobody removes a live member.

use super::Node;
use crate::api::{CommandError, Event};
use crate::base::time::Instant;
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::member::{Claim, MemberState, Metadata};
use crate::wire::Update;

impl<A: Address> Node<A> {
    pub(super) fn remove(&mut self, member: &A) -> Result<(), CommandError> {
        let slot = self.members.find(&member.canonical()).ok_or(CommandError::NotDead)?;
        let Claim { incarnation, state } = self.members.row(slot).claim();
        if state != MemberState::Dead {
            return Err(CommandError::NotDead);
        }
        self.apply_removal(slot, incarnation, None);
        Ok(())
    }

    /// Forgets a member that is dead or has left, before its tombstone ends.
    pub(super) fn forget_early(&mut self, member: &A) -> Result<(), CommandError> {
        let slot = self.members.find(&member.canonical());
        let slot = slot.filter(|&slot| !self.members.row(slot).state.is_live()).ok_or(CommandError::NotDead)?;
        self.queries.release(slot);
        self.forget(slot);
        Ok(())
    }

    /// Another member says that a dead one was removed.
    pub(super) fn on_removal(&mut self, now: Instant, from: A, addr: A, incarnation: u32) {
        let dead = Claim { incarnation, state: MemberState::Dead };
        let known = self.members.find(&addr).map(|slot| (slot, self.members.row(slot).claim()));
        match known {
            Some((slot, known)) if known.state == MemberState::Dead && incarnation >= known.incarnation => {
                self.apply_removal(slot, incarnation, Some(from));
            }
            _ => self.on_update(now, from, &Update { addr, claim: dead, accuser: None, metadata: None }, false),
        }
    }

    fn apply_removal(&mut self, slot: Slot, incarnation: u32, reported_by: Option<A>) {
        let state = MemberState::Left;
        let metadata = self.is_new_life(slot, incarnation).then(Metadata::default);
        self.members.set(slot, Claim { incarnation, state }, metadata);
        self.members.set_removed(slot);
        self.updates.insert(slot);
        self.counters.updates_applied += 1;
        let addr = self.members.row(slot).addr;
        if self.has_extensions() {
            self.former.retire(&addr);
        }
        self.events.push_back(Event::MemberChanged {
            addr,
            state,
            incarnation,
            reported_by,
            accuser: None,
            confirmations: 0,
        });
    }
}
