//! The agent's API for programs in any language: HTTP on a Unix socket, and on TCP if wanted.
//!
//! ```no_run
//! use gossip_node::http::{self, Listen};
//! use gossip_node::Agent;
//!
//! # async fn example() -> Result<(), gossip_node::Error> {
//! let (agent, mut events) = Agent::builder().start().await?;
//! // The last argument has the routes of this program, if it adds any.
//! let server = http::serve(&agent, Listen::new("/run/hearsay/agent.sock"), axum::Router::new()).await?;
//! while let Some(event) = events.next().await {
//!     println!("{event}");
//! }
//! server.end().await;
//! # Ok(())
//! # }
//! ```
//!
//! Any program that can open the Unix socket has full access. On TCP, the API needs a token and serves only the local
//! machine; other machines get just the metrics and the health checks. `GET /api/openapi.json` describes all routes.
//! Errors are returned as a [`Problem`].

mod json;
mod listener;
#[cfg(feature = "long-messages")]
mod long; // The routes for long messages, which travel to one member over TCP.
mod metrics;
#[cfg(all(test, feature = "long-messages"))]
mod openapi;
mod owners;
mod page;
mod problem;
mod queries;
mod ready;
mod requests;
mod routes;
#[cfg(test)]
mod schema;
mod state; // The routes for the keys and values that each member publishes.
mod stream; // The agent's history, as a list or as server-sent events.
mod token;
#[cfg(unix)]
mod unix_socket;
mod versions; // Asks the members which release they run.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::{Router, middleware};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::{Agent, Error};
pub use hearsay_web::Problem;
use listener::{BoundedListener, PeerInfo};
use token::Token;

/// The maximum number of server-sent event streams that are open at a time.
const STREAMS_MAX: usize = 64;

/// The time that responses in progress get to complete when the server shuts down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The socket and the address at which the API is served.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Listen {
    /// The path of the Unix socket. Its folder must exist. On Windows, only the TCP address is used.
    pub socket: PathBuf,
    /// TCP address, if wanted.
    pub http: Option<SocketAddr>,
    /// The bearer token that clients on TCP must send. If it is `None`, a random one is generated at the start.
    pub token: Option<String>,
}

impl Listen {
    /// Returns settings that serve the API on a Unix socket only.
    #[must_use]
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self { socket: socket.into(), http: None, token: None }
    }
}

/// A running API server. Dropping it stops the API, but not the agent.
#[derive(Debug)]
pub struct Server {
    page_url: Option<String>,
    /// Dropping this sender starts the graceful shutdown.
    shutdown: watch::Sender<()>,
    servers: JoinSet<()>,
}

impl Server {
    /// Returns the URL of the agent's web page, including the token, or `None` if the API is not served on TCP.
    #[must_use]
    pub fn page(&self) -> Option<&str> {
        self.page_url.as_deref()
    }

    /// Closes all streams, waits up to 2 s for the responses that are being written, and removes the socket file.
    pub async fn end(self) {
        let Self { shutdown, mut servers, .. } = self;
        drop(shutdown);
        let _ = timeout(SHUTDOWN_TIMEOUT, async { while servers.join_next().await.is_some() {} }).await;
    }
}

/// The state that all request handlers share.
#[derive(Debug, Clone)]
struct AppState {
    agent: Agent,
    /// The URL of the agent's web page, including the token.
    page_url: Option<Arc<str>>,
    /// One permit for each stream that may still be opened.
    stream_permits: Arc<Semaphore>,
    open_requests: requests::OpenRequests,
    /// A channel that closes when the server shuts down.
    shutdown: watch::Receiver<()>,
}

impl AppState {
    /// Waits until the server ends.
    fn shutdown_signal(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut shutdown = self.shutdown.clone();
        async move { while shutdown.changed().await.is_ok() {} }
    }
}

/// Serves the API of an agent, together with the program's own `routes`. The same token protects both.
///
/// # Errors
/// If another agent already serves the socket, or if the socket path, the TCP address or the token cannot be used.
pub async fn serve(agent: &Agent, listen: Listen, routes: Router) -> Result<Server, Error> {
    #[cfg(unix)]
    let socket = unix_socket::UnixSocket::bind(listen.socket).await?;
    if listen.http.is_none() && !cfg!(unix) {
        return Err(Error::config(
            "http",
            "the API has no Unix socket on this system: name a TCP address",
        ));
    }
    let tcp = match listen.http {
        Some(address) => Some(bind_tcp(address).await?),
        None => None,
    };

    let token = Token::new(listen.token)?;
    let page_url = tcp.as_ref().map(|(_, address)| token.page_url(*address));

    let (shutdown_sender, shutdown_receiver) = watch::channel(());
    let app = AppState {
        agent: agent.clone(),
        page_url: page_url.as_deref().map(Arc::from),
        open_requests: requests::OpenRequests::default(),
        stream_permits: Arc::new(Semaphore::new(STREAMS_MAX)),
        shutdown: shutdown_receiver,
    };
    let router = routes::router(app.clone(), routes);

    let mut servers = JoinSet::new();
    #[cfg(unix)]
    {
        let unix_server =
            axum::serve(BoundedListener::new(socket), router.clone()).with_graceful_shutdown(app.shutdown_signal());
        servers.spawn(async { drop(unix_server.await) });
    }

    if let Some((listener, _)) = tcp {
        let guarded = router.layer(middleware::from_fn_with_state(token, token::check_access));
        let service = guarded.into_make_service_with_connect_info::<PeerInfo>();
        let tcp_server =
            axum::serve(BoundedListener::new(listener), service).with_graceful_shutdown(app.shutdown_signal());
        servers.spawn(async { drop(tcp_server.await) });
    }

    Ok(Server { page_url, shutdown: shutdown_sender, servers })
}

/// Binds a TCP listener, and returns it with its actual address.
async fn bind_tcp(address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let listener = match TcpListener::bind(address).await {
        // `[::]` includes IPv4, which is all that a kernel without IPv6 has.
        #[cfg(unix)]
        Err(error)
            if address.ip().is_unspecified()
                && error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error()) =>
        {
            TcpListener::bind((std::net::Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        result => result,
    };
    let bound = listener.and_then(|listener| listener.local_addr().map(|address| (listener, address)));
    bound.map_err(|error| Error::config("http", format!("cannot listen at {address}: {error}")))
}
