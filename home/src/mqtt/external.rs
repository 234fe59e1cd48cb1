//! Links a module to its devices through an existing MQTT broker (`--broker`).
//!
//! It subscribes to all topics, passes their messages to the driver, and publishes the driver's messages.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use hearsay_home_core::house::OutgoingMessage;
use rmqtt::codec::types::Publish;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::connection::{BrokerConnection, BrokerTarget, ConnectionEvent};
use super::url::BrokerUrl;
use super::{
    BIRTH_MESSAGE, DriverInput, IncomingMessage, LARGE_MESSAGE_BYTES, LinkEvent, message_size, publish_packet,
};
use crate::clock;
use crate::limits::LimitCounters;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a continuing failure is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of published messages whose echo is awaited.
const ECHOES_MAX: usize = 4096;

/// Keeps a connection to the broker open, and reconnects after every failure. Never returns.
pub(crate) async fn run<I: DriverInput>(
    url: BrokerUrl,
    client_id: String,
    driver: mpsc::Sender<I>,
    limits: LimitCounters,
) {
    let mut logged_at: Option<Instant> = None;
    loop {
        let error = match BrokerConnection::open(&BrokerTarget::new(&url, &client_id)).await {
            Ok(connection) => {
                let opened_at = Instant::now();
                let mut link = BrokerLink::new(connection, &driver, &limits);
                info!("connected to the broker {url}");
                let Err(error) = link.serve().await;

                // The loss of a connection that lasted is a new failure, which is logged at once.
                logged_at = logged_at.filter(|_| opened_at.elapsed() < RETRY_INTERVAL);
                drop(link);
                let _ = driver.send(I::from(LinkEvent::Disconnected)).await;
                error
            }
            Err(error) => error,
        };

        if logged_at.is_none_or(|logged_at| logged_at.elapsed() >= LOG_INTERVAL) {
            logged_at = Some(Instant::now());
            warn!("no connection to the broker {url}: {error}. Check the broker and --broker; retrying every second");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The state of one connection to the broker.
struct BrokerLink<'a, I> {
    connection: BrokerConnection,
    driver: &'a mpsc::Sender<I>,
    limits: &'a LimitCounters,
    /// The published messages that the broker has not echoed back yet. Echoes must be ignored: if a device used one
    /// topic for commands and state, the echo of a command would confirm that command.
    pending_echoes: VecDeque<Box<Publish>>,
    /// True until the first echo or the first ping.
    awaits_first_echo: bool,
}

impl<'a, I: DriverInput> BrokerLink<'a, I> {
    fn new(connection: BrokerConnection, driver: &'a mpsc::Sender<I>, limits: &'a LimitCounters) -> Self {
        Self {
            connection,
            driver,
            limits,
            pending_echoes: VecDeque::new(),
            awaits_first_echo: true,
        }
    }

    /// Passes messages in both directions until the connection fails.
    async fn serve(&mut self) -> io::Result<!> {
        // Ask devices to describe themselves. The message is not retained, because the broker outlives the module.
        let (topic, payload) = BIRTH_MESSAGE;
        let retain = false;
        self.publish(publish_packet(topic, payload.into(), retain)).await?;
        let (sender, mut outbox) = mpsc::unbounded_channel();
        self.send_event(LinkEvent::Connected(sender)).await?;

        loop {
            tokio::select! {
                biased;
                Some(OutgoingMessage { message, retain, deadline }) = outbox.recv() => {
                    if deadline.is_none_or(|deadline| clock::now().until(deadline) > 0) {
                        self.publish(publish_packet(&message.topic, message.payload.into(), retain)).await?;
                    }
                }
                incoming = self.connection.receive() => match incoming? {
                    ConnectionEvent::Message(publish) => self.on_message(publish).await?,
                    ConnectionEvent::PingDue => self.ping().await?,
                    ConnectionEvent::Oversized(size) => {
                        self.limits.count_exceeded_limit(
                            "packet_size",
                            format_args!("dropped a message over 4 MiB: {size} bytes"),
                        );
                    }
                },
            }
        }
    }

    async fn ping(&mut self) -> io::Result<()> {
        // Mosquitto accepts a subscription or a message that its rules forbid, and then delivers nothing.
        if std::mem::take(&mut self.awaits_first_echo) {
            warn!("the broker has not returned the module's own message: allow its user to read and write all topics");
        }
        self.connection.ping().await
    }

    async fn publish(&mut self, publish: Box<Publish>) -> io::Result<()> {
        if self.pending_echoes.len() == ECHOES_MAX {
            self.pending_echoes.pop_front();
        }
        self.pending_echoes.push_back(publish.clone());
        self.connection.publish(publish).await
    }

    async fn on_message(&mut self, publish: Box<Publish>) -> io::Result<()> {
        // MQTT 3.1.1 sets the retain flag only on stored messages that are sent because of a new subscription.
        let fresh = !publish.retain;
        let is_echo = |sent: &Publish| fresh && sent.topic == publish.topic && sent.payload == publish.payload;

        if let Some(index) = self.pending_echoes.iter().position(|sent| is_echo(sent)) {
            // The broker keeps messages in order, so it has dropped any earlier ones that are still awaited.
            self.pending_echoes.drain(..=index);
            // The first echo follows the retained messages of the new subscription, so it marks their end.
            if std::mem::take(&mut self.awaits_first_echo) {
                self.send_event(LinkEvent::Replayed).await?;
            }
            return Ok(());
        }

        // Waiting until a large message is committed to the database bounds the memory of the driver's queue.
        let (committed, done) = (message_size(&publish) >= LARGE_MESSAGE_BYTES)
            .then(oneshot::channel)
            .unzip();
        let message = IncomingMessage {
            publish,
            is_fresh: fresh,
            arrival: clock::now(),
            retained: None,
            commit_signal: committed,
        };
        self.send_event(LinkEvent::Message(message)).await?;
        if let Some(done) = done {
            let _ = done.await;
        }
        Ok(())
    }

    /// Sends an event to the driver.
    async fn send_event(&mut self, event: LinkEvent) -> io::Result<()> {
        self.driver
            .send(I::from(event))
            .await
            .map_err(|_| io::Error::other("the module is stopping"))
    }
}
