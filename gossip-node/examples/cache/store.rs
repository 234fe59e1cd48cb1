//! The keys and values that one member of the cache holds, and the form in which they travel between members.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, Bytes};

/// A key with its value.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) key: String,
    pub(crate) value: Bytes,
    /// The time of the write, in microseconds since 1970. Of two values of a key, the later one stays.
    written_at: u64,
}

impl Item {
    pub(crate) fn new(key: String, value: Bytes) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { key, value, written_at: now.as_micros() as u64 }
    }

    /// Returns the time of the write, the length of the key, the key and the value.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let written_at = self.written_at.to_be_bytes();
        let key_len = (self.key.len() as u32).to_be_bytes();
        [&written_at[..], &key_len, self.key.as_bytes(), &self.value].concat()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let written_at = bytes.try_get_u64().ok()?;
        let key_len = bytes.try_get_u32().ok()? as usize;
        let key = str::from_utf8(bytes.get(..key_len)?).ok()?.to_owned();
        Some(Self { key, value: bytes.slice(key_len..), written_at })
    }
}

/// The items at one member.
#[derive(Debug, Default)]
pub(crate) struct Store(Mutex<Contents>);

#[derive(Debug, Default)]
struct Contents {
    /// Each item has the number of its last arrival.
    items: HashMap<String, (Item, u64)>,
    arrival_count: u64,
    is_closed: bool,
}

impl Store {
    pub(crate) fn get(&self, key: &str) -> Option<Item> {
        self.lock().items.get(key).map(|(item, _)| item.clone())
    }

    /// Stores an item, unless the key has a later value. Fails if the store is closed.
    pub(crate) fn put(&self, item: Item) -> Result<(), &'static str> {
        let mut contents = self.lock();
        if contents.is_closed {
            return Err("it is leaving");
        }

        let latest = match contents.items.remove(&item.key) {
            Some((held, _)) if held.written_at > item.written_at => held,
            _ => item,
        };
        contents.arrival_count += 1;
        let arrival = contents.arrival_count;
        contents.items.insert(latest.key.clone(), (latest, arrival));
        Ok(())
    }

    /// Returns the items whose keys are wanted, each with the number of its last arrival.
    pub(crate) fn select(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<(Item, u64)> {
        let contents = self.lock();
        let wanted = contents.items.values().filter(|(item, _)| is_wanted(&item.key));
        wanted.cloned().collect()
    }

    /// Removes a key, unless it has arrived again since `arrival`. Two members that disagree about the owner can hand a
    /// key to each other at the same time, and without this condition both would remove it.
    pub(crate) fn remove(&self, key: &str, arrival: u64) {
        let mut contents = self.lock();
        if contents.items.get(key).is_some_and(|&(_, last)| last == arrival) {
            contents.items.remove(key);
        }
    }

    /// Refuses all further items, so that none is acknowledged after the last handover.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().items.is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
