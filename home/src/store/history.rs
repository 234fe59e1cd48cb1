//! Answers queries about the history of points from the database of the module. Each query opens a connection of its
//! own, so that a long query delays no command.
//!
//! The column `n` numbers the readings in order of arrival, and the table `summarised` holds the last `n` that is in
//! the hourly summaries.

use std::ops::Range;
use std::path::PathBuf;

use hearsay_home_core::model::energy::overview::{EnergyOverview, OverviewCount};
use hearsay_home_core::model::energy::plan::CorrectionPlan;
use hearsay_home_core::model::history::{DiscardedRun, History, HistoryPeriod, PAGE_ITEMS_MAX};
use hearsay_home_core::model::summary::consumption::{Consumption, PreparedConsumption};
use hearsay_home_core::model::summary::{Chart, Sample, Summaries};
use rusqlite::{Connection, Params, Result};

use super::column;
use super::{MODULE_FILE, Store, open_reader, summaries};
use crate::clock;

const SELECT_READINGS: &str = "SELECT at, value FROM readings WHERE point = ?1 AND at >= ?2 AND at < ?3 ORDER BY at";

/// The id of no point. A point that has never reported has no id, and nothing is found for it.
const NO_POINT: i64 = -1;

/// Reads the history of points, which its methods take by their ids in the database. The methods block.
pub(crate) struct HistoryReader {
    file: PathBuf,
    /// All readings before this time are in the summaries.
    summarised_until: i64,
}

impl Store {
    pub(crate) fn history_reader(&self) -> HistoryReader {
        HistoryReader {
            file: self.folder.join(MODULE_FILE),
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

    /// Returns a page of raw readings or, if the period has a step, a chart. The chart is built from the hourly
    /// summaries where possible, and from readings elsewhere.
    pub(crate) fn history(
        &self,
        point: Option<i64>,
        HistoryPeriod { from, to, step }: HistoryPeriod,
        discarded: Vec<DiscardedRun>,
    ) -> Result<History> {
        let connection = self.open_snapshot()?;
        let point = point.unwrap_or(NO_POINT);
        let Some(step) = step else {
            let mut select = connection.prepare(SELECT_READINGS)?;
            let readings = select.query_map((point, from, to), |row| Ok((row.get(0)?, column::get(row, 1)?)))?;
            return readings
                .take(PAGE_ITEMS_MAX + 1)
                .collect::<Result<_>>()
                .map(|readings| History::page(readings, &discarded));
        };

        let mut chart = Chart::new(from..to, step).without(discarded);
        let days = chart.days();
        let mut summaries = summaries::load(&connection, point, Some(days.clone()), usize::MAX)?;

        // The readings that are not summarised yet are added in memory.
        let backlog = "SELECT at, value FROM readings
            WHERE point = ?1 AND at >= ?2 AND at < ?3 AND +n > (SELECT n FROM summarised) ORDER BY +n";
        let parameters = (point, days.start.max(self.summarised_until), days.end);
        for_each_number(&connection, backlog, parameters, |at, number| summaries.add(at, number))?;

        let oldest = connection.query_row("SELECT min(at) FROM readings WHERE point = ?1", [point], |row| {
            row.get(0)
        });
        let unsummarised = chart.add_summaries(&summaries, oldest?);
        for range in chart.readable_parts(unsummarised) {
            let parameters = (point, range.start, range.end);
            for_each_number(&connection, SELECT_READINGS, parameters, |at, number| {
                chart.add_reading(at, number);
            })?;
        }
        Ok(chart.finish(clock::now().wall + 1))
    }

    /// Returns the consumption of a meter. `points` has the id of each meter of `query`.
    pub(crate) fn consumption(&self, points: &[Option<i64>], query: PreparedConsumption) -> Result<Consumption> {
        let connection = self.open_snapshot()?;
        let meters = points.iter().zip(query.meters());
        let summaries = meters.map(|(&point, meter)| self.current_summaries(&connection, point, meter.days.clone()));
        let summaries = summaries.collect::<Result<Vec<_>>>()?;
        Ok(query.answer(&summaries))
    }

    /// Returns the overview of the house. `points` has the id of each meter of `count`.
    pub(crate) fn count_house(&self, points: &[Option<i64>], mut count: OverviewCount) -> Result<EnergyOverview> {
        let connection = self.open_snapshot()?;
        for (index, &point) in points.iter().enumerate() {
            let days = count.meters()[index].days.clone();
            count.add_summaries(&self.current_summaries(&connection, point, days)?);
        }
        Ok(count.finish())
    }

    /// Returns the readings of a meter for a correction, and one more than it takes if there are too many.
    pub(crate) fn meter_readings(&self, point: Option<i64>, times: Range<i64>) -> Result<Vec<(i64, Sample)>> {
        let select = format!("{SELECT_READINGS} LIMIT {}", CorrectionPlan::READINGS_MAX + 1);
        let parameters = (point.unwrap_or(NO_POINT), times.start, times.end);

        let mut readings = Vec::new();
        for_each_sample(&self.open_snapshot()?, &select, parameters, |at, sample| {
            readings.push((at, sample));
        })?;
        Ok(readings)
    }

    /// Loads the summaries of some days, and adds the readings that are not summarised yet. Those of later days are
    /// added too, because they can show that an earlier reading was false, or change the unit.
    fn current_summaries(&self, connection: &Connection, point: Option<i64>, days: Range<i64>) -> Result<Summaries> {
        let point = point.unwrap_or(NO_POINT);
        let mut summaries = summaries::load(connection, point, Some(days), usize::MAX)?;

        // A unary plus keeps SQLite from using an index. Usually the point's few latest readings are sorted in memory.
        // After a start, any number of them may be missing, so all points' readings are scanned in their order.
        let backlog = if self.summarised_until == i64::MIN {
            "SELECT at, value FROM readings
                WHERE +point = ?1 AND +at >= ?2 AND n > (SELECT n FROM summarised) ORDER BY n"
        } else {
            "SELECT at, value FROM readings
                WHERE point = ?1 AND at >= ?2 AND +n > (SELECT n FROM summarised) ORDER BY +n"
        };
        for_each_sample(connection, backlog, (point, self.summarised_until), |at, sample| {
            summaries.add_sample(at, &sample);
        })?;
        Ok(summaries)
    }
}

/// Runs a query for the times and values of readings, and passes each reading that is not a text to `visit`.
fn for_each_number(
    connection: &Connection,
    sql: &str,
    parameters: impl Params,
    mut visit: impl FnMut(i64, f64),
) -> Result<()> {
    for_each_sample(connection, sql, parameters, |at, sample| {
        if let Some(number) = sample.number() {
            visit(at, number);
        }
    })
}

/// Works like `for_each_number`, but also passes marks.
pub(super) fn for_each_sample(
    connection: &Connection,
    sql: &str,
    parameters: impl Params,
    mut visit: impl FnMut(i64, Sample),
) -> Result<()> {
    let mut select = connection.prepare_cached(sql)?;
    let mut rows = select.query(parameters)?;
    while let Some(row) = rows.next()? {
        if let Some(sample) = summaries::sample_of(row.get_ref(1)?) {
            visit(row.get(0)?, sample);
        }
    }
    Ok(())
}
