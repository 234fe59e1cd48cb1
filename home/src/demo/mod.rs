//! Runs the simulated devices of `hearsay-home module --demo`. They share one connection to the broker, as an ordinary
//! MQTT client.

mod descriptions;
mod fields;
mod house;

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::clock;
use crate::mqtt::connection::{Connection, Incoming, Target};
use crate::mqtt::packet;
use crate::mqtt::url::BrokerUrl;
use house::House;

const SECOND: Duration = Duration::from_secs(1);

/// Runs the devices forever, and reconnects after a failure. If `retain` is false, they leave no retained messages on
/// the broker.
pub(crate) async fn run(url: BrokerUrl, retain: bool) {
    let mut house = House::new();
    loop {
        // The error is dropped, because the home's own connection to the broker already logs why it cannot be reached.
        let Err(_) = serve(&mut house, &url, retain).await;
        sleep(SECOND).await;
    }
}

/// Connects to the broker, announces the devices, and runs them until the connection fails.
async fn serve(house: &mut House, url: &BrokerUrl, retain: bool) -> io::Result<Infallible> {
    let mut connection = Connection::open(&Target::new(url, "hearsayhomedemo")).await?;
    let mut seconds = interval(SECOND);
    seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);

    let mut outgoing = house.announce();
    loop {
        for message in outgoing {
            connection
                .publish(packet(&message.topic, message.payload.into(), retain && message.retain))
                .await?;
        }

        outgoing = tokio::select! {
            _ = seconds.tick() => house.tick(clock::now().wall as u64 / 1000),
            incoming = connection.receive() => match incoming? {
                Incoming::Message(message) => house.receive(&message.topic, &message.payload),
                Incoming::PingDue => connection.ping().await.map(|()| Vec::new())?,
                Incoming::Oversized(_) => Vec::new(),
            },
        };
    }
}
