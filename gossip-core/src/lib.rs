#![doc = include_str!("../README.md")]
//!
//! [`broadcast`]: Node::broadcast
//! [`join`]: Node::join
//! [`leave`]: Node::leave
//! [`members`]: Node::members
//! [`query`]: Node::query
//! [`respond`]: Node::respond
//! [`send_message`]: Node::send_message
//! [`set_metadata`]: Node::set_metadata
//! [`snapshot`]: Node::snapshot
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
// The unit tests include the fuzz harness to replay its corpus, and the harness imports this crate by its name.
#[cfg(test)]
extern crate self as gossip_core;
#[cfg(any(test, feature = "protocol"))]
extern crate std;

// The modules are layered: none imports a module that comes later in this list. `.ci/layers` checks this.
//
// `reconcile` compares what two nodes know, for anti-entropy. `coordinates` estimates round-trip times. `delivery`
// ensures that each event is delivered or reported as missed, `detection` is the state of failure detection, and
// `rumors` holds events and queries while they spread.
mod base;
mod counters;
mod model;
pub mod wire;

mod api;
pub mod config;
mod reconcile;

mod members;

pub mod frame;
pub mod rendezvous;

mod coordinates;
mod delivery;
mod detection;
mod queries;
mod rumors;
mod snapshot;

mod node;

#[cfg(feature = "protocol")]
pub mod protocol;
#[cfg(feature = "typed")]
pub mod recording;
#[cfg(feature = "typed")]
pub mod typed;

/// A node's inputs as values, for recordings and simulators. The same values produce the same bytes on every machine.
///
/// Other programs need none of this, because [`Node`] has a method for each input.
pub mod raw {
    pub use crate::api::{Command, Evidence, Input, InputError, Outcome, Request};
    pub use crate::members::MemberTable;
    pub use crate::node::{ADDRESSEES_MAX, Setup};
}

#[cfg(all(test, feature = "keyring", feature = "typed"))]
#[allow(unreachable_pub, reason = "it is a crate of its own as well")]
#[path = "../tests/fuzz/lib.rs"]
mod fuzz;

pub use api::{CommandError, Event, Transmit};
pub use base::time::Instant;
pub use bytes::Bytes;
pub use config::{ClusterTag, Config, ConfigError, Fanout, Strategy, event_payload_max};
pub use counters::Counters;
pub use members::names;
pub use model::address::Address;
pub use model::event::{EventId, EventOptions, Priority, QueryOptions, Via};
#[cfg(feature = "keyring")]
pub use model::keyring::{self, Key, Keyring, KeyringError, Plain};
pub use model::member::{Claim, INCARNATION_MAX, METADATA_MAX, MemberState, Metadata};
pub use node::{ChangedMember, Member, Node, NodeBuilder, SEEDS_MAX, SHORT_LEN};
#[doc(hidden)]
pub use node::{HELLO_QUESTION, NOT_AN_AGENT};
// A program that records its node needs these, as `examples/record_replay.rs` shows.
pub use raw::{Command, Input, Setup};
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub use snapshot::sealed_snapshot;
pub use snapshot::{RestoreError, SNAPSHOT_VERSION, Snapshot, SnapshotError};
pub use wire::Coordinate;

/// Compiles and runs the code of the guide as documentation tests.
#[cfg(all(doctest, feature = "keyring"))]
#[doc = include_str!("../docs/guide.md")]
pub struct Guide;
