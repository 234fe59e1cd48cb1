//! The connections that carry long messages between agents, as frames with a two-byte length. They use TCP, TLS if
//! the agent gossips over it, or the in-process streams of a `MemoryNetwork` in tests.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::MemoryNetwork;
use crate::socket::OpenedSocket;

/// The timeout for establishing a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for writing one frame.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// A connection that carries length-prefixed frames.
pub(super) struct Link(Box<dyn ByteStream>);

/// The way in which an agent opens connections.
#[derive(Debug, Clone)]
pub(super) enum LinkDialler {
    Tcp,
    Memory(MemoryNetwork),
    #[cfg(feature = "tls")]
    Tls(std::sync::Arc<crate::tls::TlsEndpoint>),
}

impl LinkDialler {
    #[cfg_attr(not(feature = "tls"), allow(unused_variables))]
    pub(super) fn new(opened: &OpenedSocket, memory: Option<MemoryNetwork>) -> Self {
        #[cfg(feature = "tls")]
        if let Some(tls) = opened.socket.tls.clone() {
            return Self::Tls(tls);
        }
        memory.map_or(Self::Tcp, Self::Memory)
    }

    pub(super) async fn connect(&self, from: SocketAddr, to: SocketAddr) -> io::Result<Link> {
        match self {
            Self::Tcp => Link::from_tcp(timeout(CONNECT_TIMEOUT, TcpStream::connect(to)).await??),
            Self::Memory(network) => Ok(Link(Box::new(network.connect(from, to)?))),
            #[cfg(feature = "tls")]
            Self::Tls(tls) => match tls.connect_for_long_message(to).await {
                Ok(stream) => Ok(Link(Box::new(stream))),
                Err(trouble) => Err(io::Error::other(DiagnosedFailure(trouble.to_string()))),
            },
        }
    }
}

/// A failure to connect whose text already has the cause and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[cfg_attr(not(feature = "tls"), allow(dead_code))]
pub(super) struct DiagnosedFailure(pub(super) String);

impl Link {
    fn from_tcp(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self(Box::new(stream)))
    }

    /// Writes one frame. After an error, the other side has not received the whole frame.
    pub(super) async fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let bytes = [&(frame.len() as u16).to_be_bytes(), frame].concat();
        let write = async {
            self.0.write_all(&bytes).await?;
            // TLS keeps what the kernel has not taken yet, and would send it only with the next frame.
            self.0.flush().await
        };
        timeout(WRITE_TIMEOUT, write).await?
    }

    /// Reads one frame of at most `max` bytes, within the timeout `limit`.
    pub(super) async fn read(&mut self, max: usize, limit: Duration) -> io::Result<Vec<u8>> {
        let read = async {
            let len = usize::from(self.0.read_u16().await?);
            if len > max {
                return Err(io::ErrorKind::InvalidData.into());
            }

            let mut frame = vec![0; len];
            self.0.read_exact(&mut frame).await.map(|_| frame)
        };
        timeout(limit, read).await?
    }
}

pub(crate) enum LinkListener {
    Tcp(mpsc::Receiver<TcpStream>),
    Memory(mpsc::Receiver<DuplexStream>),
    /// The connections that the listener for gossip over TLS passes on.
    #[cfg(feature = "tls")]
    Tls(mpsc::Receiver<crate::tls::MemberStream>),
}

impl LinkListener {
    pub(super) fn new(opened: &mut OpenedSocket, memory: Option<&MemoryNetwork>) -> Self {
        #[cfg(feature = "tls")]
        if let Some(streams) = opened.tls_long_messages.take() {
            return Self::Tls(streams);
        }

        match memory {
            Some(network) => Self::Memory(network.listen(opened.addresses.bound)),
            None => Self::Tcp(
                opened
                    .tcp_long_messages
                    .take()
                    .expect("the agent has not started without its port"),
            ),
        }
    }

    pub(super) async fn accept(&mut self) -> io::Result<Link> {
        match self {
            Self::Tcp(streams) => Link::from_tcp(streams.recv().await.ok_or(io::ErrorKind::NotConnected)?),
            Self::Memory(streams) => Ok(Link(Box::new(streams.recv().await.ok_or(io::ErrorKind::NotConnected)?))),
            #[cfg(feature = "tls")]
            Self::Tls(streams) => Ok(Link(Box::new(streams.recv().await.ok_or(io::ErrorKind::NotConnected)?))),
        }
    }
}
