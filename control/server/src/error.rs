//! The error that the control server's public functions return.

/// The reason why the server cannot start, as a message for the user that includes the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub(crate) String);

impl From<hearsay_service::Error> for Error {
    fn from(error: hearsay_service::Error) -> Self {
        Self(error.to_string())
    }
}
