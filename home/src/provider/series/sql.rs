//! Readings in SQLite or PostgreSQL.

use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use gossip_node::http::Problem;
use tracing::info;

use super::{Cursor, Store};
use crate::lock;
use crate::model::DAY;
use crate::model::history::{History, PAGE_MAX, Period};
use crate::model::point::Value;
use crate::provider::sql::{Cell, Failure, Rewrite, Row, Sql, Statement, cells};
use crate::uplink::Readings;

const LONG_TIMEOUT: Duration = Duration::from_secs(50);

/// Most homes whose ids are remembered.
const HOMES_MAX: usize = 20_000;

/// Most ids that are remembered of one home. A module has at most half as many points at a time.
const IDS_MAX: usize = 20_000;

/// The ids of a home's series, by device and point.
type Ids = HashMap<String, HashMap<String, i64>>;

pub(in crate::provider) struct SqlStore {
    sql: Sql,
    /// Selects the cursors of the homes in a JSON array. The engines differ in that.
    select_cursors: &'static str,
    is_prepared: AtomicBool,
    /// The ids of a home hold while its cursor is the one that this process saved. A restore changes both.
    known: Mutex<HashMap<String, (Cursor, Ids)>>,
}

impl SqlStore {
    pub(in crate::provider) fn new(sql: &Sql) -> Self {
        let select_cursors = if sql.is_sqlite() {
            "SELECT home, journal, last FROM home_cursors WHERE home IN (SELECT value FROM json_each(?1))"
        } else {
            "SELECT home, journal, last FROM home_cursors
            WHERE home = ANY (ARRAY(SELECT json_array_elements_text(?1::json)))"
        };
        Self { sql: sql.clone(), select_cursors, is_prepared: AtomicBool::new(false), known: Mutex::default() }
    }

    /// Reads, after creating the tables at the start and after a failure: the store may have been replaced.
    async fn read(&self, sql: &Sql, query: &'static str, cells: Vec<Cell>) -> Result<Vec<Row>, Problem> {
        if !self.is_prepared.load(Ordering::Relaxed) {
            self.sql.prepare("series", include_str!("schema.sql")).await?;
        }
        let rows = sql.read(query, cells).await;
        self.is_prepared.store(rows.is_ok(), Ordering::Relaxed);
        rows
    }

    async fn delete_series(&self, ids: &[Row]) -> Result<(), Problem> {
        for chunk in ids.chunks(50) {
            let deletions = ["DELETE FROM home_readings WHERE series = ?1", "DELETE FROM home_series WHERE id = ?1"];
            let delete = |row: &Row| deletions.map(|delete| Statement::One(delete, cells![row.int(0)]));
            self.sql.with_timeout(LONG_TIMEOUT).write(chunk.iter().flat_map(delete).collect()).await?;
        }
        Ok(())
    }

    /// Returns the ids of each batch's home. Missing series are created.
    async fn ids(&self, batches: &[(&str, Option<Cursor>, &Readings)]) -> Result<Vec<Ids>, Problem> {
        let (mut all, mut missing) = (Vec::new(), Vec::new());
        for (home, cursor, batch) in batches {
            let known = lock(&self.known).remove(*home).filter(|(saved, _)| Some(saved) == cursor.as_ref());
            let ids = known.map(|(_, ids)| ids).unwrap_or_default();
            let points = batch.readings.iter().map(|(device, point, ..)| (device, point));
            let new: BTreeSet<_> = points.filter(|(device, point)| find(&ids, device, point).is_none()).collect();
            missing.extend(new.into_iter().map(|(device, point)| cells![*home, device, point]));
            all.push(ids);
        }
        // The update changes nothing, but makes the statement return existing rows too.
        let insert = "INSERT INTO home_series (home, device, point) {rows}
            ON CONFLICT (home, device, point) DO UPDATE SET point = excluded.point RETURNING home, device, point, id";
        let places: HashMap<_, _> = batches.iter().enumerate().map(|(index, batch)| (batch.0, index)).collect();
        for row in self.sql.write(vec![Statement::Many(insert, missing)]).await? {
            if let Some(&index) = row.maybe_text(0).and_then(|home| places.get(home)) {
                all[index].entry(row.text(1)).or_default().insert(row.text(2), row.int(3));
            }
        }
        Ok(all)
    }
}

fn find(ids: &Ids, device: &str, point: &str) -> Option<i64> {
    ids.get(device)?.get(point).copied()
}

fn reading(series: i64, at: i64, value: &Value) -> Vec<Cell> {
    let (flag, number, text) = match value {
        Value::Bool(flag) => (Some(i64::from(*flag)), None, None),
        Value::Number(number) => (None, Some(*number), None),
        Value::Text(text) => (None, None, Some(text.clone())),
    };
    cells![series, at, Cell::Int(flag), Cell::Float(number), Cell::Text(text)]
}

fn value(row: &Row) -> Value {
    let flag = row.maybe_int(1).map(|flag| Value::Bool(flag != 0));
    flag.or_else(|| row.maybe_float(2).map(Value::Number)).unwrap_or_else(|| Value::Text(row.text(3)))
}

#[async_trait]
impl Store for SqlStore {
    async fn cursors(&self, homes: &[&str]) -> Result<Vec<Option<Cursor>>, Problem> {
        let rows = self.read(&self.sql, self.select_cursors, cells![&serde_json::json!(homes).to_string()]).await?;
        let found: HashMap<_, _> = rows.iter().map(|row| (row.text(0), (row.text(1), row.int(2)))).collect();
        Ok(homes.iter().map(|home| found.get(*home).cloned()).collect())
    }

    async fn save(&self, batches: &[(&str, Option<Cursor>, &Readings)]) -> Result<(), Problem> {
        let all = self.ids(batches).await?;
        let transaction = |insert: fn(Vec<Vec<Cell>>) -> Statement| {
            let (mut readings, mut cursors) = (Vec::new(), Vec::new());
            for ((home, _, batch), ids) in batches.iter().zip(&all) {
                for (device, point, at, value) in &batch.readings {
                    let series = find(ids, device, point).ok_or_else(|| self.sql.problem(Failure::Conflict))?;
                    readings.push(reading(series, *at, value));
                }
                cursors.push(cells![*home, &batch.journal, batch.last]);
            }
            let advance = "INSERT INTO home_cursors {rows}
                ON CONFLICT (home) DO UPDATE SET journal = excluded.journal, last = excluded.last";
            Ok::<_, Problem>(vec![insert(readings), Statement::Many(advance, cursors)])
        };
        // Readings that follow their cursor are new, unless the module has been restored.
        let mut result = Err(Failure::Taken);
        if batches.iter().all(|(_, cursor, batch)| cursor.as_ref().is_none_or(|(_, last)| *last == batch.after)) {
            result = self.sql.try_write(transaction(|rows| Statement::Append("home_readings", rows))?).await;
        }
        if let Err(Failure::Taken) = result {
            let insert = |rows| Statement::Many("INSERT INTO home_readings {rows} ON CONFLICT DO NOTHING", rows);
            result = self.sql.try_write(transaction(insert)?).await;
        }
        result.map_err(|failure| self.sql.problem(failure))?;
        let mut known = lock(&self.known);
        if known.len() > HOMES_MAX {
            known.clear();
        }
        for ((home, _, batch), ids) in batches.iter().zip(all) {
            if ids.values().map(HashMap::len).sum::<usize>() <= IDS_MAX {
                known.insert((*home).to_owned(), ((batch.journal.clone(), batch.last), ids));
            }
        }
        Ok(())
    }

    async fn history(&self, home: &str, device: &str, point: &str, period: Period) -> Result<Option<History>, Problem> {
        let find = "SELECT id FROM home_series WHERE home = ?1 AND device = ?2 AND point = ?3";
        let found = self.read(&self.sql, find, cells![home, device, point]).await?;
        let Some(series) = found.first().map(|row| row.int(0)) else { return Ok(None) };
        let (sql, Period { from, to, step }) = (self.sql.with_timeout(LONG_TIMEOUT), period);
        let Some(step) = step else {
            let page = "SELECT at, flag, number, text FROM home_readings
                WHERE series = ?1 AND at >= ?2 AND at < ?3 ORDER BY at LIMIT ?4";
            let rows = sql.read(page, cells![series, from, to, PAGE_MAX as i64 + 1]).await?;
            return Ok(Some(History::page(rows.iter().map(|row| (row.int(0), value(row))).collect())));
        };
        let buckets = "SELECT start, min(x), sum(x) / count(*), max(x) FROM (
                SELECT at - (at - ?2) % ?4 AS start, coalesce(number, CAST(flag AS DOUBLE PRECISION)) AS x
                FROM home_readings WHERE series = ?1 AND at >= ?2 AND at < ?3 AND text IS NULL
            ) AS numbers GROUP BY start ORDER BY start";
        let rows = sql.read(buckets, cells![series, from, to, step]).await?;
        let bucket = |row: &Row| Some((row.int(0), row.maybe_float(1)?, row.maybe_float(2)?, row.maybe_float(3)?));
        Ok(Some(History::buckets(rows.iter().filter_map(bucket))))
    }

    /// The cursor goes first, so that a module refills what a failed attempt has deleted.
    async fn erase(&self, home: &str) -> Result<(), Problem> {
        let (sql, select) = (self.sql.with_timeout(LONG_TIMEOUT), "SELECT id FROM home_series WHERE home = ?1");
        let mut series = self.read(&self.sql, select, cells![home]).await?;
        lock(&self.known).remove(home);
        loop {
            sql.write(vec![Statement::One("DELETE FROM home_cursors WHERE home = ?1", cells![home])]).await?;
            self.delete_series(&series).await?;
            // A statement that its collector gave up may have been committed meanwhile.
            series = self.read(&self.sql, select, cells![home]).await?;
            if series.is_empty() {
                return Ok(());
            }
        }
    }

    async fn homes(&self) -> Result<BTreeSet<String>, Problem> {
        let select = "SELECT DISTINCT home FROM home_series UNION SELECT home FROM home_cursors";
        let rows = self.read(&self.sql.with_timeout(LONG_TIMEOUT), select, cells![]).await?;
        Ok(rows.iter().map(|row| row.text(0)).collect())
    }

    /// A series is committed before its readings and its cursor, and its id is never used again.
    async fn sweep(&self) -> Result<(), Problem> {
        // This takes one step in the index for each series, instead of reading the whole table.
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
        info!("deleted the readings that were left of {} points of deleted homes", orphans.len());
        sql.scrub(Rewrite::IfSmall).await.map(drop)
    }

    async fn prune(&self, before: i64, spared: &BTreeSet<String>) -> Result<(), Problem> {
        let select = "SELECT id, (SELECT min(at) FROM home_readings WHERE series = id), home FROM home_series
            WHERE id > ?1 ORDER BY id LIMIT 100";
        let mut after = 0;
        loop {
            let rows = self.read(&self.sql, select, cells![after]).await?;
            let Some(last) = rows.last() else { return Ok(()) };
            after = last.int(0);
            let delete = |row: &Row| {
                let end = before.min(row.maybe_int(1).filter(|&oldest| oldest < before)? + DAY);
                Some(Statement::One("DELETE FROM home_readings WHERE series = ?1 AND at < ?2", cells![row.int(0), end]))
            };
            let ours = rows.iter().filter(|row| !spared.contains(&row.text(2)));
            self.sql.with_timeout(LONG_TIMEOUT).write(ours.filter_map(delete).collect()).await?;
        }
    }
}
