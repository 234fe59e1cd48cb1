//! Tests of the kernel, the model that computes how a rumor spreads in synchronous rounds. The tests compare its
//! distributions with those of other methods, and print their p-values (see them with `--nocapture`).
//!
//! - `laws` compares the Markov chain with dynamic programming (`exact`). It also compares the methods of drawing an
//!   occupancy with the exact distribution and with each other.
//! - `agreement` compares the simulation of every node with the chain, with naive simulations (`brute`), and with
//!   itself on other numbers of threads.
//! - `chosen` compares the computations for skewed partners and for the √-tree with the simulation of every node.
//! - `asymptotics` checks the coefficients that theorems give.
//! - `reference` checks the table of an independent prototype.
//! - `lab` compares the models with the real protocol code in virtual time.

#![forbid(unsafe_code)]

mod agreement;
mod asymptotics;
mod brute;
mod chosen;
mod exact;
mod lab;
mod laws;
mod reference;
mod stats;
