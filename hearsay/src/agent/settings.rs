//! Collects the settings of `hearsay agent`, at its start and at each reload.
//!
//! In order of precedence, they come from flags, environment variables, the agent's TOML file, and Serf's
//! configuration. The files may be in UTF-8, or in UTF-16 with a byte order mark, and may have any line endings.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::SocketAddr;
use std::num::NonZeroU8;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches, value_parser};
use gossip_node::Config;
use serde::Deserialize;

use super::{serf, settings_file};
use crate::error::Error;
use crate::handlers::Handler;

/// The maximum size of a file with settings, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The keys that this program has in addition to the keys of `gossip_node::Config`, each with its help text.
pub(super) const PROGRAM_KEYS: &[(&str, &str)] = &[
    (
        "api",
        "File of the Unix socket at which commands and programs reach the agent. Default: where the commands look for \
         it, as their --api describes.",
    ),
    (
        "http",
        "TCP address for the page, the API and metrics, such as 127.0.0.1:7402. Other machines get only the metrics.",
    ),
    (
        "join_command",
        "Shell command that prints more members to join through, separated by white space or commas. It runs at the \
         start, and again after pauses of up to 30 s while the agent is alone, or else up to 5 min. If it fails, \
         takes more than 20 s or prints no list of seeds, the earlier seeds stay. The first 64 count. A change needs \
         a restart.",
    ),
    (
        "serf_rpc",
        "TCP address for Serf's programs and clients, such as 127.0.0.1:7373.",
    ),
    (
        "serf_config",
        "Serf's configuration: a JSON file, or a folder of them. May be repeated. Serf's defaults then apply, and \
         Hearsay's own settings override it.",
    ),
    (
        "serf_keys",
        "If false, \"serf keys\" needs a token to change keys and to list their secrets. Default: true.",
    ),
    (
        "serf_ignore_unknown",
        "If true, \"serf force-leave\" of an unknown name succeeds, as under Serf. Default: false.",
    ),
    (
        "parallel_handlers",
        "Most of Serf's event handlers that run at once for events and queries. Those for members keep their order. \
         Default: 1.",
    ),
    (
        "token",
        "Secret that callers on TCP need. Without one, \"hearsay page\" prints a new one after each start, and Serf's \
         RPC admits the users of the Unix socket.",
    ),
    (
        "log",
        "Log level: error, warn, info, debug, trace, or a filter such as gossip_node=debug. Default: info.",
    ),
    (
        "leave_on_terminate",
        "If false, SIGTERM ends the agent without a goodbye, for restarts of less than three seconds. Default: true, \
         or false with serf_config.",
    ),
    #[cfg(feature = "tasks")]
    (
        "server",
        "Join token of a server, whose commands this host then runs with the rights of this agent. - reads it from \
         standard input.",
    ),
    #[cfg(feature = "ssh")]
    (
        "ssh",
        "Machine that runs the server's commands in place of this one, such as root@db1. The agent then only needs \
         server, name and data, and does not gossip.",
    ),
    #[cfg(feature = "ssh")]
    (
        "ssh_config",
        "Configuration of ssh for that machine, in place of the user's and the system's.",
    ),
];

/// Settings of an agent.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Settings {
    /// The settings of the library `gossip_node`.
    pub(crate) config: Config,
    /// The settings that only this program has.
    pub(crate) program: ProgramSettings,
    /// The keys that the file, a variable or a flag has set.
    pub(super) explicit_keys: BTreeSet<&'static str>,
    /// The warnings about the settings, which the agent writes to its log.
    pub(super) warnings: Vec<String>,
}

/// The settings that this program has in addition to the library's. The constant `PROGRAM_KEYS` describes them.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct ProgramSettings {
    pub(crate) api: Option<PathBuf>,
    pub(crate) http: Option<SocketAddr>,
    pub(crate) join_command: Option<String>,
    pub(crate) serf_rpc: Option<SocketAddr>,
    pub(crate) serf_config: Vec<PathBuf>,
    pub(crate) serf_keys: bool,
    pub(crate) serf_ignore_unknown: bool,
    pub(crate) parallel_handlers: NonZeroU8,
    pub(crate) token: Option<String>,
    pub(crate) log: String,
    pub(crate) leave_on_terminate: bool,
    #[cfg(feature = "tasks")]
    pub(crate) server: Option<String>,
    #[cfg(feature = "ssh")]
    pub(crate) ssh: Option<String>,
    #[cfg(feature = "ssh")]
    pub(crate) ssh_config: Option<PathBuf>,
    // The following fields can be set only through Serf's configuration.
    /// The secret that clients of Serf's RPC need, in place of `token`.
    #[serde(skip)]
    pub(crate) rpc_auth: Option<String>,
    #[serde(skip)]
    pub(crate) skip_leave_on_interrupt: bool,
    /// True if the event handlers also get the events that were sent before the agent's first start.
    #[serde(skip)]
    pub(crate) replay_on_join: bool,
    #[serde(skip)]
    pub(crate) event_handlers: Vec<Handler>,
}

/// The places from which the settings are read, at the start and at each reload.
#[derive(Debug, Clone)]
pub(crate) struct SettingsSources {
    file: Option<PathBuf>,
    overrides: Vec<SettingOverride>,
}

/// A value from the environment or a flag.
#[derive(Debug, Clone)]
struct SettingOverride {
    key: &'static str,
    /// The texts of the value. There are several if the flag was repeated.
    texts: Vec<String>,
    /// True if the value comes from a flag, and false if it comes from a variable.
    is_flag: bool,
}

/// Returns the key and the help text of every setting.
pub(super) fn keys() -> impl Iterator<Item = (&'static str, &'static str)> {
    Config::KEYS
        .iter()
        .map(|key| (key.name, key.about))
        .chain(PROGRAM_KEYS.iter().copied())
}

/// Returns the name of a setting's flag, without the leading dashes.
fn flag_name(key: &str) -> String {
    key.replace('_', "-")
}

/// Returns the name of a setting's environment variable.
fn variable_name(key: &str) -> String {
    format!("HEARSAY_{}", key.to_uppercase())
}

/// Returns a warning for an environment variable that is one typo away from a setting.
fn misspelling_warning(name: &str) -> Option<String> {
    let meant = keys()
        .map(|(key, _)| variable_name(key))
        .find(|known| strsim::osa_distance(known, name) == 1)?;
    Some(format!("{} has no effect: the setting is {meant}", name.escape_debug()))
}

impl clap::Args for SettingsSources {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf));
        let file = file.help("File with settings (TOML). Its keys are the names of these flags, with _ for -.");

        // `--api` is left out here, because it is a global flag of all commands.
        let flags = keys().filter(|(key, _)| *key != "api").map(|(key, about)| {
            let arg = Arg::new(key)
                .long(flag_name(key))
                .env(variable_name(key))
                .value_name("VALUE")
                .hide_env_values(true)
                .help(about);
            match key {
                "join" | "initial_state" => arg.action(ArgAction::Append),
                "tags" => arg.action(ArgAction::Append).alias("tag"),
                "serf_config" => arg.action(ArgAction::Append).value_name("FILE_OR_DIR"),
                "open"
                | "serf_keys"
                | "serf_ignore_unknown"
                | "leave_on_terminate"
                | "long_messages"
                | "join_from_snapshot"
                | "follow_seed_route"
                | "keep_departed_state" => arg.num_args(0..=1).default_missing_value("true"),
                _ => arg,
            }
        });

        command.arg(file.env("HEARSAY_CONFIG")).args(flags)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingsSources {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let value = |key: &'static str| {
            let texts = matches.try_get_many::<String>(key).ok().flatten()?.cloned().collect();
            Some(SettingOverride {
                key,
                texts,
                is_flag: matches.value_source(key) == Some(ValueSource::CommandLine),
            })
        };

        Ok(Self {
            file: matches.get_one("config").cloned(),
            overrides: keys().filter_map(|(key, _)| value(key)).collect(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl SettingsSources {
    /// Reads the settings from all sources, and merges them.
    pub(crate) fn read(&self) -> Result<Settings, Error> {
        let mut settings = self
            .file
            .as_deref()
            .map_or_else(|| Ok(Settings::default()), settings_file::read)?;

        for value in &self.overrides {
            settings.explicit_keys.insert(value.key);
            if value.key == "serf_config" {
                settings.program.serf_config = value.texts.iter().map(PathBuf::from).collect();
                continue;
            }
            settings.set(value.key, &value.texts.join(",")).map_err(|reason| {
                let source = if value.is_flag {
                    format!("--{}", flag_name(value.key))
                } else {
                    variable_name(value.key)
                };
                Error::Usage(format!("{source}: {reason:#}"))
            })?;
        }

        settings
            .warnings
            .extend(std::env::vars_os().filter_map(|(name, _)| misspelling_warning(name.to_str()?)));
        if !settings.program.serf_config.is_empty() {
            serf::import(&mut settings)?;
        }

        let seeds = settings
            .config
            .join
            .iter()
            .flat_map(|seeds| seeds.split(','))
            .flat_map(str::split_whitespace);
        settings.config.join = seeds.map(str::to_owned).collect();

        if settings.config.name.is_none() {
            settings.config.name = rustix::system::uname().nodename().to_str().ok().map(str::to_owned);
        }
        #[cfg(feature = "tasks")]
        if let Some(token) = &settings.program.server {
            // An enrolled host joins the gossip network of its control server.
            hearsay_host::join_network(token, &mut settings.config);
        }

        Ok(settings)
    }
}

impl Default for ProgramSettings {
    fn default() -> Self {
        Self {
            api: None,
            http: None,
            join_command: None,
            serf_rpc: None,
            serf_config: Vec::new(),
            serf_keys: true,
            serf_ignore_unknown: false,
            parallel_handlers: NonZeroU8::MIN,
            token: None,
            log: "info".to_owned(),
            leave_on_terminate: true,
            #[cfg(feature = "tasks")]
            server: None,
            #[cfg(feature = "ssh")]
            ssh: None,
            #[cfg(feature = "ssh")]
            ssh_config: None,
            rpc_auth: None,
            skip_leave_on_interrupt: false,
            replay_on_join: false,
            event_handlers: Vec::new(),
        }
    }
}

impl Settings {
    /// Sets the setting `key` from `text`, which has the syntax of the setting's flag.
    pub(super) fn set(&mut self, key: &'static str, text: &str) -> Result<()> {
        match key {
            "api" => self.program.api = Some(text.into()),
            "http" => self.program.http = Some(parse_address(text)?),
            // An empty value lets a flag turn off the command of the file.
            "join_command" => self.program.join_command = Some(text.to_owned()).filter(|line| !line.trim().is_empty()),
            "serf_rpc" => self.program.serf_rpc = Some(parse_address(text)?),
            "token" => self.program.token = Some(text.to_owned()),
            "log" => text.clone_into(&mut self.program.log),
            #[cfg(feature = "tasks")]
            "server" => self.program.server = Some(text.to_owned()),
            #[cfg(feature = "ssh")]
            "ssh" => self.program.ssh = Some(text.to_owned()),
            #[cfg(feature = "ssh")]
            "ssh_config" => self.program.ssh_config = Some(text.into()),
            "serf_config" => self.program.serf_config = vec![text.into()],
            "serf_keys" => self.program.serf_keys = parse_bool(text)?,
            "serf_ignore_unknown" => self.program.serf_ignore_unknown = parse_bool(text)?,
            "parallel_handlers" => {
                self.program.parallel_handlers = text
                    .parse()
                    .map_err(|_| anyhow!("{text:?} is not a number from 1 to 255"))?;
            }
            "leave_on_terminate" => self.program.leave_on_terminate = parse_bool(text)?,
            "protocol" if text.starts_with('{') => {
                self.config.protocol = serde_json::from_str(text)?;
            }
            _ => self.config.set(key, text).map_err(|error| {
                // The key is stripped from the message, because the caller says where the value came from.
                let text = error.to_string();
                anyhow!("{}", text.strip_prefix(&format!("{key}: ")).unwrap_or(&text))
            })?,
        }
        Ok(())
    }
}

/// Parses `IP:PORT`, `localhost:PORT`, or `:PORT`, which stands for all addresses.
fn parse_address(text: &str) -> Result<SocketAddr> {
    let numeric = match text.split_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}"),
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        _ => text.to_owned(),
    };
    numeric.parse().map_err(|_| anyhow!("{text:?} is not IP:PORT"))
}

/// Parses `true` or `false`.
fn parse_bool(text: &str) -> Result<bool> {
    text.parse().map_err(|_| anyhow!("{text:?} is neither true nor false"))
}

impl ProgramSettings {
    /// Returns the keys whose values differ, as two lists: the keys that a running agent applies at once, and the keys
    /// that need a restart.
    pub(crate) fn differences(&self, other: &Self) -> (Vec<&'static str>, Vec<&'static str>) {
        let names = |differences: &[(&'static str, bool)]| {
            differences
                .iter()
                .filter(|(_, differs)| *differs)
                .map(|(key, _)| *key)
                .collect()
        };

        let applied_at_once = names(&[
            ("log", self.log != other.log),
            (
                "leave_on_terminate",
                self.leave_on_terminate != other.leave_on_terminate,
            ),
            (
                "skip_leave_on_interrupt",
                self.skip_leave_on_interrupt != other.skip_leave_on_interrupt,
            ),
            ("event_handlers", self.event_handlers != other.event_handlers),
        ]);
        let need_restart = names(&[
            ("api", self.api != other.api),
            ("http", self.http != other.http),
            ("join_command", self.join_command != other.join_command),
            ("serf_rpc", self.serf_rpc != other.serf_rpc),
            ("token", self.token != other.token),
            ("rpc_auth", self.rpc_auth != other.rpc_auth),
            ("serf_keys", self.serf_keys != other.serf_keys),
            (
                "serf_ignore_unknown",
                self.serf_ignore_unknown != other.serf_ignore_unknown,
            ),
            ("parallel_handlers", self.parallel_handlers != other.parallel_handlers),
            #[cfg(feature = "tasks")]
            ("server", self.server != other.server),
            #[cfg(feature = "ssh")]
            ("ssh", self.ssh != other.ssh),
            #[cfg(feature = "ssh")]
            ("ssh_config", self.ssh_config != other.ssh_config),
        ]);
        (applied_at_once, need_restart)
    }
}

/// Reads a file with settings, which may also be a pipe.
pub(super) fn read_text(path: &Path) -> Result<String, Error> {
    let text = File::open(path).and_then(|file| hearsay_base::text::read(file, FILE_BYTES_MAX));
    text.map_err(|error| Error::Usage(format!("cannot read {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tcp_address_may_omit_its_ip() {
        let read = |text| parse_address(text).ok().map(|address| address.to_string());
        assert_eq!(
            [":7", "localhost:7"].map(read).map(Option::unwrap),
            ["0.0.0.0:7", "127.0.0.1:7"]
        );
        assert_eq!(["7", "::1", "h1:7"].map(read), [None, None, None]);
    }

    #[test]
    fn a_misspelled_variable_gets_a_warning_and_a_right_one_none() {
        assert!(
            misspelling_warning("HEARSAY_KEYRNG")
                .unwrap()
                .ends_with("HEARSAY_KEYRING")
        );
        assert!(keys().all(|(key, _)| misspelling_warning(&variable_name(key)).is_none()));
    }
}
