//! The entry point of `gossip-sim`, the simulator's command line.
//!
//! The program runs experiment plans in virtual time, searches for random seeds that break the protocol, and computes
//! the rounds of gossip for clusters that are too large for any machine to run.

mod commands;

use std::io::Write as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Runs gossip-core in virtual time.
#[derive(Debug, Parser)]
#[command(name = "gossip-sim", version)]
struct Cli {
    #[command(subcommand)]
    command: Task,
}

/// The subcommands. Each has a file in `commands/`.
#[derive(Debug, Subcommand)]
enum Task {
    Rounds(commands::rounds::Rounds),
    Run(commands::run::Run),
    Times(commands::times::Times),
    Cost(commands::cost::Cost),
    Ladder(commands::ladder::Ladder),
    Gate(commands::gate::Gate),
    Inputs(commands::inputs::Arguments),
    Latency(commands::latency::Arguments),
    Rerun(commands::rerun::Again),
    Verify(commands::verify::Args),
    // This hidden command accepts any arguments, and only reports that `scale` no longer exists.
    #[command(hide = true, disable_help_flag = true)]
    Scale {
        #[arg(allow_hyphen_values = true)]
        ignored: Vec<String>,
    },
    Seeds(commands::seeds::Args),
    Replay(commands::replay::Args),
    Shrink(commands::shrink::Args),
    /// Runs the server of the control plane among hosts that fail.
    #[cfg(feature = "control")]
    #[command(subcommand)]
    Control(commands::control::Task),
    /// Runs updates among hosts that fail.
    #[cfg(feature = "control")]
    #[command(subcommand)]
    Updates(commands::control::Task),
    /// Runs batches among hosts that fail.
    #[cfg(feature = "control")]
    #[command(subcommand)]
    Batches(commands::control::Task),
    /// Computes rounds of single strategies on the complete graph (older studies; see `rounds`).
    #[command(subcommand)]
    Kernel(commands::kernel::Task),
}

fn main() -> ExitCode {
    let result: Result<ExitCode, String> = match Cli::parse().command {
        Task::Kernel(task) => commands::kernel::run(task),
        Task::Rounds(arguments) => commands::rounds::run(&arguments),
        Task::Times(arguments) => commands::times::run(&arguments),
        Task::Cost(arguments) => commands::cost::run(&arguments),
        Task::Ladder(arguments) => Ok(commands::ladder::run(&arguments)),
        Task::Inputs(arguments) => commands::inputs::run(&arguments),
        Task::Latency(arguments) => commands::latency::run(&arguments),
        Task::Gate(arguments) => Ok(commands::gate::run(&arguments)),
        Task::Run(arguments) => commands::run::run(&arguments),
        Task::Rerun(arguments) => commands::rerun::run(&arguments),
        Task::Verify(arguments) => commands::verify::run(&arguments),
        Task::Scale { .. } => Err("`scale` was removed after release 0.1.0: see docs/compatibility.md".to_owned()),
        Task::Seeds(arguments) => commands::seeds::run(&arguments),
        Task::Replay(arguments) => commands::replay::run(&arguments),
        Task::Shrink(arguments) => commands::shrink::run(&arguments),
        #[cfg(feature = "control")]
        Task::Control(task) => commands::control::run(&task, "control replay", gossip_sim::control::run),
        #[cfg(feature = "control")]
        Task::Updates(task) => commands::control::run(&task, "updates replay", gossip_sim::control::run_updates),
        #[cfg(feature = "control")]
        Task::Batches(task) => commands::control::run(&task, "batches replay", gossip_sim::control::run_batches),
    };

    result.unwrap_or_else(|message| {
        // `eprintln!` would panic if the terminal has been closed.
        let _ = writeln!(std::io::stderr(), "gossip-sim: {message}");
        ExitCode::FAILURE
    })
}
