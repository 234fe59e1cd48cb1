//! Tests that the embedded MQTT broker either honours a feature of MQTT 5 or tells the client that it is not supported.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use bytes::BytesMut;
use hearsay_testing::{TIMEOUT, until_seen};
use rumqttc::v5::mqttbytes::v5::{
    ConnAckProperties, Connect, ConnectProperties, Filter, LastWill, LastWillProperties, Login, Packet, Publish,
    PublishProperties, Subscribe, SubscribeReasonCode,
};
use rumqttc::v5::mqttbytes::{Error, QoS};
use serde_json::json;

use crate::support::await_match;
use crate::support::house::{LEVEL_POINT, start_house};
use crate::support::module::Module;
use crate::support::mqtt::MqttClient;

/// A minimal blocking client of MQTT 5.
struct Mqtt5Client {
    socket: TcpStream,
    input: BytesMut,
}

impl Mqtt5Client {
    /// Connects and asks for a session that lasts an hour. Returns the client, and the properties that the broker
    /// grants.
    fn connect(module: &Module, will: Option<LastWill>) -> (Self, ConnAckProperties) {
        let mut client = Self {
            socket: TcpStream::connect(module.address("mqtt")).unwrap(),
            input: BytesMut::new(),
        };
        client.socket.set_read_timeout(Some(TIMEOUT)).unwrap();

        let properties = Some(ConnectProperties {
            session_expiry_interval: Some(3600),
            ..ConnectProperties::new()
        });
        let connect = Connect {
            keep_alive: 600,
            client_id: MqttClient::anonymous_connect().client_id,
            clean_start: true,
            properties,
        };
        let login = Login::new("devices", module.mqtt_password());
        match client.request(&Packet::Connect(connect, will, Some(login))) {
            Some(Packet::ConnAck(ack)) => (client, ack.properties.unwrap()),
            other => panic!("expected CONNACK, got {other:?}"),
        }
    }

    /// Sends a packet, and returns the next packet from the broker.
    fn request(&mut self, packet: &Packet) -> Option<Packet> {
        let mut bytes = BytesMut::new();
        packet.write(&mut bytes, None).unwrap();
        self.socket.write_all(&bytes).unwrap();
        self.read()
    }

    /// Returns the next packet, or `None` once the broker has closed the connection.
    fn read(&mut self) -> Option<Packet> {
        loop {
            let mut more = match Packet::read(&mut self.input, None) {
                Err(Error::InsufficientBytes(count)) => vec![0; count],
                packet => return Some(packet.unwrap()),
            };
            match self.socket.read_exact(&mut more) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return None,
                result => result.unwrap(),
            }
            self.input.extend(more);
        }
    }

    /// Publishes a retained message with the payload `7`, and returns the broker's reply.
    fn retain(&mut self, topic: &str, properties: Option<PublishProperties>) -> Option<Packet> {
        self.request(&Packet::Publish(Publish {
            pkid: 1,
            retain: true,
            ..Publish::new(topic, QoS::AtLeastOnce, "7", properties)
        }))
    }

    fn subscribe(&mut self, filter: &str) -> SubscribeReasonCode {
        let subscribe = Subscribe {
            pkid: 1,
            ..Subscribe::new(Filter::new(filter, QoS::AtMostOnce), None)
        };
        match self.request(&Packet::Subscribe(subscribe)) {
            Some(Packet::SubAck(ack)) => ack.return_codes[0],
            other => panic!("expected SUBACK, got {other:?}"),
        }
    }
}

/// Returns the first retained message under `notes/`.
pub(crate) fn first_retained_note(module: &Module) -> Publish {
    let (mut client, _) = Mqtt5Client::connect(module, None);
    client.subscribe("notes/#");
    let Some(Packet::Publish(publish)) = client.read() else {
        panic!("expected a message")
    };
    publish
}

#[test]
fn a_retained_message_keeps_its_properties_until_it_is_replaced() {
    let mut module = Module::start();
    let sent = PublishProperties {
        payload_format_indicator: Some(1),
        message_expiry_interval: Some(9000),
        response_topic: Some("answers".to_owned()),
        correlation_data: Some(vec![0, 255].into()),
        user_properties: ["2", "1"].map(|value| ("ä".to_owned(), value.to_owned())).into(),
        content_type: Some("text/plain".to_owned()),
        ..PublishProperties::default()
    };

    for sent in [Some(sent), None] {
        Mqtt5Client::connect(&module, None)
            .0
            .retain("notes/a", sent.clone())
            .unwrap();
        for _ in 0..2 {
            let mut received = first_retained_note(&module).properties;
            if let Some(received) = &mut received {
                // The interval counts down, so it is checked separately and reset for the comparison.
                assert!(matches!(
                    received.message_expiry_interval.replace(9000),
                    Some(8000..=9000)
                ));
            }
            assert_eq!(received, sent);
            module.kill();
            module.start_again();
        }
    }
}

#[test]
fn a_retained_message_expires_but_not_its_replacement() {
    let mut module = Module::start();
    let (mut client, _) = Mqtt5Client::connect(&module, None);
    for (topic, message_expiry_interval) in [("notes/b", Some(1)), ("notes/b", None), ("notes/a", Some(1))] {
        client
            .retain(
                topic,
                Some(PublishProperties { message_expiry_interval, ..Default::default() }),
            )
            .unwrap();
    }

    until_seen(
        "only the lasting note",
        || first_retained_note(&module).topic,
        |topic| topic == "notes/b",
    );
    module.restart();
    assert_eq!(first_retained_note(&module).topic, "notes/b");
}

#[test]
fn shared_subscriptions_and_topic_aliases_are_refused() {
    let (module, mut devices) = start_house();
    assert!(!devices.0.try_subscribe("$share/group/x", rumqttc::QoS::AtMostOnce));

    for topic in ["meter/level", ""] {
        let (mut client, granted) = Mqtt5Client::connect(&module, None);
        assert_eq!(
            (
                granted.shared_subscription_available,
                granted.topic_alias_max.unwrap_or(0)
            ),
            (Some(0), 0)
        );
        assert_eq!(
            client.subscribe("$share/group/x"),
            SubscribeReasonCode::SharedSubscriptionsNotSupported
        );
        assert_eq!(
            client.retain(
                topic,
                Some(PublishProperties { topic_alias: Some(1), ..Default::default() })
            ),
            None
        );
    }
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([]));
}

#[test]
fn only_a_normal_disconnection_discards_a_will_and_its_delay_ends_with_the_session() {
    let (module, mut devices) = start_house();
    devices.0.subscribe("meter/level", rumqttc::QoS::AtMostOnce);

    let delayed = LastWillProperties {
        delay_interval: Some(3600),
        payload_format_indicator: None,
        message_expiry_interval: None,
        content_type: None,
        response_topic: None,
        correlation_data: None,
        user_properties: Vec::new(),
    };
    // DISCONNECT packets with the reason codes 0 (normal) and 4 (with will), and no packet at all.
    let normal = &[0xe0, 1, 0][..];
    let with_will = &[0xe0, 1, 4][..];
    let no_packet = &[][..];

    for (level, disconnect, expected) in [
        ("1", normal, json!([])),
        ("2", with_will, json!([2])),
        ("3", no_packet, json!([2, 3])),
    ] {
        let will = LastWill::new("meter/level", level, QoS::AtMostOnce, true, Some(delayed.clone()));
        let (mut client, granted) = Mqtt5Client::connect(&module, Some(will));
        // The broker grants a session of only one second, which cuts the will's delay of an hour short.
        assert_eq!(granted.session_expiry_interval, Some(1));

        client.socket.write_all(disconnect).unwrap();
        client.socket.shutdown(Shutdown::Write).unwrap();
        assert_eq!(client.read(), None);
        await_match(&expected, || module.api.history("meter", LEVEL_POINT));
    }

    await_match(&json!(["2", "3"]), || {
        devices
            .0
            .messages()
            .into_iter()
            .map(|message| message.payload)
            .collect()
    });
}
