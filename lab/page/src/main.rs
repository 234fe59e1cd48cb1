//! The command `gossip-page`: shows a running or finished experiment in a browser.
//!
//! [`follow`] reads the experiment's growing log, [`state`] folds the log's lines into the current state, [`beliefs`]
//! tracks what each node believes about the others, `curve` prepares the spread of the latest event, and
//! [`server`] serves the browser. The program contacts neither the nodes nor the master that runs the experiment, and
//! does no work between two requests.

#![forbid(unsafe_code)]

mod beliefs;
mod curve;
mod follow;
mod server;
mod state;
#[cfg(test)]
mod tests;

use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use crate::follow::LogFollower;

/// Shows an experiment in a browser while it runs, or afterwards. Prints the page's address, and ends on Ctrl-C.
#[derive(Debug, Parser)]
#[command(name = "gossip-page", version)]
struct PageArguments {
    /// A result folder, or a folder of results, whose link `latest` is followed.
    folder: PathBuf,
    /// Port on 127.0.0.1 [default: a free one]
    #[arg(long, value_name = "N")]
    port: Option<u16>,
    /// Wait while `latest` names this result.
    #[arg(long, value_name = "NAME")]
    after: Option<String>,
}

/// The lowest scheduling priority, so that the experiment's nodes get the processor first.
const NICENESS: i32 = 19;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match serve(PageArguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            let _ = writeln!(std::io::stderr(), "gossip-page: {message}");
            ExitCode::FAILURE
        }
    }
}

/// Serves the page until SIGINT or SIGTERM arrives. An error is a message for the user.
async fn serve(PageArguments { folder, port, after }: PageArguments) -> Result<(), String> {
    if let Err(error) = folder.read_dir() {
        return Err(format!(
            "{}: {error}. Give a result folder, or a folder of results.",
            folder.display()
        ));
    }

    // A failure is ignored, because the page also works at the normal priority.
    let _ = rustix::process::setpriority_process(None, NICENESS);
    let listen = |kind| signal(kind).map_err(|error| format!("cannot listen for signals: {error}"));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;

    let port = port.unwrap_or(0);
    let refused = |error| format!("cannot listen on 127.0.0.1:{port}: {error}. Choose another --port, or none.");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(refused)?;
    let address = listener.local_addr().map_err(refused)?;
    writeln!(std::io::stdout(), "http://{address}/").map_err(|error| format!("cannot print the address: {error}"))?;

    let routes = server::router(LogFollower::new(folder, after));
    tokio::select! {
        ended = axum::serve(listener, routes) => ended.map_err(|error| error.to_string()),
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
