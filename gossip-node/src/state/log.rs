//! Stores one owner's keys and values, indexed by key and by version, and cuts them into segments for transfers.
//!
//! A log covers one epoch. Each change takes the next version, and a long value is split into records that take one
//! version each.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::wire::{CHUNK_LEN, Segment, StateHead, StateMessage, StateRecord};

/// The estimated memory that an entry takes beside its key and value, in bytes.
const ENTRY_OVERHEAD: usize = 192;

/// The last change of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StateLogEntry {
    /// The version of the entry's first record. A long value has further records with the following versions.
    pub(super) version: u64,
    /// The value, or `None` for a deleted key, which stays as a tombstone until the epoch ends.
    pub(super) value: Option<Bytes>,
}

pub(super) type StateLogEntries = BTreeMap<Arc<str>, StateLogEntry>;

/// One owner's entries. Clones and readers share the maps, which are copied only if the log changes while they are
/// shared.
#[derive(Debug, Clone, Default)]
pub(super) struct StateLog {
    entries: Arc<StateLogEntries>,
    /// The keys, by the version of their entry.
    keys_by_version: Arc<BTreeMap<u64, Arc<str>>>,
    live: KeyUsage,
    deleted: KeyUsage,
}

/// A number of keys, and the total bytes of these keys and their values.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct KeyUsage {
    pub(super) keys: usize,
    pub(super) bytes: usize,
}

impl KeyUsage {
    /// Returns the estimated memory, including the overhead of each entry.
    pub(super) const fn size(self) -> usize {
        self.bytes + self.keys * ENTRY_OVERHEAD
    }
}

impl StateLog {
    pub(super) fn entries(&self) -> &Arc<StateLogEntries> {
        &self.entries
    }

    pub(super) fn get(&self, key: &str) -> Option<&Bytes> {
        self.entries.get(key)?.value.as_ref()
    }

    pub(super) const fn live_usage(&self) -> KeyUsage {
        self.live
    }

    pub(super) const fn deleted_usage(&self) -> KeyUsage {
        self.deleted
    }

    /// Returns the estimated memory in bytes. The formula is part of the protocol, because a replica compares its size
    /// with the size that the owner has announced.
    pub(super) const fn size(&self) -> usize {
        self.live.size() + self.deleted.size()
    }

    /// Stores a key's entry in place of its older one, if any. Returns the version of the new entry's last record.
    pub(super) fn put(&mut self, key: Arc<str>, entry: StateLogEntry) -> u64 {
        if let Some(old) = Arc::make_mut(&mut self.entries).remove(&key) {
            Arc::make_mut(&mut self.keys_by_version).remove(&old.version);
            let usage = self.usage_of(&old);
            usage.keys -= 1;
            usage.bytes -= entry_len(&key, &old);
        }

        let usage = self.usage_of(&entry);
        usage.keys += 1;
        usage.bytes += entry_len(&key, &entry);

        let last = last_version(&key, &entry);
        Arc::make_mut(&mut self.keys_by_version).insert(entry.version, Arc::clone(&key));
        Arc::make_mut(&mut self.entries).insert(key, entry);
        last
    }

    fn usage_of(&mut self, entry: &StateLogEntry) -> &mut KeyUsage {
        if entry.value.is_some() {
            &mut self.live
        } else {
            &mut self.deleted
        }
    }

    /// Returns the entries in the order of their versions.
    pub(super) fn into_entries(self) -> impl Iterator<Item = (Arc<str>, StateLogEntry)> {
        let mut entries = Arc::unwrap_or_clone(self.entries);
        Arc::unwrap_or_clone(self.keys_by_version)
            .into_values()
            .filter_map(move |key| entries.remove_entry(&key))
    }

    /// Returns the segment that begins after the version `from`, with as many records as fit into `room` bytes. It is
    /// marked neither as news that its receiver should forward, nor as the last segment of a response.
    pub(super) fn segment_after(&self, head: StateHead, from: u64, room: usize) -> Segment {
        let mut segment = Segment {
            head,
            from,
            to: head.version,
            records: Vec::new(),
            is_news: false,
            is_last: false,
        };
        // The number of records is a varint, which may grow by two bytes.
        let mut used = StateMessage::Segment(segment.clone()).to_bytes().len() + 2;

        let mut previous = from;
        for (version, record) in self.records_after(from) {
            used += record.encoded_len(version - previous);
            if used > room {
                segment.to = version - 1;
                break;
            }
            segment.records.push((version, record));
            previous = version;
        }

        segment
    }

    /// Returns the records whose version is above `from`, in order and each with its version.
    fn records_after(&self, from: u64) -> impl Iterator<Item = (u64, StateRecord)> + '_ {
        // The last entry that begins at or before `from` may have further records after it.
        let first = self
            .keys_by_version
            .range(..=from)
            .next_back()
            .map_or(from, |(&version, _)| version);
        self.keys_by_version.range(first..).flat_map(move |(_, key)| {
            let entry = &self.entries[key];
            let versions = entry.version.max(from + 1)..=last_version(key, entry);
            versions.map(move |version| (version, nth_record(key, entry, (version - entry.version) as usize)))
        })
    }
}

fn entry_len(key: &str, entry: &StateLogEntry) -> usize {
    key.len() + entry.value.as_ref().map_or(0, Bytes::len)
}

/// Returns the version of an entry's last record. Each record holds up to `CHUNK_LEN` bytes of key and value.
fn last_version(key: &str, entry: &StateLogEntry) -> u64 {
    entry.version + (entry_len(key, entry) - 1) as u64 / CHUNK_LEN as u64
}

/// Returns the record of an entry that has this number, counted from 0. The first record also carries the key, and so
/// holds less of the value.
fn nth_record(key: &Arc<str>, entry: &StateLogEntry, number: usize) -> StateRecord {
    let Some(value) = &entry.value else {
        return StateRecord::Delete(Arc::clone(key));
    };
    let offset = |number: usize| (number * CHUNK_LEN).saturating_sub(key.len()).min(value.len());
    let chunk = value.slice(offset(number)..offset(number + 1));
    if number == 0 {
        StateRecord::Set(Arc::clone(key), chunk)
    } else {
        StateRecord::More(chunk)
    }
}
