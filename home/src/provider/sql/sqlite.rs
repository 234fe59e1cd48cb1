//! Runs the provider's SQL statements on SQLite, on blocking threads. There is one connection that writes, and a few
//! connections that read for each *lane*, which is a kind of work.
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

use super::checkpoint::{Checkpoints, LONG_READ};
use super::{COMMIT_GRACE, Cell, Failure, Lane, Rewrite, Row, Statement, TIMEOUT, late};

/// The number of SQLite's virtual machine instructions between two checks whether the caller has abandoned a statement.
const CHECK_INTERVAL: i32 = 1000;

/// The longest pause between two scrubs. During the pause, writes catch up and further deletions accumulate.
const REST_MAX: Duration = Duration::from_secs(1);

/// The maximum number of bytes in use at which [`Rewrite::IfSmall`] still rewrites the file.
const REWRITE_MAX: i64 = 32 << 20;

/// A pool of connections, each of which is opened at its first use.
pub(super) type Slots = unmanaged::Pool<Option<Connection>>;

pub(super) struct Pool {
    file: Arc<Path>,
    writer: Slots,
    /// Writes of history take this lock before they queue for the writer, so at most one of them is ahead of a command.
    history: Arc<Mutex<()>>,
    checkpoints: Arc<Checkpoints>,
    /// The connections that read, indexed by [`Lane`].
    readers: [Slots; 3],
    /// The number of scrubs that have begun.
    pub(super) scrubs: AtomicU64,
    last_scrub: Arc<Mutex<Option<Scrub>>>,
}

/// A connection in use. The order of the fields matters: the connection is freed before the next write of history may
/// ask for it.
struct Turn {
    slot: unmanaged::Object<Option<Connection>>,
    _history: Option<OwnedMutexGuard<()>>,
}

/// The record of a finished scrub.
struct Scrub {
    /// The value of `Pool::scrubs` once this scrub had begun.
    number: u64,
    result: Result<bool, Failure>,
    /// The time before which no further scrub starts.
    rests_until: Instant,
}

/// Settles the race between a caller that gives up and the blocking thread that commits. Whichever sets the value first
/// decides.
#[derive(PartialEq, Eq)]
enum Fate {
    Abandoned,
    Committing,
}

/// A guard that abandons the transaction when it is dropped, unless the commit has begun.
struct Caller(Arc<OnceLock<Fate>>);

impl Drop for Caller {
    fn drop(&mut self) {
        let _ = self.0.set(Fate::Abandoned);
    }
}

impl Pool {
    pub(super) fn new(file: &Path) -> Self {
        let slots = |count: usize| Slots::from((0..count).map(|_| None));
        let readers = [Lane::Control, Lane::Ingest, Lane::Bulk].map(|lane| slots(lane.connections()));
        let writer = slots(1);
        let history = Arc::new(Mutex::new(()));
        let checkpoints = Arc::new(Checkpoints::new(file.into(), writer.clone(), Arc::clone(&history)));
        Self {
            file: file.into(),
            writer,
            history,
            checkpoints,
            readers,
            scrubs: AtomicU64::new(0),
            last_scrub: Arc::default(),
        }
    }

    /// Waits for the writer, or for a reader of the lane.
    async fn turn(&self, lane: Lane, writes: bool) -> Result<Turn, Failure> {
        let is_history_write = writes && lane != Lane::Control;
        let history = if is_history_write {
            Some(Arc::clone(&self.history).lock_owned().await)
        } else {
            None
        };
        let slots = if writes {
            &self.writer
        } else {
            &self.readers[lane as usize]
        };
        Ok(Turn {
            slot: slots.get().await.map_err(|error| Failure::Other(error.to_string()))?,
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
    ) -> Result<Vec<Row>, Failure> {
        let guard = Caller(Arc::default());
        let start = Instant::now();
        let mut work = pin!(async {
            let lease = self.turn(lane, writes).await?;
            let file = Arc::clone(&self.file);
            let decision = Arc::clone(&guard.0);
            let checkpointer = Arc::clone(&self.checkpoints);
            let work = spawn_blocking(move || lease.run(&file, &statements, writes, &decision, &checkpointer));
            work.await.map_err(|error| Failure::Other(error.to_string()))?
        });

        match timeout(limit, &mut work).await {
            Ok(result) => {
                if lane == Lane::Bulk && !writes && start.elapsed() >= LONG_READ {
                    self.checkpoints.after_long_read().await;
                }
                result
            }
            Err(_) if guard.0.set(Fate::Abandoned).is_ok() => Err(Failure::Other(late(limit))),
            // The commit has already begun, so it gets a little more time.
            Err(_) => timeout(COMMIT_GRACE, work)
                .await
                .unwrap_or_else(|_| Err(Failure::Unknown(late(limit)))),
        }
    }

    /// Removes the remains of deleted rows, and returns whether the file was rewritten. All callers that asked before a
    /// scrub began share its result, unless one needs a rewrite that the scrub has skipped.
    pub(super) async fn scrub(&self, rewrite: Rewrite) -> Result<bool, Failure> {
        let earlier_scrubs = self.scrubs.load(Ordering::SeqCst);
        let mut last = Arc::clone(&self.last_scrub).lock_owned().await;
        if let Some(Scrub { number, result, rests_until: pause_end }) = &*last {
            if *number > earlier_scrubs && (rewrite == Rewrite::IfSmall || !matches!(result, Ok(false))) {
                return result.clone();
            }
            sleep_until(*pause_end).await;
        }

        let lease = self.turn(Lane::Bulk, true).await?;
        let file = Arc::clone(&self.file);
        let number = self.scrubs.fetch_add(1, Ordering::SeqCst) + 1;
        let start = Instant::now();
        let work = spawn_blocking(move || {
            let result = scrub(&file, rewrite);
            drop(lease);
            let pause_end = Instant::now() + start.elapsed().min(REST_MAX);
            last.insert(Scrub { number, result, rests_until: pause_end })
                .result
                .clone()
        });
        work.await.map_err(|error| Failure::Other(error.to_string()))?
    }
}

impl Turn {
    fn run(
        mut self,
        file: &Path,
        statements: &[Statement],
        writes: bool,
        decision: &Arc<OnceLock<Fate>>,
        checkpointer: &Arc<Checkpoints>,
    ) -> Result<Vec<Row>, Failure> {
        let mut connection = Option::take(&mut self.slot).map_or_else(|| open(file, writes), Ok)?;

        // Unlike an interrupt, a progress handler also stops a statement that has not begun yet.
        let shared = Arc::clone(decision);
        connection.progress_handler(CHECK_INTERVAL, Some(move || shared.get() == Some(&Fate::Abandoned)))?;

        let result = if writes {
            write(&connection, statements, decision)
        } else {
            run(&connection, statements)
        };

        // If the rollback fails, the connection is dropped, which also rolls back.
        if connection.is_autocommit() || connection.execute_batch("ROLLBACK").is_ok() {
            if writes {
                checkpointer.after_write(&connection, matches!(result, Err(Failure::Other(_))));
            }
            *self.slot = Some(connection);
        }

        result
    }
}

fn write(connection: &Connection, statements: &[Statement], decision: &OnceLock<Fate>) -> Result<Vec<Row>, Failure> {
    connection.execute_batch("BEGIN IMMEDIATE")?;
    let rows = run(connection, statements)?;

    decision
        .set(Fate::Committing)
        .map_err(|_| Failure::Other("the statement was abandoned".to_owned()))?;
    connection.execute_batch("COMMIT").map(|()| rows).map_err(|error| {
        // If only the fsync has failed, the log holds the whole transaction, so a recovery may still apply it.
        let is_written = error
            .sqlite_error()
            .is_some_and(|cause| cause.extended_code.get() == ffi::SQLITE_IOERR_FSYNC);
        if is_written {
            Failure::Unknown(error.to_string())
        } else {
            error.into()
        }
    })
}

/// Rewrites the file if `rewrite` allows it, and empties the write-ahead log. Returns whether the file was rewritten.
///
/// `secure_delete` is not enough: it overwrites a row, but neither its copies in the log nor the copies that remain
/// when rows move between pages.
fn scrub(file: &Path, rewrite: Rewrite) -> Result<bool, Failure> {
    let connection = open(file, true)?;
    connection.busy_timeout(TIMEOUT / 2)?;

    let select_used_bytes = "SELECT (page_count - freelist_count) * page_size
        FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
    let is_small = connection.query_row(select_used_bytes, [], |row| row.get::<_, i64>(0))? <= REWRITE_MAX;
    let rewrites = is_small || rewrite == Rewrite::Always;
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
        return Err(Failure::Other(
            "a backup or a long query still reads the deleted rows".to_owned(),
        ));
    }
    Ok(rewrites)
}

fn open(file: &Path, writes: bool) -> rusqlite::Result<Connection> {
    let connection = Connection::open(file)?;
    connection.busy_timeout(TIMEOUT)?;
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

fn run(connection: &Connection, statements: &[Statement]) -> Result<Vec<Row>, Failure> {
    let mut found = Vec::new();
    for statement in statements {
        match statement {
            Statement::One(sql, cells) | Statement::Required(sql, cells) => {
                let before = found.len();
                query(&mut *connection.prepare_cached(sql)?, cells, &mut found)?;
                if matches!(statement, Statement::Required(..)) && found.len() == before {
                    return Err(Failure::Conflict);
                }
            }
            Statement::Many(sql, rows) => insert(connection, sql, rows, &mut found)?,
            Statement::Append(table, rows) => {
                insert(connection, &format!("INSERT INTO {table} {{rows}}"), rows, &mut found)?;
            }
            Statement::Schema(sql) => {
                let sql = sql.replace("{serial}", "INTEGER PRIMARY KEY AUTOINCREMENT");
                connection.execute_batch(&sql.replace("{clustered}", "WITHOUT ROWID"))?;
            }
        }
    }
    Ok(found)
}

/// Runs an insert with the placeholder `{rows}` once for each row.
fn insert(connection: &Connection, sql: &str, rows: &[Vec<Cell>], found: &mut Vec<Row>) -> rusqlite::Result<()> {
    let placeholders = vec!["?"; rows.first().map_or(0, Vec::len)].join(", ");
    let mut prepared = connection.prepare_cached(&sql.replace("{rows}", &format!("VALUES ({placeholders})")))?;
    rows.iter().try_for_each(|cells| query(&mut prepared, cells, found))
}

/// Runs a prepared statement, and appends its rows to `found`.
fn query(statement: &mut rusqlite::Statement<'_>, cells: &[Cell], found: &mut Vec<Row>) -> rusqlite::Result<()> {
    let columns = statement.column_count();
    let mut rows = statement.query(params_from_iter(cells))?;
    while let Some(row) = rows.next()? {
        let cell = |column| {
            Ok(match row.get_ref(column)? {
                ValueRef::Integer(number) => Cell::Int(Some(number)),
                ValueRef::Real(number) => Cell::Float(Some(number)),
                _ => Cell::Text(row.get(column)?),
            })
        };
        found.push(Row((0..columns).map(cell).collect::<rusqlite::Result<_>>()?));
    }
    Ok(())
}

impl ToSql for Cell {
    fn to_sql(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Int(number) => number.to_sql(target),
            Self::Float(number) => number.to_sql(target),
            Self::Text(text) => text.to_sql(target),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error.sqlite_error().map(|error| error.extended_code.get()) {
            Some(ffi::SQLITE_CONSTRAINT_PRIMARYKEY | ffi::SQLITE_CONSTRAINT_UNIQUE) => Self::Taken,
            _ => Self::Other(error.to_string()),
        }
    }
}
