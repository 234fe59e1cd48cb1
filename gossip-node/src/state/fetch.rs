//! The transfer of one owner's state, or of its changes, in segments from any members.
//!
//! A segment omits records that its sender's state has replaced. So the result is complete only when it reaches the
//! newest head of all segments that went into it. Then it is exactly a state that the owner has had. A source keeps to
//! the head that it began with, so a transfer that keeps to its source ends, whatever the owner writes meanwhile.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::Instant;

use super::log::{Entry, Log};
use super::wire::{Head, Message, Record, Segment};

/// Most segments in the response to one `Want`.
pub(super) const BURST: usize = 8;

/// A member's announcement of a state.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offer {
    pub(super) head: Head,
    pub(super) source: SocketAddr,
    pub(super) is_news: bool,
}

#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) offer: Offer,
    /// A later offer, for when this one is done.
    pub(super) next: Option<Offer>,
    /// Time of the next `Want`, and the number of those that brought nothing.
    pub(super) due: Instant,
    pub(super) failures: u8,
    /// Version of the replica that this adds to. From 0 it replaces the replica.
    base: u64,
    /// All records up to this version have arrived.
    position: u64,
    /// The position at which a gap was asked for last.
    gap: Option<u64>,
    pub(super) newest: Option<Head>,
    log: Log,
    open: Option<Open>,
    /// Segments that overtook others, by their beginning.
    early: BTreeMap<u64, Segment>,
}

/// A value that further records may continue.
#[derive(Debug)]
struct Open {
    key: Arc<str>,
    first: u64,
    last: u64,
    value: Vec<u8>,
}

/// Entries that turn the state at version `base` into that of `head`.
#[derive(Debug)]
pub(super) struct Patch {
    pub(super) head: Head,
    pub(super) base: u64,
    pub(super) log: Log,
}

impl Fetch {
    pub(super) fn new(offer: Offer, base: u64, due: Instant) -> Self {
        let (log, early) = Default::default();
        let (next, gap, newest, open) = Default::default();
        Self { offer, next, due, failures: 0, base, position: base, gap, newest, log, open, early }
    }

    pub(super) const fn want(&self) -> Message {
        Message::Want { owner: self.offer.head.owner, after: (self.offer.head.epoch, self.position) }
    }

    /// Returns the expected number of datagrams in a response.
    pub(super) fn weight(&self) -> usize {
        let Head { version, size, .. } = self.offer.head;
        (version.saturating_sub(self.position) / 4).min(u64::from(size) / 1024).min(BURST as u64 - 1) as usize + 1
    }

    /// Returns true if a segment would end this transfer.
    pub(super) fn ends_with(&self, segment: &Segment) -> bool {
        segment.from <= self.position && segment.to == segment.head.version
    }

    /// Returns true once for each position, if a response has ended beyond it.
    pub(super) fn has_new_gap(&mut self) -> bool {
        self.early.values().any(|segment| segment.is_last) && self.gap.replace(self.position) != Some(self.position)
    }

    /// Returns the memory of what has arrived.
    pub(super) fn size(&self) -> usize {
        self.log.size() + self.open.as_ref().map_or(0, |open| open.value.len())
    }

    /// Takes a segment of the same epoch. Returns `None` if that is no progress, and otherwise whether a response has
    /// ended.
    pub(super) fn receive(&mut self, segment: Segment) -> Option<bool> {
        self.early.insert(segment.from, segment);
        let mut has_ended = None;
        while !self.is_complete()
            && let Some(first) = self.early.first_entry().filter(|first| *first.key() <= self.position)
        {
            let segment = first.remove();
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
        self.newest = self.newest.filter(|newest| newest.version > head.version).or(Some(head));
        for (version, record) in records.into_iter().filter(|&(version, _)| version > position) {
            match record {
                Record::More(bytes) => {
                    // Otherwise a later record replaces this value.
                    if let Some(open) = self.open.as_mut().filter(|open| open.last + 1 == version) {
                        open.last = version;
                        open.value.extend_from_slice(&bytes);
                    }
                }
                Record::Set(key, bytes) => {
                    self.close();
                    self.open = Some(Open { key, first: version, last: version, value: bytes.into() });
                }
                Record::Delete(key) => {
                    self.close();
                    self.log.put(key, Entry { version, value: None });
                }
            }
        }
    }

    fn close(&mut self) {
        if let Some(Open { key, first, value, .. }) = self.open.take() {
            self.log.put(key, Entry { version: first, value: Some(value.into_boxed_slice().into()) });
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.newest.is_some_and(|newest| newest.version == self.position)
    }

    /// Returns the result, if it is complete.
    pub(super) fn finish(mut self) -> Option<Patch> {
        let head = self.newest.filter(|_| self.is_complete())?;
        self.close();
        Some(Patch { head, base: self.base, log: self.log })
    }
}
