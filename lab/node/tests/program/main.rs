//! Tests the program `hearsay-node` by running it as a process.
//!
//! These tests mostly wait, so they share one executable and run in parallel. Each module has its own loopback
//! addresses.

#[cfg(feature = "application")]
mod application;
mod keyring;
mod log;
mod played;
mod released;
mod snapshot;
mod three_agents;
mod token;
