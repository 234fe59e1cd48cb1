//! Long, reliable messages to one member: a connection for each, encrypted with Noise (feature `long-messages`).

mod inbox;
mod link;
mod protocol;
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

use crate::handle::WeakHandle;
use crate::{Agent, Config, Driver, Error, MemoryNetwork};
use inbox::Inbox;
use link::{Link, Listener};
pub use protocol::LONG_MESSAGE_MAX;
use protocol::{Greeting, Identity, Refusal, SHORT_FRAME_MAX, Sending};

/// Longest time to wait for a frame, for the application to take a message, and for the receipt. Before the receipt,
/// the data in the kernel's buffers still has to travel.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);
const TAKE_TIMEOUT: Duration = Duration::from_secs(10);
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(40);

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

/// The driver's part.
#[derive(Debug)]
pub(crate) struct LongMessages {
    memory: Option<MemoryNetwork>,
    /// `None` if this agent accepts none.
    inbox: Option<Arc<Inbox>>,
    received: u64,
    refused: u64,
}

impl LongMessages {
    /// Listens at `address` in one of `tasks`, if the configuration says so.
    pub(crate) fn new(
        config: &Config,
        (address, memory): (SocketAddr, Option<MemoryNetwork>),
        agent: WeakHandle,
        tasks: &mut JoinSet<()>,
    ) -> Result<Self, Error> {
        let inbox = config.long_messages.then(Arc::default);
        if let Some(inbox) = &inbox {
            let listener = Listener::bind(memory.as_ref(), address).map_err(|error| {
                let reason = format!("cannot listen at TCP {address}: {error}. Free that port, or bind to another");
                Error::config("long_messages", reason)
            })?;
            tasks.spawn(serve::run(listener, agent, Arc::clone(inbox)));
        }
        Ok(Self { memory, inbox, received: 0, refused: 0 })
    }

    pub(crate) const fn counters(&self) -> [(&'static str, u64); 2] {
        [("long_messages_received", self.received), ("long_messages_refused", self.refused)]
    }
}

impl Agent {
    /// Sends up to [`LONG_MESSAGE_MAX`] bytes to a member, by name or address, that has set
    /// [`long_messages`](Config::long_messages). It succeeds when [`receive_long`](Self::receive_long) has returned the
    /// message there, so the two calls must run at the same time. A message is delivered whole and at most once.
    ///
    /// # Errors
    /// After [`Error::Unconfirmed`] the message may have been delivered. After all others it was not:
    /// [`Error::NotDelivered`], a member that is unknown or not alive, or a payload that is too long.
    pub async fn send_long(&self, to: &str, payload: impl Into<Bytes>) -> Result<(), Error> {
        let (to, payload) = (to.to_owned(), payload.into());
        if payload.len() > LONG_MESSAGE_MAX {
            return Err(CommandError::PayloadTooLong { len: payload.len(), max: LONG_MESSAGE_MAX }.into());
        }
        let prepare = move |driver: &mut Driver| {
            let to = driver.find_live(&to)?;
            Ok::<_, Error>((to, driver.who(to), driver.identity(), driver.long.memory.clone()))
        };
        let (to, member, own, memory) = self.with(prepare).await??;
        let (mut link, sending) = match transmit(&own, memory, to, payload).await {
            Ok(sent) => sent,
            Err(reason) => return Err(Error::NotDelivered { member, reason }),
        };
        let receipt = link.read(SHORT_FRAME_MAX, RECEIPT_TIMEOUT).await;
        match receipt.map(|frame| sending.on_receipt(&frame)) {
            Ok(Some(Ok(()))) => Ok(()),
            Ok(Some(Err(refusal))) => Err(Error::NotDelivered { member, reason: refusal.reason().to_owned() }),
            Ok(None) => Err(Error::Unconfirmed { member, reason: "its receipt was changed on the way".to_owned() }),
            Err(error) => Err(Error::Unconfirmed { member, reason: explain(&error, to) }),
        }
    }

    /// Waits for the next long message, and acknowledges it. Each goes to one caller. One that nobody takes within
    /// 10 s fails at its sender. Nothing is lost if the wait is cancelled.
    ///
    /// # Errors
    /// [`Error::Config`] unless [`long_messages`](Config::long_messages) is set, or [`Error::Ended`].
    pub async fn receive_long(&self) -> Result<LongMessage, Error> {
        let inbox = self.with(|driver| driver.long.inbox.clone()).await?;
        let inbox = inbox.ok_or_else(|| {
            Error::config("long_messages", "this agent accepts none: restart it with long_messages = true")
        })?;
        tokio::select! {
            message = inbox.take() => Ok(message),
            () = self.handle.closed() => Err(Error::Ended),
        }
    }
}

/// Writes a whole message. After an error, the receiver cannot have all of it.
async fn transmit(
    own: &Identity,
    memory: Option<MemoryNetwork>,
    to: SocketAddr,
    payload: Bytes,
) -> Result<(Link, Sending), String> {
    let (broken, refused) = (|error| explain(&error, to), |refusal: Refusal| refusal.reason().to_owned());
    let mut link = Link::connect(memory, own.address, to).await.map_err(broken)?;
    let (greeting, hello) = Greeting::new(own, to, payload).map_err(refused)?;
    link.write(&hello).await.map_err(broken)?;
    let reply = link.read(SHORT_FRAME_MAX, FRAME_TIMEOUT).await.map_err(broken)?;
    let mut sending = greeting.on_reply(&reply).map_err(refused)?;
    while let Some(frame) = sending.next_frame() {
        link.write(&frame.map_err(refused)?).await.map_err(broken)?;
    }
    Ok((link, sending))
}

fn explain(error: &io::Error, to: SocketAddr) -> String {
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
    fn identity(&self) -> Identity {
        Identity { address: self.node.local(), cluster: self.node.config().cluster, keyring: self.keyring.clone() }
    }
}
