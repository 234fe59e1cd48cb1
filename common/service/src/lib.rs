//! Code that the server of the control plane and the smart home share. It is internal to Hearsay, and may change with
//! any release.

#[cfg(feature = "clients")]
pub mod address;
pub mod certificate;
pub mod folder;
pub mod identity;
pub mod listener;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod secret;
#[cfg(feature = "clients")]
pub mod tls;

/// The reason why a server cannot start, or cannot use a service. It displays all its causes, and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub struct Error(anyhow::Error);

impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Self {
        Self(error)
    }
}
