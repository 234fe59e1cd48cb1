//! Simulates clusters of [`gossip_core`] nodes in virtual time, for scenario tests, chaos tests with random faults, and
//! experiments.
//!
//! The simulation never depends on the real clock, on a global random number generator, or on the iteration order of a
//! hash table. Every run is a function of its plan and its seed.
//!
//! `run` simulates the plan of an experiment, and `gate` checks its results against a stored table. `inputs` replays
//! the recorded inputs of real nodes. `kernel` is a model of rumor spreading in synchronous rounds, for sizes beyond
//! the real protocol. `jobs` spreads work over threads, and `meter` shows progress.

#![forbid(unsafe_code)]

pub mod chaos;
pub mod checkers;
pub mod cli;
pub mod cluster;
pub mod gate;
pub mod inputs;
pub mod jobs;
pub mod kernel;
pub mod network;
pub mod observe;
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
