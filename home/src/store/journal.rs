//! Lets the table of readings serve as the queue of the uplink.
//!
//! Readings are numbered in the order of their arrival. The *journal* is a random id for that numbering, and
//! the *position* is the number of the last reading that the provider has stored.

use rusqlite::Result;

use super::Store;
use super::column;
use crate::uplink::sender::BatchBuilder;

impl Store {
    /// Returns the id of the journal and the position. Creates the journal if there is none.
    pub(crate) fn journal(&self) -> Result<(String, i64)> {
        // The columns are the key of the table's only row, the journal's id and the position.
        self.connection.execute(
            "INSERT OR IGNORE INTO journal VALUES (1, lower(hex(randomblob(16))), 0)",
            [],
        )?;
        self.connection
            .query_row("SELECT id, position FROM journal", [], |row| {
                Ok((row.get(0)?, row.get(1)?))
            })
    }

    /// Sets the position that the next transaction saves. If it is lost in a crash, some readings are merely sent
    /// again.
    pub(crate) fn set_position(&mut self, position: i64) {
        self.pending_position = Some(position);
    }

    /// Returns how many readings follow the number `n`. Deleted readings between the remaining ones are counted too.
    pub(crate) fn count_readings_after(&self, n: i64) -> Result<i64> {
        let select =
            "SELECT coalesce((SELECT max(n) FROM readings) - (SELECT min(n) FROM readings WHERE n > ?1) + 1, 0)";
        self.connection.prepare_cached(select)?.query_row([n], |row| row.get(0))
    }

    /// Appends the committed readings that follow the batch's last reading, until the batch is full.
    pub(crate) fn fill_batch(&self, batch: &mut BatchBuilder) -> Result<()> {
        let mut select = self.connection.prepare_cached(
            "SELECT n, device, points.point, readings.at, readings.value
            FROM readings CROSS JOIN points ON points.id = readings.point WHERE n > ?1 ORDER BY n",
        )?;
        let mut rows = select.query([batch.last()])?;
        while !batch.is_full()
            && let Some(row) = rows.next()?
        {
            let n = row.get(0)?;
            let device = row.get(1)?;
            let point = row.get(2)?;
            let at = row.get(3)?;
            let value = column::get(row, 4)?;
            batch.push(n, (device, point, at, value));
        }
        Ok(())
    }
}
