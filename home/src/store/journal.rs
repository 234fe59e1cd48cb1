//! The table of readings as the uplink's queue.

use rusqlite::Result;

use super::Store;
use crate::uplink::sender::Batch;

impl Store {
    /// Returns the id of the journal, and the number of the last reading that a provider has.
    pub(crate) fn journal(&self) -> Result<(String, i64)> {
        self.connection.execute("INSERT OR IGNORE INTO journal VALUES (1, lower(hex(randomblob(16))), 0)", [])?;
        self.connection.query_row("SELECT id, position FROM journal", [], |row| Ok((row.get(0)?, row.get(1)?)))
    }

    /// Notes a position for the next transaction. Losing it only repeats some readings.
    pub(crate) fn set_position(&mut self, position: i64) {
        self.position = Some(position);
    }

    /// Returns how many readings follow a number. Deleted ones between them count too.
    pub(crate) fn readings_after(&self, n: i64) -> Result<i64> {
        let select =
            "SELECT coalesce((SELECT max(n) FROM readings) - (SELECT min(n) FROM readings WHERE n > ?1) + 1, 0)";
        self.connection.prepare_cached(select)?.query_row([n], |row| row.get(0))
    }

    /// Adds the committed readings that follow a batch to it, until it is full.
    pub(crate) fn fill(&self, batch: &mut Batch) -> Result<()> {
        let mut select = self.connection.prepare_cached(
            "SELECT n, device, points.point, readings.at, readings.value
            FROM readings CROSS JOIN points ON points.id = readings.point WHERE n > ?1 ORDER BY n",
        )?;
        let mut rows = select.query([batch.last()])?;
        while !batch.is_full()
            && let Some(row) = rows.next()?
        {
            batch.push(row.get(0)?, (row.get(1)?, row.get(2)?, row.get(3)?, row.get(4)?));
        }
        Ok(())
    }
}
