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

use gossip_core::Keyring;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

pub(crate) use self::member::serve;
use self::reservation::Reservation;
use self::store::Store;
use crate::{Config, Error};

/// Serialises everything that changes the keys of one agent. Whoever needs both locks takes them in this order.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    /// Held while this agent coordinates a change, so that no reload turns encryption off while a secret is sent.
    pub(crate) coordinator: Mutex<()>,
    /// Held from reading the key file until its keys are in use.
    pub(crate) member: Mutex<Reservation>,
}

/// Reads the configured keys, without blocking the runtime.
pub(crate) async fn read_keyring(config: &Config) -> Result<Option<Keyring>, Error> {
    let Some(store) = Store::of(config) else { return Ok(None) };
    let read = spawn_blocking(move || store.load()).await.map_err(|_| Error::Ended)?;
    read.map(Some).map_err(|reason| Error::config("keyring", reason))
}
