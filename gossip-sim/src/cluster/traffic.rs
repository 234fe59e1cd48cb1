//! Generates application traffic in a simulated cluster: every node sends a message to a random other node at equal
//! intervals.

use std::time::Duration;

use gossip_core::Bytes;
use gossip_core::raw::Command;

use super::run::SimEvent;
use super::{Cluster, nanos};
use crate::addresses::{Addresses, NodeId};
use crate::network::mix;
use crate::observe::Observer;

/// Messages that applications send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Traffic {
    /// Time between two messages of a node. Each node has a phase of its own.
    pub every: Duration,
    /// Length of a message in bytes.
    pub len: usize,
}

/// The state of the traffic while it runs.
#[derive(Debug)]
pub(super) struct PeriodicTraffic {
    /// The interval between two messages of a node, in nanoseconds.
    interval_ns: u64,
    payload: Bytes,
    seed: u64,
    /// The number of hosts that existed when the traffic began.
    host_count: u32,
}

impl PeriodicTraffic {
    /// Draws the receiver of the message that the host `id` sends at the time `at`. Returns `None` if there is no other
    /// host.
    fn draw_receiver(&self, id: NodeId, at: u64) -> Option<NodeId> {
        let others = self.host_count.checked_sub(1).filter(|&others| others > 0)?;
        let random_bits = mix(mix(self.seed.wrapping_add(at)) ^ u64::from(id));
        let other = ((u128::from(random_bits) * u128::from(others)) >> 64) as u32;
        // Skips the sender's own id.
        Some(other + u32::from(other >= id))
    }
}

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Makes the applications of all existing hosts send messages. A message to a host that the sender does not know is
    /// not sent. Another call replaces the traffic, and `None` stops it.
    ///
    /// # Panics
    /// If the interval is zero.
    pub fn set_traffic(&mut self, traffic: Option<Traffic>) {
        self.traffic_generation += 1;
        self.traffic = None;
        let Some(Traffic { every, len }) = traffic else { return };
        assert!(!every.is_zero(), "an interval of zero");

        let running = PeriodicTraffic {
            interval_ns: nanos(every),
            payload: vec![7; len].into(),
            seed: netem::seed::child(self.seed, "traffic"),
            host_count: self.hosts.len() as u32,
        };

        let generation = self.traffic_generation;
        for id in 0..running.host_count {
            let phase = mix(running.seed ^ u64::from(id)) % running.interval_ns;
            self.push_event(self.now + phase, SimEvent::Traffic { id, generation });
        }
        self.traffic = Some(running);
    }

    /// Sends a host's next message, and schedules the following one. Does nothing if `generation` identifies traffic
    /// that has since been replaced.
    pub(super) fn on_traffic(&mut self, id: NodeId, generation: u32) {
        let Some(running) = self.traffic.as_ref().filter(|_| generation == self.traffic_generation) else {
            return;
        };

        let next = self.now + running.interval_ns;
        if let Some(target) = running.draw_receiver(id, self.now)
            && self.is_up(id)
            && !self.has_left(id)
        {
            let payload = running.payload.clone();
            let _ = self.command(id, Command::Send { to: A::of(target), payload });
        }
        self.push_event(next, SimEvent::Traffic { id, generation });
    }
}
