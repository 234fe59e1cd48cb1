//! A bounded first-in, first-out queue with at most one item for each key. The replication of state uses it for waiting
//! changes, offers and requests.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

/// The maximum number of items. Further ones are dropped, and the periodic comparison of digests finds what was missed.
const LEN_MAX: usize = 16_384;

#[derive(Debug)]
pub(super) struct KeyedQueue<T, K = SocketAddr> {
    order: VecDeque<K>,
    items: BTreeMap<K, T>,
}

impl<T, K: Copy + Ord> KeyedQueue<T, K> {
    pub(super) const fn new() -> Self {
        Self { order: VecDeque::new(), items: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Appends an item, or merges it into the waiting item with the same key. A new item is dropped if the queue is
    /// full.
    pub(super) fn push(&mut self, key: K, item: T, merge: impl FnOnce(&mut T, T)) {
        if let Some(waiting) = self.items.get_mut(&key) {
            merge(waiting, item);
        } else if self.order.len() < LEN_MAX {
            self.order.push_back(key);
            self.items.insert(key, item);
        }
    }

    pub(super) fn pop(&mut self) -> Option<(K, T)> {
        self.items.remove_entry(&self.order.pop_front()?)
    }
}
