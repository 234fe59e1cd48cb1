//! Tests the programs `hearsay-node` and `gossip-node` by running them as processes.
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
