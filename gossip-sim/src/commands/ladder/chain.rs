//! Step 1 of `gossip-sim ladder` runs the library's real code in simulated clusters with synchronous rounds, and
//! compares the rounds until all nodes know an event with those of the exact Markov chain.

use anyhow::Context as _;
use gossip_core::{Fanout, Strategy};

use super::Comparison;
use super::spread::{Case, mean_rounds};
use crate::commands::estimate::{Estimate, Z_99};
use crate::jobs::Batch;
use crate::kernel::{self, Spec, simulate_chain};

/// The tolerance in rounds. The 99 % interval of the difference between code and chain must lie within ± this value.
const TOLERANCE: f64 = 0.15;
/// The target for the standard error of the real code's mean, in rounds. It determines the number of simulated
/// clusters. With this error, equal means fail the check in about one row of 300.
const STANDARD_ERROR_TARGET: f64 = 0.025;
/// The number of runs of the chain for each row.
const CHAIN_RUNS: u64 = 30_000;

/// The minimum number of simulated clusters. Even where the chain hardly varies, the code needs enough runs to show
/// whether it does.
const CLUSTERS_MIN: u32 = 200;

/// For each strategy: its value for `--strategy`, its name in the table, the library's settings, and the matching
/// strategy of the chain.
const STRATEGIES: [(&str, &str, (Strategy, Fanout), kernel::Strategy); 3] = [
    (
        "push",
        "push 1",
        (Strategy::Push, Fanout::Fixed(1)),
        kernel::Strategy::Push { fanout: 1 },
    ),
    (
        "push-pull",
        "push-pull 1",
        (Strategy::PushPull, Fanout::Fixed(1)),
        kernel::Strategy::PushPull { fanout: 1 },
    ),
    (
        "growing",
        "push-pull growing",
        (Strategy::PushPull, Fanout::Growing),
        kernel::Strategy::PushPullGrow,
    ),
];

/// Compares code and chain for each strategy, size and loss. `only` restricts the comparison to one strategy.
pub(super) fn compare(quick: bool, only: Option<&str>, seed: u64, batch: Batch<'_>) -> anyhow::Result<Comparison> {
    let sizes: &[u32] = if quick { &[64] } else { &[64, 1_000] };
    let mut rows = Vec::new();
    let chosen = STRATEGIES
        .into_iter()
        .filter(|(flag, ..)| only.is_none_or(|only| *flag == only));
    for (_, name, strategy, model) in chosen {
        for (&nodes, loss) in sizes.iter().flat_map(|nodes| [(nodes, 0.0), (nodes, 0.2)]) {
            let seed = netem::seed::child(seed, &format!("ladder/chain/{name}/{nodes}/{loss}"));
            let spec = Spec { strategy: model, nodes: nodes.into(), loss, seed };
            rows.push((name, strategy, spec));
        }
    }

    let chain_batch = Batch { noun: "chains", ..batch };
    let chains = chain_batch.map(
        &rows,
        |(_, _, spec)| spec.nodes as f64,
        |(_, _, spec)| chain_rounds(spec),
    )?;

    let case = |(&(_, (strategy, fanout), spec), chain): (&(&str, (Strategy, Fanout), Spec), &Estimate)| {
        let variance_per_run = chain.variance * CHAIN_RUNS as f64;
        let clusters =
            CLUSTERS_MIN.max((variance_per_run / (STANDARD_ERROR_TARGET * STANDARD_ERROR_TARGET)).ceil() as u32);
        let nodes = spec.nodes as u32;
        Case {
            strategy,
            fanout,
            synchronous: true,
            nodes,
            loss: spec.loss,
            // This many nodes must know the event.
            informed: nodes,
            clusters,
        }
    };
    let cases: Vec<Case> = rows.iter().zip(&chains).map(case).collect();
    let real = mean_rounds(&cases, seed, batch)?;

    let row = |index: usize| {
        let Case { nodes, loss, clusters, .. } = cases[index];
        let difference = real[index].minus(chains[index]);
        let (low, high) = difference.interval(Z_99);
        let names = [
            rows[index].0.to_owned(),
            loss.to_string(),
            nodes.to_string(),
            clusters.to_string(),
        ];
        let values = [chains[index].value, real[index].value, difference.value, low, high];
        let cells = names
            .into_iter()
            .chain(values.map(|value| format!("{value:.3}")))
            .collect();
        let is_within_tolerance = low >= -TOLERANCE && high <= TOLERANCE;
        (cells, is_within_tolerance)
    };
    Ok(Comparison {
        title: format!("Mean rounds until all know. The 99 % interval of the difference must lie within ±{TOLERANCE}."),
        header: "strategy,loss,nodes,clusters,chain,code,difference,low,high",
        rows: (0..cases.len()).map(row).collect(),
    })
}

/// Estimates the chain's mean number of rounds until all nodes know.
fn chain_rounds(spec: &Spec) -> anyhow::Result<Estimate> {
    let rounds = |run| {
        let outcome = simulate_chain(spec, run)?;
        outcome
            .reached
            .all
            .with_context(|| format!("the chain of {} does not end", spec.strategy))
    };
    let samples = (0..CHAIN_RUNS).map(rounds).collect::<anyhow::Result<Vec<f64>>>()?;
    Ok(Estimate::mean(&samples))
}
