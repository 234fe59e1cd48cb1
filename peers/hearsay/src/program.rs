//! Sets up the process in which a node of an experiment runs: the logging, the tokio runtime and the exit code. Both
//! `hearsay-node` and the deprecated `gossip-node` start here.

use std::fmt::Display;
use std::io::Write as _;
use std::process::ExitCode;

use gossip_node::compat::Overrides;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::flags::{self, Flags, NodeMode};
use crate::{maelstrom, node};

/// Parses the command line of this process, and runs a node. `program` is the name that appears in messages.
#[must_use]
pub fn main(program: &'static str) -> ExitCode {
    let (flags, mode) = flags::read_with_mode(program, std::env::args_os()).unwrap_or_else(|error| error.exit());
    run_in_mode(program, flags, Overrides::default(), mode)
}

/// Runs a node with flags that are already parsed. `program` is the name that appears in messages.
#[must_use]
pub fn run(program: &str, flags: Flags, overrides: Overrides) -> ExitCode {
    run_in_mode(program, flags, overrides, NodeMode::default())
}

/// Starts the logging and the runtime, and runs either an agent or the Maelstrom adapter, as `mode` selects.
fn run_in_mode(program: &str, flags: Flags, overrides: Overrides, mode: NodeMode) -> ExitCode {
    let filter = match flags.laboratory.log.parse::<Targets>() {
        Ok(filter) => filter,
        Err(error) => {
            print_error(program, format_args!("--log: {error}"));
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
            print_error(program, format_args!("cannot start: {error}"));
            return ExitCode::FAILURE;
        }
    };

    // `order_token` is the secret that authenticates the experiment's orders if they arrive as datagrams.
    let result = match mode {
        NodeMode { order_token, is_maelstrom: true } => runtime.block_on(maelstrom::run(flags, order_token)),
        NodeMode { order_token, .. } => runtime.block_on(node::run_with(flags, overrides, order_token)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(program, error);
            ExitCode::FAILURE
        }
    }
}

/// Prints a message to standard error after the program's name. Unlike `eprintln!`, it does not panic if the write
/// fails.
pub(crate) fn print_error(program: &str, error: impl Display) {
    let _ = writeln!(std::io::stderr(), "{program}: {error}");
}
