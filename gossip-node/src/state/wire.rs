//! Encodes and decodes the messages with which members replicate their state.
//!
//! A datagram holds several messages, each of which begins with a byte for its kind. In this layout, `v` is a varint:
//!
//! ```text
//!   1 Digest    u64
//!   2 Buckets   bits u8, 2^bits digests u32
//!   3 List      bits u8, a bit for each bucket u64
//!   4 Have      flags u8 (1 = news), head
//!   5 Want      owner's address, epoch, version v
//!   6 Segment   flags u8 (1 = news, 2 = last), head, from v, to v, count v, records
//!
//!   head        owner's address, epoch, version v, size v
//!   epoch       life v, number u64
//!   record      distance from the previous version v, then 0, key, value | 1, key (deleted) | 2, more of the value
//! ```
//! Each key and value is preceded by its length as a varint. Reading stops at the first message that is unknown or
//! invalid.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes};
use gossip_core::wire::{Reader, Writer};

/// The maximum length of a key, in bytes.
pub(crate) const KEY_MAX: usize = 255;

/// The maximum bytes of key and value in one record. With this limit, a segment of one record fits into the shortest
/// datagram.
pub(super) const CHUNK_LEN: usize = 256;

/// The binary logarithm of the maximum number of buckets into which a comparison divides the owners.
pub(super) const BUCKET_BITS_MAX: u8 = 6;

/// The highest version that is accepted, so that sums of versions cannot overflow.
const VERSION_MAX: u64 = 1 << 56;

/// The flag for a fresh change, which the receiver should forward.
const FLAG_NEWS: u8 = 1;
/// The flag for the last segment of a response.
const FLAG_LAST: u8 = 2;

/// A period of an owner's state. A state with a higher epoch replaces all keys. Within one epoch, each record has a
/// higher version than the one before.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Epoch {
    /// At least the number of the owner's life.
    pub(super) life: u32,
    pub(super) number: u64,
}

/// The epoch and the version of a state. A newer state has a greater rank.
pub(super) type StateRank = (Epoch, u64);

/// Identifies one state that an owner has had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StateHead {
    pub(crate) owner: SocketAddr,
    pub(super) epoch: Epoch,
    pub(super) version: u64,
    /// The memory that the state takes, as `StateLog::size` counts it.
    pub(super) size: u32,
}

impl StateHead {
    /// Returns the [`rank`](Self::rank) as an opaque value, so that code outside of `state` can compare heads.
    pub(crate) fn opaque_rank(self) -> impl Ord {
        self.rank()
    }

    pub(super) const fn rank(&self) -> StateRank {
        (self.epoch, self.version)
    }
}

/// One change of a key, or a further part of a long value. Each record takes one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StateRecord {
    Set(Arc<str>, Bytes),
    Delete(Arc<str>),
    /// Continues the value of the record with the previous version.
    More(Bytes),
}

/// The records of a state whose versions are above `from` and at most `to`, except for the records that later ones have
/// replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Segment {
    pub(super) head: StateHead,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) records: Vec<(u64, StateRecord)>,
    /// True if the receiver should forward the change to other members.
    pub(super) is_news: bool,
    /// True if this is the last segment of the response to a `Want`.
    pub(super) is_last: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StateMessage {
    /// The digest of all heads that the sender holds.
    Digest(u64),
    /// One digest for each bucket of owners, in response to a `Digest` that differs.
    Buckets(Vec<u32>),
    /// Asks for the heads in the buckets whose bit is set in `buckets`, out of 2^`bits` buckets.
    List {
        bits: u8,
        buckets: u64,
    },
    /// Announces that the sender holds a state. With `is_news`, the receiver should fetch and then forward it.
    Have {
        head: StateHead,
        is_news: bool,
    },
    /// Asks for the records of `owner`'s state that follow the epoch and version in `after`.
    Want {
        owner: SocketAddr,
        after: StateRank,
    },
    Segment(Segment),
}

impl StateMessage {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Digest(digest) => {
                out.put_u8(1);
                out.put_u64(*digest);
            }
            Self::Buckets(digests) => {
                out.extend([2, digests.len().trailing_zeros() as u8]);
                out.extend(digests.iter().flat_map(|digest| digest.to_be_bytes()));
            }
            Self::List { bits, buckets } => {
                out.extend([3, *bits]);
                out.put_u64(*buckets);
            }
            Self::Have { head, is_news } => {
                out.extend([4, u8::from(*is_news)]);
                put_head(&mut out, head);
            }
            Self::Want { owner, after } => {
                out.put_u8(5);
                put_position(&mut out, owner, *after);
            }
            Self::Segment(segment) => put_segment(&mut out, segment),
        }
        out
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let bits = |reader: &mut Reader<'_>| reader.u8().filter(|&bits| bits <= BUCKET_BITS_MAX);
        Some(match reader.u8()? {
            1 => Self::Digest(reader.u64()?),
            2 => Self::Buckets((0..1 << bits(reader)?).map(|_| reader.u32()).collect::<Option<_>>()?),
            3 => Self::List { bits: bits(reader)?, buckets: reader.u64()? },
            4 => Self::Have {
                is_news: reader.u8().filter(|&flags| flags <= FLAG_NEWS)? == FLAG_NEWS,
                head: read_head(reader)?,
            },
            5 => Self::Want {
                owner: reader.address()?,
                after: read_rank(reader)?,
            },
            6 => Self::Segment(read_segment(reader)?),
            _ => return None,
        })
    }
}

impl StateRecord {
    /// Returns the record's length on the wire, if its version is `distance` above the previous one.
    pub(super) fn encoded_len(&self, distance: u64) -> usize {
        let varint_len = |value: u64| (value | 1).ilog2() as usize / 7 + 1;
        let (_, parts) = self.wire_parts();
        let parts_len: usize = parts
            .into_iter()
            .flatten()
            .map(|part| varint_len(part.len() as u64) + part.len())
            .sum();
        // The record's kind takes one byte.
        varint_len(distance) + 1 + parts_len
    }

    /// Returns the record's kind on the wire, its key if it has one, and its value if it has one.
    fn wire_parts(&self) -> (u8, [Option<&[u8]>; 2]) {
        match self {
            Self::Set(key, value) => (0, [Some(key.as_bytes()), Some(value)]),
            Self::Delete(key) => (1, [Some(key.as_bytes()), None]),
            Self::More(value) => (2, [None, Some(value)]),
        }
    }
}

/// Appends one address or number, which `write` encodes with the core's `Writer`.
fn put_encoded(out: &mut Vec<u8>, write: impl FnOnce(&mut Writer<'_>) -> Option<()>) {
    let mut buffer = [0; 32];
    let mut writer = Writer::new(&mut buffer);
    write(&mut writer).expect("an address or a number is shorter");
    out.put_slice(writer.written());
}

fn put_varint(out: &mut Vec<u8>, value: u64) {
    put_encoded(out, |writer| writer.varint(value));
}

fn put_position(out: &mut Vec<u8>, owner: &SocketAddr, (epoch, version): StateRank) {
    put_encoded(out, |writer| writer.address(owner));
    put_varint(out, epoch.life.into());
    out.put_u64(epoch.number);
    put_varint(out, version);
}

pub(crate) fn put_head(out: &mut Vec<u8>, head: &StateHead) {
    put_position(out, &head.owner, head.rank());
    put_varint(out, head.size.into());
}

fn put_segment(out: &mut Vec<u8>, segment: &Segment) {
    let flags = (u8::from(segment.is_news) * FLAG_NEWS) | (u8::from(segment.is_last) * FLAG_LAST);
    out.extend([6, flags]);
    put_head(out, &segment.head);
    for number in [segment.from, segment.to, segment.records.len() as u64] {
        put_varint(out, number);
    }

    let mut previous = segment.from;
    for (version, record) in &segment.records {
        put_varint(out, version - previous);
        previous = *version;
        let (kind, parts) = record.wire_parts();
        out.put_u8(kind);
        for part in parts.into_iter().flatten() {
            put_varint(out, part.len() as u64);
            out.put_slice(part);
        }
    }
}

fn read_version(reader: &mut Reader<'_>) -> Option<u64> {
    reader.varint().filter(|&version| version <= VERSION_MAX)
}

fn read_rank(reader: &mut Reader<'_>) -> Option<StateRank> {
    let epoch = Epoch { life: reader.varint32()?, number: reader.u64()? };
    Some((epoch, read_version(reader)?))
}

pub(crate) fn read_head(reader: &mut Reader<'_>) -> Option<StateHead> {
    let owner = reader.address()?;
    let (epoch, version) = read_rank(reader)?;
    Some(StateHead { owner, epoch, version, size: reader.varint32()? })
}

fn read_segment(reader: &mut Reader<'_>) -> Option<Segment> {
    let flags = reader.u8().filter(|&flags| flags <= FLAG_NEWS | FLAG_LAST)?;
    let head = read_head(reader)?;
    let from = read_version(reader)?;
    let to = read_version(reader).filter(|to| (from..=head.version).contains(to))?;

    let mut version = from;
    let mut records = Vec::new();
    for _ in 0..reader.varint()? {
        version += read_version(reader).filter(|distance| (1..=to - version).contains(distance))?;
        records.push((version, read_record(reader)?));
    }

    Some(Segment {
        head,
        from,
        to,
        records,
        is_news: flags & FLAG_NEWS != 0,
        is_last: flags & FLAG_LAST != 0,
    })
}

fn read_record(reader: &mut Reader<'_>) -> Option<StateRecord> {
    let kind = reader.u8().filter(|&kind| kind <= 2)?;
    if kind == 2 {
        return Some(StateRecord::More(Bytes::copy_from_slice(reader.string(CHUNK_LEN)?)));
    }

    let key = str::from_utf8(reader.string(KEY_MAX)?)
        .ok()
        .filter(|key| is_valid_key(key))?;
    if kind == 1 {
        return Some(StateRecord::Delete(key.into()));
    }
    let value = Bytes::copy_from_slice(reader.string(CHUNK_LEN - key.len())?);
    Some(StateRecord::Set(key.into(), value))
}

/// Returns true if `text` is valid as a key.
pub(super) fn is_valid_key(text: &str) -> bool {
    (1..=KEY_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// Asserts that decoding accepts only bytes that encoding would produce. Returns the number of decoded messages.
#[cfg(any(test, fuzzing))]
pub(super) fn check(bytes: &[u8]) -> usize {
    let mut reader = Reader::new(bytes);
    let messages: Vec<Vec<u8>> = std::iter::from_fn(|| Some(StateMessage::read(&mut reader)?.to_bytes())).collect();
    assert!(bytes.starts_with(&messages.concat()), "{bytes:?}");
    messages.len()
}
