//! Implements the deprecated program `gossip-node` of release 0.1.0. It translates that program's flags, environment
//! variables and configuration file into the flags of its successor `hearsay-node`, and then runs the same node.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use event_log::compat::{manifest, plan};
use gossip_node::compat::Overrides;
use netem::spec::Span;
use serde::Deserialize;
use serde_json::Value;

use crate::flags::Flags;
use crate::program::{self, print_error};

const PROGRAM: &str = "gossip-node";
/// The default of `--snapshot-interval`.
const DEFAULT_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(30);

/// A member of a gossip cluster. Deprecated: use `hearsay agent`, or `hearsay-node` in experiments.
#[derive(Debug, Default, Parser, Deserialize)]
#[command(name = PROGRAM, version)]
#[serde(deny_unknown_fields)]
struct LegacySettings {
    /// Name of the node in logs and records [default: the address].
    #[arg(long, env = "HEARSAY_NAME")]
    name: Option<String>,
    /// UDP address to bind. Other nodes reach this node at it.
    #[arg(long, env = "HEARSAY_BIND", value_name = "IP:PORT")]
    bind: Option<SocketAddr>,
    /// Members to join through.
    #[arg(long, env = "HEARSAY_JOIN", value_delimiter = ',', value_name = "IP:PORT,...")]
    join: Option<Vec<SocketAddr>>,
    /// TCP address of the master of an experiment.
    #[arg(long, env = "HEARSAY_MASTER", value_name = "IP:PORT")]
    master: Option<SocketAddr>,
    /// Exit after this time without a master [default: 30s].
    #[arg(long, env = "HEARSAY_ORPHAN_TIMEOUT", value_name = "TIME")]
    orphan_timeout: Option<Span>,
    /// Seed of the random numbers [default: from the system].
    #[arg(long, env = "HEARSAY_SEED")]
    seed: Option<u64>,
    /// Raw metadata that every member can read.
    #[arg(long, env = "HEARSAY_METADATA")]
    metadata: Option<String>,
    /// Snapshot file, from which the node rejoins after a restart.
    #[arg(long, env = "HEARSAY_SNAPSHOT", value_name = "FILE")]
    snapshot: Option<PathBuf>,
    /// Longest time between two snapshots [default: 30s].
    #[arg(long, env = "HEARSAY_SNAPSHOT_INTERVAL", value_name = "TIME")]
    snapshot_interval: Option<Span>,
    /// File with the keys that encrypt datagrams. SIGHUP reloads it.
    #[arg(long, env = "HEARSAY_KEYRING", value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Record all inputs for `gossip-sim inputs`, to this file or to a new file in this folder.
    #[arg(long, env = "HEARSAY_RECORD", value_name = "FILE|FOLDER")]
    record: Option<PathBuf>,
    /// Size limit of a recording [default: 64].
    #[arg(long, env = "HEARSAY_RECORD_MAX", value_name = "MIB")]
    record_max: Option<u32>,
    /// Settings of the protocol, with the keys of a plan's table `protocol`.
    #[arg(long, env = "HEARSAY_PROTOCOL", value_name = "JSON", value_parser = str::parse::<Value>)]
    protocol: Option<Value>,
    /// Log level, or a filter such as gossip_node=debug [default: info].
    #[arg(long, env = "HEARSAY_LOG", value_name = "FILTER")]
    log: Option<String>,
    /// TOML file with the same keys, with _ for -. Flags and environment variables take precedence.
    #[arg(long, env = "HEARSAY_CONFIG", value_name = "FILE")]
    #[serde(skip)]
    config: Option<PathBuf>,
}

/// Runs the program.
#[must_use]
pub fn run() -> ExitCode {
    let settings = LegacySettings::parse();
    print_error(
        PROGRAM,
        "warning: deprecated; use `hearsay agent` or `hearsay-node` (see docs/compatibility.md)",
    );
    match translate_settings(settings) {
        Ok((flags, overrides)) => program::run(PROGRAM, flags, overrides),
        Err(error) => {
            print_error(PROGRAM, error);
            ExitCode::from(2)
        }
    }
}

/// Merges the command line and the environment with the configuration file, which has the lowest precedence. Returns
/// the flags of `hearsay-node`, and the settings for which it has no flag: the metadata and the snapshot.
fn translate_settings(given: LegacySettings) -> Result<(Flags, Overrides), String> {
    fn to_os_string(value: impl std::fmt::Display) -> OsString {
        value.to_string().into()
    }

    let file = given
        .config
        .as_deref()
        .map(read_config_file)
        .transpose()?
        .unwrap_or_default();
    let join: Vec<String> = given
        .join
        .or(file.join)
        .iter()
        .flatten()
        .map(SocketAddr::to_string)
        .collect();
    let protocol = given.protocol.or(file.protocol).map(without_retired).transpose()?;
    let flag_values = [
        ("--name=", given.name.or(file.name).map(to_os_string)),
        ("--bind=", given.bind.or(file.bind).map(to_os_string)),
        ("--join=", Some(to_os_string(join.join(",")))),
        ("--master=", given.master.or(file.master).map(to_os_string)),
        (
            "--orphan-timeout=",
            given.orphan_timeout.or(file.orphan_timeout).map(to_os_string),
        ),
        ("--seed=", given.seed.or(file.seed).map(to_os_string)),
        ("--keyring=", given.keyring.or(file.keyring).map(OsString::from)),
        ("--record=", given.record.or(file.record).map(OsString::from)),
        ("--record-max=", given.record_max.or(file.record_max).map(to_os_string)),
        ("--protocol=", protocol.map(to_os_string)),
        (
            "--log=",
            given
                .log
                .or(file.log)
                .map(|filter| to_os_string(with_both_crates(&filter))),
        ),
    ];

    let arguments = flag_values
        .into_iter()
        .filter_map(|(flag, value)| Some(OsString::from_iter([to_os_string(flag), value?])));
    let flags = Flags::try_parse_from(PROGRAM, std::iter::once(to_os_string(PROGRAM)).chain(arguments));
    let flags = flags.unwrap_or_else(|error| error.exit());

    if let Some(path) = &flags.config.keyring {
        gossip_node::keyring_file::read(path).map_err(|error| format!("--keyring: {error}"))?;
    }

    let metadata = given.metadata.or(file.metadata).unwrap_or_default();
    let metadata_max = flags.config.protocol.config()?.metadata_max;
    if metadata.len() > metadata_max {
        return Err(format!(
            "--metadata: {} bytes are more than {metadata_max}",
            metadata.len()
        ));
    }

    let interval = given
        .snapshot_interval
        .or(file.snapshot_interval)
        .map_or(DEFAULT_SNAPSHOT_INTERVAL, Span::get);
    if interval < Duration::from_secs(1) {
        return Err(format!("--snapshot-interval: {interval:?} is less than 1s"));
    }

    let mut overrides = Overrides::default();
    overrides.metadata = Some(metadata.into());
    if let Some(path) = given.snapshot.or(file.snapshot) {
        if (path.exists() && !path.is_file()) || !path.with_file_name(".").is_dir() {
            return Err(format!(
                "--snapshot: {} must be a file in an existing directory",
                path.display()
            ));
        }
        overrides.snapshot = Some((path, interval));
    }
    Ok((flags, overrides))
}

/// Reads the configuration file. A setting that has been removed is an error, and a deprecated one causes a warning.
fn read_config_file(path: &Path) -> Result<LegacySettings, String> {
    let file = path.display();
    let text = event_log::file::read_text(path).map_err(|error| format!("{file}: {error}"))?;

    if let Some((line, setting)) = plan::first_removed(&text) {
        return Err(format!("{file}:{line}: {}", setting.message()));
    }
    plan::warn(path);
    plan::from_str(&text).map_err(|error| format!("{file}: {error}"))
}

/// Strips the retired settings from the protocol's JSON. A setting that has been removed is an error, and any other
/// causes a warning.
fn without_retired(mut protocol: Value) -> Result<Value, String> {
    for setting in manifest::strip(&mut protocol) {
        if setting.is_removed {
            return Err(format!("--protocol: {}", setting.message()));
        }
        print_error(PROGRAM, format_args!("warning: --protocol: {}", setting.message()));
    }
    Ok(protocol)
}

/// Extends a log filter so that its rules for `gossip_node` also apply to `hearsay_node`, which contains code that
/// release 0.1.0 logged under `gossip_node`.
fn with_both_crates(filter: &str) -> String {
    format!("{filter},{}", filter.replace("gossip_node", "hearsay_node"))
}
