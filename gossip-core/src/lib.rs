//! A gossip membership protocol that performs no IO of its own, and needs no `std`.
//!
//! A [`Node`] is one member of a cluster. It learns which members are alive (SWIM with Lifeguard), and exchanges
//! events, queries and messages with them. It has no socket, clock or thread. Your loop, the *driver*, gives it
//! datagrams and the time, and takes from it the datagrams to send, the [`Event`]s for the application, and one
//! deadline. For tokio, the crate `gossip-node` has that loop. Its agents and these nodes work in one cluster.
//!
//! # A whole member
//! ```
//! use std::net::{SocketAddr, UdpSocket};
//! use std::time::Duration;
//!
//! use gossip_core::{Event, Instant, Node, frame};
//!
//! let socket = UdpSocket::bind("127.0.0.1:0")?;
//! let started = std::time::Instant::now();
//! let now = || Instant::from(started.elapsed());
//!
//! // The random bytes come from the crate `getrandom`, version 0.3 or later.
//! let mut node = Node::builder(socket.local_addr()?).name("sensor").start(now(), getrandom::fill)?;
//! let seeds: Vec<SocketAddr> = Vec::new(); // The addresses of some members, unless this is the first.
//! node.join(now(), seeds)?;
//! node.broadcast(now(), "hello", b"from a sensor")?;
//! # node.leave(now())?;
//!
//! let mut buffer = [0; 2048];
//! loop {
//!     while let Some(transmit) = node.poll_transmit(now(), &mut buffer) {
//!         // A datagram that cannot be sent is like a lost one, which the protocol tolerates.
//!         let _ = socket.send_to(&buffer[..transmit.len], transmit.to);
//!     }
//!
//!     while let Some(event) = node.poll_event() {
//!         match event {
//!             Event::MemberChanged { addr, state, .. } => println!("{addr} is {state:?}"),
//!             Event::UserEvent { id, payload, .. } => println!("{}: {:?}", id.origin, frame::decode_event(&payload)),
//!             _ => {}
//!         }
//!     }
//!
//!     // There is no deadline once the node has left, after `node.leave(now())`.
//!     let Some(deadline) = node.poll_timeout() else { break };
//!     socket.set_read_timeout(Some(deadline.since(now()).max(Duration::from_millis(1))))?;
//!     if let Ok((len, from)) = socket.recv_from(&mut buffer) {
//!         node.handle_datagram(now(), from, &buffer[..len]);
//!     }
//!     node.handle_timeout(now());
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | to | call | the other members get |
//! |---|---|---|
//! | join, and leave | [`join`](Node::join), [`leave`](Node::leave) | [`Event::MemberChanged`] |
//! | list the members | [`members`](Node::members), [`Member::name`], [`frame::decode_tags`] | |
//! | notify all members | [`broadcast`](Node::broadcast) | [`Event::UserEvent`], or [`Event::EventsMissed`] |
//! | ask all members | [`query`](Node::query), and there [`respond`](Node::respond) | [`Event::Query`] |
//! | send to one member | [`send_message`](Node::send_message) | [`Event::Message`], unless it is lost |
//! | change name or tags | [`set_metadata`](Node::set_metadata) | [`Event::MetadataChanged`] |
//! | find the owner of a key | [`rendezvous`] | |
//! | survive a restart | [`snapshot`](Node::snapshot), [`NodeBuilder::restore`] | [`Event::MemberRestarted`] |
//!
//! A payload has about 1 kB at most. [`Config`] has the timing and the limits, and [`Counters`] count everything that
//! is dropped. An [`Address`] is a `SocketAddr`, a `u16`, or a type of your own. `docs/guide.md` has further examples.
//!
//! All features are off by default. `keyring` encrypts and authenticates ("seals") datagrams. `typed` adds serde, typed
//! payloads and recordings. `protocol` reads a [`Config`] from files, and needs std.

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
    pub use crate::api::{Command, Input, InputError, Outcome, Request};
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
