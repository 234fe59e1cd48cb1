//! The command line of `gossip-sim`.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::commands;

/// Runs gossip-core in virtual time.
#[derive(Debug, Parser)]
#[command(name = "gossip-sim", version)]
struct Cli {
    #[command(subcommand)]
    command: CliCommand,
}

/// The subcommands. Each has a file in `commands/`.
#[derive(Debug, Subcommand)]
enum CliCommand {
    Rounds(commands::rounds::RoundsArguments),
    Run(commands::run::RunArguments),
    Times(commands::times::TimesArguments),
    Fanouts(commands::fanouts::FanoutsArguments),
    Cost(commands::cost::CostArguments),
    Ladder(commands::ladder::LadderArguments),
    Gate(commands::gate::GateArguments),
    Inputs(commands::inputs::InputsArguments),
    Latency(commands::latency::LatencyArguments),
    Rerun(commands::rerun::RerunArguments),
    Verify(commands::verify::VerifyArguments),
    Seeds(hearsay_seeds::SeedsArguments),
    Replay(commands::replay::ReplayArguments),
    Shrink(commands::shrink::ShrinkArguments),
    #[cfg(feature = "control")]
    #[command(flatten)]
    Control(hearsay_control_sim::Command),
    /// Computes rounds of single strategies on the complete graph.
    #[command(subcommand)]
    Kernel(commands::kernel::KernelCommand),
}

/// Runs the command in the arguments of this process.
pub fn main() -> ExitCode {
    let result = match Cli::parse().command {
        CliCommand::Kernel(task) => commands::kernel::run(task),
        CliCommand::Rounds(arguments) => commands::rounds::run(&arguments),
        CliCommand::Times(arguments) => commands::times::run(&arguments),
        CliCommand::Fanouts(arguments) => commands::fanouts::run(&arguments),
        CliCommand::Cost(arguments) => commands::cost::run(&arguments),
        CliCommand::Ladder(arguments) => Ok(commands::ladder::run(&arguments)),
        CliCommand::Inputs(arguments) => commands::inputs::run(&arguments),
        CliCommand::Latency(arguments) => commands::latency::run(&arguments),
        CliCommand::Gate(arguments) => Ok(commands::gate::run(&arguments)),
        CliCommand::Run(arguments) => commands::run::run(&arguments),
        CliCommand::Rerun(arguments) => commands::rerun::run(&arguments),
        CliCommand::Verify(arguments) => commands::verify::run(&arguments),
        CliCommand::Seeds(arguments) => Ok(commands::seeds::run(&arguments)),
        CliCommand::Replay(arguments) => commands::replay::run(&arguments),
        CliCommand::Shrink(arguments) => commands::shrink::run(&arguments),
        #[cfg(feature = "control")]
        CliCommand::Control(command) => Ok(command.run()),
    };

    result.unwrap_or_else(|error| {
        hearsay_base::terminal::print_error(&error);
        ExitCode::FAILURE
    })
}

#[test]
#[cfg(not(feature = "control"))]
fn the_reference_of_commands_is_current() {
    hearsay_reference::assert_commands_are_current(<Cli as clap::CommandFactory>::command());
}
