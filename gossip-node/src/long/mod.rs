//! Long, reliable messages to one member (feature `long-messages`).
//!
//! Each message has its own TCP connection, which is encrypted with the Noise protocol. If the agent gossips over TLS,
//! all of that runs inside TLS.

mod inbox;
mod link;
mod protocol;
mod relay;
mod serve;
#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::CommandError;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::handle::Handle;
use crate::socket::OpenedSocket;
use crate::{Agent, Config, Driver, Error, MemoryNetwork, SendOptions};
use inbox::Inbox;
use link::{DiagnosedFailure, Link, LinkDialler, LinkListener};
pub use protocol::LONG_MESSAGE_MAX;
use protocol::{Identity, MessageSender, Refusal, SHORT_FRAME_MAX, SenderHandshake};

/// The timeout for reading one frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that the receiving application has to take a message.
const TAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the receiver's acknowledgement. It is long because the data in the kernel's buffers still has to
/// travel first.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(40);
/// The time after which a message that may be relayed stops waiting for its connection.
const RELAY_AFTER: Duration = Duration::from_secs(1);

/// A message from [`Agent::send_long`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LongMessage {
    /// Name of the sender, or its address if it has no name.
    pub who: String,
    /// Address of the sender.
    pub address: SocketAddr,
    /// Bytes for the application.
    pub payload: Bytes,
}

/// The state that the agent's event loop keeps for long messages.
#[derive(Debug)]
pub(crate) struct LongMessages {
    dialler: LinkDialler,
    /// The received messages that wait for the application, or `None` if this agent accepts no long messages.
    inbox: Option<Arc<Inbox>>,
    /// The number of messages that the application has taken.
    received: u64,
    /// The number of incoming connections that ended without a delivery.
    refused: u64,
    /// The tasks that offer relayed messages to the application.
    offers: JoinSet<()>,
    /// The total size of those messages.
    relayed_bytes: usize,
}

impl LongMessages {
    /// Creates the state. If the configuration enables long messages, also spawns their listener in `tasks`.
    pub(crate) fn new(
        config: &Config,
        opened: &mut OpenedSocket,
        memory: Option<MemoryNetwork>,
        agent: &Handle,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let inbox = config.long_messages.then(Arc::default);
        if let Some(inbox) = &inbox {
            let listener = LinkListener::new(opened, memory.as_ref());
            tasks.spawn(serve::run(listener, agent.downgrade(), Arc::clone(inbox)));
        }

        let dialler = LinkDialler::new(opened, memory);
        Self {
            dialler,
            inbox,
            received: 0,
            refused: 0,
            offers: JoinSet::new(),
            relayed_bytes: 0,
        }
    }

    pub(crate) const fn counters(&self) -> [(&'static str, u64); 2] {
        [
            ("long_messages_received", self.received),
            ("long_messages_refused", self.refused),
        ]
    }
}

impl Agent {
    /// Sends up to [`LONG_MESSAGE_MAX`] bytes to a member, given by name or address, that has set
    /// [`long_messages`](Config::long_messages).
    ///
    /// This succeeds once [`receive_long`](Self::receive_long) has returned the message at that member, so the two
    /// calls must run at the same time. A message is delivered whole and at most once. Concurrent messages are not
    /// ordered.
    ///
    /// # Errors
    /// After [`Error::Unconfirmed`], the message may have been delivered. After any other error it was not: that is
    /// [`Error::NotDelivered`], a member that is unknown or not alive, or a payload that is too long.
    pub async fn send_long(&self, to: impl Into<crate::Target>, payload: impl Into<Bytes>) -> Result<(), Error> {
        self.send_long_with(to, payload, SendOptions::default()).await
    }

    /// Like [`send_long`](Self::send_long), with the choice to get around a blocked link. With
    /// [`relay`](SendOptions::relay), the message goes in datagrams if no connection can be opened within a second.
    ///
    /// # Errors
    /// The same as for `send_long`.
    pub async fn send_long_with(
        &self,
        to: impl Into<crate::Target>,
        payload: impl Into<Bytes>,
        options: SendOptions,
    ) -> Result<(), Error> {
        let to = to.into();
        let payload = payload.into();
        if payload.len() > LONG_MESSAGE_MAX {
            return Err(CommandError::PayloadTooLong { len: payload.len(), max: LONG_MESSAGE_MAX }.into());
        }

        let prepare = move |driver: &mut Driver| {
            let to = driver.find_live(&to)?;
            Ok::<_, Error>((
                to,
                driver.member_name(to),
                driver.identity(),
                driver.long_messages.dialler.clone(),
            ))
        };
        let (to, member, identity, dialler) = self.with(prepare).await??;

        let connect = dialler.connect(identity.address, to);
        let mut link = if options.relay == Some(true) {
            match timeout(RELAY_AFTER, connect).await {
                Ok(Ok(link)) => link,
                Ok(Err(_)) | Err(_) => return self.relay_long(to, member, payload).await,
            }
        } else {
            match connect.await {
                Ok(link) => link,
                Err(error) => return Err(Error::NotDelivered { member, reason: describe_io_error(&error, to) }),
            }
        };

        let sending = match transmit(&identity, &mut link, to, payload).await {
            Ok(sending) => sending,
            Err(reason) => return Err(Error::NotDelivered { member, reason }),
        };

        let receipt = link.read(SHORT_FRAME_MAX, RECEIPT_TIMEOUT).await;
        match receipt.map(|frame| sending.on_receipt(&frame)) {
            Ok(Some(Ok(()))) => Ok(()),
            Ok(Some(Err(refusal))) => Err(Error::NotDelivered { member, reason: refusal.reason().to_owned() }),
            Ok(None) => Err(Error::Unconfirmed {
                member,
                reason: "its receipt was changed on the way".to_owned(),
            }),
            Err(error) => Err(Error::Unconfirmed { member, reason: describe_io_error(&error, to) }),
        }
    }

    /// Waits for the next long message, and acknowledges it. Each message goes to only one caller. If nobody takes a
    /// message within 10 s, its sender gets an error. Nothing is lost if the wait is cancelled.
    ///
    /// # Errors
    /// [`Error::Config`] unless [`long_messages`](Config::long_messages) is set, or [`Error::Ended`].
    pub async fn receive_long(&self) -> Result<LongMessage, Error> {
        let inbox = self.with(|driver| driver.long_messages.inbox.clone()).await?;
        let inbox = inbox.ok_or_else(|| {
            Error::config(
                "long_messages",
                "this agent accepts none: restart it with long_messages = true",
            )
        })?;

        tokio::select! {
            message = inbox.take() => Ok(message),
            () = self.handle.closed() => Err(Error::Ended),
        }
    }
}

/// Does the handshake and writes the whole message. Returns the state that is needed to read the receipt. After an
/// error, the receiver cannot have the whole message.
async fn transmit(
    identity: &Identity,
    link: &mut Link,
    to: SocketAddr,
    payload: Bytes,
) -> Result<MessageSender, String> {
    let io_reason = |error| describe_io_error(&error, to);
    let refusal_reason = |refusal: Refusal| refusal.reason().to_owned();

    let (handshake, hello) = SenderHandshake::new(identity, to, payload).map_err(refusal_reason)?;
    link.write(&hello).await.map_err(io_reason)?;
    let reply = link.read(SHORT_FRAME_MAX, FRAME_TIMEOUT).await.map_err(io_reason)?;
    let mut sending = handshake.on_reply(&reply).map_err(refusal_reason)?;

    while let Some(frame) = sending.next_frame() {
        link.write(&frame.map_err(refusal_reason)?).await.map_err(io_reason)?;
    }

    Ok(sending)
}

/// Describes an error of the connection for the user, with a remedy where one is known.
fn describe_io_error(error: &io::Error, to: SocketAddr) -> String {
    if let Some(DiagnosedFailure(text)) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        return text.clone();
    }

    match error.kind() {
        ErrorKind::ConnectionRefused => {
            format!("nothing listens at TCP {to}: set long_messages on that member, and open or map the port")
        }
        ErrorKind::TimedOut => format!("no response from TCP {to} in time: check the member and the firewall"),
        ErrorKind::UnexpectedEof => format!("the connection to TCP {to} was closed: check that the member runs"),
        ErrorKind::InvalidData => Refusal::Unreadable.reason().to_owned(),
        _ => format!("TCP {to}: {error}"),
    }
}

impl Driver {
    /// Returns this agent's address, network and keys, which the handshake needs.
    fn identity(&self) -> Identity {
        Identity {
            address: self.node.local(),
            cluster: self.node.config().cluster,
            keyring: self.keyring.clone(),
        }
    }
}
