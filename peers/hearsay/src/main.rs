//! `hearsay-node`: see `hearsay-node --help`.

use std::process::ExitCode;

fn main() -> ExitCode {
    hearsay_node::program::main("hearsay-node")
}
