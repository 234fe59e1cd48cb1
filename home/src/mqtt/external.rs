//! Links a module (the process in a household) to its devices through an existing MQTT broker (`--broker`).
//!
//! It subscribes to all topics, passes their messages to the *driver* (the thread that owns the home's state), and
//! publishes the driver's messages.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use home_core::house::Outgoing;
use rmqtt::codec::types::Publish;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::connection::{Connection, Incoming, Target};
use super::url::BrokerUrl;
use super::{BIRTH, DriverInput, Event, LARGE, Message, packet, size};
use crate::clock;
use crate::limits::Limits;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a continuing failure is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of published messages whose echo is awaited.
const ECHOES_MAX: usize = 4096;

/// Keeps a connection to the broker open, and reconnects after every failure. Never returns.
pub(crate) async fn run<I: DriverInput>(url: BrokerUrl, client_id: String, driver: mpsc::Sender<I>, limits: Limits) {
    let mut logged_at: Option<Instant> = None;
    loop {
        let error = match Connection::open(&Target::new(&url, &client_id)).await {
            Ok(connection) => {
                let opened_at = Instant::now();
                let mut link = Link::new(connection, &driver, &limits);
                info!("connected to the broker {url}");
                let Err(error) = link.serve().await;

                // The loss of a connection that lasted is a new failure, which is logged at once.
                logged_at = logged_at.filter(|_| opened_at.elapsed() < RETRY_INTERVAL);
                drop(link);
                let _ = driver.send(I::from(Event::Disconnected)).await;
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
struct Link<'a, I> {
    connection: Connection,
    driver: &'a mpsc::Sender<I>,
    limits: &'a Limits,
    /// The published messages that the broker has not echoed back yet. Echoes must be ignored: if a device used one
    /// topic for commands and state, the echo of a command would confirm that command.
    echoes: VecDeque<Box<Publish>>,
    /// True until the first echo or the first ping.
    awaits_echo: bool,
}

impl<'a, I: DriverInput> Link<'a, I> {
    fn new(connection: Connection, driver: &'a mpsc::Sender<I>, limits: &'a Limits) -> Self {
        Self {
            connection,
            driver,
            limits,
            echoes: VecDeque::new(),
            awaits_echo: true,
        }
    }

    /// Passes messages in both directions until the connection fails.
    async fn serve(&mut self) -> io::Result<Infallible> {
        // Ask devices to describe themselves. The message is not retained, because the broker outlives the module.
        self.publish(packet(BIRTH.0, BIRTH.1.into(), false)).await?;
        let (sender, mut outbox) = mpsc::unbounded_channel();
        self.tell(Event::Connected(sender)).await?;

        loop {
            tokio::select! {
                biased;
                Some(Outgoing { message, retain, deadline }) = outbox.recv() => {
                    if deadline.is_none_or(|deadline| clock::now().until(deadline) > 0) {
                        self.publish(packet(&message.topic, message.payload.into(), retain)).await?;
                    }
                }
                incoming = self.connection.receive() => match incoming? {
                    Incoming::Message(publish) => self.receive(publish).await?,
                    Incoming::PingDue => self.ping().await?,
                    Incoming::Oversized(size) => {
                        self.limits.exceed("packet_size", format_args!("dropped a message over 4 MiB: {size} bytes"));
                    }
                },
            }
        }
    }

    async fn ping(&mut self) -> io::Result<()> {
        // Mosquitto accepts a subscription or a message that its rules forbid, and then delivers nothing.
        if std::mem::take(&mut self.awaits_echo) {
            warn!("the broker has not returned the module's own message: allow its user to read and write all topics");
        }
        self.connection.ping().await
    }

    async fn publish(&mut self, publish: Box<Publish>) -> io::Result<()> {
        if self.echoes.len() == ECHOES_MAX {
            self.echoes.pop_front();
        }
        self.echoes.push_back(publish.clone());
        self.connection.publish(publish).await
    }

    async fn receive(&mut self, publish: Box<Publish>) -> io::Result<()> {
        // MQTT 3.1.1 sets the retain flag only on stored messages that are sent because of a new subscription.
        let fresh = !publish.retain;
        let is_echo = |sent: &Publish| fresh && sent.topic == publish.topic && sent.payload == publish.payload;

        if let Some(index) = self.echoes.iter().position(|sent| is_echo(sent)) {
            // The broker keeps messages in order, so it has dropped any earlier ones that are still awaited.
            self.echoes.drain(..=index);
            // The first echo follows the retained messages of the new subscription, so it marks their end.
            if std::mem::take(&mut self.awaits_echo) {
                self.tell(Event::Replayed).await?;
            }
            return Ok(());
        }

        // Waiting until a large message is committed bounds the memory of the driver's queue.
        let (committed, done) = (size(&publish) >= LARGE).then(oneshot::channel).unzip();
        let message = Message {
            publish,
            fresh,
            arrival: clock::now(),
            retained: None,
            committed,
        };
        self.tell(Event::Message(message)).await?;
        if let Some(done) = done {
            let _ = done.await;
        }
        Ok(())
    }

    /// Sends an event to the driver.
    async fn tell(&mut self, event: Event) -> io::Result<()> {
        self.driver
            .send(I::from(event))
            .await
            .map_err(|_| io::Error::other("the module is stopping"))
    }
}
