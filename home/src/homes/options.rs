//! Defines the command line of `hearsay-home homes`, and finds the provider's address and the operator's key.

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use axum::http::Uri;
use hearsay_home_core::model::check_id;

use super::list::SortColumn;
use crate::client::parse_url;
use crate::client::rest::RestClient;
use crate::flags::DEFAULT_DATA_DIR;
use crate::folder::{CERTIFICATE_FILE, URL_FILE, read_text};
use crate::provider::OPERATOR_KEY_NAME;

/// Options of `hearsay-home homes`.
#[derive(clap::Args)]
pub(crate) struct HomesOptions {
    #[command(subcommand)]
    pub(super) action: Option<HomesAction>,
    /// Order of the list: the largest number or the oldest contact comes first [default: name]
    #[arg(long, value_name = "COLUMN", ignore_case = true)]
    pub(super) sort: Option<SortColumn>,
    /// Print JSON
    ///
    /// The list, `add` and `token` print the response of the operator's API. `suspend`, `resume`, `resync`, `move` and
    /// `delete` print an object with `name` and `result`.
    #[arg(long, global = true, env = "HEARSAY_HOME_JSON", value_parser = crate::flags::bool_parser())]
    pub(super) json: bool,
    /// Folder of a provider on this machine, which has the defaults for --url, --key and --trust
    #[arg(long, global = true, env = "HEARSAY_HOME_DATA", value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    #[arg(help_heading = "Provider")]
    data: PathBuf,
    /// REST address of the provider, such as https://127.0.0.1:7490
    #[arg(long, global = true, env = "HEARSAY_HOME_URL", value_parser = parse_url, help_heading = "Provider")]
    url: Option<Uri>,
    /// The operator's key; the variable keeps it out of the process list
    #[arg(
        long,
        global = true,
        env = "HEARSAY_HOME_KEY",
        hide_env_values = true,
        help_heading = "Provider"
    )]
    key: Option<String>,
    /// Certificates to trust besides the system's, such as the provider's certificate.pem
    #[arg(
        long,
        global = true,
        env = "HEARSAY_HOME_TRUST",
        value_name = "PEM",
        help_heading = "Provider"
    )]
    trust: Vec<PathBuf>,
}

#[derive(clap::Subcommand)]
pub(super) enum HomesAction {
    /// List the homes; this is the default
    ///
    /// A home is offline after 30 s of silence. RATE is in readings a second, and BACKLOG counts those that wait at the
    /// module. Sizes are counted in the background, so they can be hours old. InfluxDB gives no bytes. The order `size`
    /// goes by READINGS. A home that stays `deleting` needs its deletion repeated.
    List {
        /// Order: the largest number or the oldest contact comes first [default: name]
        #[arg(long, value_name = "COLUMN", ignore_case = true)]
        sort: Option<SortColumn>,
    },
    /// Create a home, and print the token for its module
    ///
    /// The token belongs to the first module that uses it, and to any that is restored from that module's backups.
    /// After the status 502, the home may exist all the same. Then get its token with `homes token`.
    Add {
        #[command(flatten)]
        home: HomeArgument,
        /// Region of its history [default: default]
        #[arg(long)]
        region: Option<String>,
    },
    /// Print a new token, which locks out the module that has the old one
    ///
    /// The history stays. A module that replaces another gets the home's settings, unless its own were edited later.
    Token(HomeArgument),
    /// Refuse a home's keys and its module, which keeps its readings
    ///
    /// The module works at home as before. An owner can still list and revoke keys.
    Suspend(HomeArgument),
    /// End a suspension
    Resume(HomeArgument),
    /// Write settings, descriptions, commands and history as JSON Lines
    ///
    /// The export is no snapshot of one moment, and cannot be imported. Times are Unix milliseconds. Each line has a
    /// `type`:
    ///
    /// `home` has `name`, `region`, `at` and the format's `version`, which is 1. `settings` has all settings, without
    /// secrets. `descriptions` has `devices`. `commands` has up to 1,000 `commands`. `readings` has `device`, `point`,
    /// and up to 5,000 `readings` as `[time, value]`.
    ///
    /// `summaries` has `device`, `point` and `hours`, each with `at`, `count`, `min`, `max`, `sum`, and `quarters` as
    /// `[time, increase, net change]`. An hour's `checked` has the increases without false readings, if they differ.
    ///
    /// `end` counts the `commands`, `readings` and `hours`. Without it, the export is incomplete.
    Export {
        #[command(flatten)]
        home: HomeArgument,
        /// New file, which appears only when it is complete [default: standard output]
        file: Option<PathBuf>,
        /// Go on although a former store of the home's region may have history too
        #[arg(long)]
        partial: bool,
    },
    /// Ask the module to send all its readings, descriptions and values again
    ///
    /// Nothing is deleted, and a reading counts once. If the readings fill a gap, its consumption stays at the gap's
    /// end.
    Resync(HomeArgument),
    /// Move the history to another region, and wait for the end
    ///
    /// It copies the history, counts the copy, changes the region, and deletes the former history. New readings wait at
    /// the module meanwhile. A move goes on by itself, also after a crash.
    ///
    /// With --without-history, the home uses whatever history the new region has of it, and its module refills the
    /// rest. Use that also after renaming a region.
    Move {
        #[command(flatten)]
        home: HomeArgument,
        /// The new region; the present one cancels a move
        region: String,
        /// Change only the region, such as after its store was lost
        #[arg(long, conflicts_with = "overwrite")]
        without_history: bool,
        /// Replace earlier history of the home in the new region
        #[arg(long)]
        overwrite: bool,
        /// Go on although a former store of the home's region may have history too
        #[arg(long)]
        partial: bool,
    },
    /// Delete a home, or the history of one device
    ///
    /// A deletion must reach every site, store and cache that the provider has used. After a failure, the token is void
    /// but data remain: repeat it. It touches no backups and no logs.
    ///
    /// NAME may also be the id of a history without a home, which the provider logs at its start.
    Delete(DeleteArguments),
}

#[derive(clap::Args)]
pub(super) struct HomeArgument {
    /// Name of the home
    #[arg(value_parser = parse_home_name)]
    pub(super) name: String,
}

#[derive(clap::Args)]
pub(super) struct DeleteArguments {
    #[command(flatten)]
    pub(super) home: HomeArgument,
    /// Delete only the history of the device with this id
    ///
    /// The module keeps its own copy, and sends it again after a resync or a restore.
    #[arg(long, value_name = "ID")]
    pub(super) device: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Go on without places that are gone for good, as an error names them
    ///
    /// Examples are `site:NAME` and `region:NAME`. Empty a former cache and drop a former store first. To keep a former
    /// store, name it as another region in --series instead.
    #[arg(long, value_name = "PLACES")]
    pub(super) retire: Option<String>,
    /// Rewrite even a large SQLite file, so that it keeps no fragment; all writes wait
    ///
    /// A file with at most 32 MiB of data is always rewritten. A rewrite needs as much free space as the file has, both
    /// beside it and in TMPDIR.
    #[arg(long, conflicts_with = "device")]
    pub(super) rewrite: bool,
}

/// Validates the name of a home. It also accepts the id of a history that has no home, which contains a dot.
fn parse_home_name(text: &str) -> Result<String> {
    text.splitn(2, '.').try_for_each(|part| check_id("", part))?;
    Ok(text.to_owned())
}

impl HomesOptions {
    /// Returns a client for the provider, and the operator's key. Whatever the flags do not give is read from the
    /// provider's data folder.
    pub(super) fn connect(&self) -> Result<(RestClient, String)> {
        let read = |name: &str, flag: &str| {
            let file = self.data.join(name);
            read_text(&file).map_err(|error| {
                anyhow!(
                    "cannot read {}: {error}. Name a provider's folder with --data, or use {flag}",
                    file.display()
                )
            })
        };

        let key = match &self.key {
            Some(key) => key.clone(),
            None => read(OPERATOR_KEY_NAME, "--url and --key")?,
        };
        let url = match &self.url {
            Some(url) => url.clone(),
            None => parse_url(&read(URL_FILE, "--url")?)?,
        };

        let certificate = self.data.join(CERTIFICATE_FILE);
        let trust = if self.trust.is_empty() && read_text(&certificate).is_ok() {
            vec![certificate]
        } else {
            self.trust.clone()
        };
        Ok((RestClient::new(&url, &trust)?, key))
    }
}
