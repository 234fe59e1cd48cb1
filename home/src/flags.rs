//! The defaults and parsers that the flags of several subcommands share, and the report of a wrong usage.

use std::fmt::Display;
use std::str::FromStr;

use anyhow::{Context as _, Result, anyhow};
use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;

pub(crate) const DEFAULT_DATA_DIR: &str = "./hearsay-home";

/// The environment variable with the database URL of a provider. The subcommand `restore` reads it only if `--database`
/// is given without a URL, because the variable is also set in a provider's ordinary environment.
pub(crate) const DATABASE_VARIABLE: &str = "HEARSAY_HOME_DATABASE";

/// Reads a period, such as `90d`, as milliseconds.
pub(crate) fn parse_period(text: &str) -> Result<i64> {
    let period =
        humantime::parse_duration(text.trim()).map_err(|error| anyhow!("{error}: write 10s, 15m, 12h or 90d"))?;
    let milliseconds = i64::try_from(period.as_millis())
        .ok()
        .filter(|&milliseconds| milliseconds > 0);
    milliseconds.context("it must be between 1ms and a million years")
}

/// Returns the parser for a boolean flag, whose environment variable may be `1`, `yes` or `on` as well as `true`.
pub(crate) fn bool_parser() -> BoolishValueParser {
    BoolishValueParser::new()
}

/// Parses the value of a flag that may contain a secret, and exits if it is invalid. The value is not left to clap,
/// because clap's error message would show it.
pub(crate) fn parse_secret_flag<T: FromStr<Err: Display>>(flag: &str, value: &str) -> T {
    value
        .parse()
        .unwrap_or_else(|reason| usage_error(&format!("invalid {flag}: {reason}")))
}

/// Prints a message about wrong usage in the form that clap uses, and exits.
pub(crate) fn usage_error(message: &str) -> ! {
    command_outline().error(ErrorKind::ValueValidation, message).exit()
}

/// Returns as much of the command line's definition as an error shows: the program's name, and that it needs a
/// subcommand. The whole definition depends on every subcommand.
pub(crate) fn command_outline() -> clap::Command {
    clap::Command::new("hearsay-home")
        .subcommand(clap::Command::new("module"))
        .subcommand_required(true)
}
