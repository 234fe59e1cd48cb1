//! Adapts rustls as the TLS transport of the PostgreSQL driver, `tokio-postgres`. The crate `tokio-postgres-rustls`
//! does the same, but would add a second version of `const-oid` to the dependencies.

use std::error::Error as _;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, ClientConfig};
use tokio_rustls::{TlsConnector, client};
use x509_cert::Certificate;
use x509_cert::der::Decode as _;
use x509_cert::der::oid::db::rfc5912 as oid;

/// Starts TLS on the driver's sockets.
#[derive(Clone)]
pub(super) struct PostgresTlsConnector {
    connector: TlsConnector,
    /// The server's name for the handshake. It is empty until `for_host` sets it.
    host: String,
    was_used: Arc<AtomicBool>,
}

/// An encrypted connection.
pub(super) struct EncryptedStream(client::TlsStream<Socket>);

/// A failed handshake. Its type tells it from the driver's other errors of IO.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct HandshakeError(#[from] io::Error);

impl PostgresTlsConnector {
    pub(super) fn new(config: ClientConfig) -> Self {
        Self {
            connector: Arc::new(config).into(),
            host: String::new(),
            was_used: Arc::default(),
        }
    }

    /// Returns a copy of this connector for the server with the name `host`.
    pub(super) fn for_host(&self, host: &str) -> Self {
        Self { host: host.to_owned(), ..self.clone() }
    }

    /// Performs the TLS handshake on a socket.
    pub(super) async fn encrypt<S: AsyncRead + AsyncWrite + Unpin>(
        self,
        socket: S,
    ) -> io::Result<client::TlsStream<S>> {
        let name = ServerName::try_from(self.host).map_err(io::Error::other)?;
        self.connector.connect(name, socket).await.map_err(|error| {
            // The verifier's reasons are complete messages, so they are taken out of rustls's generic error.
            match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(rustls::Error::General(reason)) => io::Error::other(reason.clone()),
                _ => error,
            }
        })
    }

    /// Returns true if a server has agreed to TLS with this connector or a copy of it.
    pub(super) fn was_used(&self) -> bool {
        self.was_used.load(Ordering::Relaxed)
    }

    /// Returns true if a connection that requires TLS has failed for lack of it. The driver keeps the kinds of its
    /// errors private, so this looks at their causes.
    pub(super) fn is_tls_failure(&self, error: &tokio_postgres::Error) -> bool {
        error.source().is_some_and(|cause| {
            // Before the handshake, the only failure other than one of IO is that the server declines TLS.
            let is_declined = !self.was_used() && !cause.is::<io::Error>();
            is_declined || cause.is::<HandshakeError>()
        })
    }
}

impl MakeTlsConnect<Socket> for PostgresTlsConnector {
    type Stream = EncryptedStream;
    type TlsConnect = Self;
    type Error = !;

    fn make_tls_connect(&mut self, host: &str) -> std::result::Result<Self, !> {
        Ok(self.for_host(host))
    }
}

impl TlsConnect<Socket> for PostgresTlsConnector {
    type Stream = EncryptedStream;
    type Error = HandshakeError;
    type Future = BoxFuture<'static, Result<EncryptedStream, HandshakeError>>;

    fn connect(self, socket: Socket) -> Self::Future {
        self.was_used.store(true, Ordering::Relaxed);
        Box::pin(async move { Ok(EncryptedStream(self.encrypt(socket).await?)) })
    }
}

impl TlsStream for EncryptedStream {
    /// Returns the channel binding `tls-server-end-point` of RFC 5929, with which SCRAM ties the login to this
    /// connection. It is a hash of the server's certificate.
    fn channel_binding(&self) -> ChannelBinding {
        let hash = || {
            let der = self.0.get_ref().1.peer_certificates()?.first()?;
            Some(match Certificate::from_der(der).ok()?.signature_algorithm().oid {
                oid::SHA_1_WITH_RSA_ENCRYPTION | oid::SHA_256_WITH_RSA_ENCRYPTION | oid::ECDSA_WITH_SHA_256 => {
                    Sha256::digest(der).to_vec()
                }
                oid::SHA_384_WITH_RSA_ENCRYPTION | oid::ECDSA_WITH_SHA_384 => Sha384::digest(der).to_vec(),
                oid::SHA_512_WITH_RSA_ENCRYPTION | oid::ECDSA_WITH_SHA_512 => Sha512::digest(der).to_vec(),
                _ => return None,
            })
        };

        hash().map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for EncryptedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for EncryptedStream {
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
