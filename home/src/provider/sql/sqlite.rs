//! Runs the provider's SQL statements on SQLite, on blocking threads. There is one connection that writes, and a few
//! connections that read for each lane.
//!
//! This file also *scrubs* the database: it removes the remains of deleted rows from SQLite's files.

use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use deadpool::unmanaged;
use rusqlite::types::{Assign, ToSql, ValueRef};
use rusqlite::{Connection, Error, ffi, params_from_iter};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};

use super::checkpoint::{Checkpointer, LONG_READ_TIME};
use super::{
    COMMIT_GRACE, Lane, STATEMENT_TIMEOUT, SqlCell, SqlError, SqlRow, Statement, VacuumPolicy, timeout_reason,
};

/// The number of SQLite's virtual machine instructions between two checks whether the caller has abandoned a statement.
const ABANDON_CHECK_INTERVAL: i32 = 1000;

/// The longest pause between two scrubs. During the pause, writes catch up and further deletions accumulate.
const SCRUB_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The maximum number of bytes in use at which [`VacuumPolicy::IfSmall`] still rewrites the file.
const REWRITE_BYTES_MAX: i64 = 32 << 20;

/// A pool of connections, each of which is opened at its first use.
pub(super) type ConnectionSlots = unmanaged::Pool<Option<Connection>>;

pub(super) struct SqlitePool {
    file: Arc<Path>,
    writer: ConnectionSlots,
    /// Writes of history take this lock before they queue for the writer, so at most one of them is ahead of a command
    /// to a device.
    history_lock: Arc<Mutex<()>>,
    checkpointer: Arc<Checkpointer>,
    /// The connections that read, indexed by [`Lane`].
    readers: [ConnectionSlots; 3],
    /// The number of scrubs that have begun.
    pub(super) scrub_count: AtomicU64,
    last_scrub: Arc<Mutex<Option<FinishedScrub>>>,
}

/// A connection in use. The order of the fields matters: the connection is freed before the next write of history may
/// ask for it.
struct SqliteLease {
    slot: unmanaged::Object<Option<Connection>>,
    _history: Option<OwnedMutexGuard<()>>,
}

/// The record of a finished scrub.
struct FinishedScrub {
    /// The value of `SqlitePool::scrub_count` once this scrub had begun.
    number: u64,
    /// `Ok(true)` if the scrub rewrote the file, and `Ok(false)` if it only emptied the write-ahead log.
    result: Result<bool, SqlError>,
    /// The time before which no further scrub starts.
    pause_end: Instant,
}

/// Settles the race between a caller that gives up and the blocking thread that commits. Whichever sets the value first
/// decides.
#[derive(PartialEq, Eq)]
enum CommitDecision {
    Abandoned,
    Committing,
}

/// A guard that abandons the transaction when it is dropped, unless the commit has begun.
struct AbandonGuard(Arc<OnceLock<CommitDecision>>);

impl Drop for AbandonGuard {
    fn drop(&mut self) {
        let _ = self.0.set(CommitDecision::Abandoned);
    }
}

impl SqlitePool {
    pub(super) fn new(file: &Path) -> Self {
        let slots = |count: usize| ConnectionSlots::from((0..count).map(|_| None));
        let readers = [Lane::Control, Lane::Ingest, Lane::Bulk].map(|lane| slots(lane.pool_size()));
        let writer = slots(1);
        let history = Arc::new(Mutex::new(()));
        let checkpoints = Arc::new(Checkpointer::new(file.into(), writer.clone(), Arc::clone(&history)));
        Self {
            file: file.into(),
            writer,
            history_lock: history,
            checkpointer: checkpoints,
            readers,
            scrub_count: AtomicU64::new(0),
            last_scrub: Arc::default(),
        }
    }

    /// Waits for the writer, or for a reader of the lane.
    async fn lease(&self, lane: Lane, writes: bool) -> Result<SqliteLease, SqlError> {
        let is_history_write = writes && lane != Lane::Control;
        let history = if is_history_write {
            Some(Arc::clone(&self.history_lock).lock_owned().await)
        } else {
            None
        };
        let slots = if writes {
            &self.writer
        } else {
            &self.readers[lane as usize]
        };
        Ok(SqliteLease {
            slot: slots.get().await.map_err(|error| SqlError::Other(error.to_string()))?,
            _history: history,
        })
    }

    /// Runs statements with the timeout `limit`. With `writes`, they run in one transaction.
    pub(super) async fn run(
        &self,
        lane: Lane,
        limit: Duration,
        statements: Vec<Statement>,
        writes: bool,
    ) -> Result<Vec<SqlRow>, SqlError> {
        let guard = AbandonGuard(Arc::default());
        let start = Instant::now();
        let mut work = pin!(async {
            let lease = self.lease(lane, writes).await?;
            let file = Arc::clone(&self.file);
            let decision = Arc::clone(&guard.0);
            let checkpointer = Arc::clone(&self.checkpointer);
            let work = spawn_blocking(move || lease.run(&file, &statements, writes, &decision, &checkpointer));
            work.await.map_err(|error| SqlError::Other(error.to_string()))?
        });

        match timeout(limit, &mut work).await {
            Ok(result) => {
                if lane == Lane::Bulk && !writes && start.elapsed() >= LONG_READ_TIME {
                    self.checkpointer.after_long_read().await;
                }
                result
            }
            Err(_) if guard.0.set(CommitDecision::Abandoned).is_ok() => Err(SqlError::Other(timeout_reason(limit))),
            // The commit has already begun, so it gets a little more time.
            Err(_) => timeout(COMMIT_GRACE, work)
                .await
                .unwrap_or_else(|_| Err(SqlError::OutcomeUnknown(timeout_reason(limit)))),
        }
    }

    /// Removes the remains of deleted rows, and returns whether the file was rewritten. All callers that asked before a
    /// scrub began share its result, unless one needs a rewrite that the scrub has skipped.
    pub(super) async fn scrub(&self, rewrite: VacuumPolicy) -> Result<bool, SqlError> {
        let earlier_scrubs = self.scrub_count.load(Ordering::SeqCst);
        let mut last = Arc::clone(&self.last_scrub).lock_owned().await;
        if let Some(FinishedScrub { number, result, pause_end }) = &*last {
            let lacks_rewrite = rewrite != VacuumPolicy::IfSmall && matches!(result, Ok(false));
            if *number > earlier_scrubs && !lacks_rewrite {
                return result.clone();
            }
            sleep_until(*pause_end).await;
        }

        let lease = self.lease(Lane::Bulk, true).await?;
        let file = Arc::clone(&self.file);
        let number = self.scrub_count.fetch_add(1, Ordering::SeqCst) + 1;
        let start = Instant::now();
        let work = spawn_blocking(move || {
            let result = scrub_file(&file, rewrite);
            drop(lease);
            let pause_end = Instant::now() + start.elapsed().min(SCRUB_PAUSE_MAX);
            last.insert(FinishedScrub { number, result, pause_end }).result.clone()
        });
        work.await.map_err(|error| SqlError::Other(error.to_string()))?
    }
}

impl SqliteLease {
    fn run(
        mut self,
        file: &Path,
        statements: &[Statement],
        writes: bool,
        decision: &Arc<OnceLock<CommitDecision>>,
        checkpointer: &Arc<Checkpointer>,
    ) -> Result<Vec<SqlRow>, SqlError> {
        let mut connection = Option::take(&mut self.slot).map_or_else(|| open_connection(file, writes), Ok)?;

        // Unlike an interrupt, a progress handler also stops a statement that has not begun yet.
        let shared = Arc::clone(decision);
        connection.progress_handler(
            ABANDON_CHECK_INTERVAL,
            Some(move || shared.get() == Some(&CommitDecision::Abandoned)),
        )?;

        let result = if writes {
            run_transaction(&connection, statements, decision)
        } else {
            run_statements(&connection, statements)
        };

        // If the rollback fails, the connection is dropped, which also rolls back.
        if connection.is_autocommit() || connection.execute_batch("ROLLBACK").is_ok() {
            if writes {
                let has_failed = matches!(result, Err(SqlError::Other(_)));
                checkpointer.after_write(&connection, has_failed);
            }
            *self.slot = Some(connection);
        }

        result
    }
}

fn run_transaction(
    connection: &Connection,
    statements: &[Statement],
    decision: &OnceLock<CommitDecision>,
) -> Result<Vec<SqlRow>, SqlError> {
    connection.execute_batch("BEGIN IMMEDIATE")?;
    let rows = run_statements(connection, statements)?;

    decision
        .set(CommitDecision::Committing)
        .map_err(|_| SqlError::Other("the statement was abandoned".to_owned()))?;
    connection.execute_batch("COMMIT").map(|()| rows).map_err(|error| {
        // If only the fsync has failed, the log holds the whole transaction, so a recovery may still apply it.
        let is_written = error
            .sqlite_error()
            .is_some_and(|cause| cause.extended_code.get() == ffi::SQLITE_IOERR_FSYNC);
        if is_written {
            SqlError::OutcomeUnknown(error.to_string())
        } else {
            error.into()
        }
    })
}

/// Rewrites the file if `rewrite` allows it, and empties the write-ahead log. Returns whether the file was rewritten.
///
/// `secure_delete` is not enough: it overwrites a row, but neither its copies in the log nor the copies that remain
/// when rows move between pages.
fn scrub_file(file: &Path, rewrite: VacuumPolicy) -> Result<bool, SqlError> {
    let connection = open_connection(file, true)?;
    connection.busy_timeout(STATEMENT_TIMEOUT / 2)?;

    let select_used_bytes = "SELECT (page_count - freelist_count) * page_size
        FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
    let is_small = connection.query_row(select_used_bytes, [], |row| row.get::<_, i64>(0))? <= REWRITE_BYTES_MAX;
    let rewrites = is_small || rewrite == VacuumPolicy::Always;
    if rewrites {
        connection.execute_batch(if is_small {
            "VACUUM"
        } else {
            "PRAGMA temp_store = FILE; VACUUM"
        })?;
    }

    // The first column is true if a reader has blocked the checkpoint.
    let is_blocked: bool = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
    if is_blocked {
        return Err(SqlError::Other(
            "a backup or a long query still reads the deleted rows".to_owned(),
        ));
    }
    Ok(rewrites)
}

fn open_connection(file: &Path, writes: bool) -> rusqlite::Result<Connection> {
    let connection = Connection::open(file)?;
    connection.busy_timeout(STATEMENT_TIMEOUT)?;
    connection.set_prepared_statement_cache_capacity(64);
    if writes {
        connection.execute_batch(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON; PRAGMA cache_size = -32768;
            PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = 67108864; PRAGMA temp_store = MEMORY;
            PRAGMA secure_delete = ON;",
        )?;
    }
    Ok(connection)
}

fn run_statements(connection: &Connection, statements: &[Statement]) -> Result<Vec<SqlRow>, SqlError> {
    let mut found = Vec::new();
    for statement in statements {
        match statement {
            Statement::One(sql, cells) | Statement::Required(sql, cells) => {
                let before = found.len();
                collect_rows(&mut *connection.prepare_cached(sql)?, cells, &mut found)?;
                if matches!(statement, Statement::Required(..)) && found.len() == before {
                    return Err(SqlError::Conflict);
                }
            }
            Statement::Many(sql, rows) => insert_rows(connection, sql, rows, &mut found)?,
            Statement::Append(table, rows) => {
                insert_rows(connection, &format!("INSERT INTO {table} {{rows}}"), rows, &mut found)?;
            }
            // `{serial}` stands for the type of a generated key. `{clustered}` marks a table that needs no index
            // besides its primary key.
            Statement::Schema(sql) => {
                let sql = sql.replace("{serial}", "INTEGER PRIMARY KEY AUTOINCREMENT");
                connection.execute_batch(&sql.replace("{clustered}", "WITHOUT ROWID"))?;
            }
        }
    }
    Ok(found)
}

/// Runs an insert with the placeholder `{rows}` once for each row.
fn insert_rows(
    connection: &Connection,
    sql: &str,
    rows: &[Vec<SqlCell>],
    found: &mut Vec<SqlRow>,
) -> rusqlite::Result<()> {
    let placeholders = vec!["?"; rows.first().map_or(0, Vec::len)].join(", ");
    let mut prepared = connection.prepare_cached(&sql.replace("{rows}", &format!("VALUES ({placeholders})")))?;
    rows.iter()
        .try_for_each(|cells| collect_rows(&mut prepared, cells, found))
}

/// Runs a prepared statement, and appends its rows to `found`.
fn collect_rows(
    statement: &mut rusqlite::Statement<'_>,
    cells: &[SqlCell],
    found: &mut Vec<SqlRow>,
) -> rusqlite::Result<()> {
    let columns = statement.column_count();
    let mut rows = statement.query(params_from_iter(cells))?;
    while let Some(row) = rows.next()? {
        let cell = |column| {
            Ok(match row.get_ref(column)? {
                ValueRef::Integer(number) => SqlCell::Int(Some(number)),
                ValueRef::Real(number) => SqlCell::Float(Some(number)),
                _ => SqlCell::Text(row.get(column)?),
            })
        };
        found.push(SqlRow((0..columns).map(cell).collect::<rusqlite::Result<_>>()?));
    }
    Ok(())
}

impl ToSql for SqlCell {
    fn to_sql(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Int(number) => number.to_sql(target),
            Self::Float(number) => number.to_sql(target),
            Self::Text(text) => text.to_sql(target),
        }
    }
}

impl From<Error> for SqlError {
    fn from(error: Error) -> Self {
        match error.sqlite_error().map(|error| error.extended_code.get()) {
            Some(ffi::SQLITE_CONSTRAINT_PRIMARYKEY | ffi::SQLITE_CONSTRAINT_UNIQUE) => Self::Duplicate,
            _ => Self::Other(error.to_string()),
        }
    }
}
