//! Reads a labelled matrix of latencies between regions, as cloud providers publish it.

use std::cmp::Ordering;

use netem::spec::Span;

use super::source::{Fault, Options, Unit, is_numeric, split_unit};
use super::{Latency, REGIONS_MAX, Regions};
use crate::sheet::{Row, Sheet};

/// Cells that stand for no measurement.
const BLANKS: [&str; 9] = ["", "-", "--", "–", "—", "x", "n/a", "na", "nan"];

pub(super) fn is_blank(cell: &str) -> bool {
    BLANKS.iter().any(|blank| cell.eq_ignore_ascii_case(blank))
}

/// Names of rows and columns that a spreadsheet computes.
const SUMMARIES: [&str; 8] = ["total", "sum", "mean", "average", "avg", "median", "min", "max"];

/// Returns true for the header and the rows of times, and false for titles and notes.
fn has_several_cells(row: &Row) -> bool {
    row.cells[1..].iter().any(|cell| !cell.is_empty())
}

/// Removes summaries, and columns of remarks: those without any time that no row is named after.
fn drop_additions(rows: &mut Vec<Row>) {
    let is_summary = |cell: &str| SUMMARIES.iter().any(|name| cell.eq_ignore_ascii_case(name));
    let Some(header) = rows.iter().find(|row| has_several_cells(row)).cloned() else { return };
    rows.retain(|row| row.line == header.line || !is_summary(&row.cells[0]));
    for (column, name) in header.cells.iter().enumerate().skip(1).rev() {
        let is_needed =
            |row: &Row| is_numeric(&row.cells[column]) || place(&[label(&row.cells[0])], label(name)).is_some();
        if is_summary(name) || !rows.iter().any(is_needed) {
            rows.iter_mut().for_each(|row| drop(row.cells.remove(column)));
        }
    }
}

/// Reads a matrix whose rows are senders and whose columns are receivers. An empty cell takes the time of the opposite
/// direction. The regions are in the order of the columns.
pub(super) fn read(text: &str, options: Options) -> Result<Latency, Fault> {
    let mut sheet = Sheet::parse(text);
    // A table from a web page may have its names in Markdown's bold type.
    sheet.rows.iter_mut().flat_map(|row| &mut row.cells).for_each(|cell| *cell = cell.trim_matches('*').to_owned());
    drop_additions(&mut sheet.rows);
    let Some((titles, [header, rows @ ..])) =
        sheet.rows.iter().position(has_several_cells).map(|at| sheet.rows.split_at(at))
    else {
        return Err((None, "expected one time per line, or a matrix with the names of the regions".to_owned()));
    };
    let mut names = header.cells[1..].iter().chain(rows.iter().map(|row| &row.cells[0]));
    if names.any(|cell| cell.is_empty() || is_numeric(cell)) {
        let message = "the first row and the first column of a matrix must name the regions, with one cell in the \
                       corner; a list of times must have only one column";
        return Err((Some(header.line), message.to_owned()));
    }
    let options = with_headings(options, text, titles, header).map_err(|message| (Some(header.line), message))?;
    let columns: Vec<&str> = header.cells[1..].iter().map(|cell| label(cell)).collect();
    // A last row with text in its first cell alone is a note, unless it names a region.
    let is_note = |row: &&Row| !has_several_cells(row) && place(&columns, label(&row.cells[0])).is_none();
    let rows: Vec<&Row> = rows.iter().filter(|row| !is_note(row)).collect();
    let (names, senders, receivers) = regions(&columns, &rows, header.line)?;
    let cells = || rows.iter().flat_map(|row| &row.cells[1..]).filter(|cell| !is_blank(cell));
    let notation = sheet.notation(cells().map(|cell| split_unit(cell).0));
    let mut times = vec![vec![None; names.len()]; names.len()];
    for (row, &from) in rows.iter().zip(&senders) {
        for (cell, &to) in row.cells[1..].iter().zip(&receivers).filter(|(cell, _)| !is_blank(cell)) {
            let wrong = |message| (Some(row.line), format!("from {} to {}: {message}", names[from], names[to]));
            // Zero stands for a missing measurement.
            times[from][to] = Some(options.time(cell, notation).map_err(wrong)?).filter(|time| !time.get().is_zero());
        }
    }
    let between = complete(&times, &names, options.within)?;
    if options.round_trip.is_none() {
        let message = "the matrix does not say which times it has: add round_trip = true beside the file's name if \
                       they are round trips, as most published ones are, or round_trip = false if they are one-way";
        return Err((None, message.to_owned()));
    }
    Ok(Latency::Regions(Regions { between }))
}

/// Adds what the comments, the titles and the header say about unit and direction.
fn with_headings(options: Options, text: &str, titles: &[Row], header: &Row) -> Result<Options, String> {
    let comments = text.lines().filter(|line| line.trim_start().starts_with('#'));
    let titles = titles.iter().chain([header]).map(|row| row.cells[0].as_str());
    let units = header.cells[1..].iter().map(|cell| &cell[label(cell).len()..]);
    comments.chain(titles).chain(units).try_fold(options, Options::with_heading)
}

/// Returns a region's name without a unit in brackets.
fn label(cell: &str) -> &str {
    match cell.rfind(['(', '[']) {
        Some(at) if at > 0 && Unit::in_heading(&cell[at..]).is_some() => cell[..at].trim_end(),
        _ => cell,
    }
}

fn place(names: &[&str], name: &str) -> Option<usize> {
    names.iter().position(|other| other.to_lowercase() == name.to_lowercase())
}

/// Returns the names of the regions, and the region of each row and of each column.
#[expect(clippy::type_complexity, reason = "one caller takes the three lists apart")]
fn regions<'a>(
    columns: &[&'a str],
    rows: &[&'a Row],
    header: usize,
) -> Result<(Vec<&'a str>, Vec<usize>, Vec<usize>), Fault> {
    let labels: Vec<&str> = rows.iter().map(|row| label(&row.cells[0])).collect();
    let twice = |names: &[&str]| (0..names.len()).find(|&at| place(names, names[at]) != Some(at));
    if let Some(at) = twice(columns) {
        return Err((Some(header), format!("{:?} names two columns: a matrix has one for each region", columns[at])));
    }
    if let Some(at) = twice(&labels) {
        return Err((
            Some(rows[at].line),
            format!("{:?} names two rows: a matrix has one for each region", labels[at]),
        ));
    }
    // A triangle may lack the first column or the last row, since they would be empty.
    let mut names = columns.to_vec();
    for (at, &name) in labels.iter().enumerate().filter(|(_, name)| place(columns, name).is_none()) {
        names.insert(if at == 0 { 0 } else { names.len() }, name);
    }
    let side = |(row, name): (&&Row, &&str)| {
        let filled = row.cells[1..].iter().zip(columns).filter(|(cell, _)| !is_blank(cell));
        filled.map(|(_, column)| place(&names, column).cmp(&place(&names, name))).collect::<Vec<Ordering>>()
    };
    let sides: Vec<Ordering> = rows.iter().zip(&labels).flat_map(side).collect();
    let is_triangle = !(sides.contains(&Ordering::Less) && sides.contains(&Ordering::Greater));
    if names.len() > columns.len() + usize::from(is_triangle) {
        let at = labels.iter().position(|name| place(columns, name).is_none()).unwrap_or(0);
        let message = format!("no column is called {:?}: rows and columns must have the same names", labels[at]);
        return Err((Some(rows[at].line), message));
    }
    if names.len() > REGIONS_MAX {
        return Err((Some(header), format!("{} regions are more than {REGIONS_MAX}: remove some", names.len())));
    }
    let places = |some: &[&str]| some.iter().filter_map(|name| place(&names, name)).collect();
    let (senders, receivers) = (places(&labels), places(columns));
    Ok((names, senders, receivers))
}

/// Fills the empty cells. Within a region the default is 1 ms, or the shortest time of the matrix if that is less.
fn complete(times: &[Vec<Option<Span>>], names: &[&str], within: Option<Span>) -> Result<Vec<Vec<Latency>>, Fault> {
    let shortest = times.iter().flatten().flatten().min().ok_or((None, "the matrix has no times".to_owned()))?;
    let within = within.unwrap_or(Span::from_millis(1).min(*shortest));
    let cell = |from: usize, to: usize| {
        let time = times[from][to].or(times[to][from]).or((from == to).then_some(within));
        let missing =
            || format!("there is no time between {} and {}: add it, or remove a region", names[from], names[to]);
        time.map(Latency::Constant).ok_or_else(|| (None, missing()))
    };
    (0..names.len()).map(|from| (0..names.len()).map(|to| cell(from, to)).collect()).collect()
}
