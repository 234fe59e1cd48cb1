//! Defines the topology of an experiment: the graph of neighbours that is proposed to nodes which run a Maelstrom
//! program instead of Hearsay. The graph is either a built-in shape, or is read from a file of edges.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{ExtendedPlan, node_name};

/// The maximum number of edges in a file. All edges must fit into one control message from the master to a node.
const EDGES_MAX: usize = 50_000;

/// An undirected graph on the nodes of a cluster of any size.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Topology {
    /// Every node is a neighbour of every other node.
    #[default]
    Total,
    /// The nodes form rows of ⌈√N⌉. The neighbours of a node are the nodes above, below and beside it.
    Grid,
    /// The neighbours of a node are the previous node and the next node.
    Line,
    /// A binary tree with the first node at its root.
    Tree,
    /// The edges of a file.
    #[serde(untagged)]
    File(EdgeFile),
}

/// See [`Topology::File`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EdgeFile {
    /// Name of the file, beside the plan.
    pub file: String,
    /// The edges as pairs of node indices. They are filled in when the plan is loaded.
    #[serde(default)]
    pub edges: Vec<(u32, u32)>,
}

impl EdgeFile {
    /// Returns the number of nodes that the edges imply, which is the highest index plus one.
    fn node_count(&self) -> u32 {
        self.edges.iter().map(|(a, b)| a.max(b) + 1).max().unwrap_or(0)
    }

    /// Returns the file's name with its numbers of nodes and edges, so that the user can notice if a heading was
    /// misread as an edge.
    fn summary(&self) -> String {
        let edges = if self.edges.len() == 1 { "edge" } else { "edges" };
        format!(
            "{}: {} nodes and {} {edges}",
            self.file,
            self.node_count(),
            self.edges.len()
        )
    }
}

impl ExtendedPlan {
    /// Returns a one-line summary of each file of edges that the settings use.
    #[doc(hidden)]
    #[must_use]
    pub fn describe_edge_files(&self) -> BTreeSet<String> {
        let topologies = self.plan.settings.iter().map(|setting| self.topology(&setting.name));
        let summaries = topologies.filter_map(|topology| match topology {
            Topology::File(file) => Some(file.summary()),
            _ => None,
        });
        summaries.collect()
    }
}

impl<'de> Deserialize<'de> for Topology {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        const EXPECTED: &str = "\"total\", \"grid\", \"line\", \"tree\" or { file = \"edges.csv\" }";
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
                    "tree" => Topology::Tree,
                    _ if text.contains(['.', '/']) => {
                        Topology::File(EdgeFile { file: text.to_owned(), edges: Vec::new() })
                    }
                    _ => return Err(E::custom(format!("{text:?} is not a topology: expected {EXPECTED}"))),
                })
            }
            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Topology, M::Error> {
                EdgeFile::deserialize(serde::de::value::MapAccessDeserializer::new(map)).map(Topology::File)
            }
        }

        deserializer.deserialize_any(TopologyVisitor)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Total => "total",
            Self::Grid => "grid",
            Self::Line => "line",
            Self::Tree => "tree",
            Self::File(file) => &file.file,
        })
    }
}

impl Topology {
    /// Returns the sorted neighbours of each node in a cluster of `size`. Edges of a file that lead to nodes outside
    /// the cluster are omitted.
    #[must_use]
    pub fn neighbours(&self, size: u32) -> Vec<Vec<u32>> {
        let side = size.saturating_sub(1).isqrt() + 1;
        let edges: Vec<(u32, u32)> = match self {
            Self::Total => {
                return (0..size)
                    .map(|node| (0..size).filter(|other| *other != node).collect())
                    .collect();
            }
            Self::Grid => {
                let horizontal = (1..size).filter(|node| node % side != 0).map(|node| (node - 1, node));
                horizontal.chain((side..size).map(|node| (node - side, node))).collect()
            }
            Self::Line => (1..size).map(|node| (node - 1, node)).collect(),
            Self::Tree => (1..size).map(|node| ((node - 1) / 2, node)).collect(),
            Self::File(file) => file.edges.iter().copied().filter(|(a, b)| a.max(b) < &size).collect(),
        };

        let mut neighbours = vec![Vec::new(); size as usize];
        for (a, b) in edges {
            neighbours[a as usize].push(b);
            neighbours[b as usize].push(a);
        }
        neighbours.iter_mut().for_each(|list| list.sort_unstable());
        neighbours
    }

    /// Reads the edges from the file in `folder`. Does nothing for a built-in shape.
    pub(super) fn load_edges(&mut self, folder: &Path) -> Result<(), String> {
        let Self::File(file) = self else { return Ok(()) };
        let path = folder.join(&file.file);
        let bytes = crate::file::read(&path).map_err(|error| error.to_string());
        let text = bytes.and_then(|bytes| crate::sheet::decode(&bytes));
        let text = text.map_err(|error| format!("{}: {error}", path.display()))?;

        file.edges = parse_edges(&text).map_err(|(line, error)| format!("{}:{line}: {error}", path.display()))?;
        Ok(())
    }

    /// Checks that the largest of `sizes` has room for all nodes of a file, and that the graph is connected at every
    /// size. The built-in shapes need no check.
    pub(super) fn check(&self, sizes: &[u32]) -> Result<(), String> {
        let Self::File(edges @ EdgeFile { file, .. }) = self else {
            return Ok(());
        };
        let nodes = edges.node_count();
        if sizes.iter().all(|size| *size < nodes) {
            return Err(format!(
                "{file} has {nodes} nodes, and no cluster is as large: add {nodes} to the sizes"
            ));
        }

        for &size in sizes {
            let neighbours = self.neighbours(size);
            let mut reached = BTreeSet::from([0]);
            let mut frontier = vec![0];
            while let Some(node) = frontier.pop() {
                frontier.extend(neighbours[node as usize].iter().filter(|other| reached.insert(**other)));
            }

            if let Some(unreached) = (0..size).find(|node| !reached.contains(node)) {
                let unreached = node_name(unreached);
                let first = node_name(0);
                return Err(format!(
                    "in a cluster of {size}, {file} has no path from {first} to {unreached}: add an edge, or remove \
                     this size"
                ));
            }
        }

        Ok(())
    }
}

/// Parses a file with one edge per line, and returns the edges with node indices from 0. The file's nodes count from 0
/// if it has a node 0, and otherwise from 1. An error consists of a line number and a message.
fn parse_edges(text: &str) -> Result<Vec<(u32, u32)>, (usize, String)> {
    let node_number = |cell: &str| {
        cell.strip_prefix(['n', 'N'])
            .unwrap_or(cell)
            .parse::<u16>()
            .ok()
            .map(u32::from)
    };
    let mut edges = BTreeSet::new();
    // Excel may write a line such as `sep=;` to declare the separator.
    let lines = (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim_start_matches('"').starts_with("sep="));
    let mut is_first = true;

    for (line_number, line) in lines {
        // A spreadsheet's error values begin with `#`, but must be reported instead of being skipped as comments.
        let is_error = ["#N/A", "#REF!", "#VALUE!", "#NAME?"]
            .iter()
            .any(|error| line.starts_with(error));
        let line = if is_error {
            line
        } else {
            line.split('#').next().unwrap_or_default()
        };
        let cells: Vec<&str> = line
            .split(|c: char| c.is_whitespace() || ",;|\"".contains(c))
            .filter(|cell| !cell.is_empty())
            .collect();
        let Some(first) = cells.first() else { continue };

        let is_heading = is_first && cells.iter().all(|cell| node_number(cell).is_none());
        is_first = false;
        if is_heading && line.trim_start().starts_with([',', ';']) {
            return Err((
                line_number,
                "the first column is an index: save the edges without it".to_owned(),
            ));
        } else if is_heading {
            continue;
        }

        // NetworkX writes the attributes of an edge after its nodes, as in `0 1 {'weight': 2}`.
        let has_more = cells.get(2).is_some_and(|cell| !cell.starts_with('{'));
        let ends = node_number(first).zip(cells.get(1).and_then(|cell| node_number(cell)));
        let Some((a, b)) = ends.filter(|_| !has_more) else {
            let start: String = line.trim().chars().take(40).collect();
            return Err((
                line_number,
                format!("{start:?} is not an edge: expected two nodes, as in 0,1 or n001,n002"),
            ));
        };
        if a == b {
            return Err((
                line_number,
                format!("this edge leads from {first} to itself: remove it"),
            ));
        }

        edges.insert((a.min(b), a.max(b)));
        if edges.len() > EDGES_MAX {
            return Err((line_number, format!("there are more than {EDGES_MAX} edges")));
        }
    }

    let Some(first_number) = edges.first().map(|(lowest, _)| (*lowest).min(1)) else {
        return Err((
            1,
            "there is no edge: expected two nodes on each line, as in 0,1".to_owned(),
        ));
    };
    Ok(edges
        .into_iter()
        .map(|(a, b)| (a - first_number, b - first_number))
        .collect())
}

#[cfg(test)]
mod tests {
    use rand_core::SeedableRng as _;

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
    fn edges_are_read_as_people_and_programs_write_them() {
        for text in [
            "0 1\n1 2\n",
            "1,2\n3,2\n2,1",
            "source;target\nn001;n002\n\nN002;n003;;\n",
            "# a line\n0 1 {}\n1 2 {'weight': 2} # heavy\n",
            "sep=,\n\"from\",\"to\"\n\"n0\",\"n1\"\nn1\tn2\n",
        ] {
            assert_eq!(parse_edges(text), Ok(vec![(0, 1), (1, 2)]), "{text}");
        }

        for (text, line, part) in [
            ("", 1, "no edge"),
            ("0 1\n2\n", 2, "is not an edge"),
            ("0 1\n#N/A,2\n", 2, "is not an edge"),
            ("0 1 2\n", 1, "is not an edge"),
            ("0 1\na b\n", 2, "is not an edge"),
            ("0 1\n1 1\n", 2, "to itself"),
            (",a,b\n0,0,1\n", 1, "index"),
        ] {
            assert!(
                parse_edges(text).is_err_and(|error| error.0 == line && error.1.contains(part)),
                "{text}"
            );
        }
    }

    #[test]
    fn no_text_breaks_the_parser() {
        let pieces = [
            "0", "1", "n2", "65535", "65536", " ", ",", "\n", "\n", "#", "{", "é", "\"",
        ];
        let mut rng = rand_xoshiro::Xoshiro256PlusPlus::seed_from_u64(1);
        for _ in 0..20_000 {
            let text: String = (0..7)
                .map(|_| pieces[crate::plan::schedule::below(&mut rng, pieces.len())])
                .collect();
            assert!(
                parse_edges(&text).unwrap_or_default().iter().all(|(a, b)| a < b),
                "{text}"
            );
        }
    }
}
