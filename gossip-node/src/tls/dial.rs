//! Opens connections to other agents, and sends datagrams on them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep_until, timeout};

use super::endpoint::TlsEndpoint;
use super::liveness::{ConnectionLiveness, STALL_TIMEOUT};
use super::outbox::Outbox;
use super::stream::FramedStream;
use super::trouble::ConnectionFailure;
use super::wire::{Frame, Purpose};
use super::{CLOSE_TIMEOUT, HANDSHAKE_TIMEOUT};

/// The pause after a failure that has cost the peer nothing. It is short, because a restarted peer expects responses.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a handshake that has failed for any other reason.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// An established connection to a peer.
struct OutgoingConnection {
    stream: FramedStream,
    /// The advertised address of the peer. It differs from the dialled address behind a load balancer.
    peer: SocketAddr,
}

/// Sends the datagrams of an outbox to `to`, on as many connections in turn as that takes. It ends, and closes the
/// outbox, when there is neither a connection nor a datagram.
pub(super) async fn deliver_datagrams(endpoint: Arc<TlsEndpoint>, to: SocketAddr, outbox: Arc<Outbox>) {
    while !outbox.close_if_empty() {
        // The future is boxed, so that an established connection does not keep the memory of its handshake.
        let (failure, pause) = match Box::pin(connect(&endpoint, to, Purpose::Datagrams)).await {
            Ok(mut connection) => {
                endpoint.report_outgoing(to, None).await;
                let Err(failure) = connection.carry(to, &outbox, &endpoint).await else {
                    connection.close().await;
                    continue;
                };

                endpoint.counters.connections_broken.add(1);
                connection.stream.reset();
                (failure, RETRY_PAUSE)
            }
            Err(failure) => {
                outbox.discard();
                let is_cheap = matches!(failure, ConnectionFailure::NotListening | ConnectionFailure::TimedOut);
                (failure, if is_cheap { RETRY_PAUSE } else { REFUSED_PAUSE })
            }
        };

        endpoint.report_outgoing(to, Some(failure)).await;
        let _ = timeout(pause, outbox.draining()).await;
    }
}

#[cfg(feature = "long-messages")]
impl TlsEndpoint {
    /// Opens a connection for one long message. It is not part of the pool, so a long message delays no datagram.
    pub(crate) async fn connect_for_long_message(
        &self,
        to: SocketAddr,
    ) -> Result<super::MemberStream, crate::warnings::Diagnosis> {
        match Box::pin(connect(self, to, Purpose::LongMessage)).await {
            Ok(connection) => Ok(connection.stream.stream),
            Err(failure) => Err(crate::warnings::Diagnosis::Tls(super::TlsTrouble::Outgoing {
                to,
                failure,
            })),
        }
    }
}

/// Establishes a connection within the time limit, and counts the outcome.
async fn connect(
    endpoint: &TlsEndpoint,
    to: SocketAddr,
    purpose: Purpose,
) -> Result<OutgoingConnection, ConnectionFailure> {
    let result = timeout(HANDSHAKE_TIMEOUT, shake_hands(endpoint, to, purpose)).await;
    let result = result.unwrap_or(Err(ConnectionFailure::TimedOut));

    match result {
        Ok(_) => endpoint.counters.connections_opened.add(1),
        Err(_) => endpoint.counters.connections_failed.add(1),
    }
    result
}

async fn shake_hands(
    endpoint: &TlsEndpoint,
    to: SocketAddr,
    purpose: Purpose,
) -> Result<OutgoingConnection, ConnectionFailure> {
    let tcp = connect_tcp(endpoint, to).await?;

    let mut credentials = endpoint.credentials.subscribe();
    let connector = credentials.borrow_and_update().connector.clone();
    let mut stream = FramedStream::new(connector.connect(to.ip().into(), tcp).await?, credentials);

    // In TLS 1.3, a client learns only from its first read whether its certificate was accepted.
    stream
        .write(&[Frame::Hello { purpose, from: endpoint.address }])
        .await?;
    match stream.read().await? {
        Some(Frame::Welcome { from }) => Ok(OutgoingConnection { stream, peer: from }),
        Some(Frame::Refusal(refusal)) => Err(refusal.into()),
        Some(_) => Err(ConnectionFailure::OtherProtocol),
        None => Err(ConnectionFailure::Closed),
    }
}

async fn connect_tcp(endpoint: &TlsEndpoint, to: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = if to.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    // Firewalls expect a member's traffic to come from the address at which it listens.
    if let Some(source) = endpoint.source {
        socket.bind(SocketAddr::new(source, 0))?;
    }

    let stream = socket.connect(to).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl OutgoingConnection {
    /// Writes the outbox's datagrams until the connection should be closed, or has broken.
    async fn carry(
        &mut self,
        to: SocketAddr,
        outbox: &Outbox,
        endpoint: &TlsEndpoint,
    ) -> Result<(), ConnectionFailure> {
        let mut liveness = ConnectionLiveness::new(Instant::now());
        let mut credentials = self.stream.credentials.clone();

        // Each connection makes progress, even if the peer closes it at once.
        if let Ok(Some(batch)) = timeout(Duration::ZERO, outbox.next_batch()).await {
            self.write(batch, &mut liveness, endpoint).await?;
        }

        // A load balancer keeps a connection at one member, which may be this agent. The next one may reach another.
        if self.peer != to {
            return Ok(());
        }

        loop {
            tokio::select! {
                // A waiting confirmation counts even if its deadline has passed meanwhile.
                biased;
                // The next connection shows the new certificate, before the peer stops trusting the old one.
                _ = credentials.changed() => return Ok(()),
                frame = self.stream.read() => match frame? {
                    Some(Frame::Confirm) if liveness.awaits_confirmation() => liveness.on_confirm(Instant::now()),
                    Some(_) => return Err(ConnectionFailure::OtherProtocol),
                    None => return Ok(()),
                },
                () = sleep_until(liveness.deadline()) => {
                    return if liveness.awaits_confirmation() { Err(ConnectionFailure::TimedOut) } else { Ok(()) };
                }
                batch = outbox.next_batch() => match batch {
                    Some(batch) => self.write(batch, &mut liveness, endpoint).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    async fn write(
        &mut self,
        mut batch: Vec<Frame>,
        liveness: &mut ConnectionLiveness,
        endpoint: &TlsEndpoint,
    ) -> Result<(), ConnectionFailure> {
        let datagram_count = batch.len();
        if liveness.on_write(Instant::now()) {
            batch.push(Frame::Check);
        }

        let written = timeout(STALL_TIMEOUT, self.stream.write(&batch)).await;
        written
            .unwrap_or(Err(ConnectionFailure::TimedOut))
            .inspect_err(|_| endpoint.counters.datagrams_dropped.add(datagram_count))
    }

    /// Closes the connection, and waits until the peer has done so too. A socket that is closed with unread bytes
    /// resets its connection, which could cost the peer the last datagrams.
    async fn close(mut self) {
        let close = async {
            self.stream.finish_writing().await?;
            while self.stream.read().await?.is_some() {}
            Ok::<_, ConnectionFailure>(())
        };

        if timeout(CLOSE_TIMEOUT, close).await.is_err() {
            self.stream.reset();
        }
    }
}
