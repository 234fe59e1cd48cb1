//! Reads a file with one edge on each line.
//!
//! This module removes the comments, the `arrows`, and the attributes in braces that NetworkX writes, as in
//! `0 1 {'weight': 2}`. If only two small numbers remain on each line, any mixture of separators is accepted. Every
//! other file is a table, and `edge_table` finds its columns.

use std::borrow::Cow;

use super::arrows::{Arrow, remove_arrow};
use super::{ExtraCells, Graph, check_count, edge_table, excerpt, node_number};
use crate::network::Diagnostic;

/// The values with which a spreadsheet reports an error. They must not be skipped as comments.
const SPREADSHEET_ERRORS: [&str; 4] = ["#N/A", "#REF!", "#VALUE!", "#NAME?"];

/// A line that is neither empty nor a comment.
#[derive(Debug)]
pub(super) struct ListLine<'a> {
    pub(super) number: usize,
    /// The text before any comment and any brace, without its arrow.
    pub(super) cells: Cow<'a, str>,
    arrow: Arrow,
    /// The text after the opening brace.
    pub(super) braces: Option<&'a str>,
}

/// Reads a list of edges. The id of a numbered node is its plain number, however the file writes it.
pub(super) fn read(text: &str, extra_cells: ExtraCells) -> Result<Graph, Diagnostic> {
    if text.starts_with("% bip") {
        let message = "each column of a bipartite list numbers its own nodes: give all nodes distinct numbers";
        return Err((Some(1), message.to_owned()));
    }

    let mut lines = content_lines(text)?;
    refuse_dot(&lines)?;
    // The first line of a Matrix Market file has the dimensions of the matrix.
    if text.starts_with("%%MatrixMarket") && !lines.is_empty() {
        lines.remove(0);
    }

    let mut graph = Graph::default();
    if let Some(pairs) = number_pairs(&lines) {
        for (line, [source, target]) in pairs {
            graph.add_listed_edge([&source.to_string(), &target.to_string()], line)?;
        }
    } else {
        edge_table::read(text, &lines, extra_cells, &mut graph)?;
    }
    if graph.edges.is_empty() {
        let message = "there is no edge: expected two nodes on each line, as in 0,1";
        return Err((Some(1), message.to_owned()));
    }
    refuse_split_names(&lines, &graph)?;

    for (index, edge) in graph.edges.iter_mut().enumerate() {
        let Ok(at) = lines.binary_search_by_key(&edge.line, |line| line.number) else {
            continue;
        };
        let ListLine { arrow, braces, .. } = lines[at];

        edge.is_directed = arrow != Arrow::Both;
        if arrow == Arrow::Backward {
            std::mem::swap(&mut edge.source, &mut edge.target);
        }
        for (name, value) in braces.into_iter().flat_map(dictionary_entries) {
            graph.edge_attributes.set(index, name, value);
        }
    }
    Ok(graph)
}

/// Refuses the language of Graphviz, whose edges look like those of a list.
fn refuse_dot(lines: &[ListLine<'_>]) -> Result<(), Diagnostic> {
    let is_start = |line: &&ListLine<'_>| {
        let keyword = words(&line.cells).find(|word| *word != "strict");
        line.braces.is_some_and(|braces| !braces.contains(':')) && matches!(keyword, Some("graph" | "digraph"))
    };
    lines.iter().take(3).find(is_start).map_or(Ok(()), |line| {
        let message = "this is Graphviz's DOT: convert it with gv2gml, or leave only one edge on each line";
        Err((Some(line.number), message.to_owned()))
    })
}

/// Refuses a list in which names such as `(0, 1)` or `New York` were taken for several cells. NetworkX writes such
/// names without quotes, and writes nothing else before the braces.
fn refuse_split_names(lines: &[ListLine<'_>], graph: &Graph) -> Result<(), Diagnostic> {
    let has_cells_before_braces = lines.iter().all(|line| line.braces.is_some()) && !graph.edge_attributes.is_empty();
    let is_split_tuple = |id: &str| id.starts_with('(') && !id.contains(')');

    if has_cells_before_braces || graph.nodes.iter().any(|node| is_split_tuple(&node.id)) {
        let message = "the names of the nodes have spaces or commas: put them in quotes, or save the graph as GraphML";
        return Err((lines.first().map(|line| line.number), message.to_owned()));
    }
    Ok(())
}

impl Graph {
    /// Adds an undirected edge and those of its nodes that are new. Returns the index of the edge.
    pub(super) fn add_listed_edge(&mut self, ends: [&str; 2], line: usize) -> Result<usize, Diagnostic> {
        for id in ends {
            if !self.index_by_id.contains_key(id) {
                self.add_node(id, line)?;
            }
        }

        let is_directed = false;
        self.add_edge(ends, is_directed, line)
    }

    /// Returns the numbers of the nodes, if all ids are numbers.
    pub(crate) fn node_numbers(&self) -> Option<Vec<u64>> {
        self.nodes.iter().map(|node| node_number(&node.id)).collect()
    }
}

/// Returns the error for a line that should be an edge.
pub(super) fn not_an_edge(line: usize, text: &str) -> Diagnostic {
    let problem = format!("{:?} is not an edge", excerpt(text));
    (
        Some(line),
        format!("{problem}: expected two nodes, as in 0,1 or n001,n002"),
    )
}

/// Returns the words of a line, whichever separators and quotes stand between them.
pub(super) fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| letter.is_whitespace() || ",;|\"".contains(letter))
        .filter(|word| !word.is_empty())
}

fn content_lines(text: &str) -> Result<Vec<ListLine<'_>>, Diagnostic> {
    let mut lines = Vec::new();

    for (number, line) in (1..).zip(text.lines()) {
        let is_heading = || lines.is_empty() && words(line).all(|word| node_number(word).is_none());
        if SPREADSHEET_ERRORS.iter().any(|error| line.starts_with(error)) && !is_heading() {
            return Err(not_an_edge(number, line));
        }
        // Excel may write a line such as `sep=;` to declare the separator.
        if line.trim_start_matches('"').starts_with("sep=") || line.trim_start().starts_with('%') {
            continue;
        }

        let (cells, rest) = line.split_at(line.find(['#', '{']).unwrap_or(line.len()));
        if words(cells).next().is_none() {
            // A line that begins with a brace would otherwise vanish, and with it an edge.
            if rest.starts_with('{') && !lines.is_empty() {
                return Err(not_an_edge(number, line));
            }
            continue;
        }

        // In CSV, the braces are quoted, and the opening quote has stayed with the cells.
        let braces = rest.strip_prefix('{');
        let has_open_quote = braces.is_some() && cells.matches('"').count() % 2 == 1;
        let cells = cells.strip_suffix('"').filter(|_| has_open_quote).unwrap_or(cells);

        // One line may be a heading.
        check_count(lines.len(), "edges", number)?;
        let (cells, arrow) = remove_arrow(cells);
        lines.push(ListLine { number, cells, arrow, braces });
    }

    Ok(lines)
}

/// Returns the edges with their line numbers, if each line has two numbers below 65,536 and nothing else. The first
/// line may instead be a heading without numbers.
fn number_pairs(lines: &[ListLine<'_>]) -> Option<Vec<(usize, [u16; 2])>> {
    let small_number = |word: &str| word.strip_prefix(['n', 'N']).unwrap_or(word).parse::<u16>().ok();
    let has_heading = words(&lines.first()?.cells).all(|word| small_number(word).is_none());

    let parse_pair = |line: &ListLine<'_>| {
        let mut words = words(&line.cells);
        let ends = [small_number(words.next()?)?, small_number(words.next()?)?];
        words.next().is_none().then_some((line.number, ends))
    };
    let pairs = lines[usize::from(has_heading)..].iter().map(parse_pair);
    pairs.collect::<Option<Vec<_>>>().filter(|pairs| !pairs.is_empty())
}

/// Returns the names and values in a dictionary of Python or JSON, given the text after its opening brace. Nothing is
/// refused, because a value may be any expression of Python, and matters only if the plan uses it.
fn dictionary_entries(text: &str) -> Vec<(&str, &str)> {
    let mut entries = Vec::new();
    let mut entry_start = 0;
    let mut depth = 0_usize;
    let mut open_quote = None;

    for (offset, letter) in text.char_indices() {
        match (open_quote, letter) {
            (Some(quote), _) if letter == quote => open_quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => open_quote = Some(letter),
            (None, '(' | '[' | '{') => depth += 1,
            (None, ')' | ']' | '}') if depth > 0 => depth -= 1,
            (None, ',' | '}') if depth == 0 => {
                let entry = text[entry_start..offset].split_once(':');
                entries.extend(entry.map(|(name, value)| (unquote(name), unwrap_numpy(value))));
                entry_start = offset + 1;
                if letter == '}' {
                    break;
                }
            }
            (None, _) => {}
        }
    }

    entries
}

fn unquote(text: &str) -> &str {
    text.trim().trim_matches(['\'', '"'])
}

/// Returns a value without its quotes, and without the `np.float64(…)` in which NumPy prints its numbers.
fn unwrap_numpy(value: &str) -> &str {
    let call = value.trim().strip_prefix("np.").and_then(|call| call.split_once('('));
    unquote(call.map_or(value, |(_, argument)| argument.trim_end_matches(')')))
}
