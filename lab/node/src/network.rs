//! Emulates the `[network]` of an experiment's plan at a real node. Each datagram that the node sends to another node
//! is lost, duplicated or held back as the simulator's network would do it, before it enters the real network.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_plan::NodeNetwork;
use netem::Shaper;
use rand_core::SeedableRng as _;
use rand_xoshiro::Xoshiro256PlusPlus;

/// The maximum number of datagrams that are on their way.
const IN_FLIGHT_MAX: usize = 1 << 16;

/// The emulated paths from one node to all others.
#[derive(Debug)]
pub(crate) struct EmulatedNetwork {
    model: NodeNetwork,
    index_by_address: BTreeMap<SocketAddr, u32>,
    rng: Xoshiro256PlusPlus,
    in_flight: Shaper<InFlight>,
    lost: u64,
    /// The traffic that the node has handed to this network.
    accepted: TrafficCount,
    /// The traffic that this network has handed to the socket.
    released: TrafficCount,
}

#[derive(Debug)]
struct InFlight {
    to: SocketAddr,
    datagram: Bytes,
    /// The number of bytes for which the datagram counts.
    len: usize,
}

/// A number of datagrams, and the sum of their bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TrafficCount {
    pub(crate) datagrams: u64,
    pub(crate) bytes: u64,
}

impl TrafficCount {
    fn add(&mut self, len: usize) {
        self.datagrams += 1;
        self.bytes += len as u64;
    }
}

impl EmulatedNetwork {
    /// Creates the network. `nodes` has the addresses of all nodes, by index.
    pub(crate) fn new(seed: u64, model: NodeNetwork, nodes: &[SocketAddr]) -> Self {
        Self {
            model,
            index_by_address: nodes.iter().copied().zip(0..).collect(),
            rng: Xoshiro256PlusPlus::seed_from_u64(netem::seed::child(seed, "network")),
            in_flight: Shaper::new(IN_FLIGHT_MAX),
            lost: 0,
            accepted: TrafficCount::default(),
            released: TrafficCount::default(),
        }
    }

    /// Takes a datagram that is sent at the time `at`, and that counts for `len` bytes. Returns false, and leaves the
    /// datagram to the caller, if its receiver is no node of the experiment.
    pub(crate) fn accept(&mut self, at: Duration, to: SocketAddr, datagram: &[u8], len: usize) -> bool {
        let Some(&index) = self.index_by_address.get(&to) else {
            return false;
        };
        self.accepted.add(len);

        let delays = self.model.draw_delays(index, len, &mut self.rng);
        self.lost += u64::from(delays.is_empty());
        for delay in delays {
            let copy = InFlight {
                to,
                datagram: Bytes::copy_from_slice(datagram),
                len,
            };
            // The error can be ignored: a full queue counts the datagram as dropped.
            let _ = self.in_flight.push(at, at + delay, copy);
        }
        true
    }

    /// Returns the next datagram whose time in the network is over, with its receiver.
    pub(crate) fn release(&mut self, at: Duration) -> Option<(SocketAddr, Bytes)> {
        let (_, InFlight { to, datagram, len }) = self.in_flight.pop_due(at)?;
        self.released.add(len);
        Some((to, datagram))
    }

    pub(crate) fn next_due(&self) -> Option<Duration> {
        self.in_flight.next_due()
    }

    /// Converts the traffic that the socket has sent into the traffic that the node has sent. As in the simulator, a
    /// datagram counts once when it enters the network, even if it is then lost or duplicated.
    pub(crate) fn traffic_of_node(&self, of_socket: TrafficCount) -> TrafficCount {
        TrafficCount {
            datagrams: (of_socket.datagrams + self.accepted.datagrams).saturating_sub(self.released.datagrams),
            bytes: (of_socket.bytes + self.accepted.bytes).saturating_sub(self.released.bytes),
        }
    }

    /// Returns the counters with the names that they have in the records.
    pub(crate) fn counters(&self) -> [(&'static str, u64); 4] {
        [
            ("network_delayed", self.in_flight.released()),
            ("network_late_ns", self.in_flight.late_sum().as_nanos() as u64),
            ("network_lost", self.lost),
            ("network_queue_dropped", self.in_flight.dropped()),
        ]
    }
}
