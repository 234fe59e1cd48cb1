//! The MQTT link between a module and its devices: either the embedded broker, or a connection to an existing broker.
//!
//! Both kinds of link send the same `LinkEvent`s to the driver.

pub(crate) mod connection;
pub(crate) mod embedded;
pub(crate) mod external;
mod properties;
mod retained;
pub(crate) mod url;

use bytes::Bytes;
use hearsay_home_core::house::OutgoingMessage;
use hearsay_home_core::model::Now;
use rmqtt::codec::types::{Publish, QoS};
use tokio::sync::{mpsc, oneshot};

pub(crate) use properties::RetainedProperties;
pub(crate) use retained::RetainedMessage;

/// The maximum size of an MQTT packet, in bytes.
const PACKET_BYTES_MAX: u32 = 4 << 20;

/// The size in bytes from which a message's sender waits until the driver has committed the message. This bounds the
/// memory of the driver's queue.
const LARGE_MESSAGE_BYTES: usize = 16 << 10;

/// The topic and payload of Home Assistant's birth message. Devices that follow its convention describe themselves
/// again when they see it.
const BIRTH_MESSAGE: (&str, &str) = ("homeassistant/status", "online");

/// A notification from a link to the driver.
pub(crate) enum LinkEvent {
    Message(IncomingMessage),
    /// The link has a new connection. The driver publishes through this queue, which starts empty and belongs to that
    /// connection alone.
    Connected(mpsc::UnboundedSender<OutgoingMessage>),
    /// An existing broker has sent the retained messages for a new connection.
    Replayed,
    Disconnected,
    /// The retained will of a client of the embedded broker has changed. `will` is its topic and payload, or `None` if
    /// the client has no such will or has disconnected.
    Will {
        client: String,
        will: Option<(String, Bytes)>,
    },
}

/// An item of the driver's queue, which holds other inputs besides the events of a link.
pub(crate) trait DriverInput: From<LinkEvent> + Send + 'static {}

impl<I: From<LinkEvent> + Send + 'static> DriverInput for I {}

/// A message from a device.
pub(crate) struct IncomingMessage {
    pub(crate) publish: Box<Publish>,
    /// False for a replay, such as a retained message that an existing broker sends for a new subscription.
    pub(crate) is_fresh: bool,
    pub(crate) arrival: Now,
    /// The new retained message of the topic, which the driver saves in the database.
    pub(crate) retained: Option<RetainedMessage>,
    /// The channel on which the driver signals that the message's effects are committed, if the link waits for that.
    pub(crate) commit_signal: Option<oneshot::Sender<()>>,
}

/// Returns a message with QoS 0.
pub(crate) fn publish_packet(topic: &str, payload: Bytes, retain: bool) -> Box<Publish> {
    Box::new(Publish {
        dup: false,
        retain,
        qos: QoS::AtMostOnce,
        topic: topic.into(),
        packet_id: None,
        payload,
        properties: None,
    })
}

/// Returns the size of a message's topic, payload and properties, in bytes.
fn message_size(publish: &Publish) -> usize {
    let properties_size = publish.properties.as_ref().map_or(0, |properties| {
        let texts = [properties.content_type.as_deref(), properties.response_topic.as_deref()]
            .into_iter()
            .flatten()
            .map(str::len);
        let pairs = properties
            .user_properties
            .iter()
            .map(|pair| size_of_val(pair) + pair.0.len() + pair.1.len());
        texts
            .chain(pairs)
            .chain(properties.correlation_data.as_ref().map(Bytes::len))
            .sum()
    });
    publish.topic.len() + publish.payload.len() + properties_size
}
