//! Parses the command line of a node in an experiment. It has a flag for each setting of the gossip agent, and the
//! additional flags of the laboratory, such as the address of the master.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args as _, Command, FromArgMatches as _};
use gossip_node::Config;
use gossip_records::token::{self, Token};
use netem::spec::Span;

/// Flags that only the laboratory has.
#[derive(Debug, Clone, clap::Args)]
pub struct Laboratory {
    /// TCP address of the master of an experiment, whose orders this node follows. If the environment variable
    /// HEARSAY_TOKEN is set, the master must prove that it knows its value.
    #[arg(long, value_name = "IP:PORT")]
    pub master: Option<SocketAddr>,
    /// End after this time without a master.
    #[arg(long, value_name = "TIME", default_value = "30s")]
    pub orphan_timeout: Span,
    /// Record all inputs and outputs of the protocol, for `gossip-sim inputs`, to this file, or to a new file
    /// NAME.LIFE.rec in this folder. The recording contains payloads and metadata, but no keys.
    #[arg(long, value_name = "FILE|FOLDER")]
    pub record: Option<PathBuf>,
    /// Longest recording. Everything after that is omitted.
    #[arg(long, value_name = "MIB", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..))]
    pub record_max: u32,
    /// Log level: error, warn, info, debug, trace, or a filter such as gossip_node=debug.
    #[arg(long, env = "HEARSAY_LOG", value_name = "FILTER", default_value = "info")]
    pub log: String,
    /// Program to start beside the agent, with its arguments. The variable HEARSAY_API names the socket of the agent's
    /// API. The program is killed when the agent ends.
    #[arg(last = true)]
    pub application: Vec<OsString>,
}

/// All flags of a node.
#[derive(Debug, Clone)]
pub struct Flags {
    /// Name of the node in logs and records.
    pub name: String,
    /// The node's gossip address.
    pub bind: SocketAddr,
    /// The configuration of the agent. Its name is unset, because the agent would gossip the name in its metadata, and
    /// so send bytes that a simulated node of the same plan does not send.
    pub config: Config,
    /// The flags of the laboratory.
    pub laboratory: Laboratory,
}

impl Flags {
    /// Parses the command line of this process. On an error it prints an explanation and exits.
    #[must_use]
    pub fn parse(program: &'static str) -> Self {
        Self::try_parse_from(program, std::env::args_os()).unwrap_or_else(|error| error.exit())
    }

    /// Parses `arguments`, the first of which is the program's name.
    pub(crate) fn try_parse_from(
        program: &'static str,
        arguments: impl IntoIterator<Item = OsString>,
    ) -> Result<Self, clap::Error> {
        let mut command = build_command(program);
        let matches = command.try_get_matches_from_mut(arguments)?;
        Self::from_matches(&mut command, &matches)
    }

    fn from_matches(command: &mut Command, matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut invalid_value = |text: String| command.error(ErrorKind::ValueValidation, text);

        let mut config = Config::default();
        for key in Config::KEYS {
            let Some(text) = matches.get_one::<String>(key.name) else {
                continue;
            };
            if key.name == "protocol" && text.starts_with('{') {
                config.protocol =
                    serde_json::from_str(text).map_err(|error| invalid_value(format!("--protocol: {error}")))?;
            } else {
                config
                    .set(key.name, text)
                    .map_err(|error| invalid_value(format!("--{error}")))?;
            }
        }

        // An agent would override the preset with its own defaults for these three values. They are pinned here, so
        // that the node behaves like a simulated node of the same plan, which uses the preset's values.
        let resolved = config
            .protocol
            .config()
            .map_err(|error| invalid_value(format!("--protocol: {error}")))?;
        config.protocol.name_index = Some(resolved.name_index);
        config.protocol.coordinates_max = Some(resolved.coordinates_max as u32);
        config.protocol.tombstone_lifetime = Some(resolved.tombstone_lifetime);

        // An experiment has a network of its own, and only its plan decides whether datagrams are encrypted.
        config.open = true;

        let bind = config.bind.as_deref().and_then(|text| text.parse::<SocketAddr>().ok());
        let bind = bind.filter(|bind| bind.port() != 0 && !bind.ip().is_unspecified());
        let bind = bind
            .ok_or_else(|| invalid_value("--bind IP:PORT is required: other nodes reach this node at it".to_owned()))?;

        let name = config.name.take().unwrap_or_else(|| bind.to_string());
        if name.is_empty() || name.contains(char::is_control) {
            return Err(invalid_value(format!("--name: {name:?} must be printable")));
        }

        let laboratory = Laboratory::from_arg_matches(matches)?;
        Ok(Self { name, bind, config, laboratory })
    }
}

/// Builds the parser, with a flag for each setting of the agent and with the laboratory's flags.
fn build_command(program: &'static str) -> Command {
    let mut command = Command::new(program).version(env!("CARGO_PKG_VERSION"));
    for key in Config::KEYS {
        command = command.arg(Arg::new(key.name).long(key.name).help(key.about));
    }
    Laboratory::augment_args(command).about("Runs a node of an experiment")
}

/// The flags that only `hearsay-node` has.
#[derive(Debug, Default)]
pub(crate) struct NodeMode {
    /// Set by `--obey network`: the secret with which orders that arrive as datagrams must be authenticated.
    pub(crate) order_token: Option<Token>,
    /// True with `--maelstrom`: the node is an adapter for another program instead of an agent.
    pub(crate) is_maelstrom: bool,
}

/// Parses the command line of a program that also accepts the flags of [`NodeMode`].
pub(crate) fn read_with_mode(
    program: &'static str,
    arguments: impl IntoIterator<Item = OsString>,
) -> Result<(Flags, NodeMode), clap::Error> {
    let help = "Sleep, leave or crash when a datagram orders it and proves the token in HEARSAY_TOKEN";
    let obey = Arg::new("obey")
        .long("obey")
        .value_name("SOURCE")
        .value_parser(["network"])
        .help(help);
    let help = "Run no agent, but the program after --, which is a node for Maelstrom's broadcast workload";
    let maelstrom = Arg::new("maelstrom")
        .long("maelstrom")
        .action(ArgAction::SetTrue)
        .help(help);
    let mut command = build_command(program).arg(obey).arg(maelstrom);

    let matches = command.try_get_matches_from_mut(arguments)?;
    let flags = Flags::from_matches(&mut command, &matches)?;
    let is_maelstrom = matches.get_flag("maelstrom");

    if !matches.contains_id("obey") {
        return Ok((flags, NodeMode { order_token: None, is_maelstrom }));
    }
    let token = Token::from_environment()
        .filter(|token| !token.secret().is_empty())
        .ok_or_else(|| {
            let text = format!(
                "--obey network needs a token in {}: without one anybody could stop this node",
                token::VARIABLE
            );
            command.error(ErrorKind::MissingRequiredArgument, text)
        })?;
    Ok((flags, NodeMode { order_token: Some(token), is_maelstrom }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> anyhow::Result<Flags> {
        let arguments = std::iter::once("hearsay-node")
            .chain(line.split_whitespace())
            .map(OsString::from);
        Flags::try_parse_from("hearsay-node", arguments).map_err(anyhow::Error::from)
    }

    #[test]
    fn errors_name_the_flag_and_what_is_wrong() {
        for (line, parts) in [
            ("", &["--bind", "required"][..]),
            ("--bind 0.0.0.0:7400", &["--bind", "required"]),
            ("--bind 127.0.0.1:0", &["--bind", "required"]),
            ("--bind 127.0.0.1:1 --name \u{7}", &["--name"]),
            ("--bind 127.0.0.1:1 --seed x", &["--seed", "whole number"]),
            (
                "--bind 127.0.0.1:1 --protocol {\"fanout\":65}",
                &["--protocol", "fanout", "0 to 64"],
            ),
            ("--bind 127.0.0.1:1 --protocol {\"fan\":1}", &["--protocol", "fan"]),
            (
                "--bind 127.0.0.1:1 --orphan-timeout soon",
                &["--orphan-timeout", "soon"],
            ),
            ("--bind 127.0.0.1:1 --record r --record-max 0", &["--record-max", "0"]),
            ("--bind 127.0.0.1:1 --unknown", &["--unknown"]),
        ] {
            let error = parse(line).expect_err(line);
            assert!(
                parts.iter().all(|part| format!("{error:#}").contains(part)),
                "{line}: {error}"
            );
        }
    }

    #[test]
    fn a_node_has_the_configuration_of_its_plan_and_nothing_else() {
        let flags = parse(r#"--bind 127.0.0.1:1 --name n1 --seed 3 --protocol {"preset":"local","fanout":2}"#).unwrap();
        assert_eq!(
            (flags.name.as_str(), &flags.config.name, flags.config.seed),
            ("n1", &None, Some(3))
        );
        let plan: gossip_core::protocol::Protocol = serde_json::from_str(r#"{"preset":"local","fanout":2}"#).unwrap();
        assert_eq!(flags.config.protocol.config(), plan.config());
        assert_eq!(flags.laboratory.orphan_timeout, Span::from_millis(30_000));
    }
}
