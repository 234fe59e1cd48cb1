//! The program `gossip-page`.

fn main() -> std::process::ExitCode {
    gossip_page::cli::main()
}
