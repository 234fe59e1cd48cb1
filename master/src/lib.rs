//! The master of a laboratory experiment. It starts a cluster of gossip nodes on a [`backend`], runs the [`experiment`]
//! that a plan file describes, collects the nodes' records and writes them to a result folder ([`store`]).
//!
//! The master takes no part in the gossip, and the nodes put the timestamps on their own records: see
//! [`event_log::record`].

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
