//! Buffers a node's records of what happened during an experiment. They are sent when the master asks for them, and are
//! kept until it has acknowledged them.

use std::collections::VecDeque;

use gossip_records::control::Report;
use gossip_records::record::{Record, RecordBody};
use tokio::sync::mpsc;
use tracing::warn;

/// The maximum number of unacknowledged records. Further records are refused and counted. The older records are the
/// ones kept, because they come first in the log.
pub(crate) const RECORDS_MAX: usize = 1 << 18;

/// The records that the master does not have yet.
#[derive(Debug, Default)]
pub struct Recorder {
    unacknowledged: VecDeque<Record>,
    /// The number of the next record.
    next_number: u64,
    /// The number of records that were refused because the buffer was full.
    refused: u64,
}

impl Recorder {
    /// Adds a record of `what`, with the time `at_ns`.
    pub fn record(&mut self, at_ns: u64, what: RecordBody) {
        if self.unacknowledged.len() >= RECORDS_MAX {
            self.refused += 1;
            return;
        }

        self.unacknowledged
            .push_back(Record { number: self.next_number, at_ns, what });
        self.next_number += 1;
    }

    /// Removes the records below `number`, because the master has them.
    pub fn acknowledge(&mut self, number: u64) {
        while self.unacknowledged.front().is_some_and(|record| record.number < number) {
            self.unacknowledged.pop_front();
        }
    }

    /// Returns the waiting records from `number` on, oldest first.
    pub(crate) fn waiting_from(&self, number: u64) -> impl Iterator<Item = &Record> {
        // The numbers have no gaps.
        let skipped = self
            .unacknowledged
            .front()
            .map_or(0, |record| number.saturating_sub(record.number));
        self.unacknowledged
            .iter()
            .skip(usize::try_from(skipped).unwrap_or(usize::MAX))
    }

    /// Returns the sequence number that the next record will get.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.next_number
    }

    /// Returns how many records have not been acknowledged yet.
    #[cfg(feature = "application")]
    #[must_use]
    pub(crate) fn waiting(&self) -> usize {
        self.unacknowledged.len()
    }

    /// Returns the number of refused records.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.refused
    }
}

/// The sending side of the connection to the master. It tracks which records were sent on the current connection.
#[derive(Debug, Default)]
pub struct Reports {
    sender: Option<mpsc::Sender<Report>>,
    /// Records below this number were sent on this connection.
    first_unsent: u64,
}

impl Reports {
    /// Notes a new connection. Unacknowledged records will be sent again on it.
    pub fn connected(&mut self, sender: mpsc::Sender<Report>) {
        *self = Self { sender: Some(sender), first_unsent: 0 };
    }

    /// Notes that the connection was lost.
    pub fn lost(&mut self) {
        self.sender = None;
    }

    /// Returns true if there is a connection.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.sender.is_some()
    }

    /// Sends the records that have not been sent on this connection yet, followed by `Report::Collected` to mark their
    /// end.
    pub fn send_records(&mut self, recorder: &Recorder) {
        let Some(sender) = &self.sender else { return };

        for record in recorder.waiting_from(self.first_unsent) {
            if sender.try_send(Report::Record { record: record.clone() }).is_err() {
                warn!("the master does not accept the records");
                return;
            }
            self.first_unsent = record.number + 1;
        }

        self.send(Report::Collected { next: recorder.next() });
    }

    /// Sends a report, if there is a connection.
    pub fn send(&self, report: Report) {
        if let Some(sender) = &self.sender
            && let Err(error) = sender.try_send(report)
        {
            warn!(%error, "a report is lost");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_waits_until_it_is_acknowledged() {
        let mut recorder = Recorder::default();
        for at in 0..5 {
            recorder.record(at, RecordBody::NodeStopped);
        }

        recorder.acknowledge(3);
        let from = |number| {
            recorder
                .waiting_from(number)
                .map(|record| record.number)
                .collect::<Vec<_>>()
        };
        assert_eq!((from(0), from(3), from(4)), (vec![3, 4], vec![3, 4], vec![4]));
        assert_eq!((from(5), from(u64::MAX)), (vec![], vec![]));

        recorder.acknowledge(1);
        recorder.acknowledge(99);
        assert_eq!((recorder.waiting_from(0).count(), recorder.next()), (0, 5));
    }

    #[test]
    fn at_the_bound_new_records_are_refused_and_counted() {
        let mut recorder = Recorder::default();
        for at in 0..RECORDS_MAX as u64 + 2 {
            recorder.record(at, RecordBody::NodeStopped);
        }
        assert_eq!((recorder.waiting_from(0).count(), recorder.refused()), (RECORDS_MAX, 2));
    }

    #[test]
    fn records_go_out_once_on_each_connection_until_they_are_acknowledged() {
        let mut recorder = Recorder::default();
        let mut reports = Reports::default();
        recorder.record(1, RecordBody::NodeStopped);
        reports.send_records(&recorder);
        assert!(!reports.is_connected());

        let take = |receiver: &mut mpsc::Receiver<Report>| {
            std::iter::from_fn(|| receiver.try_recv().ok())
                .filter(|report| matches!(report, Report::Record { .. }))
                .count()
        };

        // The second connection begins with the record that the first one sent without an acknowledgement.
        for _ in 0..2 {
            let (sender, mut receiver) = mpsc::channel(8);
            reports.connected(sender);
            reports.send_records(&recorder);
            assert_eq!(take(&mut receiver), 1);
            recorder.record(2, RecordBody::NodeStopped);
            reports.send_records(&recorder);
            assert_eq!(take(&mut receiver), 1, "the new one alone");
            recorder.acknowledge(1);
        }

        reports.lost();
        reports.send(Report::Collected { next: 0 });
        assert!(!reports.is_connected());
    }
}
