//! Reads a file of latencies in which each row has a source site, a destination site and a time, for the simulated
//! network of a plan. The columns are recognised by their names or, failing that, by their contents.

use std::collections::BTreeSet;

use super::labels::count_plausible_diagonal;
use super::matrix::{has_several_cells, site_key};
use super::options::{FileOptions, quote_first_few};
use super::scale::{TimeScale, TimeUnit, is_gap, is_numeric, split_unit, whole_number};
use super::sites::SiteMeasurements;
use super::source::{Diagnostic, ParsedLatencies};
use crate::sheet::{Notation, Row, Sheet};

/// The approximate size in bytes of the pieces in which a file is parsed, because it may have millions of rows. The
/// layout of the file is detected from the first piece.
const PIECE_BYTES: usize = 1 << 18;

/// Words that identify the column of the source site.
pub(crate) const SOURCE_WORDS: [&str; 7] = ["src", "source", "from", "origin", "sender", "client", "sending"];
/// Words that identify the column of the destination site.
pub(crate) const DESTINATION_WORDS: [&str; 8] = [
    "dst",
    "dest",
    "destination",
    "to",
    "target",
    "receiver",
    "server",
    "receiving",
];
/// Words that identify the column of the times, in groups of descending preference.
const TIME_WORDS: [&[&str]; 3] = [
    &["avg", "average", "mean"],
    &["median", "p50"],
    &["rtt", "latency", "ping", "delay", "trip", "way"],
];
/// Words that identify numeric columns with other data, such as the jitter, which are not preferred as the times.
const NON_TIME_WORDS: [&str; 14] = [
    "min",
    "max",
    "mdev",
    "std",
    "stddev",
    "stdev",
    "jitter",
    "loss",
    "count",
    "p90",
    "p95",
    "p99",
    "timestamp",
    "id",
];

/// The columns of a file of pairs, and the meaning of its numbers.
pub(super) struct PairsLayout {
    /// The indices of the columns of the source and the destination.
    site_columns: [usize; 2],
    /// The index of the column of the times.
    time_column: usize,
    /// The line number of the first row that has all columns, which is the header if there is one.
    template_line: usize,
    /// The line number of the first pair.
    first_pair_line: usize,
    /// The unit of the times, and whether they are round trips.
    scale: TimeScale,
    /// The decimal mark of the times.
    notation: Notation,
}

/// Puts spaces between the words of a name such as `avgRtt`.
fn split_camel_case(name: &str) -> String {
    let mut spaced = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(letter);
    }
    spaced
}

/// Returns true if a column name contains one of `words` as a whole word, ignoring case.
pub(crate) fn has_word(name: &str, words: &[&str]) -> bool {
    split_camel_case(name)
        .to_lowercase()
        .split(|letter: char| !letter.is_alphanumeric())
        .any(|word| words.contains(&word))
}

/// Returns the name of the site in a cell. NumPy writes site number 7 as `7.000e+00`, which becomes `7`.
fn site_name(cell: &str) -> String {
    whole_number(cell)
        .filter(|_| cell.contains('.'))
        .map_or_else(|| cell.to_owned(), |number| number.to_string())
}

/// Splits a text into pieces of about `PIECE_BYTES` bytes that consist of whole lines.
fn split_into_pieces(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = text
            .bytes()
            .skip(PIECE_BYTES)
            .position(|byte| byte == b'\n')
            .map_or(text.len(), |at| PIECE_BYTES + at + 1);
        let (piece, rest) = text.split_at(end);
        text = rest;
        Some(piece).filter(|piece| !piece.is_empty())
    })
}

/// Finds a header that names a source column and a destination column. Returns the index of the header row and the
/// indices of the two columns.
fn find_sites_by_header(rows: &[Row]) -> Option<(usize, [usize; 2])> {
    let headings = rows
        .iter()
        .take_while(|row| !row.cells.iter().any(|cell| is_numeric(cell)));
    headings.enumerate().find_map(|(row_index, row)| {
        let column_with = |words: &[&str]| row.cells.iter().position(|name| has_word(name, words));
        let site_columns = [column_with(&SOURCE_WORDS)?, column_with(&DESTINATION_WORDS)?];
        let name_count = row.cells.iter().filter(|name| !name.is_empty()).count();
        (site_columns[0] != site_columns[1] && name_count > 2).then_some((row_index, site_columns))
    })
}

/// Recognises a table of pairs by its contents. The sites are taken from the first two columns, after the index column
/// of pandas if there is one, and at least one site must occur in both. `has_column` says whether the plan sets
/// `column`.
///
/// Returns the index of the header row if there is one, the index of the first pair, and the indices of the two
/// columns.
fn find_sites_by_content(rows: &[Row], has_column: bool) -> Option<(Option<usize>, usize, [usize; 2])> {
    let top = rows.iter().position(has_several_cells)?;
    let first_column = usize::from(rows[top].cells[0].is_empty());
    let has_header = first_column == 1 || !rows[top].cells.iter().any(|cell| is_numeric(cell));
    let start = top + usize::from(has_header);
    let body = &rows[start..];
    let width = rows[top].cells.len() - first_column;
    if width < 3 {
        return None;
    }

    let site_cells = || {
        body.iter()
            .filter(|row| has_several_cells(row))
            .flat_map(|row| &row.cells[first_column..first_column + 2])
    };
    let are_names = site_cells().all(|cell| !cell.is_empty() && !is_numeric(cell));
    // A matrix of three sites has three columns too, and pandas may have given it the header `0,1,2`.
    let square = if body.len() == 4 && body[0].cells == ["0", "1", "2"] {
        &body[1..]
    } else {
        body
    };
    // In a matrix, the diagonal holds the latency within a site: no positive time, or the shortest of its row.
    let is_square = || square.len() == 3 && count_plausible_diagonal(square, first_column) == 3;
    let are_numbers =
        width == 3 && !has_column && site_cells().all(|cell| whole_number(cell).is_some()) && !is_square();

    let sites_in_column = |offset: usize| {
        site_cells()
            .skip(offset)
            .step_by(2)
            .map(|cell| site_key(&site_name(cell)))
            .collect::<BTreeSet<String>>()
    };
    let are_pairs = (are_names || are_numbers) && !sites_in_column(0).is_disjoint(&sites_in_column(1));
    are_pairs.then_some((has_header.then_some(top), start, [first_column, first_column + 1]))
}

/// Returns the index of the column that holds the times. Unless the plan sets `column`, the numeric columns are ranked
/// by the words in `TIME_WORDS`, and then by whether their name states a unit. Fails if the choice is ambiguous.
fn find_time_column(
    header: &[String],
    body: &[Row],
    site_columns: [usize; 2],
    options: &FileOptions,
) -> Result<usize, Diagnostic> {
    let width = body[0].cells.len();
    if let Some(column) = &options.column {
        let index = column.column_index(header, width)?;
        let error = (
            None,
            format!("the column `{column}` names sites: set `column` to that of the times"),
        );
        return if site_columns.contains(&index) {
            Err(error)
        } else {
            Ok(index)
        };
    }

    let name = |index: usize| header.get(index).map_or("", String::as_str);
    let is_index = |index: usize| index == 0 && !header.is_empty() && name(index).is_empty();
    let has_times = |&index: &usize| {
        !site_columns.contains(&index) && !is_index(index) && body.iter().any(|row| is_numeric(&row.cells[index]))
    };
    let numeric_columns: Vec<usize> = (0..width).filter(has_times).collect();

    let columns_where = |fits: &dyn Fn(&str) -> bool| -> Vec<usize> {
        numeric_columns
            .iter()
            .copied()
            .filter(|&index| fits(name(index)) && !has_word(name(index), &NON_TIME_WORDS))
            .collect()
    };
    let ranked = TIME_WORDS
        .iter()
        .map(|words| columns_where(&|name| has_word(name, words)));
    let best = ranked
        .chain([columns_where(&|name| TimeUnit::in_heading(name).is_some())])
        .find(|found| !found.is_empty());

    match best.as_deref().unwrap_or(&numeric_columns) {
        &[index] => Ok(index),
        [] => Err((
            Some(body[0].line),
            "no column beside the two sites has times: add one".to_owned(),
        )),
        several => {
            let names: Vec<String> = several.iter().map(|&index| name(index).to_owned()).collect();
            let names = if header.is_empty() {
                String::new()
            } else {
                format!(" ({})", quote_first_few(&names))
            };
            let example = several[0] + 1;
            Err((
                None,
                format!("several columns may have the times{names}: choose one, as in column = {example}"),
            ))
        }
    }
}

impl PairsLayout {
    /// Detects the layout of a file. Returns `None` if the file is not a table of pairs.
    pub(super) fn detect(text: &str, options: &FileOptions) -> Result<Option<Self>, Diagnostic> {
        let first_piece = split_into_pieces(text).next().unwrap_or_default();
        let sheet = Sheet::parse(first_piece);
        let named = find_sites_by_header(&sheet.rows).map(|(at, site_columns)| (Some(at), at + 1, site_columns));
        let Some((header, start, site_columns)) =
            named.or_else(|| find_sites_by_content(&sheet.rows, options.column.is_some()))
        else {
            return Ok(None);
        };
        let names = header.map_or(&[][..], |at| &sheet.rows[at].cells);
        let body = &sheet.rows[start..];

        // If a row is named after a column, the table is a matrix. The row's name is in its first cell, or in the
        // second if the first is an index.
        let columns: BTreeSet<String> = names.iter().skip(1).map(|name| site_key(name)).collect();
        let starts_with_number = body.first().is_some_and(|row| is_numeric(&row.cells[0]));
        let label_column = site_columns[0]
            .min(site_columns[1])
            .min(usize::from(starts_with_number));
        let is_named_after_column =
            |row: &Row| !row.cells[label_column].is_empty() && columns.contains(&site_key(&row.cells[label_column]));
        if body.is_empty() || body.iter().any(is_named_after_column) {
            return Ok(None);
        }

        let time = find_time_column(names, body, site_columns, options)?;
        let template_index = header.unwrap_or(start);
        let time_heading = names.get(time).map(|name| split_camel_case(name));
        let headings = sheet.rows[..template_index]
            .iter()
            .map(|row| &row.cells[0])
            .chain(&time_heading)
            .map(String::as_str);
        let template_line = sheet.rows[template_index].line;
        let scale = options
            .scale
            .with_headings(first_piece, headings)
            .map_err(|message| (Some(template_line), message))?;

        let cells = body.iter().map(|row| &row.cells[time]).filter(|cell| !is_gap(cell));
        let notation = sheet.notation(cells.map(|cell| split_unit(cell).0));
        Ok(Some(Self {
            site_columns,
            time_column: time,
            template_line,
            first_pair_line: body[0].line,
            scale,
            notation,
        }))
    }

    /// Reads all pairs. The sites are in the order in which they first appear.
    pub(super) fn read(&self, text: &str, options: &FileOptions) -> Result<ParsedLatencies, Diagnostic> {
        let template = text.lines().nth(self.template_line - 1).unwrap_or_default();
        let mut sites = SiteMeasurements::new(options)?;
        let mut lines_before = 0;

        for piece in split_into_pieces(text) {
            // Later pieces are parsed with the template line in front, so that every piece gets the same separator and
            // the same columns.
            let table = if lines_before == 0 {
                piece.to_owned()
            } else {
                format!("{template}\n{piece}")
            };
            // `first_line` is the line of the first pair within `table`, and `line_offset` converts its lines to those
            // of the file.
            let (first_line, line_offset) = if lines_before == 0 {
                (self.first_pair_line, 0)
            } else {
                (2, lines_before - 1)
            };

            let rows = Sheet::parse(&table).rows;
            let width = rows
                .iter()
                .find(|row| has_several_cells(row))
                .map_or(0, |row| row.cells.len());
            for row in &rows {
                if row.line >= first_line && width > 1 && has_several_cells(row) {
                    self.add_row(row, row.line + line_offset, &mut sites)?;
                }
            }

            lines_before += piece.lines().count();
        }

        sites.finish(self.scale)
    }

    /// Adds the time of one row to `sites`, unless one of its two sites is not selected.
    fn add_row(&self, row: &Row, line: usize, sites: &mut SiteMeasurements<'_>) -> Result<(), Diagnostic> {
        let cell = |column: usize| row.cells.get(column).map_or("", String::as_str);
        if self.site_columns.iter().any(|&column| cell(column).is_empty()) {
            return Err((
                Some(line),
                "a site of this pair has no name: add it, or remove the row".to_owned(),
            ));
        }

        let [from, to] = self.site_columns.map(|column| site_name(cell(column)));
        let (Some(from), Some(to)) = (sites.register(&from)?, sites.register(&to)?) else {
            return Ok(());
        };
        sites
            .add_time(from, to, cell(self.time_column), self.scale, self.notation)
            .map_err(|message| (Some(line), message))
    }
}
