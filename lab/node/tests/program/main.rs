//! Tests the program `hearsay-node` by running it as a process.
//!
//! These tests mostly wait, so they share one executable and run in parallel. Each module has its own loopback
//! addresses.
//!
//! `played` has the helpers for tests in which the test itself plays a member. `released` tests the files and flags of
//! earlier releases, and `token` the secret by which an agent recognises the master of an experiment.

#[cfg(feature = "application")]
mod application;
mod keyring;
mod log;
mod played;
mod released;
mod snapshot;
mod three_agents;
mod token;
