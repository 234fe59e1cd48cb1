//! Reads a list of measured latencies for the simulated network of a plan, and turns it into a table of quantiles. The
//! list is either a file with one time per line, or one column of a table.

use netem::spec::Span;

use super::options::{FileOptions, NameOrNumber};
use super::scale::{comment_lines, is_blank, is_gap, is_numeric, split_unit};
use super::source::{Diagnostic, ParsedLatencies};
use super::{Latency, QUANTILES_MAX};
use crate::sheet::{Notation, Row, Sheet};

/// The advice in messages about a list that seems to have several columns.
pub(super) const COLUMN_ADVICE: &str = "name the column of the times beside the file's name, as in column = 2";

/// Returns true if `line` is a title or the heading of the list. If the `next` line is a number, text such as `n/a` or
/// `about 5` counts as a malformed time instead, so that it is reported and not skipped.
fn is_heading(line: &str, next: &str) -> bool {
    let is_like_a_time =
        || is_blank(line) || line.parse::<f64>().is_ok() || line.rsplit(' ').next().is_some_and(is_numeric);
    line.starts_with(|letter: char| letter.is_alphabetic() || matches!(letter, '(' | '['))
        && !(is_numeric(next) && is_like_a_time())
}

/// Reads one time per line, below optional headings. `text` is the whole file, and `lines` are its non-empty lines
/// without comments, with their line numbers.
pub(super) fn read(
    text: &str,
    mut lines: &[(usize, &str)],
    options: &FileOptions,
) -> Result<ParsedLatencies, Diagnostic> {
    // The keys `within`, `sites` and `gaps` apply only to a file with the times between sites.
    options.refuse_site_keys()?;

    // NumPy writes the heading as a comment.
    let mut scale = options
        .scale
        .with_headings(text, std::iter::empty())
        .map_err(|message| (None, message))?;
    while let [(line_number, heading), rest @ ..] = lines
        && is_heading(heading, rest.first().map_or("", |next| next.1))
    {
        if heading.contains(',') && rest.iter().any(|(_, line)| is_numeric(line) && line.contains(',')) {
            let message = format!(
                "these commas may separate columns or be decimal marks: {COLUMN_ADVICE}, or leave only one column, \
                 with no comma in its heading"
            );
            return Err((Some(*line_number), message));
        }
        scale = scale
            .with_heading(heading)
            .map_err(|message| (Some(*line_number), message))?;
        lines = rest;
    }

    // The notation is the way in which the numbers, here without their units, use points and commas.
    let has_comma_separator = false;
    let notation = Notation::of(lines.iter().map(|(_, line)| split_unit(line).0), has_comma_separator);
    let parse_line = |&(line_number, line): &(usize, &str)| {
        let remedy = if split_at_separators(line).len() > 1 {
            format!(". If it has columns, {COLUMN_ADVICE}")
        } else {
            String::new()
        };
        scale
            .parse_one_way(line, notation)
            .map_err(|message| (Some(line_number), message + &remedy))
    };
    let times = lines
        .iter()
        .map(parse_line)
        .collect::<Result<Vec<Span>, Diagnostic>>()?;

    let gaps = 0;
    let table = quantile_table(times, gaps)?;
    find_joined_columns(lines).map_or(Ok(table), Err)
}

/// Splits a line at commas and spaces, which could be column separators.
fn split_at_separators(line: &str) -> Vec<&str> {
    line.split([',', ' ']).filter(|part| !part.is_empty()).collect()
}

/// Returns an error if lines that could be one number each, such as `1,120`, look like columns. They do if all of
/// them contain a space, if the first part ascends, if the second part counts up in steps of one, or if the parts form
/// a square.
fn find_joined_columns(lines: &[(usize, &str)]) -> Option<Diagnostic> {
    // Skip the header that pandas writes for a series without a name.
    let lines = if lines.first()?.1 == ",0" { &lines[1..] } else { lines };
    let parse_numbers = |line: &str| {
        split_at_separators(split_unit(line).0)
            .iter()
            .map(|part| part.parse().ok())
            .collect::<Option<Vec<f64>>>()
    };
    let rows = lines
        .iter()
        .map(|(_, line)| parse_numbers(line).filter(|row| row.len() > 1));
    let rows: Vec<Vec<f64>> = rows.collect::<Option<_>>()?;

    let is_ascending = |column: usize| rows.is_sorted_by(|above, below| above[column] < below[column]);
    let is_square = rows.len() > 2 && rows.iter().all(|row| row.len() == rows.len());
    let has_spaces = lines.iter().all(|(_, line)| split_unit(line).0.contains(' '));
    let counts_in_steps = rows.is_sorted_by(|above, below| above[1] + 1.0 == below[1]);
    let looks_like_columns = has_spaces || is_ascending(0) || counts_in_steps || is_square;
    let &(line_number, line) = lines.first().filter(|_| looks_like_columns)?;

    let message = format!(
        "{line:?} may be one number or columns. If it is columns, {COLUMN_ADVICE}; otherwise write \
         the numbers with a decimal point and no other mark"
    );
    Some((Some(line_number), message))
}

/// Reads the times in one column of a table. Cells without a measurement are skipped.
pub(super) fn read_column(
    text: &str,
    column: &NameOrNumber,
    options: &FileOptions,
) -> Result<ParsedLatencies, Diagnostic> {
    options.refuse_site_keys()?;

    let sheet = Sheet::parse(text);
    // The data begin in the first row that has a number. A top row whose first cell is empty is a header even if it has
    // numbers.
    let offset_below_top = sheet
        .rows
        .iter()
        .skip(1)
        .position(|row| row.cells.iter().any(|cell| is_numeric(cell)));
    let is_data = |row: &Row| !row.cells[0].is_empty() && row.cells.iter().any(|cell| is_numeric(cell));
    let start = if sheet.rows.first().is_some_and(is_data) {
        0
    } else {
        offset_below_top.map_or(sheet.rows.len(), |offset| offset + 1)
    };
    let (headings, rows) = sheet.rows.split_at(start);
    let first_row = rows
        .first()
        .ok_or((None, "a distribution needs two times at least".to_owned()))?;

    // NumPy writes the header as a comment, so use the last comment before the data if there is no header row.
    let comment = comment_lines(text)
        .take_while(|&(number, _)| number < first_row.line)
        .last();
    let words = comment
        .iter()
        .flat_map(|(_, line)| line.split(['#', ',', ';', ' ', '\t']))
        .filter(|word| !word.is_empty());
    let header: Vec<String> = headings
        .last()
        .map_or_else(|| words.map(str::to_owned).collect(), |row| row.cells.clone());
    let column_index = column.column_index(&header, first_row.cells.len())?;

    let titles = headings.iter().rev().skip(1).map(|row| &row.cells[0]);
    let headings = titles
        .chain(header.get(column_index).filter(|_| !headings.is_empty()))
        .map(String::as_str);
    let scale = options
        .scale
        .with_headings(text, headings)
        .map_err(|message| (None, message))?;

    let measured_rows = || rows.iter().filter(|row| !is_gap(&row.cells[column_index]));
    let notation = sheet.notation(measured_rows().map(|row| split_unit(&row.cells[column_index]).0));
    let times = measured_rows().map(|row| {
        scale
            .parse_one_way(&row.cells[column_index], notation)
            .map_err(|message| (Some(row.line), message))
    });
    let gaps = rows.len() - measured_rows().count();
    quantile_table(times.collect::<Result<_, _>>()?, gaps)
}

/// Turns measured times into a table of at most `QUANTILES_MAX` quantiles. `gaps` is the number of skipped cells, for
/// the summary.
fn quantile_table(mut times: Vec<Span>, gaps: usize) -> Result<ParsedLatencies, Diagnostic> {
    if times.len() < 2 {
        return Err((None, "a distribution needs two times at least".to_owned()));
    }

    times.sort_unstable();
    let gaps = if gaps > 0 {
        format!(", {gaps} gaps skipped")
    } else {
        String::new()
    };
    let summary = format!(
        "{} times{gaps}, median {:.2?} one way",
        times.len(),
        super::sites::median(&times).get()
    );

    let last = times.len() - 1;
    if times.len() > QUANTILES_MAX {
        times = (0..QUANTILES_MAX)
            .map(|quantile| times[quantile * last / (QUANTILES_MAX - 1)])
            .collect();
    }

    Ok(ParsedLatencies {
        latency: Latency::Table(times),
        summary,
        warnings: Vec::new(),
    })
}
