//! A blocking MQTT client for tests. It never reconnects or resends, so that a test knows exactly what the broker has
//! acknowledged.

use std::io::{self, BufReader, Read, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex};
use std::thread;

use hearsay_testing::{TIMEOUT, until_seen};
use rumqttc::{Connect, ConnectReturnCode, Packet, PubRel, Publish, QoS, Subscribe, SubscribeReasonCode};

/// A message from a subscription.
#[derive(Debug, Clone)]
pub(crate) struct MqttMessage {
    pub(crate) topic: String,
    /// The payload as lossy text.
    pub(crate) payload: String,
    pub(crate) bytes: Vec<u8>,
}

/// A connection. Dropping it cuts the connection without DISCONNECT, as a power cut does.
pub(crate) struct MqttClient {
    socket: TcpStream,
    /// The packets from the broker other than PUBLISH.
    replies: Receiver<Packet>,
    /// The messages from subscriptions.
    messages: Arc<Mutex<Vec<MqttMessage>>>,
    last_id: u16,
}

impl MqttClient {
    /// Returns a CONNECT packet with a new client id and no login.
    pub(crate) fn anonymous_connect() -> Connect {
        static CLIENTS: AtomicU32 = AtomicU32::new(0);
        Connect {
            keep_alive: 600,
            ..Connect::new(format!("test-{}", CLIENTS.fetch_add(1, Ordering::Relaxed)))
        }
    }

    /// Connects, or returns the code with which the broker refused.
    pub(crate) fn connect(address: &str, connect: Connect) -> Result<Self, ConnectReturnCode> {
        Self::connect_over(TcpStream::connect(address).unwrap(), connect)
    }

    /// Does the same as `connect`, over a socket that is already open.
    pub(crate) fn connect_over(socket: TcpStream, connect: Connect) -> Result<Self, ConnectReturnCode> {
        socket.set_nodelay(true).unwrap();
        socket.set_write_timeout(Some(TIMEOUT)).unwrap();

        let (sender, replies) = mpsc::channel();
        let messages = Arc::new(Mutex::new(Vec::new()));
        let mut reader = BufReader::new(socket.try_clone().unwrap());
        let received = Arc::clone(&messages);
        thread::spawn(move || {
            while let Ok(packet) = read_packet(&mut reader) {
                if let Packet::Publish(Publish { topic, payload, .. }) = packet {
                    let bytes = payload.to_vec();
                    let payload = String::from_utf8_lossy(&bytes).into_owned();
                    received.lock().unwrap().push(MqttMessage { topic, payload, bytes });
                } else if sender.send(packet).is_err() {
                    break;
                }
            }
        });

        let mut client = Self { socket, replies, messages, last_id: 0 };
        match client.request(&Packet::Connect(connect)) {
            Some(Packet::ConnAck(ack)) if ack.code == ConnectReturnCode::Success => Ok(client),
            Some(Packet::ConnAck(ack)) => Err(ack.code),
            other => panic!("expected CONNACK, got {other:?}"),
        }
    }

    fn write(&mut self, packet: &Packet) -> io::Result<()> {
        let mut bytes = Default::default();
        packet.write(&mut bytes, usize::MAX).unwrap();
        self.socket.write_all(&bytes)
    }

    /// Sends a packet and returns the reply, or `None` if the connection ends first.
    fn request(&mut self, packet: &Packet) -> Option<Packet> {
        self.write(packet).ok()?;
        match self.replies.recv_timeout(TIMEOUT) {
            Err(mpsc::RecvTimeoutError::Timeout) => panic!("the broker does not reply"),
            reply => reply.ok(),
        }
    }

    /// Returns the next packet id, which is never 0.
    fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    /// Publishes a message, and returns whether the broker acknowledged it with PUBACK or PUBREC. QoS 0 has no
    /// acknowledgement, so there it returns whether the message could be written.
    pub(crate) fn try_publish(&mut self, topic: &str, payload: &str, qos: QoS, retain: bool) -> bool {
        let pkid = self.next_id();
        let publish = Packet::Publish(Publish { pkid, retain, ..Publish::new(topic, qos, payload) });
        if qos == QoS::AtMostOnce {
            return self.write(&publish).is_ok();
        }

        match (qos, self.request(&publish)) {
            (QoS::AtLeastOnce, Some(Packet::PubAck(ack))) => assert_eq!(ack.pkid, pkid),
            (QoS::ExactlyOnce, Some(Packet::PubRec(ack))) => {
                assert_eq!(ack.pkid, pkid);
                let reply = self.request(&Packet::PubRel(PubRel::new(pkid)));
                assert!(
                    matches!(reply, None | Some(Packet::PubComp(_))),
                    "expected PUBCOMP, got {reply:?}"
                );
            }
            (_, None) => return false,
            (_, Some(other)) => panic!("expected an acknowledgement, got {other:?}"),
        }
        true
    }

    /// Publishes with QoS 1 and waits for the acknowledgement.
    #[track_caller]
    pub(crate) fn publish(&mut self, topic: &str, payload: &str) {
        assert!(
            self.try_publish(topic, payload, QoS::AtLeastOnce, false),
            "the broker acknowledges"
        );
    }

    #[track_caller]
    pub(crate) fn publish_bytes(&mut self, topic: &str, payload: Vec<u8>) {
        self.write(&Packet::Publish(Publish::new(topic, QoS::AtMostOnce, payload)))
            .unwrap();
    }

    /// Publishes a retained message with QoS 1 and waits for the acknowledgement.
    #[track_caller]
    pub(crate) fn retain(&mut self, topic: &str, payload: &str) {
        assert!(
            self.try_publish(topic, payload, QoS::AtLeastOnce, true),
            "the broker acknowledges"
        );
    }

    #[track_caller]
    pub(crate) fn subscribe(&mut self, filter: &str, qos: QoS) {
        assert!(
            self.try_subscribe(filter, qos),
            "the subscription to {filter} is refused"
        );
    }

    /// Subscribes, and returns whether the broker granted the subscription with this QoS.
    #[track_caller]
    pub(crate) fn try_subscribe(&mut self, filter: &str, qos: QoS) -> bool {
        let pkid = self.next_id();
        match self.request(&Packet::Subscribe(Subscribe { pkid, ..Subscribe::new(filter, qos) })) {
            Some(Packet::SubAck(ack)) => ack.return_codes == [SubscribeReasonCode::Success(qos)],
            other => panic!("expected SUBACK, got {other:?}"),
        }
    }

    /// Returns all messages so far.
    pub(crate) fn messages(&self) -> Vec<MqttMessage> {
        self.messages.lock().unwrap().clone()
    }

    /// Removes and returns all messages so far.
    pub(crate) fn take_messages(&self) -> Vec<MqttMessage> {
        std::mem::take(&mut self.messages.lock().unwrap())
    }

    /// Returns all messages so far, including those still on their way from the broker, without removing them. To flush
    /// the broker, the client sends itself a marker and waits for it.
    #[track_caller]
    pub(crate) fn flushed_messages(&mut self) -> Vec<MqttMessage> {
        let marker = format!("marker/{}", Self::anonymous_connect().client_id);
        self.subscribe(&marker, QoS::AtMostOnce);
        assert!(self.try_publish(&marker, "", QoS::AtLeastOnce, false));

        let mut messages = until_seen(
            "the marker",
            || self.messages(),
            |received| received.iter().any(|message| message.topic == marker),
        );
        messages.retain(|message| !message.topic.starts_with("marker/"));
        messages
    }

    /// Sends DISCONNECT, and waits until the broker has closed the connection.
    pub(crate) fn disconnect(mut self) {
        self.write(&Packet::Disconnect).unwrap();
        let _ = self.socket.shutdown(Shutdown::Write);
        assert_eq!(
            self.replies.recv_timeout(TIMEOUT),
            Err(mpsc::RecvTimeoutError::Disconnected)
        );
    }
}

impl Drop for MqttClient {
    fn drop(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

fn read_packet(reader: &mut impl Read) -> io::Result<Packet> {
    let mut frame = Vec::new();
    let mut missing = 2;
    loop {
        let known = frame.len();
        frame.resize(known + missing, 0);
        reader.read_exact(&mut frame[known..])?;
        match Packet::read(&mut frame.as_slice().into(), usize::MAX) {
            Err(rumqttc::Error::InsufficientBytes(more)) => missing = more,
            packet => return Ok(packet.expect("the broker sends valid packets")),
        }
    }
}
