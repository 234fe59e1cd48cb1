//! The entry point of `serf-node`, which lets a Serf agent take part in a laboratory experiment as a node. It accepts
//! the flags that the experiment's master passes to `hearsay-node`, starts an unmodified `serf agent`, and turns the
//! agent's output into records.
//!
//! Serf does not report the path that an event took, so the records always have 0 hops and name the event's origin as
//! its sender. The only supported fault is loss.

mod agent;
mod rpc;
mod wire;

use std::process::ExitCode;

use hearsay_node::flags::Flags;

fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_writer(std::io::stderr)
        .init();

    let fail = |error: String| {
        eprintln!("serf-node: {error}");
        ExitCode::FAILURE
    };

    let flags = Flags::parse("serf-node");
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(error.to_string()),
    };

    match runtime.block_on(agent::run(&flags)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(error.to_string()),
    }
}
