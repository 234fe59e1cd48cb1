//! Tallies the activity of one module (the process in a household) as one of the provider's collectors sees it, for the
//! operator's list of homes.
//!
//! It does no IO and reads no clock. Unless stated otherwise, times are *ticks*: milliseconds on a clock that never
//! steps.

use home_core::model::Now;

/// The minimum time between two reports, in milliseconds.
const INTERVAL: i64 = 5000;

/// The time without a message after which a module counts as silent here. It may have moved to another collector.
pub(super) const SILENCE_MAX: i64 = 30_000;

/// The time for which the reason for holding back a batch is still reported. A module repeats a refused batch sooner
/// than this. A batch in progress for longer is reported as stuck.
const HELD_LIFETIME: i64 = 15_000;

/// The state of a module, for the operator.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::provider) struct Report {
    /// The time of the module's last message, in Unix milliseconds.
    pub(in crate::provider) at: i64,
    /// The release of the module's program.
    pub(in crate::provider) program: Option<String>,
    /// The number of readings that wait at the module.
    pub(in crate::provider) backlog: Option<i64>,
    /// Readings stored per second.
    pub(in crate::provider) rate: Option<f64>,
    /// The reason why the module's readings are slowed or refused.
    pub(in crate::provider) held: Option<String>,
}

/// The figures from which the reports about one module are made.
#[derive(Default)]
pub(in crate::provider) struct Tally {
    report: Report,
    /// The time of the last message.
    heard: i64,
    /// The time at which the report's reason for holding back a batch was last set.
    held_at: i64,
    /// The arrival time of the batch of readings that is in progress.
    begun: Option<i64>,
    /// The time of the last report.
    reported: Option<i64>,
    /// The number of readings stored since the last report.
    count: i64,
    /// The sequence number of the last reading that this collector has stored.
    position: Option<i64>,
}

impl Tally {
    /// Records the arrival of a message.
    pub(super) fn hear(&mut self, now: Now) {
        self.report.at = now.wall;
        self.heard = now.ticks;
    }

    /// Records the release and the backlog that a module reports. The module is not trusted, so implausible values are
    /// dropped.
    pub(in crate::provider) fn describe(&mut self, program: Option<String>, backlog: Option<i64>) {
        self.report.program = program.filter(|it| it.len() <= 32 && it.bytes().all(|byte| byte.is_ascii_graphic()));
        self.report.backlog = backlog.filter(|count| (0..1 << 50).contains(count));
    }

    /// Marks the start of a batch of readings.
    pub(in crate::provider) fn begin(&mut self) {
        self.begun = Some(self.heard);
    }

    /// Marks the end of a batch, with the reason if it was slowed or refused.
    pub(in crate::provider) fn hold(&mut self, reason: Option<String>) {
        // A database's error may quote the module, and PostgreSQL accepts no null character in a text.
        self.report.held = reason.map(|text| text.chars().filter(|it| !it.is_control()).take(500).collect());
        self.held_at = self.heard;
        self.begun = None;
    }

    /// Counts a stored batch of `count` readings, with sequence numbers in `after + 1..=last`. It also counts the
    /// readings since this collector's previous batch, which other collectors of the same broker have stored.
    pub(in crate::provider) fn store(&mut self, after: i64, last: i64, count: i64) {
        let elsewhere = self.position.replace(last).map_or(0, |known| (after - known).max(0));
        self.count = self.count.saturating_add(elsewhere).saturating_add(count);
        self.report.backlog = self.report.backlog.map(|backlog| (backlog - count).max(0));
    }

    pub(super) fn is_silent(&self, now: i64) -> bool {
        now - self.heard >= SILENCE_MAX
    }

    /// Returns a report if one is due.
    pub(super) fn report(&mut self, now: i64) -> Option<Report> {
        if let Some(reported_at) = self.reported {
            if now - reported_at < INTERVAL || self.heard < reported_at {
                return None;
            }
            let stored = std::mem::take(&mut self.count);
            self.report.rate = Some(stored as f64 * 1000.0 / (now - reported_at) as f64);
        }

        if self.begun.is_none() && now - self.held_at > HELD_LIFETIME {
            self.report.held = None;
        }
        if self.begun.is_some_and(|started_at| now - started_at > HELD_LIFETIME) {
            self.report.held = Some("its history store does not respond".to_owned());
        }

        self.reported = Some(now);
        Some(self.report.clone())
    }
}

#[test]
fn the_rate_includes_other_collectors_and_a_reason_fades() {
    let mut tally = Tally::default();
    let at = |ticks| Now { wall: ticks + 7, ticks };
    tally.hear(at(0));
    tally.describe(Some("\u{1b}[2J".to_owned()), Some(100));
    assert_eq!(
        tally.report(1000),
        Some(Report { at: 7, backlog: Some(100), ..Report::default() })
    );

    tally.hear(at(2000));
    tally.store(500, 510, 10);
    tally.store(540, 550, 10);
    tally.hold(Some("slow\0".to_owned()));
    assert_eq!(tally.report(5999), None);
    let report = Report {
        at: 2007,
        program: None,
        backlog: Some(80),
        rate: Some(10.0),
        held: Some("slow".to_owned()),
    };
    assert_eq!(
        [6000, 12_000].map(|now| tally.report(now)),
        [Some(report.clone()), None]
    );

    tally.hear(at(20_000));
    assert_eq!(
        tally.report(20_000),
        Some(Report { at: 20_007, rate: Some(0.0), held: None, ..report })
    );

    tally.begin();
    tally.hear(at(40_000));
    assert!(tally.report(40_000).unwrap().held.unwrap().contains("does not respond"));
}
