//! Transactions in PostgreSQL. Each write has a `COMMIT` of its own, so any earlier failure has changed nothing.

use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::try_join;
use tokio::time::{Instant, timeout_at};

use super::pool::{Lease, Pool};
use super::postgres::execute;
use super::{COMMIT_GRACE, Failure, Lane, Lock, Row, Statement, cells, late};

/// Most time between the statements of a transaction.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The same while its holder does other work, such as three requests of 50 s to a store.
const HOLD_MAX: Duration = Duration::from_secs(180);

/// Dropping it rolls it back.
pub(in crate::provider) struct Transaction {
    pub(super) lease: Lease,
    /// Time for each step.
    limit: Duration,
    /// PostgreSQL would report a `COMMIT` as a success, although it rolls back.
    has_failed: bool,
}

impl Transaction {
    pub(super) async fn begin(pool: &Pool, lane: Lane, limit: Duration) -> Result<Self, Failure> {
        let mut deadline = Instant::now() + limit;
        let this = Self { lease: pool.lease(lane, &mut deadline).await?, limit, has_failed: false };
        this.until(deadline, this.send(&begin(limit, HOLD_MAX))).await?;
        Ok(this)
    }

    pub(in crate::provider) async fn execute(&mut self, statement: Statement) -> Result<Vec<Row>, Failure> {
        let rows = self.until(Instant::now() + self.limit, execute(self.lease.client(), &statement)).await;
        self.has_failed |= rows.is_err();
        rows
    }

    pub(in crate::provider) async fn commit(self) -> Result<(), Failure> {
        if self.has_failed {
            return Err(Failure::Other("an earlier statement of the transaction has failed".to_owned()));
        }
        let deadline = Instant::now() + self.limit;
        self.commit_by(deadline).await
    }

    /// A response after the deadline is never read: a cancelled wait for a synchronous standby reports a success.
    async fn commit_by(self, deadline: Instant) -> Result<(), Failure> {
        self.lease.check()?;
        match self.until(deadline + COMMIT_GRACE, async { Ok(self.send("COMMIT").await) }).await {
            Ok(Ok(())) => {
                self.lease.release();
                Ok(())
            }
            Ok(Err(failure @ Failure::Lost(_))) | Err(failure) => Err(Failure::Unknown(failure.reason())),
            Ok(refused) => refused,
        }
    }

    async fn send(&self, sql: &str) -> Result<(), Failure> {
        self.lease.client().batch_execute(sql).err_into().await
    }

    async fn until<T>(&self, deadline: Instant, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        timeout_at(deadline, self.lease.guard(work)).await.map_err(|_| Failure::Other(late(self.limit)))??
    }

    async fn execute_all(&self, statements: &[Statement]) -> Result<Vec<Row>, Failure> {
        let mut found = Vec::new();
        for statement in statements {
            found.extend(execute(self.lease.client(), statement).await?);
        }
        Ok(found)
    }

    async fn run(self, statements: &[Statement], deadline: Instant) -> Result<Vec<Row>, Failure> {
        // Each is sent when it is polled first, so both take one round trip.
        let begin = begin(self.limit, IDLE_MAX);
        match self.until(deadline, try_join(self.send(&begin), self.execute_all(statements))).await {
            Ok(((), rows)) => self.commit_by(deadline).await.map(|()| rows),
            Err(expected @ (Failure::Conflict | Failure::Taken)) => {
                if self.until(deadline, self.send("ROLLBACK")).await.is_ok() {
                    self.lease.release();
                }
                Err(expected)
            }
            Err(failure) => Err(failure),
        }
    }
}

/// Runs statements together. After a lost connection they get a second try, unless they may have been committed.
pub(super) async fn run(
    pool: &Pool,
    lane: Lane,
    limit: Duration,
    statements: &[Statement],
    writes: bool,
) -> Result<Vec<Row>, Failure> {
    let mut deadline = Instant::now() + limit;
    match attempt(pool, lane, limit, statements, writes, &mut deadline).await {
        Err(Failure::Lost(_)) => attempt(pool, lane, limit, statements, writes, &mut deadline).await,
        result => result,
    }
}

async fn attempt(
    pool: &Pool,
    lane: Lane,
    limit: Duration,
    statements: &[Statement],
    writes: bool,
    deadline: &mut Instant,
) -> Result<Vec<Row>, Failure> {
    let transaction = Transaction { lease: pool.lease(lane, deadline).await?, limit, has_failed: false };
    // A long read needs the server's own time limit too.
    if writes || lane == Lane::Bulk {
        return match transaction.run(statements, *deadline).await {
            Err(Failure::Unknown(reason)) if !writes => Err(Failure::Lost(reason)),
            result => result,
        };
    }
    let rows = transaction.until(*deadline, transaction.execute_all(statements)).await?;
    transaction.lease.release();
    Ok(rows)
}

/// A process that vanishes must keep neither statements nor locks, since another site takes its homes over.
fn begin(limit: Duration, idle: Duration) -> String {
    let [limit, idle] = [limit + COMMIT_GRACE, idle].map(|time| i32::try_from(time.as_millis()).unwrap_or(i32::MAX));
    format!(
        "BEGIN; SET LOCAL statement_timeout = {limit}; SET LOCAL idle_in_transaction_session_timeout = {idle};
        SET LOCAL tcp_keepalives_idle = 10; SET LOCAL tcp_keepalives_interval = 2; SET LOCAL tcp_keepalives_count = 3"
    )
}

/// Returns the statement that takes advisory locks until the end of its transaction.
pub(super) fn locks(kind: Lock, names: &[&str]) -> Statement {
    let take = match kind {
        Lock::Shared => {
            "SELECT count(pg_advisory_xact_lock_shared(7490, hashtext(name)))
            FROM json_array_elements_text(?1::json) AS name"
        }
        Lock::Exclusive => {
            "SELECT count(pg_advisory_xact_lock(7490, hashtext(name))) FROM json_array_elements_text(?1::json) AS name"
        }
    };
    Statement::One(take, cells![&serde_json::json!(names).to_string()])
}
