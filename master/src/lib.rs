//! The master of a laboratory experiment. It starts a cluster of gossip nodes on a [`backend`], runs the [`experiment`]
//! that a plan file describes, collects the nodes' records and writes them to a result folder ([`store`]).
//!
//! The master takes no part in the gossip, and the nodes put the timestamps on their own records: see
//! [`gossip_records::record`].
//!
//! `launch` carries out `gossip-master run`, and `clean` removes what a killed master left behind. `collector` is the
//! TCP server to which the nodes connect, and `fleet` lists the nodes with their states. `reflector` injects faults in
//! the network between the nodes. A `standby` runs a node on behalf of a master on another machine.

#![forbid(unsafe_code)]

pub mod backend;
pub mod clean;
pub mod clock_sync;
pub mod collector;
pub mod display;
pub mod experiment;
pub mod fleet;
pub mod launch;
pub mod reflector;
pub mod signals;
pub mod standby;
pub mod store;

// Cargo.toml has this dependency only to select its features.
use futures_core as _;
