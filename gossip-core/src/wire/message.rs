//! Decodes datagrams into typed values, and encodes them again.
//!
//! A datagram holds one `Message`, followed by any number of `Item`s, such as membership updates and events. The parent
//! module shows the byte layout. An item begins with a *tag*, the byte that gives its kind.

use core::marker::PhantomData;

use super::coordinate::Coordinate;
use super::delta::PreviousAddress;
use super::error::DecodeError;
use super::extension::{self, Extension};
use super::response::Response;
use super::rumor::{Rumor, StampedRumor, TAG_RUMOR};
use super::update::{Update, is_update, read_incarnation, read_update, write_update};
use super::{BUCKET_BITS_MAX, ClusterTag, HEADER_LEN, Header, Reader, SYMBOL_LEN, SYMBOLS_MAX, VERSION, Writer};
use crate::model::address::Address;

/// Information about the sender in each datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sender {
    /// The sender's incarnation. Each datagram is also a claim that the sender is alive in this incarnation.
    pub incarnation: u32,
    /// The digest of the live members and the events that the sender knows.
    pub digest: u32,
}

/// Message of a datagram, without its items.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Message<'a, A> {
    /// Asks whether the receiver is alive.
    Ping {
        /// Number that the answer repeats.
        seq: u32,
    },
    /// Reports that the target of a `Ping` or `PingReq` is alive.
    Ack {
        /// Number from the request.
        seq: u32,
    },
    /// Asks a helper to probe a member.
    PingReq {
        /// Number that the answer repeats.
        seq: u32,
        /// The member to probe.
        target: A,
    },
    /// Reports that the target did not answer the helper either (Lifeguard).
    Nack {
        /// Number from the request.
        seq: u32,
    },
    /// Carries the gossip of a round, or an event that is forwarded at once.
    Gossip {
        /// True if the sender wants an `Answer` with the news that it lacks.
        answer: bool,
    },
    /// Answers a `Gossip` message.
    Answer,
    /// Asks a member to admit the sender to its cluster.
    Join {
        /// Number that the answer repeats.
        seq: u32,
    },
    /// Asks a node that is not a live member to show that it receives datagrams at its address.
    Prove {
        /// Number that the answer repeats.
        seq: u32,
        /// Number from the message that this one answers, or 0.
        echo: u32,
        /// Address of the receiver, as the sender sees it.
        to: A,
    },
    /// Lists the members for a new member, in answer to `Join`.
    Members,
    /// Reports that the sender leaves.
    Leave,
    /// Opens an anti-entropy exchange. The sender divides the members and events that it knows into buckets, and sends
    /// a digest of each bucket.
    SyncOpen {
        /// Log2 of the number of buckets.
        bits: u8,
        /// A digest of four bytes for each bucket.
        digests: &'a [u8],
    },
    /// Lists everything that the sender has in some buckets.
    SyncList {
        /// Log2 of the number of buckets.
        bits: u8,
        /// True if the receiver is to list its own items in these buckets.
        want: bool,
        /// A bit mask of the listed buckets.
        buckets: u64,
    },
    /// Carries symbols of a sketch of the sender's items in some buckets. From the sketch, the receiver can decode the
    /// items in which the two nodes differ.
    SyncSketch {
        /// Log2 of the number of buckets.
        bits: u8,
        /// A bit mask of the buckets that the sketch covers.
        buckets: u64,
        /// The index of the first symbol.
        first: u32,
        /// The symbols, [`SYMBOL_LEN`] bytes each.
        symbols: &'a [u8],
    },
    /// Asks for more symbols of a sketch.
    SyncMore {
        /// Log2 of the number of buckets.
        bits: u8,
        /// A bit mask of the buckets that the sketch covers.
        buckets: u64,
        /// The index of the first requested symbol.
        first: u32,
        /// The number of requested datagrams, each full of symbols.
        datagrams: u8,
    },
    /// Asks for items by the hashes of their identities. The datagram also carries the items that the receiver lacks.
    SyncWant {
        /// Four bytes for each item.
        identities: &'a [u8],
    },
    /// Message about a query.
    Response(Response<'a>),
    /// Message between applications.
    App {
        /// The application's bytes.
        payload: &'a [u8],
    },
    /// A message that was added after wire version 1. Even if its kind is unknown, it shows that its sender is alive,
    /// and its items are processed.
    Extension {
        /// The kind of the message, at least [`KIND_EXTENSION`].
        kind: u8,
        /// The contents of the message.
        body: &'a [u8],
    },
}

/// An item that follows the message in a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Item<'a, A> {
    /// A claim about a member.
    Update(Update<'a, A>),
    /// An event.
    Rumor(Rumor<'a, A>),
    /// The network coordinate of the sender.
    Coordinate(Coordinate),
    /// An application removed a member that was dead in this incarnation.
    Removal {
        /// The member.
        addr: A,
        /// The incarnation in which it was dead.
        incarnation: u32,
    },
}

/// A decoded and fully validated datagram.
#[derive(Debug, Clone)]
pub struct Datagram<'a, A> {
    /// Version of the format that the sender speaks.
    pub version: u8,
    /// Information about the sender.
    pub sender: Sender,
    /// True if the sender asks for answers of at most [`SHORT_LEN`](crate::SHORT_LEN) bytes.
    pub wants_short: bool,
    /// The message.
    pub message: Message<'a, A>,
    /// The items.
    pub items: Items<'a, A>,
}

/// An iterator over the items of a datagram.
#[derive(Debug, Clone)]
pub struct Items<'a, A> {
    reader: Reader<'a>,
    /// The address of the previous update, from which the next update may state only its difference.
    previous: PreviousAddress,
    /// True if the datagram's wire version allows extensions.
    allows_extensions: bool,
    address: PhantomData<A>,
}

impl<'a, A: Address> Iterator for Items<'a, A> {
    type Item = Item<'a, A>;
    /// Returns the next item, and skips extensions. All items were validated when the datagram was decoded.
    #[inline(always)]
    fn next(&mut self) -> Option<Item<'a, A>> {
        while !self.reader.rest().is_empty() {
            let tag = self.reader.u8()?;
            if is_update(tag) {
                // `true` says that the bytes are already validated.
                return read_update::<A, true>(tag, &mut self.reader, &mut self.previous).map(Item::Update);
            }
            if let Some(item) = self.read_non_update(tag)? {
                return Some(item);
            }
        }
        None
    }
}

impl<'a, A: Address> Items<'a, A> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.reader.rest().is_empty()
    }

    /// Returns the next known extension, if one precedes the next item.
    #[inline]
    pub(crate) fn next_extension(&mut self) -> Option<Extension<'a>> {
        while self.reader.rest().first()? & TAG_KIND_MASK == TAG_EXTENSION {
            if let Some(extension) = Extension::read(self.reader.u8()?, self.reader.string(STRING_LEN_MAX)?) {
                return Some(extension);
            }
        }
        None
    }

    /// Returns true if the remaining bytes consist of valid items. For speed, it does nothing but check them.
    #[inline(never)]
    fn are_valid(mut self) -> bool {
        while let Some(tag) = self.reader.u8() {
            let valid = if is_update(tag) {
                read_update::<A, false>(tag, &mut self.reader, &mut self.previous).is_some()
            } else {
                self.read_non_update(tag).is_some()
            };
            if !valid {
                return false;
            }
        }
        true
    }

    /// Reads an item that is not an update. Returns `None` if the bytes are not a valid item, and `Some(None)` for an
    /// extension, which it skips.
    #[inline(never)]
    fn read_non_update(&mut self, tag: u8) -> Option<Option<Item<'a, A>>> {
        let reader = &mut self.reader;
        match tag {
            tag if tag & TAG_KIND_MASK == TAG_RUMOR => Rumor::read(tag, reader).map(|rumor| Some(Item::Rumor(rumor))),
            TAG_COORDINATE => Coordinate::read(reader).map(|coordinate| Some(Item::Coordinate(coordinate))),
            TAG_REMOVAL => {
                let addr = reader.address()?;
                let incarnation = read_incarnation(reader)?;
                Some(Some(Item::Removal { addr, incarnation }))
            }
            tag if tag & TAG_KIND_MASK == TAG_EXTENSION && self.allows_extensions => {
                reader.string(STRING_LEN_MAX).map(|_| None)
            }
            _ => None,
        }
    }
}

const KIND_PING: u8 = 1;
const KIND_ACK: u8 = 2;
const KIND_PING_REQ: u8 = 3;
const KIND_NACK: u8 = 4;
const KIND_GOSSIP: u8 = 5;
const KIND_ANSWER: u8 = 6;
const KIND_JOIN: u8 = 7;
const KIND_MEMBERS: u8 = 8;
const KIND_LEAVE: u8 = 9;
const KIND_SYNC_OPEN: u8 = 10;
const KIND_SYNC_LIST: u8 = 11;
const KIND_APP: u8 = 12;
const KIND_SYNC_SKETCH: u8 = 13;
const KIND_SYNC_MORE: u8 = 14;
const KIND_RESPONSE: u8 = 15;
const KIND_SYNC_WANT: u8 = 16;
const KIND_PROVE: u8 = 17;

/// The first extension kind. The kinds from here to 191 are reserved for wire versions after 1. Such a kind is followed
/// by a length and that many bytes.
pub const KIND_EXTENSION: u8 = 128;

/// The flag in the kind byte by which the sender asks for short answers.
const WANTS_SHORT_BIT: u8 = 0b100_0000;

/// The bits of a tag that give the kind of the item.
const TAG_KIND_MASK: u8 = 0b1100_0000;
/// The item kind that is reserved for wire versions after 1. The tag is followed by a length and that many bytes.
const TAG_EXTENSION: u8 = 0b0000_0000;
const TAG_COORDINATE: u8 = 0b1100_0000;
const TAG_REMOVAL: u8 = 0b0101_0000;

/// Longest byte string that fits into a datagram of any transport.
const STRING_LEN_MAX: usize = 65_535;

/// Reads a datagram of `cluster`.
///
/// # Errors
/// Returns a [`DecodeError`] that says why the datagram is refused.
pub fn decode<A: Address>(bytes: &[u8], cluster: ClusterTag) -> Result<Datagram<'_, A>, DecodeError> {
    let (version, body) = Header::new(VERSION, cluster).check(bytes)?;
    decode_body(version, body)
}

/// Reads the part after the header of a datagram of `version`. A sealed datagram contains only this part.
///
/// # Errors
/// Returns [`DecodeError::Malformed`] if the bytes are not valid.
#[inline(always)]
pub fn decode_body<A: Address>(version: u8, body: &[u8]) -> Result<Datagram<'_, A>, DecodeError> {
    read_body(version, Reader::new(body)).ok_or(DecodeError::Malformed)
}

#[inline(always)]
fn read_body<A: Address>(version: u8, mut reader: Reader<'_>) -> Option<Datagram<'_, A>> {
    let extensible = version >= extension::EXTENSIONS_VERSION_MIN;
    let first_byte = reader.u8()?;
    let kind = first_byte & !WANTS_SHORT_BIT;
    let wants_short = first_byte & WANTS_SHORT_BIT != 0;
    let sender = Sender {
        incarnation: read_incarnation(&mut reader)?,
        digest: reader.u32()?,
    };
    let message = if kind >= KIND_EXTENSION && extensible {
        Message::Extension { kind, body: reader.string(STRING_LEN_MAX)? }
    } else {
        read_message(kind, &mut reader)?
    };

    let items = Items {
        reader,
        previous: PreviousAddress::NONE,
        allows_extensions: extensible,
        address: PhantomData,
    };
    if !items.is_empty() && !items.clone().are_valid() {
        return None;
    }

    Some(Datagram { version, sender, wants_short, message, items })
}

#[inline(always)]
fn read_message<'a, A: Address>(kind: u8, reader: &mut Reader<'a>) -> Option<Message<'a, A>> {
    Some(match kind {
        KIND_PING => Message::Ping { seq: reader.varint32()? },
        KIND_ACK => Message::Ack { seq: reader.varint32()? },
        KIND_PING_REQ => Message::PingReq { seq: reader.varint32()?, target: reader.address()? },
        KIND_NACK => Message::Nack { seq: reader.varint32()? },
        KIND_GOSSIP => Message::Gossip { answer: read_flag(reader)? },
        KIND_ANSWER => Message::Answer,
        KIND_JOIN => Message::Join { seq: reader.varint32()? },
        KIND_PROVE => Message::Prove {
            seq: reader.varint32()?,
            echo: reader.varint32()?,
            to: reader.address()?,
        },
        KIND_MEMBERS => Message::Members,
        KIND_LEAVE => Message::Leave,
        KIND_SYNC_OPEN => {
            let bits = read_bucket_bits(reader)?;
            Message::SyncOpen { bits, digests: reader.bytes(4 << bits)? }
        }
        KIND_SYNC_LIST => {
            let (bits, buckets) = read_buckets(reader)?;
            Message::SyncList { bits, want: read_flag(reader)?, buckets }
        }
        KIND_SYNC_SKETCH => {
            let (bits, buckets) = read_buckets(reader)?;
            let first = read_first_symbol(reader)?;
            let symbols = reader
                .string(STRING_LEN_MAX)
                .filter(|bytes| bytes.len().is_multiple_of(SYMBOL_LEN))?;
            Message::SyncSketch { bits, buckets, first, symbols }
        }
        KIND_SYNC_MORE => {
            let (bits, buckets) = read_buckets(reader)?;
            Message::SyncMore {
                bits,
                buckets,
                first: read_first_symbol(reader)?,
                datagrams: reader.u8()?,
            }
        }
        KIND_SYNC_WANT => Message::SyncWant {
            identities: reader
                .string(STRING_LEN_MAX)
                .filter(|bytes| bytes.len().is_multiple_of(4))?,
        },
        KIND_RESPONSE => Message::Response(Response::read(reader)?),
        KIND_APP => Message::App { payload: reader.string(STRING_LEN_MAX)? },
        _ => return None,
    })
}

fn read_flag(reader: &mut Reader<'_>) -> Option<bool> {
    match reader.u8()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

/// Reads the base-2 logarithm of the number of buckets.
fn read_bucket_bits(reader: &mut Reader<'_>) -> Option<u8> {
    reader.u8().filter(|&bits| bits <= BUCKET_BITS_MAX)
}

/// Reads the base-2 logarithm of the number of buckets, and a bit mask of buckets. Refuses a mask that names a bucket
/// beyond that number.
fn read_buckets(reader: &mut Reader<'_>) -> Option<(u8, u64)> {
    let bits = read_bucket_bits(reader)?;
    let buckets = reader.u64()?;
    (bits == BUCKET_BITS_MAX || buckets >> (1_u32 << bits) == 0).then_some((bits, buckets))
}

fn read_first_symbol(reader: &mut Reader<'_>) -> Option<u32> {
    reader.varint32().filter(|&first| first <= SYMBOLS_MAX)
}

/// Writes a datagram into the caller's buffer: first the message, then items.
#[derive(Debug)]
pub struct Encoder<'b> {
    writer: Writer<'b>,
    previous: PreviousAddress,
    /// The header, which `finish` writes together with the checksum. It is `None` if the datagram will be encrypted.
    header: Option<Header>,
}

impl<'b> Encoder<'b> {
    /// Begins a datagram. Returns `None` if not even the message fits.
    pub fn new<A: Address>(
        buffer: &'b mut [u8],
        cluster: ClusterTag,
        sender: Sender,
        message: &Message<'_, A>,
    ) -> Option<Self> {
        let mut encoder = Self::empty(buffer);
        encoder.reserve_header(Header::new(VERSION, cluster))?;
        encoder.begin(sender, message).map(|()| encoder)
    }

    /// Begins the part of a datagram that will be sealed. Returns `None` if not even the message fits.
    pub fn body<A: Address>(buffer: &'b mut [u8], sender: Sender, message: &Message<'_, A>) -> Option<Self> {
        let mut encoder = Self::empty(buffer);
        encoder.begin(sender, message).map(|()| encoder)
    }

    /// Returns an encoder that has written nothing. Call `reserve_header` unless the datagram will be encrypted, and
    /// then [`begin`](Self::begin).
    ///
    /// These steps are separate so that a node can create the encoder where it is used. Moving an encoder takes as long
    /// as writing a short message.
    #[inline]
    pub(crate) fn empty(buffer: &'b mut [u8]) -> Self {
        Self {
            writer: Writer::new(buffer),
            previous: PreviousAddress::NONE,
            header: None,
        }
    }

    #[inline]
    pub(crate) fn reserve_header(&mut self, header: Header) -> Option<()> {
        self.header = Some(header);
        self.writer.bytes(&[0; HEADER_LEN])
    }

    /// Writes the kind, the sender's information and the fields of the message.
    #[inline(always)]
    pub(crate) fn begin<A: Address>(&mut self, sender: Sender, message: &Message<'_, A>) -> Option<()> {
        self.writer.u8(kind_byte(message))?;
        self.writer.varint(u64::from(sender.incarnation))?;
        self.writer.u32(sender.digest)?;
        write_message(&mut self.writer, message)
    }

    /// Asks the receiver for short answers.
    pub fn want_short(&mut self) {
        let kind_offset = if self.header.is_some() { HEADER_LEN } else { 0 };
        self.writer.written()[kind_offset] |= WANTS_SHORT_BIT;
    }

    /// Returns the number of bytes that still fit.
    #[must_use]
    pub const fn room(&self) -> usize {
        self.writer.room()
    }

    /// Adds an item. Returns false if it does not fit.
    pub fn push<A: Address>(&mut self, item: &Item<'_, A>) -> bool {
        let len = self.writer.len();
        let written = match item {
            Item::Update(update) => return self.push_update(update),
            Item::Rumor(rumor) => rumor.write(&mut self.writer),
            Item::Coordinate(coordinate) => self
                .writer
                .u8(TAG_COORDINATE)
                .and_then(|()| coordinate.write(&mut self.writer)),
            Item::Removal { addr, incarnation } => self
                .writer
                .u8(TAG_REMOVAL)
                .and_then(|()| self.writer.address(addr))
                .and_then(|()| self.writer.varint(u64::from(*incarnation))),
        };

        if written.is_none() {
            self.writer.truncate(len);
        }
        written.is_some()
    }

    /// Adds an update. Returns false if it does not fit.
    #[inline(always)]
    pub(crate) fn push_update<A: Address>(&mut self, update: &Update<'_, A>) -> bool {
        let len = self.writer.len();
        let Some(previous) = write_update(&mut self.writer, update, &self.previous) else {
            self.writer.truncate(len);
            return false;
        };
        self.previous = previous;
        true
    }

    /// Adds an extension. Returns false if it does not fit.
    pub(crate) fn push_extension(&mut self, extension: &Extension<'_>) -> bool {
        self.push_or_undo(|writer| extension.write(writer))
    }

    /// Adds a rumor, preceded by its stamp unless the stamp is 0. Returns false and adds nothing if they do not both
    /// fit.
    pub(crate) fn push_rumor<A: Address>(&mut self, (rumor, stamp): StampedRumor<'_, A>) -> bool {
        self.push_or_undo(|writer| {
            if stamp != 0 {
                Extension::Stamp(stamp).write(writer)?;
            }
            rumor.write(writer)
        })
    }

    /// Runs `write`, and undoes its output if it fails. Returns true if the output fitted.
    fn push_or_undo(&mut self, write: impl FnOnce(&mut Writer<'b>) -> Option<()>) -> bool {
        let len = self.writer.len();
        let fits = write(&mut self.writer).is_some();
        if !fits {
            self.writer.truncate(len);
        }
        fits
    }

    /// Writes the checksum, if there is a header. Returns the length of the written bytes.
    #[must_use]
    #[inline(always)]
    pub fn finish(mut self) -> usize {
        let datagram = self.writer.written();
        if let (Some(header), Some((header_bytes, body))) = (self.header, datagram.split_first_chunk_mut()) {
            *header_bytes = header.bytes_for_body(body);
        }
        datagram.len()
    }
}

/// Recomputes the checksum of a modified datagram, so that tests can reach the code behind the checksum test.
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub fn reseal(datagram: &mut [u8]) {
    let (header, body) = datagram
        .split_first_chunk_mut::<HEADER_LEN>()
        .expect("a datagram has a header");
    let [bytes @ .., _, _, _, _] = *header;
    *header = Header::from_bytes(bytes).bytes_for_body(body);
}

#[inline(always)]
fn kind_byte<A>(message: &Message<'_, A>) -> u8 {
    match message {
        Message::Ping { .. } => KIND_PING,
        Message::Ack { .. } => KIND_ACK,
        Message::PingReq { .. } => KIND_PING_REQ,
        Message::Nack { .. } => KIND_NACK,
        Message::Gossip { .. } => KIND_GOSSIP,
        Message::Answer => KIND_ANSWER,
        Message::Join { .. } => KIND_JOIN,
        Message::Prove { .. } => KIND_PROVE,
        Message::Members => KIND_MEMBERS,
        Message::Leave => KIND_LEAVE,
        Message::SyncOpen { .. } => KIND_SYNC_OPEN,
        Message::SyncList { .. } => KIND_SYNC_LIST,
        Message::SyncSketch { .. } => KIND_SYNC_SKETCH,
        Message::SyncMore { .. } => KIND_SYNC_MORE,
        Message::SyncWant { .. } => KIND_SYNC_WANT,
        Message::App { .. } => KIND_APP,
        Message::Response(_) => KIND_RESPONSE,
        Message::Extension { kind, .. } => *kind,
    }
}

#[inline(always)]
fn write_message<A: Address>(writer: &mut Writer<'_>, message: &Message<'_, A>) -> Option<()> {
    match *message {
        Message::Ping { seq } | Message::Ack { seq } | Message::Nack { seq } | Message::Join { seq } => {
            writer.varint(u64::from(seq))
        }
        Message::Prove { seq, echo, ref to } => {
            writer.varint(u64::from(seq))?;
            writer.varint(u64::from(echo))?;
            writer.address(to)
        }
        Message::PingReq { seq, ref target } => {
            writer.varint(u64::from(seq))?;
            writer.address(target)
        }
        Message::Gossip { answer } => writer.u8(u8::from(answer)),
        Message::Answer | Message::Members | Message::Leave => Some(()),
        Message::SyncOpen { bits, digests } => {
            writer.u8(bits)?;
            writer.bytes(digests)
        }
        Message::SyncList { bits, want, buckets } => {
            writer.u8(bits)?;
            writer.u64(buckets)?;
            writer.u8(u8::from(want))
        }
        Message::SyncSketch { bits, buckets, first, symbols } => {
            writer.u8(bits)?;
            writer.u64(buckets)?;
            writer.varint(u64::from(first))?;
            writer.string(symbols)
        }
        Message::SyncMore { bits, buckets, first, datagrams } => {
            writer.u8(bits)?;
            writer.u64(buckets)?;
            writer.varint(u64::from(first))?;
            writer.u8(datagrams)
        }
        Message::SyncWant { identities } => writer.string(identities),
        Message::Response(ref response) => response.write(writer),
        Message::App { payload } | Message::Extension { body: payload, .. } => writer.string(payload),
    }
}

#[cfg(test)]
mod tests;
