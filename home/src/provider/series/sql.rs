//! The history store of the provider for SQLite and PostgreSQL.
//!
//! Each point is a series with a numeric id, to which its readings and hourly summaries refer. Each home also has a
//! cursor.
//!
//! In an insert, `{rows}` stands for any number of rows. Where no columns are named, they are these:
//!
//! ```text
//! home_cursors    home, journal, last
//! home_readings   series, at, flag, number, text
//! home_summaries  series, day, hours
//! home_progress   series, until (the end of the summarised time), progress (JSON)
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use hearsay_home_core::model::DAY;
use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::summary::{BATCH_DAYS_MAX, SummaryProgress};
use parking_lot::Mutex;
use tracing::info;

use super::{
    CACHED_HOMES_MAX, CACHED_SERIES_MAX, HistoryCount, HistoryStore, JournalCursor, SeriesName, SummaryUpdate,
    TimedRows,
};
use crate::problem::Problem;
use crate::provider::sql::{Sql, SqlCell, SqlError, SqlRow, Statement, VacuumPolicy, cells};
use crate::uplink::ReadingsBatch;

/// The timeout for statements that may touch many rows, such as charts and deletions.
const LONG_TIMEOUT: Duration = Duration::from_secs(50);

/// The range that contains all times.
const ALL_TIMES: Range<i64> = i64::MIN..i64::MAX;

const SET_CURSORS: &str = "INSERT INTO home_cursors {rows}
    ON CONFLICT (home) DO UPDATE SET journal = excluded.journal, last = excluded.last";

/// The bytes that a numeric reading takes with its index entry in SQLite.
const SQLITE_READING_BYTES: i64 = 29;
/// The bytes that a numeric reading takes with its index entry in PostgreSQL.
const POSTGRES_READING_BYTES: i64 = 90;

/// The statements that delete a table's rows in short transactions. A long transaction would delay other homes and
/// inflate SQLite's write-ahead log.
struct ChunkedDeletion {
    /// The query for the count and the last time of the first rows of a series within a range.
    measure: &'static str,
    delete: &'static str,
    /// The maximum number of rows that one transaction deletes.
    rows_max: i64,
}

const READINGS_DELETION: ChunkedDeletion = ChunkedDeletion {
    measure: "SELECT count(*), max(at) FROM (
        SELECT at FROM home_readings WHERE series = ?1 AND at >= ?2 AND at < ?3 ORDER BY at LIMIT ?4) AS due",
    delete: "DELETE FROM home_readings WHERE series = ?1 AND at >= ?2 AND at <= ?3",
    rows_max: 10_000,
};

const SUMMARIES_DELETION: ChunkedDeletion = ChunkedDeletion {
    measure: "SELECT count(*), max(day) FROM (
        SELECT day FROM home_summaries WHERE series = ?1 AND day >= ?2 AND day < ?3 ORDER BY day LIMIT ?4) AS due",
    delete: "DELETE FROM home_summaries WHERE series = ?1 AND day >= ?2 AND day <= ?3",
    rows_max: BATCH_DAYS_MAX as i64,
};

/// The ids of a home's series, by device and point.
type SeriesIds = HashMap<String, HashMap<String, i64>>;

pub(in crate::provider) struct SqlStore {
    sql: Sql,
    /// The query for the cursors of the homes in a JSON array, each with the id of the home's first series. The two
    /// databases need different SQL for the array.
    select_cursors: &'static str,
    /// True if the tables are known to exist.
    is_prepared: AtomicBool,
    /// The cached series ids of each home. They are valid only while the home's cursor is the one that this process
    /// saved, because restoring a backup changes both the ids and the cursor.
    cached_ids: Mutex<HashMap<String, (JournalCursor, SeriesIds)>>,
    /// The id of each home's first series. A change invalidates the cached ids, because a home that has moved to
    /// another region and back has new ids under the same cursor.
    first_series_ids: Mutex<HashMap<String, i64>>,
}

impl SqlStore {
    pub(in crate::provider) fn new(sql: &Sql) -> Self {
        let select_cursors = if sql.is_sqlite() {
            "SELECT home, journal, last,
                (SELECT id FROM home_series WHERE home = home_cursors.home ORDER BY device, point LIMIT 1)
            FROM home_cursors WHERE home IN (SELECT value FROM json_each(?1))"
        } else {
            "SELECT home, journal, last,
                (SELECT id FROM home_series WHERE home = home_cursors.home ORDER BY device, point LIMIT 1)
            FROM home_cursors WHERE home = ANY (ARRAY(SELECT json_array_elements_text(?1::json)))"
        };

        Self {
            sql: sql.for_history(),
            select_cursors,
            is_prepared: AtomicBool::new(false),
            cached_ids: Mutex::default(),
            first_series_ids: Mutex::default(),
        }
    }

    /// Runs a query. Before the first query and after any failure, it creates missing tables, because the store may
    /// have been replaced.
    async fn read(&self, sql: &Sql, query: &'static str, cells: Vec<SqlCell>) -> Result<Vec<SqlRow>, Problem> {
        if !self.is_prepared.load(Ordering::Relaxed) {
            self.sql.ensure_schema("series", include_str!("schema.sql")).await?;
            self.sql
                .ensure_schema("summaries", include_str!("summaries.sql"))
                .await?;
        }

        let rows = sql.read(query, cells).await;
        self.is_prepared.store(rows.is_ok(), Ordering::Relaxed);
        rows
    }

    async fn read_long(&self, query: &'static str, cells: Vec<SqlCell>) -> Result<Vec<SqlRow>, Problem> {
        self.read(&self.sql.with_timeout(LONG_TIMEOUT), query, cells).await
    }

    /// Deletes the rows of a table within the given ranges of time, each of which comes with the id of its series.
    async fn delete_ranges(&self, deletion: &ChunkedDeletion, ranges: Vec<(i64, Range<i64>)>) -> Result<(), Problem> {
        let sql = self.sql.with_timeout(LONG_TIMEOUT);
        let mut statements = Vec::new();
        // The number of rows that the current transaction may still delete.
        let mut rows_left = deletion.rows_max;
        for (id, Range { mut start, end }) in ranges {
            while let Some(row) = self
                .read_long(deletion.measure, cells![id, start, end, rows_left])
                .await?
                .pop()
                && let Some(last) = row.maybe_int(1)
            {
                statements.push(Statement::One(deletion.delete, cells![id, start, last]));
                start = last + 1;
                rows_left -= row.int(0);
                if rows_left > 0 {
                    break;
                }

                sql.write(std::mem::take(&mut statements)).await?;
                rows_left = deletion.rows_max;
            }
        }

        sql.write(statements).await.map(drop)
    }

    /// Deletes the readings and summaries of some series, but not the series themselves. Each row of `ids` has one id.
    async fn empty_series(&self, ids: &[SqlRow]) -> Result<(), Problem> {
        self.delete_ranges(&READINGS_DELETION, with_range(ids, &ALL_TIMES))
            .await?;
        self.delete_ranges(&SUMMARIES_DELETION, with_range(ids, &ALL_TIMES))
            .await
    }

    /// Deletes some series with all their history.
    async fn delete_series(&self, ids: &[SqlRow]) -> Result<(), Problem> {
        self.empty_series(ids).await?;
        for chunk in ids.chunks(50) {
            let deletions = [
                "DELETE FROM home_readings WHERE series = ?1",
                "DELETE FROM home_series WHERE id = ?1",
            ];
            let delete = |row: &SqlRow| deletions.map(|delete| Statement::One(delete, cells![row.int(0)]));
            self.sql
                .with_timeout(LONG_TIMEOUT)
                .write(chunk.iter().flat_map(delete).collect())
                .await?;
        }
        Ok(())
    }

    /// Returns for each batch the series ids of its home, and creates the series that are missing.
    async fn series_ids(
        &self,
        batches: &[(&str, Option<JournalCursor>, &ReadingsBatch)],
    ) -> Result<Vec<SeriesIds>, Problem> {
        let mut ids_by_batch = Vec::new();
        let mut missing = Vec::new();
        for (home, cursor, batch) in batches {
            let cached = self
                .cached_ids
                .lock()
                .remove(*home)
                .filter(|(saved, _)| Some(saved) == cursor.as_ref());
            let ids = cached.map_or_default(|(_, ids)| ids);
            let points = batch.readings.iter().map(|(device, point, ..)| (device, point));
            let new_points: BTreeSet<_> = points
                .filter(|(device, point)| find_series_id(&ids, device, point).is_none())
                .collect();
            missing.extend(
                new_points
                    .into_iter()
                    .map(|(device, point)| cells![*home, device, point]),
            );
            ids_by_batch.push(ids);
        }

        // The update changes nothing, but makes the statement return existing rows too.
        let insert = "INSERT INTO home_series (home, device, point) {rows}
            ON CONFLICT (home, device, point) DO UPDATE SET point = excluded.point RETURNING home, device, point, id";
        let batch_indexes: HashMap<_, _> = batches
            .iter()
            .enumerate()
            .map(|(index, (home, ..))| (*home, index))
            .collect();
        for row in self.sql.write(vec![Statement::Many(insert, missing)]).await? {
            if let Some(&index) = row.maybe_text(0).and_then(|home| batch_indexes.get(home)) {
                ids_by_batch[index]
                    .entry(row.text(1))
                    .or_default()
                    .insert(row.text(2), row.int(3));
            }
        }

        Ok(ids_by_batch)
    }
}

/// Pairs the series id in each row with the same range.
fn with_range(ids: &[SqlRow], range: &Range<i64>) -> Vec<(i64, Range<i64>)> {
    ids.iter().map(|row| (row.int(0), range.clone())).collect()
}

fn find_series_id(ids: &SeriesIds, device: &str, point: &str) -> Option<i64> {
    ids.get(device)?.get(point).copied()
}

/// Returns the row of `home_readings` for a reading.
fn reading_cells(series: i64, at: i64, value: &Value) -> Vec<SqlCell> {
    let (flag, number, text) = match value {
        Value::Bool(flag) => (Some(i64::from(*flag)), None, None),
        Value::Number(number) => (None, Some(*number), None),
        Value::Text(text) => (None, None, Some(text.clone())),
    };
    cells![
        series,
        at,
        SqlCell::Int(flag),
        SqlCell::Float(number),
        SqlCell::Text(text)
    ]
}

/// Reads the device and the point from the first two columns of a row.
fn name_from_row(row: &SqlRow) -> SeriesName {
    (row.text(0), row.text(1))
}

/// Reads the value from a row with the columns `at`, `flag`, `number` and `text`.
fn value_from_row(row: &SqlRow) -> Value {
    let flag = row.maybe_int(1).map(|flag| Value::Bool(flag != 0));
    flag.or_else(|| row.maybe_float(2).map(Value::Number))
        .unwrap_or_else(|| Value::Text(row.text(3)))
}

#[async_trait]
impl HistoryStore for SqlStore {
    async fn cursors(&self, homes: &[&str]) -> Result<Vec<Option<JournalCursor>>, Problem> {
        let rows = self
            .read(
                &self.sql,
                self.select_cursors,
                cells![&serde_json::json!(homes).to_string()],
            )
            .await?;
        let found: HashMap<_, _> = rows
            .iter()
            .map(|row| (row.text(0), (row.text(1), row.int(2))))
            .collect();

        let mut first_series_ids = self.first_series_ids.lock();
        if first_series_ids.len() > CACHED_HOMES_MAX {
            first_series_ids.clear();
        }
        // The cached ids of a home are dropped if its first series has changed or is gone.
        for row in &rows {
            if row
                .maybe_int(3)
                .is_none_or(|first| first_series_ids.insert(row.text(0), first) != Some(first))
            {
                self.cached_ids.lock().remove(&row.text(0));
            }
        }

        Ok(homes.iter().map(|home| found.get(*home).cloned()).collect())
    }

    async fn set_cursor(&self, home: &str, (journal, last): &JournalCursor) -> Result<(), Problem> {
        self.sql
            .write(vec![Statement::Many(SET_CURSORS, vec![cells![home, journal, *last]])])
            .await
            .map(drop)
    }

    async fn save(&self, batches: &[(&str, Option<JournalCursor>, &ReadingsBatch)]) -> Result<(), Problem> {
        let ids_by_batch = self.series_ids(batches).await?;
        let transaction = |insert: fn(Vec<Vec<SqlCell>>) -> Statement| {
            let mut readings = Vec::new();
            let mut cursors = Vec::new();
            for ((home, _, batch), ids) in batches.iter().zip(&ids_by_batch) {
                for (device, point, at, value) in &batch.readings {
                    let series = find_series_id(ids, device, point)
                        .ok_or_else(|| self.sql.report_failure(SqlError::Conflict))?;
                    readings.push(reading_cells(series, *at, value));
                }
                cursors.push(cells![*home, &batch.journal, batch.last]);
            }
            Ok::<_, Problem>(vec![insert(readings), Statement::Many(SET_CURSORS, cursors)])
        };

        // Readings that directly follow their cursor are new, unless the module has been restored from a backup. The
        // faster append is therefore tried first, and an insert that skips duplicates is the fallback.
        // A batch has the readings with the numbers `after + 1..=last`.
        let all_follow_cursors = batches
            .iter()
            .all(|(_, cursor, batch)| cursor.as_ref().is_none_or(|(_, last)| *last == batch.after));
        let mut result = Err(SqlError::Duplicate);
        if all_follow_cursors {
            let append = |rows| Statement::Append("home_readings", rows);
            result = self.sql.try_write(transaction(append)?).await;
        }
        if let Err(SqlError::Duplicate) = result {
            let insert = |rows| Statement::Many("INSERT INTO home_readings {rows} ON CONFLICT DO NOTHING", rows);
            result = self.sql.try_write(transaction(insert)?).await;
        }
        result.map_err(|failure| self.sql.report_failure(failure))?;

        let mut cached_ids = self.cached_ids.lock();
        if cached_ids.len() > CACHED_HOMES_MAX {
            cached_ids.clear();
        }
        for ((home, _, batch), ids) in batches.iter().zip(ids_by_batch) {
            if ids.values().map(HashMap::len).sum::<usize>() <= CACHED_SERIES_MAX {
                cached_ids.insert((*home).to_owned(), ((batch.journal.clone(), batch.last), ids));
            }
        }
        Ok(())
    }

    async fn readings(
        &self,
        home: &str,
        (device, point): &SeriesName,
        range: Range<i64>,
        limit: usize,
    ) -> TimedRows<Value> {
        let select = "SELECT at, flag, number, text FROM home_readings
            WHERE series = (SELECT id FROM home_series WHERE home = ?1 AND device = ?2 AND point = ?3)
            AND at >= ?4 AND at < ?5 ORDER BY at LIMIT ?6";
        let rows = self
            .read_long(
                select,
                cells![home, device, point, range.start, range.end, limit as i64],
            )
            .await?;
        Ok(rows.iter().map(|row| (row.int(0), value_from_row(row))).collect())
    }

    async fn series_names(&self, home: &str) -> Result<BTreeSet<SeriesName>, Problem> {
        let select = "SELECT device, point FROM home_series WHERE home = ?1 AND coalesce(
            (SELECT max(at) FROM home_readings WHERE series = id),
            (SELECT max(day) FROM home_summaries WHERE series = id)) IS NOT NULL";
        Ok(self
            .read_long(select, cells![home])
            .await?
            .iter()
            .map(name_from_row)
            .collect())
    }

    async fn series_ends(&self, home: &str) -> Result<BTreeMap<SeriesName, i64>, Problem> {
        let select = "SELECT device, point, (SELECT max(at) FROM home_readings WHERE series = id) FROM home_series
            WHERE home = ?1";
        let rows = self.read_long(select, cells![home]).await?;
        Ok(rows
            .iter()
            .filter_map(|row| Some((name_from_row(row), row.maybe_int(2)? + 1)))
            .collect())
    }

    async fn history_end(&self, home: &str, from: i64) -> Result<Option<i64>, Problem> {
        Ok(self
            .series_ends(home)
            .await?
            .into_values()
            .max()
            .filter(|&end| end > from))
    }

    async fn count(&self, home: &str, range: Range<i64>) -> Result<HistoryCount, Problem> {
        let select = "SELECT device, point,
                (SELECT count(*) FROM home_readings WHERE series = id AND at >= ?4 AND at < ?5),
                (SELECT count(*) FROM home_summaries WHERE series = id AND day >= ?4 AND day < ?5),
                (SELECT sum(octet_length(hours)) FROM home_summaries WHERE series = id AND day >= ?4 AND day < ?5)
            FROM home_series WHERE home = ?1 AND (device, point) > (?2, ?3) ORDER BY device, point LIMIT 10";

        let mut after = SeriesName::default();
        let mut readings = 0;
        let mut days = 0;
        let mut bytes = 0;
        loop {
            let rows = self
                .read_long(select, cells![home, &after.0, &after.1, range.start, range.end])
                .await?;
            let Some(last) = rows.last() else { break };
            after = name_from_row(last);
            for row in &rows {
                readings += row.int(2);
                days += row.int(3);
                bytes += row.int(4);
            }
        }

        let reading_bytes = if self.sql.is_sqlite() {
            SQLITE_READING_BYTES
        } else {
            POSTGRES_READING_BYTES
        };
        Ok(HistoryCount {
            readings,
            days,
            bytes: Some(bytes + readings * reading_bytes),
        })
    }

    async fn progress(
        &self,
        home: &str,
        only: Option<&SeriesName>,
    ) -> Result<BTreeMap<SeriesName, SummaryProgress>, Problem> {
        let all = "SELECT device, point, CAST(progress AS TEXT) FROM home_series JOIN home_progress ON series = id
            WHERE home = ?1";
        let one = "SELECT device, point, CAST(progress AS TEXT) FROM home_series LEFT JOIN home_progress ON series = id
            WHERE home = ?1 AND device = ?2 AND point = ?3";
        let (select, cells) = match only {
            Some((device, point)) => (one, cells![home, device, point]),
            None => (all, cells![home]),
        };
        let read = |row: &SqlRow| {
            (
                name_from_row(row),
                row.maybe_text(2).map_or_default(SummaryProgress::parse),
            )
        };
        Ok(self.read(&self.sql, select, cells).await?.iter().map(read).collect())
    }

    async fn summary_days(
        &self,
        home: &str,
        (device, point): &SeriesName,
        range: Range<i64>,
        limit: usize,
    ) -> TimedRows<String> {
        let select = "SELECT day, CAST(hours AS TEXT) FROM home_summaries
            WHERE series = (SELECT id FROM home_series WHERE home = ?1 AND device = ?2 AND point = ?3)
            AND day >= ?4 AND day < ?5 ORDER BY day LIMIT ?6";
        let rows = self
            .read_long(
                select,
                cells![home, device, point, range.start, range.end, limit as i64],
            )
            .await?;
        Ok(rows.iter().map(|row| (row.int(0), row.text(1))).collect())
    }

    async fn update_summaries(&self, home: &str, updates: &[SummaryUpdate]) -> Result<(), Problem> {
        // A copy from another store can bring a point that has summaries but no readings, and so has no series yet.
        let new = updates
            .iter()
            .filter(|it| !it.readings.is_empty() || it.previous_progress == SummaryProgress::default());
        let new = new.map(|it| cells![home, &it.name.0, &it.name.1]);
        let create_and_select = vec![
            Statement::Many(
                "INSERT INTO home_series (home, device, point) {rows} ON CONFLICT DO NOTHING",
                new.collect(),
            ),
            Statement::One(
                "SELECT device, point, id FROM home_series WHERE home = ?1",
                cells![home],
            ),
        ];
        let ids: HashMap<_, _> = self
            .sql
            .write(create_and_select)
            .await?
            .iter()
            .map(|row| (name_from_row(row), row.int(2)))
            .collect();

        let mut statements = Vec::new();
        let mut readings = Vec::new();
        let mut days = Vec::new();
        let mut progress = Vec::new();
        for update in updates {
            let id = *ids
                .get(&update.name)
                .ok_or_else(|| self.sql.report_failure(SqlError::Conflict))?;
            readings.extend(update.readings.iter().map(|(at, value)| reading_cells(id, *at, value)));
            progress.push(cells![id, update.progress.until, &update.progress.to_json()]);
            for (day, hours) in &update.days {
                if hours.is_empty() {
                    let delete = "DELETE FROM home_summaries WHERE series = ?1 AND day = ?2";
                    statements.push(Statement::One(delete, cells![id, *day]));
                } else {
                    days.push(cells![id, *day, hours]);
                }
            }
        }

        let replace =
            "INSERT INTO home_summaries {rows} ON CONFLICT (series, day) DO UPDATE SET hours = excluded.hours";
        let advance = "INSERT INTO home_progress {rows}
            ON CONFLICT (series) DO UPDATE SET until = excluded.until, progress = excluded.progress";
        statements.push(Statement::Many(
            "INSERT INTO home_readings {rows} ON CONFLICT DO NOTHING",
            readings,
        ));
        statements.extend([Statement::Many(replace, days), Statement::Many(advance, progress)]);
        self.sql.with_timeout(LONG_TIMEOUT).write(statements).await.map(drop)
    }

    async fn delete_days(&self, home: &str, before: i64) -> Result<(), Problem> {
        let delete = "DELETE FROM home_summaries
            WHERE series IN (SELECT id FROM home_series WHERE home = ?1) AND day < ?2";
        self.sql
            .with_timeout(LONG_TIMEOUT)
            .write(vec![Statement::One(delete, cells![home, before])])
            .await
            .map(drop)
    }

    async fn delete_readings(&self, home: &str, range: Range<i64>) -> Result<(), Problem> {
        let series = self
            .read_long("SELECT id FROM home_series WHERE home = ?1", cells![home])
            .await?;
        self.delete_ranges(&READINGS_DELETION, with_range(&series, &range))
            .await
    }

    /// The emptied series stay, because collectors have cached their ids.
    async fn erase_device(&self, home: &str, device: &str) -> Result<(), Problem> {
        let select = "SELECT id FROM home_series WHERE home = ?1 AND device = ?2";
        let series = self.read_long(select, cells![home, device]).await?;
        self.empty_series(&series).await?;
        let delete = |row: &SqlRow| Statement::One("DELETE FROM home_progress WHERE series = ?1", cells![row.int(0)]);
        self.sql
            .with_timeout(LONG_TIMEOUT)
            .write(series.iter().map(delete).collect())
            .await
            .map(drop)
    }

    /// The cursor is deleted first, so that after a failed attempt the module sends the deleted readings again.
    async fn erase(&self, home: &str) -> Result<(), Problem> {
        let sql = self.sql.with_timeout(LONG_TIMEOUT);
        let select = "SELECT id FROM home_series WHERE home = ?1";
        let mut series = self.read(&self.sql, select, cells![home]).await?;
        self.cached_ids.lock().remove(home);

        loop {
            sql.write(vec![Statement::One(
                "DELETE FROM home_cursors WHERE home = ?1",
                cells![home],
            )])
            .await?;
            self.delete_series(&series).await?;
            // A write that a collector has given up waiting for may have been committed meanwhile.
            series = self.read(&self.sql, select, cells![home]).await?;
            if series.is_empty() {
                return Ok(());
            }
        }
    }

    async fn homes(&self) -> Result<BTreeSet<String>, Problem> {
        let select = "SELECT DISTINCT home FROM home_series UNION SELECT home FROM home_cursors";
        let rows = self.read_long(select, cells![]).await?;
        Ok(rows.iter().map(|row| row.text(0)).collect())
    }

    /// Deletes the readings whose series no longer exists. This is safe because a series is committed before its
    /// readings and its cursor, and its id is never reused.
    async fn delete_orphans(&self) -> Result<(), Problem> {
        // This query takes one step in the index for each series, instead of reading the whole table.
        let orphans = "WITH RECURSIVE used (id) AS (
                SELECT min(series) FROM home_readings UNION ALL
                SELECT (SELECT min(series) FROM home_readings WHERE series > used.id) FROM used WHERE id IS NOT NULL
            ) SELECT id FROM used
            WHERE id IS NOT NULL AND NOT EXISTS (SELECT 1 FROM home_series WHERE home_series.id = used.id)";
        let cursors = "DELETE FROM home_cursors
            WHERE NOT EXISTS (SELECT 1 FROM home_series WHERE home_series.home = home_cursors.home)";

        let sql = self.sql.with_timeout(LONG_TIMEOUT);
        let orphans = self.read(&sql, orphans, cells![]).await?;
        if orphans.is_empty() {
            return Ok(());
        }

        sql.write(vec![Statement::One(cursors, cells![])]).await?;
        self.delete_series(&orphans).await?;
        info!(
            "deleted the readings that were left of {} points of deleted homes",
            orphans.len()
        );
        // Scrubbing removes the remains of the deleted rows from SQLite's files.
        sql.scrub(VacuumPolicy::IfSmall).await.map(drop)
    }

    async fn prune(&self, before: i64, spared: &BTreeSet<String>) -> Result<(), Problem> {
        let select = "SELECT id, (SELECT min(at) FROM home_readings WHERE series = id), home,
            (SELECT until FROM home_progress WHERE series = id) FROM home_series WHERE id > ?1 ORDER BY id LIMIT 100";
        let mut after = 0;
        loop {
            let rows = self.read(&self.sql, select, cells![after]).await?;
            let Some(last) = rows.last() else { return Ok(()) };
            after = last.int(0);

            let due_range = |row: &SqlRow| {
                // Only readings that are already in the summaries may be deleted.
                let before = before.min(row.maybe_int(3)?);
                let end = before.min(row.maybe_int(1).filter(|&oldest| oldest < before)? + DAY);
                Some((row.int(0), i64::MIN..end))
            };
            let prunable = rows.iter().filter(|row| !spared.contains(&row.text(2)));
            self.delete_ranges(&READINGS_DELETION, prunable.filter_map(due_range).collect())
                .await?;
        }
    }
}
