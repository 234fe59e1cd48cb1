//! Simulates the spread of a rumor node by node: a Monte Carlo simulation of synchronous rounds, which stores a node's
//! state in single bits where the strategy allows it.
//!
//! Each strategy is one small file that implements [`Protocol`]. The work is divided into chunks of 65,536 nodes, each
//! with a random stream of its own in each round and phase. Chunks affect each other only by setting bits and adding
//! numbers, and these operations commute. A run is therefore the same on any number of threads.

mod aging;
mod bits;
mod cluster;
mod fanout;
mod median_counter;
mod one_answer;
mod parallel;
mod poisson;
mod sqrt_tree;
mod uniform;
mod world;

use super::error::KernelError;
use super::outcome::{Outcome, ROUNDS_MAX};
use super::random::StreamKey;
use super::strategy::{Spec, Strategy, grown_fanout};
use fanout::{Fanout, HeavyTailFanouts};
use uniform::UniformCalls;
use world::{RoundResult, World};

/// The level of detail at which calls are drawn and counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Detail {
    /// Calls that can have no effect are only counted, not drawn. This is the fastest level, and gives the same
    /// distribution.
    #[default]
    Fast,
    /// Every call is drawn.
    EveryCall,
    /// Every call is drawn, and the datagrams that arrive at each node are counted. This needs eight more bytes per
    /// node.
    Loads,
}

/// The options of a simulation. Only [`Detail`] affects the outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// Threads to use, at least 1.
    pub threads: usize,
    /// The level of detail.
    pub detail: Detail,
}

impl Default for Options {
    fn default() -> Self {
        Self { threads: 1, detail: Detail::default() }
    }
}

/// A strategy for spreading the rumor, simulated node by node.
trait Protocol {
    /// Simulates one round. It reads from `world.informed_before` which nodes were informed when the round began, and
    /// adds the nodes that learn to `world.informed_after`.
    fn round(&mut self, world: &World) -> RoundResult;

    /// Returns whether the simulation continues after all nodes are informed, because the nodes cannot know that they
    /// all are.
    fn outlasts_spread(&self) -> bool {
        false
    }

    /// Returns true if no node will ever send again.
    fn is_silent(&self) -> bool {
        false
    }
}

impl Protocol for UniformCalls {
    fn round(&mut self, world: &World) -> RoundResult {
        UniformCalls::round(self, world)
    }
}

/// Simulates every node of run number `run` of the experiment that `spec` describes. `watch` is called after every
/// round with the round's number and the number of informed nodes.
///
/// # Errors
/// Fails if the spec is invalid, or has more nodes than `nodes_max` allows.
pub fn simulate_nodes(
    spec: &Spec,
    run: u64,
    options: &Options,
    watch: &mut dyn FnMut(u64, u64),
) -> Result<Outcome, KernelError> {
    spec.check()?;
    let max = nodes_max(spec.strategy, options.detail);
    if spec.nodes > max {
        return Err(KernelError::TooMany {
            nodes: spec.nodes,
            max,
            method: "the simulation of every node",
            strategy: spec.strategy,
        });
    }

    let key = StreamKey::for_run(spec.seed, run).child(1);
    let uniform = |fanout, push, pull| UniformCalls { fanout, pull_fanout: None, push, pull };
    let same = |fanout: u32| Fanout::Same(u64::from(fanout));
    let mut protocol: Box<dyn Protocol> = match spec.strategy {
        Strategy::Push { fanout } => Box::new(uniform(same(fanout), true, false)),
        Strategy::Pull { fanout } => Box::new(uniform(same(fanout), false, true)),
        Strategy::PushPull { fanout } => Box::new(uniform(same(fanout), true, true)),
        Strategy::PushPullGrow => Box::new(uniform(same(grown_fanout(spec.nodes)), true, true)),
        Strategy::PushPullAging => Box::new(aging::AgingProtocol::new(spec.nodes)),
        Strategy::HeavyTail(tail) => {
            let fanouts = HeavyTailFanouts::new(&tail, spec.nodes, key.child(u64::MAX));
            Box::new(uniform(Fanout::HeavyTail(fanouts), true, true))
        }
        Strategy::MedianCounter => Box::new(median_counter::MedianCounter::new(spec.nodes)),
        Strategy::OneAnswer => Box::new(one_answer::OneAnswerProtocol::new(spec.nodes)),
        Strategy::SqrtTree { split_max, repair } => Box::new(sqrt_tree::SqrtTree::new(
            spec.nodes,
            split_max,
            repair,
            uniform(same(1), true, true),
        )),
        Strategy::Cluster => Box::new(cluster::ClusterProtocol::new(spec.nodes)),
        Strategy::Poisson => return Ok(poisson::simulate(spec, &mut key.stream())),
    };

    Ok(run_protocol(&mut World::new(spec, options, key), &mut *protocol, watch))
}

/// Returns the maximum number of nodes for a strategy. Node numbers are stored in 32 bits, and the memory must stay
/// within 2 GiB.
#[must_use]
pub fn nodes_max(strategy: Strategy, detail: Detail) -> u64 {
    let strategy_max = match strategy {
        Strategy::Push { .. } | Strategy::Pull { .. } | Strategy::PushPull { .. } => 4_000_000_000,
        Strategy::PushPullGrow | Strategy::PushPullAging | Strategy::HeavyTail(_) => 4_000_000_000,
        Strategy::MedianCounter => 1_200_000_000,
        Strategy::OneAnswer | Strategy::Poisson | Strategy::SqrtTree { .. } => 200_000_000,
        Strategy::Cluster => 50_000_000,
    };
    if detail == Detail::Loads {
        strategy_max.min(200_000_000)
    } else {
        strategy_max
    }
}

/// Simulates rounds until the strategy has finished, or until `ROUNDS_MAX` is reached.
fn run_protocol(world: &mut World, protocol: &mut dyn Protocol, watch: &mut dyn FnMut(u64, u64)) -> Outcome {
    let mut outcome = Outcome::default();
    let initially_informed = 1;
    outcome.record_round(0.0, initially_informed, world.nodes);

    for round in 1..=u64::from(ROUNDS_MAX) {
        if (world.uninformed == 0 && !protocol.outlasts_spread()) || protocol.is_silent() {
            break;
        }

        let mut result = protocol.round(world);
        world.end_round(&mut result);
        outcome.traffic.add(result.traffic);
        outcome.record_round(round as f64, world.informed(), world.nodes);
        watch(round, world.informed());
    }

    outcome
}
