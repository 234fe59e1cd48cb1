//! Provides an HTTP client with a connection pool, which the command line client, the provider and notifications use.
//! The provider is the service that gives many homes access from outside.
//!
//! `delivery` makes the requests of notifications and heartbeats, and `address` limits where a provider may send them.

pub(crate) mod address;
pub(crate) mod delivery;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, Uri};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hearsay_service::tls::Stream;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::codegen::Service;

use crate::trust::Connector;

/// The default timeout for connecting. It also sets the TCP timeouts after which a server that acknowledges nothing
/// counts as lost.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The time for which an idle connection stays in the pool. It is shorter than the time after which Hearsay's servers
/// close an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum size of a response body that `fetch` reads, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The reason why a request has no response.
pub(crate) struct HttpFailure {
    /// False if the request certainly did not reach the server.
    pub(crate) was_sent: bool,
    pub(crate) reason: String,
}

#[derive(Clone)]
pub(crate) struct HttpClient(Client<Dialer, Body>);

impl HttpClient {
    /// Creates a client. If a TLS connector is given, all connections are encrypted.
    pub(crate) fn new(tls: Option<Connector>) -> Self {
        Self::with_timeout(tls, CONNECT_TIMEOUT)
    }

    /// Works like `new`, with `limit` as the timeout for the DNS lookup and the TCP and TLS handshakes together.
    pub(crate) fn with_timeout(tls: Option<Connector>, limit: Duration) -> Self {
        Self::with_dialer(Dialer { tls, limit, addresses: None })
    }

    fn with_dialer(dialer: Dialer) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        Self(builder.build(dialer))
    }

    /// Sends a request, and returns the response as soon as its headers have arrived, which must be within `limit`.
    pub(crate) async fn send(&self, request: Request<Body>, limit: Duration) -> Result<Response<Body>, HttpFailure> {
        let response = timeout(limit, self.0.request(request))
            .await
            .map_err(|_| timeout_failure(limit))?;
        response.map(|it| it.map(Body::new)).map_err(|error| HttpFailure {
            was_sent: !error.is_connect(),
            reason: root_cause(&error),
        })
    }

    /// Sends a request, and returns the response with its whole body, which must arrive within `limit`.
    pub(crate) async fn fetch(&self, request: Request<Body>, limit: Duration) -> Result<Response<Bytes>, HttpFailure> {
        let fetch = async {
            let (parts, body) = self.send(request, limit).await?.into_parts();
            let body = to_bytes(body, RESPONSE_BYTES_MAX)
                .await
                .map_err(|error| HttpFailure { was_sent: true, reason: root_cause(&error) })?;
            Ok(Response::from_parts(parts, body))
        };
        timeout(limit, fetch).await.map_err(|_| timeout_failure(limit))?
    }
}

/// Returns the failure for a request that has timed out.
fn timeout_failure(limit: Duration) -> HttpFailure {
    HttpFailure {
        was_sent: true,
        reason: format!("no response within {} s", limit.as_secs()),
    }
}

/// Returns the innermost error, which is the one that people can act on.
fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |&error| error.source())
        .last()
        .unwrap_or(error)
        .to_string()
}

/// Opens the connections of the pool.
#[derive(Clone)]
struct Dialer {
    tls: Option<Connector>,
    /// The timeout for connecting.
    limit: Duration,
    /// The addresses to connect to, in place of those to which the URL's host resolves.
    addresses: Option<Vec<SocketAddr>>,
}

impl Service<Uri> for Dialer {
    type Response = HyperSocket;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<HyperSocket>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let Self { tls, limit, addresses } = self.clone();
        let connect = async move {
            let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
            let default_port = if tls.is_some() { 443 } else { 80 };
            let stream = match addresses {
                Some(addresses) => TcpStream::connect(&addresses[..]).await?,
                None => TcpStream::connect((host, url.port_u16().unwrap_or(default_port))).await?,
            };

            stream.set_nodelay(true)?;
            let keepalive = TcpKeepalive::new().with_time(limit).with_interval(limit);
            SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
            #[cfg(target_os = "linux")]
            SockRef::from(&stream).set_tcp_user_timeout(Some(2 * limit))?;

            Ok(HyperSocket(TokioIo::new(match tls {
                Some(tls) => tls.handshake(host, stream).await?,
                None => Box::new(stream),
            })))
        };
        Box::pin(async move { timeout(limit, connect).await? })
    }
}

/// A plain or encrypted connection, adapted to hyper's traits.
struct HyperSocket(TokioIo<Box<dyn Stream>>);

impl Connection for HyperSocket {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for HyperSocket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl Write for HyperSocket {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
