//! Simulates the control plane in virtual time. The real decision logic of the server and the hosts runs on simulated
//! processes, machines, disks and links, all of which can fail.
//!
//! ```text
//!  people, membership ─▶ server (engine, store) ◀─ network ─▶ host (agent, disk) ─▶ runner ─▶ command
//! ```
//!
//! A run depends only on its seed.

mod base;
mod batches;
mod checkers;
mod command;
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
pub use command::{Command, SeedCommand};
use world::Workload;

/// Result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// A description of the first property that was violated, if any was.
    pub violation: Option<String>,
    /// The statistics of the run.
    pub tally: Tally,
}

/// Runs the simulation of `seed`, in which simulated users submit jobs.
pub fn run(seed: u64, trace: Option<Trace>) -> Outcome {
    world::World::new(seed, trace, Workload::Jobs).run()
}

/// Runs the simulation of `seed`, in which simulated users start updates instead of jobs.
pub fn run_updates(seed: u64, trace: Option<Trace>) -> Outcome {
    world::World::new(seed, trace, Workload::Updates).run()
}

/// Runs the simulation of `seed`, in which simulated users start batches as well as jobs.
pub fn run_batches(seed: u64, trace: Option<Trace>) -> Outcome {
    world::World::new(seed, trace, Workload::Batches).run()
}
