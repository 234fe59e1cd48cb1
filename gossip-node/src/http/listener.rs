//! Wraps the listeners of the HTTP API, so that they limit the number of connections and close idle ones.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

/// The maximum number of open connections per listener. Further clients wait to be accepted.
pub(super) const CONNECTIONS_MAX: usize = 256;

/// The time without any read or write after which a connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A listener with a bounded number of connections.
pub(super) struct BoundedListener<L> {
    listener: L,
    /// One permit for each connection that may still be accepted.
    permits: Arc<Semaphore>,
}

impl<L> BoundedListener<L> {
    pub(super) fn new(listener: L) -> Self {
        Self {
            listener,
            permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        }
    }
}

impl<L: Listener> Listener for BoundedListener<L> {
    type Io = Connection<L::Io>;
    type Addr = L::Addr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        let permit = Arc::clone(&self.permits)
            .acquire_owned()
            .await
            .expect("the semaphore is never closed");
        let (io, peer) = self.listener.accept().await;
        (
            Connection {
                io,
                idle_timer: Box::pin(sleep(IDLE_TIMEOUT)),
                _permit: permit,
            },
            peer,
        )
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

/// What the server knows about a client on TCP.
#[derive(Debug, Clone, Copy)]
pub(super) struct PeerInfo {
    /// True if the client runs on this machine.
    pub(super) is_local: bool,
}

impl Connected<IncomingStream<'_, BoundedListener<TcpListener>>> for PeerInfo {
    fn connect_info(stream: IncomingStream<'_, BoundedListener<TcpListener>>) -> Self {
        let peer = stream.remote_addr().ip();
        // A local client that connects to one of the machine's network addresses has that address as its source.
        let is_own_address = stream.io().io.local_addr().is_ok_and(|local| local.ip() == peer);
        Self {
            is_local: is_own_address || peer.to_canonical().is_loopback(),
        }
    }
}

/// A connection that fails with a timeout once it has been idle for `IDLE_TIMEOUT`.
pub(super) struct Connection<T> {
    io: T,
    idle_timer: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

impl<T: Unpin> Connection<T> {
    /// Restarts the idle timer if a read or write is ready. Turns a pending one into a timeout error once the timer
    /// expires.
    fn apply_idle_timeout<R>(&mut self, context: &mut Context<'_>, result: Poll<io::Result<R>>) -> Poll<io::Result<R>> {
        if result.is_ready() {
            self.idle_timer.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
            return result;
        }
        self.idle_timer
            .as_mut()
            .poll(context)
            .map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Connection<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.io).poll_read(context, buffer);
        self.apply_idle_timeout(context, result)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Connection<T> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write(context, bytes);
        self.apply_idle_timeout(context, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write_vectored(context, parts);
        self.apply_idle_timeout(context, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
