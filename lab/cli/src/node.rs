//! The program that the nodes of `hearsay-lab` run.
//!
//! It is `hearsay-node` under another name, because Cargo installs the programs of only one package. It is a file of
//! its own, so that hundreds of nodes do not each load the whole laboratory.

fn main() -> std::process::ExitCode {
    hearsay_node::program::main()
}
