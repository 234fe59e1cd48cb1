//! Finds out and reports what keeps a watch, or the automation that owns it, from working.

use std::mem;

use super::Watch;
use crate::house::House;
use crate::house::guards::{Duty, Firmness};
use crate::house::rules::{TROUBLE_GRACE_PERIOD, Truth};
use crate::model::Now;
use crate::model::command::Automation;

/// The time for which a rule that cools, drains or keeps frost away may be blind before that is an alarm, in
/// milliseconds. It covers the restart of a bridge.
const VITAL_GRACE_PERIOD: i64 = 20_000;

/// The milliseconds within which a point that loses its safe value again has *relapsed*.
pub(super) const RELAPSE_TIME: i64 = 30_000;

/// The number of relapses in a row from which the watch fails, although the device confirms each command.
const RELAPSES_MAX: u32 = 5;

impl Watch {
    /// Finds out whether the owner is blind. `defect` explains why it would be even with its sensors.
    pub(super) fn review_sensors(&mut self, house: &House, defect: Option<String>, applies: bool, now: Now) {
        let losses = self.plan.losses.iter().filter(|_| applies);
        let lost = losses
            .clone()
            .find(|test| house.evaluate_test(test, now) == Truth::True);
        let lost = lost.map(|test| format!("{} is lost, so", house.point_title(&test.device, &test.point)));
        self.blindness = defect
            .filter(|_| applies)
            .map(|defect| format!("{defect}. Until then,"))
            .or(lost);

        if let Some(time) = losses.filter_map(|test| house.next_loss(test, now)).min() {
            self.wake_in(time - now.wall, now);
        }
    }

    /// Returns the reason why the point does not keep its safe value, if it does not.
    pub(in crate::house::guards) fn problem(&self) -> Option<&'static str> {
        let relapse = (self.relapses.0 >= RELAPSES_MAX).then_some("something keeps changing it back");
        self.pursuit.problem.or(relapse)
    }

    /// Returns an explanation of what keeps the watch or its owner from working, if anything does.
    pub(in crate::house::guards) fn trouble(&self, house: &House) -> Option<String> {
        let veto = house.guards.vetoes.get(&self.index);
        let overruled = veto.filter(|veto| self.state.has_yielded && veto.firmness >= Firmness::Alarm);
        let overruled = overruled.map(|veto| house.describe_overruling(&veto.target, &veto.reason));
        overruled.or_else(|| self.failure(house))
    }

    /// Works like `trouble`, but leaves out a person's decision, which is reported at once.
    fn failure(&self, house: &House) -> Option<String> {
        let target = &self.plan.target;
        let title = || house.point_title(&target.device, &target.point);
        if self.state.lift.is_some() {
            return None;
        }
        if house.find_point(&target.device, &target.point).is_err() {
            return Some(format!("{} does not exist", title()));
        }
        if let Some(problem) = self.problem() {
            return Some(house.describe_failure(target, problem));
        }

        let blindness = self.blindness.as_ref()?;
        let is_limit_of_rule = self.plan.duty.is_none() && matches!(self.plan.owner, Automation::Rule(_));
        if is_limit_of_rule && house.is_demanded(target) {
            None
        } else if house.guards.vetoes.contains_key(&self.index) && !self.state.has_yielded {
            Some(format!("{blindness} it keeps {} {}", title(), house.value_word(target)))
        } else {
            Some(format!("{blindness} it leaves {} as it is: check it yourself", title()))
        }
    }

    /// Reports a failure once it has lasted.
    pub(super) fn watch_trouble(&mut self, house: &mut House, now: Now) {
        let calm_in = self.relapses.1 + RELAPSE_TIME - now.ticks;
        if calm_in <= 0 {
            self.relapses.0 = 0;
        } else if self.relapses.0 >= RELAPSES_MAX {
            self.wake_in(calm_in, now);
        }

        let Some(failure) = self.failure(house) else {
            self.troubled_since = None;
            // After a start, the sensors have time to reconnect, during which nobody knows whether they are lost.
            let is_known = || {
                self.plan
                    .losses
                    .iter()
                    .all(|test| house.evaluate_test(test, now) != Truth::Unknown)
            };
            if self.state.is_reported && is_known() {
                self.state.is_reported = false;
                house.set_rule_failing(&self.plan.owner, false);
            }
            return;
        };

        let is_vital = self.plan.duty == Some(Duty::Vital) && self.blindness.is_some();
        let grace = if is_vital {
            VITAL_GRACE_PERIOD
        } else {
            TROUBLE_GRACE_PERIOD
        };
        let left = *self.troubled_since.get_or_insert(now.ticks) + grace - now.ticks;
        self.wake_in(left, now);
        if left > 0 || mem::replace(&mut self.state.is_reported, true) {
            return;
        }

        let (owner, target) = (&self.plan.owner, &self.plan.target);
        let is_rule = matches!(owner, Automation::Rule(_));
        let must_run = self.blindness.is_some() && house.is_on_value(target);
        if is_vital || must_run || (self.problem().is_some() && !is_rule) {
            house.raise_alarm(owner, target, &failure, now);
        } else {
            house.report_trouble(owner, target, &failure, now);
        }
    }
}
