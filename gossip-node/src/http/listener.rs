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
const CONNECTIONS_MAX: usize = 256;

/// The time without any read or write after which a connection is closed.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A listener with a bounded number of connections.
pub(super) struct Bounded<L> {
    listener: L,
    /// One permit for each connection that may still be accepted.
    room: Arc<Semaphore>,
}

impl<L> Bounded<L> {
    pub(super) fn new(listener: L) -> Self {
        Self {
            listener,
            room: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        }
    }
}

impl<L: Listener> Listener for Bounded<L> {
    type Io = Connection<L::Io>;
    type Addr = L::Addr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        let permit = Arc::clone(&self.room)
            .acquire_owned()
            .await
            .expect("the semaphore is never closed");
        let (io, peer) = self.listener.accept().await;
        (Connection { io, idle: Box::pin(sleep(IDLE_MAX)), _room: permit }, peer)
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

/// What the server knows about a client on TCP.
#[derive(Debug, Clone, Copy)]
pub(super) struct Peer {
    /// True if the client runs on this machine.
    pub(super) is_here: bool,
}

impl Connected<IncomingStream<'_, Bounded<TcpListener>>> for Peer {
    fn connect_info(stream: IncomingStream<'_, Bounded<TcpListener>>) -> Self {
        let peer = stream.remote_addr().ip();
        // A local client that connects to one of the machine's network addresses has that address as its source.
        let is_own_address = stream.io().io.local_addr().is_ok_and(|local| local.ip() == peer);
        Self {
            is_here: is_own_address || peer.to_canonical().is_loopback(),
        }
    }
}

/// A connection that fails with a timeout once it has been idle for `IDLE_MAX`.
pub(super) struct Connection<T> {
    io: T,
    idle: Pin<Box<Sleep>>,
    _room: OwnedSemaphorePermit,
}

impl<T: Unpin> Connection<T> {
    /// Restarts the idle timer if a read or write is ready. Turns a pending one into a timeout error once the timer
    /// expires.
    fn check<R>(&mut self, context: &mut Context<'_>, result: Poll<io::Result<R>>) -> Poll<io::Result<R>> {
        if result.is_ready() {
            self.idle.as_mut().reset(Instant::now() + IDLE_MAX);
            return result;
        }
        self.idle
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
        self.check(context, result)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Connection<T> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write(context, bytes);
        self.check(context, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write_vectored(context, parts);
        self.check(context, result)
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
