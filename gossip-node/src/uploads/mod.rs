//! Carries bytes reliably to one member, in datagrams that get around a broken link. Such an *upload* is a message
//! that may be relayed.
//!
//! `parts` has the transfer itself, and `store` the receiver's memory.

mod store;

use std::net::SocketAddr;

use bytes::Bytes;

use crate::history::EventKind;
use crate::parts::{Part, PartReply, Transfer};
use crate::versions::PeerKind;
use crate::{Agent, Driver, Error};
#[cfg(feature = "long-messages")]
pub(crate) use store::UploadId;
pub(crate) use store::UploadStore;

/// The `kind` of an empty part that asks what has become of the finished upload with its `id`. It never starts an
/// upload, so it cannot deliver a message again to a receiver that has restarted.
const VERDICT_QUESTION: u8 = 3;

/// The purpose of an upload. The discriminant is the `kind` of its parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UploadKind {
    /// A message of the size of a datagram, for the history.
    Message = 1,
    /// A long message that could not go over TCP.
    #[cfg(feature = "long-messages")]
    LongMessage = 2,
}

impl UploadKind {
    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Message),
            #[cfg(feature = "long-messages")]
            2 => Some(Self::LongMessage),
            _ => None,
        }
    }

    /// Returns the greatest length of one upload.
    const fn len_max(self) -> usize {
        match self {
            Self::Message => crate::socket::DATAGRAM_MAX,
            #[cfg(feature = "long-messages")]
            Self::LongMessage => crate::LONG_MESSAGE_MAX,
        }
    }

    /// Returns the memory that all uploads of this kind may take at their receiver.
    const fn memory_max(self) -> usize {
        match self {
            Self::Message => 1 << 20,
            #[cfg(feature = "long-messages")]
            Self::LongMessage => 2 * crate::LONG_MESSAGE_MAX,
        }
    }
}

impl Driver {
    /// Prepares an upload to a member. Returns its number and its transfer.
    pub(crate) fn prepare_upload(&mut self, to: SocketAddr, kind: UploadKind, whole: Bytes) -> (u64, Transfer) {
        let number = self.calls.next_id(self.wall_clock.now_ms());
        (number, self.transfer(to, number, kind as u8, whole))
    }

    /// Prepares the question to a member what has become of the upload with this number.
    #[cfg(feature = "long-messages")]
    pub(crate) fn prepare_verdict_question(&mut self, to: SocketAddr, number: u64) -> Transfer {
        self.transfer(to, number, VERDICT_QUESTION, Bytes::new())
    }

    /// Stores a received part of an upload, and delivers a message that it completes. Returns the reply, or `None` to
    /// refuse the part.
    pub(crate) fn on_upload_part(&mut self, from: SocketAddr, part: Bytes) -> Option<PartReply> {
        let now = self.now();
        let part = Part::decode(part)?;
        let id = (from, part.id);
        if part.kind == VERDICT_QUESTION {
            return self.uploads.verdict(id);
        }

        let Some(kind) = UploadKind::from_byte(part.kind) else {
            return Some(PartReply::Disabled);
        };
        let waiting_bytes = match kind {
            UploadKind::Message => 0,
            #[cfg(feature = "long-messages")]
            UploadKind::LongMessage => match self.waiting_relayed_bytes() {
                Some(bytes) => bytes,
                None => return Some(PartReply::Disabled),
            },
        };
        let reply = self.uploads.add_part(now, from, (kind, part), waiting_bytes)?;

        match kind {
            UploadKind::Message => {
                if let Some(payload) = self.uploads.take(now, id, kind) {
                    self.append_line(from, EventKind::Message { payload });
                }
            }
            #[cfg(feature = "long-messages")]
            UploadKind::LongMessage => {
                if let Some(payload) = self.uploads.take(now, id, kind) {
                    self.offer_relayed_long_message(id, payload);
                }
            }
        }
        Some(reply)
    }
}

impl Agent {
    /// Sends all of an upload to the member at `to`, and waits as long as that member has no room for it. Returns the
    /// reply which says that the whole has arrived, or `None` if the member has refused it.
    ///
    /// Fails with [`Error::OldMember`] or [`Error::NotDelivered`] if the member takes no uploads.
    pub(crate) async fn upload(&self, to: SocketAddr, transfer: &Transfer) -> Result<Option<PartReply>, Error> {
        let send = async {
            match transfer.send_first_part(self).await? {
                Some(PartReply::Stored) => transfer.send_parts(self, 1).await,
                reply => Ok(reply),
            }
        };

        // A member that takes no uploads is silent. It is asked beside the upload, so that others lose no round trip.
        let handle = self.handle.downgrade();
        let lacks_uploads = async {
            match handle.peer_kind(to).await {
                Ok(PeerKind::CoreOnly) => Ok(()),
                Err(error @ Error::OldMember(_)) => Err(error),
                Ok(PeerKind::Agent) | Err(_) => std::future::pending().await,
            }
        };

        tokio::select! {
            biased;
            result = send => return result,
            result = lacks_uploads => result?,
        }

        let member = self.with(move |driver| driver.member_name(to)).await?;
        let reason =
            "it is built on gossip-core alone, and takes only what is sent in one datagram, without relay".to_owned();
        Err(Error::NotDelivered { member, reason })
    }
}
