//! Failure detection: the running probe, the suspicions, and the health of this node itself.

pub(crate) mod awareness;
pub(crate) mod indirect;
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
use probe::{Probe, ProbeTimeouts, SEQUENCES};
use round_trips::RoundTrips;
use stall::Stall;
use suspicion::Suspicion;

/// State of failure detection. `node/probing.rs` and `node/indirect.rs` act on it.
#[derive(Debug)]
pub(crate) struct Detector<A> {
    /// Probe of the running protocol period.
    pub(crate) probe: Option<Probe<A>>,
    /// Probes made for others.
    pub(crate) indirect: Vec<IndirectProbe<A>>,
    pub(crate) suspicions: BTreeMap<Slot, Suspicion<A>>,
    /// Members that this node did not reach by itself, each with the helper that did. `None`: some helpers answered, and none of them had
    /// reached it.
    pub(crate) detours: BTreeMap<Slot, Option<Slot>>,
    /// An accused member in the highest incarnation. It cannot refute, so it is probed out of turn.
    pub(crate) accused: Option<Slot>,
    pub(crate) awareness: Awareness,
    pub(crate) round_trips: RoundTrips,
    pub(crate) stall: Stall,
    next_seq: u32,
    last_indirect: u32,
}

impl<A: Copy + Eq> Detector<A> {
    /// `first_seq` is the number of the first ping.
    pub(crate) fn new(now: Instant, first_seq: u32) -> Self {
        Self {
            probe: None,
            indirect: Vec::new(),
            suspicions: BTreeMap::new(),
            detours: BTreeMap::new(),
            accused: None,
            awareness: Awareness::default(),
            round_trips: RoundTrips::default(),
            stall: Stall::new(now),
            next_seq: first_seq % SEQUENCES,
            last_indirect: 0,
        }
    }

    /// Starts the probe of a period. Returns the number of its first ping and its timeouts.
    pub(crate) fn start_probe(&mut self, now: Instant, target: Slot, addr: A, config: &Config) -> (u32, ProbeTimeouts) {
        let Config { probe_timeout, probe_pings, .. } = *config;
        let least = config.retransmission_min();
        let rto = self.round_trips.retransmission_timeout(target, least).filter(|_| measures(config));
        let rto = rto.map(|rto| self.awareness.scale(rto));
        let timeouts = ProbeTimeouts::new(self.awareness.scale(probe_timeout), probe_pings, rto);
        let seq = self.next_seq;
        self.next_seq = (seq + 1) % SEQUENCES;
        self.probe = Some(Probe::new(target, addr, seq, now, timeouts));
        (seq, timeouts)
    }

    /// Repeats the ping of a probe without an answer. Returns the target, the number of the ping and the time until the next one.
    pub(crate) fn repeat_ping(&mut self, now: Instant) -> Option<(A, u32, Duration)> {
        let probe = self.probe.as_mut().filter(|probe| !probe.acked)?;
        let seq = probe.repeat(now)?;
        self.next_seq = (seq + 1) % SEQUENCES;
        Some((probe.addr, seq, probe.timeouts.repeat))
    }

    /// Returns the number of a ping for another member. These numbers differ from those of this node's own pings.
    pub(crate) fn next_indirect_seq(&mut self) -> u32 {
        self.last_indirect = (self.last_indirect + 1) % SEQUENCES;
        SEQUENCES + self.last_indirect
    }

    /// Adds a measured round trip, if the configuration asks for measurements.
    pub(crate) fn sample(&mut self, slot: Slot, rtt: Duration, config: &Config) {
        if measures(config) {
            self.round_trips.sample(slot, rtt);
        }
    }
}

/// Returns true if round trips shorten the probe timeout.
fn measures(config: &Config) -> bool {
    config.probe_timeout_min < config.probe_timeout
}
