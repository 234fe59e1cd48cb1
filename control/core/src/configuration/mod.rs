//! Decides how one host comes to match its [manifest](crate::model::configuration::Manifest), and how it returns.
//!
//! `compare` names the differences. `change` orders the work, and keeps the journal with which it is undone. Both run
//! inside the steps of the [`installer`](crate::installer), which add the lock, the health check and the recovery after
//! a crash. An agent and the simulator run the same code, since all IO is behind [`Machine`].

mod change;
mod compare;
#[cfg(test)]
mod tests;

pub use change::{Journal, Machine, UnitVerb, apply, undo};
pub use compare::{FileState, FoundFile, UnitState, compare_file, compare_package, compare_unit};
