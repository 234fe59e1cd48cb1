//! The single partition of a topic in the mock Kafka cluster. It models transactions, retention and compaction as
//! Apache Kafka's broker implements them.

use std::collections::BTreeMap;

use kafka_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};

use super::batch::{Batch, CONTROL, Record, TRANSACTIONAL};

#[derive(Default)]
pub(super) struct PartitionLog {
    /// The record batches, by their first offset.
    pub(super) batches: BTreeMap<i64, Batch>,
    /// The oldest offset that retention has kept.
    pub(super) start: i64,
    /// The offset that the next record gets.
    pub(super) end: i64,
    pub(super) is_compacted: bool,
    /// The number of upcoming fetches that get the high watermark 0, as they would from a new leader whose followers
    /// have not fetched yet.
    pub(super) lagging_fetches: u32,
    /// The offset of the latest fetch.
    pub(super) last_fetch_offset: i64,
    /// The first offset of each producer's open transaction.
    open_transactions: BTreeMap<i64, i64>,
    /// The aborted transactions, each as its producer, its first offset and the offset of its abort marker.
    aborted_transactions: Vec<(i64, i64, i64)>,
}

impl PartitionLog {
    /// Appends a batch, and returns its first offset.
    pub(super) fn append(&mut self, batch: Batch) -> i64 {
        let offset = self.end;
        if batch.attributes & CONTROL != 0 {
            // A key of four zero bytes marks an abort.
            if let Some(first) = self.open_transactions.remove(&batch.producer)
                && batch.records[0].key == Some(vec![0; 4])
            {
                self.aborted_transactions.push((batch.producer, first, offset));
            }
        } else if batch.attributes & TRANSACTIONAL != 0 {
            self.open_transactions.entry(batch.producer).or_insert(offset);
        }

        // `last_delta` is the batch's last offset, relative to its first.
        self.end += i64::from(batch.last_delta) + 1;
        self.batches.insert(offset, batch);
        offset
    }

    /// Returns the last stable offset: the start of the oldest open transaction, or the end of the log if none is open.
    pub(super) fn stable_end(&self) -> i64 {
        self.open_transactions.values().copied().min().unwrap_or(self.end)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.batches.values().flat_map(|batch| &batch.records)
    }

    /// Keeps the last record of each key.
    pub(super) fn compact(&mut self) {
        let mut keys = std::collections::BTreeSet::new();
        for batch in self.batches.values_mut().rev() {
            batch.records.reverse();
            batch.records.retain(|record| keys.insert(record.key.clone()));
            batch.records.reverse();
        }
    }

    /// Answers a fetch at `offset` with at most two whole batches and the first 40 bytes of a third, as if a size limit
    /// had cut the response. `is_committed` selects the isolation level `read_committed`.
    pub(super) fn fetch(&mut self, offset: i64, is_committed: bool) -> PartitionData {
        self.last_fetch_offset = offset;
        if !(self.start..=self.end).contains(&offset) {
            // The error code 1 is OFFSET_OUT_OF_RANGE.
            return PartitionData::default().with_error_code(1).with_high_watermark(-1);
        }
        if self.lagging_fetches > 0 {
            self.lagging_fetches -= 1;
            return PartitionData::default()
                .with_high_watermark(0)
                .with_last_stable_offset(0);
        }

        let end = if is_committed { self.stable_end() } else { self.end };
        let batches = self
            .batches
            .range(..end)
            .filter(|&(base, batch)| base + i64::from(batch.last_delta) >= offset);
        let parts = batches.zip([usize::MAX, usize::MAX, 40]);
        let records = parts.flat_map(|((&base, batch), length)| batch.encode(base).into_iter().take(length));

        let aborted = self
            .aborted_transactions
            .iter()
            .filter(|&&(_, _, marker_offset)| is_committed && marker_offset >= offset);
        let aborted = aborted.map(|&(producer, first_offset, _)| {
            AbortedTransaction::default()
                .with_producer_id(producer.into())
                .with_first_offset(first_offset)
        });

        PartitionData::default()
            .with_high_watermark(self.end)
            .with_last_stable_offset(self.stable_end())
            .with_aborted_transactions(Some(aborted.collect()))
            .with_records(Some(records.collect()))
    }
}
