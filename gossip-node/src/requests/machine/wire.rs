//! The packets of requests. Each is one service message of the core, and its integers are big-endian.
//!
//! ```text
//!   packet   10 | kind u8 | sender's link u64 | receiver's link u64, or 0 | the rest
//!
//!   kind 0, hello    denied link u64, or 0 | quiet time in microseconds u64
//!   kind 1, closed   nothing
//!   kind 2, data     number u48, or 0 if it needs no acknowledgement | frames
//!   kind 3, data     the same, to be acknowledged without delay
//!
//!   frame 0, ack       delay in microseconds u32 | count u8 | count × (start u48 | end u48)
//!   frame 1, cancel    start u48 | end u48
//!   frame 2 to 7       id u48 | length of the whole u32 | offset u32 | milliseconds left u32 | length u16 | bytes
//! ```
//! The last frame is a *chunk* of a request (2), or of its reply (3 to 7, the [`Verdict`]).

use std::ops::Range;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{MESSAGE_MAX, Verdict};

/// The first byte of each packet, which tells it from the other service messages.
pub(crate) const REQUESTS_SERVICE: u8 = 10;

/// The length of a number of a packet or a request.
const NUMBER_LEN: usize = 6;
pub(super) const CANCEL_LEN: usize = 1 + 2 * NUMBER_LEN;
pub(super) const CHUNK_HEADER_LEN: usize = 1 + NUMBER_LEN + 4 + 4 + 4 + 2;
/// The length of a data packet without frames.
const DATA_HEADER_LEN: usize = 18 + NUMBER_LEN;

const KIND_HELLO: u8 = 0;
const KIND_CLOSED: u8 = 1;
const KIND_DATA: u8 = 2;
const KIND_URGENT_DATA: u8 = 3;

const FRAME_ACK: u8 = 0;
const FRAME_CANCEL: u8 = 1;
const FRAME_REQUEST: u8 = 2;

/// The number by which a process knows its link to one member. It is never used again, and never 0.
pub(super) type LinkId = u64;

/// The receiver's link in a hello whose sender does not know it yet.
pub(super) const UNKNOWN_LINK: LinkId = 0;

#[derive(Debug)]
pub(super) struct Packet {
    pub(super) from: LinkId,
    pub(super) to: LinkId,
    pub(super) body: Body,
}

#[derive(Debug)]
pub(super) enum Body {
    /// Asks for the receiver's link, or tells the sender's. In answer to data, it *denies* the link that they were for.
    /// For the time `quiet`, no link that the sender's address has lost has accepted anything.
    Hello { denied: LinkId, quiet: Duration },
    /// The sender leaves, and none of the receiver's open requests has run.
    Closed,
    Data {
        number: u64,
        is_urgent: bool,
        frames: Vec<Frame>,
    },
}

#[derive(Debug)]
pub(super) enum Frame {
    /// The numbers of received packets, in ascending order. The highest has waited for `delay`.
    Ack {
        delay: Duration,
        numbers: Vec<Range<u64>>,
    },
    /// The sender no longer waits for the requests with these ids.
    Cancel(Range<u64>),
    Chunk(Chunk),
}

/// A part of a request or a reply.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) id: u64,
    /// `None` for a request.
    pub(super) verdict: Option<Verdict>,
    pub(super) whole_len: usize,
    pub(super) offset: usize,
    /// The time until the caller of a request stops waiting.
    pub(super) time_left: Duration,
    pub(super) bytes: Bytes,
}

impl Packet {
    /// Returns `None` if the packet is malformed.
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        bytes.try_get_u8().ok().filter(|&service| service == REQUESTS_SERVICE)?;
        let kind = bytes.try_get_u8().ok()?;
        let from = bytes.try_get_u64().ok().filter(|&link| link != UNKNOWN_LINK)?;
        let to = bytes.try_get_u64().ok()?;

        let body = match kind {
            KIND_HELLO => Body::Hello {
                denied: bytes.try_get_u64().ok()?,
                quiet: Duration::from_micros(bytes.try_get_u64().ok()?),
            },
            KIND_CLOSED => Body::Closed,
            KIND_DATA | KIND_URGENT_DATA => {
                let number = bytes.try_get_uint(NUMBER_LEN).ok()?;
                let mut frames = Vec::new();
                while !bytes.is_empty() {
                    frames.push(take_frame(&mut bytes)?);
                }
                Body::Data {
                    number,
                    is_urgent: kind == KIND_URGENT_DATA,
                    frames,
                }
            }
            _ => return None,
        };
        Some(Self { from, to, body })
    }
}

fn take_frame(bytes: &mut Bytes) -> Option<Frame> {
    let verdict = match bytes.try_get_u8().ok()? {
        FRAME_ACK => {
            let delay = Duration::from_micros(bytes.try_get_u32().ok()?.into());
            let count = bytes.try_get_u8().ok()?;
            let numbers = (0..count).map(|_| take_range(bytes)).collect::<Option<_>>()?;
            return Some(Frame::Ack { delay, numbers });
        }
        FRAME_CANCEL => return take_range(bytes).map(Frame::Cancel),
        FRAME_REQUEST => None,
        tag => Some(Verdict::ALL.into_iter().find(|&verdict| verdict as u8 == tag)?),
    };

    let id = bytes.try_get_uint(NUMBER_LEN).ok()?;
    let whole_len = bytes.try_get_u32().ok()? as usize;
    let offset = bytes.try_get_u32().ok()? as usize;
    let time_left = Duration::from_millis(bytes.try_get_u32().ok()?.into());
    let len = bytes.try_get_u16().ok()?.into();

    let fits = len <= bytes.len() && whole_len <= MESSAGE_MAX && offset.checked_add(len)? <= whole_len;
    let bytes = fits.then(|| bytes.split_to(len))?;
    Some(Frame::Chunk(Chunk { id, verdict, whole_len, offset, time_left, bytes }))
}

fn take_range(bytes: &mut Bytes) -> Option<Range<u64>> {
    let range = bytes.try_get_uint(NUMBER_LEN).ok()?..bytes.try_get_uint(NUMBER_LEN).ok()?;
    (!range.is_empty()).then_some(range)
}

pub(super) fn encode_hello(from: LinkId, to: LinkId, denied: LinkId, quiet: Duration) -> Bytes {
    let mut bytes = begin_packet(KIND_HELLO, from, to, 0);
    bytes.put_u64(denied);
    bytes.put_u64(quiet.as_micros() as u64);
    bytes.into()
}

pub(super) fn encode_closed(from: LinkId, to: LinkId) -> Bytes {
    begin_packet(KIND_CLOSED, from, to, 0).into()
}

fn begin_packet(kind: u8, from: LinkId, to: LinkId, capacity: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(capacity);
    bytes.put_slice(&[REQUESTS_SERVICE, kind]);
    bytes.put_u64(from);
    bytes.put_u64(to);
    bytes
}

/// Writes a data packet. Its user checks the room before each frame.
pub(super) struct DataWriter {
    bytes: Vec<u8>,
    len_max: usize,
}

impl DataWriter {
    pub(super) fn new(from: LinkId, to: LinkId, len_max: usize) -> Self {
        // The allocator is quickest up to this size, and most packets are no longer.
        const USUAL_LEN: usize = 1 << 10;

        let mut bytes = begin_packet(KIND_DATA, from, to, USUAL_LEN);
        bytes.put_uint(0, NUMBER_LEN);
        Self { bytes, len_max }
    }

    pub(super) const fn room(&self) -> usize {
        self.len_max.saturating_sub(self.bytes.len())
    }

    pub(super) fn put_ack(&mut self, delay: Duration, numbers: &[Range<u64>]) {
        self.bytes.put_u8(FRAME_ACK);
        self.bytes.put_u32(delay.as_micros().try_into().unwrap_or(u32::MAX));
        self.bytes.put_u8(numbers.len() as u8);
        numbers.iter().for_each(|range| self.put_range(range));
    }

    pub(super) fn put_cancel(&mut self, ids: &Range<u64>) {
        self.bytes.put_u8(FRAME_CANCEL);
        self.put_range(ids);
    }

    /// Writes the bytes `range` of a request, or of a reply with this verdict.
    pub(super) fn put_chunk(
        &mut self,
        (id, verdict): (u64, Option<Verdict>),
        whole: &[u8],
        range: Range<usize>,
        time_left: Duration,
    ) {
        self.bytes
            .put_u8(verdict.map_or(FRAME_REQUEST, |verdict| verdict as u8));
        self.bytes.put_uint(id, NUMBER_LEN);
        self.bytes.put_u32(whole.len() as u32);
        self.bytes.put_u32(range.start as u32);
        self.bytes.put_u32(time_left.as_millis().try_into().unwrap_or(u32::MAX));
        self.bytes.put_u16(range.len() as u16);
        self.bytes.put_slice(&whole[range]);
    }

    fn put_range(&mut self, range: &Range<u64>) {
        self.bytes.put_uint(range.start, NUMBER_LEN);
        self.bytes.put_uint(range.end, NUMBER_LEN);
    }

    /// Returns the packet. With the number 0 it is not acknowledged.
    pub(super) fn finish(mut self, number: u64, is_urgent: bool) -> Bytes {
        self.bytes[1] = if is_urgent { KIND_URGENT_DATA } else { KIND_DATA };
        (&mut self.bytes[DATA_HEADER_LEN - NUMBER_LEN..]).put_uint(number, NUMBER_LEN);
        self.bytes.into()
    }
}
