//! A bounded map from addresses to values, which records when each value was inserted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;

/// A map with a fixed capacity. When it is full, an insertion evicts the oldest entry and counts it in `evicted`.
#[derive(Debug)]
pub(super) struct AddressTable<T> {
    entries: BTreeMap<SocketAddr, (Instant, T)>,
    capacity: usize,
    pub(super) evicted: u64,
}

impl<T> AddressTable<T> {
    pub(super) const fn new(capacity: usize) -> Self {
        Self { entries: BTreeMap::new(), capacity, evicted: 0 }
    }

    pub(super) fn insert(&mut self, now: Instant, address: SocketAddr, value: T) {
        self.remove(address);
        if self.entries.len() >= self.capacity
            && let Some((&oldest, _)) = self.entries.iter().min_by_key(|(_, (at, _))| *at)
        {
            self.remove(oldest);
            self.evicted += 1;
        }

        self.entries.insert(address, (now, value));
    }

    pub(super) fn get(&self, address: SocketAddr) -> Option<&T> {
        self.entries.get(&address).map(|(_, value)| value)
    }

    /// Returns the value for an address, if it was inserted less than `age_max` ago.
    pub(super) fn recent(&self, now: Instant, address: SocketAddr, age_max: Duration) -> Option<&T> {
        self.entries
            .get(&address)
            .filter(|(at, _)| now.since(*at) < age_max)
            .map(|(_, value)| value)
    }

    pub(super) fn remove(&mut self, address: SocketAddr) -> Option<T> {
        self.entries.remove(&address).map(|(_, value)| value)
    }
}
