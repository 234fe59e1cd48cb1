//! Keeps programs that were written for earlier releases working. It has deprecated methods and paths, and a way to
//! start an agent with the settings of the deprecated `gossip-node` program.

use std::path::PathBuf;
use std::time::Duration;

use crate::queries::RequestAllowances;
use crate::{Agent, Builder, Bytes, Config, Error, Events, Hook};

/// The former path of [`keyring_file`](crate::keyring_file).
#[deprecated(note = "renamed to `keyring_file`")]
pub mod keyring {
    pub use crate::keyring_file::{KeyringFileError, read};
}

impl Agent {
    /// Starts an agent with a configuration.
    #[deprecated(note = "use `Builder::from(config).start()`")]
    #[doc(hidden)]
    pub async fn start(config: Config) -> Result<(Self, Events), Error> {
        Builder::from(config).start().await
    }

    /// Starts an agent whose inputs and outputs pass through `hook`.
    #[deprecated(note = "use `Builder::from(config).hook(hook).start()`")]
    #[doc(hidden)]
    pub async fn start_with(config: Config, hook: impl Hook + 'static) -> Result<(Self, Events), Error> {
        Builder::from(config).hook(hook).start().await
    }

    /// Sends a request of about 1 kB at most, and fails if too many are open.
    #[deprecated(note = "use `ask`, which takes long payloads and waits while too many requests are open")]
    #[doc(hidden)]
    pub async fn request(
        &self,
        to: &str,
        name: &str,
        payload: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let payload = Bytes::copy_from_slice(payload.as_ref());
        self.send_request(to.to_owned(), name, payload, timeout, RequestAllowances::default())
            .await
    }

    /// Answers a request with an error, given the id of its entry in the history.
    #[deprecated(note = "use `requests`, and `Request::fail`")]
    #[doc(hidden)]
    pub async fn fail(&self, request: u64, reason: impl Into<String>) -> Result<(), Error> {
        self.respond(request, Err(reason.into())).await
    }

    /// Joins through the seeds, and fails with [`Error::NoAnswer`] whatever the cause.
    #[deprecated(note = "use `join_through`, whose error names the cause")]
    #[doc(hidden)]
    pub async fn join(&self, seeds: &[String]) -> Result<(), Error> {
        match self.join_through(seeds).await {
            Err(Error::NotJoined(_)) => Err(Error::NoAnswer),
            result => result,
        }
    }

    /// Joins through the seeds.
    #[deprecated(note = "use `join_through`")]
    #[doc(hidden)]
    pub async fn join_with_causes(&self, seeds: &[String]) -> Result<(), Error> {
        self.join_through(seeds).await
    }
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

/// Starts an agent with a hook, and applies `overrides` on top of the configuration.
///
/// # Errors
/// The same as for [`Builder::start`].
pub async fn start(config: Config, hook: impl Hook + 'static, overrides: Overrides) -> Result<(Agent, Events), Error> {
    crate::start::start(config, crate::start::StartInputs::new(Box::new(hook), overrides)).await
}
