//! Support for programs of release 0.1.0.

use std::path::PathBuf;
use std::time::Duration;

use crate::{Agent, Bytes, Config, Error, Events, Hook};

/// The former path of [`keyring_file`](crate::keyring_file).
#[deprecated(note = "renamed to `keyring_file`")]
pub mod keyring {
    pub use crate::keyring_file::{KeyringFileError, read};
}

/// Settings of the deprecated program `gossip-node` that [`Config`] cannot express.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Overrides {
    /// Raw metadata, in place of name and tags.
    pub metadata: Option<Bytes>,
    /// Path of the snapshot and the time between two writes, in place of the data folder.
    pub snapshot: Option<(PathBuf, Duration)>,
}

/// Starts an agent like [`Agent::start_with`].
///
/// # Errors
/// As [`Agent::start`].
pub async fn start(config: Config, hook: impl Hook + 'static, overrides: Overrides) -> Result<(Agent, Events), Error> {
    crate::start::start(config, crate::start::Extras::new(Box::new(hook), overrides)).await
}
