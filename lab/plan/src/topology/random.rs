//! Draws a connected random graph in which all nodes have the same number of neighbours.
//!
//! The nodes are put on a ring in a random order, which keeps the graph connected. Each node then gets its remaining
//! edges as *chords* of that ring, in a regular pattern. Finally the chords exchange their ends at random, which
//! destroys the pattern but changes no node's number of neighbours. Unlike drawing edges until they fit, this cannot
//! get stuck, however dense the graph is.

use std::fmt;

use rand_core::SeedableRng as _;
use rand_xoshiro::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};

use super::{Topology, neighbour_lists};
use crate::schedule::below;

/// The seed that the name of a graph leaves out. Names of swept settings, which scripts select by, depend on this.
const UNNAMED_SEED: u64 = 1;

/// The maximum number of neighbours of a node.
const DEGREE_MAX: u32 = 1_000;

/// The maximum number of edges in a graph.
const EDGES_MAX: u64 = 10_000_000;

/// The number of times that each chord tries an exchange. It takes part in as many again as the partner of others.
const EXCHANGES_PER_CHORD: usize = 4;

/// A connected random graph in which all nodes have the same number of neighbours.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RandomGraph {
    /// The number of neighbours of each node, from 2 to 1,000. The graph may have ten million edges. In a cluster that
    /// is too small, all nodes are neighbours. If both this number and the cluster's size are odd, one node has one
    /// neighbour fewer.
    #[serde(rename = "random")]
    #[cfg_attr(test, schemars(range(min = 2, max = DEGREE_MAX)))]
    pub degree: u32,
    /// The seed that gives all clusters of one size the same graph. By default, each repetition draws its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
}

impl RandomGraph {
    /// Returns the sorted neighbours of each node in a cluster of `size`.
    pub(super) fn neighbours(self, size: u32) -> Vec<Vec<u32>> {
        let degree = self.degree.max(2);
        if degree >= size.saturating_sub(1) {
            return Topology::Total.neighbours(size);
        }

        let mut rng = Xoshiro256PlusPlus::seed_from_u64(self.seed.unwrap_or_default());
        let mut ring: Vec<u32> = (0..size).collect();
        for last in (1..ring.len()).rev() {
            ring.swap(last, below(&mut rng, last + 1));
        }

        let mut chords = regular_chords(&ring, degree as usize);
        let ring_edges = edges_at_distance(&ring, 1);
        let mut neighbours = neighbour_lists(size, ring_edges.chain(chords.iter().copied()));

        for _ in 0..EXCHANGES_PER_CHORD {
            exchange_ends(&mut chords, &mut neighbours, &mut rng);
        }
        neighbours
    }

    /// Checks that the graph can be connected, and is not too large at any of `sizes`.
    pub(super) fn check(self, sizes: &[u32]) -> Result<(), String> {
        let degree = self.degree;
        if !(2..=DEGREE_MAX).contains(&degree) {
            return Err(format!(
                "random = {degree} is the number of neighbours of each node, and must be 2 to {DEGREE_MAX}"
            ));
        }

        let size = sizes.iter().copied().max().unwrap_or(0);
        if u64::from(size) * u64::from(degree) / 2 > EDGES_MAX {
            return Err(format!(
                "random = {degree} gives {size} nodes more than {EDGES_MAX} edges: lower it, or remove this size"
            ));
        }
        Ok(())
    }
}

impl fmt::Display for RandomGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "random {}", self.degree)?;
        if let Some(seed) = self.seed.filter(|seed| *seed != UNNAMED_SEED) {
            write!(f, " (seed {seed})")?;
        }
        Ok(())
    }
}

/// Returns the edges from each node to the one that is `distance` places ahead on the ring.
fn edges_at_distance(ring: &[u32], distance: usize) -> impl Iterator<Item = (u32, u32)> {
    (0..ring.len()).map(move |place| (ring[place], ring[(place + distance) % ring.len()]))
}

/// Returns the chords that, together with the ring, give each node `degree` neighbours. They lead to the nearest nodes
/// on both sides, and for an odd degree also to the opposite node.
fn regular_chords(ring: &[u32], degree: usize) -> Vec<(u32, u32)> {
    let near = (2..=degree / 2).flat_map(|distance| edges_at_distance(ring, distance));
    let mut chords: Vec<(u32, u32)> = near.collect();

    if degree % 2 == 1 {
        let half = ring.len() / 2;
        chords.extend(edges_at_distance(ring, half).take(half));
    }
    chords
}

/// Lets each chord a–b try to become a–c, while a random other chord c–d becomes b–d.
fn exchange_ends(chords: &mut [(u32, u32)], neighbours: &mut [Vec<u32>], rng: &mut Xoshiro256PlusPlus) {
    for index in 0..chords.len() {
        let partner = below(rng, chords.len());
        let (a, b) = chords[index];
        let (c, d) = match chords[partner] {
            (c, d) if below(rng, 2) == 0 => (c, d),
            (d, c) => (c, d),
        };

        let can_join = |from: u32, to: u32| from != to && neighbours[from as usize].binary_search(&to).is_err();
        if !can_join(a, c) || !can_join(b, d) {
            continue;
        }

        chords[index] = (a, c);
        chords[partner] = (b, d);
        for (node, old, new) in [(a, b, c), (b, a, d), (c, d, a), (d, c, b)] {
            let list = &mut neighbours[node as usize];
            list.remove(list.partition_point(|&other| other < old));
            list.insert(list.partition_point(|&other| other < new), new);
        }
    }
}
