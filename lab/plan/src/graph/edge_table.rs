//! Reads a list of edges that is a table: its nodes may have names, and further columns hold attributes of the edges.
//!
//! The table may have titles, a heading, and the index column of pandas. Without a heading that says otherwise, the
//! first two columns have the nodes, and the others are called `column 3`, `column 4` and so on.

use std::borrow::Cow;
use std::collections::HashMap;

use super::edge_list::{ListLine, not_an_edge, words};
use super::{ExtraCells, Graph, adjacency, node_number};
use crate::network::{DESTINATION_WORDS, Diagnostic, SOURCE_WORDS, has_word, is_numeric};
use crate::sheet::{Row, SEPARATORS, Sheet, name_key};

/// The maximum number of rows before the first edge.
const LEADING_ROWS_MAX: usize = 10;

/// The maximum number of cells in a table whose rows all have the width of the widest.
const CELLS_MAX: usize = 16_000_000;

/// Headings of the two columns of nodes, besides those with a word such as `source` or `target`.
const NODE_HEADINGS: [[&str; 2]; 5] = [
    ["u", "v"],
    ["node1", "node2"],
    ["nodea", "nodeb"],
    ["id1", "id2"],
    ["start", "end"],
];

/// The position of the edges in a table.
struct TableLayout<'a> {
    /// The names of the columns. It is empty if the table has no heading.
    heading: &'a [String],
    /// The rows that are edges.
    body: &'a [Row],
    /// The indices of the columns of the two nodes.
    node_columns: [usize; 2],
}

/// Adds the edges of a table to `graph`. `lines` are those lines of `text` that have content.
pub(super) fn read(
    text: &str,
    lines: &[ListLine<'_>],
    extra_cells: ExtraCells,
    graph: &mut Graph,
) -> Result<(), Diagnostic> {
    let rows = split_into_cells(text, lines)?;
    if rows.is_empty() {
        return Ok(());
    }
    let layout = TableLayout::detect(&rows);
    let Some(first_edge) = layout.body.first() else {
        return Ok(());
    };

    adjacency::refuse_paths(layout.body)?;
    if layout.heading.is_empty()
        && extra_cells == ExtraCells::Unexplained
        && lines.iter().all(|line| line.braces.is_none())
    {
        adjacency::refuse_further_nodes(layout.body)?;
    }

    // Among plain numbers, a name is more likely a typing error or a footer than a node.
    let is_plain_number = |cell: &&str| !cell.starts_with(['n', 'N']) && node_number(cell).is_some();
    let must_be_numbered = layout.ends(first_edge).iter().all(is_plain_number);
    let has_numbers = |row: &Row| layout.ends(row).iter().all(|cell| node_number(cell).is_some());
    let is_numbered = must_be_numbered || layout.body.iter().all(has_numbers);
    let attribute_columns = layout.attribute_columns();

    let mut spellings = Spellings::default();
    for row in layout.body {
        let ids = layout.ends(row).map(|cell| match node_number(cell) {
            Some(number) if is_numbered => Some(Cow::Owned(number.to_string())),
            _ if is_numbered || cell.is_empty() => None,
            _ => Some(Cow::Borrowed(spellings.first_of(cell, row.line))),
        });
        let [Some(source), Some(target)] = ids else {
            return Err(not_an_edge(
                row.line,
                text.lines().nth(row.line - 1).unwrap_or_default(),
            ));
        };

        let edge = graph.add_listed_edge([&source, &target], row.line)?;
        for (column, name) in &attribute_columns {
            if !row.cells[*column].is_empty() {
                graph.edge_attributes.set(edge, name, &row.cells[*column]);
                graph.edge_attributes.entry(name).column = Some(column + 1);
            }
        }
    }

    graph.warnings.extend(spellings.warning);

    let counts_columns = (0..)
        .zip(&first_edge.cells)
        .all(|(number, cell)| cell.parse() == Ok(number));
    if counts_columns && layout.heading.is_empty() && first_edge.cells.len() > 2 {
        let message = "this line is read as an edge: remove it if it is the heading that pandas writes";
        graph.warnings.push((Some(first_edge.line), message.to_owned()));
    }
    Ok(())
}

/// Merges the spellings of a name that differ only in letter case or in the encoding of an accent.
#[derive(Default)]
struct Spellings<'a> {
    first_by_key: HashMap<String, &'a str>,
    /// A remark on the first name that was merged.
    warning: Option<Diagnostic>,
}

impl<'a> Spellings<'a> {
    /// Returns the spelling with which the file first had `name`.
    fn first_of(&mut self, name: &'a str, line: usize) -> &'a str {
        let first = *self.first_by_key.entry(name_key(name)).or_insert(name);
        if first != name && self.warning.is_none() {
            let message = format!("{name:?} is read as {first:?}: rename it if it is another node");
            self.warning = Some((Some(line), message));
        }
        first
    }
}

impl<'a> TableLayout<'a> {
    /// Finds the heading and the columns of the nodes. There is at least one row.
    fn detect(rows: &'a [Row]) -> Self {
        let leading_rows = &rows[..rows.len().min(LEADING_ROWS_MAX)];
        let with_heading = |at: usize, node_columns| Self {
            heading: &rows[at].cells,
            body: &rows[at + 1..],
            node_columns,
        };

        for (at, row) in leading_rows.iter().enumerate() {
            // Nodes may be called `u` and `v`, but then other edges mention them too.
            let is_node = |column: usize| {
                let mut others = rows.iter().filter(|other| other.line != row.line);
                others.any(|other| other.cells.contains(&row.cells[column]))
            };
            match find_node_headings(&row.cells) {
                Some(columns) if !columns.into_iter().any(is_node) => return with_heading(at, columns),
                _ => {}
            }
        }

        let titles = leading_rows.iter().take_while(|row| filled_cells(row) < 2).count();
        let has_index = |row: &Row| row.cells[0].is_empty() && row.cells.len() > 2;
        if rows.get(titles).is_some_and(has_index) {
            return with_heading(titles, [1, 2]);
        }

        let start = first_edge_row(rows, titles);
        let is_heading = |at: &usize| rows.get(start).map(filled_cells) == Some(filled_cells(&rows[*at]));
        match start.checked_sub(1).filter(is_heading) {
            Some(at) => with_heading(at, [0, 1]),
            None => Self {
                heading: &[],
                body: &rows[start..],
                node_columns: [0, 1],
            },
        }
    }

    /// Returns the cells with the two nodes of a row.
    fn ends<'r>(&self, row: &'r Row) -> [&'r str; 2] {
        self.node_columns
            .map(|column| row.cells.get(column).map_or("", String::as_str))
    }

    /// Returns the index and the name of each column that holds an attribute.
    fn attribute_columns(&self) -> Vec<(usize, String)> {
        let width = self.body.first().map_or(0, |row| row.cells.len());
        let other_columns = (0..width).filter(|column| !self.node_columns.contains(column));

        let named = other_columns.filter_map(|column| match self.heading.get(column) {
            // pandas leaves the heading of its index empty, and numbers the columns that have no name.
            Some(name) if name.is_empty() && column == 0 => None,
            Some(name) if !name.is_empty() && !is_numeric(name) => Some((column, name.clone())),
            _ => Some((column, format!("column {}", column + 1))),
        });
        named.collect()
    }
}

/// Returns the columns that a heading names as those of the two nodes, or `None` if `cells` are no such heading.
fn find_node_headings(cells: &[String]) -> Option<[usize; 2]> {
    let find_column = |end: usize, heading_words: &[&str]| {
        cells.iter().position(|cell| {
            let name = cell.to_lowercase().replace([' ', '_'], "");
            has_word(cell, heading_words) || NODE_HEADINGS.iter().any(|names| names[end] == name)
        })
    };

    let columns = [find_column(0, &SOURCE_WORDS)?, find_column(1, &DESTINATION_WORDS)?];
    let has_number = cells.iter().any(|cell| is_numeric(cell));
    (columns[0] != columns[1] && !has_number).then_some(columns)
}

/// Returns the index of the first edge in a table without a known heading. The first `titles` rows have only one cell.
fn first_edge_row(rows: &[Row], titles: usize) -> usize {
    let numbered_ends = |row: &Row| row.cells.iter().take(2).filter_map(|cell| node_number(cell)).count();
    let has_number = |row: &Row| row.cells.iter().any(|cell| is_numeric(cell));
    let typical = &rows[rows.len() / 2];

    if numbered_ends(typical) == 2 {
        let first_numbered = rows
            .iter()
            .take(LEADING_ROWS_MAX)
            .position(|row| numbered_ends(row) > 0);
        return first_numbered.unwrap_or(titles);
    }

    // The heading of named nodes shows only by having a word where the edges have a number.
    let has_heading = rows
        .get(titles)
        .is_some_and(|row| has_number(typical) && !has_number(row) && filled_cells(row) >= filled_cells(typical));
    titles + usize::from(has_heading)
}

fn filled_cells(row: &Row) -> usize {
    row.cells.iter().filter(|cell| !cell.is_empty()).count()
}

/// Splits the lines into rows that all have the same number of cells.
fn split_into_cells(text: &str, lines: &[ListLine<'_>]) -> Result<Vec<Row>, Diagnostic> {
    // Titles and footers may have other separators than the edges, so a line from the middle decides.
    let Some(typical) = lines.get(lines.len() / 2) else {
        return Ok(Vec::new());
    };
    let is_spaced = is_separated_by_spaces(&typical.cells);

    let heading = commented_heading(text, lines[0].number);
    let numbered_lines = heading
        .into_iter()
        .chain(lines.iter().map(|line| (line.number, &*line.cells)));
    let mut table = String::with_capacity(text.len());
    let mut table_lines = 1;
    for (number, cells) in numbered_lines {
        if cells.matches('"').count() % 2 == 1 {
            return Err((Some(number), "a quote is not closed: add the second one".to_owned()));
        }
        if cells
            .matches(|letter| letter == ' ' || SEPARATORS.contains(&letter))
            .count()
            .saturating_mul(lines.len())
            > CELLS_MAX
        {
            let message = format!("the table has more than {CELLS_MAX} cells: remove the columns that are not needed");
            return Err((Some(number), message));
        }

        // Empty lines stand in for the comments, so that the line numbers stay correct.
        table.extend(std::iter::repeat_n('\n', number - table_lines));
        table_lines = number;
        if is_spaced {
            push_with_tabs(&mut table, cells);
        } else {
            table.push_str(cells);
        }
    }

    Ok(Sheet::parse(&table).rows)
}

/// Returns the line number and the text of a heading in the comment just before `first_line`, as NumPy writes it.
fn commented_heading(text: &str, first_line: usize) -> Option<(usize, &str)> {
    let line = text.lines().nth(first_line.checked_sub(2)?)?;
    let comment = line.strip_prefix(['#', '%'])?.trim();

    let first_words: Vec<String> = words(comment).take(2).map(str::to_owned).collect();
    (find_node_headings(&first_words) == Some([0, 1])).then_some((first_line - 1, comment))
}

/// Returns true if spaces separate the cells of a line. It may then still have decimal commas after its nodes.
pub(super) fn is_separated_by_spaces(line: &str) -> bool {
    let unquoted = line.split('"').step_by(2).collect::<Vec<_>>().join("x");
    // Rocketfuel writes a plus for each space in a name, as in `San+Jose,+CA`, so such a comma separates no cells.
    let unquoted = unquoted.replace(",+", "+");
    if unquoted.matches(SEPARATORS).any(|found| !matches!(found, "," | "\t")) {
        return false;
    }

    if let Some((first_cell, _)) = unquoted.trim().split_once('\t') {
        // Tabs may merely align the columns of a file whose nodes are separated by a space.
        let numbers = first_cell.split(' ').filter_map(node_number);
        return numbers.count() > 1;
    }

    let mut words = unquoted.split_whitespace().enumerate();
    words.all(|(position, word)| !word.contains(',') || (position > 1 && is_numeric(word) && !word.ends_with(',')))
}

/// Appends a line whose cells are separated by spaces, with tabs in their place. Quoted names keep their spaces, and a
/// unit stays with its number or heading, as in `10 ms` or `delay (ms)`.
fn push_with_tabs(table: &mut String, line: &str) {
    let mut is_quoted = false;

    for (position, word) in line.split_whitespace().enumerate() {
        let is_unit =
            position > 2 && (word.starts_with(['(', '[']) || ["ns", "us", "µs", "ms", "s", "%"].contains(&word));
        if position > 0 {
            table.push(if is_quoted || is_unit { ' ' } else { '\t' });
        }

        table.push_str(word);
        is_quoted ^= word.matches('"').count() % 2 == 1;
    }
}
