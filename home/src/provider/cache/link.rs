//! Opens connections to Valkey or to a Sentinel.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use hearsay_service::tls;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, FromRedisValue, Pipeline, RedisConnectionInfo, RedisError};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings with which connections are opened.
#[derive(Clone)]
pub(super) struct ValkeyDialler {
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// The user and the password. The user may be empty.
    pub(super) login: Option<(String, String)>,
    pub(super) database: u32,
}

/// A connection that its clones share. The socket closes when the last clone is dropped, even if the server is silent.
#[derive(Clone)]
pub(super) struct ValkeyLink {
    connection: MultiplexedConnection,
    /// The task that does the connection's IO. Dropping the set aborts it.
    _driver: Arc<JoinSet<()>>,
}

impl ValkeyDialler {
    pub(super) async fn dial(&self, server: &str) -> Result<ValkeyLink> {
        let mut info = RedisConnectionInfo::default().set_db(self.database.into());
        if let Some((user, password)) = &self.login {
            if !user.is_empty() {
                info = info.set_username(user);
            }
            info = info.set_password(password);
        }

        let stream = tls::connect(server, self.tls.as_ref()).await?;
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let (connection, driver) = MultiplexedConnection::new_with_config(&info, stream, config)
            .await
            .map_err(redis_failure)?;
        Ok(ValkeyLink {
            connection,
            _driver: Arc::new(JoinSet::from_iter([driver])),
        })
    }
}

impl ValkeyLink {
    pub(super) async fn query<T: FromRedisValue>(&mut self, commands: &Pipeline) -> Result<T> {
        commands.query_async(&mut self.connection).await.map_err(redis_failure)
    }
}

/// Hides the source of an error, which its own message already includes.
fn redis_failure(error: RedisError) -> anyhow::Error {
    anyhow::Error::msg(error)
}

/// Runs `work`, and fails if it takes longer than `RESPONSE_TIMEOUT`.
pub(super) async fn with_timeout<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(RESPONSE_TIMEOUT, work)
        .await
        .unwrap_or_else(|_| Err(anyhow!("no response within {} s", RESPONSE_TIMEOUT.as_secs())))
}
