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
//! A program that may open the socket may do everything. On TCP the API needs a token, and serves this machine only:
//! others get the metrics. `GET /api/openapi.json` describes all routes. An error is a [`Problem`].

mod json;
mod listener;
#[cfg(feature = "long-messages")]
mod long;
mod metrics;
mod page;
mod problem;
mod queries;
mod ready;
mod routes;
mod state;
mod stream;
mod token;
#[cfg(unix)]
mod unix_socket;
mod versions;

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
pub use json::{Body, Parameters, Segment};
use listener::{Bounded, Peer};
pub use metrics::gauge;
pub use page::{PageFile, page_routes};
pub use problem::Problem;
use token::Token;

/// Most streams at a time.
const STREAMS_MAX: usize = 64;

/// Longest time that the last answers get at the end.
const PATIENCE: Duration = Duration::from_secs(2);

/// Places where the API is served.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Listen {
    /// File of the Unix socket. Its folder must exist. Windows has only the TCP address.
    pub socket: PathBuf,
    /// TCP address, if wanted.
    pub http: Option<SocketAddr>,
    /// Token for TCP. Without one the start draws it.
    pub token: Option<String>,
}

impl Listen {
    /// Returns a Unix socket without TCP.
    #[must_use]
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self { socket: socket.into(), http: None, token: None }
    }
}

/// A running API. It ends when this is dropped. The agent goes on.
#[derive(Debug)]
pub struct Server {
    page: Option<String>,
    ending: watch::Sender<()>,
    servers: JoinSet<()>,
}

impl Server {
    /// Returns the address of the page with its token, if the API is served on TCP.
    #[must_use]
    pub fn page(&self) -> Option<&str> {
        self.page.as_deref()
    }

    /// Ends all streams, waits for the answers that are being written, at most 2 s, and removes the socket.
    pub async fn end(self) {
        let Self { ending, mut servers, .. } = self;
        drop(ending);
        let _ = timeout(PATIENCE, async { while servers.join_next().await.is_some() {} }).await;
    }
}

/// State of the routes.
#[derive(Debug, Clone)]
struct App {
    agent: Agent,
    page: Option<Arc<str>>,
    streams: Arc<Semaphore>,
    /// Closes when the server ends.
    ending: watch::Receiver<()>,
}

impl App {
    /// Waits until the server ends.
    fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut ending = self.ending.clone();
        async move { while ending.changed().await.is_ok() {} }
    }
}

/// Serves the API of an agent, and the routes that a program adds. These obey the same token.
///
/// # Errors
/// If another agent serves this socket already, or if a place cannot be used.
pub async fn serve(agent: &Agent, listen: Listen, routes: Router) -> Result<Server, Error> {
    #[cfg(unix)]
    let socket = unix_socket::UnixSocket::bind(listen.socket).await?;
    if listen.http.is_none() && !cfg!(unix) {
        return Err(Error::config("http", "the API has no Unix socket on this system: name a TCP address"));
    }
    let tcp = match listen.http {
        Some(address) => Some(bind(address).await?),
        None => None,
    };
    let token = Token::new(listen.token)?;
    let page = tcp.as_ref().map(|(_, address)| token.page(*address));
    let (ending, ended) = watch::channel(());
    let app = App {
        agent: agent.clone(),
        page: page.as_deref().map(Arc::from),
        streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        ending: ended,
    };
    let router = routes::router(app.clone(), routes);
    let mut servers = JoinSet::new();
    #[cfg(unix)]
    {
        let local = axum::serve(Bounded::new(socket), router.clone()).with_graceful_shutdown(app.ended());
        servers.spawn(async { drop(local.await) });
    }
    if let Some((listener, _)) = tcp {
        let guarded = router.layer(middleware::from_fn_with_state(token, token::check));
        let service = guarded.into_make_service_with_connect_info::<Peer>();
        let remote = axum::serve(Bounded::new(listener), service).with_graceful_shutdown(app.ended());
        servers.spawn(async { drop(remote.await) });
    }
    Ok(Server { page, ending, servers })
}

async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let listener = TcpListener::bind(address).await;
    let bound = listener.and_then(|listener| listener.local_addr().map(|address| (listener, address)));
    bound.map_err(|error| Error::config("http", format!("cannot listen at {address}: {error}")))
}
