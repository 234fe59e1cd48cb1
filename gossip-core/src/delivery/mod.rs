//! The state behind the delivery guarantee: each member either delivers an accepted event or reports it as missed.
//!
//! Gossip spreads events, but its store is bounded. So the origin of an event also keeps its own events in a [`log`].
//! Under load it [`polls`] the members, resends the events that they lack, and accepts only a limited window of
//! unconfirmed events.
//!
//! A receiver keeps a [`ledger`] of the event numbers of each origin, and counts the holes that can no longer be
//! filled. The origin's [`timeline`] determines which events were started while the receiver was running.

pub(crate) mod ledger;
pub(crate) mod log;
pub(crate) mod polls;
mod ranges;
mod timeline;

/// The bit that marks the sequence number of a query. Queries are numbered separately, so that the numbers of events
/// are consecutive.
pub(crate) const QUERY_BIT: u64 = 1 << 63;

/// Splits a sequence number into the origin's life and the event's number within that life.
pub(crate) const fn split_sequence(sequence: u64) -> (u32, u64) {
    ((sequence >> 32) as u32, sequence & u32::MAX as u64)
}
