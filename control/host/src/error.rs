//! The fatal errors of a managed host's processes: the agent, a runner, and a step of an update.

/// The reason why a process of the host cannot continue. The message includes the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The machine or the server did not do what was needed.
    #[error("{0:#}")]
    Failed(anyhow::Error),
    /// The arguments or settings are wrong.
    #[error("{0:#}")]
    Usage(anyhow::Error),
}

impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Self {
        Self::Failed(error)
    }
}

impl Error {
    pub(super) fn failed(error: impl Into<anyhow::Error>) -> Self {
        Self::Failed(error.into())
    }
}
