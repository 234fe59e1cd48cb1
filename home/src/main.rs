//! The entry point of `hearsay-home`, a smart home for a household or a provider.
//!
//! This file parses the command line and runs a subcommand. The guides are in `docs/home/`.

mod api;
mod client;
mod clock;
mod demo;
mod flags;
mod folder;
mod homes;
mod http;
mod keep;
mod limits;
mod load;
mod module;
mod mqtt;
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

use anyhow::{Context as _, Result};
use clap::Parser;
use tokio::runtime::Builder;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use client::Client;
use flags::{DATABASE_VARIABLE, DEFAULT_DATA_DIR};

/// The placeholder that `--database` gets if it is given without a URL.
const URL_FROM_ENVIRONMENT: &str = "-";

/// A smart home for a household or a provider: finds MQTT devices, records their readings and switches them
#[derive(Parser)]
#[command(name = "hearsay-home", version)]
#[command(
    after_help = "Try it: hearsay-home module --demo\n\nExit codes: 0 done or confirmed, 1 otherwise, 2 wrong usage"
)]
enum HomeSubcommand {
    /// Run the home: MQTT broker, database, APIs and web UI
    Module(module::ModuleOptions),
    /// Serve many homes: access from outside, and a second copy of their history
    Provider(Box<provider::ProviderOptions>),
    /// List and manage the homes of a provider
    Homes(homes::HomesOptions),
    /// List devices with their points and values
    Devices(client::ClientOptions),
    /// Set a point, and wait until the device confirms it
    Set {
        #[command(flatten)]
        set: client::SetArguments,
        #[command(flatten)]
        options: client::ClientOptions,
    },
    /// Print the readings of a point
    History {
        #[command(flatten)]
        history: client::HistoryArguments,
        #[command(flatten)]
        options: client::ClientOptions,
    },
    /// Write the database and the secrets to one new file, even while the server runs
    Backup(BackupArguments),
    /// Restore a backup into a folder that has no database, or a provider's into PostgreSQL
    Restore {
        #[command(flatten)]
        backup: BackupArguments,
        /// Empty PostgreSQL database to fill in place of the folder; without a URL, that of HEARSAY_HOME_DATABASE
        #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = URL_FROM_ENVIRONMENT)]
        database: Option<String>,
    },
    /// Measure a provider with simulated homes, which are deleted afterwards
    Load(load::LoadOptions),
}

#[derive(clap::Args)]
struct BackupArguments {
    /// The backup
    file: PathBuf,
    /// The folder of the module or the provider
    #[arg(long, env = "HEARSAY_HOME_DATA", value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    data: PathBuf,
}

fn main() -> ExitCode {
    let command = HomeSubcommand::parse();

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

    let mut builder = if matches!(command, HomeSubcommand::Provider(_)) {
        Builder::new_multi_thread()
    } else {
        Builder::new_current_thread()
    };
    let runtime = builder.enable_all().build();
    let result = runtime.context("cannot start").and_then(|runtime| {
        let result = runtime.block_on(run(command));
        // Waiting for background tasks could block, because a query or a DNS lookup may still be running.
        runtime.shutdown_background();
        result
    });

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "error: {}", client::printable(&format!("{error:#}")));
            ExitCode::FAILURE
        }
    }
}

async fn run(command: HomeSubcommand) -> Result<()> {
    match command {
        HomeSubcommand::Module(options) => module::run(options).await,
        HomeSubcommand::Provider(options) => provider::run(*options).await,
        HomeSubcommand::Homes(options) => homes::run(options).await,
        HomeSubcommand::Load(options) => load::run(options).await,
        HomeSubcommand::Devices(options) => Client::new(&options)?.devices().await,
        HomeSubcommand::Set { set, options } => Client::new(&options)?.set(set).await,
        HomeSubcommand::History { history, options } => Client::new(&options)?.history(history).await,
        HomeSubcommand::Backup(BackupArguments { file, data }) => store::backup::backup(&data, &file),
        HomeSubcommand::Restore { backup, database: None } => store::backup::restore(&backup.file, &backup.data),
        HomeSubcommand::Restore { backup, database: Some(url) } => {
            let url = if url == URL_FROM_ENVIRONMENT {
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

    HomeSubcommand::command().debug_assert();

    // The outline is the small part of the definition that an error shows, so both must report an error alike.
    let report = |mut command: clap::Command| {
        command
            .error(clap::error::ErrorKind::ValueValidation, "wrong")
            .to_string()
    };
    assert_eq!(report(flags::command_outline()), report(HomeSubcommand::command()));
}
