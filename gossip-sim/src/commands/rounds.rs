//! `gossip-sim rounds` determines for each gossip strategy whether the rounds until all N nodes know a rumor grow like
//! log N or like log log N. It computes the rounds with Markov chains, and looks at how many rounds each squaring of N
//! adds.

mod law;
mod played;
mod rows;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;

use self::law::Growth;
use self::rows::{ROWS, StrategyRow};
use super::estimate::{Estimate, Z_95};
use super::output;
use crate::jobs::Batch;
use crate::run::Show;

/// The cluster sizes in the table, as powers of ten. Each size is the square of the one before.
const TABLE_POWERS: [u32; 4] = [2, 4, 8, 16];
/// The cluster sizes in the file that `--out` writes, as powers of ten.
const CURVE_POWERS: [u32; 10] = [2, 3, 4, 5, 6, 8, 10, 12, 14, 16];
/// The number of sizes, spread over one decade, whose mean is the value at a power of ten. Averaging smooths the steps
/// that whole rounds cause.
const SIZES_PER_DECADE: u32 = 20;
/// Size at which the load of the busiest node is counted.
const LOAD_NODES: u64 = 10_000;
/// The decimal places of the rounds in CSV and on the terminal.
const CSV_DIGITS: usize = 3;
const TABLE_DIGITS: usize = 1;
/// The minimum widths of the last two columns, the growth law and the load, in CSV and on the terminal.
const CSV_WIDTHS: [usize; 2] = [0, 0];
const TABLE_WIDTHS: [usize; 2] = [17, 7];

/// Answers whether time grows like log N or like log log N, from Markov chains of 10² to 10¹⁶ nodes.
///
/// Squaring the number of nodes adds rounds. Under log N each addition is twice the one before; under log log N it
/// stays the same.
#[derive(Debug, Args)]
pub(crate) struct RoundsArguments {
    /// Runs at each size. A value is the mean over 20 sizes.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(10..=1_000_000))]
    runs: u64,
    /// The master seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print the table as CSV.
    #[arg(long)]
    csv: bool,
    /// Also write the rounds at ten sizes to this file, as CSV with 95 % limits, for figures.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Instead, play skewed partners and direct addressing call by call, at 10², 10⁴ and 10⁶ nodes.
    #[arg(long, conflicts_with = "out")]
    node_by_node: bool,
    /// Number of threads, by default one per processor. The numbers do not depend on it.
    #[arg(long)]
    threads: Option<usize>,
}

pub(crate) fn run(arguments: &RoundsArguments) -> anyhow::Result<ExitCode> {
    let batch = Batch {
        noun: "sizes",
        threads: super::run::thread_count(arguments.threads),
        show: Show::Yes,
    };
    if arguments.node_by_node {
        output::print(&played::node_by_node_table(arguments, batch)?)?;
        return Ok(ExitCode::SUCCESS);
    }

    if let Some(path) = &arguments.out {
        output::check_writable(path)?;
    }

    let powers: &[u32] = if arguments.out.is_some() {
        &CURVE_POWERS
    } else {
        &TABLE_POWERS
    };
    let curves = measure_curves(arguments, powers, batch)?;
    if let Some(path) = &arguments.out {
        output::save(path, &output::format_csv(&curve_rows(&curves)))?;
    }

    let rounds_at =
        |curve: &[(u32, Estimate)], power| curve.iter().find(|point| point.0 == power).expect("a table size").1;
    let peak_load = |row: &StrategyRow| {
        row.simulate_calls(LOAD_NODES, arguments.runs, arguments.seed)
            .map(|played| played.busiest)
    };
    // All jobs cost the same.
    let loads = Batch { noun: "loads", ..batch }.map(&ROWS, |_| 1.0, peak_load)?;
    let rounds = curves
        .iter()
        .map(|curve| TABLE_POWERS.map(|power| rounds_at(curve, power)));
    let table: Vec<RowValues> = rounds
        .zip(loads)
        .map(|(rounds, busiest)| RowValues { rounds, busiest })
        .collect();

    let formatted = if arguments.csv {
        output::format_csv(&csv_rows(&table))
    } else {
        format_table(&table, arguments)
    };
    output::print(&formatted)?;
    Ok(ExitCode::SUCCESS)
}

/// The measured values of one row of the table.
struct RowValues {
    /// The mean rounds at each size of `TABLE_POWERS`.
    rounds: [Estimate; 4],
    /// The peak load of the busiest node in one round, at `LOAD_NODES` nodes.
    busiest: f64,
}

/// Returns, for each row of `ROWS`, the mean rounds at each of the `powers` of ten.
fn measure_curves(
    arguments: &RoundsArguments,
    powers: &[u32],
    batch: Batch<'_>,
) -> anyhow::Result<Vec<Vec<(u32, Estimate)>>> {
    let points: Vec<(StrategyRow, u32)> = ROWS
        .iter()
        .flat_map(|&row| powers.iter().map(move |&power| (row, power)))
        .collect();
    // Each pass over the jobs covers every pair of row and power once, so that the passes take equally long and the
    // estimate of the remaining time is right.
    let jobs: Vec<(StrategyRow, u64)> = (0..SIZES_PER_DECADE)
        .flat_map(|step| points.iter().map(move |&(row, power)| (row, cluster_size(power, step))))
        .collect();
    let mean = |(row, nodes): &(StrategyRow, u64)| {
        row.compute_rounds(*nodes, arguments.runs, arguments.seed)?
            .with_context(|| format!("{} has no chain", row.name))
    };
    let means = batch.map(&jobs, |_| 1.0, mean)?;

    let smoothed = |(index, &(_, power)): (usize, &(StrategyRow, u32))| {
        let sizes = means[index..].iter().step_by(points.len());
        (
            power,
            Estimate::weighted_sum(sizes.map(|&mean| (1.0 / f64::from(SIZES_PER_DECADE), mean))),
        )
    };
    let values: Vec<(u32, Estimate)> = points.iter().enumerate().map(smoothed).collect();
    Ok(values.chunks(powers.len()).map(<[_]>::to_vec).collect())
}

/// Returns one of the `SIZES_PER_DECADE` cluster sizes that are spread logarithmically over the decade around
/// 10^`power`. `step` is its index.
fn cluster_size(power: u32, step: u32) -> u64 {
    let exponent = f64::from(power) + (f64::from(step) + 0.5) / f64::from(SIZES_PER_DECADE) - 0.5;
    libm::round(libm::exp10(exponent)) as u64
}

/// Returns the rows of the CSV file that `--out` writes.
fn curve_rows(curves: &[Vec<(u32, Estimate)>]) -> Vec<Vec<String>> {
    let mut rows = vec![output::header_row("strategy,loss,nodes,rounds,low,high")];
    for (row, curve) in ROWS.iter().zip(curves) {
        for &(power, rounds) in curve {
            let (low, high) = rounds.interval(Z_95);
            let names = [row.name.to_owned(), row.loss.to_string(), 10_u64.pow(power).to_string()];
            let values = [rounds.value, low, high].map(|value| format!("{value:.3}"));
            rows.push(names.into_iter().chain(values).collect());
        }
    }
    rows
}

/// Returns the cells of a row that follow its name and loss. `law_width` and `load_width` are the minimum widths of the
/// last two cells.
fn value_cells(
    &RowValues { rounds, busiest }: &RowValues,
    digits: usize,
    [law_width, load_width]: [usize; 2],
) -> impl Iterator<Item = String> {
    let growth = Growth::from_rounds(rounds);
    let values = rounds
        .map(|estimate| estimate.value)
        .into_iter()
        .chain(growth.additions);
    let limits = [growth.ratio_low, growth.excess_high].map(|limit| format!("{limit:.*}", digits.max(2)));
    let last = [
        format!("{:law_width$}", growth.law().to_string()),
        format!("{busiest:load_width$.0}"),
    ];
    values
        .map(move |value| format!("{value:.digits$}"))
        .chain(limits)
        .chain(last)
}

fn csv_rows(table: &[RowValues]) -> Vec<Vec<String>> {
    let header =
        "strategy,loss,rounds_1e2,rounds_1e4,rounds_1e8,rounds_1e16,a1,a2,a3,ratio_low,excess_high,law,busiest_1e4";
    let line = |(row, values): (&StrategyRow, _)| {
        [row.name.to_owned(), row.loss.to_string()]
            .into_iter()
            .chain(value_cells(values, CSV_DIGITS, CSV_WIDTHS))
            .collect()
    };
    [output::header_row(header)]
        .into_iter()
        .chain(ROWS.iter().zip(table).map(line))
        .collect()
}

/// Formats the table for the terminal, with its legend.
fn format_table(table: &[RowValues], arguments: &RoundsArguments) -> String {
    let header = "calls per node and round,loss,10²,10⁴,10⁸,10¹⁶,A₁,A₂,A₃,A₃/A₂ ≥,A₃−A₂ ≤,grows like       ,busiest";
    let line = |(row, values): (&StrategyRow, _)| {
        [row.name.to_owned(), format!("{} %", row.loss * 100.0)]
            .into_iter()
            .chain(value_cells(values, TABLE_DIGITS, TABLE_WIDTHS))
            .collect()
    };
    let rows: Vec<Vec<String>> = [output::header_row(header)]
        .into_iter()
        .chain(ROWS.iter().zip(table).map(line))
        .collect();

    format!(
        "Rounds until all N nodes know, and the rounds A₁, A₂, A₃ that each squaring of N adds.\n\n{}\n\
         log N: A₃ is at least 8 and A₃/A₂ at least 1.8. log log N or less: A₃−A₂ is at most 0.5. Limits are 95 %.\n\
         The rule cannot see a small logarithmic term: it takes 0.02 log₂ N + log₂ log₂ N for log log N.\n\
         busiest: the most calls that one node makes, or datagrams that it receives, in one round at 10⁴ nodes.\n\
         Partners are uniformly random, except skewed ones (rank ⌊N·U⁵⌋) and in the tree (a range of m nodes is split \
         into √m).\n\
         Chains on the complete graph, seed {}. Each value is the mean of {SIZES_PER_DECADE} sizes with {} runs each.\n\
         The chain for skewed partners is approximate: --node-by-node checks it, and adds the clusters of Haeupler \
         and Malkhi.\n",
        output::format_columns(&rows),
        arguments.seed,
        arguments.runs
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sizes_cover_one_decade_around_a_power_of_ten() {
        assert_eq!([0, 9, 10, 19].map(|step| cluster_size(2, step)), [33, 94, 106, 299]);
        assert!(TABLE_POWERS.iter().all(|power| CURVE_POWERS.contains(power)));
    }
}
