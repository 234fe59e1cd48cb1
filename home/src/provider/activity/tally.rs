//! The activity of one module as one collector sees it. It has no IO and reads no clock.

use crate::model::Now;

/// Shortest time between two reports, in milliseconds.
const INTERVAL: i64 = 5000;

/// Time without a message after which a module may be at another collector.
pub(super) const SILENCE_MAX: i64 = 30_000;

/// Time for which a reason outlasts its batch. A module repeats a refused one sooner.
const HELD_LIFETIME: i64 = 15_000;

/// The state of a module, for the operator.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::provider) struct Report {
    /// Time of its last message.
    pub(in crate::provider) at: i64,
    pub(in crate::provider) program: Option<String>,
    pub(in crate::provider) backlog: Option<i64>,
    /// Readings stored per second.
    pub(in crate::provider) rate: Option<f64>,
    /// The reason why its readings are slowed or refused.
    pub(in crate::provider) held: Option<String>,
}

#[derive(Default)]
pub(in crate::provider) struct Tally {
    report: Report,
    /// In ticks, like the other times.
    heard: i64,
    held_at: i64,
    /// The arrival of the batch in progress.
    begun: Option<i64>,
    reported: Option<i64>,
    /// Readings since the last report.
    count: i64,
    /// Number of the last reading that was stored here.
    position: Option<i64>,
}

impl Tally {
    pub(super) fn hear(&mut self, now: Now) {
        (self.report.at, self.heard) = (now.wall, now.ticks);
    }

    /// Takes what a module says of itself. It is not trusted.
    pub(in crate::provider) fn describe(&mut self, program: Option<String>, backlog: Option<i64>) {
        self.report.program = program.filter(|it| it.len() <= 32 && it.bytes().all(|byte| byte.is_ascii_graphic()));
        self.report.backlog = backlog.filter(|count| (0..1 << 50).contains(count));
    }

    pub(in crate::provider) fn begin(&mut self) {
        self.begun = Some(self.heard);
    }

    /// Ends a batch, with the reason if it was slowed or refused.
    pub(in crate::provider) fn hold(&mut self, reason: Option<String>) {
        // An engine's error may quote the module, and PostgreSQL takes no null character.
        self.report.held = reason.map(|text| text.chars().filter(|it| !it.is_control()).take(500).collect());
        (self.held_at, self.begun) = (self.heard, None);
    }

    /// Counts a stored batch, and those that other collectors of a broker have stored since the last one.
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
        if let Some(reported) = self.reported {
            if now - reported < INTERVAL || self.heard < reported {
                return None;
            }
            self.report.rate = Some(std::mem::take(&mut self.count) as f64 * 1000.0 / (now - reported) as f64);
        }
        self.report.held.take_if(|_| self.begun.is_none() && now - self.held_at > HELD_LIFETIME);
        if self.begun.is_some_and(|begun| now - begun > HELD_LIFETIME) {
            self.report.held = Some("its history store does not respond".to_owned());
        }
        self.reported = Some(now);
        Some(self.report.clone())
    }
}

#[test]
fn the_rate_includes_other_collectors_and_a_reason_fades() {
    let (mut tally, at) = (Tally::default(), |ticks| Now { wall: ticks + 7, ticks });
    tally.hear(at(0));
    tally.describe(Some("\u{1b}[2J".to_owned()), Some(100));
    assert_eq!(tally.report(1000), Some(Report { at: 7, backlog: Some(100), ..Report::default() }));
    tally.hear(at(2000));
    tally.store(500, 510, 10);
    tally.store(540, 550, 10);
    tally.hold(Some("slow\0".to_owned()));
    assert_eq!(tally.report(5999), None);
    let report = Report { at: 2007, program: None, backlog: Some(80), rate: Some(10.0), held: Some("slow".to_owned()) };
    assert_eq!([6000, 12_000].map(|now| tally.report(now)), [Some(report.clone()), None]);
    tally.hear(at(20_000));
    assert_eq!(tally.report(20_000), Some(Report { at: 20_007, rate: Some(0.0), held: None, ..report }));
    tally.begin();
    tally.hear(at(40_000));
    assert!(tally.report(40_000).unwrap().held.unwrap().contains("does not respond"));
}
