//! `hearsay-node`: see `hearsay-node --help`.

use std::process::ExitCode;

use gossip_node::compat::Overrides;
use hearsay_node::flags::Flags;

fn main() -> ExitCode {
    hearsay_node::program::run("hearsay-node", Flags::parse("hearsay-node"), Overrides::default())
}
