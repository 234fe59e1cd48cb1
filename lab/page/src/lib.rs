//! Shows a running or finished experiment in a browser.
//!
//! It reads only the experiment's log, contacts neither the nodes nor the master, and does no work between requests.

#![forbid(unsafe_code)]

mod beliefs;
pub mod cli;
mod curve;
mod follow;
mod server;
mod state;
#[cfg(test)]
mod tests;
