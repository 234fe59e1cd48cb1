//! Builds the status of each automation rule for the API: what the rule is doing, or why it does not act.

use std::collections::BTreeMap;

use super::conditions::{Truth, VALID_CLOCK_MIN};
use super::entry::RuleEntry;
use super::progress::{RUNS_MAX, RunRecord};
use crate::house::House;
use crate::model::point::Value;
use crate::model::rule::{Action, Comparison, Condition, PointTest};
use crate::model::settings::Settings;
use crate::model::status::{RuleState, RuleStatus, RunOutcome};
use crate::model::{Error, Now};

/// Returns the message for rules that were stopped because they trigger each other or themselves.
pub(super) fn loop_message(names: &[String], settings: &Settings) -> String {
    let names = Vec::from_iter(names.iter().map(|name| settings.rule_title(name)));
    match &*names {
        [first @ .., last] if !first.is_empty() => {
            format!(
                "the rules {:.1000} and {last} trigger each other, and were stopped: change one",
                first.join(", ")
            )
        }
        _ => format!(
            "the rule {} triggers itself, and was stopped: change it",
            names.concat()
        ),
    }
}

/// Joins the reasons why the alternatives of "any of" do not hold. Only the first few are spelled out.
fn join_reasons(mut reasons: Vec<String>) -> String {
    const REASONS_MAX: usize = 3;

    if reasons.len() > REASONS_MAX {
        reasons.truncate(REASONS_MAX - 1);
        reasons.push("no other alternative holds".to_owned());
    }
    reasons.join(", and ")
}

/// Returns the words that describe the values `false` and `true` of a point with the given class.
pub(in crate::house) fn bool_labels(class: Option<&str>) -> [&'static str; 2] {
    match class.unwrap_or_default() {
        "door" | "garage_door" | "window" | "opening" => ["closed", "open"],
        "motion" | "occupancy" | "presence" | "moisture" | "smoke" | "gas" => ["clear", "detected"],
        _ => ["off", "on"],
    }
}

impl RuleEntry {
    /// Returns the rule's status, with at most `runs` of its latest runs.
    fn status(&self, house: &House, runs: usize, now: Now) -> RuleStatus {
        let goal_retries = self.goals().iter().filter_map(|goal| goal.retry);
        let restoration_retries = house
            .holds
            .restorations_of(&self.name)
            .filter_map(|(_, it)| it.retry_at);
        let wake_times = goal_retries
            .chain(restoration_retries)
            .chain(self.progress.running_timer(now))
            .filter(|&ticks| ticks > now.ticks);
        let next = wake_times
            .min()
            .map(|ticks| now.wall + ticks - now.ticks)
            .or(self.lingers_until(house))
            .or(self.progress.next_time());
        let (state, detail) = self.state(house, now);
        RuleStatus {
            state,
            detail,
            next,
            runs: self.progress.runs.iter().take(runs).map(RunRecord::view).collect(),
        }
    }

    /// Returns the Unix time at which the rule will restore earlier values, if it is waiting to do so.
    fn lingers_until(&self, house: &House) -> Option<i64> {
        house.holds.claims_of(&self.name).find_map(|claim| claim.ends_at)
    }

    /// Returns the rule's state, and an explanation for the user.
    pub(super) fn state(&self, house: &House, now: Now) -> (RuleState, String) {
        let last_run = self
            .progress
            .runs
            .iter()
            .map(RunRecord::view)
            .find(|run| run.result != RunOutcome::Skipped);
        let (result, detail) = last_run.map_or((None, None), |run| (Some(run.result), run.detail));

        let (state, text) = if self.rule.paused {
            (RuleState::Paused, "it is paused")
        } else if !self.progress.loop_of.is_empty() {
            return (
                RuleState::Stopped,
                loop_message(&self.progress.loop_of, &house.settings),
            );
        } else if let Some(change) = &self.changed_unit {
            // A point's unit is no longer that of the rule's number for it.
            return (RuleState::Stopped, change.clone());
        } else if let Some(trouble) = house
            .watch_trouble_of(&self.name)
            .or_else(|| self.describe_trouble(house, now))
        {
            return (RuleState::Failing, trouble);
        } else if let Some(reason) = self.held_back_by() {
            return (RuleState::Waiting, reason.to_owned());
        } else if result == Some(RunOutcome::Running) {
            (RuleState::Acting, "it waits for its devices to confirm")
        } else if house.holds.restorations_of(&self.name).next().is_some() {
            (RuleState::Acting, "it restores the earlier values")
        } else if self.lingers_until(house).is_some() {
            (
                RuleState::Waiting,
                "its conditions have ended, and it waits to restore the earlier values",
            )
        } else if self.progress.running_timer(now).is_some() {
            (RuleState::Waiting, "its condition has not held for long enough")
        } else if self.progress.is_failing && result >= Some(RunOutcome::Failed) {
            // The outcomes from `Failed` on are `Failed`, `Missed` and `Stopped`.
            return (RuleState::Failing, detail.unwrap_or_default());
        } else if self.rule.when.len() > 1 {
            let obstacle = house.explain_unmet_condition(self.rule.only_if.iter(), now);
            return (
                RuleState::Idle,
                obstacle.unwrap_or_else(|| "it waits for one of its triggers".to_owned()),
            );
        } else if !self.rule.keep && self.progress.next_time().is_some() && now.wall >= VALID_CLOCK_MIN {
            (RuleState::Waiting, "it waits for its time")
        } else if matches!(&*self.rule.when, [Condition::Point(test)] if house.is_event(test)) {
            let obstacle = house.explain_unmet_condition(self.rule.only_if.iter(), now);
            return (
                RuleState::Idle,
                obstacle.unwrap_or_else(|| "it waits for its event".to_owned()),
            );
        } else if let Some(obstacle) = house.explain_unmet_condition(self.rule.conditions(), now) {
            return (RuleState::Idle, obstacle);
        } else if self
            .rule
            .point_tests()
            .any(|(_, test)| test.comparison == Comparison::Changes)
        {
            (RuleState::Idle, "it waits for a change")
        } else if !self.rule.keep {
            (
                RuleState::Idle,
                "its condition holds already, and it runs only when that becomes true",
            )
        } else if result == Some(RunOutcome::Overridden) {
            // A later change has replaced the value that the rule was trying to set.
            return (RuleState::Idle, detail.unwrap_or_default());
        } else if self.progress.episode.is_none() {
            (
                RuleState::Waiting,
                "the module has just started, and waits for fresh values",
            )
        } else if let Some(lost) = self
            .steps
            .iter()
            .filter_map(Action::target)
            .find(|target| !house.has_value(target))
        {
            let title = house.point_title(&lost.device, &lost.point);
            return (
                RuleState::Idle,
                format!("{title} was set otherwise after the rule had acted, which stands"),
            );
        } else if house.holds.claims_of(&self.name).next().is_some() {
            (
                RuleState::Done,
                "it has acted, and restores the earlier values when its conditions end",
            )
        } else {
            (
                RuleState::Done,
                "it has acted, and does so again when its conditions next begin to hold",
            )
        };
        (state, text.to_owned())
    }
}

impl House {
    /// Returns the status of each rule with its last run.
    pub(in crate::house) fn rule_statuses(&self, now: Now) -> BTreeMap<&String, RuleStatus> {
        self.rules
            .entries
            .iter()
            .map(|entry| (&entry.name, entry.status(self, 1, now)))
            .collect()
    }

    pub(in crate::house) fn rule_status(&self, name: &str, now: Now) -> Result<RuleStatus, Error> {
        let index = self.rules.position(name).ok_or(Error::NoRule)?;
        Ok(self.rules.entries[index].status(self, RUNS_MAX, now))
    }

    /// Resumes a stopped rule, and returns its status. This resumes all rules of the loop in which it was stopped, and
    /// accepts the new units of its points.
    pub(in crate::house) fn resume_rule(&mut self, name: &str, now: Now) -> Result<RuleStatus, Error> {
        let members = self
            .rules
            .entries
            .iter_mut()
            .filter(|entry| entry.progress.loop_of.iter().any(|member| member == name));
        members.for_each(RuleEntry::resume);

        if let Some(index) = self.rules.position(name) {
            self.rules.entries[index].accept_units();
            self.rules.is_index_stale = true;
        }

        self.rules.wake_all();
        self.run_rules(now);
        self.rule_status(name, now)
    }

    /// Explains the first condition that is false or, failing that, the first that is unknown. Returns `None` if all
    /// hold.
    pub(super) fn explain_unmet_condition<'a>(
        &self,
        conditions: impl Iterator<Item = &'a Condition>,
        now: Now,
    ) -> Option<String> {
        let (condition, truth) = conditions
            .map(|condition| (condition, self.evaluate_condition(condition, now)))
            .filter(|&(_, truth)| truth != Truth::True)
            .min_by_key(|&(_, truth)| truth)?;

        if let Condition::Any(any) = condition {
            let decisive = any
                .alternatives
                .iter()
                .filter(|it| self.evaluate_condition(it, now) == truth);
            let reasons = decisive.filter_map(|it| self.explain_unmet_condition(std::slice::from_ref(it).iter(), now));
            return Some(join_reasons(Vec::from_iter(reasons)));
        }

        let Condition::Point(PointTest { device, point, comparison, .. }) = condition else {
            let text = match truth {
                Truth::False => "it is outside its times or days",
                _ if now.wall < VALID_CLOCK_MIN => "the module's clock is not set",
                _ => "the module does not know the home's time zone",
            };
            return Some(text.to_owned());
        };

        let title = self.point_title(device, point);
        Some(match (self.unreachable_reason(device, point, now), truth, comparison) {
            (_, Truth::False, Comparison::Lost(true)) => format!("{title} is not lost"),
            (_, Truth::False, Comparison::Lost(false)) => format!("{title} is lost"),
            (.., Comparison::Lost(_)) => format!("the module has just started, and waits for {title}"),
            (Some(absence), ..) => format!("{title}: {absence}"),
            (_, Truth::Unknown, _) | (.., Comparison::Changes) => format!("{title} has no current value"),
            (.., Comparison::Above(limit)) => format!("{title} is not above {limit}"),
            (.., Comparison::Below(limit)) => format!("{title} is not below {limit}"),
            (.., Comparison::Is(Value::Bool(wanted))) => {
                format!(
                    "{title} is {}",
                    bool_labels(self.class_of(condition))[usize::from(!wanted)]
                )
            }
            (.., Comparison::Is(value)) => format!("{title} is not {}", serde_json::json!(value)),
        })
    }
}
