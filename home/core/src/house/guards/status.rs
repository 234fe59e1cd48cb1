//! Reports what the guards do: their status in the API, their notifications, and the owner's lifts.

use std::collections::BTreeMap;

use super::Since;
use super::plan::{Duty, Firmness};
use super::watch::Watch;
use crate::house::House;
use crate::house::rules::bool_labels;
use crate::model::channel::{Alert, Notification, NotificationCause};
use crate::model::command::Automation;
use crate::model::guard::LIFT_MAX;
use crate::model::point::Value;
use crate::model::rule::{Comparison, Condition, PointDescriptions as _, PointTarget};
use crate::model::status::{GuardState, GuardStatus};
use crate::model::{Error, Now, invalid};

impl Watch {
    fn status(&self, house: &House, now: Now) -> GuardStatus {
        let status = |state, detail: String, left: Option<i64>| GuardStatus {
            state,
            detail,
            until: left.filter(|&left| left > 0).map(|left| now.wall + left),
        };
        let target = &self.plan.target;
        let title = house.point_title(&target.device, &target.point);

        if let Some((since, duration)) = self.state.lift {
            let detail = "the owner has lifted it".to_owned();
            return status(GuardState::Lifted, detail, Some(since.left_of(duration, now)));
        }
        if let Some(trouble) = self.trouble(house) {
            return status(GuardState::Failing, trouble, None);
        }

        let left = self.time_left(now);
        match house.guards.vetoes.get(&self.index) {
            Some(veto) if veto.firmness == Firmness::Resting => {
                let detail = "its longest time is over, so rules and thermostats must wait".to_owned();
                status(GuardState::Watching, detail, left)
            }
            Some(veto) => {
                let detail = format!("it keeps {title} {}: {}", house.value_word(target), veto.reason);
                status(GuardState::Holding, detail, left)
            }
            None if left.is_some() => status(GuardState::Watching, "its longest time is running".to_owned(), left),
            None => status(GuardState::Watching, "it has no cause to act".to_owned(), None),
        }
    }
}

impl House {
    pub(in crate::house) fn guard_statuses(&self, now: Now) -> BTreeMap<&str, GuardStatus> {
        let watches = self.guards.watches.iter();
        let of_guards = watches.filter(|watch| matches!(watch.plan.owner, Automation::Guard(_)));
        of_guards
            .map(|watch| (watch.plan.owner.name(), watch.status(self, now)))
            .collect()
    }

    /// Lifts a guard for some milliseconds, and returns its status.
    pub(in crate::house) fn lift_guard(&mut self, name: &str, duration: i64, now: Now) -> Result<GuardStatus, Error> {
        let owner = Automation::Guard(name.to_owned());
        let watch = self.guards.watches.iter_mut().find(|watch| watch.plan.owner == owner);
        let watch = watch.ok_or(Error::NoGuard)?;
        if duration != 0 && !(1000..=LIFT_MAX).contains(&duration) {
            return Err(invalid(
                "for",
                "use milliseconds, from 1000 (a second) to 7 days, or 0 to end the lift",
            ));
        }

        watch.state.lift = Some((Since::new(now), duration));
        self.guards.awake.insert(watch.index);
        self.run_rules(now);
        self.guard_statuses(now).remove(name).ok_or(Error::NoGuard)
    }

    /// Returns each automation whose watch does not work, with an explanation.
    pub(in crate::house) fn watch_troubles(&self) -> impl Iterator<Item = (&Automation, String)> {
        let watches = self.guards.watches.iter();
        watches.filter_map(|watch| Some((&watch.plan.owner, watch.trouble(self)?)))
    }

    /// Returns an explanation if a watch of a rule does not work.
    pub(in crate::house) fn watch_trouble_of(&self, rule: &str) -> Option<String> {
        let is_own = |watch: &&Watch| matches!(&watch.plan.owner, Automation::Rule(name) if name == rule);
        self.guards
            .watches
            .iter()
            .filter(is_own)
            .find_map(|watch| watch.trouble(self))
    }

    /// Returns the owner and the point of each watch, with what the owner owes to that point.
    pub(in crate::house) fn watched_points(&self) -> impl Iterator<Item = (&Automation, &PointTarget, Option<Duty>)> {
        let plans = self.guards.watches.iter().map(|watch| &watch.plan);
        plans.map(|plan| (&plan.owner, &plan.target, plan.duty))
    }

    /// Returns whether the target turns on or opens a point that can be turned off.
    pub(in crate::house) fn is_on_value(&self, target: &PointTarget) -> bool {
        let Ok(description) = self.description(&target.device, &target.point) else {
            return false;
        };
        description.off_value().is_some_and(|off| !off.matches(&target.value)) && !description.is_stop(&target.value)
    }

    /// Returns the word for a target's value in "it keeps the heater off".
    pub(super) fn value_word(&self, target: &PointTarget) -> String {
        let description = self.description(&target.device, &target.point).ok();
        let component = description.and_then(|description| description.traits.component.as_deref());
        match (&target.value, component) {
            (Value::Bool(is_on), Some("lock")) => ["unlocked", "locked"][usize::from(*is_on)].to_owned(),
            (Value::Bool(is_on), Some("valve")) => ["closed", "open"][usize::from(*is_on)].to_owned(),
            (Value::Bool(is_on), _) => ["off", "on"][usize::from(*is_on)].to_owned(),
            (Value::Text(action), Some("cover")) if action == "close" => "closed".to_owned(),
            (Value::Text(text), _) => text.clone(),
            (Value::Number(number), _) => format!("at {number}"),
        }
    }

    /// Says that a cause holds.
    pub(super) fn describe_cause(&self, condition: &Condition) -> String {
        let Condition::Point(test) = condition else {
            return "it is within its times".to_owned();
        };

        let title = self.point_title(&test.device, &test.point);
        let description = self.description(&test.device, &test.point).ok();
        match (&test.comparison, description.and_then(|it| it.alarm(&self.settings))) {
            (Comparison::Is(Value::Bool(true)), Some(alarm)) => {
                format!("{title} signals an alarm ({})", alarm.summary().to_lowercase())
            }
            (Comparison::Is(Value::Bool(is_on)), _) => {
                format!(
                    "{title} is {}",
                    bool_labels(self.class_of(condition))[usize::from(*is_on)]
                )
            }
            (Comparison::Is(Value::Text(text)), _) => format!("{title} is {text}"),
            (Comparison::Is(Value::Number(number)), _) => format!("{title} is {number}"),
            (Comparison::Above(limit), _) => format!("{title} is above {limit}"),
            (Comparison::Below(limit), _) => format!("{title} is below {limit}"),
            (Comparison::Lost(true), _) => format!("{title} is lost"),
            (Comparison::Lost(false) | Comparison::Changes, _) => format!("{title} has a value"),
        }
    }

    pub(super) fn describe_failure(&self, target: &PointTarget, problem: &str) -> String {
        let title = self.point_title(&target.device, &target.point);
        format!("{title} is not {}: {problem}", self.value_word(target))
    }

    /// Says that a person has set a point against a hold with this reason.
    pub(super) fn describe_overruling(&self, target: &PointTarget, reason: &str) -> String {
        let title = self.point_title(&target.device, &target.point);
        format!(
            "{title} was set by hand, and is not {} although {reason}",
            self.value_word(target)
        )
    }

    /// Notifies of a change against the watch at `index`, which either `stands` or is being undone.
    pub(super) fn notify_of_change(
        &mut self,
        owner: &Automation,
        target: &PointTarget,
        stands: bool,
        index: usize,
        now: Now,
    ) {
        let point = self.point_title(&target.device, &target.point);
        let word = self.value_word(target);
        let reason = self.guards.vetoes.get(&index).map_or("", |veto| &veto.reason);
        let (verdict, text) = if stands {
            ("was overruled", self.describe_overruling(target, reason))
        } else {
            (
                "has acted",
                format!("{point} changed by itself or by hand, and is kept {word}: {reason}"),
            )
        };
        self.notify_about(owner, target, Alert::Rule, verdict, text, now);
    }

    /// Reports that an automation does not work.
    pub(super) fn report_trouble(&mut self, owner: &Automation, target: &PointTarget, trouble: &str, now: Now) {
        let is_reported_by_rule =
            matches!(owner, Automation::Rule(rule) if self.report_rule_failure(rule, trouble, now));
        if !is_reported_by_rule {
            self.notify_about(owner, target, Alert::Rule, "fails", trouble.to_owned(), now);
        }
    }

    /// Reports that an automation does not work, and that harm may follow.
    pub(super) fn raise_alarm(&mut self, owner: &Automation, target: &PointTarget, trouble: &str, now: Now) {
        self.set_rule_failing(owner, true);
        self.notify_about(owner, target, Alert::Alarm, "fails", trouble.to_owned(), now);
    }

    fn notify_about(
        &mut self,
        owner: &Automation,
        target: &PointTarget,
        alert: Alert,
        verdict: &str,
        text: String,
        now: Now,
    ) {
        let title = format!("{} {verdict}", self.settings.automation_heading(owner));
        self.warnings
            .push(format!("the {} {} {verdict}: {text}", owner.kind(), owner.name()));

        let notification = Notification {
            rule: matches!(owner, Automation::Rule(_)).then(|| owner.name().to_owned()),
            device: Some(target.device.clone()),
            point: Some(target.point.clone()),
            ..Notification::new(NotificationCause::Alert(alert), title, text, now.wall)
        };
        self.channels.enqueue(&notification, |_, channel| channel.wants(alert));
    }
}
