//! Tests the logic of schedules by simulating the year 2027 in Berlin, with crashes, restored backups and jumps of the
//! clock.
//!
//! The expected due times come from arithmetic, not from the calendar under test. The simulated server accepts the same
//! idempotency key twice, so only the schedule's `Progress` prevents a second start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hearsay_control::model::time::{Now, Time};
use hearsay_control::schedules::{COUNTED_MAX, Calendar as _, CatchUp, Cause, Outcome, Progress, Situation, Skip};
use proptest::prelude::RngExt as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::CronCalendar;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// The start of 1 January 2027 in UTC, in milliseconds since the Unix epoch.
const YEAR_START: u64 = 1_798_761_600_000;
/// The start of summer time, on 28 March at 01:00 UTC.
const SUMMER_TIME_START: u64 = YEAR_START + 86 * DAY + HOUR;
/// The end of summer time, on 31 October at 01:00 UTC.
const SUMMER_TIME_END: u64 = YEAR_START + 303 * DAY + HOUR;
const YEAR_END: u64 = YEAR_START + 365 * DAY;

/// Returns the moments of the year at which Berlin's clocks show half past two.
fn half_past_two() -> BTreeSet<u64> {
    let local_time_of_day = |time: u64| {
        let is_summer_time = (SUMMER_TIME_START..SUMMER_TIME_END).contains(&time);
        let utc_offset = if is_summer_time { 2 * HOUR } else { HOUR };
        (time + utc_offset) % DAY
    };
    (YEAR_START..YEAR_END)
        .step_by(30 * MINUTE as usize)
        .filter(|&time| local_time_of_day(time) == 150 * MINUTE)
        .collect()
}

/// Returns two cron expressions with their due times: a fixed time, and a wildcard that follows the local clock.
fn cases() -> [(&'static str, BTreeSet<u64>); 2] {
    let mut fixed = half_past_two();
    // A fixed time runs at the change in spring, when 02:30 does not exist, and only at the first 02:30 in autumn.
    assert!(fixed.insert(SUMMER_TIME_START) && fixed.remove(&(SUMMER_TIME_END + 30 * MINUTE)) && fixed.len() == 365);
    [
        ("30 2 * * *", fixed),
        (
            "*/30 2 * * *",
            half_past_two()
                .into_iter()
                .flat_map(|it| [it - 30 * MINUTE, it])
                .collect(),
        ),
    ]
}

/// The simulated database, which a backup copies. The progress is stored as JSON.
#[derive(Clone, Default)]
struct Database {
    progress: String,
    /// The idempotency key of each job, and the time on the steady clock at which the job ends.
    jobs: Vec<(String, u64)>,
    /// The time at which this database was restored from a backup.
    restored_at: Option<Time>,
}

/// A simulated server with one schedule, and the record of what has happened. All times are in milliseconds.
struct Simulation {
    random: TestRng,
    calendar: CronCalendar,
    /// The due times of the year.
    expected: BTreeSet<u64>,
    /// True if faults are injected.
    is_faulty: bool,
    /// The maximum delay with which a missed run starts.
    catch_up: Option<u64>,
    /// The wall clock, which may jump.
    wall: u64,
    /// The steady clock: the time that has really passed.
    steady: u64,
    /// The value of `steady` at the server's latest start.
    booted_at: u64,
    database: Database,
    /// The due times for which a job was started.
    started: BTreeSet<u64>,
    /// The due times that an event reported as skipped.
    reported: BTreeSet<u64>,
    /// The due times that were claimed or skipped for an overlap, as far as the database can know. A restore resets
    /// this set.
    taken: BTreeSet<u64>,
    /// The number of occurrences of each kind of fault and event.
    counts: BTreeMap<&'static str, u32>,
}

impl Simulation {
    fn new(seed: u8, (cron, expected): (&str, BTreeSet<u64>), is_faulty: bool) -> Self {
        let mut progress = Progress::default();
        progress.begin(Time(YEAR_START));
        Self {
            random: TestRng::from_seed(RngAlgorithm::XorShift, &[seed + 1; 16]),
            calendar: CronCalendar::new(cron, "Europe/Berlin").unwrap(),
            expected,
            is_faulty,
            catch_up: None,
            wall: YEAR_START,
            steady: 0,
            booted_at: 0,
            database: Database {
                progress: serde_json::to_string(&progress).unwrap(),
                ..Database::default()
            },
            started: BTreeSet::new(),
            reported: BTreeSet::new(),
            taken: BTreeSet::new(),
            counts: BTreeMap::new(),
        }
    }

    /// Returns true with a chance of 1 in `one_in` if faults are enabled, and counts the fault under `what`.
    fn draw_fault(&mut self, what: &'static str, one_in: u32) -> bool {
        let happens = self.is_faulty && self.random.random_ratio(1, one_in);
        *self.counts.entry(what).or_default() += u32::from(happens);
        happens
    }

    /// Draws a random duration up to `max` on a logarithmic scale, so that seconds are as likely as days.
    fn draw_duration(&mut self, max: u64) -> u64 {
        (max >> self.random.random_range(0..20)).max(1)
    }

    /// Advances both clocks.
    fn advance(&mut self, time: u64) {
        self.wall += time;
        self.steady += time;
    }

    /// Restarts the server after an outage of random length.
    fn restart(&mut self) {
        let outage = self.draw_duration(4 * DAY);
        self.advance(outage);
        self.booted_at = self.steady;
    }

    /// Polls the schedule as the server does, and restarts after each simulated crash.
    fn poll(&mut self) {
        while self.try_poll().is_none() {
            self.restart();
        }
    }

    /// Polls the schedule once. Returns `None` if the server crashes.
    fn try_poll(&mut self) -> Option<()> {
        let mut progress: Progress = serde_json::from_str(&self.database.progress).unwrap();
        if let Some(claim) = progress.claim() {
            let job = self.database.jobs.iter().rposition(|(key, _)| *key == claim.key);
            // A claim is still open after a crash. It is lost unless a job has its key. A job's number is its index.
            let outcome = job.map_or(Outcome::Lost, |index| Outcome::Accepted(Some(index as u64)));
            let skip = progress.settle(Time(self.wall), outcome);
            self.save(&progress, skip)?;
        }

        let running_job = progress
            .last_run()
            .and_then(|run| run.job)
            .filter(|&index| self.database.jobs[index as usize].1 > self.steady);
        let now = Now {
            wall: Time(self.wall),
            steady: Duration::from_millis(self.steady - self.booted_at),
        };
        let catch_up = self.catch_up.map(|delay| CatchUp {
            delay: Duration::from_millis(delay),
            restored_at: self.database.restored_at,
        });
        let skips = progress.poll(
            now,
            &self.calendar,
            Situation {
                id: "a",
                owner: "olga",
                open: running_job,
                catch_up,
            },
        );
        self.save(&progress, skips)?;

        let Some(claim) = progress.claim().cloned() else {
            return Some(());
        };
        let due = claim.due.unwrap().0;
        let in_time = due..due + self.catch_up.unwrap_or(MINUTE);
        assert!(self.taken.insert(due) && in_time.contains(&self.wall) && running_job.is_none());
        if self.wall >= due + MINUTE {
            *self.counts.entry("caught up").or_default() += 1;
        }

        if self.draw_fault("crash before the request", 40) {
            return None;
        }
        let outcome = if self.draw_fault("refusal", 40) {
            Outcome::Refused(String::new())
        } else {
            assert!(self.started.insert(due), "{} started twice", Time(due));
            let length = if self.draw_fault("long job", 30) {
                30 * HOUR
            } else {
                MINUTE
            };
            self.database.jobs.push((claim.key, self.steady + length));
            Outcome::Accepted(Some(self.database.jobs.len() as u64 - 1))
        };

        let skip = progress.settle(now.wall, outcome);
        self.save(&progress, skip)
    }

    /// Commits the progress and checks the events about skips. Returns `None` if the server crashes first.
    fn save(&mut self, progress: &Progress, skips: impl IntoIterator<Item = Skip>) -> Option<()> {
        if self.draw_fault("crash before a commit", 60) {
            return None;
        }
        self.database.progress = serde_json::to_string(progress).unwrap();
        for skip in skips {
            self.check_skip(&skip);
        }
        Some(())
    }

    /// Checks that the event about a skip matches what really happened.
    fn check_skip(&mut self, skip: &Skip) {
        let due = skip.due.0;
        let what = match skip.cause {
            Cause::Missed { count, last } => {
                let last = last.map_or(skip.at.0, |last| last.0);
                let missed = Vec::from_iter(
                    self.expected
                        .range(due..=last)
                        .filter(|time| !self.taken.contains(time)),
                );
                assert!(
                    count <= COUNTED_MAX && (last >= YEAR_END || missed.len() == count as usize),
                    "{skip}: {missed:?}"
                );
                self.reported.extend(missed);
                "missed"
            }
            // The clock went back to a due time that was already handled.
            Cause::Repeated => {
                assert!(self.taken.contains(&due), "it had no turn");
                "repeated"
            }
            // The job of an earlier run had not ended.
            Cause::Overlap(_) => {
                assert!(self.taken.insert(due), "it had its turn");
                "overlap"
            }
            Cause::Refused(_) => "refused",
            // The server crashed between the claim and the submission of the job.
            Cause::Interrupted => {
                assert!(!self.started.contains(&due), "it has started");
                "interrupted"
            }
        };

        self.reported.insert(due);
        *self.counts.entry(what).or_default() += 1;
    }

    /// Advances to the next due time and polls. Unless the server crashes, that time must then be in `taken`.
    fn run_to_next_due(&mut self) {
        let due = self.calendar.after(Time(self.wall)).unwrap().0;
        let delay = self.draw_duration(MINUTE - 1);
        let booted = self.booted_at;
        self.advance(due - self.wall + delay);
        self.poll();
        assert!(
            self.booted_at != booted || self.taken.contains(&due),
            "{} had no turn",
            Time(due)
        );
    }

    /// Occasionally makes the wall clock jump forwards or backwards.
    fn step_clock(&mut self) {
        if self.draw_fault("step ahead", 40) {
            self.wall += self.draw_duration(4 * DAY);
            self.poll();
        } else if self.draw_fault("step back", 20) {
            self.wall = YEAR_START.max(self.wall - self.draw_duration(4 * DAY));
            self.poll();
        } else if self.draw_fault("years ahead and back", 500) {
            self.wall += 1000 * DAY;
            self.poll();
            self.run_to_next_due();
            self.wall -= 1000 * DAY;
            self.poll();
        }
    }

    /// Takes a backup, advances past one due time, and then restores the backup.
    fn restore(&mut self) {
        let backup = (self.database.clone(), self.taken.clone());
        self.run_to_next_due();
        (self.database, self.taken) = backup;
        self.database.restored_at = Some(Time(self.wall));
        self.restart();
        self.poll();
    }

    /// Simulates the whole year, and checks that each due time was started or reported.
    ///
    /// A year has either restores or jumps of the clock, because a restored database cannot know about runs after its
    /// backup.
    fn run_year(&mut self, has_restores: bool) {
        while self.wall < YEAR_END {
            self.run_to_next_due();
            if self.draw_fault("outage", 30) {
                self.restart();
                self.poll();
            } else if !has_restores {
                self.step_clock();
            } else if self.draw_fault("restore", 20) {
                self.restore();
            }
        }

        assert!(self.started.range(..YEAR_END).all(|due| self.expected.contains(due)));
        let unreported = Vec::from_iter(
            self.expected
                .iter()
                .filter(|time| !self.started.contains(time) && !self.reported.contains(time)),
        );
        assert!(unreported.is_empty(), "neither started nor reported: {unreported:?}");
    }
}

#[test]
fn a_calm_year_starts_exactly_the_due_times() {
    for case in cases() {
        let seed = 0;
        let is_faulty = false;
        let has_restores = false;
        let mut simulation = Simulation::new(seed, case, is_faulty);
        simulation.run_year(has_restores);
        assert_eq!(
            BTreeSet::from_iter(simulation.started.range(..YEAR_END).copied()),
            simulation.expected
        );
        assert_eq!(simulation.reported, BTreeSet::new());
    }
}

#[test]
fn a_year_of_faults_starts_no_time_twice_and_reports_each_that_does_not_start() {
    let mut seen = BTreeMap::<_, u32>::new();
    // `size` chooses between a number for a quick run of the tests and one for a full run.
    for seed in 0..hearsay_testing::size(6, 12) {
        for case in cases() {
            let mut simulation = Simulation::new(seed, case, true);
            simulation.run_year(seed % 3 == 0);
            assert!(simulation.started.len() > simulation.expected.len() / 2, "seed {seed}");
            for (what, count) in simulation.counts {
                *seen.entry(what).or_default() += count;
            }
        }
    }

    // Every kind of fault and of event must have occurred.
    let least_count = hearsay_testing::size(1, 5);
    assert!(
        seen.len() == 14 && seen.values().all(|&count| count >= least_count),
        "{seen:?}"
    );
}

#[test]
fn catching_up_starts_no_time_twice_and_none_later_than_its_delay() {
    for seed in 0..hearsay_testing::size(3, 12) {
        for case in cases() {
            let mut simulation = Simulation::new(seed, case, true);
            simulation.catch_up = Some(20 * HOUR);
            simulation.run_year(seed % 3 == 0);
            assert!(
                simulation.counts.get("caught up") > Some(&0),
                "seed {seed}: {:?}",
                simulation.counts
            );
        }
    }
}
