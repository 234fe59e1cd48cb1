//! A connection to one address.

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

/// Time for a connection to end by itself. The driver would wait for a silent server without limit.
const LINGER: Duration = Duration::from_millis(20);

/// Time until a cancellation is repeated. One that arrives before its statement has no effect.
const CANCEL_INTERVAL: Duration = Duration::from_millis(500);

/// One address of a host.
#[derive(Clone, PartialEq, Eq)]
pub struct Server(pub(super) Host);

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Host { name, port, .. } = &self.0;
        if name.contains(':') { write!(f, "[{name}]:{port}") } else { write!(f, "{name}:{port}") }
    }
}

/// A connection. Dropping it closes the socket, but only [`Self::close`] ends a statement at the server.
pub struct Session {
    client: Client,
    server: Server,
    wanted: Wanted,
    connector: Connector,
    handshake: Duration,
    /// Dropping it ends the connection's task. Sending on it lets the task run on.
    detach: oneshot::Sender<()>,
    /// Closes when the connection's task ends, since that holds the only receiver.
    running: watch::Sender<()>,
}

impl Session {
    pub(super) async fn open(url: &Url, server: &Server) -> Result<(Self, Result<Fit>)> {
        let (start, mut security) = (Instant::now(), url.security.clone());
        if server.0.is_socket() {
            security.mode = Mode::Disable;
        }
        let connector = security.connector()?;
        let (client, connection) = negotiate(configure(url, &server.0)?, security.mode, &connector).await?;
        let ((detach, detached), (running, receiver)) = (oneshot::channel(), watch::channel(()));
        tokio::spawn(async move {
            let mut connection = std::pin::pin!(connection);
            tokio::select! {
                _ = &mut connection => {}
                Err(_) = detached => drop(timeout(LINGER, connection).await),
            }
            drop(receiver);
        });
        // A pooler accepts a login at once, and lets this first statement wait for a free session.
        let fit = judge(&client, url.wanted).await?;
        let (server, handshake) = (server.clone(), start.elapsed());
        Ok((Self { client, server, wanted: url.wanted, connector, handshake, detach, running }, fit))
    }

    pub(super) fn into_client(self) -> Client {
        let _ = self.detach.send(());
        self.client
    }

    /// Returns the driver's handle.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the other end.
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Returns the time that it took to connect.
    pub fn handshake(&self) -> Duration {
        self.handshake
    }

    /// Asks the server for its role. Fails if the URL no longer allows it.
    pub async fn fit(&self) -> Result<Fit> {
        judge(&self.client, self.wanted).await?
    }

    /// Waits until the connection is lost.
    pub async fn closed(&self) {
        self.running.closed().await;
    }

    /// Cancels any statement, and waits until the server has ended it. An open transaction is rolled back.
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

async fn judge(client: &Client, wanted: Wanted) -> Result<Result<Fit>> {
    let ask = "SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only')::bool";
    let messages = client.simple_query(ask).await?;
    let [is_standby, is_read_only] = [0, 1].map(|column: usize| {
        messages
            .iter()
            .any(|it| matches!(it, SimpleQueryMessage::Row(row) if matches!(row.try_get(column), Ok(Some("t")))))
    });
    let refuse = |state| Failure(format!("it is {state}, which target_session_attrs excludes"));
    Ok(wanted.judge(is_standby, is_read_only).map_err(refuse))
}

fn configure(url: &Url, host: &Host) -> Result<Config> {
    let mut config = url.config.clone();
    config.host(&host.name).port(host.port);
    if let Some(address) = host.address {
        config.hostaddr(address);
    }
    if let Some(file) = url.passfile.as_ref().filter(|_| config.get_password().is_none()) {
        let text = std::fs::read_to_string(file).map_err(|error| Failure(format!("passfile {file}: {error}")))?;
        let (port, user) = (host.port.to_string(), url.config.get_user().unwrap_or_default());
        let mut names = std::iter::once(&*host.name).chain(host.is_socket().then_some("localhost"));
        if let Some(password) = names.find_map(|name| find_password(&text, [name, &port, url.database(), user])) {
            config.password(password);
        }
    }
    Ok(config)
}

async fn negotiate(
    mut config: Config,
    mode: Mode,
    connector: &Connector,
) -> Result<(Client, Connection<Socket, Stream>)> {
    let first = match mode {
        Mode::Disable | Mode::Allow => SslMode::Disable,
        Mode::Prefer => SslMode::Prefer,
        Mode::Require | Mode::VerifyCa | Mode::VerifyFull => SslMode::Require,
    };
    let error = match config.ssl_mode(first).connect(connector.clone()).await {
        Ok(connected) => return Ok(connected),
        Err(error) => error,
    };
    let (second, how) = match mode {
        Mode::Allow if error.as_db_error().is_some() => (SslMode::Require, "with"),
        Mode::Prefer if connector.was_used() => (SslMode::Disable, "without"),
        _ => return Err(error.into()),
    };
    let both = |other| Failure(format!("{}; and {how} TLS: {}", Failure::from(error), Failure::from(other)));
    config.ssl_mode(second).connect(connector.clone()).await.map_err(both)
}
