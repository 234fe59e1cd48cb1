//! Opens and closes a connection to one address of a PostgreSQL server, and asks the server whether it is a primary or
//! a standby. *The driver* is the crate `tokio-postgres`.

use std::fmt;
use std::time::{Duration, Instant};

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config, Connection, SimpleQueryMessage, Socket};

use super::role::{Fit, Wanted};
use super::security::Mode;
use super::tls::{Connector, Stream};
use super::url::{Host, Url, find_password};
use super::{Failure, HANDSHAKE, Result, cancel};

/// The time that a connection gets to end by itself. Without this limit, the driver would wait for a silent server for
/// ever.
const LINGER: Duration = Duration::from_millis(20);

/// The time after which a cancellation is repeated. It has to be repeated because a cancellation that arrives before
/// its statement has no effect.
const CANCEL_INTERVAL: Duration = Duration::from_millis(500);

/// One address of a host that the URL names.
#[derive(Clone, PartialEq, Eq)]
pub struct Server(pub(super) Host);

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Host { name, port, .. } = &self.0;
        if name.contains(':') {
            write!(f, "[{name}]:{port}")
        } else {
            write!(f, "{name}:{port}")
        }
    }
}

/// A connection to one server. Dropping it closes the socket, but only [`Self::close`] stops a statement that is
/// running at the server.
pub struct Session {
    client: Client,
    server: Server,
    /// The URL's `target_session_attrs`.
    wanted: Wanted,
    connector: Connector,
    /// The time that it took to connect.
    handshake: Duration,
    /// Dropping this sender stops the task that drives the connection. Sending on it lets that task outlive the
    /// session.
    detach: oneshot::Sender<()>,
    /// A channel that closes when the connection's task ends, because that task holds the only receiver.
    running: watch::Sender<()>,
}

impl Session {
    /// Connects to a server, and asks for its role. The inner result says how well the server fits the URL, or why the
    /// URL excludes it.
    pub(super) async fn open(url: &Url, server: &Server) -> Result<(Self, Result<Fit>)> {
        let start = Instant::now();
        let mut security = url.security.clone();
        if server.0.is_socket() {
            security.mode = Mode::Disable;
        }
        let connector = security.connector()?;
        let (client, connection) = negotiate(configure(url, &server.0)?, security.mode, &connector).await?;

        let (detach, detached) = oneshot::channel();
        let (running, receiver) = watch::channel(());
        tokio::spawn(async move {
            let mut connection = std::pin::pin!(connection);
            tokio::select! {
                _ = &mut connection => {}
                Err(_) = detached => drop(timeout(LINGER, connection).await),
            }
            drop(receiver);
        });

        // This first statement is part of the handshake, because a connection pooler accepts a login at once, and only
        // then lets the statement wait for a free session.
        let fit = judge(&client, url.wanted).await?;
        let session = Self {
            client,
            server: server.clone(),
            wanted: url.wanted,
            connector,
            handshake: start.elapsed(),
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
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Returns the time that it took to connect.
    pub fn handshake(&self) -> Duration {
        self.handshake
    }

    /// Asks the server for its present role, and returns how well that fits the URL. Fails if the URL no longer allows
    /// the server.
    pub async fn fit(&self) -> Result<Fit> {
        judge(&self.client, self.wanted).await?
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

        let mut wait = LINGER;
        while timeout(wait, self.running.closed()).await.is_err() {
            let _ = timeout(HANDSHAKE, cancel::send(&token, &self.server.0, &self.connector)).await;
            wait = CANCEL_INTERVAL;
        }
    }
}

/// Asks a server whether it is a standby or read-only, and ranks it. The outer error means that the query failed, and
/// the inner error that `wanted` excludes the server.
async fn judge(client: &Client, wanted: Wanted) -> Result<Result<Fit>> {
    let sql = "SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only')::bool";
    let messages = client.simple_query(sql).await?;
    let is_true = |column: usize| {
        messages.iter().any(
            |message| matches!(message, SimpleQueryMessage::Row(row) if matches!(row.try_get(column), Ok(Some("t")))),
        )
    };
    let is_standby = is_true(0);
    let is_read_only = is_true(1);

    let refuse = |state| Failure(format!("it is {state}, which target_session_attrs excludes"));
    Ok(wanted.judge(is_standby, is_read_only).map_err(refuse))
}

/// Returns the driver's settings for one host. If the URL has no password, it is looked up in the URL's `passfile`.
fn configure(url: &Url, host: &Host) -> Result<Config> {
    let mut config = url.config.clone();
    config.host(&host.name).port(host.port);
    if let Some(address) = host.address {
        config.hostaddr(address);
    }

    if let Some(file) = url.passfile.as_ref().filter(|_| config.get_password().is_none()) {
        let text = std::fs::read_to_string(file).map_err(|error| Failure(format!("passfile {file}: {error}")))?;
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
async fn negotiate(
    mut config: Config,
    mode: Mode,
    connector: &Connector,
) -> Result<(Client, Connection<Socket, Stream>)> {
    let first_mode = match mode {
        Mode::Disable | Mode::Allow => SslMode::Disable,
        Mode::Prefer => SslMode::Prefer,
        Mode::Require | Mode::VerifyCa | Mode::VerifyFull => SslMode::Require,
    };
    let error = match config.ssl_mode(first_mode).connect(connector.clone()).await {
        Ok(connected) => return Ok(connected),
        Err(error) => error,
    };

    let (second_mode, with_or_without) = match mode {
        Mode::Allow if error.as_db_error().is_some() => (SslMode::Require, "with"),
        Mode::Prefer if connector.was_used() => (SslMode::Disable, "without"),
        _ => return Err(error.into()),
    };
    let both_failed = |second_error| {
        Failure(format!(
            "{}; and {with_or_without} TLS: {}",
            Failure::from(error),
            Failure::from(second_error)
        ))
    };
    config
        .ssl_mode(second_mode)
        .connect(connector.clone())
        .await
        .map_err(both_failed)
}
