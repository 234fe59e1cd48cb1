//! The connections that carry long messages between agents, as frames with a two-byte length. They use TCP, or the
//! in-process streams of a `MemoryNetwork` in tests.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::MemoryNetwork;

/// The timeout for establishing a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for writing one frame.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// A connection that carries length-prefixed frames.
pub(super) struct Link(Box<dyn ByteStream>);

impl Link {
    pub(super) async fn connect(memory: Option<MemoryNetwork>, from: SocketAddr, to: SocketAddr) -> io::Result<Self> {
        match memory {
            Some(network) => Ok(Self(Box::new(network.connect(from, to)?))),
            None => Self::from_tcp(timeout(CONNECT_TIMEOUT, TcpStream::connect(to)).await??),
        }
    }

    fn from_tcp(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self(Box::new(stream)))
    }

    /// Writes one frame. After an error, the other side has not received the whole frame.
    pub(super) async fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let bytes = [&(frame.len() as u16).to_be_bytes(), frame].concat();
        timeout(WRITE_TIMEOUT, self.0.write_all(&bytes)).await?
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
    Tcp(TcpListener),
    Memory(mpsc::Receiver<DuplexStream>),
}

impl LinkListener {
    pub(super) fn bind(memory: Option<&MemoryNetwork>, address: SocketAddr) -> io::Result<Self> {
        if let Some(network) = memory {
            return Ok(Self::Memory(network.listen(address)));
        }

        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        // This lets a restarted agent bind while old connections linger. On Windows, the option would let other
        // programs take the port.
        socket.set_reuse_address(cfg!(unix))?;
        if address.ip() == Ipv6Addr::UNSPECIFIED {
            socket.set_only_v6(false)?;
        }

        socket.bind(&address.into())?;
        socket.listen(1024)?;
        TcpListener::from_std(socket.into()).map(Self::Tcp)
    }

    pub(super) async fn accept(&mut self) -> io::Result<Link> {
        match self {
            Self::Tcp(listener) => Link::from_tcp(listener.accept().await?.0),
            Self::Memory(streams) => Ok(Link(Box::new(streams.recv().await.ok_or(io::ErrorKind::NotConnected)?))),
        }
    }
}
