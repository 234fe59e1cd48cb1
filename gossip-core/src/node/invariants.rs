//! Checks the invariants of a node's state. Tests, fuzzers and simulators use this (feature `check`).

use alloc::vec::Vec;

use super::timers::Timer;
use super::{Node, NodePhase, SEEDS_MAX};
use crate::detection::indirect::INDIRECT_PROBES_MAX;
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::member::MemberState;

impl<A: Address> Node<A> {
    /// Checks the whole state. The cost grows with the amount of state that the node keeps.
    ///
    /// # Panics
    /// Panics if an invariant does not hold.
    #[doc(hidden)]
    #[cfg_attr(debug_assertions, inline(never))] // Lets tests link to the copy in the module `precompiled`.
    pub fn check_invariants(&self) {
        self.members.check();
        self.rumors.check_invariants(&self.config);
        self.check_bounds();
        self.check_failure_detection();

        for (slot, _) in self.updates.iter() {
            assert!(
                self.members.get(slot).is_some(),
                "an update about slot {slot} without a member"
            );
        }

        let own_row = self.members.row(self.members.me());
        let leaving = matches!(self.phase, NodePhase::Leaving(_) | NodePhase::Left);
        assert_eq!(
            own_row.state,
            if leaving { MemberState::Left } else { MemberState::Alive }
        );

        for timer in [Timer::Gossip, Timer::Probe] {
            assert_eq!(
                self.timers.get(timer).is_none(),
                self.phase == NodePhase::Left,
                "{timer:?} runs until the node has left"
            );
        }
    }

    fn check_bounds(&self) {
        let config = &self.config;
        assert!(
            self.members.len() <= config.members_max,
            "{} members",
            self.members.len()
        );
        assert!(
            self.outbox.len() <= config.outbox_max,
            "{} messages wait",
            self.outbox.len()
        );
        assert!(self.detector.indirect_probes.len() <= INDIRECT_PROBES_MAX && self.seeds.len() <= SEEDS_MAX);
        assert!(self.round.forwards <= config.forwards_max);
        assert!(self.detector.awareness.score() <= config.awareness_max);
    }

    fn check_failure_detection(&self) {
        let in_state = |is_wanted: fn(MemberState) -> bool| -> Vec<Slot> {
            let others = self.members.slots().filter(|&slot| slot != self.members.me());
            others.filter(|&slot| is_wanted(self.members.row(slot).state)).collect()
        };

        let tombstones: Vec<Slot> = self.timers.tombstones().map(|(slot, _)| slot).collect();
        assert_eq!(
            tombstones,
            in_state(|state| !state.is_live()),
            "each member that is dead or left is forgotten some time"
        );

        let suspects = in_state(|state| state == MemberState::Suspect);
        assert!(
            self.detector.suspicions.keys().eq(&suspects),
            "there is a suspicion for each suspect"
        );
        for (&slot, suspicion) in &self.detector.suspicions {
            assert_eq!(
                self.timers.get(Timer::Suspicion(slot)),
                Some(suspicion.deadline()),
                "suspicion of slot {slot}"
            );
        }

        for &slot in self.detector.inquiries.keys() {
            let is_live = self.members.row(slot).state.is_live();
            assert!(
                is_live && self.timers.get(Timer::Inquiry(slot)).is_some(),
                "inquiry of slot {slot}"
            );
        }

        for probe in &self.detector.indirect_probes {
            assert!(self.timers.get(Timer::IndirectProbe(probe.seq)).is_some(), "{probe:?}");
        }

        if let Some(probe) = &self.detector.probe {
            let target = self.members.get(probe.target).expect("the target is in the table");
            assert!(
                target.addr == probe.addr && target.state.is_live(),
                "{target:?} is probed"
            );
        }
    }
}
