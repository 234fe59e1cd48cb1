//! Reads the CSV files that the analysis takes as input, and finds their cells by column name. Error messages name the
//! file and the line.

use std::path::Path;
use std::str::FromStr;

use csv::{ReaderBuilder, StringRecord, Trim};

/// One line of a table.
pub(crate) struct CsvRow<'a> {
    /// The table's header, with the names of the columns.
    header: &'a StringRecord,
    cells: StringRecord,
}

impl CsvRow<'_> {
    /// Returns the cell of `column`, which should be one of the columns given to [`read_table`]. An unknown column
    /// gives empty text.
    pub(crate) fn text(&self, column: &str) -> &str {
        self.header
            .iter()
            .position(|name| name == column)
            .and_then(|index| self.cells.get(index))
            .unwrap_or_default()
    }

    /// Parses the cell of `column` as a whole number.
    pub(crate) fn parse_integer<T: FromStr>(&self, column: &str) -> Result<T, String> {
        self.text(column)
            .parse()
            .map_err(|_| format!("{column} = {:?} is not a whole number", self.text(column)))
    }

    /// Parses the cell of `column` as a number that is not negative. It may be infinite.
    pub(crate) fn parse_non_negative(&self, column: &str) -> Result<f64, String> {
        let value = self.text(column).parse::<f64>().ok().filter(|value| *value >= 0.0);
        value.ok_or_else(|| format!("{column} = {:?} is not a number from 0 on", self.text(column)))
    }

    /// Parses the cell of `column` as a finite number that is not negative.
    pub(crate) fn parse_finite(&self, column: &str) -> Result<f64, String> {
        let value = self.parse_non_negative(column)?;
        if value.is_finite() {
            Ok(value)
        } else {
            Err(format!("{column} is infinite"))
        }
    }
}

/// Reads the table at `path`, and turns each row into a value with `convert`. The table must have at least one row and
/// all of `columns`. It may have further columns.
pub(crate) fn read_table<T>(
    path: &Path,
    columns: &[&str],
    convert: impl FnMut(&CsvRow<'_>) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    parse_table(&path.display().to_string(), &read_file(path)?, columns, convert)
}

/// Returns the contents of a file.
pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Parses a table from `contents`, as [`read_table`] does from a file. `file` names the table in error messages.
pub(crate) fn parse_table<T>(
    file: &str,
    contents: &[u8],
    columns: &[&str],
    mut convert: impl FnMut(&CsvRow<'_>) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let describe_error = |error: csv::Error| format!("{file}: {error}");
    let mut reader = ReaderBuilder::new().trim(Trim::Headers).from_reader(contents);
    let header = reader.headers().map_err(describe_error)?.clone();
    if let Some(missing) = columns
        .iter()
        .find(|column| !header.iter().any(|name| name == **column))
    {
        return Err(format!(
            "{file}:1: there is no column {missing}; the columns must be {}",
            columns.join(",")
        ));
    }

    let mut values = Vec::new();
    for cells in reader.records() {
        let cells = cells.map_err(describe_error)?;
        let line = cells.position().map_or(0, csv::Position::line);
        let row = CsvRow { header: &header, cells };
        let value = convert(&row).map_err(|problem| format!("{file}:{line}: {problem}"))?;
        values.push(value);
    }

    if values.is_empty() {
        Err(format!("{file}: the table has no rows"))
    } else {
        Ok(values)
    }
}
