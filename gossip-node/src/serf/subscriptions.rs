//! Manages the subscriptions of one client of Serf's RPC: its event streams, and its monitor of the log. They all share
//! one reader of the agent's history.

use std::collections::BTreeMap;

use tokio::time::sleep;

use super::coalesce::Coalescer;
use super::commands::RpcError;
use super::log::LogMonitor;
use super::messages::{StreamRecord, append_record};
use super::stream::{EventFilter, to_stream_record};
use crate::wall::WallClock;
use crate::{Agent, Event, Events};

/// The maximum number of streams of one client.
const STREAMS_MAX: usize = 16;

/// The maximum number of history entries that go into one write.
const BATCH_ENTRIES_MAX: usize = 512;
/// The size of a write, in bytes, from which on no further entry is added.
const BATCH_BYTES_MAX: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Subscriptions {
    /// The filter of each stream, by the sequence number of the request that started it.
    streams: BTreeMap<u64, EventFilter>,
    /// The sequence number of the `monitor` request, if the client follows the log.
    monitor_seq: Option<u64>,
    /// The reader of the log. It is `None` without a monitor, or if the program does not share its log.
    log: Option<LogMonitor>,
    /// The reader of the history, which exists while there is a subscription.
    events: Option<Events>,
    coalescer: Coalescer<StreamRecord>,
}

impl Subscriptions {
    pub(super) fn start_stream(&mut self, agent: &Agent, seq: u64, kinds: &str) -> Result<(), RpcError> {
        let filter = EventFilter::parse(kinds)?;
        if self.streams.len() >= STREAMS_MAX {
            return Err(format!("{STREAMS_MAX} streams are open: stop one of them").into());
        }

        self.follow_history(agent);
        self.streams.insert(seq, filter);
        Ok(())
    }

    pub(super) fn start_monitor(&mut self, agent: &Agent, seq: u64, log: Option<LogMonitor>) {
        self.follow_history(agent);
        self.monitor_seq = Some(seq);
        self.log = log;
    }

    /// Starts to read the history, unless a reader exists already.
    ///
    /// Serf's agent coalesces events for all clients together, so a new client also gets the events that are still held
    /// back. To do the same, this replays the past entries through the coalescer and discards the output.
    fn follow_history(&mut self, agent: &Agent) {
        if self.events.is_none() {
            let from_the_start = Some(0);
            let mut events = agent.events(from_the_start);
            while let Some(event) = events.try_next() {
                self.on_entry(&mut Vec::new(), event);
            }
            self.coalescer.advance(WallClock::System.now_ms());
            self.events = Some(events);
        }
    }

    /// Stops the stream or monitor that the request `seq` has started.
    pub(super) fn stop(&mut self, seq: u64) {
        self.streams.remove(&seq);
        if self.monitor_seq == Some(seq) {
            self.monitor_seq = None;
            self.log = None;
        }

        if self.streams.is_empty() && self.monitor_seq.is_none() {
            *self = Self::default();
        }
    }

    /// Waits for history entries or log lines, and returns the encoded records for those that are available. The result
    /// may be empty. Returns `None` when the agent has stopped. Nothing is lost if the wait is cancelled.
    pub(super) async fn next_batch(&mut self) -> Option<Vec<u8>> {
        let Some(events) = &mut self.events else {
            return std::future::pending().await;
        };
        let flush_after = self.coalescer.flush_after(WallClock::System.now_ms());

        let first = tokio::select! {
            biased;
            event = events.next() => event,
            () = sleep(flush_after.unwrap_or_default()), if flush_after.is_some() => None,
            Some(lines) = async { Some(self.log.as_mut()?.next_lines().await) } => {
                let mut bytes = Vec::new();
                for log in lines {
                    self.append_for_subscribers(&mut bytes, &StreamRecord::Log { log });
                }
                return Some(bytes);
            }
        };

        // Without an entry, either a burst has ended or the agent has stopped. Held events are sent in both cases.
        let Some(first) = first else {
            return flush_after.map(|_| self.flush_coalesced());
        };
        let mut bytes = Vec::new();
        self.on_entry(&mut bytes, first);
        self.append_available(&mut bytes);
        Some(bytes)
    }

    /// Returns the last records to send when the server closes the connection, including the events that are held back.
    pub(super) fn final_batch(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.append_available(&mut bytes);
        [bytes, self.flush_coalesced()].concat()
    }

    /// Appends the records for the entries that are available without waiting, up to the limits of one write.
    fn append_available(&mut self, bytes: &mut Vec<u8>) {
        for _ in 1..BATCH_ENTRIES_MAX {
            let events = self.events.as_mut().filter(|_| bytes.len() < BATCH_BYTES_MAX);
            let Some(event) = events.and_then(Events::try_next) else {
                return;
            };
            self.on_entry(bytes, event);
        }
    }

    /// Appends the records that are due with this entry of the history. A user event whose sender allowed coalescing is
    /// held back instead. The stamp has the Lamport time, whereas `at` is a time on the wall clock.
    fn on_entry(&mut self, bytes: &mut Vec<u8>, event: Event) {
        let Event { at, stamp, .. } = event;
        for released in self.coalescer.advance(at) {
            self.append_for_subscribers(bytes, &released);
        }

        let Some(record) = to_stream_record(event) else {
            return;
        };
        match &record {
            StreamRecord::User { name, coalesce: true, .. } => {
                self.coalescer.hold(at, name.clone(), stamp.time, record);
            }
            _ => self.append_for_subscribers(bytes, &record),
        }
    }

    fn flush_coalesced(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for released in self.coalescer.flush() {
            self.append_for_subscribers(&mut bytes, &released);
        }
        bytes
    }

    /// Appends a record once for each subscription that wants it.
    fn append_for_subscribers(&self, bytes: &mut Vec<u8>, record: &StreamRecord) {
        let streams = self
            .streams
            .iter()
            .filter(|(_, filter)| filter.matches(record))
            .map(|(&seq, _)| seq);
        let monitor = self.monitor_seq.filter(|_| matches!(record, StreamRecord::Log { .. }));
        for seq in streams.chain(monitor) {
            append_record(bytes, seq, record);
        }
    }
}
