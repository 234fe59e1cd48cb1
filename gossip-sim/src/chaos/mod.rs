//! Runs chaos tests of the gossip protocol. It generates plans with random faults and configurations from seeds, runs
//! them on a simulated cluster, and shrinks the plans that fail.
//!
//! The `checkers` decide whether a run fails. `docs/dev/chaos.md` lists the properties that they check,
//! and explains how to replay a failing seed.

mod acts;
mod generate;
pub mod plan;
mod run;
pub mod shrink;
mod tally;
mod trace;

pub use self::generate::plan as plan_of;
pub use self::plan::Plan;
pub use self::run::{Outcome, run};
pub use self::tally::Tally;
pub use self::trace::Trace;
