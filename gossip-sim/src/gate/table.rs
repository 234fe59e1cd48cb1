//! The stored table of the gate, also after a spreadsheet has saved it.

use event_log::plan::RunKey;
use event_log::sheet::{self, Notation, Row, Sheet};
use thiserror::Error;

use super::{Cell, GateError};

/// Names of the columns.
pub(super) const HEADER: &str = "nodes,setting,half_know_ms,all_know_ms,bytes_per_node_and_event,incomplete_events";

/// Reason why a stored table cannot serve as the baseline.
#[derive(Debug, Error)]
#[error("{}{message}", line.map(|line| format!("line {line}: ")).unwrap_or_default())]
#[non_exhaustive]
pub struct TableError {
    /// Number of the line, from 1, if one line is at fault.
    pub line: Option<usize>,
    /// The fault and its remedy.
    pub message: String,
}

impl TableError {
    fn new(line: Option<usize>, fault: &str) -> Self {
        Self { line, message: format!("{fault}. Correct the table, or restore it from version control") }
    }
}

/// Writes a table as CSV.
#[must_use]
pub fn to_csv(cells: &[Cell]) -> String {
    let row = |Cell { nodes, setting, half_know_ms, all_know_ms, bytes, incomplete }: &Cell| {
        let values = [half_know_ms, all_know_ms, bytes].map(f64::to_string);
        [nodes.to_string(), setting.clone()].into_iter().chain(values).chain([incomplete.to_string()]).collect()
    };
    let header = HEADER.split(',').map(str::to_owned).collect();
    sheet::write(&[header].into_iter().chain(cells.iter().map(row)).collect::<Vec<_>>())
}

/// Reads a table as [`read_table`] does.
///
/// # Errors
/// [`GateError::Table`].
pub fn from_csv(text: &str) -> Result<Vec<Cell>, GateError> {
    read_table(text.as_bytes()).map_err(|error| GateError::Table { line: error.line.unwrap_or(1) })
}

/// Reads a table that [`to_csv`] wrote and a spreadsheet may have saved again. Columns are found by their names, and
/// further ones are ignored.
///
/// # Errors
/// [`TableError`], also for a value that is not finite and for a repeated row.
pub fn read_table(bytes: &[u8]) -> Result<Vec<Cell>, TableError> {
    let sheet = Sheet::parse(&sheet::decode(bytes).map_err(|fault| TableError::new(None, &fault))?);
    // Titles may stand above the header.
    let is_header = |row: &Row| HEADER.split(',').filter(|name| columns_named(row, name).next().is_some()).count() > 1;
    let Some([header, rows @ ..]) = sheet.rows.iter().position(is_header).map(|at| &sheet.rows[at..]) else {
        return Err(TableError::new(None, &format!("there is no header `{HEADER}`")));
    };
    let column = |name| match columns_named(header, name).collect::<Vec<usize>>()[..] {
        [column] => Ok(column),
        [] => Err(TableError::new(Some(header.line), &format!("the column `{name}` is missing"))),
        _ => Err(TableError::new(Some(header.line), &format!("there are two columns `{name}`"))),
    };
    let columns = HEADER.split(',').map(column).collect::<Result<Vec<usize>, TableError>>()?;
    let notation = sheet.notation(rows.iter().flat_map(|row| columns[2..].iter().map(|&at| row.cells[at].as_str())));
    let mut cells: Vec<Cell> = Vec::new();
    for row in rows {
        let wrong = |fault: String| TableError::new(Some(row.line), &fault);
        let cell = cell(row, header, &columns, notation).map_err(wrong)?;
        if cells.iter().any(|other| (other.nodes, &other.setting) == (cell.nodes, &cell.setting)) {
            return Err(wrong(format!("a second row for {} nodes, setting {:?}", cell.nodes, cell.setting)));
        }
        cells.push(cell);
    }
    Ok(cells)
}

fn columns_named<'a>(row: &'a Row, name: &'a str) -> impl Iterator<Item = usize> + 'a {
    (0..row.cells.len()).filter(move |&at| row.cells[at].replace([' ', '-'], "_").eq_ignore_ascii_case(name))
}

fn cell(row: &Row, header: &Row, columns: &[usize], notation: Notation) -> Result<Cell, String> {
    // An unquoted decimal comma shifts every later value by one column.
    if row
        .cells
        .iter()
        .zip(&header.cells)
        .skip(columns.iter().max().map_or(0, |last| last + 1))
        .any(|(cell, name)| name.is_empty() && !cell.is_empty())
    {
        return Err(
            "the row has more cells than the header: a cell that contains the separator needs quotes".to_owned()
        );
    }
    let name = |place: usize| &header.cells[columns[place]];
    let text = |place: usize| &row.cells[columns[place]];
    let number = |place| notation.read(text(place)).map_err(|fault| format!("{}: {fault}", name(place)));
    let whole = |place| match number(place)? {
        number if number.fract() == 0.0 && number <= f64::from(u32::MAX) => Ok(number as u32),
        _ => Err(format!("{}: {:?} is not a whole number", name(place), text(place))),
    };
    Ok(Cell {
        nodes: whole(0)?,
        setting: text(1).clone(),
        half_know_ms: number(2)?,
        all_know_ms: number(3)?,
        bytes: number(4)?,
        incomplete: whole(5)?.into(),
    })
}

/// Returns the row of a size and setting. Letter case counts only if it has to.
pub(super) fn row_of<'a>(table: &'a [Cell], nodes: u32, setting: &str) -> Option<&'a Cell> {
    let rows = || table.iter().filter(move |cell| cell.nodes == nodes);
    let exact = rows().find(|cell| cell.setting.trim() == setting.trim());
    exact.or_else(|| rows().find(|cell| cell.setting.trim().to_lowercase() == setting.trim().to_lowercase()))
}

/// Checks that a table has a row for each size and setting of a plan, and no other.
///
/// # Errors
/// [`TableError`] that names the rows.
pub fn check_rows(table: &[Cell], runs: &[RunKey]) -> Result<(), TableError> {
    let name = |nodes: u32, setting: &str| format!("{nodes} nodes, setting {setting:?}");
    let mut unused: Vec<&Cell> = table.iter().collect();
    let mut faults = Vec::new();
    for key in runs {
        let row = row_of(table, key.size, &key.setting);
        match unused.iter().position(|&cell| Some(cell) == row) {
            Some(at) => drop(unused.remove(at)),
            None => faults.push(format!("there is no row for {}", name(key.size, &key.setting))),
        }
    }
    faults.extend(unused.iter().map(|cell| format!("the plan does not measure {}", name(cell.nodes, &cell.setting))));
    if faults.is_empty() {
        return Ok(());
    }
    let mut error = TableError::new(None, &faults.join("; "));
    error.message += ". To measure new rows, store the table of a copy of the plan, and take them from there";
    Err(error)
}
