//! The state of SWIM's failure detection: the running probe, the suspicions, and the health of this node itself.

pub(crate) mod awareness;
pub(crate) mod indirect;
pub(crate) mod inquiry;
pub(crate) mod probe;
pub(crate) mod round_trips;
pub(crate) mod stall;
pub(crate) mod suspicion;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::base::time::Instant;
use crate::config::Config;
use crate::members::Slot;
use awareness::Awareness;
use indirect::IndirectProbe;
use inquiry::Inquiry;
use probe::{Probe, ProbeTimeouts, SEQ_MODULUS};
use round_trips::RoundTrips;
use stall::StallTracker;
use suspicion::Suspicion;

/// State of failure detection. `node/probing.rs` and `node/indirect.rs` act on it.
#[derive(Debug)]
pub(crate) struct FailureDetector<A> {
    /// Probe of the running protocol period.
    pub(crate) probe: Option<Probe<A>>,
    /// The probes that this node runs as a helper for other members.
    pub(crate) indirect_probes: Vec<IndirectProbe<A>>,
    pub(crate) suspicions: BTreeMap<Slot, Suspicion<A>>,
    /// The inquiries about live members whose connections have ended.
    pub(crate) inquiries: BTreeMap<Slot, Inquiry>,
    /// Members that this node could not reach directly, each with the helper that did reach it. `None` means that some
    /// helpers answered, but none of them had reached the member.
    pub(crate) detours: BTreeMap<Slot, Option<Slot>>,
    /// An accused member whose incarnation is at the maximum. It cannot refute the accusation, so it is probed out of
    /// turn.
    pub(crate) accused: Option<Slot>,
    /// This node's local health score.
    pub(crate) awareness: Awareness,
    pub(crate) round_trips: RoundTrips,
    /// The times at which this node last heard from others, and last stalled.
    pub(crate) stall: StallTracker,
    /// The sequence number of this node's next own ping.
    next_seq: u32,
    /// The counter behind `next_indirect_seq`.
    indirect_seq_counter: u32,
    /// The counter behind `next_inquiry_seq`.
    inquiry_seq_counter: u32,
}

impl<A: Copy + Eq> FailureDetector<A> {
    /// Creates an idle detector. `first_seq`, modulo `SEQ_MODULUS`, is the sequence number of the first ping.
    pub(crate) fn new(now: Instant, first_seq: u32) -> Self {
        Self {
            probe: None,
            indirect_probes: Vec::new(),
            suspicions: BTreeMap::new(),
            inquiries: BTreeMap::new(),
            detours: BTreeMap::new(),
            accused: None,
            awareness: Awareness::default(),
            round_trips: RoundTrips::default(),
            stall: StallTracker::new(now),
            next_seq: first_seq % SEQ_MODULUS,
            indirect_seq_counter: 0,
            inquiry_seq_counter: 0,
        }
    }

    /// Starts the probe of a protocol period. Returns the sequence number of its first ping, and its timeouts.
    pub(crate) fn start_probe(&mut self, now: Instant, target: Slot, addr: A, config: &Config) -> (u32, ProbeTimeouts) {
        let Config { probe_timeout, probe_pings, .. } = *config;
        let margin_min = config.retransmission_min();
        let rto = self
            .round_trips
            .retransmission_timeout(target, margin_min)
            .filter(|_| measures_round_trips(config));
        // The worse this node's own health, the longer it waits.
        let rto = rto.map(|rto| self.awareness.scale(rto));
        let timeouts = ProbeTimeouts::new(self.awareness.scale(probe_timeout), probe_pings, rto);

        let seq = self.next_seq;
        self.next_seq = (seq + 1) % SEQ_MODULUS;
        self.probe = Some(Probe::new(target, addr, seq, now, timeouts));
        (seq, timeouts)
    }

    /// Records another ping of the running probe. Returns the target, the ping's sequence number and the time until the
    /// next ping, or `None` if there is no unanswered probe or it has used up its pings.
    pub(crate) fn repeat_ping(&mut self, now: Instant) -> Option<(A, u32, Duration)> {
        let probe = self.probe.as_mut().filter(|probe| !probe.acked)?;
        let seq = probe.record_repeat(now)?;
        self.next_seq = (seq + 1) % SEQ_MODULUS;
        Some((probe.addr, seq, probe.timeouts.retry_interval))
    }

    /// Returns the sequence number for a ping on behalf of another member. These numbers never collide with the numbers
    /// of this node's own pings.
    pub(crate) fn next_indirect_seq(&mut self) -> u32 {
        self.indirect_seq_counter = (self.indirect_seq_counter + 1) % SEQ_MODULUS;
        SEQ_MODULUS + self.indirect_seq_counter
    }

    /// Returns the sequence number for the pings of an inquiry. These numbers follow those of the pings to a successor.
    pub(crate) fn next_inquiry_seq(&mut self) -> u32 {
        self.inquiry_seq_counter = (self.inquiry_seq_counter + 1) % SEQ_MODULUS;
        3 * SEQ_MODULUS + self.inquiry_seq_counter
    }

    /// Adds a measured round trip, if the configuration asks for measurements.
    pub(crate) fn record_round_trip(&mut self, slot: Slot, rtt: Duration, config: &Config) {
        if measures_round_trips(config) {
            self.round_trips.add_sample(slot, rtt);
        }
    }
}

/// Returns true if the configuration lets measured round trips shorten the probe timeout.
pub(crate) fn measures_round_trips(config: &Config) -> bool {
    config.probe_timeout_min < config.probe_timeout
}
