//! `gossip-sim ladder` checks that the mathematical models of rumor spreading describe real nodes. The *ladder* has
//! three steps, which lead from the exact Markov chains through the simulated library to real containers. Each step
//! compares two neighbouring levels, and prints a table with a verdict for each row.

mod chain;
mod containers;
mod phases;
mod spread;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::output;
use crate::jobs::Batch;
use crate::run::Show;

/// Checks a step of the evidence from exact chains to containers: ends with 0 if it holds, 1 if it does not, 2 if that
/// cannot be told.
#[derive(Debug, Args)]
pub(crate) struct LadderArguments {
    #[command(subcommand)]
    step: LadderStep,
    /// Print the table as CSV.
    #[arg(long, global = true)]
    csv: bool,
    /// The master seed of the simulated clusters.
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
    /// Number of threads, by default one per processor. The numbers do not depend on it.
    #[arg(long, global = true)]
    threads: Option<usize>,
}

#[derive(Debug, Subcommand)]
enum LadderStep {
    /// Step 1: real code in synchronous rounds against the exact chain.
    Chain {
        /// Only 64 nodes, without 1,000.
        #[arg(long)]
        quick: bool,
        /// Only this strategy. Push takes most of the time, because its rounds vary more.
        #[arg(long, value_parser = ["push", "push-pull", "growing"])]
        strategy: Option<String>,
    },
    /// Step 2: real code at random phases against the growth equation.
    Phases {
        /// Only up to 1,000 nodes instead of 4,000, and without loss.
        #[arg(long)]
        quick: bool,
    },
    /// Step 3: real clusters against simulated ones.
    Containers {
        /// A result folder of real nodes, whose plan has `repeat = 5`.
        result: PathBuf,
        /// Number of simulated clusters for each size and setting.
        #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u32).range(3..=10_000))]
        clusters: u32,
    },
}

/// The outcome of a step.
struct Comparison {
    /// A heading that names the compared quantity and the tolerance.
    title: String,
    /// The names of the columns, separated by commas, without the column of the verdict.
    header: &'static str,
    /// The cells of each row, and whether it is within the tolerance.
    rows: Vec<(Vec<String>, bool)>,
}

pub(crate) fn run(arguments: &LadderArguments) -> ExitCode {
    match run_step(arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "gossip-sim ladder: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs the chosen step and prints its table. Returns true if all rows are within the tolerance.
fn run_step(arguments: &LadderArguments) -> anyhow::Result<bool> {
    let batch = Batch {
        noun: "batches of clusters",
        threads: super::run::thread_count(arguments.threads),
        show: Show::Yes,
    };
    let Comparison { title, header, rows } = match &arguments.step {
        LadderStep::Chain { quick, strategy } => chain::compare(*quick, strategy.as_deref(), arguments.seed, batch)?,
        LadderStep::Phases { quick } => phases::compare(*quick, arguments.seed, batch)?,
        LadderStep::Containers { result, clusters } => {
            containers::compare(result, *clusters, arguments.seed, arguments.threads)?
        }
    };

    let all_hold = rows.iter().all(|(_, holds)| *holds);
    let mut table = vec![output::header_row(&format!("{header},verdict"))];
    for (mut cells, holds) in rows {
        cells.push(if holds { "holds" } else { "FAILS" }.to_owned());
        table.push(cells);
    }

    let text = if arguments.csv {
        output::format_csv(&table)
    } else {
        format!("{title}\n\n{}", output::format_columns(&table))
    };
    output::print(&text)?;
    Ok(all_hold)
}
