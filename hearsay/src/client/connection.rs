//! Opens the connections of the API client: to the local agent over a Unix socket, and to a control server over TCP or
//! TLS. One idle connection to a server is kept for the next request.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, timeout_at};
use tokio_rustls::client::TlsStream;

use super::Url;
use crate::error::Error;
use crate::tls::{self, CertificateChain, Trust};

/// The timeout for name resolution, the TCP connection and the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest time for which an idle connection is reused. A firewall may silently drop an older one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between TCP keepalive probes on a silent connection. Three unanswered probes close the connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The handle through which requests are sent on a connection.
pub(super) type RequestSender = http1::SendRequest<Full<Bytes>>;

/// A control server, with the credentials and the connection that are used to talk to it.
#[derive(Debug)]
pub(crate) struct RemoteServer {
    pub(super) url: Url,
    /// The certificates that are trusted for HTTPS.
    trust: Trust,
    pub(super) token: String,
    /// The idle connection, and the time at which its last response ended.
    idle: Mutex<Option<(RequestSender, Instant)>>,
}

impl RemoteServer {
    pub(super) fn new(url: Url, trust: Trust, token: String) -> Self {
        Self { url, trust, token, idle: Mutex::default() }
    }

    /// Opens a new connection.
    pub(super) async fn connect(&self) -> Result<RequestSender, Error> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        let stream = connect_tcp(&self.url, deadline).await?;
        if self.url.is_https {
            let stream = start_tls(stream, &self.url, Some(self.trust.clone()), deadline).await?;
            start_http(stream).await
        } else {
            start_http(stream).await
        }
    }

    /// Keeps a connection for the next request. Its last response must have been read to the end.
    pub(super) fn keep_idle(&self, sender: RequestSender) {
        *self.idle.lock().unwrap_or_else(PoisonError::into_inner) = Some((sender, Instant::now()));
    }

    /// Takes the kept connection. Returns `None` if there is none, or if it has been idle for too long.
    pub(super) fn take_idle(&self) -> Option<RequestSender> {
        let (sender, idle_since) = self.idle.lock().unwrap_or_else(PoisonError::into_inner).take()?;
        (idle_since.elapsed() < IDLE_TIMEOUT).then_some(sender)
    }
}

/// Opens a connection to the agent at a socket.
pub(super) async fn connect_to_agent(socket: &Path) -> Result<RequestSender, Error> {
    match UnixStream::connect(socket).await {
        Ok(stream) => start_http(stream).await,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let socket = socket.display();
            Err(Error::Failed(format!(
                "you may not use {socket}: ask its owner to add you to its group"
            )))
        }
        Err(_) => Err(Error::NoAgent(socket.to_owned())),
    }
}

/// Fetches a server's certificate chain without verifying it.
pub(crate) async fn fetch_certificates(url: &Url) -> Result<CertificateChain, Error> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let stream = connect_tcp(url, deadline).await?;
    let stream = start_tls(stream, url, None, deadline).await?;
    let chain = stream.get_ref().1.peer_certificates().and_then(CertificateChain::new);
    chain.ok_or_else(|| Error::Failed(format!("{} has no certificate", url.address())))
}

/// Opens a TCP connection with keepalive probes, before `deadline`.
async fn connect_tcp(url: &Url, deadline: Instant) -> Result<TcpStream, Error> {
    let stream = timeout_at(deadline, TcpStream::connect(url.address()))
        .await
        .unwrap_or_else(|_| Err(connect_timeout_error()));
    let stream = stream.map_err(|error| Error::NoServer(url.address_with_path(), error))?;

    // Errors are ignored here. They mean that the connection is already gone, which its first use will report.
    let _ = stream.set_nodelay(true);
    let probes = TcpKeepalive::new()
        .with_time(KEEPALIVE_INTERVAL)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(3);
    let _ = SockRef::from(&stream).set_tcp_keepalive(&probes);
    Ok(stream)
}

/// Performs the TLS handshake before `deadline`. Without `trust`, any certificate is accepted.
async fn start_tls(
    stream: TcpStream,
    url: &Url,
    trust: Option<Trust>,
    deadline: Instant,
) -> Result<TlsStream<TcpStream>, Error> {
    match timeout_at(deadline, tls::handshake(stream, url.server_name(), trust)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(match tls::explain_tls_error(&error) {
            Some(reason) => Error::Failed(format!("cannot use {url}: {reason}")),
            None => Error::Lost(format!(
                "no answer from the server at {} to HTTPS: {error}",
                url.address_with_path()
            )),
        }),
        Err(_) => Err(Error::NoServer(url.address_with_path(), connect_timeout_error())),
    }
}

fn connect_timeout_error() -> io::Error {
    io::Error::new(
        ErrorKind::TimedOut,
        format!("no connection within {} s", CONNECT_TIMEOUT.as_secs()),
    )
}

/// Starts HTTP on a stream. The task that drives the connection ends when the sender and the last response are dropped.
async fn start_http(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<RequestSender, Error> {
    let (sender, connection) = http1::handshake(TokioIo::new(LenientStream(stream)))
        .await
        .map_err(Error::failed)?;
    // The task's result is not needed, because the request or its body reports any failure.
    tokio::spawn(connection);
    Ok(sender)
}

/// A stream that silently discards writes once the peer has closed the connection.
///
/// A server rejects an oversized request before it has read all of it, and a write error would hide that response.
struct LenientStream<S>(S);

/// Replaces an error that means a closed connection by a success with the value `fallback`.
fn ignore_closed<T>(result: io::Result<T>, fallback: T) -> io::Result<T> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => Ok(fallback),
        result => result,
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LenientStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LenientStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0)
            .poll_write(context, bytes)
            .map(|result| ignore_closed(result, bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0)
            .poll_flush(context)
            .map(|result| ignore_closed(result, ()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
