//! One asynchronous interface to SQLite and PostgreSQL, which the provider uses for its database and its history
//! stores. With both, statements write their parameters as `?1`, `?2` and so on.

mod checkpoint;
mod pool;
mod postgres;
mod sqlite;
#[cfg(test)]
mod tests;
mod transaction;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::limits::LimitCounters;
use crate::problem::Problem;
pub(super) use transaction::Transaction;

/// The default timeout for a statement, including the wait for a connection.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The extra time that a commit gets after the timeout, so that its outcome is rarely unknown.
const COMMIT_GRACE: Duration = Duration::from_secs(1);

/// A kind of work that has its own pool of connections. Only a task that holds locks uses a second lane at the same
/// time, so no lane waits for its own connections.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// Statements about keys, homes and commands.
    Control,
    /// Short statements about history, such as saving readings.
    Ingest,
    /// Long statements about history: up to three charts, and background work.
    Bulk,
    /// The transactions that hold the locks of [`Sql::with_locks`]. Each history store uses one or two at a time.
    LockHolders,
    /// The transactions that wait for locks in [`Sql::wait_until_unlocked`].
    LockWaiters,
}

impl Lane {
    const ALL: [Self; 5] = [
        Self::Control,
        Self::Ingest,
        Self::Bulk,
        Self::LockHolders,
        Self::LockWaiters,
    ];

    fn pool_size(self) -> usize {
        match self {
            Self::Control | Self::Bulk => 5,
            Self::Ingest | Self::LockWaiters => 2,
            Self::LockHolders => 16,
        }
    }
}

/// Creates the table that records the schema version of each part of the database.
pub(super) const CREATE_VERSIONS_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS home_versions (part TEXT PRIMARY KEY, version BIGINT NOT NULL)";

/// A parameter, or a column of a result. A null has a type too.
#[derive(Debug, Clone)]
pub(super) enum SqlCell {
    Int(Option<i64>),
    Float(Option<f64>),
    Text(Option<String>),
}

/// Builds the parameters of a statement, converting each value into a `SqlCell`.
macro_rules! cells {
    ($($value:expr),*) => { vec![$($crate::provider::sql::SqlCell::from($value)),*] };
}
pub(super) use cells;

impl SqlCell {
    fn int(&self) -> Option<i64> {
        if let Self::Int(number) = self { *number } else { None }
    }

    fn float(&self) -> Option<f64> {
        if let Self::Float(number) = self { *number } else { None }
    }

    fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self {
            text.as_deref()
        } else {
            None
        }
    }
}

impl From<i64> for SqlCell {
    fn from(number: i64) -> Self {
        Self::Int(Some(number))
    }
}

impl From<&str> for SqlCell {
    fn from(text: &str) -> Self {
        Self::Text(Some(text.to_owned()))
    }
}

impl From<&String> for SqlCell {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

/// A row of a result. A column that is null or has another type reads as `None`.
pub(super) struct SqlRow(Vec<SqlCell>);

impl SqlRow {
    pub(super) fn maybe_int(&self, column: usize) -> Option<i64> {
        self.0.get(column)?.int()
    }

    pub(super) fn maybe_float(&self, column: usize) -> Option<f64> {
        self.0.get(column)?.float()
    }

    pub(super) fn maybe_text(&self, column: usize) -> Option<&str> {
        self.0.get(column)?.text()
    }

    pub(super) fn int(&self, column: usize) -> i64 {
        self.maybe_int(column).unwrap_or_default()
    }

    pub(super) fn text(&self, column: usize) -> String {
        self.maybe_text(column).unwrap_or_default().to_owned()
    }
}

/// A statement of a transaction.
pub(super) enum Statement {
    /// A single statement with its parameters.
    One(&'static str, Vec<SqlCell>),
    /// Like `One`, but the transaction fails with [`SqlError::Conflict`] unless the statement returns a row.
    Required(&'static str, Vec<SqlCell>),
    /// An insert in which `{rows}` stands for any number of rows.
    Many(&'static str, Vec<Vec<SqlCell>>),
    /// The name of a table, and rows with all its columns. This is faster than an insert, but fails with
    /// [`SqlError::Duplicate`] if one of the rows already exists.
    Append(&'static str, Vec<Vec<SqlCell>>),
    /// Statements without parameters. The placeholder `{serial}` stands for the type of a generated key. `{clustered}`
    /// follows the definition of a table that needs no index besides its primary key.
    Schema(&'static str),
}

impl Statement {
    fn is_empty(&self) -> bool {
        matches!(self, Self::Many(_, rows) | Self::Append(_, rows) if rows.is_empty())
    }
}

/// The reason why a transaction failed. The transaction has changed nothing, unless the reason is
/// [`Self::OutcomeUnknown`].
#[derive(Debug, Clone)]
pub(super) enum SqlError {
    /// An expected row is missing, as when a `Required` statement returns none.
    Conflict,
    /// A unique constraint was violated.
    Duplicate,
    /// The connection was lost or could not be opened. A retry on another connection may succeed.
    ConnectionLost(String),
    /// The commit was started, so it may have taken effect or may still do so.
    OutcomeUnknown(String),
    Other(String),
}

impl SqlError {
    pub(super) fn into_reason(self) -> String {
        match self {
            Self::ConnectionLost(reason) | Self::OutcomeUnknown(reason) | Self::Other(reason) => reason,
            Self::Conflict | Self::Duplicate => "another process changed it at the same time".to_owned(),
        }
    }
}

/// Returns the reason for a failure by timeout.
fn timeout_reason(limit: Duration) -> String {
    format!("no response within {} s", limit.as_secs())
}

/// Selects when SQLite's file is rewritten (with `VACUUM`) after a deletion. All writes wait during a rewrite.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VacuumPolicy {
    /// Only if the bytes in use do not exceed `sqlite::REWRITE_BYTES_MAX` (32 MiB).
    IfSmall,
    Always,
}

/// The mode of a lock, which decides whether other processes may hold a lock on the same name.
#[derive(Clone, Copy)]
pub(super) enum LockMode {
    Shared,
    Exclusive,
}

enum SqlEngine {
    Sqlite(sqlite::SqlitePool),
    Postgres(pool::PostgresPool),
}

/// A handle to a database. Clones share the connections. Dropping the future of a statement cancels the statement.
#[derive(Clone)]
pub(super) struct Sql {
    engine: Arc<SqlEngine>,
    /// The database's name in error messages, such as "the database".
    name: Arc<str>,
    timeout: Duration,
    /// True if this handle uses the connections for history.
    is_history: bool,
    /// The metrics that count how often each limit was exceeded. Failures count under the limit "database".
    limits: LimitCounters,
}

impl Sql {
    pub(super) fn sqlite(file: &Path, name: &str, limits: LimitCounters) -> Self {
        let engine = Arc::new(SqlEngine::Sqlite(sqlite::SqlitePool::new(file)));
        Self {
            engine,
            name: format!("{name} (SQLite)").into(),
            timeout: STATEMENT_TIMEOUT,
            is_history: false,
            limits,
        }
    }

    pub(super) fn postgres(url: &str, name: &str, limits: LimitCounters) -> Result<Self> {
        let name = format!("{name} (PostgreSQL)").into();
        let engine = Arc::new(SqlEngine::Postgres(pool::PostgresPool::new(url, Arc::clone(&name))?));
        Ok(Self {
            engine,
            name,
            timeout: STATEMENT_TIMEOUT,
            is_history: false,
            limits,
        })
    }

    pub(super) fn is_sqlite(&self) -> bool {
        matches!(*self.engine, SqlEngine::Sqlite(_))
    }

    /// Returns the servers and the database name for PostgreSQL, or `None` for SQLite.
    pub(super) fn location(&self) -> Option<String> {
        if let SqlEngine::Postgres(pool) = &*self.engine {
            Some(pool.location())
        } else {
            None
        }
    }

    /// Returns a handle for work on history, which never takes the connections that keys and commands use.
    pub(super) fn for_history(&self) -> Self {
        Self { is_history: true, ..self.clone() }
    }

    /// Returns a handle with another timeout. With a timeout above the default, it uses the connections for long
    /// statements.
    pub(super) fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    pub(super) async fn read(&self, sql: &'static str, parameters: Vec<SqlCell>) -> Result<Vec<SqlRow>, Problem> {
        let writes = false;
        self.run(vec![Statement::One(sql, parameters)], writes)
            .await
            .map_err(|failure| self.report_failure(failure))
    }

    /// Runs statements in one transaction, and returns the rows of all of them.
    pub(super) async fn write(&self, statements: Vec<Statement>) -> Result<Vec<SqlRow>, Problem> {
        self.try_write(statements)
            .await
            .map_err(|failure| self.report_failure(failure))
    }

    /// Like [`Self::write`], but returns the `SqlError` itself, for callers that expect conflicts.
    pub(super) async fn try_write(&self, statements: Vec<Statement>) -> Result<Vec<SqlRow>, SqlError> {
        let writes = true;
        self.run(statements, writes).await
    }

    async fn run(&self, mut statements: Vec<Statement>, writes: bool) -> Result<Vec<SqlRow>, SqlError> {
        statements.retain(|statement| !statement.is_empty());
        if statements.is_empty() {
            return Ok(Vec::new());
        }

        match &*self.engine {
            SqlEngine::Sqlite(pool) => pool.run(self.lane(), self.timeout, statements, writes).await,
            // The future is boxed, because its size would otherwise be added to the future of every caller.
            SqlEngine::Postgres(pool) => {
                Box::pin(transaction::run(pool, self.lane(), self.timeout, &statements, writes)).await
            }
        }
    }

    fn lane(&self) -> Lane {
        if self.timeout > STATEMENT_TIMEOUT {
            Lane::Bulk
        } else if self.is_history {
            Lane::Ingest
        } else {
            Lane::Control
        }
    }

    /// Begins a transaction in which each statement gets the whole timeout. Fails with SQLite.
    pub(super) async fn begin(&self) -> Result<Transaction, SqlError> {
        let SqlEngine::Postgres(pool) = &*self.engine else {
            return Err(SqlError::Other("this needs PostgreSQL".into()));
        };
        Transaction::begin(pool, self.lane(), self.timeout).await
    }

    /// Runs `work` while holding PostgreSQL's advisory locks on `names`. SQLite needs no locks, because only one
    /// process uses it.
    ///
    /// `work` is cancelled if the locks are lost. It must not call this function itself.
    pub(super) async fn with_locks<T>(
        &self,
        mode: LockMode,
        names: &[&str],
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let SqlEngine::Postgres(pool) = &*self.engine else {
            return work.await;
        };

        let holder = Transaction::begin(pool, Lane::LockHolders, STATEMENT_TIMEOUT).await;
        let mut holder = holder.map_err(|failure| self.report_failure(failure))?;
        holder
            .execute(transaction::lock_statement(mode, names))
            .await
            .map_err(|failure| self.report_failure(failure))?;

        // The `lease` is the transaction's connection from the pool. The locks last only as long as that connection.
        let result = holder.lease.run_while_open(Box::pin(work)).await;
        // A failed commit can be ignored, because it closes the connection, which also releases the locks.
        let _ = holder.commit().await;
        result.map_err(|lost| self.report_failure(SqlError::OutcomeUnknown(lost.into_reason())))?
    }

    /// Waits until no process holds a lock on `name` through [`Self::with_locks`].
    pub(super) async fn wait_until_unlocked(&self, name: &str) -> Result<(), Problem> {
        let SqlEngine::Postgres(pool) = &*self.engine else {
            return Ok(());
        };
        let wait = [transaction::lock_statement(LockMode::Exclusive, &[name])];
        let writes = false;
        transaction::run(pool, Lane::LockWaiters, STATEMENT_TIMEOUT, &wait, writes)
            .await
            .map(drop)
            .map_err(|failure| self.report_failure(failure))
    }

    /// Removes the remains of deleted rows from SQLite's files. Returns false if fragments may be left because the file
    /// was not rewritten. With PostgreSQL, it does nothing and returns true.
    pub(super) async fn scrub(&self, rewrite: VacuumPolicy) -> Result<bool, Problem> {
        let SqlEngine::Sqlite(pool) = &*self.engine else {
            return Ok(true);
        };
        pool.scrub(rewrite)
            .await
            .map_err(|failure| self.report_failure(failure))
    }

    /// Counts a failure in the metrics, and turns it into an error for the API.
    pub(super) fn report_failure(&self, failure: SqlError) -> Problem {
        let SqlError::OutcomeUnknown(reason) = failure else {
            return super::report_unavailable(&self.limits, "database", &self.name, failure.into_reason());
        };

        let detail = format!(
            "{} may or may not have saved a change: {reason}. Check before you repeat it",
            self.name
        );
        self.limits.count_exceeded_limit("database", &detail);
        Problem::new(502, "outcome unknown", detail)
    }

    /// Creates the tables of one separately versioned part of the database, unless they exist. Fails if they have a
    /// version other than 1. `schema` must be safe to run twice.
    pub(super) async fn ensure_schema(&self, part: &str, schema: &'static str) -> Result<(), Problem> {
        let select_version = Statement::One("SELECT version FROM home_versions WHERE part = ?1", cells![part]);
        let writes = false;
        let rows = self.run(vec![select_version], writes).await.ok();
        match rows.and_then(|rows| rows.first()?.maybe_int(0)) {
            Some(1) => Ok(()),
            Some(version) => Err(self.report_failure(SqlError::Other(format!(
                "its tables have version {version}, and this release reads version 1: use a newer hearsay-home"
            )))),
            None => {
                let insert_version = Statement::One(
                    "INSERT INTO home_versions VALUES (?1, 1) ON CONFLICT DO NOTHING",
                    cells![part],
                );
                self.write(vec![
                    Statement::Schema(CREATE_VERSIONS_TABLE),
                    Statement::Schema(schema),
                    insert_version,
                ])
                .await
                .map(drop)
            }
        }
    }
}
