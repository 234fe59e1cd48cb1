//! The entry point of `hearsay-home`, a smart home for a household or a provider.
//!
//! This file parses the command line and runs a subcommand. A module is the process that runs one household, and a
//! provider serves many modules. The guides are in `docs/home/`.

mod api;
mod client;
mod clock;
mod demo;
mod error;
mod flags;
mod folder;
mod homes;
mod http;
mod keep;
mod limits;
mod load;
mod module;
mod mqtt;
mod mutex;
mod page;
mod problem;
mod provider;
mod server;
mod store;
mod trust;
mod uplink;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use tokio::runtime::Builder;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use client::Client;
use error::Error;
use flags::{DATABASE_VARIABLE, DEFAULT_DATA};

/// The placeholder that `--database` gets if it is given without a URL.
const FROM_VARIABLE: &str = "-";

/// A smart home for a household or a provider: finds MQTT devices, records their readings and switches them
#[derive(Parser)]
#[command(name = "hearsay-home", version)]
#[command(
    after_help = "Try it: hearsay-home module --demo\n\nExit codes: 0 done or confirmed, 1 otherwise, 2 wrong usage"
)]
enum Command {
    /// Run the home: MQTT broker, database, APIs and web UI
    Module(module::Options),
    /// Serve many homes: access from outside, and a second copy of their history
    Provider(Box<provider::Options>),
    /// List and manage the homes of a provider
    Homes(homes::Options),
    /// List devices with their points and values
    Devices(client::Options),
    /// Set a point, and wait until the device confirms it
    Set {
        #[command(flatten)]
        set: client::Set,
        #[command(flatten)]
        options: client::Options,
    },
    /// Print the readings of a point
    History {
        #[command(flatten)]
        history: client::History,
        #[command(flatten)]
        options: client::Options,
    },
    /// Write the database and the secrets to one new file, even while the server runs
    Backup(Backup),
    /// Restore a backup into a folder that has no database, or a provider's into PostgreSQL
    Restore {
        #[command(flatten)]
        backup: Backup,
        /// Empty PostgreSQL database to fill in place of the folder; without a URL, that of HEARSAY_HOME_DATABASE
        #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = FROM_VARIABLE)]
        database: Option<String>,
    },
    /// Measure a provider with simulated homes, which are deleted afterwards
    Load(load::Options),
}

#[derive(clap::Args)]
struct Backup {
    /// The backup
    file: PathBuf,
    /// The folder of the module or the provider
    #[arg(long, env = "HEARSAY_HOME_DATA", value_name = "DIR", default_value = DEFAULT_DATA)]
    data: PathBuf,
}

fn main() -> ExitCode {
    let command = Command::parse();

    let log = tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_target(false)
        .log_internal_errors(false);
    // The NATS client would log each failed attempt. The provider's message bus reports those failures itself.
    log.finish()
        .with(
            Targets::new()
                .with_default(LevelFilter::INFO)
                .with_target("async_nats", LevelFilter::OFF),
        )
        .init();

    let mut builder = if matches!(command, Command::Provider(_)) {
        Builder::new_multi_thread()
    } else {
        Builder::new_current_thread()
    };
    let runtime = builder.enable_all().build();
    let result = runtime
        .map_err(|error| Error(format!("cannot start: {error}")))
        .and_then(|runtime| {
            let result = runtime.block_on(run(command));
            // Waiting for background tasks could block, because a query or a DNS lookup may still be running.
            runtime.shutdown_background();
            result
        });

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "error: {}", client::printable(&error.0));
            ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> Result<(), Error> {
    match command {
        Command::Module(options) => module::run(options).await,
        Command::Provider(options) => provider::run(*options).await,
        Command::Homes(options) => homes::run(options).await,
        Command::Load(options) => load::run(options).await,
        Command::Devices(options) => Client::new(&options)?.devices().await,
        Command::Set { set, options } => Client::new(&options)?.set(set).await,
        Command::History { history, options } => Client::new(&options)?.history(history).await,
        Command::Backup(Backup { file, data }) => store::backup::backup(&data, &file),
        Command::Restore { backup, database: None } => store::backup::restore(&backup.file, &backup.data),
        Command::Restore { backup, database: Some(url) } => {
            let url = if url == FROM_VARIABLE {
                std::env::var(DATABASE_VARIABLE).unwrap_or_default()
            } else {
                url
            };
            provider::restore(&backup.file, &url).await
        }
    }
}

#[test]
fn the_command_line_is_consistent() {
    use clap::CommandFactory as _;

    Command::command().debug_assert();

    let report = |mut command: clap::Command| {
        command
            .error(clap::error::ErrorKind::ValueValidation, "wrong")
            .to_string()
    };
    assert_eq!(report(flags::outline()), report(Command::command()));
}
