//! Runs event handlers, for `hearsay on` and for `event_handlers` in Serf's configuration. A handler is a command that
//! runs for selected entries of the agent's history: events, queries and changes of membership.
//!
//! Handlers run one at a time, unless the settings allow more.
//!
//! They get only the newest of the events with one name that ask for coalescing, after 1 s without another or after 3 s
//! at the latest. `hearsay watch`, HTTP and the library always get every event.
//!
//! If a new member's long tags take more than a second to fetch, its `member-join` has only the role and the shortest
//! tags, and a `member-update` follows. A member whose address is taken under another name is reaped at once.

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

use anyhow::{Result, anyhow, bail};

pub(crate) use self::filter::HandlerFilter;
pub(crate) use self::marker::BusyMarker;
pub(crate) use self::replay::ReplayDetector;
pub(crate) use self::runner::{HandlerRunner, RunnerOptions};

/// A command, and the filter that selects the entries for which it runs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Handler {
    pub(crate) filter: HandlerFilter,
    pub(crate) action: HandlerAction,
}

/// The command that a handler runs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum HandlerAction {
    /// A shell command from Serf's configuration. It has no time limit, and its output goes to the debug log.
    Script(String),
    /// A program with its arguments, from `hearsay on`. It inherits standard output and standard error unless they are
    /// captured for a response. Trailing newlines are removed from a response.
    Program {
        arguments: Vec<OsString>,
        timeout: Duration,
        stdout_response: bool,
    },
}

impl Handler {
    /// Parses Serf's `SCRIPT` or `FILTER,FILTER=SCRIPT`. As in Serf, each filter yields a handler of its own.
    pub(crate) fn parse(text: &str) -> Result<Vec<Self>> {
        let (filters, script) = text.split_once('=').unwrap_or(("", text));
        let handler = |filter: &str| {
            if filter.trim().is_empty() {
                bail!("{filters:?} has an empty filter: remove the comma");
            }

            let filter = HandlerFilter::parse(filter);
            let filter = filter.map_err(|reason| anyhow!("{reason:#}. Put *= before a script that contains ="))?;
            Ok(Self {
                filter,
                action: HandlerAction::Script(script.to_owned()),
            })
        };

        let filters = if filters.is_empty() { "*" } else { filters };
        filters.split(',').map(handler).collect()
    }
}

impl fmt::Display for HandlerAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Script(script) => write!(f, "handler {script:?}"),
            Self::Program { arguments, .. } => arguments[0].display().fmt(f),
        }
    }
}
