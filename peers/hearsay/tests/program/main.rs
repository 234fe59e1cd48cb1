//! The programs `hearsay-node` and `gossip-node` as processes.
//!
//! These tests mostly wait, so they share one executable and run side by side. Each module has its own addresses.

#[cfg(feature = "application")]
mod application;
mod keyring;
mod log;
mod played;
mod released;
mod snapshot;
mod three_agents;
mod token;
