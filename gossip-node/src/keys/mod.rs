//! The keys of an agent, and their rotation across the cluster.
//!
//! A change takes two rounds of calls. In the first, the coordinator reserves every live member and learns what it
//! holds. If `plan` finds the change safe for all of them, the second round has each one save and apply it.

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
use self::store::Store;
use crate::{Agent, Config, Error};

/// Serialises everything that changes the keys of one agent. Whoever needs both locks takes them in this order.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    /// Held while this agent coordinates a change, so that no reload turns encryption off while a secret is sent.
    pub(crate) coordinator: Mutex<()>,
    /// Held from reading the key file until its keys are in use.
    pub(crate) member: Mutex<Reservation>,
}

impl Agent {
    /// Replaces the keys of this agent alone, if they come from the program. To rotate, let all members add the new
    /// key, then put it first, then drop the old one.
    ///
    /// # Errors
    /// If the agent has its keys from a file or a setting.
    pub async fn set_keys(&self, keys: Keyring) -> Result<(), Error> {
        let locks = self.with(|driver| Arc::clone(&driver.key_locks)).await?;
        let _no_key_change = (locks.coordinator.lock().await, locks.member.lock().await);
        let set = |driver: &mut crate::Driver| {
            check_no_store(&driver.config)?;
            driver.set_keyring(Some(keys))?;
            driver.has_own_keys = true;
            Ok(())
        };
        self.with(set).await?
    }
}

fn check_no_store(config: &Config) -> Result<(), Error> {
    let reason = "the agent has a key file, and the program gives it keys too: use only one of the two";
    Store::of(config).map_or(Ok(()), |_| Err(Error::config("keyring", reason)))
}

/// Returns the keys with which an agent starts: those of the program, or the configured ones.
pub(crate) async fn first_keyring(config: &Config, of_program: Option<Keyring>) -> Result<Option<Keyring>, Error> {
    if of_program.is_some() { check_no_store(config).map(|()| of_program) } else { read_keyring(config).await }
}

/// Reads the configured keys, without blocking the runtime.
pub(crate) async fn read_keyring(config: &Config) -> Result<Option<Keyring>, Error> {
    let Some(store) = Store::of(config) else { return Ok(None) };
    let read = spawn_blocking(move || store.load()).await.map_err(|_| Error::Ended)?;
    read.map(Some).map_err(|reason| Error::config("keyring", reason))
}
