//! Encodes and decodes the items and messages that wire version 2 adds, mostly for repairing lost events and for
//! relaying.
//!
//! In the layout below, `v` marks a varint.
//!
//! ```text
//!  items: tag, length v, then
//!      1 stamp      value v: belongs to the next item, a rumor
//!      2 progress   life v, floor v
//!      3 poll       first v, end v: after `progress`, on a Ping
//!      4 service    bytes
//!  kinds: length v, then
//!    128 Repair     nothing: the items are events of the sender
//!    129 Receipt    token v, uptime v (ms), flags u8 (1 = asks for Owed, 2 = asks to poll all members),
//!                   holes as (distance v, length v)
//!    130 Owed       life v, first v, the uptime v of the receipt
//!    131 Service    bytes
//!    132 Relay      flags u8 (1 = respond on this way), the receiver's address, a datagram from its kind on
//!    133 Relayed    the same with the sender's address
//!    134 Ask        nothing: the item is a query of the sender, which the receiver does not pass on
//!    135 Killed     the address of a member whose process has ended, its incarnation v
//! ```
//! An extension that cannot be read is skipped, like an unknown one.

use alloc::vec::Vec;
use core::ops::Range;

use super::{Reader, VARINT32_MAX, Writer};
use crate::model::address::Address;
use crate::model::member::INCARNATION_MAX;

/// First version that has extensions.
pub(crate) const EXTENSIONS_VERSION_MIN: u8 = 2;

pub(crate) const KIND_REPAIR: u8 = 128;
pub(crate) const KIND_RECEIPT: u8 = 129;
pub(crate) const KIND_OWED: u8 = 130;
pub(crate) const KIND_SERVICE: u8 = 131;
pub(crate) const KIND_RELAY: u8 = 132;
pub(crate) const KIND_RELAYED: u8 = 133;
pub(crate) const KIND_ASK: u8 = 134;
pub(crate) const KIND_KILLED: u8 = 135;

/// The maximum number of holes in a receipt. This many fit into the shortest datagram.
pub(crate) const HOLES_MAX: usize = 32;

const TAG_STAMP: u8 = 1;
const TAG_PROGRESS: u8 = 2;
const TAG_POLL: u8 = 3;
const TAG_SERVICE: u8 = 4;

/// The exclusive upper limit for the event numbers of one life.
const EVENT_NUMBERS_END: u64 = 1 << 32;

/// An extension item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extension<'a> {
    /// A number that the application attached to the event that follows, such as a Lamport time.
    Stamp(u64),
    /// The sender no longer holds its events below the number `floor`.
    Progress { life: u32, floor: u64 },
    /// The sender asks which of its events `first..end` the receiver lacks.
    Poll { first: u64, end: u64 },
    /// A message between drivers, the programs that run the nodes.
    Service(&'a [u8]),
}

impl<'a> Extension<'a> {
    /// Decodes an extension item. Returns `None` if the tag is unknown or the body cannot be read.
    pub(super) fn read(tag: u8, body: &'a [u8]) -> Option<Self> {
        let reader = &mut Reader::new(body);
        Some(match tag {
            TAG_STAMP => Self::Stamp(reader.varint()?),
            TAG_PROGRESS => Self::Progress {
                life: reader.varint32()?,
                floor: read_event_number(reader)?,
            },
            TAG_POLL => Self::Poll {
                first: read_event_number(reader)?,
                end: read_event_number(reader)?,
            },
            TAG_SERVICE => Self::Service(body),
            _ => return None,
        })
    }

    pub(super) fn write(&self, writer: &mut Writer<'_>) -> Option<()> {
        let (tag, values): (u8, &[u64]) = match *self {
            Self::Stamp(stamp) => (TAG_STAMP, &[stamp]),
            Self::Progress { life, floor } => (TAG_PROGRESS, &[life.into(), floor]),
            Self::Poll { first, end } => (TAG_POLL, &[first, end]),
            Self::Service(bytes) => return writer.u8(TAG_SERVICE).and_then(|()| writer.string(bytes)),
        };

        let mut buffer = [0; 2 * super::VARINT64_MAX];
        let mut body = Writer::new(&mut buffer);
        values.iter().try_for_each(|&value| body.varint(value))?;
        writer.u8(tag)?;
        writer.string(body.written())
    }
}

/// A message that tells the origin of events which of them the sender lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Receipt {
    /// The sequence number of the `Ping` that carried the poll, or 0 if the receipt answers no poll.
    pub(crate) token: u32,
    /// The time since the sender started.
    pub(crate) uptime_ms: u64,
    /// True if the sender asks for an `Owed` message, which names the first event since the sender's start.
    pub(crate) wants_owed: bool,
    /// True if the sender cannot pass one of the events on because it is too long, and so asks the origin to poll all
    /// members.
    pub(crate) wants_polls: bool,
    /// The first holes in the polled range, ascending.
    pub(crate) holes: Vec<Range<u64>>,
}

impl Receipt {
    pub(crate) fn read(body: &[u8]) -> Option<Self> {
        let reader = &mut Reader::new(body);
        let token = reader.varint32()?;
        let uptime_ms = reader.varint()?;
        let flags = reader.u8()?;

        let mut holes: Vec<Range<u64>> = Vec::new();
        while !reader.rest().is_empty() && holes.len() < HOLES_MAX {
            let start = holes.last().map_or(0, |hole| hole.end) + read_event_number(reader)?;
            holes.push(start..start + read_event_number(reader)?);
        }

        Some(Self {
            token,
            uptime_ms,
            wants_owed: flags & 1 != 0,
            wants_polls: flags & 2 != 0,
            holes,
        })
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let flags = u64::from(self.wants_owed) | u64::from(self.wants_polls) << 1;
        let mut values = alloc::vec![self.token.into(), self.uptime_ms, flags];

        let mut previous_end = 0;
        for hole in &self.holes {
            values.extend([hole.start - previous_end, hole.end - hole.start]);
            previous_end = hole.end;
        }

        encode_varints(&values)
    }
}

/// A message that tells a member the number of the first event that the sender started since that member's own start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owed {
    /// The life of the sender to which the event number belongs.
    pub(crate) life: u32,
    pub(crate) first: u64,
    /// The uptime from the `Receipt` that this message answers.
    pub(crate) uptime_ms: u64,
}

impl Owed {
    pub(crate) fn read(body: &[u8]) -> Option<Self> {
        let reader = &mut Reader::new(body);
        Some(Self {
            life: reader.varint32()?,
            first: read_event_number(reader)?,
            uptime_ms: reader.varint()?,
        })
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        encode_varints(&[self.life.into(), self.first, self.uptime_ms])
    }
}

/// A message that goes through a third member, the helper.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Relay<'a, A> {
    /// True if the receiver is to respond through the same helper.
    pub(crate) opens_route: bool,
    /// The final receiver on the way to the helper, and the original sender on the way from the helper.
    pub(crate) peer: A,
    /// The datagram without its header.
    pub(crate) body: &'a [u8],
}

impl<'a, A: Address> Relay<'a, A> {
    /// The maximum number of bytes that wrapping adds on either leg: kind, incarnation, digest, length, flags and
    /// address.
    pub(crate) const OVERHEAD_MAX: usize = 1 + VARINT32_MAX + 4 + 3 + 1 + A::ENCODED_MAX;

    pub(crate) fn read(body: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(body);
        Some(Self {
            opens_route: reader.u8()? & 1 != 0,
            peer: reader.address()?,
            body: reader.rest(),
        })
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let mut bytes = alloc::vec![0; 1 + A::ENCODED_MAX];
        let mut writer = Writer::new(&mut bytes);
        writer
            .u8(self.opens_route.into())
            .and(writer.address(&self.peer))
            .expect("there is room for any address");

        let len = writer.len();
        bytes.truncate(len);
        bytes.extend_from_slice(self.body);
        bytes
    }
}

/// A notice that a member's process has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Killed<A> {
    pub(crate) addr: A,
    pub(crate) incarnation: u32,
}

impl<A: Address> Killed<A> {
    pub(crate) fn read(body: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(body);
        Some(Self {
            addr: reader.address()?,
            incarnation: reader
                .varint32()
                .filter(|&incarnation| incarnation <= INCARNATION_MAX)?,
        })
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let mut bytes = alloc::vec![0; A::ENCODED_MAX + VARINT32_MAX];
        let mut writer = Writer::new(&mut bytes);
        writer
            .address(&self.addr)
            .and(writer.varint(self.incarnation.into()))
            .expect("there is room for any address");

        let len = writer.len();
        bytes.truncate(len);
        bytes
    }
}

/// Reads an event number, and refuses one above `EVENT_NUMBERS_END`.
fn read_event_number(reader: &mut Reader<'_>) -> Option<u64> {
    reader.varint().filter(|&number| number <= EVENT_NUMBERS_END)
}

/// Encodes the values as consecutive varints.
fn encode_varints(values: &[u64]) -> Vec<u8> {
    let mut bytes = alloc::vec![0; values.len() * super::VARINT64_MAX];
    let mut writer = Writer::new(&mut bytes);
    values
        .iter()
        .try_for_each(|&value| writer.varint(value))
        .expect("there is room for the longest form");
    let len = writer.len();
    bytes.truncate(len);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_have_their_documented_bytes() {
        for (item, bytes) in [
            (Extension::Stamp(300), &[1, 2, 0xac, 2][..]),
            (Extension::Progress { life: 7, floor: 9 }, &[2, 2, 7, 9]),
            (Extension::Poll { first: 9, end: 128 }, &[3, 3, 9, 0x80, 1]),
            (Extension::Service(b"hi"), &[4, 2, b'h', b'i']),
        ] {
            let mut buffer = [0; 16];
            let mut writer = Writer::new(&mut buffer);
            item.write(&mut writer).unwrap();
            assert_eq!(writer.written(), bytes);
            assert_eq!(Extension::read(bytes[0], &bytes[2..]), Some(item));
        }
    }

    #[test]
    fn messages_have_their_documented_bytes() {
        let holes = alloc::vec![3..4, 10..12];
        let receipt = Receipt {
            token: 5,
            uptime_ms: 6,
            wants_owed: true,
            wants_polls: false,
            holes,
        };
        assert_eq!(Receipt { wants_polls: true, ..receipt.clone() }.to_bytes()[2], 3);
        assert_eq!(receipt.to_bytes(), [5, 6, 1, 3, 1, 6, 2]);
        assert_eq!(Receipt::read(&receipt.to_bytes()), Some(receipt));
        assert_eq!(Receipt::read(&encode_varints(&[5, 6, 1, u64::MAX, 1])), None);

        let owed = Owed { life: 1, first: 2, uptime_ms: 3 };
        assert_eq!(
            (owed.to_bytes(), Owed::read(&[1, 2, 3])),
            (alloc::vec![1, 2, 3], Some(owed))
        );

        let killed = Killed { addr: 7_u16, incarnation: 256 };
        assert_eq!(killed.to_bytes(), [0, 7, 0x80, 2]);
        assert_eq!(Killed::read(&killed.to_bytes()), Some(killed));
        let forged = Killed { incarnation: INCARNATION_MAX + 1, ..killed };
        assert_eq!(Killed::<u16>::read(&forged.to_bytes()), None);

        let relay = Relay { opens_route: true, peer: 7_u16, body: b"hi" };
        assert_eq!(
            (relay.to_bytes(), Relay::read(b"\x01\x00\x07hi")),
            (b"\x01\x00\x07hi".into(), Some(relay))
        );
    }
}
