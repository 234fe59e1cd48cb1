//! Sends short messages to one member: confirmed and by way of a third member if necessary, or as one datagram.

use std::time::Duration;

use bytes::Bytes;
use gossip_core::{Command, CommandError, event_payload_max};
use tokio::time::timeout;

use crate::history::EventKind;
use crate::parts::PartReply;
use crate::uploads::UploadKind;
use crate::{Agent, Driver, Error, Target};

/// The longest time that a relayed message waits for its confirmation, or for room at its receiver.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Options for [`Agent::send_with`], and for `send_long_with`. The default behaves like the methods without options.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SendOptions {
    /// By default, short messages are relayed and long ones are not.
    pub(crate) relay: Option<bool>,
}

impl SendOptions {
    /// Sets whether the message goes through a third member when the direct link is blocked. That is the default for a
    /// short message. Without it, a short message is one datagram that nobody confirms, and may be lost.
    #[must_use]
    pub const fn relay(mut self, relay: bool) -> Self {
        self.relay = Some(relay);
        self
    }
}

impl Agent {
    /// Sends a message to a member, and waits until that member's agent has it. Each process
    /// of the receiver gets it at most once.
    ///
    /// # Errors
    /// After [`Error::Unconfirmed`], the message may have been delivered. After any other error it was not: the member
    /// is unknown, not alive or no agent, or the payload is too long.
    pub async fn send(&self, to: impl Into<Target>, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        self.send_with(to, payload, SendOptions::default()).await
    }

    /// Like [`send`](Self::send), with the choice of a single datagram that may be lost.
    ///
    /// # Errors
    /// The same as for `send`.
    pub async fn send_with(
        &self,
        to: impl Into<Target>,
        payload: impl AsRef<[u8]>,
        options: SendOptions,
    ) -> Result<(), Error> {
        let member: Target = to.into();
        let label = member.label().to_owned();
        let payload = Bytes::copy_from_slice(payload.as_ref());
        let prepare = move |driver: &mut Driver| -> Result<_, Error> {
            let address = driver.find_live(&member)?;
            let max = event_payload_max::<std::net::SocketAddr>(driver.node.config());
            if payload.len() > max {
                return Err(CommandError::PayloadTooLong { len: payload.len(), max }.into());
            }

            if address == driver.node.local() {
                driver.append_line(address, EventKind::Message { payload });
                Ok(None)
            } else if options.relay == Some(false) {
                driver.command(Command::Send { to: address, payload })?;
                Ok(None)
            } else {
                let (_, transfer) = driver.prepare_upload(address, UploadKind::Message, payload);
                Ok(Some((address, transfer)))
            }
        };
        let Some((address, transfer)) = self.with(prepare).await?? else {
            return Ok(());
        };

        match timeout(CONFIRMATION_TIMEOUT, self.upload(address, &transfer)).await {
            Ok(Ok(Some(PartReply::Complete))) => Ok(()),
            Ok(Err(error @ (Error::OldMember(_) | Error::NotDelivered { .. }))) => Err(error),
            // This includes the end of this agent, which can come after the message has arrived.
            Ok(_) | Err(_) => Err(Error::Unconfirmed {
                member: label,
                reason: "no confirmation came, directly or through a third member: check that it runs".to_owned(),
            }),
        }
    }
}
