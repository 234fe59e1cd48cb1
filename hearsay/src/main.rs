//! The entry point of the program `hearsay`, which is the gossip agent, the control server and the command line for
//! both. `hearsay --help` lists its commands.

#![forbid(unsafe_code)]

mod admin;
mod agent;
mod client;
mod commands;
mod destination;
mod error;
mod event;
mod handlers;
mod help;
mod output;
mod socket;
mod tls;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::commands::Command;
use crate::error::Error;

/// The options that all commands accept, and the command.
#[derive(Debug, Parser)]
#[command(name = "hearsay", version, about = help::ABOUT, long_about = None, max_term_width = help::WIDTH_MAX)]
struct CommandLine<C: Subcommand> {
    /// Unix socket of the agent. Default: the first of /run/hearsay/agent.sock, $XDG_RUNTIME_DIR/hearsay/agent.sock and
    /// /tmp/hearsay-UID/agent.sock.
    #[arg(
        long,
        global = true,
        env = "HEARSAY_API",
        value_name = "PATH",
        hide_env_values = true
    )]
    api: Option<String>,
    /// Print the result as JSON, one line for each element.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: C,
}

type FullCommandLine = CommandLine<Command>;

fn main() -> ExitCode {
    match run() {
        Ok(code) => code,
        Err(error) => {
            // Nothing is left to print if the reader has closed standard output, or the command has reported its own
            // failure.
            if !matches!(error, Error::Closed | Error::Differs | Error::Reported) {
                output::warn(&error);
            }
            error.exit_code()
        }
    }
}

/// Runs the command that the arguments name, and returns the program's exit code.
fn run() -> Result<ExitCode, Error> {
    // An agent starts this program again for each task (as a runner) and for each step of an update. These internal
    // commands are recognised first, because they need neither the argument parser nor the runtime.
    #[cfg(feature = "tasks")]
    if let Some(outcome) = hearsay_host::steps::run_if_requested() {
        return Ok(outcome?);
    } else if let Some(outcome) = hearsay_host::runner::run_if_requested() {
        return Ok(outcome.map(|()| ExitCode::SUCCESS)?);
    }

    let FullCommandLine { api, json, command } = help::parse_command_line();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Error::failed)?;
    let result = runtime.block_on(command.run(api.map(PathBuf::from), json));

    // Do not wait for blocking tasks, because a pending read of standard input or a DNS lookup would delay the exit.
    runtime.shutdown_background();
    result.map(|()| ExitCode::SUCCESS)
}

#[test]
#[cfg(feature = "default")]
fn the_reference_of_commands_is_current() {
    hearsay_reference::assert_commands_are_current(<FullCommandLine as clap::CommandFactory>::command());
}
