//! Runs the simulated devices of `hearsay-home module --demo`. They share one connection to the broker, as an ordinary
//! MQTT client.

mod descriptions;
mod fields;
mod house;
mod meters;
mod past;

use std::io;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::clock;
use crate::mqtt::connection::{BrokerConnection, BrokerTarget, ConnectionEvent};
use crate::mqtt::publish_packet;
use crate::mqtt::url::BrokerUrl;
pub(crate) use house::DemoHouse;
pub(crate) use past::{add_first_settings, simulate_past};

const SECOND: Duration = Duration::from_secs(1);

/// Runs the devices forever, and reconnects after a failure. If `retain` is false, they leave no retained messages on
/// the broker.
pub(crate) async fn run(mut house: DemoHouse, url: BrokerUrl, retain: bool) {
    loop {
        // The error is dropped, because the home's own connection to the broker already logs why it cannot be reached.
        let Err(_) = serve(&mut house, &url, retain).await;
        sleep(SECOND).await;
    }
}

/// Connects to the broker, announces the devices, and runs them until the connection fails.
async fn serve(house: &mut DemoHouse, url: &BrokerUrl, retain: bool) -> io::Result<!> {
    // The text is the MQTT client id. The connection subscribes to all topics.
    let mut connection = BrokerConnection::open(&BrokerTarget::new(url, "hearsayhomedemo")).await?;
    let mut seconds = interval(SECOND);
    seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);

    let mut outgoing = house.initial_messages();
    loop {
        for message in outgoing {
            connection
                .publish(publish_packet(
                    &message.topic,
                    message.payload.into(),
                    retain && message.retain,
                ))
                .await?;
        }

        outgoing = tokio::select! {
            _ = seconds.tick() => house.tick(clock::now().wall as u64 / 1000),
            incoming = connection.receive() => match incoming? {
                ConnectionEvent::Message(message) => house.receive(&message.topic, &message.payload),
                ConnectionEvent::PingDue => connection.ping().await.map(|()| Vec::new())?,
                ConnectionEvent::Oversized(_) => Vec::new(),
            },
        };
    }
}
