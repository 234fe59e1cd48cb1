//! Carries a long message in datagrams, if no connection to its receiver can be opened. As an upload (`uploads`), it
//! gets around a blocked link by way of a third member.
//!
//! The upload ends when the receiving agent has the whole message. The sender then keeps asking whether the application
//! there has taken it.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::protocol::Refusal;
use super::{LongMessage, TAKE_TIMEOUT};
use crate::parts::PartReply;
use crate::uploads::{UploadId, UploadKind};
use crate::{Agent, Driver, Error};

/// The longest time for a relayed message. The largest one needs it at a round trip of half a second.
const RELAY_TIMEOUT: Duration = Duration::from_secs(300);

/// The pause between two questions whether the message was taken.
const VERDICT_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Agent {
    /// Sends a long message in datagrams to the member at `to`, whose name is `member`.
    pub(super) async fn relay_long(&self, to: SocketAddr, member: String, payload: Bytes) -> Result<(), Error> {
        let prepare = move |driver: &mut Driver| {
            let (number, transfer) = driver.prepare_upload(to, UploadKind::LongMessage, payload);
            (transfer, driver.prepare_verdict_question(to, number))
        };
        let (transfer, question) = self.with(prepare).await?;

        let send = async {
            let mut reply = self.upload(to, &transfer).await?;
            while reply == Some(PartReply::Complete) {
                sleep(VERDICT_POLL_INTERVAL).await;
                reply = question.send_first_part(self).await?;
            }
            Ok(reply)
        };

        let reason = match timeout(RELAY_TIMEOUT, send).await {
            Ok(Ok(Some(PartReply::Taken))) => return Ok(()),
            Ok(Ok(Some(PartReply::NotTaken))) => Refusal::NotTaken.reason(),
            Ok(Ok(Some(PartReply::Disabled))) => "it accepts none: set long_messages on that member",
            Ok(Err(error @ (Error::OldMember(_) | Error::NotDelivered { .. }))) => return Err(error),
            Ok(_) | Err(_) => {
                let reason = "no connection could be opened, and the way through a third member broke off".to_owned();
                return Err(Error::Unconfirmed { member, reason });
            }
        };
        Err(Error::NotDelivered { member, reason: reason.to_owned() })
    }
}

impl Driver {
    /// Returns the total size of the relayed messages that wait for the application, or `None` if this agent accepts no
    /// long messages.
    pub(crate) fn waiting_relayed_bytes(&self) -> Option<usize> {
        self.long_messages.inbox.as_ref()?;
        Some(self.long_messages.relayed_bytes)
    }

    /// Offers a relayed message to the application, and later records whether it was taken.
    pub(crate) fn offer_relayed_long_message(&mut self, id: UploadId, payload: Bytes) {
        let Some(inbox) = self.long_messages.inbox.clone() else {
            return;
        };

        let len = payload.len();
        self.long_messages.relayed_bytes += len;
        let record = move |driver: &mut Driver, is_taken: bool| {
            driver.long_messages.relayed_bytes -= len;
            driver.long_messages.received += u64::from(is_taken);
            driver.long_messages.refused += u64::from(!is_taken);

            let verdict = if is_taken {
                PartReply::Taken
            } else {
                PartReply::NotTaken
            };
            driver.uploads.set_verdict(id, verdict);
        };

        let (address, _) = id;
        let message = LongMessage { who: self.member_name(address), address, payload };
        let agent = self.network.agent.clone();
        while self.long_messages.offers.try_join_next().is_some() {}
        self.long_messages.offers.spawn(async move {
            let is_taken = inbox.offer(message, TAKE_TIMEOUT).await;
            // This fails only if the agent has ended.
            let _ = agent.with(move |driver| record(driver, is_taken)).await;
        });
    }
}
