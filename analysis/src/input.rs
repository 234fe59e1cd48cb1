//! Reads the tables that the analysis takes as input, and finds their cells by column name.

use std::path::Path;
use std::str::FromStr;

use anyhow::{Context as _, anyhow, bail, ensure};
use gossip_plan::sheet::{self, Notation, Sheet, name_key};

/// One line of a table.
pub(crate) struct CsvRow<'a> {
    /// The names of the columns, in lower case.
    header: &'a [String],
    cells: &'a [String],
    notation: Notation,
}

impl CsvRow<'_> {
    /// Returns the cell of `column`, which should be one of the columns given to [`read_table`]. An unknown column
    /// gives empty text.
    pub(crate) fn text(&self, column: &str) -> &str {
        let index = self.header.iter().position(|name| name == column);
        index.map_or_default(|index| self.cells[index].as_str())
    }

    /// Parses the cell of `column` as a whole number.
    pub(crate) fn parse_integer<T: FromStr>(&self, column: &str) -> anyhow::Result<T> {
        let text = self.text(column);
        text.parse()
            .ok()
            .with_context(|| format!("{column} = {text:?} is not a whole number"))
    }

    /// Parses the cell of `column` as a number that is not negative. It may be infinite.
    pub(crate) fn parse_non_negative(&self, column: &str) -> anyhow::Result<f64> {
        match self.text(column) {
            text if text.eq_ignore_ascii_case("inf") => Ok(f64::INFINITY),
            text => self
                .notation
                .read(text)
                .map_err(|problem| anyhow!("{column} = {problem}")),
        }
    }

    /// Parses the cell of `column` as a finite number that is not negative.
    pub(crate) fn parse_finite(&self, column: &str) -> anyhow::Result<f64> {
        let value = self.parse_non_negative(column)?;
        ensure!(value.is_finite(), "{column} is infinite");
        Ok(value)
    }
}

/// Reads the table at `path`, and turns each row into a value with `convert`. The table must have at least one row and
/// all of `columns`. It may have further columns, and a title.
pub(crate) fn read_table<T>(
    path: &Path,
    columns: &[&str],
    convert: impl FnMut(&CsvRow<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<T>> {
    parse_table(&path.display().to_string(), &read_file(path)?, columns, convert)
}

/// Returns the contents of a file.
pub(crate) fn read_file(path: &Path) -> anyhow::Result<Vec<u8>> {
    gossip_plan::file::read(path).with_context(|| path.display().to_string())
}

/// Parses a table from `contents`, as [`read_table`] does from a file. `file` names the table in error messages.
pub(crate) fn parse_table<T>(
    file: &str,
    contents: &[u8],
    columns: &[&str],
    mut convert: impl FnMut(&CsvRow<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<T>> {
    let sheet = Sheet::parse(&sheet::decode(contents).map_err(|problem| anyhow!("{file}: {problem}"))?);

    let is_column = |cell: &String| columns.contains(&name_key(cell).as_str());
    let mut rows = sheet.rows.iter().skip_while(|row| !row.cells.iter().any(is_column));
    let heading = rows.next();
    let header: Vec<String> = heading
        .iter()
        .flat_map(|row| &row.cells)
        .map(|cell| name_key(cell))
        .collect();
    if let Some(missing) = columns.iter().find(|column| !header.iter().any(|name| name == *column)) {
        let line = heading.map_or(1, |row| row.line);
        bail!(
            "{file}:{line}: there is no column {missing}; the columns must be {}",
            columns.join(",")
        );
    }
    ensure!(rows.clone().next().is_some(), "{file}: the table has no rows");

    // The name of a setting, such as "loss 0,5 %", says nothing about the decimal mark.
    let cells = rows.clone().flat_map(|row| &row.cells).map(String::as_str);
    let notation = sheet.notation(cells.filter(|cell| cell.chars().all(|c| c.is_ascii_digit() || ".,".contains(c))));

    rows.map(|row| {
        let converted = convert(&CsvRow { header: &header, cells: &row.cells, notation });
        converted.with_context(|| format!("{file}:{}", row.line))
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_means_the_same_after_a_spreadsheet_has_saved_it() {
        for text in [
            "size,ms\n8,1.25\n16,inf\n",
            "\u{feff}Times;\r\n;\r\nSize;MS\r\n8;1,25\r\n16;inf\r\n",
        ] {
            let convert = |row: &CsvRow<'_>| Ok((row.parse_integer::<u32>("size")?, row.parse_non_negative("ms")?));
            let rows = parse_table("t", text.as_bytes(), &["size", "ms"], convert);
            assert_eq!(rows.unwrap(), [(8, 1.25), (16, f64::INFINITY)], "{text}");
        }
    }
}
