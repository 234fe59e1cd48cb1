//! The entry point of `hearsay-node`, the program that runs one node of a laboratory experiment. `hearsay-node --help`
//! lists its flags.

use std::process::ExitCode;

fn main() -> ExitCode {
    hearsay_node::program::main()
}
