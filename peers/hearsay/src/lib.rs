//! A node of experiments: the agent of [`gossip_node`], and beside it what only the laboratory needs.
//!
//! The agent is the one that applications use. [`laboratory`] is its hook: it records what happens, passes every
//! datagram through the fault models ([`faults`]), and records all inputs if that is wanted ([`recording`]). [`node`]
//! follows the orders of the master, which come over a TCP connection that never passes the fault models ([`link`]).
//! [`records`] are kept until the master asks for them. A node can start an application beside its agent
//! (`application`), which uses the agent's API (`api`). The nodes of other programs use [`flags`], [`link`] and
//! [`records`] as well. With `--maelstrom` the node is an adapter for another program instead of an agent.

#![forbid(unsafe_code)]

#[cfg(feature = "application")]
mod api;
mod application;
mod clock;
#[doc(hidden)]
pub mod compat;
pub mod faults;
pub mod flags;
pub mod laboratory;
pub mod link;
mod log_limit;
mod maelstrom;
pub mod node;
mod obey;
#[doc(hidden)]
pub mod program;
pub mod recording;
pub mod records;
mod start_failure;
mod traffic;
