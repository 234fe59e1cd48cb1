//! The subcommands of `gossip-sim`, one per module, and the code that they share.

pub(crate) mod cost;
mod estimate;
pub(crate) mod fanouts;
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
