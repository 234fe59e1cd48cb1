//! A node of an experiment: the agent of [`gossip_node`], with a hook that records what happens and passes every
//! datagram through the fault models. The master's orders arrive over a connection that bypasses these models.
//!
//! With `--maelstrom`, the node runs no agent, and is an adapter for a program that speaks Maelstrom's protocol.

#![forbid(unsafe_code)]

#[cfg(feature = "application")]
mod api;
mod application;
mod clock;
mod crash;
mod faults;
pub mod flags;
mod laboratory;
pub mod link;
mod log_limit;
mod maelstrom;
mod network;
mod node;
mod obey;
pub mod program;
mod recording;
pub mod records;
mod traffic;
