//! Sends bytes that do not fit into one datagram as a series of *parts*, and puts them together again.
//!
//! Each part is an internal call between agents (`calls`), so it is repeated until it arrives, and gets around a broken
//! link. `uploads` gives `id` and `kind` their meaning:
//!
//! ```text
//!   id u64 | kind u8 | length of the whole u32 | offset u32 | bytes
//! ```
//! The receiver responds with one byte, a [`PartReply`], or with nothing if it does not want the part.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::calls::Service;
use crate::{Agent, Driver, Error};

/// The length of a part's header.
const HEADER_LEN: usize = 17;

/// The maximum number of parts in flight to one member, over all transfers. They fit into Linux's default receive
/// buffer.
const PARTS_IN_FLIGHT_MAX: usize = 32;

/// A whole has at most one part for this many bytes. Even with the shortest datagrams, it needs only half as many.
const BYTES_PER_PART_MIN: usize = 128;

/// The pause before a part is offered again to a receiver that had no room.
const BUSY_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The response to a part. The discriminant is its byte on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartReply {
    /// The part is stored, and other parts are still missing.
    Stored = 1,
    /// The whole has arrived.
    Complete = 2,
    /// The receiver has no room for the whole at present.
    Busy = 3,
    /// The whole has arrived, and the receiver's application has taken it.
    Taken = 4,
    /// The whole has arrived, but the receiver's application has not taken it in time.
    NotTaken = 5,
    /// The receiver is not configured to accept a whole of this kind.
    Disabled = 6,
}

impl PartReply {
    /// Returns the bytes of a reply. `None` refuses the part.
    pub(crate) fn encode(reply: Option<Self>) -> Bytes {
        reply.map(|reply| reply as u8).into_iter().collect()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let all = [
            Self::Stored,
            Self::Complete,
            Self::Busy,
            Self::Taken,
            Self::NotTaken,
            Self::Disabled,
        ];
        all.into_iter().find(|&reply| bytes == [reply as u8])
    }
}

/// A received part.
#[derive(Debug, Clone)]
pub(crate) struct Part {
    pub(crate) id: u64,
    pub(crate) kind: u8,
    /// The length of the whole.
    pub(crate) len: usize,
    offset: usize,
    bytes: Bytes,
}

impl Part {
    /// Decodes a part. Returns `None` if it is malformed or reaches beyond the whole.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let id = bytes.try_get_u64().ok()?;
        let kind = bytes.try_get_u8().ok()?;
        let len = bytes.try_get_u32().ok()? as usize;
        let offset = bytes.try_get_u32().ok()? as usize;

        let end = offset.checked_add(bytes.len())?;
        (end <= len).then_some(Self { id, kind, len, offset, bytes })
    }
}

/// Returns the part with the bytes `range` of a whole.
pub(crate) fn encode_part((id, kind): (u64, u8), whole: &[u8], range: Range<usize>) -> Bytes {
    let mut part = Vec::with_capacity(HEADER_LEN + range.len());
    part.put_u64(id);
    part.put_u8(kind);
    part.put_u32(whole.len() as u32);
    part.put_u32(range.start as u32);
    part.put_slice(&whole[range]);
    part.into()
}

/// The parts of one whole that have arrived so far.
#[derive(Debug, Default)]
pub(crate) struct Assembly {
    /// The kind and the length of the whole. All parts must agree on both.
    shape: Option<(u8, usize)>,
    /// The bytes of each part, by offset.
    parts: BTreeMap<usize, Bytes>,
    /// The total length of the parts so far.
    received_len: usize,
}

impl Assembly {
    /// Stores a part. Returns `None` if it contradicts or overlaps the other parts, or if the parts are too small. An
    /// exact duplicate is accepted without effect.
    pub(crate) fn add(&mut self, part: Part) -> Option<()> {
        let Part { kind, len, offset, bytes, .. } = part;
        if *self.shape.get_or_insert((kind, len)) != (kind, len) {
            return None;
        }
        if self.parts.get(&offset) == Some(&bytes) {
            return Some(());
        }

        let end = offset + bytes.len();
        let last_before_end = self.parts.range(..end.max(offset + 1)).next_back();
        let overlaps = last_before_end.is_some_and(|(start, other)| start + other.len() > offset);
        // The few extra parts allow for a whole that is shorter than one part.
        let parts_max = len / BYTES_PER_PART_MIN + 16;
        if overlaps || self.parts.len() >= parts_max {
            return None;
        }

        self.received_len += bytes.len();
        self.parts.insert(offset, bytes);
        Some(())
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.shape.is_some_and(|(_, len)| len == self.received_len)
    }

    /// Returns the parts as one piece.
    pub(crate) fn concatenate(&self) -> Bytes {
        let parts: Vec<&[u8]> = self.parts.values().map(|part| &part[..]).collect();
        parts.concat().into()
    }
}

/// The limit on the parts in flight to each member to which a transfer is running.
#[derive(Debug, Default)]
pub(crate) struct PartWindows(BTreeMap<SocketAddr, Weak<Semaphore>>);

/// Bytes on their way to one member.
#[derive(Debug, Clone)]
pub(crate) struct Transfer {
    to: SocketAddr,
    id: u64,
    kind: u8,
    whole: Bytes,
    /// The number of bytes in each part but the last.
    part_len: usize,
    window: Arc<Semaphore>,
}

impl Driver {
    /// Prepares the transfer of `whole` to the member at `to`.
    pub(crate) fn transfer(&mut self, to: SocketAddr, id: u64, kind: u8, whole: Bytes) -> Transfer {
        let windows = &mut self.calls.part_windows.0;
        windows.retain(|_, window| window.strong_count() > 0);

        let window = windows.get(&to).and_then(Weak::upgrade);
        let window = window.unwrap_or_else(|| Arc::new(Semaphore::new(PARTS_IN_FLIGHT_MAX)));
        windows.insert(to, Arc::downgrade(&window));

        let part_len = self.call_payload_max() - HEADER_LEN;
        Transfer { to, id, kind, whole, part_len, window }
    }
}

impl Transfer {
    /// Sends the first part, and repeats it while the receiver has no room for the whole. Returns the last reply.
    pub(crate) async fn send_first_part(&self, agent: &Agent) -> Result<Option<PartReply>, Error> {
        loop {
            match self.clone().send_part(agent.clone(), 0).await? {
                Some(PartReply::Busy) => sleep(BUSY_RETRY_INTERVAL).await,
                reply => return Ok(reply),
            }
        }
    }

    /// Sends all parts except the first `skipped` ones. Returns the reply which says that the whole has arrived, or
    /// `None` if the receiver has refused a part or lacks one in the end.
    pub(crate) async fn send_parts(&self, agent: &Agent, skipped: usize) -> Result<Option<PartReply>, Error> {
        let mut offsets = (0..self.whole.len().max(1)).step_by(self.part_len).skip(skipped);
        let mut calls = JoinSet::new();
        let mut failure = None;

        loop {
            if failure.is_none() {
                for offset in offsets.by_ref().take(PARTS_IN_FLIGHT_MAX - calls.len()) {
                    calls.spawn(self.clone().send_part(agent.clone(), offset));
                }
            }

            // A failure stops new parts, but the calls in flight are awaited: a repeated part may be refused only
            // because another part has completed the whole.
            let Some(finished) = calls.join_next().await else {
                return failure.unwrap_or(Ok(None));
            };
            match finished.unwrap_or(Err(Error::Ended)) {
                Ok(Some(PartReply::Stored)) => {}
                Ok(None | Some(PartReply::Busy)) => failure = failure.or(Some(Ok(None))),
                Ok(arrived) => return Ok(arrived),
                Err(error) => failure = failure.or(Some(Err(error))),
            }
        }
    }

    async fn send_part(self, agent: Agent, offset: usize) -> Result<Option<PartReply>, Error> {
        let _in_flight = self.window.acquire().await.expect("the semaphore is never closed");

        let end = self.whole.len().min(offset + self.part_len);
        let part = encode_part((self.id, self.kind), &self.whole, offset..end);
        let response = agent.call_service(self.to, Service::Upload, part).await?;
        Ok(PartReply::decode(&response))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    /// Returns the header of a part of a whole with eight bytes.
    fn header(offset: usize) -> [u8; HEADER_LEN] {
        [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 8, 0, 0, 0, offset as u8]
    }

    #[test]
    fn parts_in_any_order_give_the_whole_or_nothing() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        let whole = b"response";
        let mut complete = 0;
        for _ in 0..2_000 {
            let mut assembly = Assembly::default();
            for _ in 0..40 {
                let offset = rng.random_range(0..=8);
                let bytes = &whole[offset..rng.random_range(offset..=8)];
                assembly.add(Part::decode([&header(offset), bytes].concat().into()).unwrap());
            }

            if assembly.is_complete() {
                assert_eq!(assembly.concatenate(), whole[..]);
                complete += 1;
            }
        }

        assert!(complete > 100, "{complete}");
    }

    #[test]
    fn a_part_that_is_cut_off_or_reaches_beyond_the_whole_is_malformed() {
        assert!(Part::decode(header(0)[..HEADER_LEN - 1].to_vec().into()).is_none());
        assert!(Part::decode([&header(7)[..], b"ab"].concat().into()).is_none());
    }
}
