//! Keeps the state that this agent owns. It checks each change against the limits, and gives it the next version.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use super::log::{StateLog, StateLogEntry};
use super::wire::{Epoch, KEY_MAX, StateHead, is_valid_key};
use crate::Error;

/// The maximum number of keys of one member.
const KEYS_MAX: usize = 10_000;

/// The memory that deleted keys may always take, in bytes. Beyond it, they may take as much as the existing keys.
const COMPACTION_BYTES_MIN: usize = 16 << 10;

/// New values by key. `None` deletes a key.
pub(crate) type StateUpdates = BTreeMap<String, Option<Bytes>>;

#[derive(Debug)]
pub(super) struct OwnState {
    pub(super) head: StateHead,
    pub(super) log: StateLog,
}

impl OwnState {
    pub(super) fn new(owner: SocketAddr, epoch: Epoch) -> Self {
        Self {
            head: StateHead { owner, epoch, version: 0, size: 0 },
            log: StateLog::default(),
        }
    }

    /// Applies all changes, or none if the keys and values would then exceed `max` bytes or another limit. Returns the
    /// number of keys that have changed.
    pub(super) fn update(&mut self, mut changes: StateUpdates, max: usize) -> Result<usize, Error> {
        let mut usage = self.log.live_usage();
        for (key, value) in &changes {
            check_key(key)?;
            let len = |value: Option<&Bytes>| value.map_or(0, |value| key.len() + value.len());
            let old = self.log.get(key);
            usage.bytes = usage.bytes + len(value.as_ref()) - len(old);
            usage.keys = usage.keys + usize::from(value.is_some()) - usize::from(old.is_some());
        }

        if usage.bytes > max {
            return Err(Error::StateTooLarge { len: usage.bytes, max });
        }
        if usage.keys > KEYS_MAX {
            return Err(Error::config(
                "key",
                format!("a member can have at most {KEYS_MAX} keys: delete some"),
            ));
        }

        changes.retain(|key, value| self.log.get(key) != value.as_ref());
        let count = changes.len();
        for (key, value) in changes {
            self.append(key.into(), value);
        }
        Ok(count)
    }

    fn append(&mut self, key: Arc<str>, value: Option<Bytes>) {
        self.head.version = self
            .log
            .put(key, StateLogEntry { version: self.head.version + 1, value });
        self.head.size = self.log.size() as u32;
    }

    /// Returns true if deleted keys take so much memory that it pays to drop them with `rewrite`.
    pub(super) fn needs_compaction(&self) -> bool {
        self.log.deleted_usage().size() > self.log.live_usage().size().max(COMPACTION_BYTES_MIN)
    }

    /// Begins a new epoch, which replaces the whole state at all members. It has the same keys, but not the deleted
    /// ones.
    pub(super) fn rewrite(&mut self, epoch: Epoch) {
        let old = std::mem::replace(self, Self::new(self.head.owner, epoch));
        for (key, entry) in old.log.into_entries().filter(|(_, entry)| entry.value.is_some()) {
            self.append(key, entry.value);
        }
    }
}

fn check_key(key: &str) -> Result<(), Error> {
    if is_valid_key(key) {
        return Ok(());
    }

    let start: String = key.chars().take(32).collect();
    let reason = format!(
        "{start:?} has {} bytes: a key is 1 to {KEY_MAX} bytes without control characters",
        key.len()
    );
    Err(Error::config("key", reason))
}
