//! Makes the provider refuse readings before they fill the database's disk, so that commands and the revocation of keys
//! keep working. This implements `--disk-reserve` and `--max-database-size`.

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{FairShareOptions, hold_back_readings};
use crate::problem::Problem;
use crate::provider::context::ProviderContext;
use crate::provider::series::Shard;
use crate::provider::sql::{Sql, cells};
use crate::store::PROVIDER_FILE;

const MEGABYTE: u64 = 1_000_000;
const DEFAULT_RESERVE: u64 = 100 * MEGABYTE;

/// The free bytes below which the disk counts as full, because a command or the settings of a home may not fit.
const FREE_BYTES_MIN: u64 = 512 << 10;

/// How long a measurement of the database's size is reused.
const SIZE_LIFETIME: Duration = Duration::from_millis(250);

pub(in crate::provider) struct DiskReserve {
    options: FairShareOptions,
    /// The folder of the SQLite database. It is `None` with PostgreSQL, which does not report its free disk space.
    folder: Option<PathBuf>,
    /// The time and the result of the last measurement of the database's size.
    cached_size: Mutex<Option<(Instant, u64)>>,
}

/// The state of SQLite's disk, in bytes.
struct DiskSpace {
    free: u64,
    reserve: u64,
    /// The size of the write-ahead log. A checkpoint can grow the database file by this much.
    wal_size: u64,
}

impl DiskSpace {
    /// Returns whether more readings fit. The `unused` bytes inside the database file count as room, because the file
    /// does not shrink when history is deleted. The log cannot use them, so half of the reserve must really be free.
    fn has_room(&self, unused: u64) -> bool {
        self.free + unused >= self.reserve + self.wal_size && self.free >= self.reserve / 2
    }
}

impl DiskReserve {
    pub(in crate::provider) fn new(shares: FairShareOptions, folder: Option<PathBuf>) -> Self {
        Self {
            options: shares,
            folder,
            cached_size: Mutex::default(),
        }
    }

    /// Measures SQLite's disk. Returns `None` with PostgreSQL, or if the file system reports no size.
    fn measure_disk(&self) -> Option<DiskSpace> {
        let folder = self.folder.as_ref()?;
        let disk = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
        let default = DEFAULT_RESERVE.min(disk.f_blocks * disk.f_frsize / 4);
        Some(DiskSpace {
            free: disk.f_bavail * disk.f_frsize,
            reserve: self
                .options
                .disk_reserve
                .map_or(default, |megabytes| u64::from(megabytes) * MEGABYTE),
            wal_size: folder
                .join(format!("{PROVIDER_FILE}-wal"))
                .metadata()
                .map_or(0, |log| log.len()),
        })
    }

    /// Fails if the disk is so full that even the reserve is used up.
    pub(in crate::provider) fn check_not_full(&self) -> Result<(), Problem> {
        if self.measure_disk().is_some_and(|disk| disk.free < FREE_BYTES_MIN) {
            return Err(Problem::new(
                503,
                "part unavailable",
                "the disk of the database (SQLite) is full",
            ));
        }
        Ok(())
    }

    /// Fails if more readings in `shard`, the history store of one region, would use up the reserve or exceed the
    /// database's maximum size.
    pub(in crate::provider) async fn check_room(
        &self,
        context: &ProviderContext,
        shard: &Shard,
    ) -> Result<(), Problem> {
        let sql = &context.database.0;
        // The limits do not apply to a store outside the provider's own database. A shard has a `place` only if its
        // store has an address of its own, which may still be that of this database.
        if shard
            .place
            .as_ref()
            .is_some_and(|place| sql.location().is_none_or(|location| location != place.address))
        {
            return Ok(());
        }

        let hold_back = |reason: &str| {
            let counter = "disk";
            let affected = "all homes in the database";
            Err(hold_back_readings(&context.limits, counter, affected, reason))
        };
        let select_unused = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size";
        if let Some(disk) = self.measure_disk().filter(|disk| !disk.has_room(0))
            && !disk.has_room(query_bytes(sql, select_unused).await?)
        {
            return hold_back("the provider's disk is nearly full (--disk-reserve). Its operator must make room");
        }

        if let Some(megabytes) = self.options.max_database_size
            && self.database_size(sql).await? >= u64::from(megabytes) * MEGABYTE
        {
            return hold_back(
                "the provider's database is at its limit (--max-database-size). Its operator must make room",
            );
        }

        Ok(())
    }

    /// Returns the size of the database in bytes, from a recent measurement if there is one.
    async fn database_size(&self, sql: &Sql) -> Result<u64, Problem> {
        let mut cached = self.cached_size.lock().await;
        if let Some((_, size)) = cached.filter(|(at, _)| at.elapsed() < SIZE_LIFETIME) {
            return Ok(size);
        }

        let select = if sql.is_sqlite() {
            "SELECT (page_count - freelist_count) * page_size
            FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
        } else {
            "SELECT pg_database_size(current_database())"
        };

        let size = query_bytes(sql, select).await?;
        *cached = Some((Instant::now(), size));
        Ok(size)
    }
}

/// Runs a query whose result is one number of bytes.
async fn query_bytes(sql: &Sql, select: &'static str) -> Result<u64, Problem> {
    let rows = sql.read(select, cells![]).await?;
    Ok(rows.first().map_or(0, |row| row.int(0) as u64))
}

#[test]
fn deleted_history_makes_room_unless_the_log_has_none() {
    let has_room = |(free, unused)| DiskSpace { free, reserve: 100, wal_size: 30 }.has_room(unused);
    assert_eq!(
        [(130, 0), (129, 0), (50, 80), (49, 1000)].map(has_room),
        [true, false, true, false]
    );
}
