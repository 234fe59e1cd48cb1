//! Markov chains for the spread of a rumor in rounds. A chain draws how many nodes learn the rumor in each round,
//! instead of simulating each node. Only the chain in `ranks` is not exact.

mod binomial;
mod classes;
mod count;
mod law;
mod occupancy;
mod one_answer;
mod poisson;
pub(super) mod ranks;

use super::error::KernelError;
use super::outcome::{Outcome, ROUNDS_MAX, Traffic};
use super::random::{Stream, StreamKey};
use super::strategy::{Spec, Strategy, grown_fanout};

pub use occupancy::{Method, Occupancy};

/// The maximum number of nodes of a chain.
pub(crate) const NODES_MAX: u64 = 1_000_000_000_000_000_000;

/// A strategy whose state is one or a few counts.
pub(super) trait Chain {
    /// Simulates one round, and returns its traffic.
    fn round(&mut self, stream: &mut Stream) -> Traffic;
    /// Returns the number of nodes that do not know the rumor.
    fn uninformed(&self) -> u64;
}

/// Draws run number `run` of the experiment that `spec` describes, from the exact distribution.
///
/// # Errors
/// Fails if the spec is invalid or has too many nodes, or if its strategy's state cannot be reduced to counts.
pub fn simulate_chain(spec: &Spec, run: u64) -> Result<Outcome, KernelError> {
    spec.check()?;
    if spec.nodes > NODES_MAX {
        return Err(KernelError::TooMany {
            nodes: spec.nodes,
            max: NODES_MAX,
            method: "the exact chain",
            strategy: spec.strategy,
        });
    }

    let mut stream = StreamKey::for_run(spec.seed, run).child(0).stream();
    let mut run_counts = |fanout: u32, push: bool, pull: bool| {
        let chain = count::CountChain::new(spec, fanout, push, pull);
        run_chain(spec.nodes, chain, &mut stream)
    };
    match spec.strategy {
        Strategy::Push { fanout } => Ok(run_counts(fanout, true, false)),
        Strategy::Pull { fanout } => Ok(run_counts(fanout, false, true)),
        Strategy::PushPull { fanout } => Ok(run_counts(fanout, true, true)),
        Strategy::PushPullGrow => Ok(run_counts(grown_fanout(spec.nodes), true, true)),
        Strategy::PushPullAging => Ok(run_chain(spec.nodes, count::CountChain::aging(spec), &mut stream)),
        Strategy::HeavyTail(tail) => {
            let chain = classes::HeavyTailChain::new(spec, &tail, &mut stream);
            Ok(run_chain(spec.nodes, chain, &mut stream))
        }
        Strategy::OneAnswer => Ok(run_chain(
            spec.nodes,
            one_answer::OneAnswerChain::new(spec),
            &mut stream,
        )),
        Strategy::Poisson => Ok(poisson::simulate(spec, &mut stream)),
        other @ (Strategy::MedianCounter | Strategy::SqrtTree { .. } | Strategy::Cluster) => {
            Err(KernelError::NotACount(other))
        }
    }
}

/// Runs a chain until all nodes are informed, or until `ROUNDS_MAX` is reached.
pub(super) fn run_chain(nodes: u64, mut chain: impl Chain, stream: &mut Stream) -> Outcome {
    let mut outcome = Outcome::default();
    for round in 0..=ROUNDS_MAX {
        let informed = nodes - chain.uninformed();
        outcome.record_round(f64::from(round), informed, nodes);
        if informed == nodes {
            break;
        }
        outcome.traffic.add(chain.round(stream));
    }

    outcome
}
