//! A new configuration for a running agent.

use std::sync::Arc;

use gossip_core::{Command, Keyring};

use crate::keys::read_keyring;
use crate::state::{Changes, Replication};
use crate::{Agent, Config, Driver, Error};

/// Keys that a running agent cannot change.
const FIXED: [&str; 11] = [
    "bind",
    "advertise",
    "network",
    "data",
    "seed",
    "initial_state",
    "keep_departed_state",
    "state_max",
    "state_memory",
    "long_messages",
    "first_member",
];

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
    pub async fn reload(&self, mut config: Config) -> Result<Reloaded, Error> {
        let (old, locks) = self.with(|driver| (driver.config.clone(), Arc::clone(&driver.key_locks))).await?;
        let postponed = config.serf.differences(&old.serf);
        if !postponed.is_empty() {
            (config.serf, config.keyring) = (old.serf, old.keyring);
        }
        if config.name != old.name || config.tags != old.tags {
            let own = self.with(|driver| driver.own_metadata()).await?;
            self.check_tags(config.name.clone(), if config.tags == old.tags { &own.tags } else { &config.tags })
                .await?;
        }
        let _no_key_change = (locks.coordinator.lock().await, locks.member.lock().await);
        let keyring = read_keyring(&Config { data: old.data, ..config.clone() }).await?;
        let core = config.core()?;
        // They apply at the next start, which must not fail.
        Replication::new(&config, 0, 0)?.check_initial(&config, Changes::new())?;
        let reloaded = self.with(|driver| driver.reload(config, core, keyring)).await??;
        if reloaded.changed.contains(&"join") {
            self.with(Driver::serve_seeds).await?;
        }
        Ok(Reloaded { restart: [reloaded.restart, postponed].concat(), ..reloaded })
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
        if differs("tags") {
            let is_dropped = |key: &&String| !config.tags.contains_key(*key) && !self.config.tags.contains_key(*key);
            for key in self.own_metadata().tags.keys().filter(is_dropped) {
                tracing::warn!("the changed tags of the configuration drop the tag {key:?}, which was set at run time");
            }
        }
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
        self.has_own_keys &= keyring.is_none();
        if keyring != self.keyring && !self.has_own_keys {
            self.set_keyring(keyring)?;
            if !differs("keyring") {
                changed.push("keyring");
            }
        }
        let Config { name, join, tags, keyring, protocol, .. } = config;
        self.config = Config { name, join, tags, keyring, protocol, ..std::mem::take(&mut self.config) };
        Ok(Reloaded { changed, restart })
    }
}
