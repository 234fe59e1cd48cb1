//! Applies a new configuration to a running agent, and reports which of the changed settings need a restart.

use std::sync::Arc;

use gossip_core::{Command, Keyring};

use crate::exposure::{Exposure, names_network};
use crate::keys::read_keyring;
use crate::state::{Replication, StateUpdates};
#[cfg(feature = "tls")]
use crate::tls::{CredentialSettings, Credentials};
use crate::{Agent, Config, Driver, Error, Tags};

/// The configuration keys whose new values take effect only after a restart.
const RESTART_KEYS: [&str; 14] = [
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
    "join_from_snapshot",
    "follow_seed_route",
    "tls_connections",
];

/// The keys that name an agent's TLS credentials. They need a restart only if they turn TLS on or off.
const CREDENTIAL_KEYS: [&str; 4] = ["tls_certificate", "tls_key", "tls_authorities", "tls_name"];

/// The result of a reload: the names of the configuration keys whose values have changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Reloaded {
    /// The keys whose new values are now in use.
    pub changed: Vec<&'static str>,
    /// The keys whose new values take effect only after a restart.
    pub restart: Vec<&'static str>,
}

impl Agent {
    /// Applies the settings that differ from the configuration that the agent was given last, and reads the key file
    /// and the files for TLS again. A tag or a seed that was set at run time stays, unless the configuration has
    /// changed that very one.
    ///
    /// # Errors
    /// Fails if a value cannot be used. In that case nothing has changed.
    pub async fn reload(&self, mut config: Config) -> Result<Reloaded, Error> {
        let (old, locks) = self
            .with(|driver| (driver.config.clone(), Arc::clone(&driver.key_locks)))
            .await?;

        // A change of Serf's settings needs a restart. Until then, the old `keyring` setting stays in use too.
        let postponed = config.serf.differences(&old.serf);
        if !postponed.is_empty() {
            config.serf = old.serf;
            config.keyring = old.keyring;
        }

        // These locks keep out the key changes that this agent coordinates, and those that it applies as a member.
        let _no_key_change = (locks.coordinator.lock().await, locks.member.lock().await);
        let keyring = read_keyring(&Config { data: old.data, ..config.clone() }).await?;

        let core = config.core_config()?;
        // The settings for the key-value state take effect only at the next start. They are checked now, so that it
        // does not fail.
        let unix_ms = 0;
        let seed = 0;
        Replication::new(&config, unix_ms, seed)?.check_initial(&config, StateUpdates::new())?;

        #[cfg(feature = "tls")]
        let credentials = self.read_changed_credentials(&config).await?;

        let apply = move |driver: &mut Driver| {
            let reloaded = driver.reload(config, core, keyring)?;
            #[cfg(feature = "tls")]
            let reloaded = driver.replace_credentials(credentials, reloaded);
            Ok::<_, Error>(reloaded)
        };
        let reloaded = self.with(apply).await??;
        if reloaded.changed.contains(&"join") {
            self.with(Driver::serve_seeds).await?;
        }

        Ok(Reloaded {
            restart: [reloaded.restart, postponed].concat(),
            ..reloaded
        })
    }

    /// Returns the TLS credentials that `config` names, if the agent gossips over TLS and they are not those in use.
    #[cfg(feature = "tls")]
    async fn read_changed_credentials(&self, config: &Config) -> Result<Option<Credentials>, Error> {
        let tls = self.with(|driver| driver.network.socket.tls.clone()).await?;
        match (tls, CredentialSettings::from_config(config)) {
            (Some(tls), Some(settings)) => tls.read_changed_credentials(settings).await,
            // They are for the next start, which should not fail.
            (None, Some(settings)) => Credentials::load(settings).await.map(|_| None),
            (_, None) => Ok(None),
        }
    }
}

impl Driver {
    /// Puts new TLS credentials into use, if there are any, and adds that to the result of a reload.
    #[cfg(feature = "tls")]
    fn replace_credentials(&self, credentials: Option<Credentials>, mut reloaded: Reloaded) -> Reloaded {
        if let (Some(tls), Some(credentials)) = (&self.network.socket.tls, credentials) {
            for key in tls.replace_credentials(credentials) {
                if !reloaded.changed.contains(&key) {
                    reloaded.changed.push(key);
                }
            }
        }
        reloaded
    }

    /// Applies a checked configuration. `core` is the protocol's part of it, and `keyring` has the keys that it names,
    /// if any.
    fn reload(
        &mut self,
        config: Config,
        mut core: gossip_core::Config,
        keyring: Option<Keyring>,
    ) -> Result<Reloaded, Error> {
        // Keys that the program has set stay in use, unless the configuration now provides keys.
        let has_program_keys = self.has_program_keys && keyring.is_none();
        let keyring = if has_program_keys {
            self.keyring.clone()
        } else {
            keyring
        };
        self.exposure.check(config.open, keyring.as_ref())?;

        let differences = config.differences(&self.config);
        let switches_tls = config.uses_tls() != self.config.uses_tls();
        let needs_restart = |key: &&str| RESTART_KEYS.contains(key) || (switches_tls && CREDENTIAL_KEYS.contains(key));
        let (mut restart, mut changed): (Vec<_>, Vec<_>) = differences.into_iter().partition(needs_restart);
        let outgrows_loopback = self.exposure == Exposure::Confined && names_network(&config, keyring.as_ref());
        if outgrows_loopback && !restart.contains(&"bind") {
            restart.push("bind");
        }
        let differs = |key| changed.contains(&key);

        let own = self.own_metadata();
        let metadata = self.checked_metadata(config.name.clone(), reloaded_tags(&own.tags, &self.config, &config))?;
        let changes_tags = metadata.tags != own.tags;

        if differs("protocol") {
            core.cluster = self.node.config().cluster;
            self.command(Command::Reconfigure { config: Box::new(core) })?;
        }
        if metadata != own {
            self.set_metadata(metadata)?;
        }
        if differs("join") {
            let is_configured = |seed: &String| self.config.join.contains(seed) || config.join.contains(seed);
            self.seeds.retain(|seed| !is_configured(seed));
            self.seeds.extend_from_slice(&config.join);
        }

        self.has_program_keys = has_program_keys;
        if keyring != self.keyring {
            self.set_keyring(keyring)?;
            if !differs("keyring") {
                changed.push("keyring");
            }
        }

        if changes_tags && !changed.contains(&"tags") {
            changed.push("tags");
        }

        if !switches_tls {
            self.config.tls_certificate = config.tls_certificate;
            self.config.tls_key = config.tls_key;
            self.config.tls_authorities = config.tls_authorities;
            self.config.tls_name = config.tls_name;
        }

        // The `RESTART_KEYS` keep their old values, so the next reload reports them again.
        let Config { name, join, tags, keyring, open, protocol, .. } = config;
        self.config = Config {
            name,
            join,
            tags,
            keyring,
            open,
            protocol,
            ..std::mem::take(&mut self.config)
        };
        Ok(Reloaded { changed, restart })
    }
}

/// Returns an agent's `own` tags, with the changes from the `old` configuration to the `new` one.
fn reloaded_tags(own: &Tags, old: &Config, new: &Config) -> Tags {
    // Serf's `tags_file` also has the changes that were made at run time.
    if new.serf.tags_file.is_some() {
        return new.tags.clone();
    }

    let mut tags = own.clone();
    tags.retain(|key, _| new.tags.contains_key(key) || !old.tags.contains_key(key));
    let changed = new.tags.iter().filter(|&(key, value)| old.tags.get(key) != Some(value));
    tags.extend(changed.map(|(key, value)| (key.clone(), value.clone())));
    tags
}
