//! The command line: each command searches a range of seeds for a violated property, or replays one seed.

use std::io::Write as _;
use std::process::ExitCode;

use hearsay_seeds::{RunStatistics, SeedsArguments, print_line, search};

use crate::{Outcome, Tally, Trace};

/// What the simulated users do.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Runs the server of the control plane among hosts that fail.
    #[command(subcommand)]
    Control(SeedCommand),
    /// Runs updates among hosts that fail.
    #[command(subcommand)]
    Updates(SeedCommand),
    /// Runs batches among hosts that fail.
    #[command(subcommand)]
    Batches(SeedCommand),
}

impl Command {
    /// Fails if a seed violates a property.
    pub fn run(&self) -> ExitCode {
        match self {
            Self::Control(command) => run(command, "control replay", crate::run),
            Self::Updates(command) => run(command, "updates replay", crate::run_updates),
            Self::Batches(command) => run(command, "batches replay", crate::run_batches),
        }
    }
}

/// Which seeds to run.
#[derive(Debug, clap::Subcommand)]
pub enum SeedCommand {
    /// Runs worlds with random faults, and stops at the first one that breaks a promise.
    Seeds(SeedsArguments),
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
fn run(command: &SeedCommand, replay_command: &str, run_seed: RunSeed) -> ExitCode {
    match *command {
        SeedCommand::Seeds(ref args) => search(args, replay_command, |seed| {
            let Outcome { violation, tally } = run_seed(seed, None);
            (violation, tally)
        }),
        SeedCommand::Replay { seed, quiet } => replay(seed, quiet, run_seed),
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
