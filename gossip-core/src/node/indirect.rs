//! The helper's side of an indirect probe. This node pings the target of a `PingReq` and passes its `Ack` on, or else
//! sends a `Nack` and confirms the suspicion of the target.

use super::Node;
use super::timers::Timer;
use crate::base::time::Instant;
use crate::detection::indirect::{INDIRECT_PROBES_MAX, IndirectProbe, IndirectProbeAction};
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::member::MemberState;
use crate::wire::Message;

impl<A: Address> Node<A> {
    /// Starts an indirect probe of `target` on behalf of `asker`.
    pub(super) fn on_ping_req(&mut self, now: Instant, asker: A, asker_seq: u32, target: A) {
        if target == self.local() {
            self.send(asker, Message::Ack { seq: asker_seq });
            return;
        }

        // Only known members are probed, so that a request cannot make this node send datagrams to arbitrary addresses.
        if self.detector.indirect_probes.len() >= INDIRECT_PROBES_MAX || self.members.find(&target).is_none() {
            self.counters.relays_refused += 1;
            return;
        }

        let seq = self.detector.next_indirect_seq();
        let probe = IndirectProbe::new(now, seq, target, asker, asker_seq, &self.config);
        self.timers.set(Timer::IndirectProbe(seq), probe.deadline());
        self.detector.indirect_probes.push(probe);

        self.send(target, Message::Ping { seq });
    }

    /// Passes an `Ack` from the target of an indirect probe on to the asker. Ignores any other `Ack`.
    pub(super) fn pass_on_ack(&mut self, from: A, seq: u32) {
        let answered = |probe: &IndirectProbe<A>| probe.seq == seq && probe.target == from;
        if let Some(i) = self.detector.indirect_probes.iter().position(answered) {
            let probe = self.detector.indirect_probes.swap_remove(i);
            self.timers.clear(Timer::IndirectProbe(seq));
            self.send(probe.asker, Message::Ack { seq: probe.asker_seq });
        }
    }

    /// Carries out the due actions of the indirect probe whose pings have the number `seq`, and sets its timer again.
    pub(super) fn on_indirect_probe_timeout(&mut self, now: Instant, seq: u32) {
        let Some(i) = self.detector.indirect_probes.iter().position(|probe| probe.seq == seq) else {
            return;
        };

        while let Some(action) = self.detector.indirect_probes[i].take_due(now, &self.config) {
            let IndirectProbe { target, asker, asker_seq, .. } = self.detector.indirect_probes[i];
            match action {
                IndirectProbeAction::Ping => self.send(target, Message::Ping { seq }),
                IndirectProbeAction::Nack => self.send(asker, Message::Nack { seq: asker_seq }),
                IndirectProbeAction::Fail => {
                    if let Some(slot) = self.members.find(&target) {
                        self.corroborate_suspicion(slot);
                    }
                }
                IndirectProbeAction::Forget => {
                    self.detector.indirect_probes.swap_remove(i);
                    return;
                }
            }
        }

        self.timers
            .set(Timer::IndirectProbe(seq), self.detector.indirect_probes[i].deadline());
    }

    pub(super) fn drop_indirect_probes(&mut self) {
        for probe in core::mem::take(&mut self.detector.indirect_probes) {
            self.timers.clear(Timer::IndirectProbe(probe.seq));
        }
    }

    /// Confirms the suspicion of a member if that member has failed an indirect probe by this node. A node whose local
    /// health score is above 0 does not confirm, because the fault may be its own.
    pub(super) fn corroborate_suspicion(&mut self, slot: Slot) {
        let addr = self.members.row(slot).addr;
        let state = self.members.row(slot).state;
        if state != MemberState::Suspect || self.detector.awareness.score() > 0 {
            return;
        }

        let has_failed = self
            .detector
            .indirect_probes
            .iter()
            .any(|probe| probe.target == addr && probe.has_failed());
        let reported_by = None;
        if has_failed && self.confirm_suspicion(slot, self.local(), reported_by) {
            self.counters.suspicions_corroborated += 1;
        }
    }
}
