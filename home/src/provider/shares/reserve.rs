//! Stops readings before they fill the database's disk, so that commands and revocations keep working.

use std::path::PathBuf;
use std::time::Duration;

use gossip_node::http::Problem;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Shares, held};
use crate::provider::context::Context;
use crate::provider::series::Shard;
use crate::provider::sql::{Sql, cells};
use crate::store::PROVIDER_FILE;

const MEGABYTE: u64 = 1_000_000;
const DEFAULT_RESERVE: u64 = 100 * MEGABYTE;

/// Free bytes that may not suffice for a command or for the settings of a home.
const FULL: u64 = 512 << 10;

/// Time for which one measurement of the database serves.
const SIZE_LIFETIME: Duration = Duration::from_millis(250);

pub(in crate::provider) struct Reserve {
    shares: Shares,
    /// SQLite's folder. PostgreSQL does not tell how much of its disk is free.
    folder: Option<PathBuf>,
    size: Mutex<Option<(Instant, u64)>>,
}

/// Bytes on SQLite's disk.
struct Disk {
    free: u64,
    reserve: u64,
    /// The size of the log, by which a checkpoint can grow the file.
    log: u64,
}

impl Disk {
    /// Unused pages of the file count, since it does not shrink when history is deleted. The log cannot use them.
    fn has_room(&self, unused: u64) -> bool {
        self.free + unused >= self.reserve + self.log && self.free >= self.reserve / 2
    }
}

impl Reserve {
    pub(in crate::provider) fn new(shares: Shares, folder: Option<PathBuf>) -> Self {
        Self { shares, folder, size: Mutex::default() }
    }

    fn disk(&self) -> Option<Disk> {
        let folder = self.folder.as_ref()?;
        let disk = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
        let default = DEFAULT_RESERVE.min(disk.f_blocks * disk.f_frsize / 4);
        Some(Disk {
            free: disk.f_bavail * disk.f_frsize,
            reserve: self.shares.disk_reserve.map_or(default, |megabytes| u64::from(megabytes) * MEGABYTE),
            log: folder.join(format!("{PROVIDER_FILE}-wal")).metadata().map_or(0, |log| log.len()),
        })
    }

    /// Fails if even the reserve is gone.
    pub(in crate::provider) fn check_full(&self) -> Result<(), Problem> {
        if self.disk().is_some_and(|disk| disk.free < FULL) {
            return Err(Problem::new(503, "part unavailable", "the disk of the database (SQLite) is full"));
        }
        Ok(())
    }

    /// Fails if more readings in a store would eat into the reserve.
    pub(in crate::provider) async fn check(&self, context: &Context, shard: &Shard) -> Result<(), Problem> {
        let sql = &context.database.0;
        if shard.place.as_ref().is_some_and(|place| sql.location().is_none_or(|own| own != place.address)) {
            return Ok(());
        }
        let hold = |reason: &str| Err(held(&context.limits, "disk", "all homes in the database", reason));
        let unused = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size";
        if let Some(disk) = self.disk().filter(|disk| !disk.has_room(0))
            && !disk.has_room(bytes(sql, unused).await?)
        {
            return hold("the provider's disk is nearly full (--disk-reserve). Its operator must make room");
        }
        if let Some(megabytes) = self.shares.max_database_size
            && self.size(sql).await? >= u64::from(megabytes) * MEGABYTE
        {
            return hold("the provider's database is at its limit (--max-database-size). Its operator must make room");
        }
        Ok(())
    }

    async fn size(&self, sql: &Sql) -> Result<u64, Problem> {
        let mut last = self.size.lock().await;
        if let Some((_, size)) = last.filter(|(at, _)| at.elapsed() < SIZE_LIFETIME) {
            return Ok(size);
        }
        let select = if sql.is_sqlite() {
            "SELECT (page_count - freelist_count) * page_size
            FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
        } else {
            "SELECT pg_database_size(current_database())"
        };
        let size = bytes(sql, select).await?;
        Ok(last.insert((Instant::now(), size)).1)
    }
}

async fn bytes(sql: &Sql, select: &'static str) -> Result<u64, Problem> {
    Ok(sql.read(select, cells![]).await?.first().map_or(0, |row| row.int(0) as u64))
}

#[test]
fn deleted_history_makes_room_unless_the_log_has_none() {
    let has_room = |(free, unused)| Disk { free, reserve: 100, log: 30 }.has_room(unused);
    assert_eq!([(130, 0), (129, 0), (50, 80), (49, 1000)].map(has_room), [true, false, true, false]);
}
