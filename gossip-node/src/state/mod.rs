//! Keys and values that each member owns and all members read.
//!
//! This file and `watch` connect applications and the driver to the `replicator`, which decides everything.

mod fetch;
mod log;
mod own;
mod queue;
mod replicator;
mod store;
#[cfg(test)]
mod tests;
mod watch;
mod wire;

use std::net::SocketAddr;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use gossip_core::{CommandError, Event, Instant, Request};
use serde::{Deserialize, Serialize};

use crate::history::now_ms;
use crate::warnings::Trouble;
use crate::{Agent, Config, Driver, Error};
use log::Entries;
use replicator::{Limits, Replicator, View};
pub use watch::{StateChange, StateWatch};

/// First byte of the service messages about state. Lower ones belong to calls.
pub(crate) const SERVICE: u8 = 4;

/// Default and greatest `state_max`, and default `state_memory`.
const OWN_DEFAULT: usize = 64 << 10;
pub(crate) const OWN_MAX: usize = 1 << 20;
const OTHERS_DEFAULT: usize = 64 << 20;

/// A key of a member, with its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateEntry {
    /// Name of the owner, or its address if it has no name.
    pub who: String,
    /// Address of the owner.
    pub address: SocketAddr,
    /// The key.
    pub key: String,
    /// Its value.
    pub value: Bytes,
}

/// The result of [`Agent::state`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateList {
    /// The entries by owner, then key.
    pub entries: Vec<StateEntry>,
    /// Live members whose entries are left out, because [`state_memory`](Config::state_memory) has no room for them.
    pub missing: Vec<String>,
}

/// The state of one member at one time.
#[derive(Debug)]
struct Snapshot {
    who: String,
    address: SocketAddr,
    /// `None` if there was no room.
    entries: Option<Arc<Entries>>,
}

impl Snapshot {
    fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Bytes)> {
        let range = (Bound::Included(prefix), Bound::Unbounded);
        let entries = self.entries.iter().flat_map(move |entries| entries.range::<str, _>(range));
        let chosen = entries.take_while(move |(key, _)| key.starts_with(prefix));
        chosen.filter_map(|(key, entry)| Some((&**key, entry.value.as_ref()?)))
    }

    fn get(&self, key: &str) -> Option<&Bytes> {
        self.entries.as_ref()?.get(key)?.value.as_ref()
    }
}

/// The driver's part.
#[derive(Debug)]
pub(crate) struct Replication {
    replicator: Replicator,
    changed: tokio::sync::watch::Sender<()>,
    /// Number of refused states at the last warning.
    refused: u64,
}

impl Replication {
    pub(crate) fn new(config: &Config, seed: u64) -> Result<Self, Error> {
        let limits = Limits {
            own: config.state_max.unwrap_or(OWN_DEFAULT),
            others: config.state_memory.unwrap_or(OTHERS_DEFAULT),
        };
        if limits.own > OWN_MAX {
            return Err(Error::config("state_max", format!("all members store this state: at most {OWN_MAX} bytes")));
        }
        let replicator = Replicator::new(limits, now_ms().saturating_mul(1_000_000), seed);
        Ok(Self { replicator, changed: tokio::sync::watch::Sender::new(()), refused: 0 })
    }

    pub(crate) const fn counters(&self) -> [(&'static str, u64); 4] {
        self.replicator.counters()
    }
}

impl Agent {
    /// Sets a key of this agent. The other members receive it afterwards, and hold it for as long as this agent runs.
    ///
    /// # Errors
    /// [`Error::StateTooLarge`], or [`Error::Config`] unless the key is 1 to 255 bytes without control characters.
    pub async fn set_state(&self, key: impl Into<String>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.update_state([(key, Some(value))]).await.map(drop)
    }

    /// Deletes a key of this agent. Returns false if it had no such key.
    ///
    /// # Errors
    /// As [`set_state`](Self::set_state).
    pub async fn remove_state(&self, key: impl Into<String>) -> Result<bool, Error> {
        Ok(self.update_state([(key, None::<Bytes>)]).await? > 0)
    }

    /// Sets keys of this agent, and deletes those without a value. Each member sees all of these changes or none.
    /// Returns the number of keys that had another value.
    ///
    /// # Errors
    /// As [`set_state`](Self::set_state). Then nothing has changed.
    pub async fn update_state(
        &self,
        changes: impl IntoIterator<Item = (impl Into<String>, Option<impl AsRef<[u8]>>)>,
    ) -> Result<usize, Error> {
        let copy = |value: &[u8]| Bytes::copy_from_slice(value);
        let changes = changes.into_iter().map(|(key, value)| (key.into(), value.map(|value| copy(value.as_ref()))));
        let changes = changes.collect();
        let update = move |driver: &mut Driver| {
            if driver.handover.is_some() {
                return Err(CommandError::Left.into());
            }
            let now = driver.now();
            driver.state.replicator.update(View { now, node: &driver.node }, changes)
        };
        self.with(update).await?
    }

    /// Returns the value of a key of a live member, by name or address, as far as this agent has received it.
    ///
    /// # Errors
    /// If the member is unknown or not alive, or [`Error::StateMissing`].
    pub async fn get_state(&self, member: &str, key: &str) -> Result<Option<Bytes>, Error> {
        match self.snapshots(Some(member)).await?.pop() {
            Some(Snapshot { who, entries: None, .. }) => Err(Error::StateMissing(who)),
            snapshot => Ok(snapshot.and_then(|snapshot| snapshot.get(key).cloned())),
        }
    }

    /// Returns the keys with a prefix of all live members, this one included. The empty prefix selects all.
    ///
    /// # Errors
    /// [`Error::Ended`].
    pub async fn state(&self, prefix: &str) -> Result<StateList, Error> {
        self.state_of(None, prefix).await
    }

    pub(crate) async fn state_of(&self, member: Option<&str>, prefix: &str) -> Result<StateList, Error> {
        let mut list = StateList::default();
        let mut snapshots = self.snapshots(member).await?;
        snapshots.sort_by(|a, b| (&a.who, a.address).cmp(&(&b.who, b.address)));
        for snapshot @ Snapshot { who, address, entries } in &snapshots {
            list.missing.extend(entries.is_none().then(|| who.clone()));
            for (key, value) in snapshot.with_prefix(prefix) {
                let entry = StateEntry { who: who.clone(), address: *address, key: key.into(), value: value.clone() };
                list.entries.push(entry);
            }
        }
        Ok(list)
    }

    async fn snapshots(&self, member: Option<&str>) -> Result<Vec<Snapshot>, Error> {
        let member = member.map(str::to_owned);
        let read = move |driver: &mut Driver| {
            let owner = member.map(|member| driver.find_live(&member)).transpose()?;
            Ok(driver.snapshots(owner))
        };
        self.with(read).await?
    }
}

impl Driver {
    fn snapshots(&self, owner: Option<SocketAddr>) -> Vec<Snapshot> {
        let states = self.state.replicator.states(&self.node).map(|(head, entries)| (head.owner, entries));
        let chosen = states.filter(|&(address, _)| owner.is_none_or(|owner| owner == address));
        chosen
            .map(|(address, entries)| Snapshot { who: self.who(address), address, entries: entries.cloned() })
            .collect()
    }

    pub(crate) fn update_state(&mut self, now: Instant, event: &Event<SocketAddr>) {
        self.state.replicator.on_event(View { now, node: &self.node }, event);
    }

    /// Does what is due, and returns the time at which something else is.
    pub(crate) fn serve_state(&mut self, now: Instant) -> Option<Instant> {
        let due = self.state.replicator.advance(View { now, node: &self.node });
        while let Some((to, payload)) = self.state.replicator.poll_transmit() {
            // A refused datagram is like a lost one.
            let _ = self.request(Request::PostService { to, payload: payload.into() });
        }
        if self.state.replicator.take_change() {
            self.state.changed.send_replace(());
        }
        let refused = self.state.replicator.refused();
        if std::mem::replace(&mut self.state.refused, refused) < refused {
            self.warnings.note(Trouble::StateMemory);
        }
        due
    }
}
