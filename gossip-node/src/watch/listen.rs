//! Accepts the TCP connections at an agent's port, and sorts them by their first byte: those of watchers go to the
//! driver, and others are long messages. With TLS, its listener does the accepting.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet, yield_now};
use tokio::time::{sleep, timeout};

use super::keep_alive;
use super::wire::{Ends, GOODBYE, HELLO_LEN, MAGIC, Ticket};
use crate::handle::WeakHandle;
use crate::socket::{handshake_to_displace, listen_tcp};

/// The maximum number of connections whose purpose is not known yet.
const UNSORTED_MAX: usize = 128;

/// The time that a caller has to state its purpose.
const SORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause after a failure to accept a connection. The process may have run out of file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The frame that refuses a long message because the agent takes none: see `long/protocol.rs`.
const NO_LONG_MESSAGES: [u8; 4] = [0, 2, 0, 9];

/// The TCP side of the port of an agent without TLS.
pub(crate) struct TcpPort {
    listener: TcpListener,
    /// It is dropped after the listener.
    _open: oneshot::Sender<()>,
}

/// Ends when a [`TcpPort`] is free again.
pub(crate) type PortClosed = oneshot::Receiver<()>;

impl TcpPort {
    pub(crate) fn bind(address: SocketAddr) -> io::Result<(Self, PortClosed)> {
        let (open, closed) = oneshot::channel();
        Ok((Self { listener: listen_tcp(address)?, _open: open }, closed))
    }

    /// Accepts connections until it is cancelled. At the limit an old connection gives way, so that stalled callers
    /// cannot keep new ones out.
    pub(crate) async fn serve(self, agent: WeakHandle, long_messages: Option<mpsc::Sender<TcpStream>>) {
        let mut tasks = JoinSet::new();
        let mut unsorted: Vec<(IpAddr, AbortHandle)> = Vec::new();
        loop {
            let Ok((stream, source)) = self.listener.accept().await else {
                sleep(ACCEPT_RETRY_PAUSE).await;
                continue;
            };

            while tasks.try_join_next().is_some() {}
            unsorted.retain(|(_, task)| !task.is_finished());
            if unsorted.len() >= UNSORTED_MAX {
                let sources: Vec<IpAddr> = unsorted.iter().map(|&(source, _)| source).collect();
                unsorted.remove(handshake_to_displace(&sources)).1.abort();
                // This fails only if the agent has ended.
                let _ = agent.with(|driver| driver.watch.connections_displaced += 1).await;
            }

            let sorting = timeout(SORT_TIMEOUT, sort(stream, agent.clone(), long_messages.clone()));
            unsorted.push((source.ip().to_canonical(), tasks.spawn(sorting)));
            // This lets the new task read its hello before further connections can displace it.
            yield_now().await;
        }
    }
}

async fn sort(stream: TcpStream, agent: WeakHandle, long_messages: Option<mpsc::Sender<TcpStream>>) -> io::Result<()> {
    let Some(mut stream) = admit_if_watcher(stream, &agent).await? else {
        return Ok(());
    };

    if let Some(long_messages) = long_messages {
        return long_messages.send(stream).await.map_err(io::Error::other);
    }
    // Closing with unread bytes would reset the connection, and the caller might miss the reason.
    let _hello_len = stream.read(&mut [0; 512]).await?;
    stream.write_all(&NO_LONG_MESSAGES).await
}

/// Gives the driver a connection that begins like a watcher's. Returns any other connection unread.
pub(crate) async fn admit_if_watcher(mut stream: TcpStream, agent: &WeakHandle) -> io::Result<Option<TcpStream>> {
    let mut hello = [0; HELLO_LEN];
    if stream.peek(&mut hello[..1]).await? == 0 || hello[0] != MAGIC {
        return Ok(Some(stream));
    }

    stream.read_exact(&mut hello).await?;
    // From now on, tokio lets the connection write without waiting.
    stream.writable().await?;
    let connection = WatcherConnection(stream);
    // This fails only if the agent has ended.
    let _ = agent
        .with(move |driver| driver.on_watcher_hello(hello, connection))
        .await;
    Ok(None)
}

/// The connection of a watcher. It says goodbye when it is dropped, so only the end of the process closes it silently.
#[derive(Debug)]
pub(super) struct WatcherConnection(TcpStream);

impl WatcherConnection {
    pub(super) fn welcome(&self, ticket: Ticket) {
        keep_alive(&self.0);
        if let (Ok(watcher), Ok(watched)) = (self.0.peer_addr(), self.0.local_addr()) {
            self.write(&ticket.welcome(Ends { watcher, watched }));
        }
    }

    /// Returns false once the watcher has hung up. It makes no system call while the connection is idle.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.0.try_read(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock)
    }

    /// Writes at once. The kernel's buffer is nearly empty, so this fails only if the connection has ended.
    fn write(&self, bytes: &[u8]) {
        let _ = self.0.try_write(bytes);
    }
}

impl Drop for WatcherConnection {
    fn drop(&mut self) {
        self.write(&[GOODBYE]);
    }
}
