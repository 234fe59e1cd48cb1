//! SQLite or PostgreSQL behind one asynchronous interface. Statements have the parameters `?1`, `?2` and so on.

mod postgres;
mod sqlite;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use gossip_node::http::Problem;
use tokio::time::timeout;

use crate::limits::Limits;

/// Time for a statement, including the wait for a connection.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A parameter, or a column of a result. A null has a type too.
#[derive(Debug, Clone)]
pub(super) enum Cell {
    Int(Option<i64>),
    Float(Option<f64>),
    Text(Option<String>),
}

/// Returns the parameters of a statement.
macro_rules! cells {
    ($($value:expr),*) => { vec![$($crate::provider::sql::Cell::from($value)),*] };
}
pub(super) use cells;

impl Cell {
    fn int(&self) -> Option<i64> {
        if let Self::Int(number) = self { *number } else { None }
    }

    fn float(&self) -> Option<f64> {
        if let Self::Float(number) = self { *number } else { None }
    }

    fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { text.as_deref() } else { None }
    }
}

impl From<i64> for Cell {
    fn from(number: i64) -> Self {
        Self::Int(Some(number))
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self::Text(Some(text.to_owned()))
    }
}

impl From<&String> for Cell {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

/// A row of a result. A column that is null or has another type reads as `None`.
pub(super) struct Row(Vec<Cell>);

impl Row {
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
    One(&'static str, Vec<Cell>),
    /// The transaction fails with [`Failure::Conflict`] unless this returns a row.
    Required(&'static str, Vec<Cell>),
    /// An insert in which `{rows}` stands for any number of rows.
    Many(&'static str, Vec<Vec<Cell>>),
    /// Rows for a table, with all its columns. Faster than an insert, but fails with [`Failure::Taken`] if one exists.
    Append(&'static str, Vec<Vec<Cell>>),
    /// Statements without parameters. `{serial}` is the type of a generated key, and `{clustered}` follows a table
    /// that needs no other index than its key.
    Schema(&'static str),
}

/// Reason why a transaction failed.
pub(super) enum Failure {
    Conflict,
    /// A unique value exists already.
    Taken,
    Other(String),
}

/// When SQLite's file is rewritten after a deletion. All writes wait meanwhile.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rewrite {
    IfSmall,
    Always,
}

/// Whether other processes may hold a lock on the same name.
#[derive(Clone, Copy)]
pub(super) enum Lock {
    Shared,
    Exclusive,
}

enum Engine {
    Sqlite(sqlite::Pool),
    Postgres(Box<postgres::Pool>),
}

/// A database. Clones share its connections.
#[derive(Clone)]
pub(super) struct Sql {
    engine: Arc<Engine>,
    /// Its name in errors, such as "the database".
    name: Arc<str>,
    timeout: Duration,
    is_history: bool,
    limits: Limits,
}

impl Sql {
    pub(super) fn sqlite(file: &Path, name: &str, limits: Limits) -> Self {
        let engine = Arc::new(Engine::Sqlite(sqlite::Pool::new(file)));
        Self { engine, name: format!("{name} (SQLite)").into(), timeout: TIMEOUT, is_history: false, limits }
    }

    pub(super) fn postgres(url: &str, name: &str, limits: Limits) -> Result<Self, String> {
        let engine = Arc::new(Engine::Postgres(Box::new(postgres::Pool::new(url)?)));
        Ok(Self { engine, name: format!("{name} (PostgreSQL)").into(), timeout: TIMEOUT, is_history: false, limits })
    }

    pub(super) fn is_sqlite(&self) -> bool {
        matches!(*self.engine, Engine::Sqlite(_))
    }

    /// Names the servers and the database of PostgreSQL.
    pub(super) fn location(&self) -> Option<String> {
        if let Engine::Postgres(pool) = &*self.engine { Some(pool.target.location()) } else { None }
    }

    /// Returns the same database for history, which never takes the connections of keys and commands.
    pub(super) fn for_history(&self) -> Self {
        Self { is_history: true, ..self.clone() }
    }

    /// Returns the same database for long statements.
    pub(super) fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    pub(super) async fn read(&self, sql: &'static str, parameters: Vec<Cell>) -> Result<Vec<Row>, Problem> {
        self.run(vec![Statement::One(sql, parameters)], false).await.map_err(|failure| self.problem(failure))
    }

    /// Commits statements together. Returns the rows of all of them.
    pub(super) async fn write(&self, statements: Vec<Statement>) -> Result<Vec<Row>, Problem> {
        self.try_write(statements).await.map_err(|failure| self.problem(failure))
    }

    /// Like [`Self::write`], for callers that expect conflicts.
    pub(super) async fn try_write(&self, statements: Vec<Statement>) -> Result<Vec<Row>, Failure> {
        self.run(statements, true).await
    }

    async fn run(&self, mut statements: Vec<Statement>, writes: bool) -> Result<Vec<Row>, Failure> {
        statements.retain(|it| !matches!(it, Statement::Many(_, rows) | Statement::Append(_, rows) if rows.is_empty()));
        let run = async {
            match &*self.engine {
                _ if statements.is_empty() => Ok(Vec::new()),
                Engine::Sqlite(pool) => pool.run(statements, writes).await,
                Engine::Postgres(pool) => pool.run(statements).await,
            }
        };
        self.in_time(run).await
    }

    async fn in_time<T>(&self, run: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let late = |_| Failure::Other(format!("no response within {} s", self.timeout.as_secs()));
        timeout(self.timeout, run).await.map_err(late)?
    }

    /// Runs `work` under locks on some names. SQLite has none, since only one process uses it.
    pub(super) async fn locking<T>(
        &self,
        kind: Lock,
        names: &[&str],
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let Engine::Postgres(pool) = &*self.engine else { return work.await };
        let holder = self.in_time(pool.hold(kind, names)).await.map_err(|failure| self.problem(failure))?;
        let result = work.await;
        // After a failure the connection is closed, which releases the locks too.
        let _ = self.in_time(pool.release(holder)).await;
        result
    }

    /// Waits until no process is [`Self::locking`] a name.
    pub(super) async fn await_sharers(&self, name: &str) -> Result<(), Problem> {
        if self.is_sqlite() { Ok(()) } else { self.write(postgres::await_sharers(name)).await.map(drop) }
    }

    /// Removes the remains of deleted rows from SQLite's files. Returns false if fragments may be left.
    pub(super) async fn scrub(&self, rewrite: Rewrite) -> Result<bool, Problem> {
        let Engine::Sqlite(pool) = &*self.engine else { return Ok(true) };
        pool.scrub(rewrite).await.map_err(|failure| self.problem(failure))
    }

    /// Counts and explains a failure.
    pub(super) fn problem(&self, failure: Failure) -> Problem {
        let reason = match failure {
            Failure::Other(reason) => reason,
            Failure::Conflict | Failure::Taken => "another process changed it at the same time".to_owned(),
        };
        super::unavailable(&self.limits, "database", &self.name, reason)
    }

    /// Creates version 1 of the tables of a part, unless they exist. `schema` must tolerate a second run.
    pub(super) async fn prepare(&self, part: &str, schema: &'static str) -> Result<(), Problem> {
        let find = Statement::One("SELECT version FROM home_versions WHERE part = ?1", cells![part]);
        match self.run(vec![find], false).await.ok().and_then(|rows| rows.first()?.maybe_int(0)) {
            Some(1) => Ok(()),
            Some(version) => Err(self.problem(Failure::Other(format!(
                "its tables have version {version}, and this release reads version 1: use a newer hearsay-home"
            )))),
            None => {
                let versions =
                    "CREATE TABLE IF NOT EXISTS home_versions (part TEXT PRIMARY KEY, version BIGINT NOT NULL)";
                let note =
                    Statement::One("INSERT INTO home_versions VALUES (?1, 1) ON CONFLICT DO NOTHING", cells![part]);
                self.write(vec![Statement::Schema(versions), Statement::Schema(schema), note]).await.map(drop)
            }
        }
    }
}
