//! Connects to PostgreSQL from a URL, which may name several servers, and chooses the server that fits best. *The
//! driver* is the crate `tokio-postgres`.

mod cancel;
mod role;
mod security;
mod session;
mod tls;
mod url;
mod verify;

use std::time::Duration;

use anyhow::anyhow;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use rand::TryRng as _;
use rand::rngs::SysRng;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::Client;

pub use role::ServerFit;
pub use session::{PostgresSession, ServerAddress};
use url::{PostgresHost, PostgresUrl};

/// The reason why PostgreSQL cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub struct PostgresError(anyhow::Error);

/// The reason why TLS could not be started with a server, or with one of several.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct TlsFailure(String);

type Result<T> = std::result::Result<T, PostgresError>;

impl From<tokio_postgres::Error> for PostgresError {
    fn from(error: tokio_postgres::Error) -> Self {
        Self(error.into())
    }
}

/// The time limit for TCP, TLS, the login and the first response together, for each address. The URL's
/// `connect_timeout` overrides it.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time after which the next server is tried in parallel with a server that has not responded yet.
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_millis(500);

/// A database, and the servers at which it can be reached.
pub struct PostgresTarget {
    url: PostgresUrl,
    /// The server that the last successful search found. The next search tries it first.
    last_good_host: Mutex<Option<PostgresHost>>,
}

impl PostgresTarget {
    /// Parses the URL of a database, without connecting to it.
    pub fn parse(url: &str) -> Result<Self> {
        Ok(Self {
            url: PostgresUrl::parse(url)?,
            last_good_host: Mutex::default(),
        })
    }

    /// Returns a text that names the servers and the database, without the login. It does not depend on the order of
    /// the servers, or on the letter case of their host names.
    pub fn location(&self) -> String {
        let server = |PostgresHost { name, port, .. }: &PostgresHost| {
            let name = if name.starts_with('/') {
                name.clone()
            } else {
                name.to_lowercase()
            };
            format!("{name}:{port}")
        };

        let mut servers: Vec<_> = self.url.hosts.iter().map(server).collect();
        servers.sort();
        format!("{}/{}", servers.join(","), self.url.database())
    }

    /// Connects to the server that fits best, and returns the driver's client. The connection runs as a task of the
    /// current runtime.
    pub async fn connect(&self) -> Result<Client> {
        self.connect_best().await.map(|(session, _)| session.into_client())
    }

    /// Connects to the server that fits the URL's `target_session_attrs` best. Also returns how well it fits.
    pub async fn connect_best(&self) -> Result<(PostgresSession, ServerFit)> {
        let last_good = self.last_good_host.lock().clone();
        let mut hosts = self.url.hosts.clone();
        if self.url.is_shuffled {
            hosts.sort_by_cached_key(|_| SysRng.try_next_u32().ok());
        }
        // Move the server of the last search to the front. The sort is stable, so the other servers keep their order.
        hosts.sort_by_key(|host| {
            last_good
                .as_ref()
                .is_none_or(|last_good| (&last_good.name, last_good.port) != (&host.name, host.port))
        });

        let attempt = |host: PostgresHost| {
            (
                ServerAddress(host.clone()).to_string(),
                self.connect_host(host, last_good.as_ref()),
            )
        };
        let connected = race_attempts(hosts.into_iter().map(attempt).collect()).await;
        let (session, fit) = connected.map_err(|error| self.explain_default_tls(error))?;

        *self.last_good_host.lock() = Some(session.server().0.clone());
        Ok((session, fit))
    }

    /// Adds the remedy to a failure of TLS that the URL has not asked for.
    fn explain_default_tls(&self, reason: PostgresError) -> PostgresError {
        if !self.url.tls.is_verified_by_default || !reason.0.is::<TlsFailure>() {
            return reason;
        }
        PostgresError(anyhow!(
            "{reason}. A server on another machine must prove its name: add sslrootcert=FILE to the URL, or \
             sslmode=prefer if you trust the network"
        ))
    }

    /// Connects to a server that an earlier search has found. The outer error means that the connection failed. The
    /// inner error says why the URL no longer allows this server in its present role.
    pub async fn open(&self, server: &ServerAddress) -> Result<(PostgresSession, Result<ServerFit>)> {
        let handshake = timeout(self.url.connect_timeout, PostgresSession::open(&self.url, server)).await;
        handshake.map_err(|_| self.timeout_error("its host and port, and that a pooler has free sessions"))?
    }

    /// Resolves the name of one host, and connects to the address that fits best. The address of `last_good` is
    /// tried first.
    async fn connect_host(
        &self,
        host: PostgresHost,
        last_good: Option<&PostgresHost>,
    ) -> Result<(PostgresSession, ServerFit)> {
        let mut addresses = vec![host.address];
        if host.address.is_none() && !host.is_socket() {
            let resolved = timeout(self.url.connect_timeout, lookup_host((&*host.name, host.port))).await;
            let resolved = resolved
                .map_err(|_| self.timeout_error("the name server"))?
                .map_err(|error| PostgresError(error.into()))?;
            addresses = resolved.map(|address| Some(address.ip())).collect();
        }
        addresses.sort_by_key(|&address| last_good.is_none_or(|last_good| last_good.address != address));

        let attempt = |address: Option<std::net::IpAddr>| {
            let server = ServerAddress(PostgresHost { address, ..host.clone() });
            let open = async move { self.open(&server).await.and_then(|(session, fit)| Ok((session, fit?))) };
            (address.map_or_default(|address| address.to_string()), open)
        };
        race_attempts(addresses.into_iter().map(attempt).collect()).await
    }

    /// Returns the error for a timeout. `suspects` tells the user what to check.
    fn timeout_error(&self, suspects: &str) -> PostgresError {
        PostgresError(anyhow!(
            "no answer within {} s: check {suspects}",
            self.url.connect_timeout.as_secs()
        ))
    }
}

/// Runs connection attempts, and returns the first result with `ServerFit::Best`. Each attempt has a name for error
/// messages.
///
/// The next attempt starts when one ends, or after `NEXT_ATTEMPT_DELAY`. A result with `ServerFit::Fallback` is
/// returned only after all other attempts have ended.
async fn race_attempts<T>(
    attempts: Vec<(String, impl Future<Output = Result<(T, ServerFit)>>)>,
) -> Result<(T, ServerFit)> {
    let is_only_attempt = attempts.len() == 1;
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut fallback = None;
    let mut reasons = Vec::new();
    let mut has_tls_failed = false;

    loop {
        if let Some((name, attempt)) = waiting.next() {
            running.push(async move { (name, attempt.await) });
        }

        // `Ok(None)` means that all attempts have ended, and the outer `Err` that it is time to start the next one.
        match timeout(NEXT_ATTEMPT_DELAY, running.next()).await {
            Ok(Some((_, Ok(found @ (_, ServerFit::Best))))) => return Ok(found),
            Ok(Some((_, Ok(found)))) => fallback = fallback.or(Some(found)),
            Ok(Some((name, Err(reason)))) => {
                has_tls_failed |= reason.0.is::<TlsFailure>();
                reasons.push(if is_only_attempt {
                    reason.to_string()
                } else {
                    format!("{name}: {reason}")
                });
            }
            Ok(None) => break,
            Err(_) => {}
        }
    }

    let reasons = reasons.join("; ");
    fallback.ok_or_else(|| {
        PostgresError(if has_tls_failed {
            TlsFailure(reasons).into()
        } else {
            anyhow!(reasons)
        })
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn a_location_ignores_the_login_and_the_spelling() {
        for (rest, location) in [
            ("u:secret@a,b:7/d", "a:5432,b:7/d"),
            ("d@B:7,a:5432?sslmode=require", "a:5432,b:7/d"),
            ("/?host=b,a&port=7,&dbname=d", "a:5432,b:7/d"),
            ("/d?host=a&host=b&port=7", "a:7,b:7/d"),
            ("a:7/d?host=b", "a:7,b:7/d"),
            ("a/d?host=b&port=7", "a:5432,b:7/d"),
            ("[::1]/d?port=7", "::1:7/d"),
            ("/d?hostaddr=127.0.0.1", "127.0.0.1:5432/d"),
            ("%2FRun/d", "/Run:5432/d"),
            ("/d", "/var/run/postgresql:5432/d"),
        ] {
            assert_eq!(
                PostgresTarget::parse(&format!("postgresql://{rest}"))
                    .unwrap()
                    .location(),
                location
            );
        }
    }

    /// Returns the error for a server that gives this answer to the request for TLS, and then closes the connection.
    async fn error_after(answer: &'static [u8]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("postgresql://u@{}/d?sslmode=require", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            socket.read_exact(&mut [0; 8]).await.unwrap();
            socket.write_all(answer).await.unwrap();
        });

        let mut target = PostgresTarget::parse(&url).unwrap();
        target.url.tls.is_verified_by_default = true;
        target.connect().await.unwrap_err().to_string()
    }

    #[tokio::test]
    async fn only_a_failure_of_tls_gets_the_remedy_for_tls() {
        for (answer, has_remedy) in [(&b"N"[..], true), (b"S", true), (b"", false)] {
            let error = error_after(answer).await;
            assert_eq!(error.contains("must prove its name"), has_remedy, "{error}");
        }
    }

    #[tokio::test]
    async fn a_silent_server_does_not_hide_a_later_one() {
        let attempt = async |name: &'static str| match name {
            "silent" => std::future::pending().await,
            "standby" => Ok((name, ServerFit::Fallback)),
            "primary" => Ok((name, ServerFit::Best)),
            _ => Err(PostgresError(anyhow!("refused"))),
        };
        let among = |names: &[&'static str]| {
            race_attempts(names.iter().map(|&name| (name.to_owned(), attempt(name))).collect())
        };

        assert_eq!(
            among(&["silent", "standby", "a", "primary"]).await.unwrap().0,
            "primary"
        );
        assert_eq!(among(&["standby", "a"]).await.unwrap().0, "standby");
        assert_eq!(
            among(&["a", "b"]).await.unwrap_err().to_string(),
            "a: refused; b: refused"
        );
    }
}
