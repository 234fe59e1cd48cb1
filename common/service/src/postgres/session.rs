//! Opens and closes a connection to one address of a PostgreSQL server, and asks the server whether it is a primary or
//! a standby.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config, Connection, SimpleQueryMessage, Socket};

use super::role::{ServerFit, TargetSessionAttrs};
use super::security::TlsMode;
use super::tls::{EncryptedStream, PostgresTlsConnector};
use super::url::{PostgresHost, PostgresUrl, find_password};
use super::{HANDSHAKE_TIMEOUT, PostgresError, Result, TlsFailure, cancel};

/// The time that a connection gets to end by itself. Without this limit, the driver would wait for a silent server for
/// ever.
const CLOSE_GRACE: Duration = Duration::from_millis(20);

/// The time after which a cancellation is repeated. It has to be repeated because a cancellation that arrives before
/// its statement has no effect.
const CANCEL_INTERVAL: Duration = Duration::from_millis(500);

/// One address of a host that the URL names.
#[derive(Clone, PartialEq, Eq)]
pub struct ServerAddress(pub(super) PostgresHost);

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PostgresHost { name, port, .. } = &self.0;
        if name.contains(':') {
            write!(f, "[{name}]:{port}")
        } else {
            write!(f, "{name}:{port}")
        }
    }
}

/// A connection to one server. Dropping it closes the socket, but only [`Self::close`] stops a statement that is
/// running at the server.
pub struct PostgresSession {
    client: Client,
    server: ServerAddress,
    /// The URL's `target_session_attrs`.
    target_attrs: TargetSessionAttrs,
    connector: PostgresTlsConnector,
    /// The time that it took to connect.
    handshake_time: Duration,
    /// Dropping this sender stops the task that drives the connection. Sending on it lets that task outlive the
    /// session.
    detach: oneshot::Sender<()>,
    /// A channel that closes when the connection's task ends, because that task holds the only receiver.
    running: watch::Sender<()>,
}

impl PostgresSession {
    /// Connects to a server, and asks for its role. The inner result says how well the server fits the URL, or why the
    /// URL excludes it.
    pub(super) async fn open(url: &PostgresUrl, server: &ServerAddress) -> Result<(Self, Result<ServerFit>)> {
        let start = Instant::now();
        let mut security = url.tls.clone();
        if server.0.is_socket() {
            security.mode = TlsMode::Disable;
        }
        let connector = security.connector()?;
        let (client, connection) = negotiate_tls(driver_config(url, &server.0)?, security.mode, &connector).await?;

        let (detach, detached) = oneshot::channel();
        let (running, receiver) = watch::channel(());
        tokio::spawn(async move {
            let mut connection = std::pin::pin!(connection);
            tokio::select! {
                _ = &mut connection => {}
                Err(_) = detached => drop(timeout(CLOSE_GRACE, connection).await),
            }
            drop(receiver);
        });

        // This first statement is part of the handshake, because a connection pooler accepts a login at once, and only
        // then lets the statement wait for a free session.
        let fit = query_role_fit(&client, url.target_attrs).await?;
        let session = Self {
            client,
            server: server.clone(),
            target_attrs: url.target_attrs,
            connector,
            handshake_time: start.elapsed(),
            detach,
            running,
        };
        Ok((session, fit))
    }

    /// Returns the driver's client, and lets the connection run on without the session.
    pub(super) fn into_client(self) -> Client {
        let _ = self.detach.send(());
        self.client
    }

    /// Returns the driver's client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the server at the other end of the connection.
    pub fn server(&self) -> &ServerAddress {
        &self.server
    }

    /// Returns the time that it took to connect.
    pub fn handshake_time(&self) -> Duration {
        self.handshake_time
    }

    /// Asks the server for its present role, and returns how well that fits the URL. Fails if the URL no longer allows
    /// the server.
    pub async fn query_fit(&self) -> Result<ServerFit> {
        query_role_fit(&self.client, self.target_attrs).await?
    }

    /// Waits until the connection is lost.
    pub async fn closed(&self) {
        self.running.closed().await;
    }

    /// Closes the connection. It cancels a running statement, and waits until the server has stopped it. An open
    /// transaction is rolled back.
    pub async fn close(self) {
        let token = self.client.cancel_token();
        // Without a client, the driver disconnects after the last response.
        drop(self.client);

        let mut wait = CLOSE_GRACE;
        while timeout(wait, self.running.closed()).await.is_err() {
            let _ = timeout(
                HANDSHAKE_TIMEOUT,
                cancel::send_request(&token, &self.server.0, &self.connector),
            )
            .await;
            wait = CANCEL_INTERVAL;
        }
    }
}

/// Asks a server whether it is a standby or read-only, and ranks it. The outer error means that the query failed, and
/// the inner error that `wanted` excludes the server.
async fn query_role_fit(client: &Client, wanted: TargetSessionAttrs) -> Result<Result<ServerFit>> {
    let sql = "SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only')::bool";
    let messages = client.simple_query(sql).await?;
    let is_true = |column: usize| {
        messages.iter().any(
            |message| matches!(message, SimpleQueryMessage::Row(row) if matches!(row.try_get(column), Ok(Some("t")))),
        )
    };
    let is_standby = is_true(0);
    let is_read_only = is_true(1);

    let refuse = |state| PostgresError(anyhow!("it is {state}, which target_session_attrs excludes"));
    Ok(wanted.rank(is_standby, is_read_only).map_err(refuse))
}

/// Returns the driver's settings for one host. If the URL has no password, it is looked up in the URL's `passfile`.
fn driver_config(url: &PostgresUrl, host: &PostgresHost) -> Result<Config> {
    let mut config = url.config.clone();
    config.host(&host.name).port(host.port);
    if let Some(address) = host.address {
        config.hostaddr(address);
    }

    if let Some(file) = url.passfile.as_ref().filter(|_| config.get_password().is_none()) {
        let text = std::fs::read_to_string(file).map_err(|error| PostgresError(anyhow!("passfile {file}: {error}")))?;
        let port = host.port.to_string();
        let user = url.config.get_user().unwrap_or_default();
        let mut names = std::iter::once(&*host.name).chain(host.is_socket().then_some("localhost"));
        if let Some(password) = names.find_map(|name| find_password(&text, [name, &port, url.database(), user])) {
            config.password(password);
        }
    }

    Ok(config)
}

/// Connects with or without TLS, as `sslmode` asks. With `allow` and `prefer`, a failed attempt may be repeated the
/// other way, as in libpq.
async fn negotiate_tls(
    mut config: Config,
    mode: TlsMode,
    connector: &PostgresTlsConnector,
) -> Result<(Client, Connection<Socket, EncryptedStream>)> {
    let first_mode = match mode {
        TlsMode::Disable | TlsMode::Allow => SslMode::Disable,
        TlsMode::Prefer => SslMode::Prefer,
        TlsMode::Require | TlsMode::VerifyCa | TlsMode::VerifyFull => SslMode::Require,
    };
    let error = match config.ssl_mode(first_mode).connect(connector.clone()).await {
        Ok(connected) => return Ok(connected),
        Err(error) => error,
    };

    let (second_mode, with_or_without) = match mode {
        TlsMode::Allow if error.as_db_error().is_some() => (SslMode::Require, "with"),
        // `was_used` is true if the server agreed to TLS. Otherwise the first attempt was already without it.
        TlsMode::Prefer if connector.was_used() => (SslMode::Disable, "without"),
        _ if first_mode == SslMode::Require && connector.is_tls_failure(&error) => {
            let reason = PostgresError::from(error).to_string();
            return Err(PostgresError(TlsFailure(reason).into()));
        }
        _ => return Err(error.into()),
    };
    let both_failed = |second_error| {
        PostgresError(anyhow!(
            "{}; and {with_or_without} TLS: {}",
            PostgresError::from(error),
            PostgresError::from(second_error)
        ))
    };
    config
        .ssl_mode(second_mode)
        .connect(connector.clone())
        .await
        .map_err(both_failed)
}
