//! Accepts the connections of other agents, and bounds their number.
//!
//! Anybody can begin a handshake, so handshakes have a limit of their own and never take the place of an established
//! connection. At either limit an old connection gives way, so that stalled callers cannot keep new ones out.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet, yield_now};
use tokio::time::{sleep, timeout};

use super::endpoint::TlsEndpoint;
use super::receive::{ConnectionControl, IncomingConnection, ReceivedDatagram};
use super::stream::{FramedStream, MemberStream};
use super::trouble::ConnectionFailure;
use super::wire::{Frame, HelloRefusal, Purpose};
use super::{CLOSE_TIMEOUT, CLOSING_MAX, HANDSHAKE_TIMEOUT};
use crate::socket::handshake_to_displace;
use crate::watch::admit_if_watcher;

/// The maximum number of incoming handshakes in progress.
const HANDSHAKES_MAX: usize = 128;

/// The maximum number of bytes that are read from a caller after it has been refused.
const REFUSED_BYTES_MAX: u64 = 64 << 10;

/// The pause after a failure to accept a connection. The process may have run out of file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The places to which incoming connections deliver.
pub(super) struct Destinations {
    pub(super) datagrams: mpsc::Sender<ReceivedDatagram>,
    /// Takes the connections for long messages, or is `None` if this agent accepts none.
    pub(super) long_messages: Option<mpsc::Sender<MemberStream>>,
}

/// The listener's record of its connections. Dropping it ends all of them.
struct IncomingConnections {
    endpoint: Arc<TlsEndpoint>,
    destinations: Destinations,
    handshake_tasks: JoinSet<Option<IncomingConnection>>,
    /// The source of each handshake in progress, the oldest first.
    handshakes: Vec<(IpAddr, AbortHandle)>,
    receiver_tasks: JoinSet<()>,
    established: Vec<(Arc<ConnectionControl>, AbortHandle)>,
    established_max: usize,
    /// The tasks of evicted connections, the oldest first.
    closing: Vec<AbortHandle>,
}

/// Accepts connections until it is cancelled.
pub(super) async fn run(
    listener: TcpListener,
    endpoint: Arc<TlsEndpoint>,
    destinations: Destinations,
    established_max: usize,
) {
    let mut connections = IncomingConnections {
        endpoint,
        destinations,
        handshake_tasks: JoinSet::new(),
        handshakes: Vec::new(),
        receiver_tasks: JoinSet::new(),
        established: Vec::new(),
        established_max,
        closing: Vec::new(),
    };

    loop {
        tokio::select! {
            biased;
            Some(_) = connections.receiver_tasks.join_next() => {}
            Some(outcome) = connections.handshake_tasks.join_next() => {
                if let Ok(Some(connection)) = outcome {
                    connections.establish(connection);
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((tcp, source)) => {
                    connections.begin_handshake(tcp, source.ip().to_canonical());
                    // An aborted handshake closes its socket only when its task runs.
                    yield_now().await;
                }
                Err(_) => sleep(ACCEPT_RETRY_PAUSE).await,
            },
        }
    }
}

impl IncomingConnections {
    fn begin_handshake(&mut self, tcp: TcpStream, source: IpAddr) {
        self.handshakes.retain(|(_, task)| !task.is_finished());
        if self.handshakes.len() >= HANDSHAKES_MAX {
            let sources: Vec<IpAddr> = self.handshakes.iter().map(|&(source, _)| source).collect();
            let (_, displaced) = self.handshakes.remove(handshake_to_displace(&sources));
            displaced.abort();
            self.endpoint.counters.connections_refused.add(1);
        }

        let long_messages = self.destinations.long_messages.clone();
        let handshake = admit(Arc::clone(&self.endpoint), tcp, source, long_messages);
        self.handshakes.push((source, self.handshake_tasks.spawn(handshake)));
    }

    fn establish(&mut self, connection: IncomingConnection) {
        self.established.retain(|(_, task)| !task.is_finished());
        if self.established.len() >= self.established_max
            && let Some(idlest) = (0..self.established.len()).min_by_key(|&index| self.established[index].0.used_at())
        {
            let (control, task) = self.established.swap_remove(idlest);
            control.close();
            self.closing.push(task);
            self.endpoint.counters.connections_evicted.add(1);
        }

        self.closing.retain(|task| !task.is_finished());
        if self.closing.len() > CLOSING_MAX {
            self.closing.remove(0).abort();
        }

        let control = Arc::new(ConnectionControl::new());
        let datagrams = self.destinations.datagrams.clone();
        let receive = connection.run(Arc::clone(&self.endpoint), Arc::clone(&control), datagrams);
        self.established.push((control, self.receiver_tasks.spawn(receive)));
    }
}

/// Does the handshake with a caller, and counts and reports the outcome. Returns the connection if it is for datagrams.
async fn admit(
    endpoint: Arc<TlsEndpoint>,
    tcp: TcpStream,
    source: IpAddr,
    long_messages: Option<mpsc::Sender<MemberStream>>,
) -> Option<IncomingConnection> {
    let mut refused_tcp = None;
    let mut is_watcher = false;
    let handshake = async {
        // A watcher's connection carries no data, and its ticket has come through TLS.
        let Some(tcp) = admit_if_watcher(tcp, &endpoint.agent).await? else {
            is_watcher = true;
            return Ok(None);
        };

        tcp.set_nodelay(true)?;
        let mut credentials = endpoint.credentials.subscribe();
        let acceptor = credentials.borrow_and_update().acceptor.clone();
        let tls = acceptor.accept(tcp).into_fallible().await.map_err(|(error, tcp)| {
            refused_tcp = Some(tcp);
            error
        })?;

        let stream = FramedStream::new(tls, credentials);
        answer_hello(stream, endpoint.address, source, long_messages).await
    };

    let outcome = timeout(HANDSHAKE_TIMEOUT, handshake).await;
    match outcome.unwrap_or(Err(ConnectionFailure::TimedOut)) {
        Ok(connection) => {
            endpoint.counters.connections_accepted.add(usize::from(!is_watcher));
            connection
        }
        Err(failure) => {
            endpoint.counters.connections_refused.add(1);
            endpoint.report_incoming(source, failure);

            // Closing with unread bytes would reset the connection, and the caller might miss the reason.
            let mut rest = refused_tcp?.take(REFUSED_BYTES_MAX);
            let _ = timeout(CLOSE_TIMEOUT, tokio::io::copy(&mut rest, &mut tokio::io::sink())).await;
            None
        }
    }
}

/// Reads the `Hello` of a caller whose certificate is good, and responds to it. It passes a connection for a long
/// message on, and returns one for datagrams.
async fn answer_hello(
    mut stream: FramedStream,
    own_address: SocketAddr,
    source: IpAddr,
    long_messages: Option<mpsc::Sender<MemberStream>>,
) -> Result<Option<IncomingConnection>, ConnectionFailure> {
    let (purpose, from) = match stream.read().await {
        Ok(Some(Frame::Hello { purpose, from })) => (purpose, from),
        Ok(Some(_)) => return Err(ConnectionFailure::OtherProtocol),
        Ok(None) => return Err(ConnectionFailure::Closed),
        Err(ConnectionFailure::OtherVersion) => {
            stream.write(&[Frame::Refusal(HelloRefusal::OtherVersion)]).await?;
            return Err(ConnectionFailure::OtherVersion);
        }
        Err(failure) => return Err(failure),
    };

    let welcome = [Frame::Welcome { from: own_address }];
    match (purpose, long_messages) {
        (Purpose::Datagrams, _) => {
            stream.write(&welcome).await?;
            Ok(Some(IncomingConnection { stream, source, from }))
        }
        (Purpose::LongMessage, Some(long_messages)) => {
            let place = long_messages.reserve().await.map_err(|_| ConnectionFailure::Closed)?;
            stream.write(&welcome).await?;
            place.send(stream.stream);
            Ok(None)
        }
        (Purpose::LongMessage, None) => {
            stream.write(&[Frame::Refusal(HelloRefusal::NoLongMessages)]).await?;
            // The sender reports the reason, so this end needs no warning.
            Err(ConnectionFailure::Closed)
        }
    }
}
