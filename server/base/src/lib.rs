//! Code that the server of the control plane and the smart home share. It is internal to Hearsay, and may change with
//! any release.

pub mod certificate;
pub mod folder;
pub mod identity;
pub mod listener;
pub mod secret;

/// Reason why a server cannot start, with the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);
