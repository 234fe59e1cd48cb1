//! The streams and the monitor of one client, which share a reader of the history.

use std::collections::BTreeMap;

use tokio::time::timeout;

use super::coalesce::Coalescer;
use super::commands::Refusal;
use super::messages::{Record, append};
use super::stream::{Filter, record};
use crate::history::now_ms;
use crate::{Agent, Event, Events, Stamp};

/// Most streams of a client.
const STREAMS_MAX: usize = 16;

/// Most entries for one write, and the bytes from which on no further entry is added.
const BATCH_ENTRIES_MAX: usize = 512;
const BATCH_BYTES_MAX: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Subscriptions {
    /// Filters by the numbers of their requests.
    streams: BTreeMap<u64, Filter>,
    /// Number of the request for the log.
    monitor: Option<u64>,
    events: Option<Events>,
    coalescer: Coalescer<Record>,
}

impl Subscriptions {
    pub(super) fn start_stream(&mut self, agent: &Agent, seq: u64, kinds: &str) -> Result<(), Refusal> {
        let filter = Filter::read(kinds)?;
        if self.streams.len() >= STREAMS_MAX {
            return Err(format!("{STREAMS_MAX} streams are open: stop one of them").into());
        }
        self.streams.insert(seq, filter);
        self.events.get_or_insert_with(|| agent.events(None));
        Ok(())
    }

    pub(super) fn start_monitor(&mut self, agent: &Agent, seq: u64) {
        self.monitor = Some(seq);
        self.events.get_or_insert_with(|| agent.events(None));
    }

    pub(super) fn stop(&mut self, seq: u64) {
        self.streams.remove(&seq);
        self.monitor.take_if(|monitor| *monitor == seq);
        if self.streams.is_empty() && self.monitor.is_none() {
            *self = Self::default();
        }
    }

    /// Waits for entries, and returns the bytes for all that are there, possibly none. Returns `None` when the agent
    /// has ended. Nothing is lost if the wait is cancelled.
    pub(super) async fn next(&mut self) -> Option<Vec<u8>> {
        let Some(events) = &mut self.events else { return std::future::pending().await };
        let first = match self.coalescer.flush_after(now_ms()) {
            None => events.next().await?,
            Some(time) => match timeout(time, events.next()).await {
                Ok(Some(event)) => event,
                Ok(None) | Err(_) => return Some(self.flush()),
            },
        };
        let (mut bytes, stamp) = (Vec::new(), events.stamp());
        self.on_entry(&mut bytes, first, stamp);
        self.add_waiting(&mut bytes);
        Some(bytes)
    }

    /// Returns the last bytes of a connection that the server ends.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.add_waiting(&mut bytes);
        [bytes, self.flush()].concat()
    }

    fn add_waiting(&mut self, bytes: &mut Vec<u8>) {
        for _ in 1..BATCH_ENTRIES_MAX {
            let events = self.events.as_mut().filter(|_| bytes.len() < BATCH_BYTES_MAX);
            let Some((event, stamp)) = events.and_then(|events| Some((events.try_next()?, events.stamp()))) else {
                return;
            };
            self.on_entry(bytes, event, stamp);
        }
    }

    fn on_entry(&mut self, bytes: &mut Vec<u8>, event: Event, stamp: Stamp) {
        let at = event.at;
        self.coalescer.advance(at).iter().for_each(|record| self.write(bytes, record));
        let Some(record) = record(event, stamp) else { return };
        match &record {
            Record::User { name, coalesce: true, .. } => self.coalescer.hold(at, name.clone(), stamp.time, record),
            _ => self.write(bytes, &record),
        }
    }

    fn flush(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.coalescer.flush().iter().for_each(|record| self.write(&mut bytes, record));
        bytes
    }

    fn write(&self, bytes: &mut Vec<u8>, record: &Record) {
        let streams = self.streams.iter().filter(|(_, filter)| filter.matches(record)).map(|(&seq, _)| seq);
        for seq in streams.chain(self.monitor.filter(|_| matches!(record, Record::Log { .. }))) {
            append(bytes, seq, record);
        }
    }
}
