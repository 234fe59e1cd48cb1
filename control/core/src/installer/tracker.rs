//! Tracks the health of a host's components between updates, and schedules the agent's health checks and recoveries.
//!
//! A *recovery* is a restore of the old version that the agent begins by itself after an interrupted update.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::{Phase, RECOVERIES_MAX, Record, current, unfinished};
use crate::model::component::{Component, Health};
use crate::model::text;

/// Number of consecutive failures after which a component is unhealthy.
const UNHEALTHY_THRESHOLD: u32 = 2;

/// The maximum length of the stored reason for a failed check, in bytes.
const REASON_BYTES_MAX: usize = 200;

/// The maximum delay before the first check of a component.
const FIRST_CHECK_DELAY_MAX: Duration = Duration::from_secs(2);

/// The pause between two recoveries of a component.
const RECOVERY_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The maximum number of checks that run at the same time.
const PARALLEL_CHECKS_MAX: usize = 4;

/// The outcome of a component's latest checks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// Number and phase of the record that last changed the component. Another change makes the verdict obsolete.
    change: Option<(u64, Phase)>,
    /// The number of consecutive failed checks, counted up to `UNHEALTHY_THRESHOLD`.
    failures: u32,
    /// The reason why the latest check failed, if it did.
    reason: Option<String>,
}

impl Verdict {
    /// Returns the verdict after one more check.
    #[must_use]
    pub fn after(&self, records: &[Record], check: Result<()>) -> Self {
        let Self { change, failures, .. } = self.valid_for(records);
        let reason = check
            .err()
            .map(|reason| text::clean(&format!("{reason:#}"), REASON_BYTES_MAX));
        Self {
            change,
            failures: if reason.is_some() {
                UNHEALTHY_THRESHOLD.min(failures + 1)
            } else {
                0
            },
            reason,
        }
    }

    /// Returns this verdict if the component has not changed since it was made. Otherwise returns a new verdict with
    /// the health that the last change found.
    fn valid_for(&self, records: &[Record]) -> Self {
        // An update in one of these two phases has changed nothing.
        let changes = records
            .iter()
            .filter(|record| !matches!(record.phase, Phase::Prepared | Phase::Dropped));
        let last = changes.max_by_key(|record| record.number);
        let change = last.map(|record| (record.number, record.phase));
        if change == self.change {
            return self.clone();
        }

        let reason = last.and_then(|record| match record.phase {
            Phase::Failed => Some("its installation failed"),
            Phase::Restored if !record.was_healthy => Some("it failed its health check before the last update"),
            _ => None,
        });
        Self {
            change,
            failures: reason.map_or(0, |_| UNHEALTHY_THRESHOLD),
            reason: reason.map(str::to_owned),
        }
    }
}

/// Returns a component as the host reports it to the server, or `None` if no update has installed it. Patches are only
/// reported while they are inconsistent.
///
/// `is_changing` is true if the step that began the component's unfinished record is still running.
#[must_use]
pub fn describe(records: &[Record], verdict: &Verdict, is_changing: bool) -> Option<Component> {
    let component_of = |record: &Record, state, reason| {
        Component::new(
            record.release.name.clone(),
            record.release.version.clone(),
            state,
            reason,
        )
    };

    // A component is inconsistent if an installation or a restore did not finish, so that its version is uncertain.
    let verdict = match unfinished(records) {
        Some(record) if !is_changing => {
            let work = if record.phase == Phase::Installing {
                "installation"
            } else {
                "rollback"
            };
            return Some(component_of(
                record,
                Health::Inconsistent,
                Some(format!("its {work} did not finish")),
            ));
        }
        Some(_) => {
            let finished: Vec<Record> = records
                .iter()
                .filter(|record| !record.is_unfinished())
                .cloned()
                .collect();
            verdict.valid_for(&finished)
        }
        None => verdict.valid_for(records),
    };

    let (state, reason) = if verdict.failures >= UNHEALTHY_THRESHOLD {
        (Health::Unhealthy, verdict.reason)
    } else {
        (Health::Healthy, None)
    };
    current(records)
        .filter(|record| !record.release.is_patch())
        .map(|record| component_of(record, state, reason))
}

/// Work that an agent does for a component by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// A health check.
    Check,
    /// A restore after an interrupted step, with [`recover`](super::recover).
    Recover,
}

/// The schedule of an agent's checks and recoveries.
///
/// Call [`observe`](Self::observe) with each component at the start, and again after anything has changed its records.
/// Call [`next`](Self::next) at the time that [`due`](Self::due) returns, unless a step of an update is running.
/// Call [`end`](Self::end) when the duty has finished.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The next duty of each component, by the component's name.
    plans: BTreeMap<String, DutyPlan>,
    /// The duties that have begun and not ended, by the component's name.
    running: BTreeMap<String, Duty>,
}

/// The next duty of one component, and its timing.
#[derive(Debug)]
struct DutyPlan {
    duty: Duty,
    /// The number of the record to which the duty applies.
    record_number: u64,
    /// The time between the end of the duty and its repetition.
    interval: Duration,
    due_at: Duration,
}

impl Tracker {
    /// Plans a component's next duty from its records. An existing plan for the same duty and record keeps its due
    /// time.
    pub fn observe(&mut self, name: &str, records: &[Record], now: Duration) {
        let plan = |duty, record: &Record, interval, delay| DutyPlan {
            duty,
            record_number: record.number,
            interval,
            due_at: now + delay,
        };
        let new = match (unfinished(records), current(records)) {
            (Some(record), _) if record.recoveries < RECOVERIES_MAX => {
                plan(Duty::Recover, record, RECOVERY_RETRY_DELAY, Duration::ZERO)
            }
            (None, Some(record)) if !record.release.is_patch() => plan(
                Duty::Check,
                record,
                record.release.every,
                FIRST_CHECK_DELAY_MAX.min(record.release.every),
            ),
            _ => {
                self.plans.remove(name);
                return;
            }
        };

        if self
            .plans
            .get(name)
            .is_none_or(|old| (old.duty, old.record_number) != (new.duty, new.record_number))
        {
            self.plans.insert(name.to_owned(), new);
        }
    }

    /// Returns the time of the next duty that does not wait for the end of another.
    #[must_use]
    pub fn due(&self) -> Option<Duration> {
        self.earliest_plan().map(|(_, plan)| plan.due_at)
    }

    /// Returns a duty that is due, with the name of its component, and marks it as running.
    pub fn next(&mut self, now: Duration) -> Option<(String, Duty)> {
        let (name, duty) = self
            .earliest_plan()
            .filter(|(_, plan)| plan.due_at <= now)
            .map(|(name, plan)| (name.clone(), plan.duty))?;
        self.running.insert(name.clone(), duty);
        Some((name, duty))
    }

    /// Records that a component's duty has ended, and schedules its repetition.
    pub fn end(&mut self, name: &str, now: Duration) {
        let duty = self.running.remove(name);
        if let Some(plan) = self.plans.get_mut(name).filter(|plan| Some(plan.duty) == duty) {
            plan.due_at = now + plan.interval;
        }
    }

    /// Returns the earliest plan whose duty need not wait for a running one. No duty may begin while a recovery runs.
    fn earliest_plan(&self) -> Option<(&String, &DutyPlan)> {
        if self.running.values().any(|&duty| duty == Duty::Recover) {
            return None;
        }

        let has_room = |plan: &DutyPlan| plan.duty == Duty::Recover || self.running.len() < PARALLEL_CHECKS_MAX;
        let ready = self
            .plans
            .iter()
            .filter(|(name, plan)| !self.running.contains_key(*name) && has_room(plan));
        ready.min_by_key(|(_, plan)| plan.due_at)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;
    use crate::installer::{FORMAT, Findings};
    use crate::model::release::{Kind, Release};

    fn record(number: u64, phase: Phase) -> Record {
        Record {
            format: FORMAT,
            ticket: number.into(),
            number,
            phase,
            release: Release::new("web", &number.to_string(), Kind::Archive),
            old_release: None,
            findings: Findings::default(),
            was_healthy: true,
            mark: None,
            recoveries: 0,
            members: Vec::new(),
        }
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn only_consecutive_failures_count_and_a_change_starts_afresh() {
        let mut records = vec![record(1, Phase::Installed)];
        let mut verdict = Verdict::default();
        let states = [false, true, false, false].map(|passes| {
            verdict = verdict.after(&records, if passes { Ok(()) } else { Err(anyhow!("down")) });
            describe(&records, &verdict, false).unwrap().state
        });
        assert_eq!(
            states,
            [Health::Healthy, Health::Healthy, Health::Healthy, Health::Unhealthy]
        );

        records.push(record(2, Phase::Installing));
        let mut state = |phase, was_healthy, is_changing| {
            records[1].phase = phase;
            records[1].was_healthy = was_healthy;
            describe(&records, &verdict, is_changing)
                .map(|component| (component.version, component.state))
                .unwrap()
        };
        assert_eq!(
            state(Phase::Installing, true, true),
            ("1".to_owned(), Health::Unhealthy)
        );
        assert_eq!(
            state(Phase::Installing, true, false),
            ("2".to_owned(), Health::Inconsistent)
        );
        assert_eq!(state(Phase::Installed, true, false), ("2".to_owned(), Health::Healthy));
        assert_eq!(state(Phase::Restored, true, false), ("1".to_owned(), Health::Healthy));
        assert_eq!(
            state(Phase::Restored, false, false),
            ("1".to_owned(), Health::Unhealthy)
        );
    }

    #[test]
    fn checks_begin_soon_and_only_some_run_at_once() {
        let mut tracker = Tracker::default();
        assert_eq!(tracker.due(), None);

        let observe = |tracker: &mut Tracker, name, now| tracker.observe(name, &[record(1, Phase::Installed)], now);
        for name in ["a", "b", "c", "d", "e"] {
            observe(&mut tracker, name, at(0));
        }

        assert_eq!(
            (tracker.next(at(1)), tracker.due()),
            (None, Some(FIRST_CHECK_DELAY_MAX))
        );
        assert_eq!(std::iter::from_fn(|| tracker.next(at(2))).count(), PARALLEL_CHECKS_MAX);

        tracker.end("a", at(3));
        tracker.end("b", at(3));
        observe(&mut tracker, "a", at(3));
        assert_eq!(
            (tracker.next(at(3)), tracker.due()),
            (Some(("e".to_owned(), Duty::Check)), Some(at(63)))
        );
    }

    #[test]
    fn recoveries_are_a_minute_apart_and_end_after_three() {
        let mut tracker = Tracker::default();
        let mut records = [record(1, Phase::Installing)];
        tracker.observe("web", &records, at(0));

        let mut times = Vec::new();
        while let Some(now) = tracker.due() {
            assert_eq!(tracker.next(now), Some(("web".to_owned(), Duty::Recover)));
            times.push(now);
            records[0].phase = Phase::Restoring;
            records[0].recoveries += 1;
            tracker.end("web", now);
            tracker.observe("web", &records, now);
        }

        assert_eq!(times, [0, 60, 120].map(at));
    }
}
