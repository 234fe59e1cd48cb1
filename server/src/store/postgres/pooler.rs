//! The check that a connection is one session of the database.
//!
//! The server's lock and settings belong to a session. A pooler in transaction mode would hand them to other clients.

use server_base::postgres::{HANDSHAKE, Target};
use tokio::time::timeout;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

use super::{Failure, Result};

/// Number of comparisons. Other clients of a pooler can make a single one miss.
const ROUNDS: usize = 3;

/// Fails if `client` shares or changes its session. It changes nothing in the database.
pub(super) async fn check(client: &Client, target: &Target) -> Result<()> {
    let other = target.connect().await?;
    match timeout(HANDSHAKE, keeps_session(client, &other)).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Err(error)) => Err(error.into()),
        Ok(Ok(false)) => Err(Failure(
            "it is behind a pooler in transaction mode: connect directly, or set pool_mode = session in PgBouncer"
                .into(),
        )),
        Err(_) => Err(Failure(format!("it did not answer a statement within {} s", HANDSHAKE.as_secs()))),
    }
}

/// A pooler gives `other` the session that `client` has just used, or else gives `client` a new one next time.
async fn keeps_session(client: &Client, other: &Client) -> std::result::Result<bool, Error> {
    let own = process(client).await?;
    for _ in 0..ROUNDS {
        other.batch_execute("BEGIN READ ONLY").await?;
        let is_kept = process(other).await? != own && process(client).await? == own;
        other.batch_execute("ROLLBACK").await?;
        if !is_kept {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the number of the database's process that serves a client now.
async fn process(client: &Client) -> std::result::Result<Option<String>, Error> {
    let messages = client.simple_query("SELECT pg_backend_pid()").await?;
    Ok(messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    }))
}
