//! Reads a file with a matrix of latencies between sites, for the simulated network of a plan. The file may come from a
//! spreadsheet, with titles, notes and summary rows.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::labels;
use super::list::COLUMN_ADVICE;
use super::options::FileOptions;
use super::scale::{TimeUnit, is_gap, is_numeric, split_unit};
use super::sites::{GAPS_ADVICE, SiteMeasurements};
use super::source::{Diagnostic, ParsedLatencies};
use crate::sheet::{Row, Sheet, name_key};

/// The names of summary rows and columns, which a spreadsheet computes and which are not sites.
const SUMMARY_NAMES: [&str; 8] = ["total", "sum", "mean", "average", "avg", "median", "min", "max"];

/// Returns true if a row has content beyond its first cell. The header and the rows of times do, but titles and notes
/// do not.
pub(super) fn has_several_cells(row: &Row) -> bool {
    row.cells[1..].iter().any(|cell| !cell.is_empty())
}

/// Removes summary rows, summary columns and columns of remarks. A column holds remarks if it contains no time and no
/// row has its name.
fn drop_summaries_and_remarks(rows: &mut Vec<Row>) {
    let is_summary = |cell: &str| SUMMARY_NAMES.iter().any(|name| cell.eq_ignore_ascii_case(name));
    let Some(header) = rows.iter().find(|row| has_several_cells(row)).cloned() else {
        return;
    };
    rows.retain(|row| row.line == header.line || !is_summary(&row.cells[0]));

    for (column, name) in header.cells.iter().enumerate().skip(1).rev() {
        let is_needed = |row: &Row| is_numeric(&row.cells[column]) || site_key(&row.cells[0]) == site_key(name);
        if is_summary(name) || !rows.iter().any(is_needed) {
            for row in rows.iter_mut() {
                row.cells.remove(column);
            }
        }
    }
}

/// Reads a matrix whose rows are senders and whose columns are receivers. The sites are in the order of the columns.
pub(super) fn read(text: &str, options: &FileOptions) -> Result<ParsedLatencies, Diagnostic> {
    let mut sheet = Sheet::parse(text);
    // A table from a web page may have its names in Markdown's bold type.
    let all_cells = sheet.rows.iter_mut().flat_map(|row| &mut row.cells);
    for cell in all_cells.filter(|cell| cell.contains('*')) {
        *cell = cell.trim_matches('*').to_owned();
    }

    labels::complete_site_names(&mut sheet.rows)?;
    drop_summaries_and_remarks(&mut sheet.rows);

    let header_index = sheet.rows.iter().position(has_several_cells);
    let Some((titles, [header, rows @ ..])) = header_index.map(|index| sheet.rows.split_at(index)) else {
        return Err((
            None,
            "expected one time per line, a matrix, or rows of source, destination and time".to_owned(),
        ));
    };

    let row_names = rows.iter().map(|row| &row.cells[0]);
    if header.cells[1..].iter().chain(row_names).any(String::is_empty) {
        let message = format!(
            "the first row and the first column of a matrix must name the sites, with one cell in the corner. If this \
             is a list, {COLUMN_ADVICE}"
        );
        return Err((Some(header.line), message));
    }

    // The unit may be stated in a title, in the corner cell, or in brackets after the name of a column.
    let units = header.cells[1..].iter().map(|cell| &cell[site_label(cell).len()..]);
    let headings = titles
        .iter()
        .chain([header])
        .map(|row| row.cells[0].as_str())
        .chain(units);
    let scale = options
        .scale
        .with_headings(text, headings)
        .map_err(|message| (Some(header.line), message))?;

    let columns = index_by_name(
        header.cells[1..].iter().map(|cell| (header.line, cell.as_str())),
        "columns",
    )?;
    // A row with text only in its first cell is a note, unless that text names a site.
    let rows: Vec<&Row> = rows
        .iter()
        .filter(|row| has_several_cells(row) || columns.contains_key(&site_key(&row.cells[0])))
        .collect();
    // This call only checks that no row name occurs twice.
    index_by_name(rows.iter().map(|row| (row.line, row.cells[0].as_str())), "rows")?;
    check_names(&columns, &rows, options)?;

    let mut sites = SiteMeasurements::new(options)?;
    // An upper triangle may lack its first column. The site of the first row is then registered before the others.
    if let Some(first) = rows
        .first()
        .filter(|row| !columns.contains_key(&site_key(&row.cells[0])))
    {
        sites.register(site_label(&first.cells[0]))?;
    }
    let receivers = header.cells[1..]
        .iter()
        .map(|cell| sites.register(site_label(cell)))
        .collect::<Result<Vec<_>, _>>()?;

    let cells = rows.iter().flat_map(|row| &row.cells[1..]).filter(|cell| !is_gap(cell));
    let notation = sheet.notation(cells.map(|cell| split_unit(cell).0));
    for row in rows {
        let Some(from) = sites.register(site_label(&row.cells[0]))? else {
            continue;
        };
        for (cell, &receiver) in row.cells[1..].iter().zip(&receivers) {
            let Some(to) = receiver else { continue };
            sites
                .add_time(from, to, cell, scale, notation)
                .map_err(|message| (Some(row.line), message))?;
        }
    }

    sites.finish(scale)
}

/// Returns a site's name without a unit in brackets.
fn site_label(cell: &str) -> &str {
    match cell.rfind(['(', '[']) {
        Some(at) if at > 0 && TimeUnit::in_heading(&cell[at..]).is_some() => cell[..at].trim_end(),
        _ => cell,
    }
}

/// Returns the form in which site names are compared, which has no unit.
pub(super) fn site_key(cell: &str) -> String {
    name_key(site_label(cell))
}

/// Maps each name to its index, and fails if a name occurs twice. Each name comes with its line number, and `kind` is
/// `rows` or `columns`. Both are used in the error.
fn index_by_name<'a>(
    names: impl Iterator<Item = (usize, &'a str)>,
    kind: &str,
) -> Result<BTreeMap<String, usize>, Diagnostic> {
    let mut indices = BTreeMap::new();
    for (index, (line, name)) in names.enumerate() {
        if indices.insert(site_key(name), index).is_some() {
            let message = format!(
                "{:?} names two {kind}: a matrix has one for each site, and rows of pairs need a header such as \
                 source,destination,rtt",
                site_label(name)
            );
            return Err((Some(line), message));
        }
    }
    Ok(indices)
}

/// Checks that each row has a column of the same name, unless the plan says how to treat `gaps` or selects `sites`. A
/// triangular matrix may lack its first column or its last row, because they would be empty.
fn check_names(columns: &BTreeMap<String, usize>, rows: &[&Row], options: &FileOptions) -> Result<(), Diagnostic> {
    let unmatched_rows: Vec<&&Row> = rows
        .iter()
        .filter(|row| !columns.contains_key(&site_key(&row.cells[0])))
        .collect();
    let Some(first_unmatched) = unmatched_rows.first() else {
        return Ok(());
    };

    // Find on which side of the diagonal each time lies. A row without a column counts as the first site if it is the
    // first row, and otherwise as the last site.
    let sides_of_row = |(row_index, row): (usize, &&Row)| {
        let diagonal_column = columns.get(&site_key(&row.cells[0])).copied();
        let side = move |column: usize| match diagonal_column {
            Some(diagonal_column) => column.cmp(&diagonal_column),
            None if row_index == 0 => Ordering::Greater,
            None => Ordering::Less,
        };
        (0..columns.len())
            .filter(|&column| !is_gap(&row.cells[column + 1]))
            .map(side)
            .collect::<Vec<Ordering>>()
    };
    let sides: Vec<Ordering> = rows.iter().enumerate().flat_map(sides_of_row).collect();

    let is_triangle =
        unmatched_rows.len() == 1 && !(sides.contains(&Ordering::Less) && sides.contains(&Ordering::Greater));
    let is_list = unmatched_rows.len() == rows.len() && is_numeric(&first_unmatched.cells[0]);
    if !is_list && (is_triangle || options.gaps.is_some() || options.sites.is_some()) {
        return Ok(());
    }

    let remedy = if is_list {
        format!("If this is a list, {COLUMN_ADVICE}")
    } else {
        format!("If they are different sites, {GAPS_ADVICE}")
    };
    let name = site_label(&first_unmatched.cells[0]);
    Err((
        Some(first_unmatched.line),
        format!("no column is called {name:?}, but rows and columns should have the same names. {remedy}"),
    ))
}
