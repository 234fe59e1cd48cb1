//! Deletes old readings and commands.

use std::path::Path;

use rusqlite::{Connection, Result};

use super::Store;
use crate::model::command::ID_LIFETIME;
use crate::model::{DAY, Now};

const HOUR: i64 = 3_600_000;

/// Most rows that one transaction deletes, since commands wait for it.
const BATCH: usize = 2000;

/// Free bytes on the disk below which the database stops growing.
const DISK_RESERVE: u64 = 100_000_000;

/// Readings that stay even on a full disk.
const MIN_READINGS: i64 = 10_000;

/// Free pages in the database that are enough for the next transactions.
const SPARE_PAGES: i64 = 64;

/// Progress of the deletion by age.
///
/// Each hour deletes at most a day of the oldest rows, so a clock that jumps ahead does not erase everything.
pub(crate) struct Retention {
    /// Age at which a reading is deleted, in milliseconds.
    keep: i64,
    /// Ticks at which the ceilings were set.
    since: Option<i64>,
    /// Readings from this time on are safe during this hour.
    readings_ceiling: i64,
    commands_ceiling: i64,
}

impl Retention {
    pub(crate) fn new(keep: i64) -> Self {
        Self { keep, since: None, readings_ceiling: 0, commands_ceiling: 0 }
    }

    /// Returns the milliseconds between two passes.
    pub(crate) fn interval(&self) -> i64 {
        self.keep.clamp(1000, 600_000)
    }
}

impl Store {
    /// Deletes a batch of old rows. Returns whether more are due.
    pub(crate) fn prune(&mut self, retention: &mut Retention, now: Now) -> Result<bool> {
        let transaction = self.connection.transaction()?;
        if retention.since.is_none_or(|since| now.ticks - since >= HOUR) {
            let ceiling = |sql| {
                let oldest = transaction.query_row(sql, [], |row| row.get::<_, Option<i64>>(0));
                oldest.map(|oldest| oldest.unwrap_or(now.wall).saturating_add(DAY))
            };
            retention.readings_ceiling =
                ceiling("SELECT min((SELECT min(at) FROM readings WHERE point = points.id)) FROM points")?;
            retention.commands_ceiling = ceiling("SELECT min(at) FROM commands")?;
            retention.since = Some(now.ticks);
        }
        let mut deleted = transaction.execute(
            &format!("DELETE FROM commands WHERE n IN (SELECT n FROM commands WHERE at < ?1 LIMIT {BATCH})"),
            [retention.commands_ceiling.min(now.wall - ID_LIFETIME)],
        )?;
        deleted += transaction.execute(
            "DELETE FROM readings WHERE n IN (
                SELECT n FROM points CROSS JOIN readings ON readings.point = points.id
                WHERE readings.at < ?1 LIMIT ?2)",
            (retention.readings_ceiling.min(now.wall.saturating_sub(retention.keep)), BATCH as i64),
        )?;
        transaction.commit().map(|()| deleted >= BATCH)
    }
}

/// Deletes the oldest readings if the disk is almost full and `new` ones need their pages. Returns whether it did.
pub(super) fn make_room(connection: &Connection, folder: &Path, new: usize) -> Result<bool> {
    let is_low = || rustix::fs::statvfs(folder).is_ok_and(|disk| disk.f_bavail * disk.f_frsize < DISK_RESERVE);
    if new == 0 || !is_low() {
        return Ok(false);
    }
    if connection.pragma_query_value(None, "freelist_count", |row| row.get::<_, i64>(0))? >= SPARE_PAGES {
        return Ok(false);
    }
    let mut delete = connection.prepare_cached(
        "DELETE FROM readings WHERE n IN (
            SELECT n FROM readings WHERE n <= (SELECT max(n) FROM readings) - ?1 ORDER BY n LIMIT ?2)",
    )?;
    delete.execute((MIN_READINGS, 2 * new as i64)).map(|deleted| deleted > 0)
}
