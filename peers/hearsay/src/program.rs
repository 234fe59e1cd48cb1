//! The process around a node: its log, its runtime and its exit code.

use std::fmt::Display;
use std::io::Write as _;
use std::process::ExitCode;

use gossip_node::compat::Overrides;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::flags::{self, Flags, Mode};
use crate::{maelstrom, node};

/// Runs a node with the flags of this process, as the program with this name.
#[must_use]
pub fn main(program: &'static str) -> ExitCode {
    let (flags, mode) = flags::read_with_mode(program, std::env::args_os()).unwrap_or_else(|error| error.exit());
    run_in(program, flags, Overrides::default(), mode)
}

/// Runs a node as the program with this name.
#[must_use]
pub fn run(program: &str, flags: Flags, overrides: Overrides) -> ExitCode {
    run_in(program, flags, overrides, Mode::default())
}

fn run_in(program: &str, flags: Flags, overrides: Overrides, mode: Mode) -> ExitCode {
    let filter = match flags.laboratory.log.parse::<Targets>() {
        Ok(filter) => filter,
        Err(error) => {
            complain(program, format_args!("--log: {error}"));
            return ExitCode::from(2);
        }
    };
    // A log that cannot be written must not end the node.
    let lines = tracing_subscriber::fmt().log_internal_errors(false).with_max_level(LevelFilter::TRACE);
    let lines = lines.with_writer(std::io::stderr).finish();
    lines.with(filter).init();
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            complain(program, format_args!("cannot start: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let result = match mode {
        Mode { obey, is_maelstrom: true } => runtime.block_on(maelstrom::run(flags, obey)),
        Mode { obey, .. } => runtime.block_on(node::run_with(flags, overrides, obey)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            complain(program, error);
            ExitCode::FAILURE
        }
    }
}

/// Writes why the program ends, if anybody can read it.
pub(crate) fn complain(program: &str, error: impl Display) {
    let _ = writeln!(std::io::stderr(), "{program}: {error}");
}
