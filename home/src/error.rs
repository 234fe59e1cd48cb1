//! The error with which a subcommand fails.

use crate::problem::Problem;

/// The reason why a subcommand failed, with the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Error(pub(crate) String);

impl From<hearsay_service::Error> for Error {
    fn from(error: hearsay_service::Error) -> Self {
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
