//! The simulated network between the nodes of a user's program. It is the plan's `[network]`, except on those edges of
//! the topology that have a delay or a loss of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use event_log::plan::{Plan, RunKey};

use crate::network::{DrawKey, NetworkSeeds};
use crate::run::network::network;
use crate::{Fate, Latency, Network, NodeId};

pub(super) struct Links {
    network: Network,
    /// The networks of single edges, by their lower and their higher end.
    by_edge: BTreeMap<(NodeId, NodeId), Network>,
    seeds: NetworkSeeds,
    time_per_byte: Duration,
}

impl Links {
    pub(super) fn new(plan: &Plan, key: &RunKey, seed: u64) -> Result<Self, String> {
        let description = plan.network_of(&key.setting);
        let network = network(&description)?;

        let mut by_edge = BTreeMap::new();
        for edge in plan.topology_of(&key.setting).edge_properties(key.size) {
            let mut of_edge = network.clone();
            if let Some(delay) = edge.delay {
                of_edge.latency = Latency::Constant(delay.get());
            }
            if let Some(loss) = edge.loss {
                of_edge.loss = loss.value();
            }
            by_edge.insert(undirected(edge.ends), of_edge);
        }

        Ok(Self {
            network,
            by_edge,
            seeds: NetworkSeeds::new(seed),
            time_per_byte: description.time_per_byte.get(),
        })
    }

    /// Draws the time until each copy of a message of `len` bytes arrives. A lost message has no copy, and a duplicated
    /// one has two.
    pub(super) fn draw_delays(&self, key: DrawKey, len: usize) -> impl Iterator<Item = Duration> + use<> {
        let network = self.by_edge.get(&undirected((key.from, key.to)));
        let latencies = match network.unwrap_or(&self.network).draw_fate(&self.seeds, key, len) {
            Fate::Sent { delay } => [Some(delay), None],
            Fate::Twice { delays } => delays.map(Some),
            Fate::Dropped(_) => [None, None],
        };

        let transmission = self.time_per_byte.saturating_mul(len as u32);
        latencies
            .into_iter()
            .flatten()
            .map(move |latency| latency + transmission)
    }
}

fn undirected((one, other): (NodeId, NodeId)) -> (NodeId, NodeId) {
    (one.min(other), one.max(other))
}
