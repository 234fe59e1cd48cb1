//! Recognises a table whose lines have more than two nodes, such as an adjacency list. Read as a list of edges, it
//! would silently lose all but the first neighbour on each line.

use std::collections::BTreeSet;

use super::arrows::is_arrow;
use super::node_number;
use crate::network::{Diagnostic, is_gap, is_numeric};
use crate::sheet::Row;

/// Refuses rows with an arrow that is left over after the one between their first two nodes was read.
pub(super) fn refuse_paths(rows: &[Row]) -> Result<(), Diagnostic> {
    let has_arrow = |row: &&Row| row.cells.iter().take(3).any(|cell| is_arrow(cell) && !is_gap(cell));
    rows.iter().find(has_arrow).map_or(Ok(()), |row| {
        let message = "this line has several arrows: write one edge on each line, as in a -> b";
        Err((Some(row.line), message.to_owned()))
    })
}

/// Refuses the rows of a table without a heading if the cells after their first two look like nodes too.
pub(super) fn refuse_further_nodes(rows: &[Row]) -> Result<(), Diagnostic> {
    let lines: Vec<Vec<&str>> = rows
        .iter()
        .map(|row| {
            row.cells
                .iter()
                .map(String::as_str)
                .filter(|cell| !cell.is_empty())
                .collect()
        })
        .collect();
    let first_cells: BTreeSet<&str> = lines.iter().filter_map(|cells| cells.first().copied()).collect();
    let further_cells = || lines.iter().flat_map(|cells| cells.iter().skip(2).copied());

    let is_ragged = {
        let widths = lines.iter().map(Vec::len).filter(|width| *width > 1);
        widths.clone().min() != widths.max()
    };
    let are_listed_nodes = further_cells().all(|cell| first_cells.contains(cell));

    // A weight may be a number like those of the nodes. But an adjacency list has one line for each node, in which no
    // node stands twice.
    let are_like_nodes = if first_cells.iter().all(|cell| node_number(cell).is_some()) {
        let is_distinct = |cells: &Vec<&str>| BTreeSet::from_iter(cells).len() == cells.len();
        first_cells.len() == lines.len()
            && lines.iter().all(is_distinct)
            && further_cells().all(|cell| node_number(cell).is_some())
    } else {
        further_cells().all(|cell| !is_numeric(cell) && !is_gap(cell))
    };

    let has_colons = !first_cells.is_empty() && first_cells.iter().all(|cell| cell.ends_with(':'));
    let position = match lines.iter().position(|cells| cells.len() > 2) {
        _ if has_colons => 0,
        Some(position) if are_like_nodes && (is_ragged || are_listed_nodes) => position,
        _ => return Ok(()),
    };

    let message = "this looks like an adjacency list, or like names with spaces: write one edge on each line, as \
                   NetworkX's write_edgelist does, with such names in quotes. If the further cells are attributes, \
                   name them in a heading such as source,target,weight";
    Err((Some(rows[position].line), message.to_owned()))
}
