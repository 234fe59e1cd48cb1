//! `gossip-sim control`, `updates` and `batches` simulate the control plane's server and its hosts in virtual time,
//! under random faults. A *world* is one such simulation, which a seed determines. Each command either searches a range
//! of seeds for a violated property, or replays one seed.

use std::io::Write as _;
use std::process::ExitCode;

use gossip_sim::control::{Outcome, Tally, Trace};

use super::seeds::{self, RunStatistics, print_line};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ControlCommand {
    /// Runs worlds with random faults, and stops at the first one that breaks a promise.
    Seeds(seeds::SeedsArguments),
    /// Runs the world of one seed again and prints what happens.
    Replay {
        /// The seed.
        seed: u64,
        /// Print only the result.
        #[arg(long)]
        quiet: bool,
    },
}

impl RunStatistics for Tally {
    fn add(&mut self, other: &Self) {
        self.add(other);
    }

    fn runs(&self) -> u64 {
        self.runs
    }

    fn summary(&self) -> String {
        self.to_string()
    }

    fn report(&self) -> String {
        self.report()
    }
}

/// A function that runs the simulation of one seed, and optionally writes a trace.
type RunSeed = fn(u64, Option<Trace>) -> Outcome;

/// Runs the subcommand with the simulation `run_seed`. `replay_command` replays a seed, and is printed as
/// a hint after a failure.
pub(crate) fn run(
    command: &ControlCommand,
    replay_command: &'static str,
    run_seed: RunSeed,
) -> Result<ExitCode, String> {
    match *command {
        ControlCommand::Seeds(ref args) => seeds::search(args, replay_command, |seed| {
            let Outcome { violation, tally } = run_seed(seed, None);
            (violation, tally)
        }),
        ControlCommand::Replay { seed, quiet } => Ok(replay(seed, quiet, run_seed)),
    }
}

fn replay(seed: u64, quiet: bool, run_seed: RunSeed) -> ExitCode {
    let new_trace = || -> Trace {
        let mut out = std::io::BufWriter::new(std::io::stdout());
        Box::new(move |line| {
            let _ = writeln!(out, "{line}");
        })
    };

    let Outcome { violation, tally } = run_seed(seed, (!quiet).then(new_trace));
    if let Some(violation) = violation {
        print_line(&format!("FAILED: {violation}"));
        return ExitCode::FAILURE;
    }
    print_line(&format!("no violation in {tally}"));
    ExitCode::SUCCESS
}
