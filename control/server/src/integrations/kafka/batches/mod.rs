//! Decodes the record batches of a Kafka fetch response, as a consumer with `isolation.level=read_committed` does. This
//! module does no IO.
//!
//! The decoder of `kafka-protocol` is not suitable here. It drops a batch's last offset, which is needed to skip
//! compacted records, and its maximum timestamp, which holds the broker's time. It also decompresses without a size
//! limit.
//!
//! ```text
//!  batch   base offset:8  length:4  leader epoch:4  magic:1  CRC-32C:4  attributes:2  last offset delta:4
//!          base timestamp:8  maximum timestamp:8  producer:8  its epoch:2  base sequence:4  count:4  records
//!  record  length  attributes:1  timestamp delta  offset delta  key  value  headers       (numbers are zigzag varints)
//! ```

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;

use bytes::{Buf as _, Bytes};
use hearsay_control::model::time::Time;

use super::codecs::decompress;

/// The bits of a batch's attributes. The lowest three select the compression codec.
const CODEC_MASK: i16 = 7;
const LOG_APPEND_TIME: i16 = 1 << 3;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;

/// The type of a control record that aborts a transaction. In the record's key, it follows a two-byte version.
const ABORT_MARKER: [u8; 2] = [0, 0];

/// The maximum number of entries in a page.
const PAGE_ENTRIES_MAX: usize = 10_000;
/// A page ends after the batch with which its decompressed records reach this many bytes.
const PAGE_BYTES_MAX: usize = 8 << 20;

/// Consecutive entries of a partition, decoded from one fetch.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RecordPage {
    pub(super) entries: Vec<PageEntry>,
    /// The offset of the next fetch. Compaction leaves gaps, so it may be far beyond the last entry.
    pub(super) next_offset: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PageEntry {
    pub(super) offset: i64,
    /// The broker's timestamp if the topic has `LogAppendTime`, and otherwise the producer's. It is 0 if there is none.
    pub(super) time: Time,
    /// The producer's timestamp.
    pub(super) created_at: Time,
    pub(super) body: EntryBody,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum EntryBody {
    Value(Bytes),
    /// A record that is not a message: part of an aborted transaction, the marker that ends a transaction, or a
    /// tombstone.
    Hidden,
    /// Stands for a whole batch that cannot be decoded, and holds the reason.
    Unreadable(String),
}

/// A transaction that the broker reports as aborted. It lasts until its producer's next abort marker.
#[derive(Debug, Clone, Copy)]
pub(super) struct AbortedTransaction {
    pub(super) producer: i64,
    pub(super) first_offset: i64,
}

struct RecordBatch {
    base_offset: i64,
    last_offset: i64,
    attributes: i16,
    base_time: i64,
    max_time: i64,
    producer: i64,
    count: i32,
    records: Bytes,
}

struct Record {
    offset: i64,
    time: i64,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

struct PageReader {
    page: RecordPage,
    /// The aborted transactions that the reader has not reached yet, with the earliest last.
    upcoming_aborts: Vec<AbortedTransaction>,
    /// The producers that are in an aborted transaction.
    aborting_producers: BTreeSet<i64>,
    /// The total size of the decompressed records so far.
    decompressed_bytes: usize,
}

/// Returns the entries from the offset `from` on. The first batch may begin before that offset, and the last batch may
/// be truncated.
pub(super) fn read_page(mut data: Bytes, from: i64, mut aborted: Vec<AbortedTransaction>) -> RecordPage {
    aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
    let mut reader = PageReader {
        page: RecordPage { entries: Vec::new(), next_offset: from },
        upcoming_aborts: aborted,
        aborting_producers: BTreeSet::new(),
        decompressed_bytes: 0,
    };

    while reader.page.entries.len() < PAGE_ENTRIES_MAX
        && reader.decompressed_bytes < PAGE_BYTES_MAX
        && let Some((base_offset, bytes)) = split_batch(&mut data)
    {
        match RecordBatch::parse(base_offset, bytes) {
            Ok(batch) => reader.add_batch(&batch),
            Err(error) => {
                // Stop here, because this batch's last offset is unknown, and it may have been a transaction marker.
                // The broker knows both when it answers the next fetch.
                reader.add_unreadable(base_offset.max(reader.page.next_offset), Time(0), &error);
                break;
            }
        }
    }

    reader.page
}

/// Splits off the next batch, and returns its base offset and its remaining bytes. Returns `None` if the batch is
/// incomplete. All message formats begin with these two fields, offset and length.
fn split_batch(data: &mut Bytes) -> Option<(i64, Bytes)> {
    let base_offset = data.try_get_i64().ok()?;
    let length = data.try_get_i32().ok()?;
    Some((base_offset, take_bytes(data, length.max(0).into()).ok()?))
}

impl PageReader {
    /// Adds the records of a batch to the page. If one cannot be decoded, a single unreadable entry replaces them all.
    fn add_batch(&mut self, batch: &RecordBatch) {
        while let Some(begun) = self
            .upcoming_aborts
            .pop_if(|transaction| transaction.first_offset <= batch.last_offset)
        {
            self.aborting_producers.insert(begun.producer);
        }
        let is_hidden = batch.has_attribute(CONTROL)
            || (batch.has_attribute(TRANSACTIONAL) && self.aborting_producers.contains(&batch.producer));

        let entries_before = self.page.entries.len();
        let mut last_offset = batch.last_offset;
        match self.add_records(batch, is_hidden) {
            Ok(Some(first_left_out)) => last_offset = first_left_out - 1,
            Ok(None) => {}
            Err(error) => {
                self.page.entries.truncate(entries_before);
                if !is_hidden && last_offset >= self.page.next_offset {
                    self.add_unreadable(last_offset, time_from_millis(batch.max_time), &error);
                }
            }
        }

        self.page.next_offset = self.page.next_offset.max(last_offset.saturating_add(1));
    }

    /// Adds records until the page is full, and returns the first offset that did not fit, if any. The remaining
    /// records are still decoded, so that an error anywhere in the batch is found.
    fn add_records(&mut self, batch: &RecordBatch, is_hidden: bool) -> io::Result<Option<i64>> {
        // Compaction keeps an empty batch in order to preserve its producer's sequence number.
        if batch.count == 0 {
            return Ok(None);
        }

        let mut records = decompress(batch.attributes & CODEC_MASK, batch.records.clone())?;
        self.decompressed_bytes += records.len();

        let mut next_offset = self.page.next_offset;
        let mut first_left_out = None;
        for _ in 0..batch.count {
            let Record { offset, time: created_at, key, value } = batch.take_record(&mut records)?;
            if batch.has_attribute(CONTROL) && key.is_some_and(|key| key.get(2..4) == Some(&ABORT_MARKER)) {
                self.aborting_producers.remove(&batch.producer);
            }

            if offset < next_offset {
                continue;
            }
            next_offset = offset.saturating_add(1);
            if self.page.entries.len() == PAGE_ENTRIES_MAX {
                first_left_out.get_or_insert(offset);
                continue;
            }

            let timestamp = if batch.has_attribute(LOG_APPEND_TIME) {
                batch.max_time
            } else {
                created_at
            };
            self.page.entries.push(PageEntry {
                offset,
                time: time_from_millis(timestamp),
                created_at: time_from_millis(created_at),
                body: value.filter(|_| !is_hidden).map_or(EntryBody::Hidden, EntryBody::Value),
            });
        }

        Ok(first_left_out)
    }

    fn add_unreadable(&mut self, offset: i64, time: Time, error: &io::Error) {
        self.page.entries.push(PageEntry {
            offset,
            time,
            created_at: time,
            body: EntryBody::Unreadable(error.to_string()),
        });
        self.page.next_offset = offset.saturating_add(1);
    }
}

impl RecordBatch {
    fn parse(base_offset: i64, mut bytes: Bytes) -> io::Result<Self> {
        let _leader_epoch = bytes.try_get_i32()?;
        let magic = bytes.try_get_i8()?;
        if magic != 2 {
            let remedy = "set message.format.version of the topic to 0.11.0 or later";
            return Err(io::Error::other(format!(
                "it has the message format {magic}, not 2: {remedy}"
            )));
        }
        if bytes.try_get_u32()? != crc_fast::crc32_iscsi(&bytes) {
            return Err(io::Error::other("its checksum is wrong"));
        }

        let attributes = bytes.try_get_i16()?;
        let last_delta = bytes.try_get_i32()?;
        let base_time = bytes.try_get_i64()?;
        let max_time = bytes.try_get_i64()?;
        let producer = bytes.try_get_i64()?;
        let _epoch = bytes.try_get_i16()?;
        let _sequence = bytes.try_get_i32()?;
        let count = bytes.try_get_i32()?;
        let last_offset = base_offset.saturating_add(last_delta.max(0).into());
        Ok(Self {
            base_offset,
            last_offset,
            attributes,
            base_time,
            max_time,
            producer,
            count,
            records: bytes,
        })
    }

    fn has_attribute(&self, attribute: i16) -> bool {
        self.attributes & attribute != 0
    }

    /// Decodes the next record. Its headers are not read, so that a malformed header cannot cause an error.
    fn take_record(&self, records: &mut Bytes) -> io::Result<Record> {
        let length = take_varint(records)?;
        let record = &mut take_bytes(records, length)?;
        let _attributes = record.try_get_i8()?;
        let time = self.base_time.saturating_add(take_varint(record)?);
        let offset = self.base_offset.saturating_add(take_varint(record)?);
        if !(self.base_offset..=self.last_offset).contains(&offset) {
            return Err(io::Error::other("the offset of a record is outside of it"));
        }

        Ok(Record {
            offset,
            time,
            key: take_nullable_bytes(record)?,
            value: take_nullable_bytes(record)?,
        })
    }
}

fn time_from_millis(milliseconds: i64) -> Time {
    Time(u64::try_from(milliseconds).unwrap_or(0))
}

fn take_bytes(bytes: &mut Bytes, length: i64) -> io::Result<Bytes> {
    let length = usize::try_from(length).ok().filter(|&length| length <= bytes.len());
    length
        .map(|length| bytes.split_to(length))
        .ok_or_else(|| io::Error::other("a length in it is wrong"))
}

/// Reads bytes with a length prefix, where the length -1 means null.
fn take_nullable_bytes(bytes: &mut Bytes) -> io::Result<Option<Bytes>> {
    match take_varint(bytes)? {
        -1 => Ok(None),
        length => take_bytes(bytes, length).map(Some),
    }
}

/// Reads a zigzag varint.
fn take_varint(bytes: &mut Bytes) -> io::Result<i64> {
    let mut zigzag = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.try_get_u8()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
        }
    }
    Err(io::Error::other("a number in it is too long"))
}
