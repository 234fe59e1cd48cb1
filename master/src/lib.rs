//! The master conducts an experiment on real nodes: it starts a cluster on a [`backend`], runs the [`experiment`] of a
//! plan, collects the nodes' records and writes them to a result folder.
//!
//! It takes no part in the gossip, and the nodes put the timestamps on their own records.

#![forbid(unsafe_code)]

pub mod backend;
mod clean;
pub mod cli;
mod clock_sync;
pub mod collector;
pub mod display;
pub mod experiment;
mod fleet;
mod launch;
mod reflector;
pub mod signals;
mod standby;
pub mod store;
