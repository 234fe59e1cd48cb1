//! Serves the RPC protocol of [Serf](https://github.com/hashicorp/serf/blob/master/docs/agent/rpc.html.markdown), so
//! that the program `serf` and Serf's clients in many languages work with an agent.
//!
//! Requests and answers are `MessagePack` over TCP. [`serve`] answers as Serf's agent does, except for the
//! differences that `docs/library/serf.md` lists, and these:
//!
//! - The asking agent evaluates a query's tag filters on its own list of members. A response goes through a third
//!   member by itself when it has to, so the relay factor is ignored.
//! - Regular expressions have no `\Q…\E`, and lack most `\p{…}` classes.
//! - If `force-leave -prune` does not reach a member, the asked agent keeps the member that was to be pruned, so that
//!   the command can be repeated there.
//! - A key has 16, 24 or 32 bytes, and a keyring holds up to 16. Members must agree on each key's id. Hearsay's key
//!   file states the id, whereas with Serf's format it is derived from the secret.
//! - No key changes if a member does not respond, cannot save its keys, allows unencrypted datagrams, lacks the key
//!   that is to be used, or still encrypts with the key that is to be removed.
//! - The statistics list no handlers.
//!
//! Each connection is one task, which writes all answers and events itself. While a client does not read, its task
//! waits. Meanwhile the agent's history moves on, and the client misses events. A slow client therefore delays nobody,
//! and costs no memory.

mod coalesce;
mod commands;
mod connection;
mod keys;
mod log;
mod messages;
mod queries;
mod request;
mod stream;
mod subscriptions;
#[cfg(unix)]
mod users;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::{Agent, Error};
#[doc(hidden)]
pub use coalesce::Coalescer;
use connection::RpcConnection;
pub use log::Log;

/// The maximum number of connections. A further client gets an error.
const CONNECTIONS_MAX: usize = 64;

/// The time that a stopping server has to write its last answers.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause after a failure to accept a connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A running RPC server. It stops when it is dropped, and keeps its agent running until then.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    /// Dropping this sender makes the listener and all connections stop.
    stop: watch::Sender<()>,
    task: JoinSet<()>,
}

/// The permissions of the clients.
#[derive(Clone)]
#[non_exhaustive]
pub struct Access {
    /// A secret that clients must know. Without one, the server admits root, the user of this process, and the users
    /// of `socket`.
    pub token: Option<String>,
    /// The Unix socket of the agent's HTTP API. Whoever may connect to it needs no token, unless there is one.
    pub socket: Option<PathBuf>,
    /// Lets clients change the cluster's keys and list their secrets although there is no token. Default: true.
    pub keys_without_token: bool,
    /// Lets `force-leave` succeed for an unknown name, as under Serf.
    pub ignore_unknown: bool,
    /// The log that `serf monitor` shows. The program that runs the agent appends its lines to it.
    pub log: Option<Log>,
}

impl Default for Access {
    fn default() -> Self {
        Self {
            token: None,
            socket: None,
            keys_without_token: true,
            ignore_unknown: false,
            log: None,
        }
    }
}

impl From<Option<&str>> for Access {
    fn from(token: Option<&str>) -> Self {
        Self { token: token.map(str::to_owned), ..Self::default() }
    }
}

/// Serves Serf's RPC at `address`. Serf's programs look for it at 127.0.0.1:7373. A client has to know the token, if
/// there is one (`serf members -rpc-auth=TOKEN`). `access` is an optional token, or an [`Access`].
///
/// ```no_run
/// use gossip_node::{Agent, serf};
///
/// # async fn example() -> Result<(), gossip_node::Error> {
/// let (agent, mut events) = Agent::builder().start().await?;
/// let server = serf::serve(&agent, ([127, 0, 0, 1], 7373).into(), None).await?;
/// while events.next().await.is_some() {}
/// server.end().await;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`Error::Config`] if the address cannot be used, or if there is no token although other machines reach the address
/// or the system is not Linux.
pub async fn serve(agent: &Agent, address: SocketAddr, access: impl Into<Access>) -> Result<Server, Error> {
    let access = access.into();
    let token = access.token.as_deref();
    let config_error = |reason: String| Error::config("serf_rpc", reason);
    if token == Some("") {
        return Err(Error::config("token", "it is empty: set one that nobody can guess"));
    }
    if token.is_none() && !address.ip().is_loopback() {
        return Err(config_error(format!(
            "other machines reach {address}: set a token, or listen at 127.0.0.1"
        )));
    }
    if token.is_none() && !cfg!(target_os = "linux") {
        return Err(config_error(
            "only Linux tells the user of a connection: set a token".to_owned(),
        ));
    }

    let listen_error = |error| {
        config_error(format!(
            "cannot listen at {address}: {error}. Another agent may run there"
        ))
    };
    let listener = TcpListener::bind(address).await.map_err(listen_error)?;
    let address = listener.local_addr().map_err(listen_error)?;

    let (stop, stopped) = watch::channel(());
    let mut task = JoinSet::new();
    task.spawn(accept_clients(listener, agent.clone(), Arc::new(access), stopped));
    Ok(Server { address, stop, task })
}

impl Server {
    /// Returns the address at which the server listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops the server once the last answers are written, at most a second later. Call this after the agent has
    /// stopped, so that a client that asked the agent to leave still gets its answer.
    pub async fn end(self) {
        let Self { stop, mut task, .. } = self;
        drop(stop);
        let _ = timeout(SHUTDOWN_TIMEOUT, task.join_next()).await;
    }
}

/// Accepts clients until the server stops, and then waits for their connections to close.
async fn accept_clients(listener: TcpListener, agent: Agent, access: Arc<Access>, mut stopped: watch::Receiver<()>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            _ = stopped.changed() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) if connections.len() < CONNECTIONS_MAX => {
                    connections.spawn(RpcConnection::run(stream, agent.clone(), Arc::clone(&access), stopped.clone()));
                }
                Ok((stream, _)) => refuse_client(&stream),
                Err(error) => {
                    warn!(%error, "Serf's clients cannot connect");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Sends an error to a client that exceeds the limit of connections, as the answer to its first request. The error may
/// be lost, because the server does not wait for that request.
fn refuse_client(stream: &TcpStream) {
    let text = format!("{CONNECTIONS_MAX} clients are connected: end one of them");
    let seq = 0;
    let _ = stream.try_write(&messages::encode_header(seq, &text));
}
