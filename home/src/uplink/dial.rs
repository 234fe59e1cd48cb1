//! Keeps the MQTT connection to the provider, and fails over between the provider's sites. The task here only carries
//! messages: it reports to the module through `UplinkEvent`s, and publishes what the module queues.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use hearsay_service::secret;
use tokio::net::lookup_host;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::sender::{HEARTBEAT_INTERVAL, UpMessage};
use super::token::Token;
use super::{DownMessage, UplinkTopic, decode, down_topic, encode};
use crate::mqtt::connection::{BrokerConnection, BrokerTarget, ConnectionEvent};
use crate::mqtt::publish_packet;
use crate::mqtt::url::BrokerUrl;

/// The time that the provider has to acknowledge a live message, before the next site is tried.
const ACK_TIMEOUT: Duration = Duration::from_millis(HEARTBEAT_INTERVAL as u64 + 12_000);

const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for the TCP handshake early in an outage. It is short, so that an unresponsive site does not keep the
/// module from trying the others.
const REACH_TIMEOUT: Duration = Duration::from_millis(2500);

/// The length of an outage after which `REACH_TIMEOUT` no longer applies, because the cause may be a slow line.
const FAST_FAILOVER_PERIOD: Duration = Duration::from_secs(90);

/// The shortest and the longest pause after all addresses have failed. The pause is then shortened at random by up to
/// half, so that the modules of a provider do not all reconnect at once.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// The pause is the length of the outage so far divided by this number, so that a module is back soon after a failover.
const PAUSE_DIVISOR: u32 = 16;

/// A notification from the connection.
pub(crate) enum UplinkEvent {
    /// A connection to the URL has been opened. The sender feeds a new, empty queue of messages to publish on it.
    Connected(String, mpsc::UnboundedSender<UpMessage>),
    /// The provider has sent a message.
    Message(Box<DownMessage>),
    /// A connection has ended or could not be opened. The fields are the reason and a remedy for the log.
    Failed(String, &'static str),
}

/// Connects to each address of each URL in the token in turn, starting with the first, and moves on whenever a
/// connection fails. It never returns.
pub(crate) async fn run<T: From<UplinkEvent>>(token: Token, events: mpsc::Sender<T>) {
    let mut outage_start = Instant::now();
    loop {
        for url in token.urls() {
            let report_failure = async |error: io::Error| {
                let event = UplinkEvent::Failed(format!("{url}: {error}"), remedy(&error));
                let _ = events.send(event.into()).await;
            };

            let addresses = match resolve(&url).await {
                Ok(addresses) => addresses,
                Err(error) => {
                    report_failure(error).await;
                    continue;
                }
            };

            let has_choice = token.uplinks.len() > 1 || addresses.len() > 1;
            for address in addresses {
                let reach_timeout =
                    (has_choice && outage_start.elapsed() < FAST_FAILOVER_PERIOD).then_some(REACH_TIMEOUT);
                let started = Instant::now();
                let Err(error) = run_connection(&token, &url, address, reach_timeout, &events).await;
                // An attempt that lasted this long counts as a working connection, so a new outage begins.
                if started.elapsed() > ACK_TIMEOUT {
                    outage_start = Instant::now();
                }
                report_failure(error).await;
            }
        }

        let random = secret::generate().map_or(0, |bytes| bytes[0]);
        let pause = (outage_start.elapsed() / PAUSE_DIVISOR).clamp(PAUSE_MIN, PAUSE_MAX);
        // This maps the random byte to a factor from 0.5 to 1.
        let jitter = 0.5 + f64::from(random) / 510.0;
        sleep(pause.mul_f64(jitter)).await;
    }
}

/// Returns the advice that accompanies a connection error in the log. Unless it comes from the operating system,
/// `PermissionDenied` means that the broker has refused the login, and `AlreadyExists` that it has refused the client.
fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        _ if error.raw_os_error().is_some() => "Check the network and --provider",
        ErrorKind::PermissionDenied => "The token may have been replaced, or not be entered yet: ask the operator",
        ErrorKind::AlreadyExists => "Another module has used this token: restore its backup, or ask for a new token",
        _ => "Check the network, or ask the operator",
    }
}

async fn resolve(url: &BrokerUrl) -> io::Result<Vec<SocketAddr>> {
    let addresses = timeout(LOOKUP_TIMEOUT, lookup_host((url.host.as_str(), url.port))).await;
    Ok(addresses
        .map_err(|_| io::Error::other("the name server does not respond"))??
        .collect())
}

/// Opens a connection to one address, and passes messages in both directions until the connection fails.
async fn run_connection<T: From<UplinkEvent>>(
    token: &Token,
    url: &BrokerUrl,
    address: SocketAddr,
    reach_timeout: Option<Duration>,
    events: &mpsc::Sender<T>,
) -> io::Result<!> {
    let home = token.home.as_str();
    let target = BrokerTarget {
        url,
        client_id: home,
        filters: vec![down_topic(home)],
        address: Some(address),
        tcp_connect_timeout: reach_timeout,
        pinned_certificate: token.certificate.as_deref(),
        write_timeout: WRITE_TIMEOUT,
    };
    let mut connection = BrokerConnection::open(&target).await?;

    let send_event = async |event: UplinkEvent| {
        events
            .send(event.into())
            .await
            .map_err(|_| io::Error::other("it is stopping"))
    };
    let (sender, mut outbox) = mpsc::unbounded_channel();
    send_event(UplinkEvent::Connected(url.to_string(), sender)).await?;

    let mut last_ack = Instant::now();
    loop {
        tokio::select! {
            biased;
            Some(up) = outbox.recv() => {
                let (topic, payload) = match up {
                    UpMessage::Live(live) => (UplinkTopic::Live, encode(&live)),
                    UpMessage::Readings(readings) => (UplinkTopic::Readings, encode(&readings)),
                };
                let retain = false;
                connection.publish(publish_packet(&topic.name_for(home), payload, retain)).await?;
            }
            incoming = connection.receive() => match incoming? {
                // Retained messages are ignored, because they are out of date.
                ConnectionEvent::Message(publish) if !publish.retain => {
                    let unreadable =
                        |error| DownMessage::error(format!("it sent a message that cannot be read: {error:#}"));
                    let down = decode(&publish.payload).unwrap_or_else(unreadable);
                    if down.seen.is_some() {
                        last_ack = Instant::now();
                    }
                    send_event(UplinkEvent::Message(Box::new(down))).await?;
                }
                ConnectionEvent::PingDue => connection.ping().await?,
                ConnectionEvent::Message(_) | ConnectionEvent::Oversized(_) => {}
            },
            () = sleep_until(last_ack + ACK_TIMEOUT) => {
                return Err(io::Error::other("it does not take the home's state"));
            }
        }
    }
}
