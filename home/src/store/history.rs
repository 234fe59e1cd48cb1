//! Answers queries about the history of one point (one value of a device) from the database of the module, the smart
//! home's process for one household. Each query opens a connection of its own, so that a long query delays no command.
//!
//! The column `n` numbers the readings in order of arrival, and the table `summarised` holds the last `n` that is in
//! the hourly summaries.

use std::path::PathBuf;

use home_core::model::history::{History, HistoryPeriod, PAGE_ITEMS_MAX};
use home_core::model::summary::consumption::Consumption;
use home_core::model::summary::{Chart, Totals};
use rusqlite::{Connection, Params, Result};

use super::column;
use super::{MODULE_FILE, Store, open_reader, summaries};

const SELECT_READINGS: &str = "SELECT at, value FROM readings WHERE point = ?1 AND at >= ?2 AND at < ?3 ORDER BY at";

/// Reads the history of one point. Its methods block.
pub(crate) struct HistoryReader {
    file: PathBuf,
    /// The point's id in the database.
    point: i64,
    /// All readings before this time are in the summaries.
    summarised_until: i64,
}

impl Store {
    /// Returns a reader for the point with the id `series`. A point that has never reported has no id, and its reader
    /// finds nothing.
    pub(crate) fn history_reader(&self, series: Option<i64>) -> HistoryReader {
        HistoryReader {
            file: self.folder.join(MODULE_FILE),
            point: series.unwrap_or(-1),
            summarised_until: self.backlog.earliest,
        }
    }
}

impl HistoryReader {
    /// Returns a connection whose queries all see the same commit.
    fn open_snapshot(&self) -> Result<Connection> {
        let connection = open_reader(&self.file)?;
        // A query reads most pages once, so a large cache would only cost its allocation.
        connection
            .execute_batch("PRAGMA cache_size = 32; BEGIN")
            .map(|()| connection)
    }

    /// Returns a page of raw readings or, if the period has a step (the length of a bucket of time), a chart. The chart
    /// is built from the hourly summaries where possible, and from readings elsewhere.
    pub(crate) fn history(&self, HistoryPeriod { from, to, step }: HistoryPeriod) -> Result<History> {
        let connection = self.open_snapshot()?;
        let point = self.point;
        let Some(step) = step else {
            let mut select = connection.prepare(SELECT_READINGS)?;
            let readings = select.query_map((point, from, to), |row| Ok((row.get(0)?, column::get(row, 1)?)))?;
            return readings
                .take(PAGE_ITEMS_MAX + 1)
                .collect::<Result<_>>()
                .map(History::page);
        };

        let mut chart = Chart::new(from..to, step);
        let mut ranges_to_read = vec![chart.range.clone()];
        // There are no days to load if the step is shorter than an hour.
        if let Some(days) = chart.days() {
            let mut summaries = summaries::load(&connection, point, Some(days), usize::MAX)?;
            // The readings that are not summarised yet are added in memory.
            let backlog = "SELECT at, value FROM readings
                WHERE point = ?1 AND at >= ?2 AND at < ?3 AND +n > (SELECT n FROM summarised)";
            for_each_number(
                &connection,
                backlog,
                (point, from.max(self.summarised_until), to),
                |at, number| summaries.add(at, number),
            )?;
            let oldest = connection.query_row("SELECT min(at) FROM readings WHERE point = ?1", [point], |row| {
                row.get(0)
            });
            // This returns the ranges of time that the summaries do not cover.
            ranges_to_read = chart.add_summaries(&summaries, oldest?);
        }

        for range in ranges_to_read {
            for_each_number(
                &connection,
                SELECT_READINGS,
                (point, range.start, range.end),
                |at, number| chart.add(at, Totals::from_reading(number)),
            )?;
        }
        Ok(chart.finish())
    }

    /// Fills in a meter's consumption for each period, from the summaries and from the readings that are not yet
    /// summarised.
    pub(crate) fn consumption(&self, periods: Consumption) -> Result<Consumption> {
        let connection = self.open_snapshot()?;
        let mut summaries = summaries::load(&connection, self.point, Some(periods.days()), usize::MAX)?;
        // The unary plus keeps SQLite from using the index on `point`, which would need a sort in memory.
        let backlog = "SELECT at, value FROM readings WHERE +point = ?1 AND n > (SELECT n FROM summarised) ORDER BY n";
        for_each_number(&connection, backlog, [self.point], |at, number| {
            summaries.add(at, number);
        })?;
        Ok(periods.fill(&summaries))
    }
}

/// Runs a query for the times and values of readings, and passes each reading that is not a text to `visit`.
pub(super) fn for_each_number(
    connection: &Connection,
    sql: &str,
    parameters: impl Params,
    mut visit: impl FnMut(i64, f64),
) -> Result<()> {
    let mut select = connection.prepare_cached(sql)?;
    let mut rows = select.query(parameters)?;
    while let Some(row) = rows.next()? {
        if let Some(number) = summaries::numeric_value(row.get_ref(1)?) {
            visit(row.get(0)?, number);
        }
    }
    Ok(())
}
