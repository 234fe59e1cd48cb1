//! A bounded map from addresses to values with an age.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;

/// At the bound the oldest entry is evicted and counted.
#[derive(Debug)]
pub(super) struct Table<T> {
    entries: BTreeMap<SocketAddr, (Instant, T)>,
    max: usize,
    pub(super) evicted: u64,
}

impl<T> Table<T> {
    pub(super) const fn new(max: usize) -> Self {
        Self { entries: BTreeMap::new(), max, evicted: 0 }
    }

    pub(super) fn insert(&mut self, now: Instant, address: SocketAddr, value: T) {
        self.remove(address);
        if self.entries.len() >= self.max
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

    /// Returns a value that is younger than `age`.
    pub(super) fn recent(&self, now: Instant, address: SocketAddr, age: Duration) -> Option<&T> {
        self.entries.get(&address).filter(|(at, _)| now.since(*at) < age).map(|(_, value)| value)
    }

    pub(super) fn remove(&mut self, address: SocketAddr) -> Option<T> {
        self.entries.remove(&address).map(|(_, value)| value)
    }
}
