//! Sets up the process in which a node of an experiment runs: the logging, the tokio runtime and the exit code.

use std::fmt::Display;
use std::io::Write as _;
use std::process::ExitCode;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::flags::{self, NodeMode};
use crate::{maelstrom, node};

const PROGRAM: &str = "hearsay-node";

/// Parses the command line, starts the logging and the runtime, and runs either an agent or the Maelstrom adapter.
pub fn main() -> ExitCode {
    let (flags, mode) = flags::read_with_mode(PROGRAM, std::env::args_os()).unwrap_or_else(|error| error.exit());
    let filter = match flags.laboratory.log.parse::<Targets>() {
        Ok(filter) => filter,
        Err(error) => {
            print_error(format_args!("--log: {error}"));
            return ExitCode::from(2);
        }
    };

    // Errors in writing the log are ignored, because they must not end the node.
    let subscriber = tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_max_level(LevelFilter::TRACE);
    let subscriber = subscriber.with_writer(std::io::stderr).finish();
    subscriber.with(filter).init();

    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            print_error(format_args!("cannot start: {error}"));
            return ExitCode::FAILURE;
        }
    };

    let result = match mode {
        NodeMode { order_token, is_maelstrom: true } => runtime.block_on(maelstrom::run(flags, order_token)),
        NodeMode { order_token, .. } => runtime.block_on(node::run(flags, order_token)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(error);
            ExitCode::FAILURE
        }
    }
}

/// Prints a message to standard error after the program's name. Unlike `eprintln!`, it does not panic if the write
/// fails.
fn print_error(error: impl Display) {
    let _ = writeln!(std::io::stderr(), "{PROGRAM}: {error}");
}
