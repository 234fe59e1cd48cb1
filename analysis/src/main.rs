//! The program `gossip-analysis`.

fn main() -> std::process::ExitCode {
    analysis::cli::main()
}
