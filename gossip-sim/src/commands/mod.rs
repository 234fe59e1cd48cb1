//! The subcommands of the `gossip-sim` program, one per module. The modules `estimate`, `output` and `plans` hold code
//! that several subcommands share.
//!
//! - Experiments: `run`, `rerun` and `verify` produce and check results. `cost` compares speed with traffic, `times`
//!   measures how long an event takes to reach each number of nodes, and `gate` checks for regressions.
//!   `fanouts` compares constant fan-outs with the growing one.
//! - Chaos tests: `seeds` searches for a failure, `replay` traces it, and `shrink` reduces its plan.
//! - Models: `kernel` and `rounds` compute the rounds in which a rumor spreads, and `ladder` compares the models with
//!   simulated and real nodes.
//! - Recordings of real nodes: `inputs` replays them, and `latency` measures the network from them.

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
