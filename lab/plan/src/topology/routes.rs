//! Finds the delay and the loss between any two nodes of a topology whose edges have delays or losses of their own.
//!
//! Neighbours use their edge. Other pairs use the path with the least delay, and of those the one with the fewest
//! edges. The plan's network stands in for what an edge does not state, once for a whole path.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use netem::spec::{Probability, Span};
use serde::{Deserialize, Serialize};

use crate::{Plan, RunKey};

/// The number of routes that are kept, which take about 1 GiB. Beyond it, they are searched for again.
const KEPT_ROUTES_MAX: usize = 1 << 25;

/// What a topology does to the datagrams from one node to another. The default leaves everything to the network.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct Route {
    /// The sum of the delays of the edges, if any has one.
    delay: Option<Span>,
    /// True if the network's latency is added to `delay`, because other edges have none.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    adds_latency: bool,
    loss: Option<Probability>,
}

impl Route {
    /// Returns the latency of a datagram, given a function that draws the network's.
    pub fn latency(&self, draw_of_network: impl FnOnce() -> Duration) -> Duration {
        match self.delay {
            None => draw_of_network(),
            Some(delay) if self.adds_latency => delay.get() + draw_of_network(),
            Some(delay) => delay.get(),
        }
    }

    /// Returns the probability that a datagram is lost, given the network's.
    #[must_use]
    pub fn loss(&self, of_network: f64) -> f64 {
        self.loss.map_or(of_network, Probability::value)
    }
}

/// The routes between the nodes of one run. Those from a node are searched for when it first needs more than an edge.
#[derive(Debug)]
pub struct Routes {
    /// The edges of each node, sorted by their other end.
    edges: Vec<Vec<(u32, Route)>>,
    network_loss: f64,
    by_sender: BTreeMap<u32, Vec<Route>>,
}

/// The sums over the edges of a path.
#[derive(Debug, Clone, Copy, Default)]
struct PathSums {
    edges: u32,
    delay: Duration,
    edges_with_delay: u32,
    loss: f64,
    edges_with_loss: u32,
}

impl Plan {
    /// Returns the routes of a run, or `None` if no edge of its topology has a delay or a loss.
    #[must_use]
    pub fn routes(&self, key: &RunKey) -> Option<Routes> {
        let topology = self.topology_of(&key.setting);
        let properties = topology.edge_properties(key.size);
        if properties.is_empty() {
            return None;
        }

        let edge = |one: u32, other: u32| {
            let position = properties.binary_search_by_key(&(one.min(other), one.max(other)), |edge| edge.ends);
            position.map_or_else(
                |_| Route::default(),
                |at| Route {
                    delay: properties[at].delay,
                    adds_latency: false,
                    loss: properties[at].loss,
                },
            )
        };
        let edges = (0..)
            .zip(topology.neighbours(key.size))
            .map(|(node, others)| others.into_iter().map(|other| (other, edge(node, other))).collect());

        Some(Routes {
            edges: edges.collect(),
            network_loss: self.network_of(&key.setting).loss.value(),
            by_sender: BTreeMap::new(),
        })
    }
}

impl Routes {
    /// Returns the route between the nodes with these indices.
    pub fn between(&mut self, from: u32, to: u32) -> Route {
        let Some(edges) = self.edges.get(from as usize) else {
            return Route::default();
        };
        if let Ok(position) = edges.binary_search_by_key(&to, |(other, _)| *other) {
            return edges[position].1;
        }

        if !self.by_sender.contains_key(&from) {
            if self.by_sender.len() * self.edges.len() >= KEPT_ROUTES_MAX {
                self.by_sender.pop_first();
            }
            self.by_sender.insert(from, self.shortest_from(from));
        }
        self.by_sender[&from].get(to as usize).copied().unwrap_or_default()
    }

    /// Returns the route along the shortest path to each node, by Dijkstra's algorithm.
    fn shortest_from(&self, from: u32) -> Vec<Route> {
        let mut best = vec![None; self.edges.len()];
        best[from as usize] = Some(PathSums::default());
        let mut frontier = BinaryHeap::from([Reverse((PathSums::default().length(), from))]);

        while let Some(Reverse((length, node))) = frontier.pop() {
            // The entry is outdated if a shorter path was found since.
            let Some(path) = best[node as usize].filter(|path| path.length() == length) else {
                continue;
            };
            for (other, edge) in &self.edges[node as usize] {
                let longer = path.extended(edge);
                if best[*other as usize].is_none_or(|known| longer.length() < known.length()) {
                    best[*other as usize] = Some(longer);
                    frontier.push(Reverse((longer.length(), *other)));
                }
            }
        }

        let to_route = |path: Option<PathSums>| path.unwrap_or_default().route(self.network_loss);
        best.into_iter().map(to_route).collect()
    }
}

impl PathSums {
    fn length(&self) -> (Duration, u32) {
        (self.delay, self.edges)
    }

    fn extended(self, edge: &Route) -> Self {
        Self {
            edges: self.edges + 1,
            delay: self.delay + edge.delay.unwrap_or_default().get(),
            edges_with_delay: self.edges_with_delay + u32::from(edge.delay.is_some()),
            loss: either(self.loss, edge.loss(0.0)),
            edges_with_loss: self.edges_with_loss + u32::from(edge.loss.is_some()),
        }
    }

    fn route(self, network_loss: f64) -> Route {
        let delay = Span::new(self.delay).unwrap_or(Span::from_millis(u32::MAX));
        let further_loss = if self.edges_with_loss < self.edges {
            network_loss
        } else {
            0.0
        };

        Route {
            delay: (self.edges_with_delay > 0).then_some(delay),
            adds_latency: (1..self.edges).contains(&self.edges_with_delay),
            loss: Probability::new(either(self.loss, further_loss))
                .ok()
                .filter(|_| self.edges_with_loss > 0),
        }
    }
}

/// Returns the probability that at least one of two independent losses happens.
fn either(one: f64, other: f64) -> f64 {
    1.0 - (1.0 - one) * (1.0 - other)
}
