//! Defines `RuleEntry`, an automation rule together with its runtime state.
//!
//! An ordinary rule runs when one of its triggers, listed in `when`, becomes true. A rule with `keep` instead keeps its
//! points at their wanted values for as long as its conditions hold.

use sha2::{Digest as _, Sha256};

use super::duties::RuleDuty;
use super::progress::{RuleProgress, TriggerState};
use crate::devices::PointHandle;
use crate::house::causes::RuleChain;
use crate::house::{House, LivePoint};
use crate::model::Error;
use crate::model::Now;
use crate::model::point::{PointKind, Value};
use crate::model::rule::{Action, Comparison, Condition, Rule};

/// A rule with its runtime state.
///
/// Its times are ticks. The times in `progress` are Unix time instead.
pub(super) struct RuleEntry {
    pub(super) name: String,
    pub(super) rule: Rule,
    /// The rule's actions, with each scene replaced by the values that it sets.
    pub(super) steps: Vec<Action>,
    /// The rule's duties towards the points that it turns on.
    pub(super) duties: Vec<RuleDuty>,
    /// The part of the state that is saved in the database.
    pub(super) progress: RuleProgress,
    /// True if `progress` has changed and must be saved.
    pub(super) is_dirty: bool,
    /// The time at which the rule must next be evaluated.
    pub(super) due_at: i64,
    /// True if all conditions of a rule with `keep` are known to hold.
    pub(super) conditions_hold: bool,
    /// True if the conditions hold by saved values, and the rule waits for fresh ones after a start of the module.
    pub(super) awaits_fresh_values: bool,
    /// The point that has just changed a condition, with the position of that condition.
    pub(super) causing_point: Option<(PointHandle, usize)>,
    /// The names of the rules that have led to this rule's present run.
    pub(super) chain: RuleChain,
    /// The names of the rules that have led to the end of this rule's last episode.
    pub(super) ending_chain: RuleChain,
    /// The time at which the rule last acted.
    pub(super) last_run_at: Option<i64>,
    /// The error if a point is gone, or a condition no longer fits its point.
    pub(super) defect: Option<String>,
    /// An explanation, if a point's unit is no longer the unit of the rule's number for that point.
    pub(super) changed_unit: Option<String>,
    /// True if the rule has `keep`, and only points whose loss it tests for have changed their units. The rule then
    /// takes them for lost instead of stopping, because it probably protects something.
    pub(super) is_lost_by_unit: bool,
    /// The time since which the rule has had a defect, or a wanted value that it cannot reach.
    pub(super) troubled_since: Option<i64>,
}

impl RuleEntry {
    /// Creates an entry without steps. The caller must then call [`Self::update`].
    pub(super) fn new(name: &str, rule: &Rule, mut progress: RuleProgress, now: Now) -> Self {
        progress.set_trigger_count(rule.when.len());
        // If the clock has been set back, the last run counts as having just happened.
        let last_run_at = progress
            .last_run
            .map(|wall| now.ticks - now.wall.saturating_sub(wall).max(0));

        Self {
            name: name.to_owned(),
            rule: rule.behaviour(),
            steps: Vec::new(),
            duties: Vec::new(),
            progress,
            is_dirty: false,
            due_at: now.ticks,
            conditions_hold: false,
            awaits_fresh_values: false,
            causing_point: None,
            chain: RuleChain::new(),
            ending_chain: RuleChain::new(),
            last_run_at,
            defect: None,
            changed_unit: None,
            is_lost_by_unit: false,
            troubled_since: None,
        }
    }

    /// Applies the version of the rule in new settings. Returns whether the rule has changed.
    pub(super) fn update(&mut self, house: &House, rule: &Rule) -> bool {
        let rule = &rule.behaviour();
        let steps = rule.expanded_actions(&house.settings);
        self.progress
            .triggers_mut()
            .for_each(|trigger| trigger.is_scheduled = false);
        if (rule, &steps) == (&self.rule, &self.steps) {
            return false;
        }

        // The first hash covers what decides when the rule runs, and the second covers the whole rule.
        let when = match &*rule.when {
            [trigger] => serde_json::json!(trigger),
            triggers => serde_json::json!(triggers),
        };
        let parts = [
            serde_json::json!((when, rule.keep, rule.paused)),
            serde_json::json!((rule, &steps)),
        ];
        let hashes = parts.map(|part| fingerprint(&part.to_string()));
        self.rule = rule.clone();
        self.steps = steps;
        self.progress.set_trigger_count(rule.when.len());
        // After a restart, the saved hashes show whether the progress belongs to this version of the rule.
        if hashes == self.progress.hashes {
            return false;
        }

        if hashes[0] != self.progress.hashes[0] {
            self.progress.triggers_mut().for_each(TriggerState::reset);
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
        let sources = self.steps.iter().filter_map(|step| match step {
            Action::Copy { from, .. } => Some((&from.device, &from.point)),
            _ => None,
        });
        tests.chain(sources).chain(self.steps.iter().filter_map(Action::point))
    }

    /// Checks the rule against the present points, and updates `defect` and `changed_unit`.
    pub(super) fn check_points(&mut self, house: &House) {
        self.defect = self.rule.point_tests().find_map(|(position, test)| {
            let reason = match test.check(self.rule.is_report_trigger(position), house).err()? {
                // A point that is gone is lost, so such a test still works.
                Error::NoDevice(_) | Error::NoPoint(_) if test.is_loss() => return None,
                Error::NoDevice(_) | Error::NoPoint(_) => "it does not exist".to_owned(),
                error => error.to_string(),
            };
            Some(format!(
                "it cannot test {}: {reason}",
                house.point_title(&test.device, &test.point)
            ))
        });

        let is_untested =
            |ids: &(&String, &String)| self.rule.point_tests().all(|(_, it)| (&it.device, &it.point) != *ids);
        let missing = self
            .points()
            .filter(is_untested)
            .find(|(device, point)| house.find_point(device, point).is_err());
        let missing = missing.map(|(device, point)| format!("{}: it does not exist", house.point_title(device, point)));
        self.defect = self.defect.take().or(missing);
        self.check_units(house);
    }

    /// Returns whether the trigger at `position` is an event, such as the press of a button.
    pub(super) fn is_event_trigger(&self, house: &House, position: usize) -> bool {
        self.rule.when[position].point_tests().any(|test| house.is_event(test))
    }

    pub(super) fn wake_at(&mut self, ticks: i64) {
        self.due_at = self.due_at.min(ticks);
    }

    /// Arms a trigger if a replayed `value` makes it true, and the `previous` value did not. `number` is the number of
    /// the test in `Rule::point_tests`.
    pub(super) fn arm(&mut self, number: usize, previous: Option<&Value>, value: &Value) {
        if let Some((position, test)) = self.rule.point_tests().nth(number)
            && self.rule.is_report_trigger(position)
        {
            let is_new_value = test.comparison == Comparison::Changes && previous != Some(value);
            let becomes_true = is_new_value || (test.holds(value) && !previous.is_some_and(|it| test.holds(it)));
            self.progress.trigger(position).is_armed |= becomes_true;
        }
    }

    /// Records a fresh report for the test with this `number` in `Rule::point_tests`. Returns whether the rule must be
    /// evaluated.
    pub(super) fn on_report(
        &mut self,
        number: usize,
        handle: PointHandle,
        point: &LivePoint,
        previous: Option<&Value>,
    ) -> bool {
        let Some((position, test)) = self.rule.point_tests().nth(number) else {
            return false;
        };
        let [held_before, holds_now] =
            [previous, point.series.value.as_ref()].map(|value| value.map(|value| test.holds(value)));
        let is_new_value = test.comparison == Comparison::Changes && previous != point.series.value.as_ref();
        let has_changed = held_before != holds_now || is_new_value;

        // These rules and triggers follow the state of their conditions, so any change matters. Only a rule with
        // `restore` acts when a condition ends.
        if self.rule.keep || self.rule.when.get(position).is_some_and(Condition::is_derived) {
            if has_changed && (holds_now == Some(true) || self.rule.restore) {
                self.causing_point = Some((handle, position));
            }
            return has_changed;
        }

        // The further conditions of an ordinary rule are only tested when it runs.
        if position >= self.rule.when.len() {
            return false;
        }

        // An ordinary rule runs when a trigger changes to true. A trigger that is armed, or whose point is an event,
        // needs no such change (edge).
        let trigger = self.progress.trigger(position);
        let needs_no_edge = holds_now.is_some()
            && (std::mem::take(&mut trigger.is_armed) || point.description.kind == PointKind::Event);
        if holds_now == Some(true) && (needs_no_edge || has_changed) {
            self.causing_point = Some((handle, position));
            trigger.is_triggered = true;
            return true;
        }
        has_changed && trigger.timer.is_some()
    }

    /// Handles a step of the wall clock. A timer that was started in this process keeps its length, whereas older
    /// timers and times of day follow the clock.
    pub(super) fn on_clock_step(&mut self, now: Now) {
        for trigger in self.progress.triggers_mut() {
            trigger.is_scheduled = false;
            trigger.timer_ticks = trigger
                .timer_ticks
                .filter(|&end| trigger.is_timer_exact || end <= now.ticks);
            if let Some(end) = trigger.timer_ticks {
                trigger.timer = Some(now.wall + end - now.ticks);
                self.is_dirty = true;
            }
        }
    }
}

/// Returns the first 16 hexadecimal digits of a text's SHA-256.
fn fingerprint(text: &str) -> String {
    let digest = Sha256::digest(text);
    let first = digest.first_chunk().expect("a SHA-256 has 32 bytes");
    format!("{:016x}", u64::from_be_bytes(*first))
}
