//! Assembles the state (the keys and values) that one member owns, or the changes to it, from segments that may come
//! from any members. A segment carries the records of a range of versions, and the *head* that identifies the sender's
//! copy of the state. Versions count within an *epoch*, and a higher epoch replaces the whole state.
//!
//! A segment omits the records that have been replaced in its sender's state. The result is therefore complete only
//! when it reaches the newest head of all segments that went into it, and then it is exactly a state that the owner has
//! had. A source keeps serving the head that it began with, so a transfer that stays with one source ends, whatever the
//! owner writes meanwhile.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::Instant;

use super::log::{Entry, Log};
use super::wire::{Head, Message, Record, Segment};

/// The maximum number of segments in the response to one `Want` request.
pub(super) const BURST: usize = 8;

/// A member's announcement that it holds a state.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offer {
    pub(super) head: Head,
    pub(super) source: SocketAddr,
    /// True if the state is a fresh change, which the receiver should forward to other members.
    pub(super) is_news: bool,
}

/// A transfer in progress, on the receiver's side.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) offer: Offer,
    /// A later offer, which is taken up when this transfer is done.
    pub(super) next: Option<Offer>,
    /// The time at which the `Want` request is repeated.
    pub(super) due: Instant,
    /// The number of requests that have brought nothing since the last progress.
    pub(super) failures: u8,
    /// The version of the local replica that this transfer adds to. If it is 0, the result replaces the replica.
    base: u64,
    /// All records up to this version have arrived.
    position: u64,
    /// The position at which missing segments were last requested early, because of a gap.
    gap: Option<u64>,
    /// The newest head among the segments that were applied. The transfer must reach its version.
    pub(super) newest: Option<Head>,
    log: Log,
    /// The last value that has arrived, which goes into `log` once no further record can continue it.
    open: Option<Open>,
    /// The segments that arrived before their predecessors, by the version after which they begin.
    early: BTreeMap<u64, Segment>,
}

/// A value that further records may continue.
#[derive(Debug)]
struct Open {
    key: Arc<str>,
    /// The version of the value's first record.
    first: u64,
    /// The version of the value's latest record so far.
    last: u64,
    value: Vec<u8>,
}

/// Entries that turn the state at the base version into that of `head`.
#[derive(Debug)]
pub(super) struct Patch {
    pub(super) head: Head,
    pub(super) base: u64,
    pub(super) log: Log,
}

impl Fetch {
    pub(super) fn new(offer: Offer, base: u64, due: Instant) -> Self {
        Self {
            offer,
            next: None,
            due,
            failures: 0,
            base,
            position: base,
            gap: None,
            newest: None,
            log: Log::default(),
            open: None,
            early: BTreeMap::new(),
        }
    }

    /// Returns the request for the records that are still missing.
    pub(super) const fn want(&self) -> Message {
        Message::Want {
            owner: self.offer.head.owner,
            after: (self.offer.head.epoch, self.position),
        }
    }

    /// Estimates the number of datagrams in the response to the next request, from 1 to `BURST`.
    pub(super) fn weight(&self) -> usize {
        let Head { version, size, .. } = self.offer.head;
        let by_records = version.saturating_sub(self.position) / 4;
        let by_size = u64::from(size) / 1024;
        1 + by_records.min(by_size).min(BURST as u64 - 1) as usize
    }

    /// Returns true if this segment would complete the transfer.
    pub(super) fn ends_with(&self, segment: &Segment) -> bool {
        segment.from <= self.position && segment.to == segment.head.version
    }

    /// Returns true if the last segment of a response has arrived while an earlier one is missing. It returns true only
    /// once for each position.
    pub(super) fn has_new_gap(&mut self) -> bool {
        self.early.values().any(|segment| segment.is_last) && self.gap.replace(self.position) != Some(self.position)
    }

    /// Returns the memory that the data received so far takes, in bytes.
    pub(super) fn size(&self) -> usize {
        self.log.size() + self.open.as_ref().map_or(0, |open| open.value.len())
    }

    /// Adds a segment of the transfer's epoch. Returns `None` if it brings no progress. Otherwise the result is true if
    /// the response has ended, so that the next one can be requested.
    pub(super) fn receive(&mut self, segment: Segment) -> Option<bool> {
        self.early.insert(segment.from, segment);

        let mut has_ended = None;
        while !self.is_complete()
            && let Some(first) = self.early.first_entry().filter(|first| *first.key() <= self.position)
        {
            let segment = first.remove();
            // An empty state has version 0, so its only segment counts although it does not advance the position.
            if segment.to > self.position || (segment.head.version == 0 && self.newest.is_none()) {
                has_ended = Some(segment.is_last);
                self.append(segment);
            }
        }

        if self.early.len() > 2 * BURST {
            self.early.pop_last();
        }
        has_ended
    }

    fn append(&mut self, Segment { head, to, records, .. }: Segment) {
        let position = std::mem::replace(&mut self.position, to);
        self.newest = self
            .newest
            .filter(|newest| newest.version > head.version)
            .or(Some(head));

        for (version, record) in records.into_iter().filter(|&(version, _)| version > position) {
            match record {
                Record::More(bytes) => {
                    // A continuation without its preceding record is skipped, because a later record replaces that
                    // value.
                    if let Some(open) = self.open.as_mut().filter(|open| open.last + 1 == version) {
                        open.last = version;
                        open.value.extend_from_slice(&bytes);
                    }
                }
                Record::Set(key, bytes) => {
                    self.close();
                    self.open = Some(Open {
                        key,
                        first: version,
                        last: version,
                        value: bytes.into(),
                    });
                }
                Record::Delete(key) => {
                    self.close();
                    self.log.put(key, Entry { version, value: None });
                }
            }
        }
    }

    /// Moves the open value, if there is one, into the log.
    fn close(&mut self) {
        if let Some(Open { key, first, value, .. }) = self.open.take() {
            let value = Some(value.into_boxed_slice().into());
            self.log.put(key, Entry { version: first, value });
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.newest.is_some_and(|newest| newest.version == self.position)
    }

    /// Returns the assembled changes, or `None` if the transfer is not complete.
    pub(super) fn finish(mut self) -> Option<Patch> {
        let head = self.newest.filter(|_| self.is_complete())?;
        self.close();
        Some(Patch { head, base: self.base, log: self.log })
    }
}
