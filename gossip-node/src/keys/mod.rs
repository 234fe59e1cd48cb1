//! The encryption keys of an agent, and their rotation across the cluster.
//!
//! The agent that starts a change is its coordinator. A change takes two rounds of calls. In the first, the coordinator
//! reserves every live member and learns which keys it holds. If `plan` finds the change safe for all members, each of
//! them saves and applies it in the second round.

// Every agent takes part in a change, but only Serf's RPC starts one.
#![cfg_attr(not(feature = "serf"), allow(dead_code))]

pub(crate) mod cluster;
mod member;
mod messages;
pub(crate) mod plan;
mod reservation;
pub(crate) mod secret;
mod store;

use std::sync::Arc;

use gossip_core::Keyring;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

pub(crate) use self::member::serve;
use self::reservation::Reservation;
use self::store::KeyStore;
use crate::{Agent, Config, Error};

/// The locks that serialise all changes to one agent's keys. Code that needs both takes `coordinator` first.
#[derive(Debug, Default)]
pub(crate) struct KeyLocks {
    /// Held while this agent coordinates a change, so that no reload turns encryption off while a secret is sent.
    pub(crate) coordinator: Mutex<()>,
    /// Held from the time the key file is read until its keys are in use.
    pub(crate) member: Mutex<Reservation>,
}

impl Agent {
    /// Replaces the keys of this agent only. It is meant for keys that the program supplies, rather than a key file.
    ///
    /// To rotate keys, first add the new key on all members, then put it first on all, and then drop the old one.
    ///
    /// # Errors
    /// If the agent has its keys from a file or a setting, or if the keys allow unencrypted datagrams at an agent
    /// beyond loopback that is not [`open`](crate::Builder::open).
    pub async fn set_keys(&self, keys: Keyring) -> Result<(), Error> {
        let locks = self.with(|driver| Arc::clone(&driver.key_locks)).await?;
        let _coordinator_guard = locks.coordinator.lock().await;
        let _member_guard = locks.member.lock().await;

        let set = |driver: &mut crate::Driver| {
            check_no_store(&driver.config)?;
            driver.exposure.check(driver.config.open, Some(&keys))?;
            driver.set_keyring(Some(keys))?;
            driver.has_program_keys = true;
            Ok(())
        };
        self.with(set).await?
    }
}

/// Fails if the configuration names a key file or a key, which would conflict with keys from the program.
fn check_no_store(config: &Config) -> Result<(), Error> {
    if KeyStore::from_config(config).is_some() {
        let reason = "the agent has a key file, and the program gives it keys too: use only one of the two";
        return Err(Error::config("keyring", reason));
    }
    Ok(())
}

/// Returns the keys with which an agent starts: those that the program supplies, or else the configured ones.
pub(crate) async fn initial_keyring(config: &Config, program_keys: Option<Keyring>) -> Result<Option<Keyring>, Error> {
    if program_keys.is_some() {
        check_no_store(config).map(|()| program_keys)
    } else {
        read_keyring(config).await
    }
}

/// Reads the configured keys, without blocking the runtime. Returns `None` if no keys are configured.
pub(crate) async fn read_keyring(config: &Config) -> Result<Option<Keyring>, Error> {
    let Some(store) = KeyStore::from_config(config) else {
        return Ok(None);
    };
    let read = spawn_blocking(move || store.load()).await.map_err(|_| Error::Ended)?;
    read.map(Some).map_err(|reason| Error::config("keyring", reason))
}
