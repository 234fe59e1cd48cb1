//! Builds and writes the reports of `gossip-analysis`. A report is a list of blocks (headings, text, tables and
//! figures), which is written both as a self-contained HTML page and as Markdown. Most submodules add one section to
//! the report of an experiment, and `sections` puts them in order.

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

/// The contents of a report, independent of the output format.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// Headline.
    pub title: String,
    /// The blocks of the report, in order.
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
    /// The headings of the columns.
    pub head: Vec<String>,
    /// The rows, each with one cell per column.
    pub rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table with these column headings and no rows.
    #[must_use]
    pub fn new(head: &[&str]) -> Self {
        Self {
            head: head.iter().map(ToString::to_string).collect(),
            rows: Vec::new(),
        }
    }

    /// Adds a row.
    ///
    /// # Panics
    /// Panics if the number of cells differs from the number of columns.
    pub fn row(&mut self, cells: Vec<String>) {
        assert_eq!(
            cells.len(),
            self.head.len(),
            "a row must have a cell for every head {:?}",
            self.head
        );
        self.rows.push(cells);
    }

    /// Returns true if every cell of the column with index `place` is a number, with an optional unit or a second
    /// number ("3 of 4"), or stands for a missing number. Such a column is aligned to the right.
    #[must_use]
    pub fn numeric(&self, place: usize) -> bool {
        let number = |cell: &str| {
            let words = cell
                .split_whitespace()
                .filter(|word| word.contains(char::is_alphabetic))
                .count();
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
    /// Selects whether the CSV files escape names that a spreadsheet would take for formulas, or keep them unchanged.
    pub names: Names,
}

/// The reason why a report could not be written.
#[derive(Debug, Error)]
pub enum ReportError {
    /// A figure could not be drawn or written.
    #[error(transparent)]
    Plot(#[from] PlotError),
    /// A file or folder could not be written.
    #[error("{path}: {source}")]
    Io {
        /// The path of the file or folder.
        path: String,
        /// The underlying error.
        source: io::Error,
    },
    /// A CSV file could not be written.
    #[error("{path}: {source}")]
    Csv {
        /// The path of the file.
        path: String,
        /// The underlying error.
        source: csv::Error,
    },
}

/// Writes the report of `study` into `folder`: `report.html`, `report.md`, `plots/`, `tables/`, `curves.csv`,
/// `times.csv`, `departures.csv`. Returns the path of the HTML page. Files of an earlier analysis are replaced, and its
/// plots and tables are removed first.
///
/// # Errors
/// Returns a [`ReportError`] if a figure cannot be drawn or a file cannot be written.
pub fn write(study: &Study, folder: &Path) -> Result<PathBuf, ReportError> {
    write_with(study, &Supplement::plain(study), folder, Options::default())
}

/// Same as [`write()`], but with `options` for the files, and with the data in `supplement` that a `Study` lacks, such
/// as the times of simulated clusters.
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
    put("departures.csv", &|path| {
        export::departures(study, &supplement.departed, path, options.names)
    })?;

    Ok(page)
}

/// Writes `report` as `STEM.html` and `STEM.md`, with its figures in `plots/`. The figures of an earlier report with
/// the same stem are removed. Returns the path of the HTML page.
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

        assert!(numeric(&[
            "1",
            "−2.5",
            "–",
            "not reached",
            "<0.001",
            "3 of 4",
            "2.4 MB",
            ""
        ]));
        assert!(!numeric(&["1", "two"]));
        assert!(!numeric(&["12 datagrams were dropped"]));
        assert!(!numeric(&["[1, 2]"]));
        assert!(!numeric(&[]));
    }
}
