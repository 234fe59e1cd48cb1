//! Runs failure detection: probes members, suspects those that do not answer, declares them dead, and refutes claims
//! about this node (SWIM §3, §4.2; Lifeguard).

use core::time::Duration;

use super::membership::ClaimSource;
use super::timers::Timer;
use super::transmit::MessageContent;
use super::{Node, NodePhase, next_tick};
use crate::api::Event;
use crate::base::time::Instant;
use crate::config::{ACCUSERS_MAX, HELPERS_MAX};
use crate::detection::probe::ProbeTimeouts;
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, next_incarnation, next_life};
use crate::wire::Message;

impl<A: Address> Node<A> {
    /// Ends the running protocol period, and starts the next one with a new probe.
    pub(super) fn on_protocol_period(&mut self, now: Instant, deadline: Instant) {
        // This comes first, because it changes the health score, which scales the period and the timeout within it.
        self.finish_probe(now);

        // The period of a node without other members is not scaled: it has no probes that could lower its score, and
        // must keep contacting seeds and former members.
        let interval = self.config.probe_interval;
        let period = if self.members.peer_count() == 0 {
            interval
        } else {
            self.detector.awareness.scale(interval)
        };
        self.timers.set(Timer::Probe, next_tick(now, deadline, period));

        if matches!(self.phase, NodePhase::Leaving(_)) {
            return;
        }
        // The outsiders are former members, and seeds that are not live members.
        self.contact_outsiders(now);

        // An accused member that cannot refute is probed out of turn, but only in every second probe, so that forged
        // accusations cannot take up all probes.
        let accused = self
            .detector
            .accused
            .take_if(|_| self.counters.probes.is_multiple_of(2));
        let accused = accused.filter(|&slot| self.members.get(slot).is_some_and(|row| row.state.is_live()));
        let Some(target) = accused.or_else(|| self.members.next_probe(&mut self.rng)) else {
            return;
        };

        let addr = self.members.row(target).addr;
        let (seq, timeouts) = self.detector.start_probe(now, target, addr, &self.config);
        self.counters.probes += 1;
        self.timers.set(Timer::ProbeTimeout, now + timeouts.ask_helpers);
        if self.config.probe_pings > 1 {
            self.timers.set(Timer::ProbeRetry, now + timeouts.first_retry);
        }

        self.send(addr, Message::Ping { seq });
    }

    /// Repeats the ping of a probe that has no answer yet.
    pub(super) fn on_probe_retry(&mut self, now: Instant) {
        let Some((to, seq, retry_delay)) = self.detector.repeat_ping(now) else {
            return;
        };
        self.timers.set(Timer::ProbeRetry, now + retry_delay);
        self.counters.probes_retried += 1;
        // The path may lose long datagrams, so the repeated ping and its answer use short ones.
        self.enqueue_short(to, MessageContent::Plain(Message::Ping { seq }));
    }

    /// Asks helpers to probe the target, because its direct answer is overdue.
    pub(super) fn on_probe_timeout(&mut self, now: Instant, deadline: Instant) {
        let Some(probe) = self.detector.probe.as_mut().filter(|probe| !probe.acked) else {
            return;
        };

        let timeout = self.detector.awareness.scale(self.config.probe_timeout);
        // `None` leaves out the timeout that is estimated from measured round trips, which may have shortened the wait.
        let configured = ProbeTimeouts::new(timeout, self.config.probe_pings, None);
        let was_shortened = probe.timeouts.ask_helpers < configured.ask_helpers;
        probe.timeouts = configured;

        // If a shortened timeout is served late, the answer may have arrived and be waiting unread. So the probe falls
        // back to the configured timeout before it asks helpers.
        if was_shortened && now.since(deadline) >= configured.retry_interval {
            self.timers.set(
                Timer::ProbeTimeout,
                (probe.first_sent() + configured.ask_helpers).max(now),
            );
            return;
        }

        let target = probe.target;
        let seq = probe.seq;
        let addr = probe.addr;
        self.counters.probes_indirect += 1;
        if !self.detector.suspicions.contains_key(&target) {
            self.detector.stall.on_unanswered_probe();
        }

        self.draw_helpers(target);
        for i in 0..self.drawn_slots.len() {
            if let Some(probe) = &mut self.detector.probe {
                probe.add_helper(self.drawn_slots[i]);
            }
            self.send(
                self.members.row(self.drawn_slots[i]).addr,
                Message::PingReq { seq, target: addr },
            );
        }
    }

    /// Draws the helpers of an indirect probe into `self.drawn_slots`.
    ///
    /// If the last probe reached the target only through a helper, that helper is asked again, together with one random
    /// member. If that helper is no longer live, or if the last probe failed although helpers answered with a `Nack`,
    /// as many helpers as possible are asked. Without a known helper, the node includes one that has reached another
    /// unreachable member, because it is likely to reach this target too.
    pub(super) fn draw_helpers(&mut self, target: Slot) {
        let detour = self
            .detector
            .detours
            .get(&target)
            .copied()
            .filter(|_| self.config.indirect_probes > 0);
        let is_live = |helper: &Slot| self.members.get(*helper).is_some_and(|row| row.state.is_live());
        let known_helper = detour.flatten().filter(is_live);
        let likely_helper = self
            .detector
            .detours
            .values()
            .flatten()
            .copied()
            .find(|other| *other != target && is_live(other));

        let count = match (detour, known_helper) {
            (_, Some(_)) => 1,
            (Some(_), None) => HELPERS_MAX,
            (None, None) => usize::from(self.config.indirect_probes),
        };

        self.members
            .random_peers(count, Some(target), &mut self.rng, &mut self.drawn_slots);
        if let Some(helper) = known_helper {
            self.drawn_slots.retain(|&other| other != helper);
            self.drawn_slots.push(helper);
        } else if let Some(helper) =
            likely_helper.filter(|helper| self.drawn_slots.len() > 1 && !self.drawn_slots.contains(helper))
        {
            self.drawn_slots[0] = helper;
        }
    }

    pub(super) fn clear_probe_timers(&mut self) {
        self.timers.clear(Timer::ProbeTimeout);
        self.timers.clear(Timer::ProbeRetry);
    }

    /// Ends the probe of the past period. If it was not answered, updates the health score and suspects the target.
    fn finish_probe(&mut self, now: Instant) {
        self.clear_probe_timers();
        let Some(probe) = self.detector.probe.take().filter(|probe| !probe.acked) else {
            return;
        };

        self.counters.probes_failed += 1;
        let helpers = probe.helper_count();
        let nacks = probe.nack_count();
        self.detector
            .awareness
            .on_probe_failure(helpers, helpers - nacks, self.config.awareness_max);
        self.events
            .push_back(Event::ProbeFailed { addr: probe.addr, helpers, nacks });

        // Another member may have taken the slot since the probe started.
        if self.members.get(probe.target).is_some_and(|row| row.addr == probe.addr) {
            if nacks > 0 {
                self.detector.detours.insert(probe.target, None);
            }
            // The member has stopped answering, so its earlier round-trip times no longer predict anything.
            self.detector.round_trips.forget(probe.target);
            self.suspect_member(now, probe.target);
        }
    }

    /// Starts a suspicion of a member that failed this node's probe, or confirms the running suspicion.
    pub(super) fn suspect_member(&mut self, now: Instant, slot: Slot) {
        let claim = self.members.row(slot).claim();
        // A member at the highest incarnation cannot refute, so it is probed again out of turn.
        if claim.incarnation == INCARNATION_MAX {
            self.detector.accused = Some(slot);
        }

        match claim.state {
            MemberState::Alive => {
                self.counters.suspicions += 1;
                self.apply_own_claim(now, slot, Claim { state: MemberState::Suspect, ..claim });
            }
            MemberState::Suspect => {
                self.confirm_suspicion(slot, self.local(), None);
                // The suspicion is gossiped again, because anti-entropy does not cover suspicions, and the earlier
                // updates may have reached no live member.
                self.updates.insert(slot);
            }
            MemberState::Dead | MemberState::Left => {}
        }
    }

    /// Applies a claim that this node itself makes about a member: that it is suspect or dead.
    fn apply_own_claim(&mut self, now: Instant, slot: Slot, claim: Claim) {
        let source = ClaimSource {
            reported_by: None,
            accuser: self.local(),
            from_member_list: false,
        };
        // The claim comes without metadata (`None`).
        self.apply_claim(now, slot, claim, None, source);
    }

    /// Records that `accuser` also suspects a member that is already a suspect. Returns true if this is a new
    /// confirmation.
    pub(super) fn confirm_suspicion(&mut self, slot: Slot, accuser: A, reported_by: Option<A>) -> bool {
        let Some(suspicion) = self.detector.suspicions.get_mut(&slot) else {
            return false;
        };
        if !suspicion.confirm(accuser) {
            return false;
        }

        self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
        let addr = self.members.row(slot).addr;
        let confirmations = suspicion.confirmations();
        self.events
            .push_back(Event::SuspicionConfirmed { addr, accuser, confirmations, reported_by });

        self.updates.insert(slot);
        self.cap_unconfirmable_suspicions();
        true
    }

    /// Shortens the suspicions that no member is left to confirm, because every live member is either an accuser or a
    /// silent suspect. Such suspicions end one probe interval after the most recent suspect has had its minimum time to
    /// refute.
    ///
    /// A node that was unhealthy before shortens no suspicion, because it may merely be losing the suspects' datagrams.
    pub(super) fn cap_unconfirmable_suspicions(&mut self) {
        let Self { config, detector, members, timers, .. } = self;
        // The witnesses are the live members that are not suspects, this node included.
        let witnesses = members.live_count() as usize - detector.suspicions.len();
        // A suspicion records at most `ACCUSERS_MAX` accusers, so none is shortened if there are more witnesses. The
        // review still runs with one witness more, to lift the limits that were set earlier.
        if witnesses > ACCUSERS_MAX + 1 {
            return;
        }

        let deadline_cap = detector
            .suspicions
            .values()
            .map(|other| other.earliest_deadline() + config.probe_interval)
            .max();
        let are_silent = detector
            .suspicions
            .values()
            .all(|suspicion| !suspicion.heard_from_suspect);
        let deadline_cap = deadline_cap.filter(|_| are_silent && detector.awareness.was_healthy());

        let is_witness = |addr: &&A| {
            members
                .find(addr)
                .is_some_and(|slot| members.row(slot).state == MemberState::Alive)
        };
        for (&slot, suspicion) in &mut detector.suspicions {
            let old_deadline = suspicion.deadline();
            let accusers = suspicion.accusers().iter().filter(is_witness).count();
            suspicion.cap_deadline(deadline_cap.filter(|_| accusers >= witnesses));
            if suspicion.deadline() != old_deadline {
                timers.set(Timer::Suspicion(slot), suspicion.deadline());
            }
        }
    }

    /// Records that a suspect has sent a datagram. It may then still confirm the suspicions of other members, so the
    /// shortened timeouts are reviewed.
    #[cold]
    pub(super) fn on_suspect_heard(&mut self, slot: Slot) {
        if let Some(suspicion) = self.detector.suspicions.get_mut(&slot)
            && !suspicion.heard_from_suspect
        {
            suspicion.heard_from_suspect = true;
            self.cap_unconfirmable_suspicions();
        }
    }

    /// Handles a report that a live member is dead. The reporter may have been cut off itself, so this node treats the
    /// report only as a suspicion, which the member can still refute. The suspicion gets the shortest timeout, because
    /// the reporter has already waited.
    pub(super) fn on_reported_death(&mut self, now: Instant, slot: Slot, incarnation: u32, reported_by: A) {
        let claim = Claim { incarnation, state: MemberState::Suspect };
        if claim.supersedes(self.members.row(slot).claim()) {
            let source = ClaimSource {
                reported_by: Some(reported_by),
                accuser: reported_by,
                from_member_list: false,
            };
            self.apply_claim(now, slot, claim, None, source);
        } else {
            self.counters.updates_stale += 1;
        }

        if let Some(suspicion) = self.detector.suspicions.get_mut(&slot) {
            suspicion.shorten(reported_by);
            self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
        }
    }

    /// Declares a suspect dead because it did not refute in time. If this node seems to be cut off, extends the
    /// suspicion instead.
    pub(super) fn on_suspicion_timeout(&mut self, now: Instant, slot: Slot) {
        if self.is_cut_off(now) {
            self.counters.suspicions_extended += 1;
            if let Some(suspicion) = self.detector.suspicions.get_mut(&slot) {
                suspicion.postpone(now + self.config.probe_interval);
                self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
            }
            return;
        }

        self.counters.suspicions_confirmed += 1;
        let incarnation = self.members.row(slot).incarnation;
        self.apply_own_claim(now, slot, Claim { incarnation, state: MemberState::Dead });
    }

    /// Returns true if this node hears from nobody, although not all other members are suspects. The fault is then
    /// likely its own, and a suspect's refutation could not reach it.
    fn is_cut_off(&self, now: Instant) -> bool {
        let is_silent = self
            .detector
            .stall
            .is_silent(now, self.config.probe_interval.saturating_mul(2));
        is_silent && self.members.peer_count() as usize > self.detector.suspicions.len()
    }

    /// Records that a datagram was accepted.
    ///
    /// After a long silence, this node itself may have been cut off. In that case nobody received its accusations, and
    /// the suspects could not refute them. So the suspicions are extended by the length of the silence, and gossiped
    /// again.
    #[inline]
    pub(super) fn on_datagram_accepted(&mut self, now: Instant) {
        let Some(silence) = self.detector.stall.on_datagram(now) else {
            return;
        };
        if silence > self.config.probe_interval.saturating_mul(2) {
            self.extend_suspicions(now, silence);
            for &slot in self.detector.suspicions.keys() {
                self.updates.insert(slot);
            }
        }
    }

    /// Extends all suspicions by a time in which this node could not hear a refutation.
    pub(super) fn extend_suspicions(&mut self, now: Instant, span: Duration) {
        for (&slot, suspicion) in &mut self.detector.suspicions {
            suspicion.extend(now, span);
            self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
        }
    }

    /// Checks whether a timer is served far too late, because the process was starved of processor time, suspended or
    /// swapped out. Answers may then have arrived in time and be waiting unread, so no member is accused for that time.
    /// `is_timeout` says whether the current input is `Input::Timeout`.
    pub(super) fn check_for_stall(&mut self, now: Instant, is_timeout: bool) {
        let Some(deadline) = self
            .timers
            .next_periodic_deadline()
            .filter(|&due| due <= now && self.phase != NodePhase::Left)
        else {
            return;
        };

        if now <= deadline + self.config.probe_timeout {
            if is_timeout {
                self.detector.stall.on_punctual_timer(now);
            }
            return;
        }

        self.detector.stall.on_late_timer(deadline, now);
        if is_timeout {
            self.counters.stalls += 1;
            self.detector.awareness.raise_score(self.config.awareness_max);
            self.detector.probe = None;
            self.clear_probe_timers();
            self.drop_indirect_probes();
            self.extend_suspicions(now, now.since(deadline));
        }
    }

    /// Returns true if a message is the target's answer to the running probe.
    pub(super) fn answers_probe(&self, from: A, message: &Message<'_, A>) -> bool {
        let Message::Ack { seq } = *message else { return false };
        self.detector
            .probe
            .as_ref()
            .is_some_and(|probe| probe.addr == from && probe.expects(seq))
    }

    /// Handles an `Ack`. It answers the running probe if it comes from the target or from a helper that was asked.
    /// Otherwise it may belong to an indirect probe for another member.
    pub(super) fn on_ack(&mut self, now: Instant, from: A, seq: u32) {
        let members = &self.members;
        let answered_probe = self.detector.probe.as_mut().filter(|probe| {
            probe.expects(seq) && (probe.addr == from || members.find(&from).is_some_and(|slot| probe.has_helper(slot)))
        });
        let Some(probe) = answered_probe else {
            self.on_inquiry_ack(seq);
            self.pass_on_ack(from, seq);
            return;
        };

        let target = probe.target;
        if !probe.acked {
            probe.acked = true;
            self.detector.awareness.on_probe_success();
            let probes_answered = self.members.row(target).probes_answered.saturating_add(1);
            self.members.set_probes_answered(target, probes_answered);
        }

        if probe.addr == from {
            self.detector.detours.remove(&target);
            if let Some(rtt) = probe.measure_round_trip(seq, now) {
                self.on_round_trip(target, from, rtt);
            }
        } else {
            self.detector.detours.insert(target, self.members.find(&from));
        }

        self.clear_probe_timers();
    }

    /// Feeds a measured round trip to the timeout estimate and the network coordinates, and reports it to the
    /// application.
    fn on_round_trip(&mut self, slot: Slot, addr: A, rtt: Duration) {
        // Another member may have taken the slot since the ping was sent.
        if self.members.get(slot).is_some_and(|row| row.addr == addr) {
            self.detector.record_round_trip(slot, rtt, &self.config);
        }

        if let Some(coordinates) = &mut self.coordinates {
            coordinates.on_round_trip(&addr, rtt, &mut self.rng);
        }

        self.events.push_back(Event::Rtt { addr, rtt });
    }

    pub(super) fn on_nack(&mut self, from: A, seq: u32) {
        let Some(helper) = self.members.find(&from) else { return };
        if let Some(probe) = self.detector.probe.as_mut().filter(|probe| probe.seq == seq) {
            probe.on_nack(helper);
        }
    }

    /// Handles a claim about this node. A claim that it is suspect, dead or left is refuted by raising the incarnation.
    /// If the node is claimed to be alive in a higher incarnation, it adopts that incarnation.
    pub(super) fn on_claim_about_self(&mut self, now: Instant, claim: Claim, reported_by: A) {
        let me = self.members.me();
        let known = self.members.row(me).claim();

        // A process this young cannot have been declared dead yet, so a claim that it is dead or has left is about an
        // earlier process at its address.
        let is_young = self.ledgers.uptime(now) < self.config.probe_interval * self.config.suspicion_multiplier.into();
        let is_new_life = is_young && known.incarnation == 0 && !claim.state.is_live();
        let incarnation = if is_new_life {
            next_life(claim.incarnation)
        } else {
            next_incarnation(claim.incarnation)
        };

        let leaving = matches!(self.phase, NodePhase::Leaving(_) | NodePhase::Left);
        if leaving || !claim.supersedes(known) || incarnation == known.incarnation {
            return;
        }

        if claim.state == MemberState::Alive {
            // The claim is about an earlier run of this node, or about another node with the same address. It is
            // adopted instead of refuted, because two nodes that both refuted it would outbid each other for ever.
            self.counters.incarnations_adopted += 1;
            self.members.set(me, claim, None);
            return;
        }

        // Claims that this node is dead or has left are refuted at a limited rate, in case members keep making them.
        if !claim.state.is_live() && !self.return_backoff.try_acquire(now, self.config.probe_interval) {
            self.counters.returns_deferred += 1;
            return;
        }

        if claim.incarnation == known.incarnation {
            self.detector.awareness.raise_score(self.config.awareness_max);
        }

        self.counters.refutations += 1;
        self.raise_incarnation(incarnation);
        self.events
            .push_back(Event::Refuted { claim, reported_by, incarnation });
    }
}
