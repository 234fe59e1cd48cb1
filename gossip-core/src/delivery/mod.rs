//! State behind the delivery guarantee: an accepted event is delivered, or reported missing.
//!
//! Gossip spreads events, but its store is bounded. So an origin also keeps its own events in a [`log`]. Under load it
//! [`polls`] the members, resends what they lack, and accepts only a window of unconfirmed events. A receiver keeps a
//! [`ledger`] of the event numbers of each origin, and counts the holes that can no longer be filled. The origin's
//! [`timeline`] tells which numbers fall into the receiver's life.

pub(crate) mod ledger;
pub(crate) mod log;
pub(crate) mod polls;
mod ranges;
mod timeline;

/// Bit in the sequence numbers of queries. They are numbered apart, so that the numbers of events have no holes.
pub(crate) const QUERY_BIT: u64 = 1 << 63;

/// Splits a sequence number into the life of the origin and the number within that life.
pub(crate) const fn split(sequence: u64) -> (u32, u64) {
    ((sequence >> 32) as u32, sequence & u32::MAX as u64)
}
