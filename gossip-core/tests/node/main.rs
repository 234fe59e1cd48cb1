//! Tests that drive one or two nodes directly through the public API. Whole clusters are tested in `gossip-sim`.
//!
//! `limit` tests the limit on datagrams per second, and `recording` that a replay of a node's inputs gives the same
//! datagrams.

mod builder;
#[cfg(feature = "keyring")]
mod keyring;
mod limit;
#[cfg(feature = "typed")]
mod recording;
