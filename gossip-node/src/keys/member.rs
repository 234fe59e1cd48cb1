//! Serves the calls with which the coordinator lists or changes this agent's encryption keys.
//!
//! A change first reserves this agent under a ticket. A second call then applies it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use gossip_core::{Command, Keyring, Plain};
use tokio::task::spawn_blocking;
use tracing::info;

use super::messages::{KeyInventory, KeyringEdit, Request, Response};
use super::store::KeyStore;
use crate::handle::WeakHandle;
use crate::{Driver, Error};

/// The reason for refusing a request. Its text is sent to the coordinator.
type Refusal = Box<dyn std::error::Error + Send + Sync>;

pub(super) const NO_KEYRING: &str = "the agent has no keyring, so nothing is encrypted";

/// Serves one encoded request and returns the encoded response. Every request is safe to repeat.
pub(crate) async fn serve(agent: WeakHandle, from: SocketAddr, request: Bytes) -> Bytes {
    handle_request(&agent, from, &request)
        .await
        .unwrap_or_else(|reason| Response::Refused(reason.to_string()))
        .write()
}

/// Fails unless all datagrams are encrypted. Otherwise a secret could be overheard, or a request forged.
pub(super) fn check_encrypted(keyring: &Keyring) -> Result<(), &'static str> {
    match keyring.plain() {
        Plain::Refused => Ok(()),
        Plain::Accepted | Plain::Sent => {
            Err("the agent allows unencrypted datagrams: remove the line `plain` from its key file, and reload")
        }
    }
}

/// Decodes a request and carries it out, while holding the lock on this agent's keys.
async fn handle_request(agent: &WeakHandle, from: SocketAddr, request: &[u8]) -> Result<Response, Refusal> {
    let request = Request::read(request).ok_or("it does not know this request: upgrade it")?;

    let locks = agent.with(|driver| Arc::clone(&driver.key_locks)).await?;
    let mut reservation = locks.member.lock().await;
    let (keyring, store) = agent
        .with(|driver| (driver.keyring.clone(), KeyStore::from_config(&driver.config)))
        .await?;
    let keyring = keyring.ok_or(NO_KEYRING)?;
    // A missing store fails only `Reserve` and `Apply`, so keys that the program supplies can still be listed.
    let store = store.ok_or("its program gives it its keys: change them there");
    if request != Request::List {
        check_encrypted(&keyring)?;
    }

    Ok(match request {
        Request::List => {
            // Only the response to `Reserve` reports whether the key file stores ids.
            let stores_ids = false;
            Response::Inventory(KeyInventory::new(&keyring, stores_ids))
        }
        Request::ListSecrets => Response::Secrets(keyring.keys().to_vec()),
        Request::Reserve(ticket) => {
            let store = store?;
            let check = move || {
                store
                    .check_can_save(&keyring)
                    .map(|stores_ids| KeyInventory::new(&keyring, stores_ids))
            };
            let inventory = spawn_blocking(check).await??;
            if reservation.reserve(Instant::now(), ticket) {
                Response::Inventory(inventory)
            } else {
                Response::Busy
            }
        }
        Request::Release(ticket) => {
            reservation.release(ticket);
            Response::Done
        }
        // Only the change that reserved this agent last is applied, even if its reservation has expired.
        Request::Apply(ticket, edit) if reservation.admits(ticket) => {
            reservation.release(ticket);
            apply_edit(agent, from, &edit, keyring, store?).await?;
            Response::Done
        }
        Request::Apply(..) => Response::Busy,
    })
}

/// Saves the edited keyring to the store, and only then starts to use it.
async fn apply_edit(
    agent: &WeakHandle,
    from: SocketAddr,
    edit: &KeyringEdit,
    old: Keyring,
    store: KeyStore,
) -> Result<(), Refusal> {
    let new = edit.apply(&old)?;
    if new != old {
        let new = spawn_blocking(move || store.save(&old, &new).map(|()| new)).await??;
        let ids: Vec<u8> = new.ids().collect();
        agent.with(|driver| driver.set_keyring(Some(new))).await??;
        info!(by = %from, ?ids, "keys changed");
    }
    Ok(())
}

impl Driver {
    /// Switches the protocol to other keys, or turns encryption off with `None`.
    pub(crate) fn set_keyring(&mut self, keyring: Option<Keyring>) -> Result<(), Error> {
        self.command(Command::SetKeyring { keyring: keyring.clone() })?;
        self.keyring = keyring;
        Ok(())
    }
}
