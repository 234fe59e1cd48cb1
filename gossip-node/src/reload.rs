//! A new configuration for a running agent.

use gossip_core::{Command, Keyring};

use crate::keys::read_keyring;
use crate::{Agent, Config, Driver, Error};

/// Keys that a running agent cannot change.
const FIXED: [&str; 5] = ["bind", "advertise", "network", "data", "seed"];

/// Result of a reload: names of keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reloaded {
    /// Their new values are in use.
    pub changed: Vec<&'static str>,
    /// Their new values need a restart.
    pub restart: Vec<&'static str>,
}

impl Agent {
    /// Takes what has changed since the configuration that the agent was given last, and reads the file of keys again.
    /// So tags that were set with [`set_tags`](Self::set_tags) stay, unless the configuration has others than before.
    ///
    /// # Errors
    /// If a value cannot be used. Then nothing has changed.
    pub async fn reload(&self, config: Config) -> Result<Reloaded, Error> {
        let keyring = read_keyring(&config).await?;
        let core = config.core()?;
        let reloaded = self.with(|driver| driver.reload(config, core, keyring)).await??;
        if reloaded.changed.contains(&"join") {
            self.with(Driver::serve_seeds).await?;
        }
        Ok(reloaded)
    }
}

impl Driver {
    fn reload(
        &mut self,
        config: Config,
        mut core: gossip_core::Config,
        keyring: Option<Keyring>,
    ) -> Result<Reloaded, Error> {
        let differences = config.differences(&self.config);
        let (restart, mut changed): (Vec<_>, Vec<_>) = differences.into_iter().partition(|key| FIXED.contains(key));
        let differs = |key| changed.contains(&key);
        let metadata = if differs("name") || differs("tags") {
            let (name, tags) = (config.name.clone(), config.tags.clone());
            Some(self.metadata(differs("name").then_some(name), differs("tags").then_some(tags))?)
        } else {
            None
        };
        if differs("protocol") {
            core.cluster = self.node.config().cluster;
            self.command(Command::Reconfigure { config: Box::new(core) })?;
        }
        if let Some(metadata) = metadata {
            self.set_metadata(metadata)?;
        }
        if differs("join") {
            self.seeds.clone_from(&config.join);
        }
        if keyring != self.keyring {
            self.command(Command::SetKeyring { keyring: keyring.clone() })?;
            self.keyring = keyring;
            if !differs("keyring") {
                changed.push("keyring");
            }
        }
        let Config { bind, advertise, network, data, seed, .. } = std::mem::take(&mut self.config);
        self.config = Config { bind, advertise, network, data, seed, ..config };
        Ok(Reloaded { changed, restart })
    }
}
