//! Simulates clusters of [`gossip_core`] nodes in virtual time, for scenario tests, chaos tests with random faults, and
//! experiments.
//!
//! The simulation never depends on the real clock, on a global random number generator, or on the iteration order of a
//! hash table. Every run is a function of its plan and its seed.

#![forbid(unsafe_code)]

pub mod chaos;
mod checkers;
pub mod cli;
mod cluster;
pub mod gate;
pub mod inputs;
mod jobs;
pub mod kernel;
mod network;
mod observe;
pub mod run;

mod addresses;
mod commands;
mod datagram;
mod host;
mod meter;
mod queue;

pub use addresses::{Addresses, HOSTS_MAX, NodeId};
pub use cluster::{Cluster, Host, Stats, Traffic};
pub use host::{INBOX_MAX, ORIGIN, Restart, StartOptions};
pub use network::{Cause, Fate, Latency, Network};
pub use observe::{Captured, Delivery, Handled, HostJournal, Journal, Lifecycle, Observer};
