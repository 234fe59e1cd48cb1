//! The entry point of `hearsay-home`, a smart home for a household or a provider.
//!
//! This file parses the command line and runs a subcommand. A module is the process that runs one household, and a
//! provider serves many modules. The guides are in `docs/home/`.

mod api;
mod client;
mod clock;
mod demo;
mod devices;
mod folder;
mod homes;
mod house;
mod http;
mod keep;
mod limits;
mod load;
mod model;
mod module;
mod mqtt;
mod page;
mod provider;
mod server;
mod store;
mod trust;
mod uplink;

use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser};
use gossip_node::http::Problem;
use tokio::runtime::Builder;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use client::Client;

const DEFAULT_DATA: &str = "./hearsay-home";

/// The environment variable with the URL of a provider's database. `restore` reads it only if `--database` is given
/// without a URL, because the variable is also set in a provider's ordinary environment.
const DATABASE_VARIABLE: &str = "HEARSAY_HOME_DATABASE";
/// The placeholder that `--database` gets if it is given without a URL.
const FROM_VARIABLE: &str = "-";

/// The reason why a subcommand failed, with the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Error(String);

impl From<server_base::Error> for Error {
    fn from(error: server_base::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self(problem.detail)
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self::new(500, "internal error", error)
    }
}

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

    let is_large = matches!(command, Command::Provider(_));
    let runtime = if is_large {
        Builder::new_multi_thread()
    } else {
        Builder::new_current_thread()
    }
    .enable_all()
    .build();
    let result = runtime
        .map_err(|error| Error(format!("cannot start: {error}")))
        .and_then(|runtime| {
            let result = runtime.block_on(run(command));
            // Waiting for background tasks could block, because a query or a DNS lookup may still be running.
            runtime.shutdown_background();
            result
        });

    result.map_or_else(
        |error| {
            let _ = writeln!(io::stderr(), "error: {}", client::printable(&error.0));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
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

/// Reads a period, such as `90d`, as milliseconds.
fn period(text: &str) -> Result<i64, String> {
    let period =
        humantime::parse_duration(text.trim()).map_err(|error| format!("{error}: write 10s, 15m, 12h or 90d"))?;
    let milliseconds = i64::try_from(period.as_millis())
        .ok()
        .filter(|&milliseconds| milliseconds > 0);
    milliseconds.ok_or_else(|| "it must be between 1ms and a million years".to_owned())
}

/// Returns the parser for a boolean flag, whose environment variable may be `1`, `yes` or `on` as well as `true`.
fn switch() -> BoolishValueParser {
    BoolishValueParser::new()
}

/// Parses the value of a flag that may contain a secret, and exits if it is invalid. The value is not left to clap,
/// because clap's error message would show it.
fn secret_flag<T: FromStr<Err: Display>>(flag: &str, value: &str) -> T {
    value
        .parse()
        .unwrap_or_else(|reason| usage_error(&format!("invalid {flag}: {reason}")))
}

/// Locks a mutex, even if it is poisoned.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn usage_error(message: &str) -> ! {
    Command::command().error(ErrorKind::ValueValidation, message).exit()
}

#[test]
fn the_command_line_is_consistent() {
    Command::command().debug_assert();
}
