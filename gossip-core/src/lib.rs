//! A gossip membership protocol that performs no IO of its own.
//!
//! [`Node`] is one member of a cluster. It detects failures by SWIM with Lifeguard's corrections, piggybacks membership
//! updates and events on every datagram, and finds what it missed by anti-entropy. It has no socket, no clock, no
//! thread and no source of randomness. A *driver*, the code that owns the socket and the clock, passes [`Input`]s to
//! the node together with the current time, and pulls datagrams, events and one deadline from it. So the node can run
//! over UDP, in virtual time, or from a recording. The same inputs produce the same bytes on every machine.
//!
//! An application uses [`Command`]s to join, to leave, to start events ([`EventOptions`]: priority, lifetime) and
//! queries, to send messages, and to change metadata and configuration. It receives [`Event`]s, reads [`Node::members`]
//! and [`Node::changes_since`], and survives restarts with [`Node::snapshot`] and [`Node::restore`]. [`Counters`] count
//! everything that is dropped or hits a limit. `docs/guide.md` has an example of each, and `docs/protocol.md` explains
//! the protocol.
//!
//! All features are off by default. `keyring` encrypts and authenticates ("seals") datagrams. `typed` adds serde, typed
//! payloads and recordings. `protocol` reads a [`Config`] from files, and needs std.
//!
//! # From zero to a running member
//! ```
//! use std::net::{SocketAddr, UdpSocket};
//! use gossip_core::{Command, Config, Event, Input, Instant, Node, Setup};
//!
//! let socket = UdpSocket::bind("127.0.0.1:0")?;
//! let local: SocketAddr = socket.local_addr()?;
//! let started = std::time::Instant::now();
//! let now = || Instant::from_nanos(started.elapsed().as_nanos() as u64);
//!
//! let setup = Setup { seed: 42, ..Setup::new(local) }; // a real program takes the seed from the system
//! let mut node = Node::new(now(), Config::lan(), &setup).expect("the presets are valid");
//! node.handle(now(), Input::Command(Command::Join { seeds: vec![] })).expect("an empty list of seeds is allowed");
//! node.handle(now(), Input::Command(Command::event(b"hello"))).expect("short enough");
//!
//! let mut buffer = [0; 2048];
//! for _ in 0..10 { // a real program never stops
//!     while let Some(transmit) = node.poll_transmit(now(), &mut buffer) {
//!         socket.send_to(&buffer[..transmit.len], transmit.to)?;
//!     }
//!     while let Some(event) = node.poll_event() {
//!         if let Event::UserEvent { id, payload, .. } = event {
//!             println!("{id:?}: {payload:?}");
//!         }
//!     }
//!     let wait = node.poll_timeout().map(|due| due.since(now())).unwrap_or_default();
//!     socket.set_read_timeout(Some(wait.clamp(std::time::Duration::from_millis(1), std::time::Duration::from_millis(20))))?;
//!     match socket.recv_from(&mut buffer) {
//!         Ok((len, from)) => drop(node.handle(now(), Input::Datagram { from, bytes: &buffer[..len] })),
//!         Err(_) => drop(node.handle(now(), Input::Timeout)),
//!     }
//! }
//! # Ok::<(), std::io::Error>(())
//! ```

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
// `rumors` holds events and queries while they spread. `compat` has deprecated aliases for the names of release 0.1.0.
mod base;
mod counters;
mod model;
pub mod wire;

mod api;
pub mod config;
mod reconcile;

mod members;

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

mod compat;

#[cfg(all(test, feature = "keyring", feature = "typed"))]
#[allow(unreachable_pub, reason = "it is a crate of its own as well")]
#[path = "../tests/fuzz/lib.rs"]
mod fuzz;

pub use api::{Command, CommandError, Event, Input, InputError, Outcome, Request, Transmit};
pub use base::time::Instant;
pub use bytes::Bytes;
#[allow(deprecated)]
pub use compat::{SharedView, address, coordinate, io, member, name, time};
pub use config::{ClusterTag, Config, ConfigError, Fanout, Strategy, event_payload_max};
pub use counters::Counters;
pub use members::{MemberTable, names};
pub use model::address::Address;
pub use model::event::{EventId, EventOptions, Priority, QueryOptions, Via};
#[cfg(feature = "keyring")]
pub use model::keyring::{self, Key, Keyring, KeyringError, Plain};
pub use model::member::{Claim, INCARNATION_MAX, METADATA_MAX, MemberState, Metadata};
pub use node::{ADDRESSEES_MAX, Change, Member, Node, SEEDS_MAX, SHORT_LEN, Setup};
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub use snapshot::sealed_snapshot;
pub use snapshot::{RestoreError, SNAPSHOT_VERSION, Snapshot, SnapshotError};
pub use wire::Coordinate;

/// Compiles and runs the code of the guide as documentation tests.
#[cfg(all(doctest, feature = "keyring"))]
#[doc = include_str!("../docs/guide.md")]
pub struct Guide;
