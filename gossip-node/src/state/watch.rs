//! Readers that follow the state. Each compares snapshots by itself, so a slow one skips values but misses no result.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::Snapshot;
use crate::Agent;
use crate::handle::Handle;
use crate::pending::Pending;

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
    changed: Option<watch::Receiver<()>>,
    look: Pending<Option<(watch::Receiver<()>, Vec<Snapshot>)>>,
    seen: BTreeMap<SocketAddr, Snapshot>,
    changes: VecDeque<StateChange>,
}

impl Agent {
    /// Follows the keys with a prefix of all live members. The present entries come first, so the changes applied to an
    /// empty map give what [`state`](Self::state) returns. Values that are replaced quickly may be skipped.
    #[must_use]
    pub fn watch_state(&self, prefix: impl Into<String>) -> StateWatch {
        let (look, seen, changes) = Default::default();
        StateWatch { handle: self.handle.clone(), prefix: prefix.into(), changed: None, look, seen, changes }
    }
}

impl StateWatch {
    /// Waits for the next change. Returns `None` when the agent has ended. Nothing is lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<StateChange> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Queues the differences between the last snapshots and these: first what is gone.
    fn compare(&mut self, snapshots: Vec<Snapshot>) {
        let new: BTreeMap<_, _> = snapshots.into_iter().map(|snapshot| (snapshot.address, snapshot)).collect();
        for (from, to, is_removal) in [(&self.seen, &new, true), (&new, &self.seen, false)] {
            for snapshot @ Snapshot { who, address, entries } in from.values() {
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
        self.seen = new;
    }
}

impl Stream for StateWatch {
    type Item = StateChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StateChange>> {
        let this = self.get_mut();
        while this.changes.is_empty() {
            let start = || look(this.handle.clone(), this.changed.take());
            let Some((changed, snapshots)) = ready!(this.look.poll(context, start)) else { return Poll::Ready(None) };
            this.changed = Some(changed);
            this.compare(snapshots);
        }
        Poll::Ready(this.changes.pop_front())
    }
}

/// Waits for a change, unless this is the first look. Returns the snapshots, and a signal for the change after them.
async fn look(handle: Handle, changed: Option<watch::Receiver<()>>) -> Option<(watch::Receiver<()>, Vec<Snapshot>)> {
    if let Some(mut changed) = changed {
        changed.changed().await.ok()?;
    }
    handle.with(|driver| (driver.state.changed.subscribe(), driver.snapshots(None))).await.ok()
}
