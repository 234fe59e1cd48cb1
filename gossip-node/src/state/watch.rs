//! Readers that follow the state. Each compares snapshots by itself, so a slow one skips values but misses no result.
//! The driver notes for each the owners that have changed and have or had a key with its prefix.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::Snapshot;
use crate::handle::Handle;
use crate::pending::Pending;
use crate::{Agent, Driver};

/// A key of a member has another value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateChange {
    /// Name of the owner, or its address if it has no name.
    pub who: String,
    /// Address of the owner. Unlike a name, it is unique.
    pub address: SocketAddr,
    /// The key.
    pub key: String,
    /// The new value. `None` if the key was deleted, or if its owner is no longer alive or has restarted.
    pub value: Option<Bytes>,
}

/// The changes of the state, from [`Agent::watch_state`]. It is a [`Stream`], and keeps the agent running.
#[derive(Debug)]
pub struct StateWatch {
    handle: Handle,
    prefix: String,
    /// `None` before the first look.
    place: Option<Place>,
    look: Pending<Option<(Place, Owners)>>,
    seen: BTreeMap<SocketAddr, Snapshot>,
    changes: VecDeque<StateChange>,
}

/// The number of a watch at the driver, and the signal for changes.
type Place = (u64, watch::Receiver<()>);

/// Owners that have changed. One without a snapshot has no key with the prefix.
type Owners = BTreeMap<SocketAddr, Option<Snapshot>>;

/// The driver's part of all watches.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    last: u64,
    by_number: BTreeMap<u64, Watcher>,
}

#[derive(Debug)]
struct Watcher {
    prefix: String,
    /// Owners that had a key with the prefix at the last look, and those to look at next.
    matching: BTreeSet<SocketAddr>,
    changed: BTreeSet<SocketAddr>,
    signal: watch::Sender<()>,
}

impl Driver {
    pub(crate) fn tell_watchers(&mut self, owner: SocketAddr) {
        self.state.watchers.by_number.retain(|_, watcher| !watcher.signal.is_closed());
        if self.state.watchers.by_number.is_empty() {
            return;
        }
        let snapshot = self.snapshot_of(owner);
        for watcher in self.state.watchers.by_number.values_mut() {
            let matches = snapshot.as_ref().is_some_and(|it| it.with_prefix(&watcher.prefix).next().is_some());
            if (matches || watcher.matching.contains(&owner)) && watcher.changed.insert(owner) {
                watcher.signal.send_replace(());
            }
        }
    }

    fn add_watcher(&mut self, prefix: String) -> Place {
        let (signal, receiver) = watch::channel(());
        let changed = self.state.replicator.owners().collect();
        let Watchers { last, by_number } = &mut self.state.watchers;
        by_number.retain(|_, watcher| !watcher.signal.is_closed());
        *last += 1;
        by_number.insert(*last, Watcher { prefix, matching: BTreeSet::new(), changed, signal });
        (*last, receiver)
    }

    fn look(&mut self, number: u64) -> Option<Owners> {
        let mut watcher = self.state.watchers.by_number.remove(&number)?;
        let look = |owner| {
            let snapshot = self.snapshot_of(owner).filter(|it| it.with_prefix(&watcher.prefix).next().is_some());
            let _ = if snapshot.is_some() { watcher.matching.insert(owner) } else { watcher.matching.remove(&owner) };
            (owner, snapshot)
        };
        let owners = std::mem::take(&mut watcher.changed).into_iter().map(look).collect();
        self.state.watchers.by_number.insert(number, watcher);
        Some(owners)
    }
}

impl Agent {
    /// Follows the keys with a prefix of all live members. The present entries come first, so the changes applied to an
    /// empty map give what [`state`](Self::state) returns. Values that are replaced quickly may be skipped.
    #[must_use]
    pub fn watch_state(&self, prefix: impl Into<String>) -> StateWatch {
        let (look, seen, changes) = Default::default();
        StateWatch { handle: self.handle.clone(), prefix: prefix.into(), place: None, look, seen, changes }
    }
}

impl StateWatch {
    /// Waits for the next change. Returns `None` when the agent has ended. Nothing is lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<StateChange> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Queues the differences between the last snapshots and these: first what is gone.
    fn compare(&mut self, owners: Owners) {
        let old: BTreeMap<_, _> = owners.keys().filter_map(|owner| self.seen.remove_entry(owner)).collect();
        let new: BTreeMap<_, _> = owners.into_iter().filter_map(|(owner, snapshot)| Some((owner, snapshot?))).collect();
        for (from, to, is_removal) in [(&old, &new, true), (&new, &old, false)] {
            for snapshot @ Snapshot { who, address, entries, .. } in from.values() {
                let other = to.get(address).filter(|other| other.who == *who);
                if other
                    .is_some_and(|other| other.entries.as_ref().map(Arc::as_ptr) == entries.as_ref().map(Arc::as_ptr))
                {
                    continue;
                }
                for (key, value) in snapshot.with_prefix(&self.prefix) {
                    if other.and_then(|other| other.get(key)).is_none_or(|other| !is_removal && other != value) {
                        let (who, key, value) = (who.clone(), key.to_owned(), (!is_removal).then(|| value.clone()));
                        self.changes.push_back(StateChange { who, address: *address, key, value });
                    }
                }
            }
        }
        self.seen.extend(new);
    }
}

impl Stream for StateWatch {
    type Item = StateChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StateChange>> {
        let this = self.get_mut();
        while this.changes.is_empty() {
            let start = || look(this.handle.clone(), this.prefix.clone(), this.place.take());
            let Some((place, owners)) = ready!(this.look.poll(context, start)) else { return Poll::Ready(None) };
            this.place = Some(place);
            this.compare(owners);
        }
        Poll::Ready(this.changes.pop_front())
    }
}

/// Waits for a change, unless this is the first look.
async fn look(handle: Handle, prefix: String, mut place: Option<Place>) -> Option<(Place, Owners)> {
    if let Some((_, signal)) = &mut place {
        signal.changed().await.ok()?;
    }
    let look = move |driver: &mut Driver| {
        let place = place.unwrap_or_else(|| driver.add_watcher(prefix));
        driver.look(place.0).map(|owners| (place, owners))
    };
    handle.with(look).await.ok()?
}
