//! The report: a list of blocks that is written as a self-contained HTML page and as Markdown.

mod answer;
pub mod comparison;
mod cost;
mod delivery;
mod detection;
pub mod faults;
pub mod format;
pub mod growth;
pub mod html;
mod manifest;
pub mod markdown;
mod method;
mod overview;
pub(crate) mod page;
pub mod sections;
mod sentence;
pub(crate) mod sheet;
mod spread;
mod sweep;
pub mod terminal;
mod warnings;

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::export::{self, Names};
use crate::plot::{Figure, PlotError, Titles};
use crate::report::page::Page;
use crate::result::Supplement;
use crate::study::Study;

/// A report.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// Headline.
    pub title: String,
    /// Its contents, in order.
    pub blocks: Vec<Block>,
}

/// A part of a report. Texts are plain; the writers escape them.
#[derive(Debug, Clone, PartialEq)]
pub enum Block {
    /// A heading of this level (2 or 3).
    Heading(u8, String),
    /// A paragraph.
    Text(String),
    /// A warning.
    Warning(String),
    /// A list.
    List(Vec<String>),
    /// A table.
    Table(Table),
    /// A figure.
    Figure(Figure),
}

/// A table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Table {
    /// Column heads.
    pub head: Vec<String>,
    /// Cells, as many in a row as there are heads.
    pub rows: Vec<Vec<String>>,
}

impl Table {
    /// Makes a table without rows.
    #[must_use]
    pub fn new(head: &[&str]) -> Self {
        Self { head: head.iter().map(ToString::to_string).collect(), rows: Vec::new() }
    }

    /// Adds a row.
    ///
    /// # Panics
    /// Panics if its number of cells is not that of the head.
    pub fn row(&mut self, cells: Vec<String>) {
        assert_eq!(cells.len(), self.head.len(), "a row must have a cell for every head {:?}", self.head);
        self.rows.push(cells);
    }

    /// Returns true if every cell of column `place` is a number, with an optional unit or a second number ("3 of
    /// 4"). Such a column is aligned to the right.
    #[must_use]
    pub fn numeric(&self, place: usize) -> bool {
        let number = |cell: &str| {
            let words = cell.split_whitespace().filter(|word| word.contains(char::is_alphabetic)).count();
            let begins = cell.starts_with(|c: char| c.is_ascii_digit() || "+−<∞".contains(c));
            cell.is_empty() || cell == format::NONE || cell == format::NEVER || (begins && words < 2)
        };
        !self.rows.is_empty() && self.rows.iter().all(|row| number(&row[place]))
    }
}

/// Choices for the files of a report. Begin with the default, and set the fields that should differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Options {
    /// Shows or omits the title in each figure's file.
    pub titles: Titles,
    /// Escapes names that a spreadsheet would take for formulas in the CSV files, or writes them as they are.
    pub names: Names,
}

/// A report that could not be written.
#[derive(Debug, Error)]
pub enum ReportError {
    /// A figure could not be drawn or written.
    #[error(transparent)]
    Plot(#[from] PlotError),
    /// A file or folder could not be written.
    #[error("{path}: {source}")]
    Io {
        /// Its path.
        path: String,
        /// Cause.
        source: io::Error,
    },
    /// A CSV file could not be written.
    #[error("{path}: {source}")]
    Csv {
        /// Its path.
        path: String,
        /// Cause.
        source: csv::Error,
    },
}

/// Writes the report of `study` into `folder`: `report.html`, `report.md`, `plots/`, `tables/`, `curves.csv`,
/// `times.csv`, `departures.csv`. Returns the path of the HTML page. Files of an earlier analysis are replaced, and its
/// plots and tables are removed first.
///
/// # Errors
/// [`ReportError`].
pub fn write(study: &Study, folder: &Path) -> Result<PathBuf, ReportError> {
    write_with(study, &Supplement::plain(study), folder, Options::default())
}

/// Same as [`write()`], with everything that is known of the result.
pub(crate) fn write_with(
    study: &Study,
    supplement: &Supplement,
    folder: &Path,
    options: Options,
) -> Result<PathBuf, ReportError> {
    let page = sections::page(study, supplement)?.write(sections::title(study), folder, "report", options)?;
    let put = |name: &str, export: &dyn Fn(&Path) -> Result<(), csv::Error>| {
        let path = folder.join(name);
        export(&path).map_err(|source| ReportError::Csv { path: path.display().to_string(), source })
    };
    put("curves.csv", &|path| export::curves_with(study, path, options.names))?;
    put("times.csv", &|path| export::times_with(study, path, options.names))?;
    put("departures.csv", &|path| export::departures(study, &supplement.departed, path, options.names))?;
    Ok(page)
}

/// Writes `report` as `STEM.html` and `STEM.md` with its figures in `plots/`. Its older figures are removed.
pub(crate) fn write_pages(report: &Report, folder: &Path, stem: &str) -> Result<PathBuf, ReportError> {
    Page::from(report.blocks.clone()).write(report.title.clone(), folder, stem, Options::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_of_numbers_is_told_from_one_of_words() {
        let numeric = |cells: &[&str]| {
            let rows = cells.iter().map(|cell| vec![(*cell).to_owned()]).collect();
            Table { head: vec![String::new()], rows }.numeric(0)
        };
        assert!(numeric(&["1", "−2.5", "–", "not reached", "<0.001", "3 of 4", "2.4 MB", ""]));
        assert!(!numeric(&["1", "two"]));
        assert!(!numeric(&["12 datagrams were dropped"]));
        assert!(!numeric(&["[1, 2]"]));
        assert!(!numeric(&[]));
    }
}
