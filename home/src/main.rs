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
    ///
    /// When it is ready, it prints one line of JSON with its addresses `http`, `grpc` and `mqtt`. Port 0 picks a free
    /// port. It logs to standard error, and includes the owner's key only on a terminal. On SIGTERM or SIGINT, it saves
    /// everything and exits with 0.
    ///
    /// It does not start if its database is damaged, was written by a newer release, or is missing from a folder in
    /// which a module has run.
    Module(module::ModuleOptions),
    /// Serve many homes: access from outside, and a second copy of their history
    ///
    /// By default one process has all roles, and uses SQLite and its own memory. After SIGTERM and --drain-delay, it
    /// gives open requests 14 s, and exits within 20 s. A second signal ends it at once.
    Provider(Box<provider::ProviderOptions>),
    /// List and manage the homes of a provider
    ///
    /// On another machine, pass --url, --trust and the content of the provider's file operator-key. --url is also
    /// needed if the provider has --certificate, or if the folder is that of a process without the gateway role.
    Homes(homes::HomesOptions),
    /// List devices with their points and values
    Devices(client::ClientOptions),
    /// Set a point, and wait until the device confirms it
    ///
    /// It exits with 1 unless the command is confirmed, so always for an action such as a button. If the connection is
    /// lost, it names the command's id: repeat the command with that --id.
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
    ///
    /// The file is SQLite with mode 0600, and is never replaced. It lacks the server's options, the files that they
    /// name, the stores of --series, and the files NAME.replaced-N.
    Backup(BackupArguments),
    /// Restore a backup into a folder that has no database, or a provider's into PostgreSQL
    ///
    /// It checks the backup, and exits with 1 if that is damaged. A secret in the folder that differs from the backup's
    /// is kept as NAME.replaced-N. Keys other than the owner's are refused until they are confirmed.
    ///
    /// With --database, it copies and counts all rows in one transaction, and refuses a database that has tables.
    /// Without that flag it writes SQLite, even if HEARSAY_HOME_DATABASE is set.
    Restore {
        #[command(flatten)]
        backup: BackupArguments,
        /// Empty PostgreSQL database to fill in place of the folder; without a URL, that of HEARSAY_HOME_DATABASE
        #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = URL_FROM_ENVIRONMENT)]
        database: Option<String>,
    },
    /// Measure a provider with simulated homes, which are deleted afterwards
    ///
    /// The homes have real uplinks, get commands, and have a part of their history read back. It exits with 1 after any
    /// loss or error. If it is killed, its homes remain, with names that start with `load-`.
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

#[test]
fn the_reference_of_commands_is_current() {
    hearsay_reference::assert_commands_are_current(<HomeSubcommand as clap::CommandFactory>::command());
}
