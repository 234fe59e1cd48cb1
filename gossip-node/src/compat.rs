//! Keeps programs that were written for release 0.1.0 working. It has a deprecated module path, and a way to start an
//! agent with the settings of the deprecated `gossip-node` program.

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
    /// The path of the snapshot file and the interval between writes, in place of the data folder.
    pub snapshot: Option<(PathBuf, Duration)>,
}

/// Starts an agent like [`Agent::start_with`], and applies `overrides` on top of the configuration.
///
/// # Errors
/// The same as for [`Agent::start`].
pub async fn start(config: Config, hook: impl Hook + 'static, overrides: Overrides) -> Result<(Agent, Events), Error> {
    crate::start::start(config, crate::start::StartInputs::new(Box::new(hook), overrides)).await
}
