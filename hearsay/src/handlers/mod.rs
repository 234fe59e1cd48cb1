//! Event handlers, for `hearsay on` and for `event_handlers` in Serf's configuration.
//!
//! A [`Runner`] reads the agent's history through the API. `schedule` decides what the handlers are told, and
//! `process` runs them: one at a time, unless more are allowed.

mod environment;
mod filter;
mod marker;
mod process;
mod replay;
mod roster;
mod runner;
mod schedule;

use std::ffi::OsString;
use std::fmt;
use std::time::Duration;

pub(crate) use self::filter::Filter;
pub(crate) use self::marker::Marker;
pub(crate) use self::replay::Replay;
pub(crate) use self::runner::{Runner, Start};

/// A command and the entries for which it runs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Handler {
    pub(crate) filter: Filter,
    pub(crate) action: Action,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    /// A line for the shell. It has no time limit, and its output goes to the debug log.
    Script(String),
    /// A program with its arguments. It shares the runner's output, and its responses lose their final newlines.
    Program { arguments: Vec<OsString>, timeout: Duration, stdout_response: bool },
}

impl Handler {
    /// Reads Serf's `SCRIPT` or `FILTER,FILTER=SCRIPT`. As under Serf, each filter makes a handler of its own.
    pub(crate) fn parse(text: &str) -> Result<Vec<Self>, String> {
        let (filters, script) = text.split_once('=').unwrap_or(("", text));
        let handler = |filter: &str| {
            if filter.trim().is_empty() {
                return Err(format!("{filters:?} has an empty filter: remove the comma"));
            }
            let filter = Filter::parse(filter);
            let filter = filter.map_err(|reason| format!("{reason}. Put *= before a script that contains ="))?;
            Ok(Self { filter, action: Action::Script(script.to_owned()) })
        };
        if filters.is_empty() { "*" } else { filters }.split(',').map(handler).collect()
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Script(script) => write!(f, "handler {script:?}"),
            Self::Program { arguments, .. } => arguments[0].display().fmt(f),
        }
    }
}
