//! Maintains the hourly summaries in the database of the module, adding readings in the order of their arrival.
//!
//! Each point has a row of summaries per day, and a `SummaryProgress` as JSON. The column `n` numbers the readings in
//! the order of their arrival, and the table `summarised` holds the number up to which they are in the summaries.
//!
//! The tables are `summaries (point, day, hours)` and `progress (point, json)`. In the JSON, `oldest` is the time of
//! the oldest summarised reading, and `until` is the exclusive end of the summarised time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_home_core::model::DAY;
use hearsay_home_core::model::summary::{BATCH_DAYS_MAX, Sample, Summaries, SummaryProgress, covering_ranges, day_of};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, OptionalExtension as _, Result};
use tracing::warn;

use super::history::for_each_sample;
use crate::folder::save_replaced;

/// The number of readings that one transaction adds to the summaries. It is limited because commands wait for the
/// transaction.
pub(super) const BATCH_SIZE: usize = 50_000;

/// The readings that are in no summary yet.
#[derive(Clone, Copy)]
pub(super) struct SummaryBacklog {
    /// The number of readings that were saved since the last batch was summarised.
    pub(super) count: usize,
    /// A lower bound for the times of all readings in the backlog.
    pub(super) earliest: i64,
}

impl SummaryBacklog {
    /// The state after a start, when any reading may still be missing from the summaries.
    pub(super) const UNKNOWN: Self = Self { count: 0, earliest: i64::MIN };
    const EMPTY: Self = Self { count: 0, earliest: i64::MAX };

    /// Returns the backlog with one more reading, which has the time `at`.
    pub(super) fn with_reading(self, at: i64) -> Self {
        Self {
            count: self.count + 1,
            earliest: self.earliest.min(at),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.earliest == Self::EMPTY.earliest
    }

    /// Adds one batch of readings to the summaries. Returns the backlog that remains once the transaction is committed.
    pub(super) fn summarise_batch(self, connection: &Connection) -> Result<Self> {
        // The batch is larger than the count, because otherwise the readings of the last commit would be left over
        // behind a full batch each time.
        let has_more = add_batch(connection, BATCH_SIZE.max(self.count + 1))?;
        Ok(if has_more {
            Self { count: 0, ..self }
        } else {
            Self::EMPTY
        })
    }
}

/// Adds up to `readings_max` readings that are not summarised yet. Returns whether there may be more.
pub(super) fn add_batch(connection: &Connection, readings_max: usize) -> Result<bool> {
    let mut select = connection.prepare_cached(
        "SELECT n, point, at, value FROM readings WHERE n > (SELECT n FROM summarised) ORDER BY n LIMIT ?1",
    )?;
    let mut rows = select.query([readings_max as i64])?;
    let mut count = 0;
    let mut last = 0_i64;
    let mut points: BTreeMap<i64, Vec<(i64, Sample)>> = BTreeMap::new();
    while let Some(row) = rows.next()? {
        count += 1;
        last = row.get(0)?;
        if let Some(sample) = sample_of(row.get_ref(3)?) {
            points.entry(row.get(1)?).or_default().push((row.get(2)?, sample));
        }
    }

    for (point, samples) in points {
        let days = covering_ranges(samples.iter().map(|&(at, _)| at), DAY);
        let mut summaries = load(connection, point, days, usize::MAX)?;
        for (at, sample) in &samples {
            summaries.add_sample(*at, sample);
        }

        for days in summaries.days_to_amend() {
            load_days(connection, point, &mut summaries, days, usize::MAX)?;
        }
        save(connection, point, &summaries)?;
    }

    connection.execute("UPDATE summarised SET n = ?1 WHERE n < ?1", [last])?;
    Ok(count == readings_max)
}

/// Deletes the summaries that contain readings before a time, for up to `points_max` points. Returns the number of
/// these points.
pub(super) fn expire(connection: &Connection, before: i64, points_max: usize) -> Result<usize> {
    let mut select = connection.prepare("SELECT point FROM progress WHERE json ->> 'oldest' < ?1 LIMIT ?2")?;
    let points: Vec<i64> = select
        .query_map((before, points_max as i64), |row| row.get(0))?
        .collect::<Result<_>>()?;

    let mut delete = connection.prepare("DELETE FROM summaries WHERE point = ?1 AND day < ?2")?;
    for &point in &points {
        delete.execute((point, day_of(before)))?;
        // Two days are loaded: the day that loses hours, and the next, which may hold the new oldest hour.
        let mut summaries = load(connection, point, Some(day_of(before)..i64::MAX), 2)?;
        summaries.expire(before);
        save(connection, point, &summaries)?;
    }
    Ok(points.len())
}

/// Deletes the summaries within a range of time, but stops after about `days_max` days. Returns whether it has
/// finished.
pub(super) fn discard(connection: &Connection, range: &Range<i64>, mut days_max: usize) -> Result<bool> {
    let mut select = connection.prepare("SELECT point FROM progress WHERE json ->> 'until' > ?1")?;
    let points: Vec<i64> = select
        .query_map([range.start], |row| row.get(0))?
        .collect::<Result<_>>()?;

    for point in points {
        let mut summaries = load(connection, point, Some(range.clone()), BATCH_DAYS_MAX)?;
        let is_done = summaries.discard(range);
        save(connection, point, &summaries)?;

        let deleted_days = summaries.rows().filter(|(_, row)| row.is_empty()).count();
        days_max = days_max.saturating_sub(deleted_days);
        if !is_done || days_max == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Replaces each progress whose JSON is so damaged that SQL statements cannot read it.
pub(super) fn repair_damaged_progress(connection: &Connection) -> Result<()> {
    let mut select = connection.prepare_cached(
        "SELECT point FROM progress WHERE CASE WHEN json_valid(json)
            THEN typeof(json ->> 'until') <> 'integer' OR typeof(json ->> 'oldest') NOT IN ('integer', 'null')
            ELSE 1 END",
    )?;
    let points: Vec<i64> = select.query_map([], |row| row.get(0))?.collect::<Result<_>>()?;
    // Loading without any range of days is enough, because `load` restores a damaged progress.
    points
        .into_iter()
        .try_for_each(|point| save(connection, point, &load(connection, point, None, 0)?))
}

/// Loads the summaries of a point for the first `days_max` stored days in each range. A damaged day is recomputed from
/// its remaining readings.
pub(super) fn load(
    connection: &Connection,
    point: i64,
    ranges: impl IntoIterator<Item = Range<i64>>,
    days_max: usize,
) -> Result<Summaries> {
    let mut select = connection.prepare_cached("SELECT json FROM progress WHERE point = ?1")?;
    let progress = select.query_row([point], |row| {
        Ok(SummaryProgress::parse(&String::from_utf8_lossy(stored_bytes(
            row.get_ref(0)?,
        ))))
    });
    let mut summaries = Summaries::new(progress.optional()?.unwrap_or_default());

    // If the progress is damaged, the first stored day is loaded too, which restores the time of the oldest reading.
    if summaries.progress.damaged.is_some() {
        load_days(connection, point, &mut summaries, 0..i64::MAX, 1)?;
    }
    for range in ranges {
        load_days(connection, point, &mut summaries, range, days_max)?;
    }

    Ok(summaries)
}

/// Adds the first `days_max` stored days of a range to the loaded summaries of a point.
fn load_days(
    connection: &Connection,
    point: i64,
    summaries: &mut Summaries,
    range: Range<i64>,
    days_max: usize,
) -> Result<()> {
    let mut select = connection
        .prepare_cached("SELECT day, hours FROM summaries WHERE point = ?1 AND day >= ?2 AND day < ?3 ORDER BY day")?;
    let rows = select.query((point, range.start, range.end))?.mapped(|row| {
        let day = row.get(0)?;
        let hours = stored_bytes(row.get_ref(1)?);
        if summaries.load_day(day, hours).is_err() {
            summaries.rebuild_day(day, STANDARD.encode(hours), recompute_day(connection, point, day)?);
        }
        Ok(())
    });
    rows.take(days_max).collect()
}

/// Returns the bytes of a text or a blob. A value of any other type yields bytes that are treated as damaged.
fn stored_bytes(value: ValueRef<'_>) -> &[u8] {
    value.as_bytes().unwrap_or(b"?")
}

/// Recomputes the summaries of a day from its readings. The previous day is read too, because a meter's consumption
/// needs the value that it started from.
fn recompute_day(connection: &Connection, point: i64, day: i64) -> Result<Summaries> {
    warn!(
        point,
        day, "the hourly summaries of a day are damaged: its remaining readings take their place"
    );
    let select = "SELECT at, value FROM readings
        WHERE point = ?1 AND at >= ?2 AND at < ?3 AND +n <= (SELECT n FROM summarised) ORDER BY at";
    let mut summaries = Summaries::default();
    for_each_sample(connection, select, (point, day - DAY, day + DAY), |at, sample| {
        summaries.add_sample(at, &sample);
    })?;
    Ok(summaries)
}

/// Saves damaged rows in a file beside the database. A failure is only logged, because a full disk must not stop the
/// deletion that frees space.
fn save_damaged_rows(connection: &Connection, point: i64, summaries: &Summaries) {
    let Some(folder) = connection.path().and_then(|file| Path::new(file).parent()) else {
        return;
    };
    let text = serde_json::json!({ "point": point, "rows": summaries.damaged }).to_string();
    match save_replaced(folder, "summary", &text) {
        Ok(file) => warn!("set a damaged hourly summary aside in {}", file.display()),
        Err(error) => warn!("dropped a damaged hourly summary: {error}"),
    }
}

/// Saves the loaded days and the progress of a point. A day without summaries is deleted.
fn save(connection: &Connection, point: i64, summaries: &Summaries) -> Result<()> {
    if !summaries.damaged.is_empty() {
        save_damaged_rows(connection, point, summaries);
    }

    for (day, hours) in summaries.rows() {
        if hours.is_empty() {
            connection
                .prepare_cached("DELETE FROM summaries WHERE point = ?1 AND day = ?2")?
                .execute((point, day))?;
        } else {
            let sql = "INSERT INTO summaries VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET hours = ?3";
            connection.prepare_cached(sql)?.execute((point, day, hours))?;
        }
    }

    let mut save = connection.prepare_cached("INSERT OR REPLACE INTO progress VALUES (?1, ?2)")?;
    save.execute((point, summaries.progress.to_json())).map(drop)
}

/// Returns a stored value as the summaries use it, or `None` for an ordinary text.
pub(super) fn sample_of(value: ValueRef<'_>) -> Option<Sample> {
    match value {
        ValueRef::Integer(flag) => Some(Sample::Number(flag as f64)),
        ValueRef::Real(number) => Some(Sample::Number(number)),
        other => Sample::from_text(other.as_str().ok()?),
    }
}
