//! Defines the trait with which an application replaces an agent's UDP socket by its own way of carrying datagrams.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use crate::MemoryNetwork;

/// Carries an agent's datagrams in place of its UDP socket: see [`Builder::transport`](crate::Builder::transport).
///
/// Datagrams may be lost, duplicated and reordered, but not truncated or merged. They have up to
/// [`datagram_max`](gossip_core::Config::datagram_max) bytes, and 32 more behind address translation. Each must arrive
/// with the [`address`](Self::address) of its sender.
///
/// The agent calls these methods from its task, so none may block. An agent with a transport uses tokio's clock. Long
/// messages still use TCP, unless the transport has a [`memory_network`](Self::memory_network). The agent keeps no idle
/// connections, so the others need seconds to notice if its process is killed.
///
/// ```
/// use std::io;
/// use std::net::SocketAddr;
/// use std::task::{Context, Poll};
///
/// use tokio::io::ReadBuf;
/// use tokio::net::UdpSocket;
///
/// /// A socket that the program has set up itself.
/// struct Prepared(UdpSocket, SocketAddr);
///
/// impl gossip_node::Transport for Prepared {
///     fn address(&self) -> SocketAddr {
///         self.1
///     }
///
///     fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
///         self.0.try_send_to(datagram, to).map(drop)
///     }
///
///     fn poll_receive(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
///         let mut buffer = ReadBuf::new(buffer);
///         self.0.poll_recv_from(cx, &mut buffer).map_ok(|from| (buffer.filled().len(), from))
///     }
/// }
/// ```
pub trait Transport: Send + 'static {
    /// Returns the address at which the other members reach this one.
    fn address(&self) -> SocketAddr;

    /// Sends a datagram, or drops it.
    ///
    /// # Errors
    /// After an error, the datagram counts as lost. The agent logs all errors but [`io::ErrorKind::WouldBlock`].
    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()>;

    /// Writes the next datagram into `buffer`, and returns its length and its sender. If this returns an error, the
    /// agent logs it and tries again after 100 ms.
    fn poll_receive(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>>;

    /// Returns the network that carries long messages in place of TCP. A transport that wraps a
    /// [`MemoryTransport`](crate::MemoryTransport) should pass this call on.
    fn memory_network(&self) -> Option<MemoryNetwork> {
        None
    }
}
