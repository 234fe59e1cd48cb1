#![doc = include_str!("../README.md")]
//!
//! [`answer`]: Agent::answer
//! [`ask`]: Agent::ask
//! [`call`]: Agent::call
//! [`drain`]: Agent::drain
//! [`event`]: Agent::event
//! [`join_through`]: Agent::join_through
//! [`leave`]: Agent::leave
//! [`members`]: Agent::members
//! [`query`]: Agent::query
//! [`requests`]: Agent::requests
//! [`send`]: Agent::send
//! [`serve`]: Agent::serve
//! [`serve_shards`]: Agent::serve_shards
//! [`set_state`]: Agent::set_state
//! [`state`]: Agent::state
//! [`wait_until_seen`]: Agent::wait_until_seen
//! [`wait_until_synced`]: Agent::wait_until_synced
//! [`watch_members`]: Agent::watch_members
//! [`watch_owners`]: Agent::watch_owners
//! [`watch_state`]: Agent::watch_state
#![forbid(unsafe_code)]

// The module `driver` runs the IO loop around the protocol's state machine (`gossip_core::Node`), and makes no
// protocol decisions itself. The methods of `Agent` send closures to the driver, which runs them between two
// datagrams. Separate tasks handle seeds, snapshots and warnings, and reach the driver in the same way.
//
// A `Hook` sees all inputs and outputs of the protocol. This lets the project's laboratory measure the same agent
// that applications run.

// Rustdoc lists the methods of `Agent` in the order of these modules, so what a newcomer needs comes first.
mod builder;

// Members. `roster` lists them as the history has reported them, and `target` has the ways to name one. `departed`
// remembers the names of former members, and `prune` makes all members forget one.
mod agent;
mod departed;
mod leave;
mod members;
mod prune;
mod roster;
mod seeds;
mod tags;
mod target;

// Calls to one member, and to the member that has a key.
mod requests;
mod shards;

// `publish` sends events, and `stamp` gives them their Lamport times. `history` is the log of what has happened. `state`
// replicates each member's keys and values, and `sync` waits until the agent knows what the cluster knew.
mod history;
mod publish;
mod stamp;
mod state;
mod sync;

// `owners` tells who owns a key, and `seen` waits until the others have this agent's writes.
mod messages;
mod owners;
mod queries;
mod seen;

// Reliable messages: `long` over TCP, and `uploads` in `parts` that fit into datagrams.
#[cfg(feature = "long-messages")]
mod long;
mod parts;
mod uploads;

// Settings and files. `exposure` refuses an agent that anybody could join, and `data_folder` keeps a second agent out of
// the first one's folder.
mod address;
mod config;
mod data_folder;
mod exposure;
mod file;
pub mod keyring_file;
mod keys;
mod reload;
mod serf_settings;
mod snapshot_file;
mod start;
#[cfg(feature = "serf")]
mod tags_file;

// Interfaces for other programs.
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "serf")]
pub mod serf;

// Around the driver, `handle` is the channel to it, and `news` reacts to the protocol's events. `frame` encodes names,
// tags and addressees. `calls` has the internal calls between agents, and `versions` refuses agents that are too old.
mod calls;
mod driver;
mod error;
mod frame;
mod handle;
mod hook;
mod news;
#[doc(hidden)]
pub mod reply;
mod versions;
mod warnings;

// `network` moves datagrams, `paths` hides network address translation, and `memory` is a simulated network for tests.
// `watch` keeps the idle connections that show when a member's process is killed.
mod memory;
mod network;
mod paths;
mod socket;
#[cfg(feature = "tls")]
pub mod tls;
mod transport;
mod watch;

// `wall` is the wall clock, and `pending` helps to build a `Stream` from a future.
mod os;
mod pending;
mod timer;
mod wall;

// The core computes the checksums. This crate only turns their faster code on.
use crc32fast as _;

pub use agent::Agent;
pub use builder::Builder;
#[doc(hidden)]
pub use config::looks_like_tag_list;
pub use config::{Config, Key, PORT};
pub use driver::{Counters, Driver};
pub use error::Error;
#[doc(hidden)]
pub use file::{keep_replaced, set_aside};
pub use frame::Tags;
pub use gossip_core;
pub use gossip_core::protocol::{Preset, Protocol};
pub use gossip_core::{Bytes, CommandError, EventOptions, Priority};
#[doc(hidden)]
pub use hearsay_base::text::read as read_text;
pub use history::{Change, Event, EventKind, Events};
pub use hook::{DatagramDirection, Hook, Step};
pub use leave::LeaveOptions;
#[cfg(feature = "long-messages")]
pub use long::{LONG_MESSAGE_MAX, LongMessage};
pub use members::{Member, Origin, State};
pub use memory::{MemoryNetwork, MemoryTransport};
pub use messages::SendOptions;
pub use owners::{DRAINING_TAG, OwnerWatch, Owners};
pub use queries::{Answer, Answers, Query};
pub use reload::Reloaded;
pub use requests::{CALL_TIMEOUT, Call, CallError, REQUEST_MAX, RESPONSE_MAX, Request, Requests};
pub use roster::{MemberChange, MemberWatch};
#[doc(hidden)]
pub use serf_settings::SerfSettings;
pub use shards::{ShardCall, ShardService, Shards};
#[doc(hidden)]
pub use socket::receive_buffer_overflows;
pub use stamp::Stamp;
pub use state::{StateChange, StateEntry, StateLag, StateList, StateWatch};
pub use target::Target;
#[doc(hidden)]
pub use timer::{Time, Timer};
pub use transport::Transport;

/// Tests the programs in the book.
#[cfg(doctest)]
mod book {
    #[doc = include_str!("../../docs/library/tutorial.md")]
    mod tutorial {}

    #[doc = include_str!("../../docs/library/events.md")]
    mod events {}

    #[doc = include_str!("../../docs/library/requests.md")]
    mod requests {}

    #[doc = include_str!("../../docs/library/state.md")]
    mod state {}

    #[doc = include_str!("../../docs/library/shards.md")]
    mod shards {}

    #[doc = include_str!("../../docs/library/owners.md")]
    mod owners {}

    #[doc = include_str!("../../docs/library/testing.md")]
    mod testing {}

    #[doc = include_str!("../../docs/library/keys.md")]
    mod keys {}
}
