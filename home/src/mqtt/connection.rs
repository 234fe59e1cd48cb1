//! A minimal MQTT 3.1.1 client that uses only QoS 0. The smart home uses it to reach an existing broker or a provider.
//!
//! It has no queue and never resends, so its owner can check a deadline right before a write. Unlike the usual client
//! libraries, it skips an oversized packet instead of closing the connection. Otherwise an oversized retained message
//! would close every new connection.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use hearsay_service::tls::Stream;
use rmqtt::codec::error::DecodeError;
use rmqtt::codec::types::{Publish, QoS};
use rmqtt::codec::v3::{Codec, Connect, ConnectAckReason, Packet, SubscribeReturnCode};
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::codec::{Decoder as _, Encoder as _};

use super::PACKET_BYTES_MAX;
use super::url::BrokerUrl;
use crate::trust::TrustStore;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The time between pings. A broker that is silent for a whole interval after a ping counts as lost.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// Seconds of silence after which the broker may close the connection.
const KEEP_ALIVE_SECONDS: u16 = 60;

const READ_BYTES: usize = 16 << 10;

/// The settings of a connection: how to reach the broker, and which topics to subscribe to.
pub(crate) struct BrokerTarget<'a> {
    pub(crate) url: &'a BrokerUrl,
    pub(crate) client_id: &'a str,
    pub(crate) filters: Vec<String>,
    /// A resolved address of the URL's host to connect to. Without it, the host is resolved when connecting.
    pub(crate) address: Option<SocketAddr>,
    /// A shorter timeout for the TCP handshake with `address`, for callers that have another address to try.
    pub(crate) tcp_connect_timeout: Option<Duration>,
    /// The only certificate to trust, in place of the system's authorities.
    pub(crate) pinned_certificate: Option<&'a [u8]>,
    /// The time for which the broker may leave a write unacknowledged. The kernel then drops the data instead of
    /// delivering it late.
    pub(crate) write_timeout: Duration,
}

impl<'a> BrokerTarget<'a> {
    /// Returns a target that subscribes to all topics, with a write timeout that suits a local network.
    pub(crate) fn new(url: &'a BrokerUrl, client_id: &'a str) -> Self {
        Self {
            url,
            client_id,
            filters: vec!["#".to_owned()],
            address: None,
            tcp_connect_timeout: None,
            pinned_certificate: None,
            write_timeout: Duration::from_secs(3),
        }
    }
}

/// An input from a connection.
pub(crate) enum ConnectionEvent {
    Message(Box<Publish>),
    /// A packet of this size in bytes exceeded the limit, and was skipped.
    Oversized(u32),
    /// The owner must call [`BrokerConnection::ping`].
    PingDue,
}

/// A subscribed connection.
pub(crate) struct BrokerConnection {
    stream: Box<dyn Stream>,
    codec: Codec,
    input: BytesMut,
    /// The number of bytes of an oversized packet that remain to be skipped.
    bytes_to_skip: usize,
    next_ping: Instant,
    /// True if anything arrived since the last ping.
    received_since_ping: bool,
    /// A message that arrived before the subscription was acknowledged.
    early_message: Option<ConnectionEvent>,
    write_timeout: Duration,
}

impl BrokerConnection {
    /// Connects with a clean session, and subscribes.
    pub(crate) async fn open(target: &BrokerTarget<'_>) -> io::Result<Self> {
        let open = async {
            let mut connection = Self {
                stream: open_stream(target).await?,
                codec: Codec::new(PACKET_BYTES_MAX),
                input: BytesMut::new(),
                bytes_to_skip: 0,
                next_ping: Instant::now() + PING_INTERVAL,
                received_since_ping: true,
                early_message: None,
                write_timeout: target.write_timeout,
            };

            connection.log_in(target.url, target.client_id).await?;
            connection.subscribe(&target.filters).await?;
            io::Result::Ok(connection)
        };
        timeout(CONNECT_TIMEOUT, open)
            .await
            .map_err(|_| io::Error::other("it does not respond"))?
    }

    async fn log_in(&mut self, url: &BrokerUrl, client_id: &str) -> io::Result<()> {
        let connect = Connect {
            clean_session: true,
            keep_alive: KEEP_ALIVE_SECONDS,
            client_id: client_id.into(),
            username: url.user.as_deref().map(Into::into),
            password: url.password.clone().map(Into::into),
            ..Connect::default()
        };
        self.send_packet(connect.into()).await?;

        let Ok(Packet::ConnectAck(ack)) = self.read_packet().await? else {
            return Err(io::Error::other("it is no broker"));
        };
        match ack.return_code {
            ConnectAckReason::ConnectionAccepted => Ok(()),
            ConnectAckReason::BadUserNameOrPassword | ConnectAckReason::NotAuthorized => Err(io::Error::new(
                ErrorKind::PermissionDenied,
                "it refuses the user name or password",
            )),
            ConnectAckReason::IdentifierRejected => {
                Err(io::Error::new(ErrorKind::AlreadyExists, "it refuses this client"))
            }
            ConnectAckReason::ServiceUnavailable => Err(io::Error::other("it is not available at present")),
            reason => Err(io::Error::other(reason.reason())),
        }
    }

    /// Subscribes to `filters`. It uses QoS 0, because brokers limit their queues for QoS 1, and would drop the
    /// retained messages in which devices describe themselves.
    async fn subscribe(&mut self, filters: &[String]) -> io::Result<()> {
        let topic_filters = filters
            .iter()
            .map(|filter| (filter.as_str().into(), QoS::AtMostOnce))
            .collect();
        self.send_packet(Packet::Subscribe { packet_id: NonZeroU16::MIN, topic_filters })
            .await?;

        match self.read_packet().await? {
            Ok(Packet::SubscribeAck { status, .. }) if !status.contains(&SubscribeReturnCode::Failure) => {}
            Ok(Packet::Publish(publish)) => self.early_message = Some(ConnectionEvent::Message(publish)),
            Err(size) => self.early_message = Some(ConnectionEvent::Oversized(size)),
            Ok(_) => {
                let filters = filters.join("`, `");
                return Err(io::Error::other(format!(
                    "it refuses the subscription to `{filters}`: allow it this user"
                )));
            }
        }
        Ok(())
    }

    pub(crate) async fn unsubscribe(&mut self, filters: &[String]) -> io::Result<()> {
        let topic_filters = filters.iter().map(|filter| filter.as_str().into()).collect();
        self.send_packet(Packet::Unsubscribe { packet_id: NonZeroU16::MAX, topic_filters })
            .await
    }

    /// Waits for the next input. It is cancel-safe: dropping the future loses nothing.
    pub(crate) async fn receive(&mut self) -> io::Result<ConnectionEvent> {
        if let Some(early) = self.early_message.take() {
            return Ok(early);
        }

        loop {
            if self.received_since_ping && Instant::now() >= self.next_ping {
                return Ok(ConnectionEvent::PingDue);
            }
            match timeout_at(self.next_ping, self.read_packet()).await {
                Ok(packet) => match packet? {
                    Ok(Packet::Publish(publish)) => return Ok(ConnectionEvent::Message(publish)),
                    Ok(_) => {}
                    Err(size) => return Ok(ConnectionEvent::Oversized(size)),
                },
                Err(_) if self.received_since_ping => {}
                Err(_) => return Err(io::Error::other("it no longer responds")),
            }
        }
    }

    /// Returns the next packet as `Ok(Ok(packet))`, or the size of an oversized packet as `Ok(Err(size))`.
    async fn read_packet(&mut self) -> io::Result<Result<Packet, u32>> {
        loop {
            let skipped = self.bytes_to_skip.min(self.input.len());
            self.input.advance(skipped);
            self.bytes_to_skip -= skipped;

            match self.codec.decode(&mut self.input) {
                Ok(Some((packet, _))) => return Ok(Ok(packet)),
                Ok(None) => {}
                Err(DecodeError::MaxSizeExceeded { size, .. }) => {
                    // The fixed header has five bytes: one for the type, and four for a length of at least 2 MiB.
                    self.bytes_to_skip = 5 + size as usize;
                    return Ok(Err(size));
                }
                Err(error) => return Err(io::Error::other(format!("it does not speak MQTT 3.1.1: {error}"))),
            }

            self.input.reserve(READ_BYTES);
            match self.stream.read_buf(&mut self.input).await {
                Ok(1..) => self.received_since_ping = true,
                Err(error) if error.kind() != ErrorKind::UnexpectedEof => return Err(error),
                _ => return Err(io::Error::new(ErrorKind::UnexpectedEof, "it closed the connection")),
            }
        }
    }

    pub(crate) async fn ping(&mut self) -> io::Result<()> {
        self.received_since_ping = false;
        self.next_ping = Instant::now() + PING_INTERVAL;
        self.send_packet(Packet::PingRequest).await
    }

    pub(crate) async fn publish(&mut self, publish: Box<Publish>) -> io::Result<()> {
        self.send_packet(Packet::Publish(publish)).await
    }

    async fn send_packet(&mut self, packet: Packet) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        self.codec.encode(packet, &mut bytes).map_err(io::Error::other)?;

        let write = async {
            self.stream.write_all(&bytes).await?;
            self.stream.flush().await
        };
        timeout(self.write_timeout, write)
            .await
            .map_err(|_| io::Error::other("it no longer reads"))?
    }
}

/// Opens the TCP connection to the broker, with TLS if the URL asks for it.
async fn open_stream(target: &BrokerTarget<'_>) -> io::Result<Box<dyn Stream>> {
    let url = target.url;
    let stream = match target.address {
        Some(address) => {
            let limit = target.tcp_connect_timeout.unwrap_or(CONNECT_TIMEOUT);
            timeout(limit, TcpStream::connect(address))
                .await
                .map_err(|_| io::Error::other("it does not respond"))??
        }
        None => TcpStream::connect((url.host.as_str(), url.port)).await?,
    };

    stream.set_nodelay(true)?;
    // Discard unsent data on close, so that a closed socket cannot deliver a message late.
    SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
    #[cfg(target_os = "linux")]
    SockRef::from(&stream).set_tcp_user_timeout(Some(target.write_timeout))?;

    if !url.tls {
        return Ok(Box::new(stream));
    }
    let (trust, remedy) = match target.pinned_certificate {
        Some(certificate) => (
            TrustStore::pinned(certificate),
            "The server must be the one that issued the token",
        ),
        // Without additional certificates, only the system's authorities are trusted.
        None => (TrustStore::new(Vec::new()), "SSL_CERT_FILE can name a private CA"),
    };
    let encrypted = trust.into_connector()?.handshake(&url.host, stream).await;
    encrypted.map_err(|error| io::Error::other(format!("TLS failed: {error}. {remedy}")))
}
