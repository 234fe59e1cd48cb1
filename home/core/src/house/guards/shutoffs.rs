//! Turns a point off once, however long that takes. A later change by anybody ends the attempt.

use std::mem;

use serde::{Deserialize, Serialize};

use super::pursuit::{Pace, Progress, Pursuit};
use super::vetoes::Sender;
use crate::devices::PointHandle;
use crate::house::House;
use crate::house::causes::ChangeSource;
use crate::house::rules::TROUBLE_GRACE_PERIOD;
use crate::model::Now;
use crate::model::command::Automation;
use crate::model::rule::PointTarget;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Shutoff {
    /// The automation in whose name the commands are sent. It may have been deleted.
    owner: Automation,
    target: PointTarget,
    /// True if it has been reported that the shutoff does not succeed.
    #[serde(default)]
    is_reported: bool,
    #[serde(skip)]
    pursuit: Pursuit,
    /// The time of the first look at the shutoff, on the monotonic clock.
    #[serde(skip)]
    began_at: Option<i64>,
}

impl Shutoff {
    pub(super) fn new(owner: Automation, target: PointTarget) -> Self {
        Self {
            owner,
            target,
            is_reported: false,
            pursuit: Pursuit::default(),
            began_at: None,
        }
    }

    /// Takes the next step. Returns whether the shutoff goes on.
    fn advance(&mut self, house: &mut House, now: Now) -> bool {
        let PointTarget { device, point, .. } = &self.target;
        let is_new = self.began_at.is_none();
        let report_at = *self.began_at.get_or_insert(now.ticks) + TROUBLE_GRACE_PERIOD;

        // A device that was off when it left may be put to another use before it returns.
        let has_left_off = house.is_connected()
            && house.unreachable_reason(device, point, now).is_some()
            && house.has_value(&self.target);
        let is_overruled = house.veto_against(&self.target, Sender::Rule).is_some();
        if has_left_off || is_overruled || house.find_point(device, point).is_err() {
            return false;
        }

        if is_new && !house.has_value(&self.target) {
            house.postpone_duties(&self.target, &self.owner);
        }
        let had_sent = self.pursuit.has_sent();
        let Progress::Waiting(due) = self
            .pursuit
            .advance(house, &self.target, &self.owner, Pace::Patient, now)
        else {
            if had_sent {
                house.record_safe_value(&self.owner, &self.target, now);
            }
            return false;
        };
        house.guards.wake_at(due);

        if now.ticks < report_at {
            house.guards.wake_at(report_at);
        } else if let Some(problem) = self.pursuit.problem.filter(|_| !self.is_reported) {
            self.is_reported = true;
            house.guards.is_dirty = true;
            let failure = house.describe_failure(&self.target, problem);
            house.report_trouble(&self.owner, &self.target, &failure, now);
        }
        true
    }
}

impl House {
    /// Gives a point the target's value in the name of a rule. A command that the rule has just sent is the first try.
    pub(in crate::house) fn shut_off(&mut self, rule: &str, target: PointTarget) {
        let guards = &mut self.guards;
        guards.shutoffs.retain(|other| !other.target.has_same_point(&target));
        guards
            .shutoffs
            .push(Shutoff::new(Automation::Rule(rule.to_owned()), target));
        guards.are_others_awake = true;
        guards.is_dirty = true;
    }

    fn end_shutoffs_where(&mut self, has_ended: impl Fn(&PointTarget) -> bool) {
        let ended = self
            .guards
            .shutoffs
            .extract_if(.., |shutoff| has_ended(&shutoff.target));
        self.guards.is_dirty |= ended.count() > 0;
    }

    /// Ends the shutoffs that a new command with these effects contradicts.
    pub(super) fn supersede_shutoffs(&mut self, effects: &[PointTarget]) {
        self.end_shutoffs_where(|target| effects.iter().any(|effect| effect.contradicts(target)));
    }

    pub(super) fn pass_report_to_shutoffs(&mut self, handle: PointHandle, source: Option<ChangeSource>) {
        let Some(Some(point)) = self.points.get(handle.0) else {
            return;
        };
        let description = &point.description;
        if !self
            .guards
            .shutoffs
            .iter()
            .any(|it| it.target.device == description.device)
        {
            return;
        }

        self.guards.are_others_awake = true;
        if source == Some(ChangeSource::Device) {
            let (device, point) = (description.device.clone(), description.point.clone());
            self.end_shutoffs_where(|target| target.device == device && target.point == point);
        }
    }

    pub(super) fn pursue_shutoffs(&mut self, now: Now) {
        for mut shutoff in mem::take(&mut self.guards.shutoffs) {
            if shutoff.advance(self, now) {
                self.guards.shutoffs.push(shutoff);
            } else {
                self.guards.is_dirty = true;
            }
        }
    }
}
