//! The program `hearsay-control-sim`.

use std::process::ExitCode;

use clap::Parser;

/// Runs the control plane in virtual time.
#[derive(Debug, Parser)]
#[command(name = "hearsay-control-sim", version)]
struct Cli {
    #[command(subcommand)]
    command: hearsay_control_sim::Command,
}

fn main() -> ExitCode {
    Cli::parse().command.run()
}
