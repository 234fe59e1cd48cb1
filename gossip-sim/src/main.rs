//! The program `gossip-sim`.

fn main() -> std::process::ExitCode {
    gossip_sim::cli::main(|path| Ok(gossip_node::keyring_file::read(path)?))
}
