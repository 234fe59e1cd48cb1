//! Tallies the activity of one module as one of the provider's collectors sees it, for the operator's list of homes.
//!
//! It does no IO and reads no clock. Unless stated otherwise, times are ticks.

use hearsay_home_core::model::Now;

/// The minimum time between two reports, in milliseconds.
const REPORT_INTERVAL: i64 = 5000;

/// The time without a message after which a module counts as silent here. It may have moved to another collector.
pub(super) const SILENCE_MAX: i64 = 30_000;

/// The time for which the reason for holding back a batch is still reported. A module repeats a refused batch sooner
/// than this. A batch in progress for longer is reported as stuck.
const HOLD_REASON_LIFETIME: i64 = 15_000;

/// The state of a module, for the operator.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::provider) struct ActivityReport {
    /// The time of the module's last message, in Unix milliseconds.
    pub(in crate::provider) last_contact: i64,
    /// The release of the module's program.
    pub(in crate::provider) release: Option<String>,
    /// The number of readings that wait at the module.
    pub(in crate::provider) backlog: Option<i64>,
    /// Readings stored per second.
    pub(in crate::provider) rate: Option<f64>,
    /// The reason why the module's readings are slowed or refused.
    pub(in crate::provider) hold_reason: Option<String>,
}

/// The figures from which the reports about one module are made.
#[derive(Default)]
pub(in crate::provider) struct ActivityTally {
    report: ActivityReport,
    /// The time of the last message.
    last_message_at: i64,
    /// The time at which the report's reason for holding back a batch was last set.
    held_at: i64,
    /// The arrival time of the batch of readings that is in progress.
    batch_started_at: Option<i64>,
    /// The time of the last report.
    reported_at: Option<i64>,
    /// The number of readings stored since the last report.
    stored_since_report: i64,
    /// The sequence number of the last reading that this collector has stored.
    last_stored: Option<i64>,
}

impl ActivityTally {
    /// Records the arrival of a message.
    pub(super) fn record_arrival(&mut self, now: Now) {
        self.report.last_contact = now.wall;
        self.last_message_at = now.ticks;
    }

    /// Records the release and the backlog that a module reports. The module is not trusted, so implausible values are
    /// dropped.
    pub(in crate::provider) fn record_status(&mut self, program: Option<String>, backlog: Option<i64>) {
        self.report.release = program.filter(|it| it.len() <= 32 && it.bytes().all(|byte| byte.is_ascii_graphic()));
        self.report.backlog = backlog.filter(|count| (0..1 << 50).contains(count));
    }

    /// Marks the start of a batch of readings.
    pub(in crate::provider) fn begin_batch(&mut self) {
        self.batch_started_at = Some(self.last_message_at);
    }

    /// Marks the end of a batch, with the reason if it was slowed or refused.
    pub(in crate::provider) fn end_batch(&mut self, reason: Option<String>) {
        // A database's error may quote the module, and PostgreSQL accepts no null character in a text.
        self.report.hold_reason = reason.map(|text| text.chars().filter(|it| !it.is_control()).take(500).collect());
        self.held_at = self.last_message_at;
        self.batch_started_at = None;
    }

    /// Counts a stored batch of `count` readings, with sequence numbers in `after + 1..=last`. It also counts the
    /// readings since this collector's previous batch, which other collectors of the same broker have stored.
    pub(in crate::provider) fn count_stored(&mut self, after: i64, last: i64, count: i64) {
        let elsewhere = self.last_stored.replace(last).map_or(0, |known| (after - known).max(0));
        self.stored_since_report = self.stored_since_report.saturating_add(elsewhere).saturating_add(count);
        self.report.backlog = self.report.backlog.map(|backlog| (backlog - count).max(0));
    }

    pub(super) fn is_silent(&self, now: i64) -> bool {
        now - self.last_message_at >= SILENCE_MAX
    }

    /// Returns a report if one is due.
    pub(super) fn take_due_report(&mut self, now: i64) -> Option<ActivityReport> {
        if let Some(reported_at) = self.reported_at {
            if now - reported_at < REPORT_INTERVAL || self.last_message_at < reported_at {
                return None;
            }
            let stored = std::mem::take(&mut self.stored_since_report);
            self.report.rate = Some(stored as f64 * 1000.0 / (now - reported_at) as f64);
        }

        if self.batch_started_at.is_none() && now - self.held_at > HOLD_REASON_LIFETIME {
            self.report.hold_reason = None;
        }
        if self
            .batch_started_at
            .is_some_and(|started_at| now - started_at > HOLD_REASON_LIFETIME)
        {
            self.report.hold_reason = Some("its history store does not respond".to_owned());
        }

        self.reported_at = Some(now);
        Some(self.report.clone())
    }
}

#[test]
fn the_rate_includes_other_collectors_and_a_reason_fades() {
    let mut tally = ActivityTally::default();
    let at = |ticks| Now { wall: ticks + 7, ticks };
    tally.record_arrival(at(0));
    tally.record_status(Some("\u{1b}[2J".to_owned()), Some(100));
    assert_eq!(
        tally.take_due_report(1000),
        Some(ActivityReport {
            last_contact: 7,
            backlog: Some(100),
            ..ActivityReport::default()
        })
    );

    tally.record_arrival(at(2000));
    tally.count_stored(500, 510, 10);
    tally.count_stored(540, 550, 10);
    tally.end_batch(Some("slow\0".to_owned()));
    assert_eq!(tally.take_due_report(5999), None);
    let report = ActivityReport {
        last_contact: 2007,
        release: None,
        backlog: Some(80),
        rate: Some(10.0),
        hold_reason: Some("slow".to_owned()),
    };
    assert_eq!(
        [6000, 12_000].map(|now| tally.take_due_report(now)),
        [Some(report.clone()), None]
    );

    tally.record_arrival(at(20_000));
    assert_eq!(
        tally.take_due_report(20_000),
        Some(ActivityReport {
            last_contact: 20_007,
            rate: Some(0.0),
            hold_reason: None,
            ..report
        })
    );

    tally.begin_batch();
    tally.record_arrival(at(40_000));
    assert!(
        tally
            .take_due_report(40_000)
            .unwrap()
            .hold_reason
            .unwrap()
            .contains("does not respond")
    );
}
