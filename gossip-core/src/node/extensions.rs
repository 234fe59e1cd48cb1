//! Dispatches the extensions: the items and message kinds that state their length, so that a node can skip those that
//! it does not know.

use bytes::Bytes;

use super::Node;
use crate::api::Event;
use crate::base::time::Instant;
use crate::model::address::Address;
use crate::wire::extension::{
    Extension, KIND_KILLED, KIND_OWED, KIND_RECEIPT, KIND_RELAY, KIND_RELAYED, KIND_SERVICE, Killed, Owed, Receipt,
    Relay,
};
use crate::wire::{Items, Message};

/// Extension items of one datagram.
#[derive(Debug, Default)]
pub(super) struct ExtensionItems<'a> {
    /// The sender's life, and the event number below which it no longer holds its events.
    progress: Option<(u32, u64)>,
    /// The first and the end of the range of event numbers that the sender asks about.
    poll: Option<(u64, u64)>,
    /// The payload of a message from the sender's driver.
    service: Option<&'a [u8]>,
}

impl<'a> ExtensionItems<'a> {
    /// Collects the extensions that precede the next ordinary item. Returns the stamp for that item, or 0 if it has
    /// none.
    #[inline]
    pub(super) fn collect<A: Address>(&mut self, items: &mut Items<'a, A>) -> u64 {
        let mut stamp = 0;
        while let Some(extension) = items.next_extension() {
            match extension {
                Extension::Stamp(value) => stamp = value,
                Extension::Progress { life, floor } => self.progress = Some((life, floor)),
                Extension::Poll { first, end } => self.poll = Some((first, end)),
                Extension::Service(payload) => self.service = Some(payload),
            }
        }
        stamp
    }
}

impl<A: Address> Node<A> {
    /// Handles the extensions in a datagram from a live member. Returns true if the message is fully handled, and false
    /// if the caller still has to process it as an ordinary message.
    pub(super) fn on_extensions(
        &mut self,
        now: Instant,
        from: A,
        message: &Message<'_, A>,
        extensions: &ExtensionItems<'_>,
    ) -> bool {
        if let Some(payload) = extensions.service {
            self.respond_to_hello(now, from, payload);
            self.events
                .push_back(Event::ServiceMessage { from, payload: Bytes::copy_from_slice(payload) });
        }

        if let Some((life, floor)) = extensions.progress {
            // A `Ping` with a poll is answered by a `Receipt` instead of an `Ack`.
            if let (Message::Ping { seq }, Some((first, end))) = (*message, extensions.poll) {
                self.on_progress(now, (from, life), floor, Some((seq, first..end)));
                return true;
            }
            self.on_progress(now, (from, life), floor, None);
        }

        match *message {
            Message::Extension { kind: KIND_RECEIPT, body } if let Some(receipt) = Receipt::read(body) => {
                self.on_receipt(now, from, receipt);
            }
            Message::Extension { kind: KIND_OWED, body } if let Some(owed) = Owed::read(body) => {
                self.on_owed(now, from, owed);
            }
            Message::Extension { kind: KIND_SERVICE, body } => {
                self.events
                    .push_back(Event::ServiceMessage { from, payload: Bytes::copy_from_slice(body) });
            }
            Message::Extension { kind: KIND_RELAY, body } if let Some(relay) = Relay::read(body) => {
                self.on_relay(from, relay);
            }
            Message::Extension { kind: KIND_RELAYED, body } if let Some(relay) = Relay::read(body) => {
                self.on_relayed(now, from, relay);
            }
            Message::Extension { kind: KIND_KILLED, body } if let Some(notice) = Killed::read(body) => {
                self.on_notice(now, from, notice);
            }
            Message::Ack { seq } => self.on_poll_ack(from, seq),
            _ => {}
        }

        matches!(*message, Message::Extension { kind, .. } if kind <= KIND_KILLED)
    }
}
