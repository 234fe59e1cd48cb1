//! The fatal errors of a managed host's processes: the agent, a runner (which runs one task), and a step of an update.

/// The reason why a process of the host cannot continue. The message includes the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The machine or the server did not do what was needed.
    #[error("{0}")]
    Failed(String),
    /// The arguments or settings are wrong.
    #[error("{0}")]
    Usage(String),
}

impl Error {
    pub(super) fn failed(error: impl std::fmt::Display) -> Self {
        Self::Failed(error.to_string())
    }
}
