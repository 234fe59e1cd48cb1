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

/// Returns true if the server has refused a query because the connection has not logged in.
pub(super) fn is_login_missing(reason: &anyhow::Error) -> bool {
    // A pipeline has an error for each of its commands.
    let errors = reason
        .downcast_ref::<RedisError>()
        .cloned()
        .and_then(RedisError::into_server_errors);
    errors.is_some_and(|errors| errors.iter().any(|(_, error)| error.code() == "NOAUTH"))
}

/// Runs `work`, and fails if it takes longer than `RESPONSE_TIMEOUT`.
pub(super) async fn with_timeout<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(RESPONSE_TIMEOUT, work)
        .await
        .unwrap_or_else(|_| Err(anyhow!("no response within {} s", RESPONSE_TIMEOUT.as_secs())))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Returns the error of a query at a server that gives every command this response.
    async fn error_after(response: &'static str) -> anyhow::Error {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
            let mut lines = BufReader::new(reader).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                // A command begins with the length of its array.
                if line.starts_with('*') {
                    writer.write_all(response.as_bytes()).await.unwrap();
                }
            }
        });

        let dialler = ValkeyDialler { tls: None, login: None, database: 0 };
        let mut link = dialler.dial(&server).await.unwrap();
        link.query::<()>(redis::pipe().cmd("PING").cmd("PING"))
            .await
            .unwrap_err()
    }

    #[tokio::test]
    async fn a_missing_login_is_recognised_by_its_code() {
        assert!(is_login_missing(
            &error_after("-NOAUTH Authentication required.\r\n").await
        ));
        assert!(!is_login_missing(
            &error_after("-ERR no such service: NOAUTH\r\n").await
        ));
    }
}
