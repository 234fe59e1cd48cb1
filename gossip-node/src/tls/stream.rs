//! An established TLS connection between two agents. It carries bytes only for as long as the peer's certificate is
//! trusted, whereas TLS itself checks a certificate only once.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::pki_types::UnixTime;

use super::credentials::Credentials;
use super::trouble::ConnectionFailure;
use super::trust::TlsRole;
use super::wire::{Frame, FrameDecoder};

/// The time for which one verification lasts, unless the certificate expires sooner.
const VERIFICATION_LIFETIME: Duration = Duration::from_secs(600);

/// The number of bytes that are read at a time.
const READ_LEN: usize = 2048;

/// A stream that fails as soon as the peer's certificate has expired, or its authority is no longer trusted.
pub(crate) struct MemberStream {
    stream: Box<TlsStream<TcpStream>>,
    credentials: watch::Receiver<Arc<Credentials>>,
    /// The last second in which the certificate is known to be valid under the credentials that were seen last.
    verified_until: UnixTime,
}

/// A stream that is read and written as frames.
pub(super) struct FramedStream {
    pub(super) stream: MemberStream,
    decoder: FrameDecoder,
    /// Tells when the credentials are no longer those of the handshake.
    pub(super) credentials: watch::Receiver<Arc<Credentials>>,
}

impl MemberStream {
    fn check_trust(&mut self) -> io::Result<()> {
        let now = UnixTime::now();
        if now <= self.verified_until && !self.credentials.has_changed().unwrap_or(false) {
            return Ok(());
        }

        let credentials = Arc::clone(&self.credentials.borrow_and_update());
        let peer_role = match *self.stream {
            TlsStream::Client(_) => TlsRole::Server,
            TlsStream::Server(_) => TlsRole::Client,
        };
        let chain = self.stream.get_ref().1.peer_certificates().unwrap_or_default();
        let verify_at = |time| credentials.verifier.verify_chain(peer_role, chain, time).map(|()| time);

        // rustls does not tell when a chain expires, but a chain that is valid later does not expire before then.
        let later = UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs()) + VERIFICATION_LIFETIME);
        let verified = verify_at(later).or_else(|_| verify_at(now));

        // After a failure, every further call must verify again.
        self.verified_until = UnixTime::since_unix_epoch(Duration::ZERO);
        self.verified_until = verified.map_err(|error| io::Error::new(ErrorKind::PermissionDenied, error))?;
        Ok(())
    }
}

impl AsyncRead for MemberStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_trust()?;
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for MemberStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_trust()?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl FramedStream {
    /// Wraps a stream whose handshake has just succeeded, with the value that `credentials` has seen last.
    pub(super) fn new(stream: impl Into<TlsStream<TcpStream>>, credentials: watch::Receiver<Arc<Credentials>>) -> Self {
        Self {
            stream: MemberStream {
                stream: Box::new(stream.into()),
                credentials: credentials.clone(),
                verified_until: UnixTime::now(),
            },
            decoder: FrameDecoder::default(),
            credentials,
        }
    }

    /// Returns the next frame, or `None` if the peer has closed its direction in good order. Nothing is lost if the
    /// wait is cancelled.
    pub(super) async fn read(&mut self) -> Result<Option<Frame>, ConnectionFailure> {
        let mut buffer = [0; READ_LEN];
        loop {
            if let Some(frame) = self.decoder.next_frame()? {
                return Ok(Some(frame));
            }

            match self.stream.read(&mut buffer).await? {
                0 => return Ok(None),
                len => self.decoder.push(&buffer[..len]),
            }
        }
    }

    /// Writes frames, and passes them on to the kernel.
    pub(super) async fn write(&mut self, frames: &[Frame]) -> Result<(), ConnectionFailure> {
        let mut bytes = Vec::new();
        for frame in frames {
            frame.write(&mut bytes);
        }

        self.stream.write_all(&bytes).await?;
        Ok(self.stream.flush().await?)
    }

    /// Tells the peer that nothing more will be written. Reading goes on.
    pub(super) async fn finish_writing(&mut self) -> Result<(), ConnectionFailure> {
        Ok(self.stream.shutdown().await?)
    }

    /// Ends the connection at once. After an ordinary close, the kernel would keep trying to deliver what was written,
    /// and might succeed minutes later.
    pub(super) fn reset(self) {
        let _ = SockRef::from(self.stream.stream.get_ref().0).set_linger(Some(Duration::ZERO));
    }
}
