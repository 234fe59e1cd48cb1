//! The program `gossip-sim`.

fn main() -> std::process::ExitCode {
    gossip_sim::cli::main()
}
