//! The collector as a client of an existing broker, which checks the logins and rights of modules.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::info;

use super::{Collector, Job, Out};
use crate::mqtt::connection::{Connection, Incoming, Target};
use crate::mqtt::packet;
use crate::mqtt::url::BrokerUrl;
use crate::provider::bus::Message;
use crate::uplink::{MESSAGE_MAX, Topic, down_topic};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Most responses that wait for the broker: two for each of 10,000 modules.
const QUEUE: usize = 20_000;

/// Stays connected. The collectors of a broker share the subscription `group`. Homes must not know its name: mosquitto
/// gives a member its turns even if it may not read them.
pub(in crate::provider) async fn run(
    collector: Arc<Collector>,
    url: BrokerUrl,
    client_id: String,
    group: String,
    mut down: BoxStream<'static, Message>,
) {
    let filters = [Topic::Live, Topic::Readings].map(|topic| format!("$share/{group}/{}", topic.of("+"))).into();
    let target = Target { filters, ..Target::new(&url, &client_id) };
    loop {
        let Err(error) = serve(&collector, &target, &mut down).await;
        collector.context.totals.lacks_broker.store(true, Ordering::Relaxed);
        let detail = format!("no connection to the broker {url}: {error}. Check the broker and --broker");
        collector.context.limits.exceed("broker", detail);
        // These messages would be late.
        let _ = timeout(RETRY_INTERVAL, down.by_ref().for_each(async |_| ())).await;
    }
}

async fn serve(
    collector: &Arc<Collector>,
    target: &Target<'_>,
    down: &mut BoxStream<'static, Message>,
) -> io::Result<Infallible> {
    let mut connection = Connection::open(target).await?;
    info!("connected to the broker {}", target.url);
    collector.context.totals.lacks_broker.store(false, Ordering::Relaxed);
    let (out, mut queue) = mpsc::channel(QUEUE);
    loop {
        let (home, payload) = tokio::select! {
            biased;
            Some(Message { home, payload, .. }) = down.next() => (home, payload),
            Some(Out::Send(home, payload)) = queue.recv() => (home, payload),
            incoming = connection.receive() => {
                match incoming? {
                    Incoming::Message(publish) if publish.payload.len() <= MESSAGE_MAX => {
                        if let Some((home, topic)) = Topic::parse(&publish.topic).filter(|_| !publish.retain) {
                            let job = Job { payload: publish.payload, login: None, out: out.clone() };
                            collector.receive(home, topic, job);
                        }
                    }
                    Incoming::PingDue => connection.ping().await?,
                    _ => collector.context.limits.exceed("malformed", "dropped a message of over 512 KiB"),
                }
                continue;
            }
        };
        connection.publish(packet(&down_topic(&home), payload, false)).await?;
    }
}
