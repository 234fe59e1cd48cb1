//! Lets an application remove a dead member that will not return. The member then counts as having left.
//!
//! The removal is gossiped. A node believes it only if that node already considers the member dead. Other nodes treat
//! it as a report of the member's death, which the member can refute. So nobody can remove a live member.

use super::Node;
use crate::api::{CommandError, Event};
use crate::base::time::Instant;
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::member::{Claim, MemberState, Metadata};
use crate::wire::Update;

impl<A: Address> Node<A> {
    /// Removes a dead member at the application's request. Fails if the member is unknown or not dead.
    pub(super) fn remove_dead_member(&mut self, member: &A) -> Result<(), CommandError> {
        let slot = self.members.find(&member.canonical()).ok_or(CommandError::NotDead)?;
        let Claim { incarnation, state } = self.members.row(slot).claim();
        if state != MemberState::Dead {
            return Err(CommandError::NotDead);
        }
        self.apply_removal(slot, incarnation, None);
        Ok(())
    }

    /// Forgets a member that is dead or has left, without waiting for `tombstone_lifetime` to pass.
    pub(super) fn forget_early(&mut self, member: &A) -> Result<(), CommandError> {
        let slot = self.members.find(&member.canonical());
        let slot = slot
            .filter(|&slot| !self.members.row(slot).state.is_live())
            .ok_or(CommandError::NotDead)?;
        // Open queries forget who had this slot of the member table, so that the next member in it can respond.
        self.queries.release_slot(slot);
        self.forget_member(slot);
        Ok(())
    }

    /// Handles the report from another member that the dead member `addr` was removed.
    pub(super) fn on_removal(&mut self, now: Instant, from: A, addr: A, incarnation: u32) {
        let dead = Claim { incarnation, state: MemberState::Dead };
        let known = self
            .members
            .find(&addr)
            .map(|slot| (slot, self.members.row(slot).claim()));
        match known {
            Some((slot, known)) if known.state == MemberState::Dead && incarnation >= known.incarnation => {
                self.apply_removal(slot, incarnation, Some(from));
            }
            _ => {
                let update = Update { addr, claim: dead, accuser: None, metadata: None };
                let from_member_list = false;
                self.on_update(now, from, &update, from_member_list);
            }
        }
    }

    /// Marks a member as removed, queues the removal for gossip, and notifies the application. `reported_by` is `None`
    /// if this node's own application removed the member.
    fn apply_removal(&mut self, slot: Slot, incarnation: u32, reported_by: Option<A>) {
        let state = MemberState::Left;
        // If the incarnation belongs to a later life of the member, its known metadata are obsolete.
        let metadata = self.is_new_life(slot, incarnation).then(Metadata::default);
        self.members.set(slot, Claim { incarnation, state }, metadata);
        self.members.set_removed(slot);
        self.updates.insert(slot);
        self.counters.updates_applied += 1;

        let addr = self.members.row(slot).addr;
        // A node keeps contacting dead members indefinitely, but not a removed one.
        self.former_members.end_calls(&addr);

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
