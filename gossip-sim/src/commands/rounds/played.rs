//! `gossip-sim rounds --node-by-node` simulates every single call of the strategies whose nodes do not pick their
//! partners uniformly at random. It prints the rounds next to those that the main table's method computes. Only sizes
//! up to 10⁶ nodes are simulated.

use crate::jobs::Batch;

use super::RoundsArguments;
use super::rows::{NON_UNIFORM_ROWS, StrategyRow};
use crate::commands::estimate::Z_95;
use crate::commands::output;

/// The cluster sizes, each with the number by which `--runs` is divided at that size.
const SIZES: [(u64, u64); 3] = [(100, 1), (10_000, 1), (1_000_000, 10)];

/// Runs the simulations as the jobs of `batch`, and returns the table as text or CSV.
pub(super) fn node_by_node_table(arguments: &RoundsArguments, batch: Batch<'_>) -> anyhow::Result<String> {
    let jobs: Vec<(StrategyRow, u64, u64)> = NON_UNIFORM_ROWS
        .iter()
        .flat_map(|&row| SIZES.map(|(nodes, divisor)| (row, nodes, (arguments.runs / divisor).max(2))))
        .collect();

    let simulate_row = |&(row, nodes, runs): &(StrategyRow, u64, u64)| {
        let simulated = row.simulate_calls(nodes, runs, arguments.seed)?;
        let computed = row.compute_rounds(nodes, arguments.runs * 10, arguments.seed)?;
        let (low, high) = simulated.rounds.interval(Z_95);
        let names = [
            row.name.to_owned(),
            row.loss.to_string(),
            nodes.to_string(),
            runs.to_string(),
        ];
        let rounds = [
            Some(simulated.rounds.value),
            Some(low),
            Some(high),
            computed.map(|rounds| rounds.value),
        ];
        let rounds = rounds.map(|value| value.map_or_default(|value| format!("{value:.2}")));
        let width = if arguments.csv { 0 } else { "busiest".len() };
        let busiest = format!("{:width$.0}", simulated.busiest);
        anyhow::Ok(names.into_iter().chain(rounds).chain([busiest]).collect())
    };

    let mut rows = vec![output::header_row(
        "strategy,loss,nodes,runs,rounds,low,high,computed,busiest",
    )];
    let relative_duration = |&(_, nodes, runs): &(StrategyRow, u64, u64)| (nodes * runs) as f64;
    rows.extend(batch.map(&jobs, relative_duration, simulate_row)?);

    if arguments.csv {
        return Ok(output::format_csv(&rows));
    }
    Ok(format!(
        "Rounds until all know if every call is played, with 95 % limits. Seed {}.\n\n{}\n\
         computed: the same by the method of the main table. Clusters (Haeupler and Malkhi) have no such method.\n\
         busiest: the most calls that one node makes, or datagrams that it receives, in one round.\n",
        arguments.seed,
        output::format_columns(&rows)
    ))
}
