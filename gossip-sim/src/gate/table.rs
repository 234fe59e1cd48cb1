//! Reads and writes the baseline of the propagation gate, a CSV table. The reader also accepts a table that a
//! spreadsheet program has saved again.

use gossip_plan::RunKey;
use gossip_plan::sheet::{self, Notation, Row, Sheet};
use thiserror::Error;

use super::Cell;
use super::metrics::{DETECTION_INDEX, METRICS, REQUIRED_METRICS};

/// Names of the columns that every table has.
pub(super) const HEADER: &str = "nodes,setting,half_know_ms,all_know_ms,bytes_per_node_and_event,incomplete_events";

/// Reason why a stored table cannot serve as the baseline.
#[derive(Debug, Error)]
#[error("{}{message}", line.map_or_default(|line| format!("line {line}: ")))]
pub struct TableError {
    /// Number of the line, from 1, if one line is at fault.
    pub line: Option<usize>,
    /// A description of the problem and of its remedy.
    pub message: String,
}

impl TableError {
    fn new(line: Option<usize>, problem: &str) -> Self {
        Self {
            line,
            message: format!("{problem}. Correct the table, or restore it from version control"),
        }
    }
}

/// A table with all its columns.
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    /// The rows, with the columns that every table has.
    pub cells: Vec<Cell>,
    /// For each row, the value of each metric.
    pub(super) values: Vec<[Option<f64>; METRICS.len()]>,
    /// The indices in `METRICS` of the metrics that have a column, in order.
    pub(super) columns: Vec<usize>,
}

impl Table {
    pub(super) fn with_columns(columns: Vec<usize>) -> Self {
        Self { cells: Vec::new(), values: Vec::new(), columns }
    }

    pub(super) fn push(&mut self, nodes: u32, setting: String, values: [Option<f64>; METRICS.len()]) {
        let required = std::array::from_fn(|metric| values[metric].unwrap_or_default());
        self.cells.push(Cell::new(nodes, setting, required));
        self.values.push(values);
    }

    /// Returns the names of the metric columns that the table lacks.
    #[must_use]
    pub fn lacks(&self) -> Vec<&'static str> {
        (0..METRICS.len())
            .filter(|metric| !self.columns.contains(metric))
            .map(|metric| METRICS[metric].column)
            .collect()
    }

    /// Writes the table as CSV.
    #[must_use]
    pub fn to_csv(&self) -> String {
        let names = ["nodes", "setting"]
            .into_iter()
            .chain(self.columns.iter().map(|&metric| METRICS[metric].column));
        let mut rows: Vec<Vec<String>> = vec![names.map(str::to_owned).collect()];
        for (cell, values) in self.cells.iter().zip(&self.values) {
            let values = self
                .columns
                .iter()
                .map(|&metric| values[metric].map_or_default(|value| value.to_string()));
            let key = [cell.nodes.to_string(), cell.setting.clone()];
            rows.push(key.into_iter().chain(values).collect());
        }
        sheet::write(&rows)
    }

    /// Reads a table that [`Self::to_csv`] wrote and a spreadsheet may have saved again. Columns are found by their
    /// names, and further ones are ignored.
    ///
    /// # Errors
    /// [`TableError`], also for a value that is not finite and for a repeated row.
    pub fn read(bytes: &[u8]) -> Result<Self, TableError> {
        let text = sheet::decode(bytes).map_err(|problem| TableError::new(None, &problem))?;
        let sheet = Sheet::parse(&text);

        // Titles may stand above the header.
        let is_header = |row: &Row| {
            HEADER
                .split(',')
                .filter(|name| columns_named(row, name).next().is_some())
                .count()
                > 1
        };
        let Some([header, rows @ ..]) = sheet.rows.iter().position(is_header).map(|at| &sheet.rows[at..]) else {
            return Err(TableError::new(None, &format!("there is no header `{HEADER}`")));
        };

        let find_column = |name| match columns_named(header, name).collect::<Vec<usize>>()[..] {
            [column] => Ok(column),
            [] => Err(TableError::new(
                Some(header.line),
                &format!("the column `{name}` is missing"),
            )),
            _ => Err(TableError::new(
                Some(header.line),
                &format!("there are two columns `{name}`"),
            )),
        };
        let has_column =
            |&at: &usize| at < REQUIRED_METRICS || columns_named(header, METRICS[at].column).next().is_some();
        let mut table = Self::with_columns((0..METRICS.len()).filter(has_column).collect());
        let names = ["nodes", "setting"]
            .into_iter()
            .chain(table.columns.iter().map(|&at| METRICS[at].column));
        let columns = names.map(find_column).collect::<Result<Vec<usize>, TableError>>()?;

        let metric_cells = rows
            .iter()
            .flat_map(|row| columns[2..].iter().map(|&at| row.cells[at].as_str()));
        let notation = sheet.notation(metric_cells);
        for row in rows {
            table
                .read_row(row, header, &columns, notation)
                .map_err(|problem| TableError::new(Some(row.line), &problem))?;
        }
        Ok(table)
    }

    /// Parses a row and adds it to the table. `columns` has the column indices of the size, the setting and the
    /// metrics, in this order.
    fn read_row(&mut self, row: &Row, header: &Row, columns: &[usize], notation: Notation) -> Result<(), String> {
        // An unquoted decimal comma shifts every later value by one column.
        let used_width = columns.iter().max().map_or(0, |last| last + 1);
        let mut trailing = row.cells.iter().zip(&header.cells).skip(used_width);
        if trailing.any(|(cell, name)| name.is_empty() && !cell.is_empty()) {
            return Err(
                "the row has more cells than the header: a cell that contains the separator needs quotes".to_owned(),
            );
        }

        let read_number = |column: usize, is_whole: bool| {
            let name = &header.cells[column];
            let text = &row.cells[column];
            match notation.read(text).map_err(|problem| format!("{name}: {problem}"))? {
                number if !is_whole || (number.fract() == 0.0 && number <= f64::from(u32::MAX)) => Ok(number),
                _ => Err(format!("{name}: {text:?} is not a whole number")),
            }
        };

        let nodes = read_number(columns[0], true)? as u32;
        let setting = &row.cells[columns[1]];
        let mut values = [None; METRICS.len()];
        for (&metric, &column) in self.columns.iter().zip(&columns[2..]) {
            // Only the crash detection time may be empty, because a setting without crashes has none.
            if metric != DETECTION_INDEX || !row.cells[column].is_empty() {
                values[metric] = Some(read_number(column, METRICS[metric].is_count())?);
            }
        }

        if self
            .cells
            .iter()
            .any(|other| (other.nodes, &other.setting) == (nodes, setting))
        {
            return Err(format!("a second row for {nodes} nodes, setting {setting:?}"));
        }
        self.push(nodes, setting.clone(), values);
        Ok(())
    }
}

/// Returns the indices of the cells of `row` that equal `name`. Case is ignored, and spaces and hyphens count as
/// underscores.
fn columns_named<'a>(row: &'a Row, name: &'a str) -> impl Iterator<Item = usize> + 'a {
    (0..row.cells.len()).filter(move |&at| row.cells[at].replace([' ', '-'], "_").eq_ignore_ascii_case(name))
}

/// Returns the index of the row for a size and setting. Letter case is ignored if no row matches exactly.
pub(super) fn find_row(table: &[Cell], nodes: u32, setting: &str) -> Option<usize> {
    let find = |same: &dyn Fn(&str) -> bool| {
        table
            .iter()
            .position(|cell| cell.nodes == nodes && same(cell.setting.trim()))
    };
    find(&|name| name == setting.trim()).or_else(|| find(&|name| name.to_lowercase() == setting.trim().to_lowercase()))
}

/// Checks that a table has a row for each size and setting of a plan, and no other.
///
/// # Errors
/// A [`TableError`] that names the missing and the surplus rows.
pub(crate) fn check_rows(table: &[Cell], runs: &[RunKey]) -> Result<(), TableError> {
    let name = |nodes: u32, setting: &str| format!("{nodes} nodes, setting {setting:?}");
    let mut unused: Vec<&Cell> = table.iter().collect();
    let mut problems = Vec::new();
    for key in runs {
        let row = find_row(table, key.size, &key.setting).map(|at| &table[at]);
        match unused.iter().position(|&cell| Some(cell) == row) {
            Some(at) => drop(unused.remove(at)),
            None => problems.push(format!("there is no row for {}", name(key.size, &key.setting))),
        }
    }
    problems.extend(
        unused
            .iter()
            .map(|cell| format!("the plan does not measure {}", name(cell.nodes, &cell.setting))),
    );

    if problems.is_empty() {
        return Ok(());
    }

    let mut error = TableError::new(None, &problems.join("; "));
    error.message += ". To measure new rows, store the table of a copy of the plan, and take them from there";
    Err(error)
}
