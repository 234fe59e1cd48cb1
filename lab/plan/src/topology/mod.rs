//! Defines the topology of an experiment: the graph of neighbours that is proposed to nodes which run a Maelstrom
//! program instead of Hearsay. The graph is a built-in shape, is drawn at `random`, or is read from a `file`.

mod file;
mod random;
mod routes;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

pub use self::file::{EdgeFile, EdgeProperties};
pub use self::random::RandomGraph;
pub use self::routes::{Route, Routes};
use super::{Network, Plan};

/// The forms of a topology, for messages.
const EXPECTED: &str = "\"total\", \"grid\", \"line\", \"tree\", \"tree3\", \"tree4\", { random = 5 } or \
                        { file = \"edges.csv\" }";

/// An undirected graph on the nodes of a cluster of any size.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Topology {
    /// Every node is a neighbour of every other node.
    #[default]
    Total,
    /// The nodes form rows of ⌈√N⌉. The neighbours of a node are the nodes above, below and beside it.
    Grid,
    /// The neighbours of a node are the previous node and the next node.
    Line,
    /// A binary tree with the first node at its root. `"tree2"` means the same.
    Tree,
    /// A tree in which a node has up to three children. It is filled level by level, from the first node at its root.
    Tree3,
    /// A tree in which a node has up to four children.
    Tree4,
    /// The edges come from a file.
    #[serde(untagged)]
    File(EdgeFile),
    /// A connected random graph in which all nodes have the same number of neighbours.
    #[serde(untagged)]
    Random(RandomGraph),
}

impl Topology {
    /// Returns the sorted neighbours of each node in a cluster of `size`. Edges of a file that lead to nodes outside
    /// the cluster are omitted.
    #[must_use]
    pub fn neighbours(&self, size: u32) -> Vec<Vec<u32>> {
        let tree = |children: u32| neighbour_lists(size, (1..size).map(|node| ((node - 1) / children, node)));

        match self {
            Self::Total => (0..size)
                .map(|node| (0..size).filter(|other| *other != node).collect())
                .collect(),
            Self::Grid => {
                let side = size.saturating_sub(1).isqrt() + 1;
                let horizontal = (1..size).filter(|node| node % side != 0).map(|node| (node - 1, node));
                let vertical = (side..size).map(|node| (node - side, node));
                neighbour_lists(size, horizontal.chain(vertical))
            }
            Self::Line => tree(1),
            Self::Tree => tree(2),
            Self::Tree3 => tree(3),
            Self::Tree4 => tree(4),
            Self::File(file) => neighbour_lists(size, file.edges_within(size)),
            Self::Random(random) => random.neighbours(size),
        }
    }

    /// Returns the graph of the repetition whose seed is `run_seed`.
    #[must_use]
    pub fn drawn(&self, run_seed: u64) -> Cow<'_, Self> {
        match *self {
            Self::Random(RandomGraph { degree, seed: None }) => {
                let seed = Some(netem::seed::child(run_seed, "graph"));
                Cow::Owned(Self::Random(RandomGraph { degree, seed }))
            }
            _ => Cow::Borrowed(self),
        }
    }

    /// Returns the edges inside a cluster of `size` that have a delay or a loss of their own, sorted by their ends.
    #[must_use]
    pub fn edge_properties(&self, size: u32) -> Vec<EdgeProperties> {
        match self {
            Self::File(file) => file.properties_within(size),
            _ => Vec::new(),
        }
    }

    /// Returns true if an edge has a delay or a loss of its own. These hold for Hearsay's nodes too.
    #[must_use]
    pub fn has_edge_properties(&self) -> bool {
        matches!(self, Self::File(file) if file.has_properties())
    }

    /// Returns the same graph without delays, losses and the keys that say how to read them. This is what a node is
    /// told, and it fits into one control message.
    #[must_use]
    pub fn without_edge_properties(&self) -> Self {
        match self {
            Self::File(file) => Self::File(EdgeFile::new(file.file.clone(), file.edges.clone())),
            other => other.clone(),
        }
    }

    /// Reads the edges from the file in `folder`. Does nothing for a topology without a file.
    pub(super) fn load_edges(&mut self, folder: &Path) -> Result<(), String> {
        match self {
            Self::File(file) => file.load(folder),
            _ => Ok(()),
        }
    }

    /// Checks that the topology suits clusters of all `sizes`, and the `network` that the plan states beside it. The
    /// built-in shapes need no check.
    pub(super) fn check(&self, sizes: &[u32], network: Option<&Network>) -> Result<(), String> {
        match self {
            Self::File(file) if network.is_none() => file.check(sizes).and_then(|()| file.check_all_have_delays()),
            Self::File(file) => file.check(sizes),
            Self::Random(random) => random.check(sizes),
            _ => Ok(()),
        }
    }
}

/// Returns the sorted neighbours that `edges` give to each of `size` nodes.
fn neighbour_lists(size: u32, edges: impl Iterator<Item = (u32, u32)>) -> Vec<Vec<u32>> {
    let mut neighbours = vec![Vec::new(); size as usize];
    for (a, b) in edges {
        neighbours[a as usize].push(b);
        neighbours[b as usize].push(a);
    }

    for list in &mut neighbours {
        list.sort_unstable();
    }
    neighbours
}

impl Plan {
    /// Returns a one-line summary of each file of edges that the settings use, and a line for each warning about it.
    /// A plan that was read from a manifest has no warnings.
    #[must_use]
    pub fn describe_edge_files(&self) -> BTreeSet<String> {
        let topologies = self.settings.iter().map(|setting| self.topology_of(&setting.name));
        let lines = topologies.flat_map(|topology| match topology {
            Topology::File(file) => file.describe(),
            _ => Vec::new(),
        });
        lines.collect()
    }
}

impl<'de> Deserialize<'de> for Topology {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TopologyVisitor)
    }
}

/// A visitor that accepts either a string (a shape or a file name) or a table.
struct TopologyVisitor;

impl<'de> Visitor<'de> for TopologyVisitor {
    type Value = Topology;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Topology, E> {
        Ok(match text.to_ascii_lowercase().as_str() {
            "total" => Topology::Total,
            "grid" => Topology::Grid,
            "line" => Topology::Line,
            "tree" | "tree2" => Topology::Tree,
            "tree3" => Topology::Tree3,
            "tree4" => Topology::Tree4,
            _ if text.contains(['.', '/']) => Topology::File(EdgeFile::new(text.to_owned(), Vec::new())),
            _ => return Err(E::custom(format!("{text:?} is not a topology: expected {EXPECTED}"))),
        })
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Topology, M::Error> {
        // The key that decides the kind may come last, so the table is read as a whole first.
        let table = Map::deserialize(MapAccessDeserializer::new(map))?;

        let topology = match (table.contains_key("file"), table.contains_key("random")) {
            (true, false) => serde_json::from_value(Value::Object(table)).map(Topology::File),
            (false, true) => serde_json::from_value(Value::Object(table)).map(Topology::Random),
            _ => return Err(Error::custom(format!("expected one of {EXPECTED}"))),
        };
        topology.map_err(Error::custom)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Total => f.write_str("total"),
            Self::Grid => f.write_str("grid"),
            Self::Line => f.write_str("line"),
            Self::Tree => f.write_str("tree"),
            Self::Tree3 => f.write_str("tree3"),
            Self::Tree4 => f.write_str("tree4"),
            Self::File(file) => f.write_str(&file.name_with_keys()),
            Self::Random(random) => random.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shapes_have_their_neighbours() {
        assert_eq!(Topology::Total.neighbours(3), [vec![1, 2], vec![0, 2], vec![0, 1]]);
        assert_eq!(Topology::Line.neighbours(3), [vec![1], vec![0, 2], vec![1]]);
        assert_eq!(
            Topology::Tree.neighbours(5),
            [vec![1, 2], vec![0, 3, 4], vec![0], vec![1], vec![1]]
        );
        assert_eq!(
            Topology::Grid.neighbours(4),
            [vec![1, 2], vec![0, 3], vec![0, 3], vec![1, 2]]
        );
        assert_eq!(
            Topology::Grid.neighbours(5),
            [vec![1, 3], vec![0, 2, 4], vec![1], vec![0, 4], vec![1, 3]]
        );
    }

    #[test]
    fn wider_trees_are_filled_level_by_level() {
        assert_eq!(
            Topology::Tree3.neighbours(8)[..3],
            [vec![1, 2, 3], vec![0, 4, 5, 6], vec![0, 7]]
        );
        assert_eq!(Topology::Tree4.neighbours(7)[..2], [vec![1, 2, 3, 4], vec![0, 5, 6]]);
    }
}
