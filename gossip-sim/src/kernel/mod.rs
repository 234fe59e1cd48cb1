//! The round kernel: a model of how a rumor spreads in synchronous rounds if every node can call every other node. It
//! reaches cluster sizes at which the real protocol cannot be simulated.
//!
//! Two methods give the same distribution of results. [`simulate_nodes`] simulates every node, with a few bits per node
//! and several threads, for up to 10⁹ nodes. [`simulate_chain`] draws from the exact distribution of the *number* of
//! informed nodes, for up to 10¹⁸ nodes, if a strategy's future depends only on that number. A [`Spec`] describes the
//! experiment, and an [`Outcome`] is its result. With both methods, the outcome depends only on the spec and the number
//! of the run, on every machine and with any number of threads.
//!
//! The kernel is not the protocol. Its nodes have neither clocks nor latencies, all start their round together, and an
//! answer carries what was known when the round began. `docs/dev/lab.md` has the equations and their accuracy.

pub mod chain;
mod error;
mod nodes;
mod outcome;
mod random;
pub mod skewed;
mod strategy;
pub mod tree;

pub use chain::simulate_chain;
pub use error::KernelError;
pub use nodes::{Detail, Options, nodes_max, simulate_nodes};
pub use outcome::{Outcome, ROUNDS_MAX, Reached, Traffic};
pub use random::Stream;
pub use strategy::{Cap, HeavyTail, Spec, Strategy, aged_fanout, grown_fanout};
