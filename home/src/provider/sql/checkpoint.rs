//! Runs the checkpoints that copy the write-ahead log of the provider's SQLite database into the database file.
//!
//! SQLite's automatic checkpoints would block commands to homes, and would let the log grow without limit while long
//! queries for charts overlap.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use rusqlite::Connection;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::sqlite::ConnectionSlots;

/// The size of a database page in bytes.
const PAGE_BYTES: u64 = 4096;

/// The length of the log, in pages, at which a checkpoint is due. On a small disk, the limit is a sixteenth of the
/// disk.
const LOG_PAGES_MAX: u64 = 8192;

/// The duration from which a read is likely to have blocked a checkpoint.
pub(super) const LONG_READ_TIME: Duration = Duration::from_millis(50);

/// The longest time for which a long read waits for other readers to let a checkpoint finish. The wait needs a limit
/// because a backup can read for much longer.
const WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct Checkpointer {
    file: Arc<Path>,
    /// The pool with the only connection that writes.
    writer: ConnectionSlots,
    /// The lock that all writes of history take. Holding it pauses them, but not commands.
    history_lock: Arc<Mutex<()>>,
    /// The length of the log, in pages, at which a checkpoint is due.
    log_pages_max: i64,
    /// The length of the log in pages after the last write.
    log_pages: AtomicI64,
    /// The length of the log at the last attempt at a checkpoint.
    pages_at_attempt: AtomicI64,
    is_scheduled: AtomicBool,
}

impl Checkpointer {
    pub(super) fn new(file: Arc<Path>, writer: ConnectionSlots, history: Arc<Mutex<()>>) -> Self {
        let disk = file
            .ancestors()
            .chain([Path::new(".")])
            .find_map(|path| rustix::fs::statvfs(path).ok());
        let limit = disk.map_or(LOG_PAGES_MAX, |disk| {
            (disk.f_blocks * disk.f_frsize / 16 / PAGE_BYTES).clamp(64, LOG_PAGES_MAX)
        });

        Self {
            file,
            writer,
            history_lock: history,
            log_pages_max: limit as i64,
            log_pages: AtomicI64::new(0),
            pages_at_attempt: AtomicI64::new(0),
            is_scheduled: AtomicBool::new(false),
        }
    }

    /// Starts a checkpoint in the background if one is due. A failed write also starts one, because the write may have
    /// failed for lack of space for the log.
    pub(super) fn after_write(self: &Arc<Self>, writer: &Connection, has_failed: bool) {
        // The mode NOOP only reports the length of the log.
        let Ok((pages, _)) = run_checkpoint(writer, "NOOP") else {
            return;
        };
        // A shorter log means that SQLite has restarted it.
        if self.log_pages.swap(pages, Ordering::Relaxed) > pages {
            self.pages_at_attempt.store(0, Ordering::Relaxed);
        }

        // After an attempt, the log must grow by a quarter of the limit before the next.
        let retry_at_pages = self.pages_at_attempt.load(Ordering::Relaxed) + self.log_pages_max / 4;
        let is_due = pages >= self.log_pages_max.max(retry_at_pages);
        if (is_due || has_failed) && !self.is_scheduled.swap(true, Ordering::Relaxed) {
            let this = Arc::clone(self);
            tokio::spawn(async move {
                this.try_checkpoint().await;
                this.is_scheduled.store(false, Ordering::Relaxed);
            });
        }
    }

    /// Delays the caller of a long read until an overlong log has been checkpointed, so that the caller's next query
    /// does not block the checkpoint too.
    pub(super) async fn after_long_read(self: &Arc<Self>) {
        let deadline = Instant::now() + WAIT_MAX;
        while self.log_pages.load(Ordering::Relaxed) >= self.log_pages_max
            && !self.try_checkpoint().await
            && Instant::now() < deadline
        {
            sleep(LONG_READ_TIME).await;
        }
    }

    /// Attempts a checkpoint, and returns whether the whole log is now in the database file.
    ///
    /// A first round copies most pages while commands can still write. Commands wait only for the second round, which
    /// copies the pages written in the meantime.
    async fn try_checkpoint(self: &Arc<Self>) -> bool {
        let this = Arc::clone(self);
        let history = Arc::clone(&self.history_lock).lock_owned().await;
        let work = spawn_blocking(move || {
            let _history = history;
            let connection = Connection::open(&this.file).ok()?;
            connection.execute_batch("PRAGMA synchronous = FULL").ok()?;

            let before = this.log_pages.load(Ordering::Relaxed);
            this.pages_at_attempt.store(before, Ordering::Relaxed);
            let (pages, copied) = run_checkpoint(&connection, "PASSIVE").ok()?;
            if copied < before.min(pages).max(0) {
                return None;
            }

            let _writer = Handle::current().block_on(this.writer.get()).ok()?;
            let (pages, copied) = run_checkpoint(&connection, "PASSIVE").ok()?;
            (copied >= pages.max(0)).then_some(())
        });
        work.await.is_ok_and(|done| done.is_some())
    }
}

/// Runs a checkpoint. Returns the number of pages in the log, and how many of them have been copied to the database
/// file.
fn run_checkpoint(connection: &Connection, mode: &str) -> rusqlite::Result<(i64, i64)> {
    connection.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| {
        Ok((row.get(1)?, row.get(2)?))
    })
}
