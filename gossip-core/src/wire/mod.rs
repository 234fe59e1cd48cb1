//! Encodes and decodes the datagrams of the gossip protocol, in wire format version 2. `docs/dev/protocol.md` explains
//! the messages, and `docs/dev/wire.md` must agree with this layout.
//!
//! ```text
//!  byte 0        1         2..4            4..8                      8
//!  +---------+---------+---------------+-------------------------+--------+-------------------------------+
//!  | magic   | version | cluster tag   | CRC-32 of all the other | kind   | sender: incarnation v, digest |
//!  | 'h' 68h | 02h     | u16           | bytes of the datagram   |        | u32 of its knowledge          |
//!  +---------+---------+---------------+-------------------------+--------+-------------------------------+
//!  then the fields of the kind:
//!    1 Ping      seq v                        7 Join      seq v
//!    2 Ack       seq v                        8 Members   nothing
//!    3 PingReq   seq v, target address        9 Leave     nothing
//!    4 Nack      seq v                       10 SyncOpen  bits u8, 2^bits digests u32
//!    5 Gossip    flags u8 (1 = answer)       11 SyncList  bits u8, buckets u64, flags u8 (1 = send your list)
//!    6 Answer    nothing                     12 App       length v, bytes
//!   13 SyncSketch  bits u8, buckets u64, number of the first symbol v, length v, symbols of 13 bytes
//!                  (sum u64, check u32, count u8)
//!   14 SyncMore    bits u8, buckets u64, number of the first symbol v, datagrams u8
//!   15 Response    part u8 (0 received, 1 answer, 2 and 3: acknowledged), query's sequence v, [1: length v, bytes]
//!   16 SyncWant    length v, identities u32
//!   17 Prove       seq v, echo v, receiver's address
//!  64 is added to the kind if the sender asks for short answers
//!  then items until the datagram ends. Each begins with a tag byte, shown here as bits; [x: ...] is present only if x:
//!    update  01 d m  i ss   address (d: as the difference from the previous update's address), [i: incarnation v],
//!                           [ss = Suspect: accuser's address], [m: version v, length v, metadata]
//!                           ss: 0 Alive, 1 Suspect, 2 Dead, 3 Left. Without i, the incarnation is 0.
//!                           m is allowed only with Alive and Suspect, and its version must not be 0
//!    removal 01 01 00 00    address, incarnation v: an application removed this dead member
//!    rumor   10 q0 lr pp    origin's address, sequence v, age v (ms), hops v, [l: lifetime v (ms), not 0], length v,
//!                           payload
//!                           pp is the priority: 0 Normal, 1 High, 2 Urgent, 3 Low.
//!                           q marks a query, and r a query that wants receipts
//!    coord.  11 00 00 00    the sender's network coordinate: error u8 (in 1/64, 1 to 96), height v, adjustment and
//!                           four dimensions as zigzag v (in 2^14 ns, at most 2^19)
//! ```
//! Kinds from 128 and tags `00 xx xx xx` are extensions, which a node skips if it does not know them;
//! see `extension.rs`.
//!
//! A sealed (encrypted) datagram has another header, and an authentication tag at its end. It needs the feature
//! `keyring`; see `sealed`:
//! ```text
//!  +---------+---------+---------------+--------+-------------+--------------+-----------------+-----------------+
//!  | magic   | version | cluster tag   | key id | session     | counter      | kind .. items,  | tag of Poly1305 |
//!  | 'H' 48h | 02h     | u16           | u8     | u64         | u48          | encrypted       | 16 bytes        |
//!  +---------+---------+---------------+--------+-------------+--------------+-----------------+-----------------+
//! ```
//! Integers are in network order. `v` is an unsigned LEB128 varint in its shortest form. The type of an address decides
//! its encoding ([`Address`]).
//!
//! The sender's *digest* summarises the live members and the events that it knows. The `Sync` kinds serve anti-entropy,
//! in which two nodes compare their items bucket by bucket. A *sketch* is a series of *symbols* from which the receiver
//! can decode the items in which the two differ. `Prove` asks a non-member to show that it receives at its address.
//!
//! Decoding accepts exactly what encoding writes, so `encode(decode(x)) == x` for each datagram that can be decoded.
//! Decoding reads the bytes in place and allocates nothing.

mod codec;
pub(crate) mod coordinate;
mod delta;
mod error;
pub(crate) mod extension;
mod header;
mod message;
mod response;
mod rumor;
#[cfg(feature = "keyring")]
pub mod sealed;
mod update;

pub use codec::{Reader, Writer};
pub(crate) use codec::{unzigzag, zigzag};
pub use coordinate::Coordinate;
pub(crate) use delta::PreviousAddress;
pub use error::DecodeError;
#[cfg(feature = "keyring")]
use header::check_version;
pub(crate) use header::{Header, refuse_older};
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub use message::reseal;
pub use message::{Datagram, Encoder, Item, Items, KIND_EXTENSION, Message, Sender, decode, decode_body};
pub use response::{Part, Response};
pub(crate) use rumor::StampedRumor;
pub use rumor::{Rumor, RumorAttributes, RumorKind};
pub use update::Update;

use crate::model::address::Address;

/// The tag that separates clusters on one network. A datagram with another cluster's tag is dropped and counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct ClusterTag(pub u16);

impl ClusterTag {
    /// Returns the tag of the cluster with this name: the low half of its CRC-32.
    ///
    /// Two names have the same tag with probability 2⁻¹⁶. The tag prevents accidents, not attacks.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        Self((crc32fast::hash(name.as_bytes()) & 0xffff) as u16)
    }
}

/// First byte of a plain datagram.
pub const MAGIC: u8 = b'h';

/// First byte of a sealed datagram.
pub const MAGIC_SEALED: u8 = b'H';

/// Version of the format that this code speaks.
pub const VERSION: u8 = 2;

/// Length of the header of a plain datagram.
pub const HEADER_LEN: usize = 8;

/// Length of the header of a sealed datagram.
pub const SEALED_HEADER_LEN: usize = 19;

/// Length of the tag at the end of a sealed datagram.
pub const TAG_LEN: usize = 16;

/// The base-2 logarithm of the maximum number of buckets into which anti-entropy divides a node's items.
pub const BUCKET_BITS_MAX: u8 = 6;

/// Length of a symbol in [`Message::SyncSketch`]: sum, check, count.
pub const SYMBOL_LEN: usize = 13;

/// The maximum number of symbols in a sketch. They can reveal a difference of up to about 1,400 items. A larger
/// difference is sent as lists.
pub const SYMBOLS_MAX: u32 = 2048;

/// The maximum length of a `u32` as a varint.
const VARINT32_MAX: usize = 5;
/// The maximum length of a `u64` as a varint.
const VARINT64_MAX: usize = 10;

/// Returns an upper bound for the bytes between the header and the items.
///
/// The bound holds for the messages that are meant to carry items: the messages of gossip rounds and probes, and lists.
/// An event that does not fit into another message waits for one of these.
#[must_use]
pub const fn message_max<A: Address>() -> usize {
    // Kind, sender, and the longest body: the sequence and address of PingReq, or the 10 bytes of SyncList.
    let body = if VARINT32_MAX + A::ENCODED_MAX > 10 {
        VARINT32_MAX + A::ENCODED_MAX
    } else {
        10
    };
    1 + VARINT32_MAX + 4 + body
}

/// Returns an upper bound for the update that tells a receiver that it is considered suspect, dead or left.
#[must_use]
pub const fn notice_max<A: Address>() -> usize {
    1 + 2 * A::ENCODED_MAX + VARINT32_MAX
}

/// Returns an upper bound for the bytes that a rumor takes in addition to its payload.
#[must_use]
pub const fn rumor_overhead_max<A: Address>() -> usize {
    // Tag, origin, sequence, age, hops, lifetime, length.
    1 + A::ENCODED_MAX + VARINT64_MAX + VARINT32_MAX + 2 + VARINT32_MAX + 3
}
