//! Errors that end the agent, a runner or a step.

/// Reason why a process of the host cannot go on. The text has the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The machine or the server did not do what was needed.
    #[error("{0}")]
    Failed(String),
    /// Wrong arguments or settings.
    #[error("{0}")]
    Usage(String),
}

impl Error {
    pub(super) fn failed(error: impl std::fmt::Display) -> Self {
        Self::Failed(error.to_string())
    }
}
