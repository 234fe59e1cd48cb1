//! The program `gossip-master`.

fn main() -> std::process::ExitCode {
    master::cli::main()
}
