//! The MQTT 3.1.1 server at which the modules of homes connect to the provider's collector, unless the provider uses an
//! existing broker.
//!
//! It routes nothing between clients, so no home can reach another. Messages to a module go *down*. Those that come
//! from the provider's other roles are *forwarded*, after a check that the module's login is still valid.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use hearsay_service::secret;
use hearsay_service::tls::Stream;
use parking_lot::Mutex;
use rmqtt::codec::types::QoS;
use rmqtt::codec::v3::{Codec, Connect, ConnectAck, ConnectAckReason, Packet, SubscribeReturnCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::codec::{Decoder as _, Encoder as _};

use super::recent::RecentCommands;
use super::{Collector, ConnectionAction, ModuleMessage};
use crate::mqtt::publish_packet;
use crate::provider::bus::BusMessage;
use crate::uplink::{DownMessage, MESSAGE_BYTES_MAX, UplinkTopic, down_topic, encode};

const CONNECTIONS_MAX: usize = 10_000;

/// The maximum number of messages that wait for one module. Further messages are dropped.
const QUEUED_MESSAGES_MAX: usize = 200;

/// The maximum size of a packet before the login, in bytes. After the login, it is the allowance for a packet's topic
/// on top of `MESSAGE_BYTES_MAX`.
const SMALL_PACKET_BYTES: usize = 4096;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time without a packet after which a module is disconnected.
const SILENCE_MAX: Duration = Duration::from_secs(90);

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// The MQTT return code for a refused login, and the reason for the log.
type LoginRefusal = (ConnectAckReason, &'static str);

struct UplinkServer {
    collector: Arc<Collector>,
    tls: TlsAcceptor,
    /// True if connections without TLS are accepted.
    allows_plain: bool,
    /// The queue of each connected module, by the name of its home.
    sessions: Mutex<HashMap<String, mpsc::Sender<ConnectionAction>>>,
    recent_commands: RecentCommands,
}

/// Serves modules, and forwards the messages of `down` to them. When `down` ends, it closes all connections and
/// returns. A listener on loopback also accepts connections without TLS.
pub(in crate::provider) async fn run(
    collector: Arc<Collector>,
    listener: TcpListener,
    tls: TlsAcceptor,
    mut down: BoxStream<'static, BusMessage>,
) {
    let allows_plain = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let server = Arc::new(UplinkServer {
        collector,
        tls,
        allows_plain,
        sessions: Mutex::default(),
        recent_commands: RecentCommands::default(),
    });
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let limits = &server.collector.context.limits;

    let forward = async {
        while let Some(BusMessage { home, payload, .. }) = down.next().await {
            server.recent_commands.add(&home, &payload);
            let is_dropped = server
                .sessions
                .lock()
                .get(&home)
                .is_some_and(|outbox| outbox.try_send(ConnectionAction::Forward(payload)).is_err());
            if is_dropped {
                limits.count_exceeded_limit(
                    "subscriber_queue",
                    format_args!("dropped a message: the home {home} reads too slowly"),
                );
            }
        }
    };

    let accept = async {
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                // This process may have too many open files.
                sleep(Duration::from_millis(100)).await;
                continue;
            };
            let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
                limits.count_exceeded_limit("connections", "refused a module: 10,000 are connected. Add a collector");
                continue;
            };
            let server = Arc::clone(&server);
            tokio::spawn(async move {
                let _permit = permit;
                server.serve(socket).await
            });
        }
    };

    tokio::select! {
        () = forward => {}
        () = accept => {}
    }

    drop(listener);
    let sessions: Vec<_> = server.sessions.lock().values().cloned().collect();
    let closing: Vec<_> = sessions
        .iter()
        .filter(|outbox| outbox.try_send(ConnectionAction::Close).is_ok())
        .collect();
    for outbox in closing {
        outbox.closed().await;
    }
}

impl UplinkServer {
    /// Serves one connection, from its login to its end.
    async fn serve(&self, socket: TcpStream) -> io::Result<()> {
        let (mut wire, home, password_hash) = timeout(LOGIN_TIMEOUT, self.log_in(socket)).await??;

        let (outbox, queue) = mpsc::channel(QUEUED_MESSAGES_MAX);
        let context = &self.collector.context;
        if let Some(earlier) = self.sessions.lock().insert(home.clone(), outbox.clone()) {
            let remedy = "if this repeats, a copy of the module is running. Stop one";
            context.limits.count_exceeded_limit(
                "client_id",
                format_args!("the home {home} replaced its connection: {remedy}"),
            );
            let notice = DownMessage::error(format!("another connection replaced this one: {remedy}"));
            let _ = earlier.try_send(ConnectionAction::Send(home.clone(), encode(&notice)));
            let _ = earlier.try_send(ConnectionAction::Close);
        }

        context.totals.modules.fetch_add(1, Ordering::Relaxed);
        wire.codec.set_max_size((MESSAGE_BYTES_MAX + SMALL_PACKET_BYTES) as u32);
        let mut session = ModuleSession {
            collector: &self.collector,
            recent_commands: &self.recent_commands,
            wire,
            home,
            password_hash,
            outbox,
            is_subscribed: false,
        };
        let result = session.run(queue).await;

        context.totals.modules.fetch_sub(1, Ordering::Relaxed);
        let mut sessions = self.sessions.lock();
        if sessions
            .get(&session.home)
            .is_some_and(|latest| latest.same_channel(&session.outbox))
        {
            sessions.remove(&session.home);
        }
        result
    }

    /// Performs the TLS handshake and the MQTT login. Returns the connection, the name of its home and the hash of its
    /// password.
    async fn log_in(&self, socket: TcpStream) -> io::Result<(PacketStream, String, Arc<str>)> {
        socket.set_nodelay(true)?;
        let client_ip = socket.peer_addr()?.ip();
        let mut first_byte = [0];
        let limits = &self.collector.context.limits;
        let refuse = |reason: &str| {
            limits.count_exceeded_limit(
                "mqtt_login",
                format_args!("refused the MQTT client at {client_ip}: {reason}"),
            );
            io::Error::other("refused")
        };

        let stream: Box<dyn Stream> = match socket.peek(&mut first_byte).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            _ if first_byte[0] == TLS_HANDSHAKE_BYTE => Box::new(self.tls.accept(socket).await?),
            _ if self.allows_plain => Box::new(socket),
            _ => return Err(refuse("it does not use TLS. --uplink must start with mqtts://")),
        };

        let mut wire = PacketStream {
            stream,
            codec: Codec::new(SMALL_PACKET_BYTES as u32),
            input: BytesMut::new(),
        };
        let Ok(Packet::Connect(connect)) = wire.read().await else {
            return Err(refuse("it does not speak MQTT 3.1.1"));
        };

        let password = String::from_utf8_lossy(connect.password.as_deref().unwrap_or_default());
        // A module appends its own id to the password, after a colon.
        let (password, module) = password
            .split_once(':')
            .map_or((&*password, None), |(password, id)| (password, Some(id)));
        let name = connect.username.as_deref().unwrap_or_default();
        let password_hash = secret::hash(password);
        let refusal = self.check_login(&connect, name, &password_hash, module).await.err();

        let return_code = refusal.map_or(ConnectAckReason::ConnectionAccepted, |(code, _)| code);
        wire.write(Packet::ConnectAck(ConnectAck { return_code, session_present: false }))
            .await?;
        if let Some((_, reason)) = refusal {
            let escaped_name = name.escape_debug().to_string();
            return Err(refuse(&format!("the home {escaped_name:.64}: {reason}")));
        }

        Ok((wire, name.to_owned(), password_hash.into()))
    }

    /// Decides whether a client may log in as the home `name`. `module` is its module id, if it sent one.
    async fn check_login(
        &self,
        connect: &Connect,
        name: &str,
        password_hash: &str,
        module: Option<&str>,
    ) -> Result<(), LoginRefusal> {
        let unavailable = |_| (ConnectAckReason::ServiceUnavailable, "the database is not available");
        let Some(home) = self
            .collector
            .valid_home(name, Some(password_hash))
            .await
            .map_err(unavailable)?
        else {
            return Err((
                ConnectAckReason::BadUserNameOrPassword,
                "it does not exist, or has another token",
            ));
        };

        if *connect.client_id != *name {
            return Err((ConnectAckReason::IdentifierRejected, "the client id must be its name"));
        }
        if connect.last_will.is_some() {
            return Err((ConnectAckReason::NotAuthorized, "a will is not allowed"));
        }

        // A token belongs to the first module that uses it. In the wrong household, it would replace the settings of
        // both.
        let database = &self.collector.context.database;
        if let Some(module) = module
            && !database.claim_token(&home, module).await.map_err(unavailable)?
        {
            return Err((
                ConnectAckReason::IdentifierRejected,
                "another module has used its token",
            ));
        }

        Ok(())
    }
}

/// The connection of a module that has logged in.
struct ModuleSession<'a> {
    collector: &'a Arc<Collector>,
    recent_commands: &'a RecentCommands,
    wire: PacketStream,
    home: String,
    /// The hash of the password with which the module logged in.
    password_hash: Arc<str>,
    outbox: mpsc::Sender<ConnectionAction>,
    is_subscribed: bool,
}

impl ModuleSession<'_> {
    async fn run(&mut self, mut queue: mpsc::Receiver<ConnectionAction>) -> io::Result<()> {
        let mut last_packet_at = Instant::now();
        loop {
            tokio::select! {
                biased;
                Some(out) = queue.recv() => match out {
                    ConnectionAction::Send(_, payload) => self.publish(payload).await?,
                    ConnectionAction::Forward(payload) => {
                        match self.collector.valid_home(&self.home, Some(&self.password_hash)).await {
                            Ok(Some(_)) => self.publish(payload).await?,
                            Ok(None) => return Ok(()),
                            Err(_) => {}
                        }
                    }
                    ConnectionAction::Close => return Ok(()),
                },
                packet = self.wire.read() => {
                    last_packet_at = Instant::now();
                    self.handle_packet(packet?).await?;
                }
                () = sleep_until(last_packet_at + SILENCE_MAX) => return Ok(()),
            }
        }
    }

    async fn publish(&mut self, payload: Bytes) -> io::Result<()> {
        if !self.is_subscribed {
            return Ok(());
        }
        let retain = false;
        let publish = publish_packet(&down_topic(&self.home), payload, retain);
        self.wire.write(Packet::Publish(publish)).await
    }

    /// Sends the commands that arrived while the module was between two connections.
    async fn repeat_commands(&mut self) -> io::Result<()> {
        let missed = self
            .recent_commands
            .missed(&self.collector.context.database, &self.home)
            .await
            .unwrap_or_default();
        if !missed.is_empty()
            && matches!(
                self.collector.valid_home(&self.home, Some(&self.password_hash)).await,
                Ok(Some(_))
            )
        {
            for payload in missed {
                self.publish(payload).await?;
            }
        }
        Ok(())
    }

    async fn handle_packet(&mut self, packet: Packet) -> io::Result<()> {
        match packet {
            Packet::Publish(publish) => {
                let topic = UplinkTopic::parse(&publish.topic).filter(|(home, _)| *home == self.home);
                let Some((_, topic)) = topic.filter(|_| publish.qos != QoS::ExactlyOnce) else {
                    let detail = format!("disconnected the home {}: it used another topic, or QoS 2", self.home);
                    self.collector
                        .context
                        .limits
                        .count_exceeded_limit("mqtt_rights", &detail);
                    return Err(io::Error::other(detail));
                };

                let job = ModuleMessage {
                    payload: publish.payload,
                    password_hash: Some(Arc::clone(&self.password_hash)),
                    outbox: self.outbox.clone(),
                };
                self.collector.receive(&self.home, topic, job);
                let Some(packet_id) = publish.packet_id else {
                    return Ok(());
                };
                self.wire.write(Packet::PublishAck { packet_id }).await
            }

            Packet::Subscribe { packet_id, topic_filters } => {
                let allowed_topic = down_topic(&self.home);
                let granted = SubscribeReturnCode::Success(QoS::AtMostOnce);
                let return_code = |filter: &str| {
                    if filter == allowed_topic {
                        granted
                    } else {
                        SubscribeReturnCode::Failure
                    }
                };
                let status: Vec<_> = topic_filters.iter().map(|(filter, _)| return_code(filter)).collect();
                let is_first = status.contains(&granted) && !self.is_subscribed;
                self.is_subscribed |= is_first;

                self.wire.write(Packet::SubscribeAck { packet_id, status }).await?;
                if is_first { self.repeat_commands().await } else { Ok(()) }
            }

            Packet::PingRequest => self.wire.write(Packet::PingResponse).await,
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }
}

/// Reads and writes MQTT packets on a stream.
struct PacketStream {
    stream: Box<dyn Stream>,
    codec: Codec,
    input: BytesMut,
}

impl PacketStream {
    /// Reads the next packet. It is cancel-safe: dropping the future loses nothing.
    async fn read(&mut self) -> io::Result<Packet> {
        loop {
            if let Some((packet, size)) = self.codec.decode(&mut self.input).map_err(io::Error::other)? {
                if size as usize > SMALL_PACKET_BYTES {
                    // Copy the remaining input, which would otherwise keep the whole large buffer alive.
                    self.input = BytesMut::from(&self.input[..]);
                }
                return Ok(packet);
            }

            if self.input.len() == self.input.capacity() {
                self.input.reserve(SMALL_PACKET_BYTES);
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    async fn write(&mut self, packet: Packet) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        self.codec.encode(packet, &mut bytes).map_err(io::Error::other)?;

        let write = async {
            self.stream.write_all(&bytes).await?;
            self.stream.flush().await
        };
        timeout(WRITE_TIMEOUT, write).await?
    }
}
