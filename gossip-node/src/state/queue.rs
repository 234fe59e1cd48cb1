//! A queue with at most one item for each owner.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

/// Most items. Digests find what is left out.
const LEN_MAX: usize = 16_384;

#[derive(Debug)]
pub(super) struct Queue<T> {
    order: VecDeque<SocketAddr>,
    items: BTreeMap<SocketAddr, T>,
}

impl<T> Queue<T> {
    pub(super) const fn new() -> Self {
        Self { order: VecDeque::new(), items: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Appends an item, or merges it into the one that waits for the same owner.
    pub(super) fn push(&mut self, owner: SocketAddr, item: T, merge: impl FnOnce(&mut T, T)) {
        if let Some(waiting) = self.items.get_mut(&owner) {
            merge(waiting, item);
        } else if self.order.len() < LEN_MAX {
            self.order.push_back(owner);
            self.items.insert(owner, item);
        }
    }

    pub(super) fn pop(&mut self) -> Option<(SocketAddr, T)> {
        self.items.remove_entry(&self.order.pop_front()?)
    }
}
