//! Deletes old readings, hourly summaries and commands from the module's database, by age or when the disk is almost
//! full. A reading is deleted only once it is in the summaries.
//!
//! The tables `summarised` and `progress` are described in `summaries`.

use std::path::Path;

use hearsay_home_core::model::command::ID_LIFETIME;
use hearsay_home_core::model::summary::HOUR;
use hearsay_home_core::model::summary::ahead::FutureHistory;
use hearsay_home_core::model::{DAY, Now};
use rusqlite::{Connection, OptionalExtension as _, Result, TransactionBehavior};

use super::{Store, logbook, retained, summaries};
use crate::keep::RetentionOptions;

/// The maximum number of rows that one step of expiry removes. For summaries, it limits the number of points instead.
/// It is small because commands wait for the transaction.
const DELETE_ROWS_MAX: usize = 2000;

/// The free bytes on the disk below which the database stops growing.
const DISK_RESERVE: u64 = 100_000_000;

/// The number of latest readings that are kept even on a full disk.
const KEPT_READINGS_MIN: i64 = 10_000;

/// The number of free pages in the database that is enough for the next transactions.
const SPARE_PAGES: i64 = 64;

/// The state of the deletion by age.
///
/// At most the oldest day of rows is deleted per hour, so that a clock that jumps ahead does not erase everything.
/// A *ceiling* for each kind of row enforces this.
pub(crate) struct Retention {
    keep: RetentionOptions,
    /// When the ceilings were set, in milliseconds of the monotonic clock.
    ceilings_set_at: Option<i64>,
    /// Readings from this time on are not deleted during the current hour.
    readings_ceiling: i64,
    summaries_ceiling: i64,
    commands_ceiling: i64,
    log_ceiling: i64,
}

impl Retention {
    pub(crate) fn new(keep: RetentionOptions) -> Self {
        Self {
            keep,
            ceilings_set_at: None,
            readings_ceiling: 0,
            summaries_ceiling: 0,
            commands_ceiling: 0,
            log_ceiling: 0,
        }
    }

    /// Returns the milliseconds between two passes.
    pub(crate) fn interval(&self) -> i64 {
        self.keep.reading_age_max().clamp(1000, 600_000)
    }
}

impl Store {
    /// Adds one batch of readings to the summaries. Once all readings are summarised, it also deletes a batch of old
    /// rows. Returns whether more work is due.
    pub(crate) fn prune(&mut self, retention: &mut Retention, now: Now) -> Result<bool> {
        if !self.backlog.is_empty() {
            let transaction = self
                .connection
                .transaction_with_behavior(TransactionBehavior::Immediate)?;
            let backlog = self.backlog.summarise_batch(&transaction)?;
            // Catching up on months of summaries must not fill the disk.
            let room_needed = if backlog.is_empty() {
                0
            } else {
                summaries::BATCH_SIZE / 4
            };
            make_room(&transaction, &self.folder, room_needed)?;
            transaction.commit()?;
            self.backlog = backlog;
        }

        if self.backlog.is_empty() {
            self.delete_old(retention, now)
        } else {
            Ok(true)
        }
    }

    /// Deletes one batch of old rows of each kind. Returns whether more are due.
    fn delete_old(&mut self, retention: &mut Retention, now: Now) -> Result<bool> {
        let transaction = self.connection.transaction()?;
        summaries::repair_damaged_progress(&transaction)?;

        if retention.ceilings_set_at.is_none_or(|since| now.ticks - since >= HOUR) {
            let ceiling = |sql| {
                let oldest = transaction.query_row(sql, [], |row| row.get::<_, Option<i64>>(0));
                oldest.map(|oldest| oldest.unwrap_or(now.wall).saturating_add(DAY))
            };
            retention.readings_ceiling =
                ceiling("SELECT min((SELECT min(at) FROM readings WHERE point = points.id)) FROM points")?;
            retention.summaries_ceiling = ceiling("SELECT min(json ->> 'oldest') FROM progress")?;
            retention.commands_ceiling = ceiling("SELECT min(at) FROM commands")?;
            retention.log_ceiling = ceiling("SELECT min(at) FROM log")?;
            retention.ceilings_set_at = Some(now.ticks);
        }

        // Delete the retained MQTT messages that have expired, and the commands whose ids may be used again.
        retained::expire(&transaction, now.wall)?;
        let mut deleted = transaction.execute(
            &format!("DELETE FROM commands WHERE n IN (SELECT n FROM commands WHERE at < ?1 LIMIT {DELETE_ROWS_MAX})"),
            [retention.commands_ceiling.min(now.wall - ID_LIFETIME)],
        )?;

        // The logbook reaches as far back as its commands, but outlasts no reading.
        let log_age_max = ID_LIFETIME.min(retention.keep.reading_age_max());
        let log_before = retention.log_ceiling.min(now.wall - log_age_max);
        deleted += logbook::expire(&transaction, log_before, DELETE_ROWS_MAX)?;

        let readings_before = retention
            .readings_ceiling
            .min(now.wall.saturating_sub(retention.keep.reading_age_max()));
        deleted += transaction.execute(
            "DELETE FROM readings WHERE n IN (
                SELECT n FROM points CROSS JOIN readings ON readings.point = points.id
                WHERE readings.at < ?1 LIMIT ?2)",
            (readings_before, DELETE_ROWS_MAX as i64),
        )?;

        let summaries_before = retention
            .summaries_ceiling
            .min(now.wall.saturating_sub(retention.keep.summary_age_max()));
        deleted += summaries::expire(&transaction, summaries_before, DELETE_ROWS_MAX)?;
        let has_more = expire_ahead(&transaction, retention.keep, now.wall)?;

        transaction.commit()?;
        Ok(has_more || deleted >= DELETE_ROWS_MAX)
    }
}

/// Deletes a batch of the history that a wrong clock has dated far ahead, once it has been seen for as long as history
/// is kept. Returns whether more is due.
fn expire_ahead(connection: &Connection, keep: RetentionOptions, now: i64) -> Result<bool> {
    let query_int = |sql| {
        connection
            .query_row(sql, [], |row| row.get::<_, Option<i64>>(0))
            .map(Option::unwrap_or_default)
    };
    // The table `states` has the columns `name` and `json`, and its row `ahead` holds the watches.
    let stored = connection
        .query_row("SELECT json FROM states WHERE name = 'ahead'", [], |row| row.get(0))
        .optional()?;
    let mut ahead: FutureHistory = stored
        .and_then(|json: String| serde_json::from_str(&json).ok())
        .unwrap_or_default();

    let readings_end = query_int("SELECT max((SELECT max(at) FROM readings WHERE point = points.id)) + 1 FROM points")?;
    ahead.update_watches(
        now,
        readings_end,
        query_int("SELECT max(json ->> 'until') FROM progress")?,
    );

    let select_in_range = "SELECT n FROM points CROSS JOIN readings ON readings.point = points.id
        WHERE readings.at >= ?1 AND readings.at < ?2";
    let mut has_more = false;
    if let Some(watch) = &mut ahead.readings {
        // Readings that arrived after the watch began have higher numbers, and are spared.
        let last = *watch.tally.get_or_insert(query_int("SELECT n FROM summarised")?);
        if watch.age >= keep.reading_age_max() {
            let delete =
                format!("DELETE FROM readings WHERE n IN ({select_in_range} AND +n <= ?3 LIMIT {DELETE_ROWS_MAX})");
            has_more = connection.execute(&delete, (watch.range.start, watch.range.end, last))? == DELETE_ROWS_MAX;
            if !has_more {
                ahead.readings = None;
            }
        }
    }

    if let Some(watch) = ahead
        .summaries
        .as_ref()
        .filter(|watch| watch.age >= keep.summary_age_max())
        && !connection
            .prepare(select_in_range)?
            .exists((watch.range.start, watch.range.end))?
    {
        let has_finished = summaries::discard(connection, &watch.range, DELETE_ROWS_MAX)?;
        has_more |= !has_finished;
        if !has_more {
            ahead.summaries = None;
        }
    }

    if ahead == FutureHistory::default() {
        connection.execute("DELETE FROM states WHERE name = 'ahead'", [])?;
    } else {
        connection.execute(
            "REPLACE INTO states VALUES ('ahead', ?1)",
            [serde_json::json!(ahead).to_string()],
        )?;
    }
    Ok(has_more)
}

/// Deletes the oldest readings if the disk is almost full and the database has no free pages for `new_readings` further
/// readings. Returns whether it deleted any.
pub(super) fn make_room(connection: &Connection, folder: &Path, new_readings: usize) -> Result<bool> {
    let is_disk_low = || rustix::fs::statvfs(folder).is_ok_and(|disk| disk.f_bavail * disk.f_frsize < DISK_RESERVE);
    if new_readings == 0 || !is_disk_low() {
        return Ok(false);
    }
    if connection.pragma_query_value(None, "freelist_count", |row| row.get::<_, i64>(0))? >= SPARE_PAGES {
        return Ok(false);
    }

    let mut select = connection.prepare_cached(
        "SELECT max(n), (SELECT n FROM summarised) FROM (
            SELECT n FROM readings WHERE n <= (SELECT max(n) FROM readings) - ?1 ORDER BY n LIMIT ?2)",
    )?;
    let found: (Option<i64>, i64) = select.query_row((KEPT_READINGS_MIN, 2 * new_readings as i64), |row| {
        Ok((row.get(0)?, row.get(1)?))
    })?;
    let (Some(last), summarised) = found else {
        return Ok(false);
    };

    // Readings must be in the summaries before they are deleted.
    if summarised < last {
        summaries::add_batch(connection, summaries::BATCH_SIZE.max(2 * new_readings))?;
    }
    connection
        .prepare_cached("DELETE FROM readings WHERE n <= ?1")?
        .execute([last])?;
    Ok(true)
}
