//! The request that cancels a statement.
//!
//! libpq waits for the server to close its connection. The driver closes first, upon which PgBouncer 1.18 drops the
//! request or crashes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::CancelToken;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use super::tls::Connector;
use super::url::Host;
use crate::tls::Stream;

/// A connection whose shutdown waits for the other end.
struct Lingering(Box<dyn Stream>);

struct Tls(Connector);

pub(super) async fn send(token: &CancelToken, host: &Host, connector: &Connector) -> io::Result<()> {
    let socket: Box<dyn Stream> = match host.address {
        Some(address) => Box::new(TcpStream::connect((address, host.port)).await?),
        None => Box::new(UnixStream::connect(format!("{}/.s.PGSQL.{}", host.name, host.port)).await?),
    };
    token.cancel_query_raw(Lingering(socket), Tls(connector.to(&host.name))).await.map_err(io::Error::other)
}

impl TlsConnect<Lingering> for Tls {
    type Stream = Lingering;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Lingering>>;

    fn connect(self, socket: Lingering) -> Self::Future {
        Box::pin(async move { Ok(Lingering(Box::new(self.0.encrypt(socket.0).await?))) })
    }
}

impl TlsStream for Lingering {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for Lingering {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl AsyncWrite for Lingering {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    /// The request has no response, so a read ends with the connection.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_read(context, &mut ReadBuf::new(&mut [0]))
    }
}
