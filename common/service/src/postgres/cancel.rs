//! Sends the request that cancels a running PostgreSQL statement, over a connection of its own.
//!
//! libpq waits for the server to close that connection. The driver (`tokio-postgres`) closes it first, which makes
//! PgBouncer 1.18 drop the request or crash. So this module gives the driver a socket that waits like libpq.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::CancelToken;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use super::tls::PostgresTlsConnector;
use super::url::PostgresHost;
use crate::tls::Stream;

/// A connection whose shutdown waits until the other end has closed it.
struct LingeringStream(Box<dyn Stream>);

/// Starts TLS on a `LingeringStream` connection, and makes the encrypted connection linger too.
struct LingeringTlsConnector(PostgresTlsConnector);

/// Asks the server at `host` to cancel the running statement of the connection that `token` belongs to.
pub(super) async fn send_request(
    token: &CancelToken,
    host: &PostgresHost,
    connector: &PostgresTlsConnector,
) -> io::Result<()> {
    let socket: Box<dyn Stream> = match host.address {
        Some(address) => Box::new(TcpStream::connect((address, host.port)).await?),
        None => Box::new(UnixStream::connect(format!("{}/.s.PGSQL.{}", host.name, host.port)).await?),
    };
    token
        .cancel_query_raw(
            LingeringStream(socket),
            LingeringTlsConnector(connector.for_host(&host.name)),
        )
        .await
        .map_err(io::Error::other)
}

impl TlsConnect<LingeringStream> for LingeringTlsConnector {
    type Stream = LingeringStream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<LingeringStream>>;

    fn connect(self, socket: LingeringStream) -> Self::Future {
        Box::pin(async move { Ok(LingeringStream(Box::new(self.0.encrypt(socket.0).await?))) })
    }
}

impl TlsStream for LingeringStream {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for LingeringStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for LingeringStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    /// Waits for the server to close the connection. The request has no response, so a read returns only then.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_read(context, &mut ReadBuf::new(&mut [0]))
    }
}
