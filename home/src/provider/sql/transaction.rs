//! Runs the provider's transactions in PostgreSQL, with timeouts and one retry after a lost connection.
//!
//! Every write sends its `COMMIT` separately, so a failure before that point is known to have changed nothing.

use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::try_join;
use tokio::time::{Instant, timeout_at};

use super::pool::{ConnectionLease, PostgresPool};
use super::postgres::execute;
use super::{COMMIT_GRACE, Lane, LockMode, SqlError, SqlRow, Statement, cells, timeout_reason};

/// The longest time for which the server lets a transaction sit idle between its statements.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest idle time for a transaction that stays open while its holder does other work, such as three requests of
/// 50 s each to a history store.
const HELD_IDLE_TIMEOUT: Duration = Duration::from_secs(180);

/// A transaction on a pooled connection. Dropping it rolls it back.
pub(in crate::provider) struct Transaction {
    pub(super) lease: ConnectionLease,
    /// The timeout for each step.
    step_timeout: Duration,
    /// True once a statement has failed. This is tracked because PostgreSQL would then report a `COMMIT` as a success,
    /// although it rolls back.
    has_failed: bool,
}

impl Transaction {
    pub(super) async fn begin(pool: &PostgresPool, lane: Lane, limit: Duration) -> Result<Self, SqlError> {
        let mut deadline = Instant::now() + limit;
        let transaction = Self {
            lease: pool.lease(lane, &mut deadline).await?,
            step_timeout: limit,
            has_failed: false,
        };
        transaction
            .with_deadline(deadline, transaction.send(&begin_sql(limit, HELD_IDLE_TIMEOUT)))
            .await?;
        Ok(transaction)
    }

    pub(in crate::provider) async fn execute(&mut self, statement: Statement) -> Result<Vec<SqlRow>, SqlError> {
        let rows = self
            .with_deadline(
                Instant::now() + self.step_timeout,
                execute(self.lease.client(), &statement),
            )
            .await;
        self.has_failed |= rows.is_err();
        rows
    }

    pub(in crate::provider) async fn commit(self) -> Result<(), SqlError> {
        if self.has_failed {
            return Err(SqlError::Other(
                "an earlier statement of the transaction has failed".to_owned(),
            ));
        }
        let deadline = Instant::now() + self.step_timeout;
        self.commit_by(deadline).await
    }

    /// Commits, and waits for the response until shortly after `deadline`. A later response is never read, because
    /// PostgreSQL reports a success when a wait for a synchronous standby is cancelled.
    async fn commit_by(self, deadline: Instant) -> Result<(), SqlError> {
        self.lease.check_open()?;
        // The outer error is a timeout or a lost connection, and the inner one is the error of the `COMMIT` itself.
        let outcome = self
            .with_deadline(deadline + COMMIT_GRACE, async { Ok(self.send("COMMIT").await) })
            .await;
        match outcome {
            Ok(Ok(())) => {
                self.lease.release();
                Ok(())
            }
            Ok(Err(failure @ SqlError::ConnectionLost(_))) | Err(failure) => {
                Err(SqlError::OutcomeUnknown(failure.into_reason()))
            }
            Ok(refused) => refused,
        }
    }

    async fn send(&self, sql: &str) -> Result<(), SqlError> {
        self.lease.client().batch_execute(sql).err_into().await
    }

    /// Runs `work`, but fails at the deadline or when the connection is lost.
    async fn with_deadline<T>(
        &self,
        deadline: Instant,
        work: impl Future<Output = Result<T, SqlError>>,
    ) -> Result<T, SqlError> {
        timeout_at(deadline, self.lease.run_while_open(work))
            .await
            .map_err(|_| SqlError::Other(timeout_reason(self.step_timeout)))??
    }

    async fn execute_all(&self, statements: &[Statement]) -> Result<Vec<SqlRow>, SqlError> {
        let mut rows = Vec::new();
        for statement in statements {
            rows.extend(execute(self.lease.client(), statement).await?);
        }
        Ok(rows)
    }

    /// Begins the transaction, runs the statements, and commits.
    async fn run(self, statements: &[Statement], deadline: Instant) -> Result<Vec<SqlRow>, SqlError> {
        // Each request is sent when its future is first polled, so `BEGIN` and the first statement share one round
        // trip.
        let begin = begin_sql(self.step_timeout, IDLE_TIMEOUT);
        let outcome = self
            .with_deadline(deadline, try_join(self.send(&begin), self.execute_all(statements)))
            .await;
        match outcome {
            Ok(((), rows)) => self.commit_by(deadline).await.map(|()| rows),
            // A required row is missing, or a unique constraint is violated. The connection is still sound, so it
            // returns to the pool after the rollback.
            Err(expected @ (SqlError::Conflict | SqlError::Duplicate)) => {
                if self.with_deadline(deadline, self.send("ROLLBACK")).await.is_ok() {
                    self.lease.release();
                }
                Err(expected)
            }
            Err(failure) => Err(failure),
        }
    }
}

/// Runs statements, in one transaction if they write. After a lost connection they are retried once, unless they may
/// have been committed.
pub(super) async fn run(
    pool: &PostgresPool,
    lane: Lane,
    limit: Duration,
    statements: &[Statement],
    writes: bool,
) -> Result<Vec<SqlRow>, SqlError> {
    let mut deadline = Instant::now() + limit;
    match run_once(pool, lane, limit, statements, writes, &mut deadline).await {
        Err(SqlError::ConnectionLost(_)) => run_once(pool, lane, limit, statements, writes, &mut deadline).await,
        result => result,
    }
}

async fn run_once(
    pool: &PostgresPool,
    lane: Lane,
    limit: Duration,
    statements: &[Statement],
    writes: bool,
    deadline: &mut Instant,
) -> Result<Vec<SqlRow>, SqlError> {
    let transaction = Transaction {
        lease: pool.lease(lane, deadline).await?,
        step_timeout: limit,
        has_failed: false,
    };

    // A long read also runs in a transaction, because it needs the server's own timeout too.
    if writes || lane == Lane::Bulk {
        return match transaction.run(statements, *deadline).await {
            // A read changes nothing, so it can be retried even if the outcome of its commit is unknown.
            Err(SqlError::OutcomeUnknown(reason)) if !writes => Err(SqlError::ConnectionLost(reason)),
            result => result,
        };
    }

    let rows = transaction
        .with_deadline(*deadline, transaction.execute_all(statements))
        .await?;
    transaction.lease.release();
    Ok(rows)
}

/// Returns the SQL that begins a transaction with timeouts and keepalives on the server's side. A process that vanishes
/// must leave neither statements nor locks behind, because another site takes over its homes.
fn begin_sql(limit: Duration, idle: Duration) -> String {
    let [limit, idle] = [limit + COMMIT_GRACE, idle].map(|time| i32::try_from(time.as_millis()).unwrap_or(i32::MAX));
    format!(
        "BEGIN; SET LOCAL statement_timeout = {limit}; SET LOCAL idle_in_transaction_session_timeout = {idle};
        SET LOCAL tcp_keepalives_idle = 10; SET LOCAL tcp_keepalives_interval = 2; SET LOCAL tcp_keepalives_count = 3"
    )
}

/// Returns the statement that takes advisory locks until the end of its transaction.
pub(super) fn lock_statement(mode: LockMode, names: &[&str]) -> Statement {
    // The first key, 7490, is an arbitrary constant.
    let sql = match mode {
        LockMode::Shared => {
            "SELECT count(pg_advisory_xact_lock_shared(7490, hashtext(name)))
            FROM json_array_elements_text(?1::json) AS name"
        }
        LockMode::Exclusive => {
            "SELECT count(pg_advisory_xact_lock(7490, hashtext(name))) FROM json_array_elements_text(?1::json) AS name"
        }
    };
    Statement::One(sql, cells![&serde_json::json!(names).to_string()])
}
