//! Applies accepted claims to the member table, and updates everything that depends on a member's state: suspicions,
//! timers, former members, gossip, and the events for the application.

use alloc::vec::Vec;

use super::Node;
use super::former::FormerMember;
use super::timers::Timer;
use crate::api::Event;
use crate::base::backlog::TRANSMISSIONS_MAX;
use crate::base::time::Instant;
use crate::detection::suspicion::Suspicion;
use crate::members::names::{TAKEOVER_STEP, split_name};
use crate::members::{MemberRow, Slot};
use crate::model::address::Address;
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, Metadata, life_of};

/// The factor ⌈log10(N + 1)⌉ of the retransmit limit in the largest expected cluster, which has just under ten million
/// members.
const MEMBER_COUNT_DIGITS_MAX: u8 = 7;

/// Where a claim came from.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClaimSource<A> {
    /// Member that reported the claim. `None` if this node detected it.
    pub(super) reported_by: Option<A>,
    /// The member that has raised or confirmed the suspicion, if the claim is a suspicion.
    pub(super) accuser: A,
    /// True for a claim from the member list that a joining node receives.
    pub(super) from_member_list: bool,
}

impl<A: Address> Node<A> {
    /// Applies a claim about a known member, queues it for gossip, and notifies the application. The caller has already
    /// decided that the claim wins.
    pub(super) fn apply_claim(
        &mut self,
        now: Instant,
        slot: Slot,
        claim: Claim,
        metadata: Option<Metadata<'_>>,
        source: ClaimSource<A>,
    ) {
        let old = self.members.row(slot).claim();
        let known_metadata = self.members.metadata(slot);
        // A new life always replaces the metadata, with empty ones if it brings none.
        let new_metadata = if self.is_new_life(slot, claim.incarnation) {
            Some(metadata.unwrap_or_default())
        } else {
            metadata.filter(|metadata| *metadata > known_metadata)
        };
        let metadata_changed = new_metadata.is_some_and(|new_metadata| new_metadata.bytes != known_metadata.bytes);

        self.members.set(slot, claim, new_metadata);
        self.updates.insert(slot);
        self.on_claim_changed(now, slot, Some(old), source);

        // The highest incarnation is no sign of a restart, because only forged claims lead to it.
        let is_credible = claim.state.is_live() && claim.incarnation < INCARNATION_MAX;
        if is_credible && life_of(claim.incarnation) > life_of(old.incarnation) {
            self.events
                .push_back(Event::MemberRestarted { addr: self.members.row(slot).addr });
        }

        if metadata_changed && old.state == claim.state {
            self.events
                .push_back(Event::MetadataChanged { addr: self.members.row(slot).addr });
        }
        if metadata_changed || !old.state.is_live() {
            self.report_name_conflict(slot);
        }
    }

    /// Returns true if `incarnation` belongs to a later life of the member than the known one, so that its known
    /// metadata are obsolete.
    #[inline]
    pub(super) fn is_new_life(&self, slot: Slot, incarnation: u32) -> bool {
        let known = self.members.row(slot).incarnation;
        life_of(incarnation) > life_of(known) && incarnation < INCARNATION_MAX
    }

    /// Raises the incarnation of this node to override a claim about it.
    ///
    /// The first such claim may be about an earlier process at this address. So the metadata also get a version that
    /// overrides the metadata of that process, even at members that do not notice the restart.
    pub(super) fn raise_incarnation(&mut self, incarnation: u32) {
        let me = self.members.me();
        let own_metadata = self.members.metadata(me);
        let is_first = self.members.row(me).incarnation == 0;

        // The version is raised only for the first claim, and only if there are metadata with a lower version.
        let version = incarnation
            .checked_mul(TAKEOVER_STEP)
            .filter(|&version| version < INCARNATION_MAX);
        let version = version.filter(|&version| is_first && (1..version).contains(&own_metadata.version));
        let bytes = version.map_or_default(|_| Vec::from(own_metadata.bytes));
        let metadata = version.map(|version| Metadata { version, bytes: &bytes });

        self.members
            .set(me, Claim { incarnation, state: MemberState::Alive }, metadata);
        self.updates.insert(me);
    }

    /// Adds a member. Returns false if the table is full.
    pub(super) fn admit_member(
        &mut self,
        now: Instant,
        addr: A,
        claim: Claim,
        metadata: Option<Metadata<'_>>,
        source: ClaimSource<A>,
    ) -> bool {
        if self.members.len() >= self.config.members_max {
            self.counters.members_refused += 1;
            return false;
        }

        let slot = self.members.insert(addr, claim, metadata);

        // The rest of the cluster already knows the members in a member list. So their updates are queued as if nearly
        // all transmissions were done, and are sent only once, after all other updates.
        let is_widely_known = source.from_member_list && claim.state == MemberState::Alive;
        let highest_limit = self
            .config
            .retransmit_multiplier
            .saturating_mul(MEMBER_COUNT_DIGITS_MAX)
            .min(TRANSMISSIONS_MAX);
        let transmissions = if is_widely_known { highest_limit - 1 } else { 0 };
        self.updates.insert_sent(slot, transmissions);

        self.on_claim_changed(now, slot, None, source);
        self.report_name_conflict(slot);
        true
    }

    /// Updates suspicions, timers and the list of former members after a member's claim has changed, and reports a
    /// change of state. `old` is `None` for a new member.
    fn on_claim_changed(&mut self, now: Instant, slot: Slot, old: Option<Claim>, source: ClaimSource<A>) {
        let ClaimSource { reported_by, accuser, .. } = source;
        let &MemberRow { addr, incarnation, state, probes_answered: answers } = self.members.row(slot);
        let claim = Claim { incarnation, state };
        self.counters.updates_applied += 1;

        // A member that stays alive has no suspicion and no tombstone.
        if state == MemberState::Alive && old.is_some_and(|old| old.state == state) {
            return;
        }

        let ended_suspicion = self.detector.suspicions.remove(&slot);
        if ended_suspicion.is_some() {
            self.timers.clear(Timer::Suspicion(slot));
        }

        if claim.state == MemberState::Suspect {
            let suspicion = Suspicion::new(now, accuser, self.members.live_count(), &self.config);
            self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
            self.detector.suspicions.insert(slot, suspicion);
            // This node may add its own confirmation, if the member has already failed one of its indirect probes.
            self.corroborate_suspicion(slot);
        }

        if claim.state.is_live() {
            self.timers.clear(Timer::Tombstone(slot));
            if old.is_none_or(|old| !old.state.is_live())
                && let Some(former) = self.former_members.remove(&addr)
            {
                self.members.set_probes_answered(slot, former.probes_answered);
            }
        } else {
            self.timers
                .set(Timer::Tombstone(slot), now + self.config.tombstone_lifetime);
            let recall = self.recall_for(state);
            self.former_members.insert(FormerMember {
                addr,
                incarnation,
                state,
                probes_answered: answers,
                calls: 0,
                recall,
            });

            // The member is no longer probed through a helper, asked for confirmations, or reached through a relay.
            self.detector.detours.remove(&slot);
            self.end_inquiry(slot);
            self.polls.peers.remove(&slot);
            self.routes.remove(&slot);
            if self.detector.probe.as_ref().is_some_and(|probe| probe.target == slot) {
                self.detector.probe = None;
                self.clear_probe_timers();
            }
        }

        // This shortens the suspicions that no member is left to confirm.
        self.cap_unconfirmable_suspicions();

        if old.map(|old| old.state) != Some(claim.state) {
            let (accuser, confirmations) = match claim.state {
                MemberState::Suspect => (Some(accuser), 0),
                MemberState::Dead => (
                    ended_suspicion.as_ref().map(Suspicion::first_accuser),
                    ended_suspicion.as_ref().map_or(0, Suspicion::confirmations),
                ),
                MemberState::Alive | MemberState::Left => (None, 0),
            };
            let declared_dead_by = ended_suspicion
                .as_ref()
                .and_then(Suspicion::declared_by)
                .filter(|_| state == MemberState::Dead);
            self.events.push_back(Event::MemberChanged {
                addr,
                state,
                incarnation,
                reported_by: reported_by.or(declared_dead_by),
                accuser,
                confirmations,
            });
        }
    }

    /// Removes a member that is dead or has left from the table, and notifies the application.
    pub(super) fn forget_member(&mut self, slot: Slot) {
        let addr = self.members.row(slot).addr;
        self.timers.clear(Timer::Tombstone(slot));
        self.updates.remove(slot);
        self.detector.round_trips.forget(slot);
        self.members.remove(slot);
        self.events.push_back(Event::MemberForgotten { addr });
    }

    /// Reports a `NameConflict` if this member is live and another live member has the same name.
    pub(super) fn report_name_conflict(&mut self, slot: Slot) {
        let is_live = |slot| self.members.row(slot).state.is_live();
        let Some((name, _)) = split_name(self.members.metadata(slot).bytes).filter(|_| is_live(slot)) else {
            return;
        };

        if let Some(other) = self.members.named(name).find(|&other| other != slot && is_live(other)) {
            let [addr, other] = [slot, other].map(|slot| self.members.row(slot).addr);
            self.events.push_back(Event::NameConflict { addr, other });
        }
    }
}
