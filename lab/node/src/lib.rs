//! The library behind `hearsay-node`, the program that runs one node of a laboratory experiment. A node is the agent of
//! [`gossip_node`] together with the instrumentation that only experiments need. It takes its orders from the *master*,
//! the program that conducts the experiment.
//!
//! The agent is the same one that applications use. These modules surround it:
//!
//! - [`laboratory`] hooks into the agent. It records what happens, passes every datagram through the fault models
//!   ([`faults`]), and on request records all inputs for a replay ([`recording`]).
//! - `network` emulates the latencies and losses of the plan's network.
//! - [`node`] carries out the master's orders. They arrive over a TCP connection that bypasses the fault models
//!   ([`link`]).
//! - [`records`] keeps the records until the master asks for them.
//! - `application` can start a user's program beside the agent, and `api` serves the agent's API to that program.
//! - `traffic` generates the requests between nodes that a plan can ask for.
//! - `obey` validates orders to sleep, leave or crash that arrive as datagrams.
//! - `program` sets up the process.
//!
//! Nodes that wrap other programs, such as `serf-node`, also use [`flags`], [`link`] and [`records`]. With
//! `--maelstrom`, the node runs no agent, and is instead an adapter for a program that speaks Maelstrom's protocol.

#![forbid(unsafe_code)]

#[cfg(feature = "application")]
mod api;
mod application;
mod clock;
mod crash;
pub mod faults;
pub mod flags;
pub mod laboratory;
pub mod link;
mod log_limit;
mod maelstrom;
mod network;
pub mod node;
mod obey;
pub mod program;
pub mod recording;
pub mod records;
mod traffic;
