//! The keys of an agent.

use gossip_core::Keyring;
use tokio::task::spawn_blocking;

use crate::{Config, Error, keyring_file};

/// Reads the file of keys, without blocking the runtime.
pub(crate) async fn read_keyring(config: &Config) -> Result<Option<Keyring>, Error> {
    let Some(path) = config.keyring.clone() else { return Ok(None) };
    let read = spawn_blocking(move || keyring_file::read(&path)).await.map_err(|_| Error::Ended)?;
    read.map(Some).map_err(|error| Error::config("keyring", error.to_string()))
}
