//! Connects the provider's collector to the modules of homes through an existing MQTT broker (`--broker`). The broker
//! is then responsible for checking the logins and rights of modules.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, Fuse};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::info;

use super::{Collector, ConnectionAction, ModuleMessage};
use crate::mqtt::connection::{BrokerConnection, BrokerTarget, ConnectionEvent};
use crate::mqtt::publish_packet;
use crate::mqtt::url::BrokerUrl;
use crate::provider::bus::BusMessage;
use crate::uplink::{MESSAGE_BYTES_MAX, UplinkTopic, down_topic};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The time for which a stopping collector stays connected, to respond to its last messages.
const LINGER: Duration = Duration::from_millis(500);

/// The maximum number of responses that wait for the broker: two for each of 10,000 modules.
const QUEUED_RESPONSES_MAX: usize = 20_000;

/// Keeps a connection to the broker open until `down`, the stream of messages for modules, ends.
///
/// The collectors of a broker use the shared subscription `group`. Its name must be kept secret from homes, because
/// mosquitto gives every member of a group its share of the messages, even one that may not read them.
pub(in crate::provider) async fn run(
    collector: Arc<Collector>,
    url: BrokerUrl,
    client_id: String,
    group: String,
    down: BoxStream<'static, BusMessage>,
) {
    let filters = [UplinkTopic::Live, UplinkTopic::Readings]
        .map(|topic| format!("$share/{group}/{}", topic.name_for("+")))
        .into();
    let target = BrokerTarget { filters, ..BrokerTarget::new(&url, &client_id) };

    let mut down = down.fuse();
    while !down.is_done()
        && let Err(error) = serve_connection(&collector, &target, &mut down).await
    {
        collector.context.totals.lacks_broker.store(true, Ordering::Relaxed);
        let detail = format!("no connection to the broker {url}: {error}. Check the broker and --broker");
        collector.context.limits.count_exceeded_limit("broker", detail);

        // Discard the messages for modules while waiting to reconnect, because they would arrive late.
        let _ = timeout(RETRY_INTERVAL, down.by_ref().for_each(async |_| ())).await;
    }
}

/// Connects, and passes messages in both directions. Returns `Ok` only after `down` has ended and `LINGER` has passed.
async fn serve_connection(
    collector: &Arc<Collector>,
    target: &BrokerTarget<'_>,
    down: &mut Fuse<BoxStream<'static, BusMessage>>,
) -> io::Result<()> {
    let mut connection = BrokerConnection::open(target).await?;
    info!("connected to the broker {}", target.url);
    collector.context.totals.lacks_broker.store(false, Ordering::Relaxed);

    let (out, mut queue) = mpsc::channel(QUEUED_RESPONSES_MAX);
    let mut linger_until = Instant::now();
    loop {
        let (home, payload) = tokio::select! {
            biased;
            message = down.next(), if !down.is_done() => {
                let Some(BusMessage { home, payload, .. }) = message else {
                    connection.unsubscribe(&target.filters).await?;
                    linger_until = Instant::now() + LINGER;
                    continue;
                };
                (home, payload)
            }
            () = sleep_until(linger_until), if down.is_done() => return Ok(()),
            Some(ConnectionAction::Send(home, payload)) = queue.recv() => (home, payload),
            incoming = connection.receive() => {
                match incoming? {
                    ConnectionEvent::Message(publish) if publish.payload.len() <= MESSAGE_BYTES_MAX => {
                        if let Some((home, topic)) = UplinkTopic::parse(&publish.topic).filter(|_| !publish.retain) {
                            let job = ModuleMessage {
                                payload: publish.payload,
                                // The broker has checked the login of the module.
                                password_hash: None,
                                outbox: out.clone(),
                            };
                            collector.receive(home, topic, job);
                        }
                    }
                    ConnectionEvent::PingDue => connection.ping().await?,
                    _ => collector.context.limits.count_exceeded_limit("malformed", "dropped a message of over 512 KiB"),
                }
                continue;
            }
        };

        let retain = false;
        connection
            .publish(publish_packet(&down_topic(&home), payload, retain))
            .await?;
    }
}
