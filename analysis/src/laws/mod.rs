//! Studies how the number of gossip rounds grows with the number of nodes N, by fitting, comparing and testing laws of
//! growth. This is the command `gossip-analysis laws`. Its input comes from the simulator's kernel, whose exact Markov
//! chains reach far larger sizes than a simulation of every node.
//!
//! [`runs`] reads the output of `gossip-sim kernel sweep`. [`fits`] fits laws that were chosen beforehand, and computes
//! which of them the sizes and the number of runs could have told apart. [`study`] applies the fits to each gossip
//! strategy. [`figures`] and [`report`] show the results.
//!
//! The report has three criteria:
//!
//! 1. The coefficient b of a + b·log₂ N + c·log₂ log₂ N, fitted over ranges of sizes (*windows*) that begin at ever
//!    larger N. It falls to 0 if the true law is log log N. This criterion still works where all laws of two parameters
//!    miss the points, as they do for the strategy with a heavy-tailed fan-out.
//! 2. The slope over the largest decades of N, compared with the slope over the smallest. The verdict on a strategy
//!    rests mainly on this ratio.
//! 3. The law that best predicts the larger sizes when it is fitted to sizes of up to a million nodes.

pub mod figures;
pub mod fits;
pub mod report;
pub mod runs;
pub mod study;

#[cfg(test)]
mod tests;
