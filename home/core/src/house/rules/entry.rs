//! Defines `RuleEntry`, an automation rule together with its runtime state, and evaluates the conditions of rules.
//!
//! A rule's first condition is `when`. An ordinary rule runs when that becomes true. A rule with `keep` instead keeps
//! its *points* (values of devices) at their wanted values for as long as its conditions hold, which is an *episode*. A
//! report is *fresh* unless it is a replay of an earlier message.

use sha2::{Digest as _, Sha256};

use super::progress::RuleProgress;
use crate::devices::PointHandle;
use crate::house::causes::RuleChain;
use crate::house::{House, LivePoint};
use crate::model::Error;
use crate::model::Now;
use crate::model::point::{PointKind, Value};
use crate::model::rule::{Action, Condition, Rule};

/// The start of the year 2024 in Unix milliseconds. An earlier time means that the clock is not set: a machine without
/// a clock battery starts earlier, until NTP corrects it.
pub(super) const VALID_CLOCK_MIN: i64 = 1_704_067_200_000;

/// The result of a condition. The variants are ordered so that the minimum is the result of several conditions
/// together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Truth {
    False,
    /// The point has no value or is unavailable, or the clock is not set.
    Unknown,
    True,
}

/// A rule with its runtime state.
///
/// Its times are ticks, which are milliseconds on the monotonic clock. The times in `progress` are Unix time instead.
pub(super) struct RuleEntry {
    pub(super) name: String,
    pub(super) rule: Rule,
    /// The rule's actions, with each scene replaced by the values that it sets.
    pub(super) steps: Vec<Action>,
    /// The part of the state that is saved in the database.
    pub(super) progress: RuleProgress,
    /// True if `progress` has changed and must be saved.
    pub(super) is_dirty: bool,
    /// The time at which the rule must next be evaluated.
    pub(super) due_at: i64,
    /// The time at which `when` will have held for its duration. It is `progress.timer` in ticks.
    pub(super) timer: Option<i64>,
    /// True if the timer was started in this process. An older timer follows the wall clock, which NTP may still
    /// correct.
    pub(super) is_timer_exact: bool,
    /// True if the next time of day was computed with the present clock and place.
    pub(super) is_scheduled: bool,
    /// True if a replayed value has made `when` true. The next fresh report decides whether the rule runs.
    pub(super) is_armed: bool,
    /// True if a report has triggered the rule, and the rule has not been evaluated since.
    pub(super) is_triggered: bool,
    /// True if all conditions of a rule with `keep` are known to hold.
    pub(super) conditions_hold: bool,
    /// The point that has just made a condition true.
    pub(super) causing_point: Option<PointHandle>,
    /// The names of the rules that have led to this rule's present run.
    pub(super) chain: RuleChain,
    /// The time at which the rule last acted.
    pub(super) last_run_at: Option<i64>,
    /// The error if a condition no longer fits its point.
    pub(super) defect: Option<String>,
    /// An explanation, if a point's unit is no longer the unit of the rule's number for that point.
    pub(super) changed_unit: Option<String>,
    /// The time since which the rule has had a defect, or a wanted value that it cannot reach.
    pub(super) troubled_since: Option<i64>,
}

impl RuleEntry {
    /// Creates an entry without steps. The caller must then call [`Self::update`].
    pub(super) fn new(name: &str, rule: &Rule, progress: RuleProgress, now: Now) -> Self {
        Self {
            name: name.to_owned(),
            rule: rule.clone(),
            steps: Vec::new(),
            progress,
            is_dirty: false,
            due_at: now.ticks,
            timer: None,
            is_timer_exact: false,
            is_scheduled: false,
            is_armed: false,
            is_triggered: false,
            conditions_hold: false,
            causing_point: None,
            chain: RuleChain::new(),
            last_run_at: None,
            defect: None,
            changed_unit: None,
            troubled_since: None,
        }
    }

    /// Applies the version of the rule in new settings. Returns whether the rule has changed.
    pub(super) fn update(&mut self, house: &House, rule: &Rule) -> bool {
        let steps = rule.expanded_actions(&house.settings.extended);
        self.is_scheduled = false;
        if (rule, &steps) == (&self.rule, &self.steps) {
            return false;
        }

        // The first hash covers what decides when the rule runs, and the second covers the whole rule.
        let parts = [
            serde_json::json!((&rule.when, rule.keep, rule.paused)),
            serde_json::json!((rule, &steps)),
        ];
        let hashes = parts.map(|part| fingerprint(&part.to_string()));
        self.rule = rule.clone();
        self.steps = steps;
        // After a restart, the saved hashes show whether the progress belongs to this version of the rule.
        if hashes == self.progress.hashes {
            return false;
        }

        if hashes[0] != self.progress.hashes[0] {
            self.timer = None;
            self.progress.timer = None;
            // `next` is the next time at which one of the rule's conditions on the time becomes true.
            self.progress.next = None;
            self.is_armed = false;
        }

        self.end_episode(house, "the rule was changed");
        self.progress.hashes = hashes;
        self.progress.is_failing = false;
        self.is_dirty = true;
        self.defect = None;
        self.troubled_since = None;
        true
    }

    /// Returns the device id and point id of each point that the rule's conditions and actions name.
    pub(super) fn points(&self) -> impl Iterator<Item = (&String, &String)> {
        let tests = self.rule.point_tests().map(|(_, test)| (&test.device, &test.point));
        tests.chain(self.steps.iter().filter_map(Action::point))
    }

    /// Checks the rule against the present points, and updates `defect` and `changed_unit`.
    pub(super) fn check_points(&mut self, house: &House) {
        self.defect = self.rule.point_tests().find_map(|(position, test)| {
            let is_when = position == 0;
            let reason = match test.check(is_when, house).err()? {
                Error::NoDevice(_) | Error::NoPoint(_) => "it does not exist".to_owned(),
                error => error.to_string(),
            };
            Some(format!(
                "it cannot test {}: {reason}",
                house.point_title(&test.device, &test.point)
            ))
        });
        self.check_units(house);
    }

    pub(super) fn wake_at(&mut self, ticks: i64) {
        self.due_at = self.due_at.min(ticks);
    }

    /// Sets `is_armed` if a replayed `value` makes `when` true, and the `previous` value did not.
    pub(super) fn arm(&mut self, previous: Option<&Value>, value: &Value) {
        if let Condition::Point(test) = &self.rule.when {
            self.is_armed |= test.holds(value) && !previous.is_some_and(|previous| test.holds(previous));
        }
    }

    /// Records a fresh report for the condition at `position`, where 0 is `when`. Returns whether the rule must be
    /// evaluated.
    pub(super) fn on_report(
        &mut self,
        position: usize,
        handle: PointHandle,
        point: &LivePoint,
        previous: Option<&Value>,
    ) -> bool {
        let Some(Condition::Point(test)) = self.rule.conditions().nth(position) else {
            return false;
        };
        let [held_before, holds_now] =
            [previous, point.series.value.as_ref()].map(|value| value.map(|value| test.holds(value)));
        // An ordinary rule is triggered when `when` changes to true. A rule that is armed, or whose point is an event,
        // needs no such change (edge).
        let is_trigger = position == 0 && !self.rule.keep && holds_now.is_some();
        let needs_no_edge =
            is_trigger && (std::mem::take(&mut self.is_armed) || point.description.kind == PointKind::Event);

        let has_changed = held_before != holds_now;
        let becomes_true = holds_now == Some(true) && (needs_no_edge || has_changed);
        if becomes_true && (is_trigger || self.rule.keep) {
            self.causing_point = Some(handle);
            self.is_triggered = is_trigger;
            return true;
        }
        has_changed && (self.rule.keep || self.progress.timer.is_some())
    }

    /// Handles a step of the wall clock. A timer that was started in this process keeps its length, whereas older
    /// timers and times of day follow the clock.
    pub(super) fn on_clock_step(&mut self, now: Now) {
        self.is_scheduled = false;
        self.timer = self.timer.filter(|&end| self.is_timer_exact || end <= now.ticks);
        if let Some(end) = self.timer {
            self.progress.timer = Some(now.wall + end - now.ticks);
            self.is_dirty = true;
        }
    }
}

impl House {
    /// Evaluates a condition at the present time.
    pub(super) fn evaluate_condition(&self, condition: &Condition, now: Now) -> Truth {
        match condition {
            Condition::Point(test) => {
                let Ok((handle, point)) = self.find_point(&test.device, &test.point) else {
                    return Truth::Unknown;
                };
                match &point.series.value {
                    Some(value) if !test.holds(value) => Truth::False,
                    Some(_) if self.current_value(handle, now).is_some() => Truth::True,
                    _ => Truth::Unknown,
                }
            }
            _ if now.wall < VALID_CLOCK_MIN || self.calendar.is_none() => Truth::Unknown,
            Condition::Window(_) if self.window_start(condition, now).is_none() => Truth::False,
            _ => Truth::True,
        }
    }

    /// Returns the class, such as `motion`, of the point that a condition tests.
    pub(super) fn class_of(&self, condition: &Condition) -> Option<&str> {
        let Condition::Point(test) = condition else { return None };
        let (_, point) = self.find_point(&test.device, &test.point).ok()?;
        point.description.traits.class.as_deref()
    }

    /// Returns the time at which a condition's time window began, or `None` if the window is closed or the condition is
    /// not a window.
    pub(super) fn window_start(&self, condition: &Condition, now: Now) -> Option<i64> {
        let Condition::Window(window) = condition else {
            return None;
        };
        self.calendar.as_ref()?.window_start_at(window, now.wall)
    }

    /// Returns the first time after `after` at which a condition on the time becomes true.
    pub(super) fn next_time_true(&self, condition: &Condition, after: i64) -> Option<i64> {
        match condition {
            Condition::Point(_) => None,
            Condition::Window(window) => self.calendar.as_ref()?.next_window(window, after),
            Condition::Moment(moment) => self.calendar.as_ref()?.next_moment(moment, after),
        }
    }
}

/// Returns the first 16 hexadecimal digits of a text's SHA-256.
fn fingerprint(text: &str) -> String {
    let digest = Sha256::digest(text);
    let first = digest.first_chunk().expect("a SHA-256 has 32 bytes");
    format!("{:016x}", u64::from_be_bytes(*first))
}
