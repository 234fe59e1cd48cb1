//! The keys of one owner in one epoch, by name and by version.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::wire::{CHUNK_LEN, Head, Message, Record, Segment};

/// Memory that an entry takes beside its key and value, bytes.
const ENTRY_OVERHEAD: usize = 192;

/// The last change of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    /// Version of its first record. A long value has further ones.
    pub(super) version: u64,
    /// `None` for a deleted key, which stays until the epoch ends.
    pub(super) value: Option<Bytes>,
}

pub(super) type Entries = BTreeMap<Arc<str>, Entry>;

/// Clones and readers share the maps, which are copied if the log changes while they hold them.
#[derive(Debug, Clone, Default)]
pub(super) struct Log {
    entries: Arc<Entries>,
    order: Arc<BTreeMap<u64, Arc<str>>>,
    live: Usage,
    deleted: Usage,
}

/// A number of keys, and their bytes with those of their values.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) keys: usize,
    pub(super) bytes: usize,
}

impl Usage {
    pub(super) const fn size(self) -> usize {
        self.bytes + self.keys * ENTRY_OVERHEAD
    }
}

impl Log {
    pub(super) fn entries(&self) -> &Arc<Entries> {
        &self.entries
    }

    pub(super) fn get(&self, key: &str) -> Option<&Bytes> {
        self.entries.get(key)?.value.as_ref()
    }

    pub(super) const fn live(&self) -> Usage {
        self.live
    }

    pub(super) const fn deleted(&self) -> Usage {
        self.deleted
    }

    /// Returns the estimated memory. It is part of the protocol: replicas compare it with the owner's.
    pub(super) const fn size(&self) -> usize {
        self.live.size() + self.deleted.size()
    }

    /// Replaces the entry of a key by a later one. Returns the version of its last record.
    pub(super) fn put(&mut self, key: Arc<str>, entry: Entry) -> u64 {
        if let Some(old) = Arc::make_mut(&mut self.entries).remove(&key) {
            Arc::make_mut(&mut self.order).remove(&old.version);
            let usage = self.usage_of(&old);
            *usage = Usage { keys: usage.keys - 1, bytes: usage.bytes - len(&key, &old) };
        }
        let usage = self.usage_of(&entry);
        *usage = Usage { keys: usage.keys + 1, bytes: usage.bytes + len(&key, &entry) };
        let last = last_version(&key, &entry);
        Arc::make_mut(&mut self.order).insert(entry.version, Arc::clone(&key));
        Arc::make_mut(&mut self.entries).insert(key, entry);
        last
    }

    fn usage_of(&mut self, entry: &Entry) -> &mut Usage {
        if entry.value.is_some() { &mut self.live } else { &mut self.deleted }
    }

    /// Returns the entries by version.
    pub(super) fn into_entries(self) -> impl Iterator<Item = (Arc<str>, Entry)> {
        let mut entries = Arc::unwrap_or_clone(self.entries);
        Arc::unwrap_or_clone(self.order).into_values().filter_map(move |key| entries.remove_entry(&key))
    }

    /// Returns the segment that begins after `from`, with as many records as fit into `room` bytes.
    pub(super) fn segment(&self, head: Head, from: u64, room: usize) -> Segment {
        let mut segment = Segment { head, from, to: head.version, records: Vec::new(), is_news: false, is_last: false };
        // The count of records may take two more bytes.
        let mut used = Message::Segment(segment.clone()).to_bytes().len() + 2;
        let mut previous = from;
        for (version, record) in self.records_after(from) {
            used += record.len(version - previous);
            if used > room {
                segment.to = version - 1;
                break;
            }
            segment.records.push((version, record));
            previous = version;
        }
        segment
    }

    fn records_after(&self, from: u64) -> impl Iterator<Item = (u64, Record)> + '_ {
        let first = self.order.range(..=from).next_back().map_or(from, |(&version, _)| version);
        self.order.range(first..).flat_map(move |(_, key)| {
            let entry = &self.entries[key];
            let versions = entry.version.max(from + 1)..=last_version(key, entry);
            versions.map(move |version| (version, record(key, entry, (version - entry.version) as usize)))
        })
    }
}

fn len(key: &str, entry: &Entry) -> usize {
    key.len() + entry.value.as_ref().map_or(0, Bytes::len)
}

fn last_version(key: &str, entry: &Entry) -> u64 {
    entry.version + (len(key, entry) - 1) as u64 / CHUNK_LEN as u64
}

/// Returns one record of an entry. The key takes room in the first.
fn record(key: &Arc<str>, entry: &Entry, number: usize) -> Record {
    let Some(value) = &entry.value else { return Record::Delete(Arc::clone(key)) };
    let offset = |number: usize| (number * CHUNK_LEN).saturating_sub(key.len()).min(value.len());
    let chunk = value.slice(offset(number)..offset(number + 1));
    if number == 0 { Record::Set(Arc::clone(key), chunk) } else { Record::More(chunk) }
}
