//! The control plane in virtual time: the real engine and the real decisions of hosts, among processes, machines, disks and links that fail.
//!
//! ```text
//!  people, membership ─▶ server (engine, store) ◀─ network ─▶ host (agent, disk) ─▶ runner ─▶ command
//! ```
//!
//! `faults` breaks all of them. The `checkers` hold what users rely on, one promise a file. A run depends only on its seed.

mod base;
mod batches;
mod checkers;
mod disk;
mod faults;
mod host;
mod network;
mod process;
mod runner;
mod server;
mod store;
mod updates;
mod world;

pub use base::{Tally, Trace};
use world::Work;

/// Result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The first broken promise.
    pub violation: Option<String>,
    /// Counts.
    pub tally: Tally,
}

/// Runs the world of a seed.
pub fn run(seed: u64, trace: Option<Trace>) -> Outcome {
    world::World::new(seed, trace, Work::Jobs).run()
}

/// Runs the world of a seed in which people start updates in place of jobs.
pub fn run_updates(seed: u64, trace: Option<Trace>) -> Outcome {
    world::World::new(seed, trace, Work::Updates).run()
}

/// Runs the world of a seed in which people start batches beside jobs.
pub fn run_batches(seed: u64, trace: Option<Trace>) -> Outcome {
    world::World::new(seed, trace, Work::Batches).run()
}
