//! Checks that a connection to PostgreSQL keeps a single database session, and is not behind a connection pooler in
//! transaction mode.
//!
//! The server's lock and settings belong to a session, and such a pooler would hand them to other clients.

use anyhow::anyhow;
use hearsay_service::postgres::{HANDSHAKE_TIMEOUT, PostgresTarget};
use tokio::time::timeout;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

use super::{Result, StoreError};

/// The number of rounds of the check. A single round can fail to detect a pooler that has other clients.
const CHECK_ROUNDS: usize = 3;

/// Fails if `client` shares or changes its session. The check changes nothing in the database.
pub(super) async fn check_single_session(client: &Client, target: &PostgresTarget) -> Result<()> {
    let other = target.connect().await?;
    match timeout(HANDSHAKE_TIMEOUT, keeps_session(client, &other)).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Err(error)) => Err(error.into()),
        Ok(Ok(false)) => Err(StoreError::Other(anyhow!(
            "it is behind a pooler in transaction mode: connect directly, or set pool_mode = session in PgBouncer"
        ))),
        Err(_) => Err(StoreError::Other(anyhow!(
            "it did not answer a statement within {} s",
            HANDSHAKE_TIMEOUT.as_secs()
        ))),
    }
}

/// Returns whether `client` stays on one backend process while `other` has a transaction open.
///
/// A pooler would either give `other` the session that `client` has just used, or give `client` a different one for its
/// next statement.
async fn keeps_session(client: &Client, other: &Client) -> std::result::Result<bool, Error> {
    let first_pid = backend_pid(client).await?;
    for _ in 0..CHECK_ROUNDS {
        other.batch_execute("BEGIN READ ONLY").await?;
        let is_kept = backend_pid(other).await? != first_pid && backend_pid(client).await? == first_pid;
        other.batch_execute("ROLLBACK").await?;
        if !is_kept {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the ID of the backend process that currently serves `client`.
async fn backend_pid(client: &Client) -> std::result::Result<Option<String>, Error> {
    let messages = client.simple_query("SELECT pg_backend_pid()").await?;
    Ok(messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    }))
}
