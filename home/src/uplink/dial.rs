//! Keeps a module connected to one of its provider's sites.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use server_base::secret;
use tokio::net::lookup_host;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::sender::{HEARTBEAT, Up};
use super::token::Token;
use super::{Down, Topic, decode, down_topic, encode};
use crate::mqtt::connection::{Connection, Incoming, Target};
use crate::mqtt::packet;
use crate::mqtt::url::BrokerUrl;

/// Time without a response to a live message after which the next site is tried.
const SILENCE_MAX: Duration = Duration::from_millis(HEARTBEAT as u64 + 12_000);

const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for TCP's handshake early in an outage, so that a silent site does not keep a module from the others.
const REACH_TIMEOUT: Duration = Duration::from_millis(2500);

/// Length of an outage after which the cause may be a slow line.
const FAILOVER_MAX: Duration = Duration::from_secs(90);

/// Shortest and longest pause after all uplinks have failed. A random part spreads the modules of a provider.
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(8)];

/// The pause is this fraction of the outage so far, so that a module is back soon after a failover.
const PAUSE_DIVISOR: u32 = 16;

/// A notification from the connection.
pub(crate) enum Event {
    /// There is a new connection to a URL, with an empty queue of its own.
    Connected(String, mpsc::UnboundedSender<Up>),
    Message(Box<Down>),
    /// A connection has ended or could not be opened: the reason, and a remedy.
    Failed(String, &'static str),
}

/// Tries each address of each uplink in turn, starting with the first.
pub(crate) async fn run<T: From<Event>>(token: Token, events: mpsc::Sender<T>) {
    let mut lost = Instant::now();
    loop {
        for url in token.urls() {
            let tell = async |error: io::Error| {
                drop(events.send(Event::Failed(format!("{url}: {error}"), remedy(&error)).into()).await);
            };
            let addresses = match resolve(&url).await {
                Ok(addresses) => addresses,
                Err(error) => {
                    tell(error).await;
                    continue;
                }
            };
            let has_choice = token.uplinks.len() > 1 || addresses.len() > 1;
            for address in addresses {
                let reach_timeout = (has_choice && lost.elapsed() < FAILOVER_MAX).then_some(REACH_TIMEOUT);
                let started = Instant::now();
                let Err(error) = serve(&token, &url, address, reach_timeout, &events).await;
                if started.elapsed() > SILENCE_MAX {
                    lost = Instant::now();
                }
                tell(error).await;
            }
        }
        let random = secret::draw().map_or(0, |bytes| bytes[0]);
        let pause = (lost.elapsed() / PAUSE_DIVISOR).clamp(PAUSES[0], PAUSES[1]);
        sleep(pause.mul_f64(0.5 + f64::from(random) / 510.0)).await;
    }
}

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
    Ok(addresses.map_err(|_| io::Error::other("the name server does not respond"))??.collect())
}

async fn serve<T: From<Event>>(
    token: &Token,
    url: &BrokerUrl,
    address: SocketAddr,
    reach_timeout: Option<Duration>,
    events: &mpsc::Sender<T>,
) -> io::Result<Infallible> {
    let (home, pinned) = (token.home.as_str(), token.certificate.as_deref());
    let (filters, address, write_timeout) = (vec![down_topic(home)], Some(address), WRITE_TIMEOUT);
    let target = Target { url, client_id: home, filters, address, reach_timeout, pinned, write_timeout };
    let mut connection = Connection::open(&target).await?;
    let tell = async |event: Event| events.send(event.into()).await.map_err(|_| io::Error::other("it is stopping"));
    let (sender, mut outbox) = mpsc::unbounded_channel();
    tell(Event::Connected(url.to_string(), sender)).await?;
    let mut seen = Instant::now();
    loop {
        tokio::select! {
            biased;
            Some(up) = outbox.recv() => {
                let (topic, payload) = match up {
                    Up::Live(live) => (Topic::Live, encode(&live)),
                    Up::Readings(readings) => (Topic::Readings, encode(&readings)),
                };
                connection.publish(packet(&topic.of(home), payload, false)).await?;
            }
            incoming = connection.receive() => match incoming? {
                // A broker's retained message is old.
                Incoming::Message(publish) if !publish.retain => {
                    let unreadable = |error| Down::error(format!("it sent a message that cannot be read: {error}"));
                    let down = decode(&publish.payload).unwrap_or_else(unreadable);
                    if down.seen.is_some() {
                        seen = Instant::now();
                    }
                    tell(Event::Message(Box::new(down))).await?;
                }
                Incoming::PingDue => connection.ping().await?,
                Incoming::Message(_) | Incoming::Oversized(_) => {}
            },
            () = sleep_until(seen + SILENCE_MAX) => return Err(io::Error::other("it does not take the home's state")),
        }
    }
}
