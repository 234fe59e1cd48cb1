//! Assembles the state that one member owns, or the changes to it, from segments that may come from any members.
//!
//! A segment omits the records that have been replaced in its sender's state. The result is therefore complete only
//! when it reaches the newest head of all segments that went into it, and then it is exactly a state that the owner has
//! had. A source keeps serving the head that it began with, so a transfer that stays with one source ends, whatever the
//! owner writes meanwhile.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::Instant;

use super::log::{StateLog, StateLogEntry};
use super::wire::{Segment, StateHead, StateMessage, StateRecord};

/// The maximum number of segments in the response to one `Want` request.
pub(super) const BURST_SEGMENTS_MAX: usize = 8;

/// A member's announcement that it holds a state.
#[derive(Debug, Clone, Copy)]
pub(super) struct StateOffer {
    pub(super) head: StateHead,
    pub(super) source: SocketAddr,
    /// True if the state is a fresh change, which the receiver should forward to other members.
    pub(super) is_news: bool,
}

/// A transfer in progress, on the receiver's side.
#[derive(Debug)]
pub(super) struct StateFetch {
    pub(super) offer: StateOffer,
    /// A later offer, which is taken up when this transfer is done.
    pub(super) next_offer: Option<StateOffer>,
    /// The time at which the `Want` request is repeated.
    pub(super) retry_at: Instant,
    /// The number of requests that have brought nothing since the last progress.
    pub(super) failures: u8,
    /// The version of the local replica that this transfer adds to. If it is 0, the result replaces the replica.
    base_version: u64,
    /// All records up to this version have arrived.
    position: u64,
    /// The position at which missing segments were last requested early, because of a gap.
    gap_requested_at: Option<u64>,
    /// The newest head among the segments that were applied. The transfer must reach its version.
    pub(super) newest_head: Option<StateHead>,
    log: StateLog,
    /// The last value that has arrived, which goes into `log` once no further record can continue it.
    partial_value: Option<PartialValue>,
    /// The segments that arrived before their predecessors, by the version after which they begin.
    out_of_order: BTreeMap<u64, Segment>,
}

/// A value that further records may continue.
#[derive(Debug)]
struct PartialValue {
    key: Arc<str>,
    /// The version of the value's first record.
    first_version: u64,
    /// The version of the value's latest record so far.
    last_version: u64,
    value: Vec<u8>,
}

/// Entries that turn the state at the base version into that of `head`.
#[derive(Debug)]
pub(super) struct StatePatch {
    pub(super) head: StateHead,
    pub(super) base_version: u64,
    pub(super) log: StateLog,
}

impl StateFetch {
    pub(super) fn new(offer: StateOffer, base_version: u64, retry_at: Instant) -> Self {
        Self {
            offer,
            next_offer: None,
            retry_at,
            failures: 0,
            base_version,
            position: base_version,
            gap_requested_at: None,
            newest_head: None,
            log: StateLog::default(),
            partial_value: None,
            out_of_order: BTreeMap::new(),
        }
    }

    /// Returns the request for the records that are still missing.
    pub(super) const fn next_request(&self) -> StateMessage {
        StateMessage::Want {
            owner: self.offer.head.owner,
            after: (self.offer.head.epoch, self.position),
        }
    }

    /// Estimates the number of datagrams in the response to the next request, from 1 to `BURST_SEGMENTS_MAX`.
    pub(super) fn expected_datagrams(&self) -> usize {
        let StateHead { version, size, .. } = self.offer.head;
        // The estimate assumes that a datagram holds four records, or 1,024 bytes of state.
        let by_records = version.saturating_sub(self.position) / 4;
        let by_size = u64::from(size) / 1024;
        1 + by_records.min(by_size).min(BURST_SEGMENTS_MAX as u64 - 1) as usize
    }

    /// Returns true if this segment would complete the transfer. A segment covers the versions after `from`, up to and
    /// including `to`.
    pub(super) fn is_completed_by(&self, segment: &Segment) -> bool {
        segment.from <= self.position && segment.to == segment.head.version
    }

    /// Returns true if the last segment of a response has arrived while an earlier one is missing. It returns true only
    /// once for each position.
    pub(super) fn detect_new_gap(&mut self) -> bool {
        self.out_of_order.values().any(|segment| segment.is_last)
            && self.gap_requested_at.replace(self.position) != Some(self.position)
    }

    /// Returns the memory that the data received so far takes, in bytes.
    pub(super) fn size(&self) -> usize {
        self.log.size() + self.partial_value.as_ref().map_or(0, |open| open.value.len())
    }

    /// Adds a segment of the transfer's epoch. Returns `None` if it brings no progress. Otherwise the result is true if
    /// the response has ended, so that the next one can be requested.
    pub(super) fn receive(&mut self, segment: Segment) -> Option<bool> {
        self.out_of_order.insert(segment.from, segment);

        let mut has_ended = None;
        while !self.is_complete()
            && let Some(first) = self
                .out_of_order
                .first_entry()
                .filter(|first| *first.key() <= self.position)
        {
            let segment = first.remove();
            // An empty state has version 0, so its only segment counts although it does not advance the position.
            if segment.to > self.position || (segment.head.version == 0 && self.newest_head.is_none()) {
                has_ended = Some(segment.is_last);
                self.append_segment(segment);
            }
        }

        if self.out_of_order.len() > 2 * BURST_SEGMENTS_MAX {
            self.out_of_order.pop_last();
        }
        has_ended
    }

    fn append_segment(&mut self, Segment { head, to, records, .. }: Segment) {
        let position = std::mem::replace(&mut self.position, to);
        self.newest_head = self
            .newest_head
            .filter(|newest| newest.version > head.version)
            .or(Some(head));

        for (version, record) in records.into_iter().filter(|&(version, _)| version > position) {
            match record {
                StateRecord::More(bytes) => {
                    // A continuation without its preceding record is skipped, because a later record replaces that
                    // value.
                    if let Some(open) = self
                        .partial_value
                        .as_mut()
                        .filter(|open| open.last_version + 1 == version)
                    {
                        open.last_version = version;
                        open.value.extend_from_slice(&bytes);
                    }
                }
                StateRecord::Set(key, bytes) => {
                    self.store_partial_value();
                    self.partial_value = Some(PartialValue {
                        key,
                        first_version: version,
                        last_version: version,
                        value: bytes.into(),
                    });
                }
                StateRecord::Delete(key) => {
                    self.store_partial_value();
                    self.log.put(key, StateLogEntry { version, value: None });
                }
            }
        }
    }

    /// Moves the partial value, if there is one, into the log.
    fn store_partial_value(&mut self) {
        if let Some(PartialValue { key, first_version: first, value, .. }) = self.partial_value.take() {
            let value = Some(value.into_boxed_slice().into());
            self.log.put(key, StateLogEntry { version: first, value });
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.newest_head.is_some_and(|newest| newest.version == self.position)
    }

    /// Returns the assembled changes, or `None` if the transfer is not complete.
    pub(super) fn finish(mut self) -> Option<StatePatch> {
        let head = self.newest_head.filter(|_| self.is_complete())?;
        self.store_partial_value();
        Some(StatePatch {
            head,
            base_version: self.base_version,
            log: self.log,
        })
    }
}
