//! Errors of the commands. Each ends the program with one line and an exit code.

use std::path::PathBuf;
use std::process::ExitCode;

use thiserror::Error;

/// Reason why a command did not do what it was asked for.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// Refused, failed, or without an answer.
    #[error("{0}")]
    Failed(String),
    /// The agent or server does not know the request.
    #[error("{0}")]
    Outdated(String),
    /// Wrong arguments or configuration.
    #[error("{0}")]
    Usage(String),
    /// No agent answers.
    #[error(
        "no agent answers at {}: start one with \"hearsay agent\", or name its socket with --api",
        .0.display()
    )]
    NoAgent(PathBuf),
    /// No server answers.
    #[error(
        "no server answers at {0}: {1}. Start it with \"hearsay server\", or log in to another one with \"hearsay login\""
    )]
    NoServer(String, std::io::Error),
    /// No broker answers, or no server behind it.
    #[cfg(feature = "kafka")]
    #[error("{0}")]
    Unanswered(String),
    /// The answer did not come, or did not come to its end.
    #[error("{0}")]
    Lost(String),
    /// A long message may or may not have been delivered.
    #[error("{0}")]
    Unconfirmed(String),
    /// The command has printed why it failed.
    #[error("")]
    Reported,
    /// The reader of standard output wants no more. That is no error.
    #[error("")]
    Closed,
}

impl Error {
    #[allow(clippy::needless_pass_by_value, reason = "so it fits `map_err`")]
    pub(crate) fn failed(text: impl ToString) -> Self {
        Self::Failed(text.to_string())
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Failed(_) | Self::Outdated(_) | Self::Lost(_) | Self::Reported => 1.into(),
            Self::Usage(_) => 2.into(),
            Self::NoAgent(_) | Self::NoServer(..) => 3.into(),
            #[cfg(feature = "kafka")]
            Self::Unanswered(_) => 3.into(),
            Self::Unconfirmed(_) => 4.into(),
            Self::Closed => ExitCode::SUCCESS,
        }
    }
}

#[cfg(feature = "tasks")]
impl From<host::Error> for Error {
    fn from(error: host::Error) -> Self {
        match error {
            host::Error::Failed(text) => Self::Failed(text),
            host::Error::Usage(text) => Self::Usage(text),
        }
    }
}
