//! The PostgreSQL implementation of the store's database connection, a blocking wrapper around `tokio-postgres`.
//!
//! The writing connection holds an advisory lock that excludes other servers. `pooler` checks that this connection
//! keeps a single session, as the lock requires.

mod pooler;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Context, anyhow};
use futures_util::future::join3;
use hearsay_service::postgres::{self, PostgresTarget};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error};

use super::database::{Connection, Result, SqlRow, SqlValue, StoreError};

/// The timeout for acquiring a database lock, and for the response to a check of the connection.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The ID of the advisory lock that a server holds on its database. The number is arbitrary.
const ADVISORY_LOCK_ID: i64 = 7480;

/// The maximum number of statements that are sent together. They are pipelined because a round trip takes longer than a
/// statement.
const PIPELINE_STATEMENTS_MAX: usize = 100;

/// A connection to PostgreSQL.
pub(super) struct PostgresConnection {
    /// The client and the runtime that drives it, or `None` once the connection is lost.
    client: RefCell<Option<(Runtime, Client)>>,
    /// The statements of the current transaction that have not been sent yet.
    queued: RefCell<Vec<(String, Vec<SqlValue>)>>,
    /// True for a read-only connection. It changes no setting of its session, and runs each statement in a read-only
    /// transaction instead.
    is_reader: bool,
    in_transaction: Cell<bool>,
}

impl PostgresConnection {
    /// Connects as the only server that uses this database.
    pub(super) fn open(url: &str) -> Result<Self> {
        let is_reader = false;
        let postgres = Self::connect(url, is_reader)?;
        postgres.execute_script(&format!("SET lock_timeout = {}", WAIT_TIMEOUT.as_millis()))?;
        let query_text = |sql: &str| -> Result<String> {
            let rows = postgres.query(sql, &[])?;
            rows.first().map_or_else(|| Ok(String::new()), |row| row.get(0))
        };

        let encoding = query_text("SHOW server_encoding")?;
        if encoding != "UTF8" {
            return Err(StoreError::Other(anyhow!(
                "it has the encoding {encoding}: make one with `createdb --encoding UTF8 --template template0 NAME`"
            )));
        }

        // With this setting off, a crash of the database could lose decisions that were already sent to hosts.
        query_text(
            "SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'",
        )?;

        // Keep-alives make the database release the lock soon if this machine disappears.
        let keep_alive = "SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 3";
        postgres.execute_script(keep_alive)?;

        if let Err(error) = query_text(&format!("SELECT pg_advisory_lock({ADVISORY_LOCK_ID})::text")) {
            let holder = query_text(&format!(
                "SELECT application_name FROM pg_stat_activity JOIN pg_locks USING (pid) \
                 WHERE granted AND locktype = 'advisory'
                 AND objid = {ADVISORY_LOCK_ID} AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
            ))?;
            return Err(if holder.is_empty() {
                error
            } else {
                StoreError::Other(anyhow!("{holder} uses it: stop that server"))
            });
        }

        Ok(postgres)
    }

    /// Connects for reading only.
    pub(super) fn open_reader(url: &str) -> Result<Self> {
        let is_reader = true;
        Self::connect(url, is_reader)
    }

    fn connect(url: &str, is_reader: bool) -> Result<Self> {
        let target = PostgresTarget::parse(url)?;
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("cannot start a runtime")?;

        let connected = runtime.block_on(async {
            let client = target.connect().await?;
            if !is_reader {
                pooler::check_single_session(&client, &target).await?;
            }
            Ok(client)
        });

        match connected {
            Ok(client) => Ok(Self {
                client: RefCell::new(Some((runtime, client))),
                queued: RefCell::default(),
                is_reader,
                in_transaction: Cell::new(false),
            }),
            Err(failure) => {
                // Dropping the runtime would block on a DNS lookup that gets no answer.
                runtime.shutdown_background();
                Err(failure)
            }
        }
    }

    /// Runs one request. On a reader outside a transaction, it wraps the request in a read-only transaction within the
    /// same round trip.
    fn run_request<T>(&self, request: impl AsyncFnOnce(&Client) -> std::result::Result<T, Error>) -> Result<T> {
        if !self.is_reader || self.in_transaction.get() {
            return self.with_client(request);
        }

        self.with_client(async |client| {
            // Each request is sent when it is first polled, so they stay in order. After a failure, COMMIT rolls back.
            let begin = begin_read_only_sql();
            let (begun, answer, ended) = join3(
                client.batch_execute(&begin),
                request(client),
                client.batch_execute("COMMIT"),
            )
            .await;
            begun.and(answer).and_then(|answer| ended.map(|()| answer))
        })
    }

    /// Runs `work` with the client, and blocks until it is done. Fails if the connection is lost.
    fn with_client<T>(&self, work: impl AsyncFnOnce(&Client) -> std::result::Result<T, Error>) -> Result<T> {
        let client = self.client.borrow();
        let (runtime, client) = client.as_ref().context("the connection to the database is lost")?;
        Ok(runtime.block_on(work(client))?)
    }

    /// Sends all queued statements, and then waits for their results. Returns the first error.
    fn flush(&self) -> Result<()> {
        let statements = self.queued.take();
        self.with_client(async |client| {
            let send = async |(sql, values): &(String, Vec<SqlValue>)| {
                client
                    .execute_typed(sql, &values.iter().map(typed_parameter).collect::<Vec<_>>())
                    .await
            };
            let mut in_flight: Vec<Pin<Box<_>>> =
                statements.iter().map(|statement| Box::pin(send(statement))).collect();
            let mut failure = None;

            // Each statement is sent when it is first polled, so polling them in order preserves their order.
            poll_fn(|context| {
                in_flight.retain_mut(|statement| match statement.as_mut().poll(context) {
                    Poll::Ready(Err(error)) => {
                        failure.get_or_insert(error);
                        false
                    }
                    poll => poll.is_pending(),
                });
                if in_flight.is_empty() {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;

            failure.map_or(Ok(()), Err)
        })
    }
}

/// Returns the SQL that begins a reader's transaction.
fn begin_read_only_sql() -> String {
    format!("BEGIN READ ONLY; SET LOCAL lock_timeout = {}", WAIT_TIMEOUT.as_millis())
}

/// Returns a value with its type.
fn typed_parameter(value: &SqlValue) -> (&(dyn ToSql + Sync), Type) {
    match value {
        SqlValue::Text(text) => (text, Type::TEXT),
        SqlValue::Number(number) => (number, Type::INT8),
    }
}

impl Connection for PostgresConnection {
    fn begin(&self) -> Result<()> {
        self.in_transaction.set(true);
        let begun = if self.is_reader {
            self.execute_script(&begin_read_only_sql())
        } else {
            self.execute_script("BEGIN")
        };
        begun.inspect_err(|_| self.roll_back())
    }

    fn commit(&self) -> Result<()> {
        self.flush()?;
        self.execute_script("COMMIT")
            .inspect(|()| self.in_transaction.set(false))
    }

    fn roll_back(&self) {
        self.queued.take();
        let _ = self.execute_script("ROLLBACK");
        self.in_transaction.set(false);
    }

    fn execute_script(&self, sql: &str) -> Result<()> {
        // Give text columns the collation `C`, so that they sort by bytes, as in SQLite.
        let sql = sql.replace(" TEXT", " TEXT COLLATE \"C\"");
        self.run_request(async |client| client.batch_execute(&sql).await)
    }

    fn query(&self, sql: &str, params: &[SqlValue]) -> Result<Vec<SqlRow>> {
        self.flush()?;
        let sql = sql.replace('?', "$");
        let params: Vec<_> = params.iter().map(typed_parameter).collect();
        let rows = self.run_request(async |client| client.query_typed(&sql, &params).await)?;

        let read = |row: &tokio_postgres::Row| {
            let value = |(i, column): (usize, &tokio_postgres::Column)| {
                Ok(match *column.type_() {
                    Type::INT8 => SqlValue::Number(row.try_get(i)?),
                    _ => SqlValue::Text(row.try_get(i)?),
                })
            };
            row.columns()
                .iter()
                .enumerate()
                .map(value)
                .collect::<Result<_>>()
                .map(SqlRow)
        };
        rows.iter().map(read).collect()
    }

    fn execute(&self, sql: &str, params: &[SqlValue]) -> Result<()> {
        if self.is_reader {
            return self.query(sql, params).map(drop);
        }

        self.queued.borrow_mut().push((sql.replace('?', "$"), params.to_vec()));
        if self.queued.borrow().len() < PIPELINE_STATEMENTS_MAX {
            Ok(())
        } else {
            self.flush()
        }
    }

    fn compact(&self, tables: &[&str]) -> Result<()> {
        self.execute_script(&format!("VACUUM FULL {}", tables.join(", ")))
    }

    fn check_connection(&self) -> Result<()> {
        let ping = self.with_client(async |client| Ok(timeout(WAIT_TIMEOUT, client.simple_query("")).await));
        let checked = match ping {
            Ok(Ok(answer)) => answer.map(drop).map_err(StoreError::from),
            Ok(Err(_)) => Err(StoreError::Other(anyhow!("no answer from the database"))),
            Err(error) => Err(error),
        };

        if checked.is_err() {
            // Drop the connection for good, because another server may have taken the lock in the meantime.
            self.client.take();
        }
        checked
    }
}

impl Drop for PostgresConnection {
    fn drop(&mut self) {
        // Shut down in the background, because a runtime must not be dropped on a thread of another runtime.
        if let Some((runtime, client)) = self.client.take() {
            drop(client);
            runtime.shutdown_background();
        }
    }
}

impl From<Error> for StoreError {
    fn from(error: Error) -> Self {
        postgres::PostgresError::from(error).into()
    }
}

impl From<postgres::PostgresError> for StoreError {
    fn from(failure: postgres::PostgresError) -> Self {
        Self::Other(failure.into())
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    #[ignore = "needs checks/lib/postgres"]
    fn a_reader_cannot_write_and_leaves_its_session_as_it_was() {
        let url = std::env::var("HEARSAY_TEST_DATABASE")
            .unwrap()
            .replacen("/?", "/postgres?", 1);
        let reader = PostgresConnection::open_reader(&url).unwrap();
        let write = "CREATE TABLE refused (a BIGINT)";
        let is_refused =
            |result: Result<()>| result.is_err_and(|error| error.to_string().contains("read-only transaction"));

        assert!(is_refused(reader.execute_script(write)) && is_refused(reader.execute(write, &[])));
        reader.begin().unwrap();
        assert!(is_refused(reader.execute_script(write)));
        reader.roll_back();
        assert!(is_refused(reader.execute_script(write)));

        let rows = reader.query("SHOW default_transaction_read_only", &[]).unwrap();
        assert_eq!(rows[0].get::<String>(0).unwrap(), "off");
    }

    #[test]
    fn a_silent_listener_is_given_up() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();

        // Only the full size waits for the default timeout.
        let (parameters, expected) = hearsay_testing::size(
            ("?connect_timeout=1", "no answer within 1 s"),
            ("", "no answer within 10 s"),
        );
        let error = PostgresConnection::open(&format!("postgres://u@{address}/d{parameters}"))
            .err()
            .unwrap();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}
