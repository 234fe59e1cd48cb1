//! Encodes and decodes *rumors*: the copies of events and queries that datagrams carry.

use super::{Reader, Writer};
use crate::model::address::Address;
use crate::model::event::Priority;

/// A copy of an event or query, in the form in which it is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rumor<'a, A> {
    /// Node that started the event.
    pub origin: A,
    /// The event's number among the events of its origin.
    pub sequence: u64,
    /// The event's age in milliseconds, as far as the nodes on the way could measure it.
    pub age_ms: u32,
    /// Hops from the origin to the receiver of this datagram.
    pub hops: u8,
    /// The options that the application chose when it started the event.
    pub attributes: RumorAttributes,
    /// Bytes for the applications.
    pub payload: &'a [u8],
}

/// A rumor and its stamp: a number that the application attached, such as a Lamport time, or 0 for none.
pub(crate) type StampedRumor<'a, A> = (Rumor<'a, A>, u64);

/// The options that an application chooses when it starts an event. The default has the shortest encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RumorAttributes {
    /// Priority.
    pub priority: Priority,
    /// The time for which the event is sent, in milliseconds from its start. It must not be 0. With `None`, the
    /// receiver's `event_lifetime` applies.
    pub lifetime_ms: Option<u32>,
    /// Kind of the event.
    pub kind: RumorKind,
}

/// Kind of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RumorKind {
    /// An event without answers.
    #[default]
    Event,
    /// A query. Its origin waits for answers during its lifetime.
    Query {
        /// True if each member that receives the query sends a receipt to the origin.
        receipts: bool,
    },
}

/// The two high bits of a rumor's tag. Of the other six bits, the lowest two hold the priority, and the following
/// constants name the rest.
pub(super) const TAG_RUMOR: u8 = 0b1000_0000;
/// Set for a query that asks for receipts.
const WANTS_RECEIPTS: u8 = 0b100;
/// Set if the rumor states a lifetime.
const HAS_LIFETIME: u8 = 0b1000;
/// Must be 0.
const RESERVED_BIT: u8 = 0b1_0000;
const IS_QUERY: u8 = 0b10_0000;

/// Longest payload that fits into a datagram of any transport.
const PAYLOAD_MAX: usize = 65_535;

impl<'a, A: Address> Rumor<'a, A> {
    /// Reads the bytes after the tag.
    pub(super) fn read(tag: u8, reader: &mut Reader<'a>) -> Option<Self> {
        let origin = reader.address()?;
        let sequence = reader.varint()?;
        let age_ms = reader.varint32()?;
        let hops = u8::try_from(reader.varint()?).ok()?;
        let lifetime_ms = if tag & HAS_LIFETIME == 0 {
            None
        } else {
            Some(reader.varint32().filter(|&lifetime| lifetime > 0)?)
        };

        let kind = match tag & (IS_QUERY | WANTS_RECEIPTS | RESERVED_BIT) {
            0 => RumorKind::Event,
            IS_QUERY => RumorKind::Query { receipts: false },
            QUERY_WITH_RECEIPTS => RumorKind::Query { receipts: true },
            _ => return None,
        };

        let attributes = RumorAttributes {
            priority: Priority::from_bits(tag),
            lifetime_ms,
            kind,
        };
        Some(Self {
            origin,
            sequence,
            age_ms,
            hops,
            attributes,
            payload: reader.string(PAYLOAD_MAX)?,
        })
    }

    /// Writes the tag and the bytes after it. Returns `None` if they do not fit.
    pub(super) fn write(&self, writer: &mut Writer<'_>) -> Option<()> {
        let RumorAttributes { priority, lifetime_ms, kind } = self.attributes;
        let kind = match kind {
            RumorKind::Event => 0,
            RumorKind::Query { receipts: false } => IS_QUERY,
            RumorKind::Query { receipts: true } => QUERY_WITH_RECEIPTS,
        };
        let lifetime_bit = if lifetime_ms.is_some() { HAS_LIFETIME } else { 0 };
        writer.u8(TAG_RUMOR | priority.bits() | kind | lifetime_bit)?;

        writer.address(&self.origin)?;
        writer.varint(self.sequence)?;
        writer.varint(u64::from(self.age_ms))?;
        writer.varint(u64::from(self.hops))?;
        if let Some(lifetime) = lifetime_ms {
            writer.varint(u64::from(lifetime))?;
        }
        writer.string(self.payload)
    }
}

const QUERY_WITH_RECEIPTS: u8 = IS_QUERY | WANTS_RECEIPTS;
