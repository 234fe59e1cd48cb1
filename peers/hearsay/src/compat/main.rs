//! `gossip-node`, the deprecated predecessor of `hearsay-node`.

fn main() -> std::process::ExitCode {
    hearsay_node::compat::run()
}
