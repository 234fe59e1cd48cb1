//! Checkpoints of SQLite's log. Its own would block commands, and let the log grow without end while charts overlap.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use rusqlite::Connection;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::sqlite::Slots;

const PAGE: u64 = 4096;

/// Pages in the log at which it starts again, unless that is over a sixteenth of the disk.
const PAGES_MAX: u64 = 8192;

/// A reader that takes this long is likely to be in the way of a checkpoint.
pub(super) const LONG_READ: Duration = Duration::from_millis(50);

/// Longest time for which such a reader waits for others. A backup can take much longer.
const WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct Checkpoints {
    file: Arc<Path>,
    writer: Slots,
    history: Arc<Mutex<()>>,
    limit: i64,
    /// The length of the log, and its length at the last attempt.
    pages: AtomicI64,
    attempted: AtomicI64,
    is_scheduled: AtomicBool,
}

impl Checkpoints {
    pub(super) fn new(file: Arc<Path>, writer: Slots, history: Arc<Mutex<()>>) -> Self {
        let disk = file.ancestors().chain([Path::new(".")]).find_map(|path| rustix::fs::statvfs(path).ok());
        let limit = disk.map_or(PAGES_MAX, |disk| (disk.f_blocks * disk.f_frsize / 16 / PAGE).clamp(64, PAGES_MAX));
        let (pages, attempted, is_scheduled) = Default::default();
        Self { file, writer, history, limit: limit as i64, pages, attempted, is_scheduled }
    }

    /// Starts a checkpoint in the background if one is due. A write may have failed because the log cannot grow.
    pub(super) fn after_write(self: &Arc<Self>, writer: &Connection, has_failed: bool) {
        let Ok((pages, _)) = checkpoint(writer, "NOOP") else { return };
        if self.pages.swap(pages, Ordering::Relaxed) > pages {
            self.attempted.store(0, Ordering::Relaxed);
        }
        let is_due = pages >= self.limit.max(self.attempted.load(Ordering::Relaxed) + self.limit / 4);
        if (is_due || has_failed) && !self.is_scheduled.swap(true, Ordering::Relaxed) {
            let this = Arc::clone(self);
            tokio::spawn(async move {
                this.attempt().await;
                this.is_scheduled.store(false, Ordering::Relaxed);
            });
        }
    }

    /// Holds a long reader back until the log can start again, so that its next query is not in the way too.
    pub(super) async fn after_long_read(self: &Arc<Self>) {
        let end = Instant::now() + WAIT_MAX;
        while self.pages.load(Ordering::Relaxed) >= self.limit && !self.attempt().await && Instant::now() < end {
            sleep(LONG_READ).await;
        }
    }

    /// Returns whether the file has the whole log. Commands wait only while the pages of the last moments are copied.
    async fn attempt(self: &Arc<Self>) -> bool {
        let (this, history) = (Arc::clone(self), Arc::clone(&self.history).lock_owned().await);
        let work = spawn_blocking(move || {
            let (_history, connection) = (history, Connection::open(&this.file).ok()?);
            connection.execute_batch("PRAGMA synchronous = FULL").ok()?;
            let before = this.pages.load(Ordering::Relaxed);
            this.attempted.store(before, Ordering::Relaxed);
            checkpoint(&connection, "PASSIVE").ok().filter(|&(pages, copied)| copied >= before.min(pages).max(0))?;
            let _writer = Handle::current().block_on(this.writer.get()).ok()?;
            checkpoint(&connection, "PASSIVE").ok().filter(|&(pages, copied)| copied >= pages.max(0))
        });
        work.await.is_ok_and(|done| done.is_some())
    }
}

/// Returns the pages in the log, and how many of them the file has.
fn checkpoint(connection: &Connection, mode: &str) -> rusqlite::Result<(i64, i64)> {
    connection.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| Ok((row.get(1)?, row.get(2)?)))
}
