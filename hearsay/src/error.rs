//! Defines the errors of the commands of `hearsay`. An error ends the program with a message of one line and an exit
//! code.

use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;

use thiserror::Error;

/// The reason why a command did not do what was asked.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// The request was refused, failed, or got no answer.
    #[error("{0}")]
    Failed(String),
    /// The arguments or the configuration are wrong.
    #[error("{0}")]
    Usage(String),
    /// No agent answers at this socket.
    #[error(
        "no agent answers at {}: start one with \"hearsay agent\", or name its socket with --api",
        .0.display()
    )]
    NoAgent(PathBuf),
    /// No server answers at this address.
    #[error(
        "no server answers at {0}: {1}. Start it with \"hearsay server\", or log in to another one with \
         \"hearsay login\""
    )]
    NoServer(String, std::io::Error),
    /// No Kafka broker answers, or no control server answers through the broker.
    #[cfg(feature = "kafka")]
    #[error("{0}")]
    Unanswered(String),
    /// The response did not arrive, or was cut off. The request may still have taken effect.
    #[error("{0}")]
    Lost(String),
    /// A message may or may not have been delivered, or a request may have run.
    #[error("{0}")]
    Unconfirmed(String),
    /// Nothing has failed, but a part of the work or of its output is missing.
    #[error("{0}")]
    Incomplete(String),
    /// Hosts are not as they should be, and the command has already printed how.
    #[error("")]
    Differs,
    /// The command has failed, and has already printed why.
    #[error("")]
    Reported,
    /// The reader of standard output has closed it. The program then ends successfully.
    #[error("")]
    Closed,
}

impl Error {
    /// Returns `Error::Failed` with a message, or with an error and its causes.
    pub(crate) fn failed(error: impl Display) -> Self {
        Self::Failed(format!("{error:#}"))
    }

    /// Returns `Error::Usage` with a message, or with an error and its causes.
    pub(crate) fn usage(error: impl Display) -> Self {
        Self::Usage(format!("{error:#}"))
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Failed(_) | Self::Lost(_) | Self::Reported => 1.into(),
            Self::Usage(_) => 2.into(),
            Self::NoAgent(_) | Self::NoServer(..) => 3.into(),
            #[cfg(feature = "kafka")]
            Self::Unanswered(_) => 3.into(),
            Self::Unconfirmed(_) => 4.into(),
            Self::Incomplete(_) | Self::Differs => 4.into(),
            Self::Closed => ExitCode::SUCCESS,
        }
    }
}

#[cfg(feature = "tasks")]
impl From<hearsay_host::Error> for Error {
    fn from(error: hearsay_host::Error) -> Self {
        match error {
            hearsay_host::Error::Failed(error) => Self::failed(error),
            hearsay_host::Error::Usage(error) => Self::usage(error),
        }
    }
}
