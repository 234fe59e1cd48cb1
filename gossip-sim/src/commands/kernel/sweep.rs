//! `gossip-sim kernel sweep` runs the round model of rumor spreading for all strategies at many sizes. It prints each
//! run as one line of JSON, which `gossip-analysis laws` reads.

use std::io::Write;

use clap::Args;
use gossip_sim::kernel::{
    Detail, HeavyTail, KernelError, Options, Outcome, Spec, Strategy, simulate_chain, simulate_nodes,
};

use super::{outcome_json, table};

/// Arguments of `kernel sweep`.
#[derive(Debug, Args)]
pub(crate) struct SweepArguments {
    /// The master seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs per strategy and size.
    #[arg(long, default_value_t = 400)]
    runs: u64,
    /// Threads for what is played node by node.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Largest cluster that is played node by node where there is no exact chain.
    #[arg(long, default_value = "1e6", value_parser = super::parse_count)]
    nodes_max: u64,
}

/// Returns pairs of a strategy and a probability of loss, in addition to the rows of `kernel table`. They show what
/// loss does to strategies whose time to finish is predicted without loss.
fn lossy_rows() -> Vec<(Strategy, f64)> {
    let push_pull = Strategy::PushPull { fanout: 1 };
    // `HeavyTail` draws each node's fan-out from a power law with this exponent. In `PushPullGrow`, the fan-out grows
    // with the cluster.
    let tail = Strategy::HeavyTail(HeavyTail::new(2.5));
    vec![
        (push_pull, 0.01),
        (push_pull, 0.2),
        (Strategy::PushPullGrow, 0.2),
        (tail, 0.05),
        (tail, 0.2),
    ]
}

impl SweepArguments {
    pub(crate) fn run(&self, out: &mut impl Write) -> Result<(), String> {
        for (strategy, loss) in table::strategy_rows().into_iter().chain(lossy_rows()) {
            // The sizes are all powers of ten from 10² to 10¹⁸.
            for nodes in (2..=18).map(|exponent| 10_u64.pow(exponent)) {
                let spec = Spec { strategy, nodes, loss, seed: self.seed };
                let outcomes = self.outcomes(&spec);
                for (run, outcome) in (0..).zip(&outcomes) {
                    writeln!(out, "{}", outcome_json(&spec, run, outcome)).map_err(|error| error.to_string())?;
                }
                let _ = writeln!(
                    std::io::stderr(),
                    "{strategy}, p = {loss}, N = {nodes}: {} runs",
                    outcomes.len()
                );
            }
        }
        out.flush().map_err(|error| error.to_string())
    }

    /// Returns the outcomes of the runs, from the exact Markov chain if the strategy has one. Otherwise simulates every
    /// node, with fewer runs for larger clusters and none above `--nodes-max`.
    fn outcomes(&self, spec: &Spec) -> Vec<Outcome> {
        let chain: Result<Vec<Outcome>, KernelError> = (0..self.runs).map(|run| simulate_chain(spec, run)).collect();
        chain.unwrap_or_else(|_| {
            let runs = if spec.nodes > self.nodes_max {
                0
            } else {
                // Aim at 10⁷ simulated nodes over all runs, within the limits on the number of runs.
                (10_000_000 / spec.nodes).max(5).min(self.runs)
            };
            // `Detail::Fast` only counts the calls that can have no effect, which gives the same distribution.
            let options = Options { threads: self.threads, detail: Detail::Fast };
            let mut ignore_progress = |_round: u64, _informed: u64| {};
            (0..runs)
                .filter_map(|run| simulate_nodes(spec, run, &options, &mut ignore_progress).ok())
                .collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_strategy_has_as_few_runs_as_were_asked_for() {
        let sweep = SweepArguments { seed: 1, runs: 2, threads: 1, nodes_max: 100 };

        for (strategy, loss) in table::strategy_rows().into_iter().chain(lossy_rows()) {
            let outcomes = sweep.outcomes(&Spec { strategy, nodes: 100, loss, seed: 1 });
            assert_eq!(outcomes.len(), 2, "{strategy}");
        }
    }
}
