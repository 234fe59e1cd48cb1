//! The subcommands of the `gossip-sim` program, one per module. The modules `estimate`, `output` and `plans` hold code
//! that several subcommands share.

#[cfg(feature = "control")]
pub(crate) mod control;
pub(crate) mod cost;
mod estimate;
pub(crate) mod gate;
pub(crate) mod inputs;
pub(crate) mod kernel;
pub(crate) mod ladder;
pub(crate) mod latency;
mod output;
mod plans;
pub(crate) mod replay;
pub(crate) mod rerun;
pub(crate) mod rounds;
pub(crate) mod run;
pub(crate) mod seeds;
pub(crate) mod shrink;
pub(crate) mod times;
pub(crate) mod verify;
