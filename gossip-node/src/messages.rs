//! Sends short messages to one member: as one datagram, or confirmed and by way of a third member if necessary.

use std::time::Duration;

use bytes::Bytes;
use gossip_core::{Command, CommandError, event_payload_max};
use tokio::time::timeout;

use crate::history::EventKind;
use crate::parts::PartReply;
use crate::uploads::UploadKind;
use crate::{Agent, Driver, Error};

/// The longest time that a relayed message waits for its confirmation, or for room at its receiver.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Options for [`Agent::send_with`], and for `send_long_with`. The default behaves like the methods without options.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SendOptions {
    pub(crate) relay: bool,
}

impl SendOptions {
    /// If true, the message goes through a third member when the direct link is blocked, and the call succeeds only if
    /// the receiver confirms it. Each process of the receiver gets it at most once.
    #[must_use]
    pub const fn relay(mut self, relay: bool) -> Self {
        self.relay = relay;
        self
    }
}

impl Agent {
    /// Sends a message to a member, which is given by name or address. Like any datagram, the message may be lost.
    ///
    /// # Errors
    /// Fails if the member is unknown or not alive, or if the payload is too long.
    pub async fn send(&self, to: &str, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        let to = to.to_owned();
        let payload = Bytes::copy_from_slice(payload.as_ref());
        let send = move |driver: &mut Driver| {
            let prefer_live = true;
            let to = driver.find_member(&to, prefer_live)?;
            if to == driver.node.local() {
                // A message to this agent itself goes straight into its history.
                driver.append_line(to, EventKind::Message { payload });
            } else {
                driver.command(Command::Send { to, payload })?;
            }
            Ok(())
        };

        self.with(send).await?
    }

    /// Like [`send`](Self::send), with the choice to get around a blocked link.
    ///
    /// # Errors
    /// The same as for `send`. With [`relay`](SendOptions::relay), [`Error::Unconfirmed`] means that the message may
    /// have been delivered, and any other error that it was not.
    pub async fn send_with(&self, to: &str, payload: impl AsRef<[u8]>, options: SendOptions) -> Result<(), Error> {
        if !options.relay {
            return self.send(to, payload).await;
        }

        let member = to.to_owned();
        let payload = Bytes::copy_from_slice(payload.as_ref());
        let prepare = move |driver: &mut Driver| -> Result<_, Error> {
            let address = driver.find_live(&member)?;
            let max = event_payload_max::<std::net::SocketAddr>(driver.node.config());
            if payload.len() > max {
                return Err(CommandError::PayloadTooLong { len: payload.len(), max }.into());
            }

            let (_, transfer) = driver.prepare_upload(address, UploadKind::Message, payload);
            Ok((address, transfer))
        };
        let (address, transfer) = self.with(prepare).await??;

        match timeout(CONFIRMATION_TIMEOUT, self.upload(address, &transfer)).await {
            Ok(Ok(Some(PartReply::Complete))) => Ok(()),
            Ok(Err(error @ (Error::OldMember(_) | Error::NotDelivered { .. }))) => Err(error),
            // This includes the end of this agent, which can come after the message has arrived.
            Ok(_) | Err(_) => Err(Error::Unconfirmed {
                member: to.to_owned(),
                reason: "no confirmation came, directly or through a third member: check that it runs".to_owned(),
            }),
        }
    }
}
