//! The logic of Hearsay's control plane: jobs, the hosts that run them, and the engine that decides which task runs
//! where and when.
//!
//! Nothing in this crate does IO, reads a clock or draws random numbers. The server drives the [`engine`], stores the
//! engine's rows in a database, and talks to the agents on the hosts with the messages of [`session`].
//!
//! `fleet` wraps the engine, and builds updates, services and batches from its jobs. `host` is the agent's side, which
//! accepts tasks and reports on them, and `installer` has the steps of an update on one host. `services` installs and
//! operates clustered software such as ZooKeeper, and `configuration` makes a host match a folder of declarations.

pub mod configuration;
pub mod engine;
pub mod fleet;
pub mod host;
pub mod installer;
pub mod model;
pub mod schedules;
#[cfg(feature = "schema")]
pub mod schema;
pub mod services;
pub mod session;
pub mod template;
