//! Finds out within a few round trips that a member's process has ended, and tells all members.
//!
//! The driver keeps idle connections to the members that this node *watches*, and reports what happens to them. That
//! evidence starts an [`Inquiry`]. If the inquiry ends with a death, a *notice* floods the cluster.
//!
//! Other claims of death are only suspicions, because their sender may be cut off. A notice is believed: it rests on
//! something that the member's host has sent, and not on silence alone.

use super::membership::ClaimSource;
use super::timers::Timer;
use super::transmit::MessageContent;
use super::{Member, Node, NodePhase};
use crate::api::Evidence;
use crate::base::time::Instant;
use crate::config::Fanout;
use crate::detection::inquiry::{Inquiry, InquiryStep};
use crate::members::{RING_COUNT, Slot};
use crate::model::address::Address;
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, life_of};
use crate::wire::Message;
use crate::wire::extension::{KIND_KILLED, Killed};

/// The maximum number of datagrams with notices in one gossip round. Further deaths spread as ordinary updates.
const NOTICES_PER_ROUND_MAX: u16 = 512;

/// # Killed processes
impl<A: Address> Node<A> {
    /// Returns the members to which the driver should keep an idle connection, so that it can report
    /// [`Evidence`](crate::raw::Evidence). These are this node's successors on three rings, so each member has up to
    /// three watchers. The result can change only when [`version`](Self::version) does.
    pub fn watched(&mut self) -> impl Iterator<Item = Member<'_, A>> {
        let successors = self.distinct_successors();
        let has_left = matches!(self.phase, NodePhase::Leaving(_) | NodePhase::Left);
        let slots = successors.into_iter().flatten().filter(move |_| !has_left);
        slots.map(|slot| self.member_at(slot))
    }

    /// Returns the successor on each ring, unless it is also that on an earlier ring.
    fn distinct_successors(&mut self) -> [Option<Slot>; RING_COUNT] {
        let mut successors = [None; RING_COUNT];
        for ring in 0..RING_COUNT {
            let successor = self.members.successor_on(ring);
            if !successors.contains(&successor) {
                successors[ring] = successor;
            }
        }
        successors
    }

    /// Begins, shortens or ends an inquiry. Evidence about another life than the known one is ignored.
    pub(super) fn on_evidence(&mut self, now: Instant, member: &A, life: u32, evidence: Evidence) {
        let slot = self.members.find(&member.canonical());
        let Some(slot) = slot.filter(|&slot| slot != self.members.me() && self.is_live_in(slot, life)) else {
            return;
        };

        let running = self.detector.inquiries.get_mut(&slot);
        match (evidence, running.filter(|inquiry| inquiry.life == life)) {
            (Evidence::Closed | Evidence::Broken, None) => {
                let span = self.detector.awareness.scale(self.config.probe_timeout);
                let inquiry = Inquiry::new(life, self.detector.next_inquiry_seq(), evidence, span);
                self.detector.inquiries.insert(slot, inquiry);
                self.counters.inquiries += 1;
                self.continue_inquiry(now, slot);
            }
            (Evidence::Refused { after }, Some(inquiry)) => {
                // The refusal has taken a round trip, and so would an answer.
                let round_trip = self.detector.round_trips.smoothed(slot).unwrap_or_default().max(after);
                let span = round_trip.saturating_add(self.config.retransmission_min());
                if inquiry.on_refusal(self.detector.awareness.scale(span)) {
                    self.continue_inquiry(now, slot);
                }
            }
            (Evidence::Accepted, Some(_)) => self.acquit(slot),
            (Evidence::Closed | Evidence::Broken, Some(_)) | (Evidence::Refused { .. } | Evidence::Accepted, None) => {}
        }
    }

    fn is_live_in(&self, slot: Slot, life: u32) -> bool {
        let row = self.members.row(slot);
        row.state.is_live() && life_of(row.incarnation) == life
    }

    /// Takes the next step of the inquiry about the member in `slot`.
    pub(super) fn continue_inquiry(&mut self, now: Instant, slot: Slot) {
        let inquiry = self.detector.inquiries.get_mut(&slot).expect("it runs with its timer");
        let step = inquiry.next_step();
        let Inquiry { life, seq, pause, .. } = *inquiry;
        if !self.is_live_in(slot, life) || matches!(self.phase, NodePhase::Leaving(_)) {
            return self.end_inquiry(slot);
        }

        let target = self.members.row(slot).addr;
        match step {
            InquiryStep::Ping | InquiryStep::PingAndAskHelpers => {
                // The pings carry no news, whose transmissions would be wasted on a member that is probably dead.
                self.enqueue(
                    target,
                    MessageContent::Bare { message: Message::Ping { seq }, about: target },
                );
                self.timers.set(Timer::Inquiry(slot), now + pause);
            }
            InquiryStep::Suspect => {
                self.end_inquiry(slot);
                self.suspect_member(now, slot);
            }
            InquiryStep::DeclareDead => self.declare_killed(now, slot),
        }

        if step == InquiryStep::PingAndAskHelpers {
            self.draw_helpers(slot);
            for i in 0..self.drawn_slots.len() {
                self.send(
                    self.members.row(self.drawn_slots[i]).addr,
                    Message::PingReq { seq, target },
                );
            }
        }
    }

    /// Ends the inquiry whose ping this `Ack` answers, directly or through a helper. No other datagram would do,
    /// because the member may have sent it before it was killed.
    pub(super) fn on_inquiry_ack(&mut self, seq: u32) {
        if let Some((&slot, _)) = self.detector.inquiries.iter().find(|(_, inquiry)| inquiry.seq == seq) {
            self.acquit(slot);
        }
    }

    fn acquit(&mut self, slot: Slot) {
        self.counters.inquiries_refuted += 1;
        self.end_inquiry(slot);
    }

    pub(super) fn end_inquiry(&mut self, slot: Slot) {
        if self.detector.inquiries.remove(&slot).is_some() {
            self.timers.clear(Timer::Inquiry(slot));
        }
    }

    fn declare_killed(&mut self, now: Instant, slot: Slot) {
        let row = self.members.row(slot);
        let notice = Killed { addr: row.addr, incarnation: row.incarnation };
        self.counters.kills_detected += 1;
        self.apply_notice(now, slot, notice, None);

        // If the member lives after all, it can refute the notice at once.
        self.send_notice(notice.addr, notice);
    }

    /// Handles a notice from a live member.
    pub(super) fn on_notice(&mut self, now: Instant, from: A, notice: Killed<A>) {
        let Some(slot) = self.members.find(&notice.addr) else {
            return;
        };
        let claim = Claim {
            incarnation: notice.incarnation,
            state: MemberState::Dead,
        };
        if slot == self.members.me() {
            return self.on_claim_about_self(now, claim, from);
        }

        // At the highest incarnation a member cannot refute, so only this node's own findings count.
        let known = self.members.row(slot).claim();
        if known.state.is_live() && claim.supersedes(known) && claim.incarnation < INCARNATION_MAX {
            self.counters.kills_reported += 1;
            self.apply_notice(now, slot, notice, Some(from));
        }
    }

    /// Marks a live member as dead, and forwards the notice to the successors and to random members.
    fn apply_notice(&mut self, now: Instant, slot: Slot, notice: Killed<A>, reported_by: Option<A>) {
        let claim = Claim {
            incarnation: notice.incarnation,
            state: MemberState::Dead,
        };
        let source = ClaimSource {
            reported_by,
            accuser: reported_by.unwrap_or_else(|| self.local()),
            from_member_list: false,
        };
        self.apply_claim(now, slot, claim, None, source);

        // A notice is sent only once, so it has the fan-out that reaches all members, whatever the configured one is.
        let count = Fanout::Logarithmic.calls(&self.local(), self.members.live_count()) as usize;
        let sender = reported_by.and_then(|sender| self.members.find(&sender));
        self.members
            .random_peers(count, sender, &mut self.rng, &mut self.drawn_slots);
        self.draw_successors(RING_COUNT, sender);

        for i in 0..self.drawn_slots.len() {
            self.send_notice(self.members.row(self.drawn_slots[i]).addr, notice);
        }
    }

    fn send_notice(&mut self, to: A, notice: Killed<A>) {
        if self.round.notices >= NOTICES_PER_ROUND_MAX {
            self.counters.kill_notices_dropped += 1;
            return;
        }
        self.round.notices += 1;
        self.enqueue(
            to,
            MessageContent::Extension { kind: KIND_KILLED, body: notice.to_bytes() },
        );
    }
}
