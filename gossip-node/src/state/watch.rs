//! Lets applications follow the changes of the members' state.
//!
//! Each watch compares snapshots by itself, so a slow reader skips intermediate values but always gets the final ones.
//! For each watch, the driver notes the owners that have changed and that have, or had, a key with the watch's prefix.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::StateSnapshot;
use crate::handle::Handle;
use crate::pending::Pending;
use crate::{Agent, Driver};

/// A change of one key of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateChange {
    /// The name of the owner, or its address if it has no name.
    pub who: String,
    /// The address of the owner. Unlike a name, it is unique.
    pub address: SocketAddr,
    /// The key.
    pub key: String,
    /// The new value. `None` if the key was deleted, or if its owner is no longer alive or has restarted.
    pub value: Option<Bytes>,
}

/// The changes of the state, from [`Agent::watch_state`]. The watch is a [`Stream`], and keeps the agent running.
#[derive(Debug)]
pub struct StateWatch {
    handle: Handle,
    prefix: String,
    /// The watch's registration with the driver. It is `None` before the first request, and while a request is running.
    registration: Option<WatchRegistration>,
    /// The running request for the owners that have changed.
    pending_request: Pending<Option<(WatchRegistration, ChangedOwners)>>,
    /// The last snapshot of each owner that has a key with the prefix.
    seen: BTreeMap<SocketAddr, StateSnapshot>,
    /// The changes that the reader has not taken yet.
    changes: VecDeque<StateChange>,
}

/// A watch's registration with the driver: its number, and the channel on which the driver signals changes.
type WatchRegistration = (u64, watch::Receiver<()>);

/// The owners that have changed, with their new snapshots. An owner without a snapshot has no key with the prefix.
type ChangedOwners = BTreeMap<SocketAddr, Option<StateSnapshot>>;

/// The driver's records of all watches.
#[derive(Debug, Default)]
pub(super) struct StateWatchers {
    /// The number that was given to the newest watch.
    last_number: u64,
    by_number: BTreeMap<u64, StateWatcher>,
}

#[derive(Debug)]
struct StateWatcher {
    prefix: String,
    /// The owners that had a key with the prefix when the watch last fetched them.
    matching: BTreeSet<SocketAddr>,
    /// The owners that have changed since the watch's last request.
    changed: BTreeSet<SocketAddr>,
    signal: watch::Sender<()>,
}

impl Driver {
    /// Notifies the watches that a change of `owner` concerns, and drops the records of closed watches.
    pub(crate) fn notify_state_watchers(&mut self, owner: SocketAddr) {
        self.state
            .watchers
            .by_number
            .retain(|_, watcher| !watcher.signal.is_closed());
        if self.state.watchers.by_number.is_empty() {
            return;
        }

        let snapshot = self.state_snapshot_of(owner);
        for watcher in self.state.watchers.by_number.values_mut() {
            let matches = snapshot
                .as_ref()
                .is_some_and(|snapshot| snapshot.with_prefix(&watcher.prefix).next().is_some());
            if (matches || watcher.matching.contains(&owner)) && watcher.changed.insert(owner) {
                watcher.signal.send_replace(());
            }
        }
    }

    fn add_watcher(&mut self, prefix: String) -> WatchRegistration {
        let (signal, receiver) = watch::channel(());
        // All owners count as changed, so that the watch begins with the present entries.
        let changed = self.state.replicator.owners().collect();

        let StateWatchers { last_number: last, by_number } = &mut self.state.watchers;
        by_number.retain(|_, watcher| !watcher.signal.is_closed());
        *last += 1;
        by_number.insert(
            *last,
            StateWatcher { prefix, matching: BTreeSet::new(), changed, signal },
        );
        (*last, receiver)
    }

    /// Returns snapshots of the owners that have changed since the last request of the watch `number`.
    fn take_changed_owners(&mut self, number: u64) -> Option<ChangedOwners> {
        let mut watcher = self.state.watchers.by_number.remove(&number)?;

        let mut owners = ChangedOwners::new();
        for owner in std::mem::take(&mut watcher.changed) {
            let snapshot = self
                .state_snapshot_of(owner)
                .filter(|snapshot| snapshot.with_prefix(&watcher.prefix).next().is_some());
            if snapshot.is_some() {
                watcher.matching.insert(owner);
            } else {
                watcher.matching.remove(&owner);
            }
            owners.insert(owner, snapshot);
        }

        self.state.watchers.by_number.insert(number, watcher);
        Some(owners)
    }
}

impl Agent {
    /// Returns a watch for the keys that begin with `prefix`, of all live members. The present entries come first, so
    /// applying the changes to an empty map gives what [`state`](Self::state) returns. Values that are replaced quickly
    /// may be skipped.
    ///
    /// A member's keys are reported as gone when it leaves or is declared dead. With
    /// [`keep_departed_state`](crate::Config::keep_departed_state), its departure is no change.
    #[must_use]
    pub fn watch_state(&self, prefix: impl Into<String>) -> StateWatch {
        StateWatch {
            handle: self.handle.clone(),
            prefix: prefix.into(),
            registration: None,
            pending_request: Pending::default(),
            seen: BTreeMap::new(),
            changes: VecDeque::new(),
        }
    }
}

impl StateWatch {
    /// Waits for the next change. Returns `None` when the agent has ended. Nothing is lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<StateChange> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Queues the differences between the last snapshots and the new ones in `owners`. Removed keys come first.
    fn queue_differences(&mut self, owners: ChangedOwners) {
        let old: BTreeMap<_, _> = owners
            .keys()
            .filter_map(|owner| self.seen.remove_entry(owner))
            .collect();
        let new: BTreeMap<_, _> = owners
            .into_iter()
            .filter_map(|(owner, snapshot)| Some((owner, snapshot?)))
            .collect();

        // The first pass finds the old keys that are gone, and the second the keys that are new or have another value.
        for (from, to, is_removal) in [(&old, &new, true), (&new, &old, false)] {
            for snapshot @ StateSnapshot { who, address, entries, .. } in from.values() {
                let other = to.get(address).filter(|other| other.who == *who);
                // Snapshots that share the same map cannot differ.
                let is_same_map = other
                    .is_some_and(|other| other.entries.as_ref().map(Arc::as_ptr) == entries.as_ref().map(Arc::as_ptr));
                if is_same_map {
                    continue;
                }

                for (key, value) in snapshot.with_prefix(&self.prefix) {
                    let other_value = other.and_then(|other| other.get(key));
                    if other_value.is_none_or(|other_value| !is_removal && other_value != value) {
                        self.changes.push_back(StateChange {
                            who: who.clone(),
                            address: *address,
                            key: key.to_owned(),
                            value: (!is_removal).then(|| value.clone()),
                        });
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
            let start = || wait_for_changes(this.handle.clone(), this.prefix.clone(), this.registration.take());
            let Some((registration, owners)) = ready!(this.pending_request.poll(context, start)) else {
                return Poll::Ready(None);
            };
            this.registration = Some(registration);
            this.queue_differences(owners);
        }

        Poll::Ready(this.changes.pop_front())
    }
}

/// Waits for a change, and then fetches the owners that have changed. The first call, without a `registration`,
/// registers the watch and does not wait. Returns `None` if the agent has stopped.
async fn wait_for_changes(
    handle: Handle,
    prefix: String,
    mut registration: Option<WatchRegistration>,
) -> Option<(WatchRegistration, ChangedOwners)> {
    if let Some((_, signal)) = &mut registration {
        signal.changed().await.ok()?;
    }

    let take_changes = move |driver: &mut Driver| {
        let registration = registration.unwrap_or_else(|| driver.add_watcher(prefix));
        driver
            .take_changed_owners(registration.0)
            .map(|owners| (registration, owners))
    };
    handle.with(take_changes).await.ok()?
}
