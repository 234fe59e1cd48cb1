//! The control plane: jobs, the hosts that run them, and the engine that decides.
//!
//! Nothing here does IO, reads a clock or draws random numbers. The server drives the [`engine`], keeps its rows in a
//! database, and speaks with the agents by the messages of [`session`].

pub mod engine;
pub mod fleet;
pub mod host;
pub mod installer;
pub mod model;
#[doc(hidden)]
pub mod schedules;
pub mod services;
pub mod session;
