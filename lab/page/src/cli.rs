//! The command line of `gossip-page`.

use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use clap::Parser;
use hearsay_base::terminal::print_error;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use crate::follow::LogFollower;
use crate::server;

/// Shows an experiment in a browser while it runs, or afterwards. Prints the page's address, and ends on Ctrl-C.
#[derive(Debug, Parser)]
#[command(name = "gossip-page", version)]
pub struct PageArguments {
    /// A result folder, or a folder of results, whose link `latest` is followed.
    folder: PathBuf,
    /// Port on 127.0.0.1 [default: a free one]
    #[arg(long, value_name = "N")]
    port: Option<u16>,
    /// Wait while `latest` names this result, so that it is not shown before the next one begins.
    #[arg(long, value_name = "NAME")]
    after: Option<String>,
}

/// The lowest scheduling priority, so that the experiment's nodes get the processor first.
const NICENESS: i32 = 19;

/// Runs the command in the arguments of this process.
#[tokio::main(flavor = "current_thread")]
pub async fn main() -> ExitCode {
    match serve(PageArguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&error);
            ExitCode::FAILURE
        }
    }
}

/// Serves the page until SIGINT or SIGTERM arrives.
pub async fn serve(PageArguments { folder, port, after }: PageArguments) -> anyhow::Result<()> {
    if let Err(error) = folder.read_dir() {
        bail!(
            "{}: {error}. Give a result folder, or a folder of results.",
            folder.display()
        );
    }

    // A failure is ignored, because the page also works at the normal priority.
    let _ = rustix::process::setpriority_process(None, NICENESS);
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;

    let port = port.unwrap_or(0);
    let refused = |error| anyhow!("cannot listen on 127.0.0.1:{port}: {error}. Choose another --port, or none.");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(refused)?;
    let address = listener.local_addr().map_err(refused)?;
    writeln!(std::io::stdout(), "http://{address}/").context("cannot print the address")?;

    let routes = server::router(LogFollower::new(folder, after));
    tokio::select! {
        ended = axum::serve(listener, routes) => Ok(ended?),
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
