//! Derives the delays of a graph's edges from the latitudes and longitudes of its nodes.
//!
//! An edge is taken for a fibre along the great circle between its ends. Real fibres make detours, so these times are
//! lower bounds. All functions of angles come from `libm`, so that every machine computes the same times.

use std::time::Duration;

use netem::spec::Span;

use super::{Graph, counted};
use crate::network::Diagnostic;

/// The speed of light in a fibre, about two thirds of that in a vacuum.
pub(super) const KILOMETRES_PER_MILLISECOND: f64 = 200.0;

/// The mean radius of the earth.
const EARTH_RADIUS_KILOMETRES: f64 = 6371.0;

/// The maximum number of nodes that a warning names.
const NAMED_NODES_MAX: usize = 5;

/// A place on the earth, as a vector of length 1 from its centre. Unlike longitudes, vectors can be averaged across the
/// date line.
type Position = [f64; 3];

impl Graph {
    /// Takes out the coordinates, and returns the time along each edge whose ends can be placed. Returns `None` if no
    /// node has coordinates.
    pub(super) fn take_fibre_times(&mut self) -> Result<Option<Vec<Option<Span>>>, Diagnostic> {
        let mut positions = self.take_positions()?;
        let unplaced: Vec<usize> = (0..positions.len()).filter(|&node| positions[node].is_none()).collect();
        if unplaced.len() == self.nodes.len() {
            return Ok(None);
        }

        if !unplaced.is_empty() {
            self.place_among_neighbours(&mut positions);
            self.warn_of_unplaced(&unplaced);
        }

        let times = self.edges.iter().map(|edge| {
            // The coordinates say nothing about the time within a site.
            let ends = positions[edge.source].zip(positions[edge.target]);
            let (source, target) = ends.filter(|_| edge.source != edge.target)?;
            Some(fibre_time(source, target))
        });
        Ok(Some(times.collect()))
    }

    fn take_positions(&mut self) -> Result<Vec<Option<Position>>, Diagnostic> {
        let latitudes = self.node_attributes.take_named(&["latitude", "lat"]);
        let longitudes = self.node_attributes.take_named(&["longitude", "lon", "lng", "long"]);
        let latitudes = latitudes.unwrap_or_default();
        let longitudes = longitudes.unwrap_or_default();

        let mut positions = Vec::with_capacity(self.nodes.len());
        for (index, node) in self.nodes.iter().enumerate() {
            let locate = |message| (Some(node.line), message);
            let latitude = parse_angle(latitudes.value(index), "latitude", 90.0).map_err(locate)?;
            let longitude = parse_angle(longitudes.value(index), "longitude", 360.0).map_err(locate)?;

            positions.push(latitude.zip(longitude).map(|(latitude, longitude)| {
                let axis_distance = libm::cos(latitude);
                [
                    axis_distance * libm::cos(longitude),
                    axis_distance * libm::sin(longitude),
                    libm::sin(latitude),
                ]
            }));
        }
        Ok(positions)
    }

    /// Places each node without a position in the middle of its placed neighbours. This proceeds in waves, outwards
    /// from the nodes that have coordinates, so the order of the file does not matter.
    fn place_among_neighbours(&self, positions: &mut [Option<Position>]) {
        let mut neighbours = vec![Vec::new(); positions.len()];
        for edge in &self.edges {
            neighbours[edge.source].push(edge.target);
            neighbours[edge.target].push(edge.source);
        }
        for list in &mut neighbours {
            list.sort_unstable();
            list.dedup();
        }

        let mut wave: Vec<usize> = (0..positions.len()).filter(|&node| positions[node].is_some()).collect();
        while !wave.is_empty() {
            let adjacent = wave.iter().flat_map(|&node| &neighbours[node]).copied();
            wave = adjacent.filter(|&node| positions[node].is_none()).collect();
            wave.sort_unstable();
            wave.dedup();

            let middle_of_neighbours = |&node: &usize| middle(neighbours[node].iter().filter_map(|&at| positions[at]));
            let middles: Vec<Position> = wave.iter().map(middle_of_neighbours).collect();
            for (&node, position) in wave.iter().zip(middles) {
                positions[node] = Some(position);
            }
        }
    }

    fn warn_of_unplaced(&mut self, unplaced: &[usize]) {
        let named = unplaced.iter().take(NAMED_NODES_MAX);
        let names: Vec<String> = named.map(|&node| self.describe_node(node)).collect();
        let ellipsis = if unplaced.len() > names.len() { ", …" } else { "" };

        let message = format!(
            "no coordinates for {} of {}, each placed in the middle of its neighbours: {}{ellipsis}",
            unplaced.len(),
            counted(self.nodes.len(), "node"),
            names.join(", ")
        );
        self.warnings.push((None, message));
    }
}

/// Parses an angle of at most `degrees_max` in either direction, and returns it in radians.
fn parse_angle(text: Option<&str>, name: &str, degrees_max: f64) -> Result<Option<f64>, String> {
    let is_missing = |text: &&str| ["nan", "none", "null"].contains(&text.to_lowercase().as_str());
    let Some(text) = text.filter(|text| !is_missing(text)) else {
        return Ok(None);
    };

    match text.replace(',', ".").parse::<f64>() {
        Ok(degrees) if degrees.abs() <= degrees_max => Ok(Some(degrees.to_radians())),
        _ => Err(format!(
            "{text:?} is not a {name}: expected degrees from -{degrees_max} to {degrees_max}"
        )),
    }
}

/// Returns the place in the middle of `positions`, of which there is at least one.
fn middle(positions: impl Iterator<Item = Position>) -> Position {
    let mut last = [0.0; 3];
    let mut sum = [0.0; 3];
    for position in positions {
        last = position;
        sum = [0, 1, 2].map(|axis| sum[axis] + position[axis]);
    }

    // Places on opposite sides of the earth have no middle.
    let norm = length(sum);
    if norm < 1e-9 { last } else { sum.map(|part| part / norm) }
}

fn length([x, y, z]: [f64; 3]) -> f64 {
    libm::sqrt(x * x + y * y + z * z)
}

/// Returns the time that light in a fibre needs along the great circle between two places.
fn fibre_time(from: Position, to: Position) -> Span {
    let chord = length([0, 1, 2].map(|axis| from[axis] - to[axis]));
    let kilometres = 2.0 * libm::asin((chord / 2.0).min(1.0)) * EARTH_RADIUS_KILOMETRES;

    let nanoseconds = (kilometres / KILOMETRES_PER_MILLISECOND * 1e6).round();
    Span::new(Duration::from_nanos(nanoseconds as u64)).expect("light circles the earth in less than a day")
}
