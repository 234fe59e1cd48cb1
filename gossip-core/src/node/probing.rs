//! Failure detection: probes, suspicions, deaths (SWIM §3, §4.2; Lifeguard).

use core::time::Duration;

use super::membership::Source;
use super::timers::Timer;
use super::transmit::Content;
use super::{Node, Phase, next_tick};
use crate::api::Event;
use crate::base::time::Instant;
use crate::config::{ACCUSERS_MAX, HELPERS_MAX};
use crate::detection::probe::ProbeTimeouts;
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, next_incarnation, next_life};
use crate::wire::Message;

impl<A: Address> Node<A> {
    /// A protocol period ends, and the next begins.
    pub(super) fn on_protocol_period(&mut self, now: Instant, deadline: Instant) {
        // First, because it changes the health score, which scales the period and the timeout within it.
        self.finish_probe(now);
        // A node without others has no probes that could lower its score, and must go on calling.
        let interval = self.config.probe_interval;
        let period = if self.members.peers() == 0 { interval } else { self.detector.awareness.scale(interval) };
        self.timers.set(Timer::Probe, next_tick(now, deadline, period));
        if matches!(self.phase, Phase::Leaving(_)) {
            return;
        }
        self.contact_outsiders(now);
        // Forged accusations can take only every second probe.
        let accused = self.detector.accused.take_if(|_| self.counters.probes.is_multiple_of(2));
        let accused = accused.filter(|&slot| self.members.get(slot).is_some_and(|row| row.state.is_live()));
        let Some(target) = accused.or_else(|| self.members.next_probe(&mut self.rng)) else { return };
        let addr = self.members.row(target).addr;
        let (seq, timeouts) = self.detector.start_probe(now, target, addr, &self.config);
        self.counters.probes += 1;
        self.timers.set(Timer::ProbeTimeout, now + timeouts.help);
        if self.config.probe_pings > 1 {
            self.timers.set(Timer::ProbeRetry, now + timeouts.first);
        }
        self.send(addr, Message::Ping { seq });
    }

    /// The probe has no answer yet: repeats the ping.
    pub(super) fn on_probe_retry(&mut self, now: Instant) {
        let Some((to, seq, next)) = self.detector.repeat_ping(now) else { return };
        self.timers.set(Timer::ProbeRetry, now + next);
        self.counters.probes_retried += 1;
        self.enqueue_short(to, Content::Plain(Message::Ping { seq }));
    }

    /// The direct answer is overdue: asks helpers.
    pub(super) fn on_probe_timeout(&mut self, now: Instant, deadline: Instant) {
        let Some(probe) = self.detector.probe.as_mut().filter(|probe| !probe.acked) else { return };
        let timeout = self.detector.awareness.scale(self.config.probe_timeout);
        let configured = ProbeTimeouts::new(timeout, self.config.probe_pings, None);
        let was_shortened = core::mem::replace(&mut probe.timeouts, configured).help < configured.help;
        // If this timer is served late, the answer may wait unread. With the configured time it would not.
        if was_shortened && now.since(deadline) >= configured.repeat {
            self.timers.set(Timer::ProbeTimeout, (probe.sent() + configured.help).max(now));
            return;
        }
        let (target, seq, addr) = (probe.target, probe.seq, probe.addr);
        self.counters.probes_indirect += 1;
        if !self.detector.suspicions.contains_key(&target) {
            self.detector.stall.on_unanswered();
        }
        self.draw_helpers(target);
        for i in 0..self.drawn.len() {
            if let Some(probe) = &mut self.detector.probe {
                probe.ask(self.drawn[i]);
            }
            self.send(self.members.row(self.drawn[i]).addr, Message::PingReq { seq, target: addr });
        }
    }

    /// Draws the helpers of an indirect probe. If the path to the target is cut, the helper that reached it last goes first. If none did,
    /// as many as possible are asked. A helper that reaches another such member is likely to reach this one too.
    fn draw_helpers(&mut self, target: Slot) {
        let detour = self.detector.detours.get(&target).copied().filter(|_| self.config.indirect_probes > 0);
        let is_live = |helper: &Slot| self.members.get(*helper).is_some_and(|row| row.state.is_live());
        let known = detour.flatten().filter(is_live);
        let likely = self.detector.detours.values().flatten().copied().find(|other| *other != target && is_live(other));
        let count = match (detour, known) {
            (_, Some(_)) => 1,
            (Some(_), None) => HELPERS_MAX,
            (None, None) => usize::from(self.config.indirect_probes),
        };
        self.members.random_peers(count, Some(target), &mut self.rng, &mut self.drawn);
        if let Some(helper) = known {
            self.drawn.retain(|&other| other != helper);
            self.drawn.push(helper);
        } else if let Some(helper) = likely.filter(|helper| self.drawn.len() > 1 && !self.drawn.contains(helper)) {
            self.drawn[0] = helper;
        }
    }

    pub(super) fn clear_probe_timers(&mut self) {
        self.timers.clear(Timer::ProbeTimeout);
        self.timers.clear(Timer::ProbeRetry);
    }

    fn finish_probe(&mut self, now: Instant) {
        self.clear_probe_timers();
        let Some(probe) = self.detector.probe.take().filter(|probe| !probe.acked) else { return };
        self.counters.probes_failed += 1;
        let (helpers, nacks) = (probe.helpers(), probe.nacks());
        self.detector.awareness.on_probe_failure(helpers, helpers - nacks, self.config.awareness_max);
        self.events.push_back(Event::ProbeFailed { addr: probe.addr, helpers, nacks });
        // Unless another member has the slot now.
        if self.members.get(probe.target).is_some_and(|row| row.addr == probe.addr) {
            if nacks > 0 {
                self.detector.detours.insert(probe.target, None);
            }
            // The measured round trips do not tell when the member will answer again.
            self.detector.round_trips.forget(probe.target);
            self.suspect(now, probe.target);
        }
    }

    /// This node itself suspects a member.
    fn suspect(&mut self, now: Instant, slot: Slot) {
        let claim = self.members.row(slot).claim();
        if claim.incarnation == INCARNATION_MAX {
            self.detector.accused = Some(slot);
        }
        match claim.state {
            MemberState::Alive => {
                self.counters.suspicions += 1;
                self.accuse(now, slot, Claim { state: MemberState::Suspect, ..claim });
            }
            MemberState::Suspect => {
                self.confirm_suspicion(slot, self.local(), None);
                // Anti-entropy does not cover suspicions, so nothing else repairs one that reached no live member.
                if self.has_extensions() {
                    self.updates.insert(slot);
                }
            }
            MemberState::Dead | MemberState::Left => {}
        }
    }

    /// Accepts an accusation of this node itself.
    fn accuse(&mut self, now: Instant, slot: Slot, claim: Claim) {
        let source = Source { reported_by: None, accuser: self.local(), is_listed: false };
        self.apply(now, slot, claim, None, source);
    }

    /// `accuser` suspects a suspect as well. Returns true if that is news.
    pub(super) fn confirm_suspicion(&mut self, slot: Slot, accuser: A, reported_by: Option<A>) -> bool {
        let Some(suspicion) = self.detector.suspicions.get_mut(&slot) else { return false };
        if !suspicion.confirm(accuser) {
            return false;
        }
        self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
        let (addr, confirmations) = (self.members.row(slot).addr, suspicion.confirmations());
        self.events.push_back(Event::SuspicionConfirmed { addr, accuser, confirmations, reported_by });
        self.updates.insert(slot);
        self.review_suspicions();
        true
    }

    /// Shortens the suspicions that nobody is left to confirm, because all others are accusers or silent suspects.
    /// They end one probe interval after the last of those suspects has had its time to refute. A node that was
    /// unhealthy before may only be losing their datagrams, and shortens none.
    pub(super) fn review_suspicions(&mut self) {
        let Self { config, detector, members, timers, .. } = self;
        let witnesses = members.live() as usize - detector.suspicions.len();
        // With one more than can accuse, all limits are lifted.
        if witnesses > ACCUSERS_MAX + 1 || !self.is_current {
            return;
        }
        let end = detector.suspicions.values().map(|it| it.earliest_end() + config.probe_interval).max();
        let are_silent = detector.suspicions.values().all(|suspicion| !suspicion.is_heard);
        let end = end.filter(|_| are_silent && detector.awareness.was_healthy());
        let is_witness =
            |addr: &&A| members.find(addr).is_some_and(|slot| members.row(slot).state == MemberState::Alive);
        for (&slot, suspicion) in &mut detector.suspicions {
            let (before, accusers) = (suspicion.deadline(), suspicion.accusers().iter().filter(is_witness).count());
            suspicion.limit(end.filter(|_| accusers >= witnesses));
            if suspicion.deadline() != before {
                timers.set(Timer::Suspicion(slot), suspicion.deadline());
            }
        }
    }

    /// A suspect has sent a datagram, so it may yet confirm the suspicions of others.
    #[cold]
    pub(super) fn on_suspect_heard(&mut self, slot: Slot) {
        if self.detector.suspicions.get_mut(&slot).is_some_and(|it| !core::mem::replace(&mut it.is_heard, true)) {
            self.review_suspicions();
        }
    }

    /// Another member declared a live one dead. It may have been cut off itself, so for this node that is only an accusation: the member
    /// can still refute it. The suspicion is as short as any, because the other one has waited already.
    pub(super) fn on_reported_death(&mut self, now: Instant, slot: Slot, incarnation: u32, reported_by: A) {
        let claim = Claim { incarnation, state: MemberState::Suspect };
        if claim.supersedes(self.members.row(slot).claim()) {
            let source = Source { reported_by: Some(reported_by), accuser: reported_by, is_listed: false };
            self.apply(now, slot, claim, None, source);
        } else {
            self.counters.updates_stale += 1;
        }
        if let Some(suspicion) = self.detector.suspicions.get_mut(&slot) {
            suspicion.shorten(reported_by);
            self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
        }
    }

    /// The suspect did not refute in time.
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
        self.accuse(now, slot, Claim { incarnation, state: MemberState::Dead });
    }

    /// Returns true if this node hears nobody. Then the fault is likely its own, and a suspect could not refute.
    fn is_cut_off(&self, now: Instant) -> bool {
        self.detector.stall.is_silent(now, self.config.probe_interval.saturating_mul(2))
            && self.members.peers() as usize > self.detector.suspicions.len()
    }

    /// A datagram was accepted. After a long silence this node itself may have been cut off. Then nobody received its accusations, and the
    /// suspects could not refute. So that time does not count, and the suspicions are sent again.
    #[inline]
    pub(super) fn on_silence_ended(&mut self, now: Instant) {
        let Some(silence) = self.detector.stall.on_datagram(now) else { return };
        if silence > self.config.probe_interval.saturating_mul(2) {
            self.extend_suspicions(now, silence);
            self.detector.suspicions.keys().for_each(|&slot| self.updates.insert(slot));
        }
    }

    /// Extends all suspicions by a time in which this node could not hear a refutation.
    pub(super) fn extend_suspicions(&mut self, now: Instant, span: Duration) {
        for (&slot, suspicion) in &mut self.detector.suspicions {
            suspicion.extend(now, span);
            self.timers.set(Timer::Suspicion(slot), suspicion.deadline());
        }
    }

    /// Checks whether the driver serves a timer far too late: it was starved, suspended or swapped out. Answers may have arrived in time
    /// and wait unread, so nobody is accused for that time.
    pub(super) fn check_for_stall(&mut self, now: Instant, is_timeout: bool) {
        let Some(deadline) = self.timers.first_periodic().filter(|&due| due <= now && self.phase != Phase::Left) else {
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
            self.detector.awareness.on_bad_sign(self.config.awareness_max);
            self.detector.probe = None;
            self.clear_probe_timers();
            self.drop_indirect_probes();
            self.extend_suspicions(now, now.since(deadline));
        }
    }

    /// Returns true if a message is the target's answer to the running probe.
    pub(super) fn answers_probe(&self, from: A, message: &Message<'_, A>) -> bool {
        let Message::Ack { seq } = *message else { return false };
        self.detector.probe.as_ref().is_some_and(|probe| probe.addr == from && probe.expects(seq))
    }

    pub(super) fn on_ack(&mut self, now: Instant, from: A, seq: u32) {
        let members = &self.members;
        let answers = |addr: A, asked: &dyn Fn(Slot) -> bool| addr == from || members.find(&from).is_some_and(asked);
        let Some(probe) = self
            .detector
            .probe
            .as_mut()
            .filter(|probe| probe.expects(seq) && answers(probe.addr, &|helper| probe.asked(helper)))
        else {
            self.pass_on_ack(from, seq);
            return;
        };
        if !core::mem::replace(&mut probe.acked, true) {
            self.detector.awareness.on_probe_success();
            self.members.set_answers(probe.target, self.members.row(probe.target).answers.saturating_add(1));
        }
        let target = probe.target;
        let rtt = if probe.addr == from { probe.measure(seq, now) } else { None };
        if probe.addr == from {
            self.detector.detours.remove(&target);
        } else {
            self.detector.detours.insert(target, self.members.find(&from));
        }
        if let Some(rtt) = rtt {
            self.on_round_trip(target, from, rtt);
        }
        self.clear_probe_timers();
    }

    fn on_round_trip(&mut self, slot: Slot, addr: A, rtt: Duration) {
        // Another member may have the slot since the ping was sent.
        if self.members.get(slot).is_some_and(|row| row.addr == addr) {
            self.detector.sample(slot, rtt, &self.config);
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

    /// Refutes a claim that this node is suspect, dead or left by a higher incarnation. Adopts a higher incarnation in which it is claimed
    /// alive.
    pub(super) fn refute(&mut self, now: Instant, claim: Claim, reported_by: A) {
        let me = self.members.me();
        let known = self.members.row(me).claim();
        // A process this young cannot have been declared dead, so it has met the end of a former one.
        let is_young = self.ledgers.uptime(now) < self.config.probe_interval * self.config.suspicion_multiplier.into();
        let is_new_life = self.is_current && is_young && known.incarnation == 0 && !claim.state.is_live();
        let incarnation = if is_new_life { next_life(claim.incarnation) } else { next_incarnation(claim.incarnation) };
        let leaving = matches!(self.phase, Phase::Leaving(_) | Phase::Left);
        if leaving || !claim.supersedes(known) || incarnation == known.incarnation {
            return;
        }
        if claim.state == MemberState::Alive {
            // The claim is about a former life of this node, or about another node with its address. Two nodes that both went above it
            // would outdo each other for ever.
            self.counters.incarnations_adopted += 1;
            self.members.set(me, claim, None);
            return;
        }
        if !claim.state.is_live() && !self.return_backoff.allows(now, self.config.probe_interval) {
            self.counters.returns_deferred += 1;
            return;
        }
        if claim.incarnation == known.incarnation {
            self.detector.awareness.on_bad_sign(self.config.awareness_max);
        }
        self.counters.refutations += 1;
        self.raise_incarnation(incarnation);
        self.events.push_back(Event::Refuted { claim, reported_by, incarnation });
    }
}
