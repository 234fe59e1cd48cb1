//! The rows in the tables of `gossip-sim rounds`: each is a gossip strategy with a probability of loss. A row's rounds
//! are either computed without simulating single nodes, or found by simulating every call of every node.

use anyhow::Context as _;

use crate::commands::estimate::{Estimate, median};
use crate::kernel::skewed::Skewed;
use crate::kernel::tree::tree_rounds;
use crate::kernel::{
    Detail, HeavyTail, KernelError, Options, Outcome, ROUNDS_MAX, Spec, Strategy, simulate_chain, simulate_nodes,
};

/// A row of a table: a strategy and a probability of loss.
#[derive(Debug, Clone, Copy)]
pub(super) struct StrategyRow {
    pub(super) name: &'static str,
    model: PartnerModel,
    pub(super) loss: f64,
}

/// The way in which nodes choose their partners.
#[derive(Debug, Clone, Copy)]
enum PartnerModel {
    /// Uniformly random partners. The strategy may depend on the number of nodes.
    Uniform(fn(u64) -> Strategy),
    /// Random partners from a skewed distribution, so that some nodes are called far more often than others.
    Skewed,
    /// Direct addressing along a tree, in which a range of m nodes is split into √m parts.
    Tree,
    /// Direct addressing with the clusters of Haeupler and Malkhi.
    Clusters,
}

const fn uniform_row(name: &'static str, strategy: fn(u64) -> Strategy, loss: f64) -> StrategyRow {
    StrategyRow { name, model: PartnerModel::Uniform(strategy), loss }
}

const SKEWED: StrategyRow = StrategyRow {
    name: "push-pull 1 skewed",
    model: PartnerModel::Skewed,
    loss: 0.0,
};
const TREE: StrategyRow = StrategyRow {
    name: "direct addressing tree",
    model: PartnerModel::Tree,
    loss: 0.0,
};
const CLUSTERS: StrategyRow = StrategyRow {
    name: "direct addressing clusters",
    model: PartnerModel::Clusters,
    loss: 0.0,
};

/// The rows that can be computed at any size.
pub(super) const ROWS: [StrategyRow; 11] = [
    uniform_row("push 1", |_| Strategy::Push { fanout: 1 }, 0.0),
    uniform_row("push-pull 1", |_| Strategy::PushPull { fanout: 1 }, 0.0),
    uniform_row("push-pull 1", |_| Strategy::PushPull { fanout: 1 }, 0.2),
    uniform_row("push-pull 3", |_| Strategy::PushPull { fanout: 3 }, 0.0),
    uniform_row(
        "push-pull heavy tail",
        |_| Strategy::HeavyTail(HeavyTail::new(2.5)),
        0.0,
    ),
    uniform_row("push-pull ln N + 1", logarithmic_push_pull, 0.0),
    uniform_row("push-pull growing", |_| Strategy::PushPullGrow, 0.0),
    uniform_row("push-pull growing", |_| Strategy::PushPullGrow, 0.2),
    SKEWED,
    StrategyRow { loss: 0.2, ..SKEWED },
    TREE,
];

/// The rows whose nodes do not pick their partners uniformly at random.
pub(super) const NON_UNIFORM_ROWS: [StrategyRow; 4] = [SKEWED, StrategyRow { loss: 0.2, ..SKEWED }, TREE, CLUSTERS];

/// Returns push-pull with a fan-out of ⌈ln N + 1⌉.
fn logarithmic_push_pull(nodes: u64) -> Strategy {
    Strategy::PushPull {
        fanout: libm::ceil(libm::log(nodes as f64) + 1.0) as u32,
    }
}

/// A summary of runs.
#[derive(Debug, Clone, Copy)]
pub(super) struct RunSummary {
    pub(super) rounds: Estimate,
    /// The most calls that one node made, or datagrams that it received, in one round: the median of the runs.
    pub(super) busiest: f64,
}

impl StrategyRow {
    /// Returns the mean rounds without simulating single nodes, or `None` if the strategy has no such method.
    pub(super) fn compute_rounds(&self, nodes: u64, runs: u64, seed: u64) -> anyhow::Result<Option<Estimate>> {
        let loss = self.loss;
        let seed = self.derive_seed(nodes, seed);
        let outcomes = match self.model {
            PartnerModel::Uniform(strategy) => (0..runs)
                .map(|run| simulate_chain(&Spec { strategy: strategy(nodes), nodes, loss, seed }, run))
                .collect(),
            PartnerModel::Skewed => {
                Skewed::new(nodes, loss, seed).map(|skewed| (0..runs).map(|run| skewed.chain(run)).collect())
            }
            PartnerModel::Tree => return Ok(Some(Estimate { value: tree_rounds(nodes).into(), variance: 0.0 })),
            PartnerModel::Clusters => return Ok(None),
        };
        Ok(Some(self.summarise(nodes, outcomes)?.rounds))
    }

    /// Simulates every call of every node in `runs` runs, and summarises them.
    pub(super) fn simulate_calls(&self, nodes: u64, runs: u64, seed: u64) -> anyhow::Result<RunSummary> {
        let loss = self.loss;
        let seed = self.derive_seed(nodes, seed);
        let options = Options { threads: 1, detail: Detail::Loads };
        let simulate =
            |strategy, run| simulate_nodes(&Spec { strategy, nodes, loss, seed }, run, &options, &mut |_, _| {});
        let outcome = |run| match self.model {
            PartnerModel::Uniform(strategy) => simulate(strategy(nodes), run),
            PartnerModel::Skewed => Skewed::new(nodes, loss, seed).map(|skewed| skewed.node_by_node(run)),
            PartnerModel::Tree => simulate(Strategy::SqrtTree { split_max: None, repair: false }, run),
            PartnerModel::Clusters => simulate(Strategy::Cluster, run),
        };
        self.summarise(nodes, (0..runs).map(outcome).collect())
    }

    /// Derives a seed for this row and size. With a common seed, the runs at different sizes would be correlated, and
    /// the confidence limits would be wrong.
    fn derive_seed(&self, nodes: u64, seed: u64) -> u64 {
        netem::seed::child(seed, &format!("rounds/{}/{nodes}/{}", self.name, self.loss))
    }

    /// Summarises the outcomes of runs. Fails if a run did not reach all nodes.
    fn summarise(&self, nodes: u64, outcomes: Result<Vec<Outcome>, KernelError>) -> anyhow::Result<RunSummary> {
        let outcomes = outcomes?;
        let rounds: Option<Vec<f64>> = outcomes.iter().map(|outcome| outcome.reached.all).collect();
        let rounds =
            rounds.with_context(|| format!("{}: {nodes} nodes need more than {ROUNDS_MAX} rounds", self.name))?;

        let load = |outcome: &Outcome| outcome.traffic.out_max.max(outcome.traffic.in_max.unwrap_or(0)) as f64;
        let busiest = median(outcomes.iter().map(load).collect());
        Ok(RunSummary { rounds: Estimate::mean(&rounds), busiest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_logarithmic_fanout_is_rounded_up() {
        assert_eq!(logarithmic_push_pull(1_000), Strategy::PushPull { fanout: 8 });
    }
}
