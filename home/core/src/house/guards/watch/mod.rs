//! Carries out one plan: decides whether it holds, and then keeps its point at the safe value.

mod times;
mod trouble;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::plan::{Duty, Firmness, Plan};
use super::pursuit::{Pace, Progress, Pursuit};
use super::shutoffs::Shutoff;
use super::vetoes::{Sender, Veto};
use super::{IssuedCommand, Since};
use crate::house::House;
use crate::house::causes::ChangeSource;
use crate::house::rules::{RECONNECT_WAIT, Truth};
use crate::model::command::Automation;
use crate::model::point::{Description, Value};
use crate::model::rule::{Comparison, Condition, PointDescriptions as _, PointTarget};
use crate::model::{Now, is_default};
use trouble::RELAPSE_TIME;

/// The shortest time between two notifications that a watch has corrected its device, in milliseconds.
const NOTICE_INTERVAL: i64 = 600_000;

/// The unit in which the progress of a lift or a longest time is saved, in milliseconds.
const MINUTE: i64 = 60_000;

pub(in crate::house::guards) struct Watch {
    pub(in crate::house::guards) plan: Plan,
    pub(in crate::house::guards) key: String,
    /// The watch's position among all watches.
    pub(in crate::house::guards) index: usize,
    pub(in crate::house::guards) state: WatchState,
    /// The state as it was last marked for saving.
    marked_state: WatchState,
    /// The time of the next review, on the monotonic clock.
    pub(in crate::house::guards) due_at: i64,
    /// The source of a change that the point has reported since the last review, with the value before it.
    change: Option<(ChangeSource, Option<Value>)>,
    /// True if a person's command has just overruled a hold for an alarm.
    is_overruled: bool,
    /// The number of times in a row that the point has soon lost the safe value again, and the time of the last.
    relapses: (u32, i64),
    pursuit: Pursuit,
    /// The start of a sentence that says why the owner is blind, if it is.
    blindness: Option<String>,
    /// The time on the monotonic clock since which the watch has been blind, or has not reached the safe value.
    troubled_since: Option<i64>,
    /// The time of the last notification of a correction, on the monotonic clock.
    noticed_at: Option<i64>,
}

/// The part of a watch that is saved.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::house::guards) struct WatchState {
    /// The time since which each cause has been true, by its key. A cause lasts while its sensor is away.
    #[serde(skip_serializing_if = "is_default")]
    causes: BTreeMap<String, Since>,
    /// The unit in which each cause's number was first used, by the cause's key.
    #[serde(skip_serializing_if = "is_default")]
    units: BTreeMap<String, String>,
    /// The time since which the point has lacked the safe value, if the plan has times.
    #[serde(skip_serializing_if = "is_default")]
    pub(in crate::house::guards) unsafe_since: Option<Since>,
    /// The whole minutes since `unsafe_since` on the monotonic clock, while a longest time runs.
    #[serde(skip_serializing_if = "is_default")]
    unsafe_minutes: i64,
    /// The time at which the point last returned to the safe value, while its pause or rest lasts.
    #[serde(skip_serializing_if = "is_default")]
    safe_since: Option<Since>,
    /// True if that was because of the longest time.
    #[serde(skip_serializing_if = "is_default")]
    was_cut: bool,
    /// The start of a lift, and its milliseconds.
    #[serde(skip_serializing_if = "is_default")]
    pub(in crate::house::guards) lift: Option<(Since, i64)>,
    /// The whole minutes since the start of the lift, on the monotonic clock.
    #[serde(skip_serializing_if = "is_default")]
    lifted_minutes: i64,
    /// True if a change that the watch does not overrule has taken the safe value away.
    #[serde(skip_serializing_if = "is_default")]
    pub(in crate::house::guards) has_yielded: bool,
    /// The owner and the safe value of a point that must get that value if the plan ends.
    #[serde(skip_serializing_if = "is_default")]
    owed: Option<(Automation, PointTarget)>,
    /// True if the present trouble has been reported.
    #[serde(skip_serializing_if = "is_default")]
    is_reported: bool,
}

impl WatchState {
    pub(in crate::house::guards) fn is_blank(&self) -> bool {
        is_default(self)
    }

    pub(in crate::house::guards) fn rebase(&mut self, now: Now) {
        // A clock that is behind the saved progress was set back, so nobody knows how much of the lift is left.
        self.lift
            .take_if(|(since, _)| now.wall < since.wall + self.lifted_minutes * MINUTE);

        let lift = self.lift.iter_mut().map(|(since, _)| since);
        let times = self
            .causes
            .values_mut()
            .chain(&mut self.unsafe_since)
            .chain(&mut self.safe_since);
        times.chain(lift).for_each(|since| since.rebase(now));

        if let Some(since) = &mut self.unsafe_since {
            since.ticks = since.ticks.min(now.ticks - self.unsafe_minutes * MINUTE);
        }
    }

    /// Returns what is left to do after the plan has ended.
    pub(in crate::house::guards) fn into_shutoff(self) -> Option<Shutoff> {
        self.owed.map(|(owner, target)| Shutoff::new(owner, target))
    }
}

impl Watch {
    pub(in crate::house::guards) fn new(plan: Plan, index: usize, state: WatchState) -> Self {
        let watch = Self {
            key: plan.key(),
            plan: Plan::new(plan.owner.clone(), plan.target.clone()),
            index,
            marked_state: state.clone(),
            state,
            due_at: i64::MAX,
            change: None,
            is_overruled: false,
            relapses: (0, 0),
            pursuit: Pursuit::default(),
            blindness: None,
            troubled_since: None,
            noticed_at: None,
        };
        watch.with_plan(plan, index)
    }

    /// Continues the watch with a new version of its plan.
    pub(in crate::house::guards) fn with_plan(mut self, plan: Plan, index: usize) -> Self {
        let is_planned = |key: &String| plan.causes.iter().any(|cause| cause.key == *key);
        self.state.causes.retain(|key, _| is_planned(key));
        self.state.units.retain(|key, _| is_planned(key));
        Self { plan, index, ..self }
    }

    /// Returns whether the state has changed since the last call.
    pub(in crate::house::guards) fn take_change_of_state(&mut self) -> bool {
        let has_changed = self.state != self.marked_state;
        if has_changed {
            self.marked_state.clone_from(&self.state);
        }
        has_changed
    }

    /// Notes a fresh report of the point. `source` is `None` unless the value has changed.
    pub(in crate::house::guards) fn note_change(&mut self, source: Option<ChangeSource>, previous: Option<&Value>) {
        if let Some(source) = source {
            self.change = Some((source, previous.cloned()));
        }
    }

    /// Notes a new command. `firmness` is that of the hold at the time. Returns whether it is for the watch's point.
    pub(in crate::house::guards) fn note_command(
        &mut self,
        command: &IssuedCommand,
        firmness: Option<Firmness>,
    ) -> bool {
        let target = &self.plan.target;
        let Some(effect) = command.effects.iter().find(|effect| effect.has_same_point(target)) else {
            return false;
        };

        if effect.contradicts(target) {
            // A rule can also pass a veto because a firmer one agrees with it, which is no reason to give way.
            let stands = match command.sender {
                Sender::Person => firmness.is_some(),
                Sender::Rule => firmness.is_some_and(|firmness| !firmness.refuses(Sender::Rule)),
                Sender::Restoration | Sender::Guard => false,
            };
            self.state.has_yielded |= stands;
            self.is_overruled |= stands && firmness >= Some(Firmness::Alarm);
            if self.plan.duty == Some(Duty::Promised) && command.by == self.plan.owner.sender() {
                self.state.owed = Some((self.plan.owner.clone(), target.clone()));
            }
        }
        true
    }

    fn wake_in(&mut self, milliseconds: i64, now: Now) {
        if milliseconds > 0 {
            self.due_at = self.due_at.min(now.ticks + milliseconds);
        }
    }

    /// Decides whether the watch holds, and sets its veto.
    pub(in crate::house::guards) fn review(&mut self, house: &mut House, index: usize, now: Now) {
        self.due_at = i64::MAX;
        let is_safe = house.has_value(&self.plan.target);
        let former = house.guards.vetoes.get(&index).map(|veto| veto.firmness);
        if let Some((source, previous)) = self.change.take() {
            self.review_change(house, source, previous.as_ref(), former, now);
        }

        if std::mem::take(&mut self.is_overruled) {
            let stands = true;
            house.notify_of_change(&self.plan.owner, &self.plan.target, stands, index, now);
        }

        let applies = self.review_duty(house, is_safe && former.is_none(), now);
        let defect = self.plan.defect.clone().or_else(|| self.check_units(house));
        let by_cause = self.review_causes(house, defect.as_deref(), now);
        let was_cut = self.state.was_cut;
        let by_time = self.review_times(house, is_safe, now);
        self.review_sensors(house, defect, applies, now);

        self.state
            .lift
            .take_if(|(since, duration)| since.left_of(*duration, now) <= 0);
        if let Some((since, duration)) = self.state.lift {
            self.wake_in(since.left_of(duration, now), now);
        }
        self.record_progress(now);

        let hold = by_time
            .into_iter()
            .chain(by_cause)
            .max_by_key(|(firmness, _)| *firmness);
        let hold = hold.filter(|_| applies && self.state.lift.is_none());
        let is_wanted_on = || !is_safe || house.would_restore_otherwise(&self.plan.target);
        if hold.is_none() {
            self.state.has_yielded = false;
            self.relapses.0 = 0;
            self.pursuit = Pursuit::default();
        } else if (former.is_none() && is_wanted_on()) || (self.state.was_cut && !was_cut) {
            house.postpone_duties(&self.plan.target, &self.plan.owner);
        }

        self.review_emergency_run(house, hold.is_some(), is_safe, now);
        let veto = hold.map(|(firmness, reason)| Veto {
            owner: self.plan.owner.clone(),
            target: self.plan.target.clone(),
            firmness,
            reason,
        });
        house.set_veto(index, veto);
    }

    /// Notes how long the lift and the longest time have run, so that a restart need not trust the wall clock.
    fn record_progress(&mut self, now: Now) {
        let longest = self.state.unsafe_since.zip(self.plan.longest);
        self.state.unsafe_minutes = self.count_minutes(longest, now);
        self.state.lifted_minutes = self.count_minutes(self.state.lift, now);
    }

    /// Returns the whole minutes that have passed of a period, and has the watch reviewed at the next one.
    fn count_minutes(&mut self, period: Option<(Since, i64)>, now: Now) -> i64 {
        let Some((since, duration)) = period else {
            return 0;
        };

        let elapsed = now.ticks - since.ticks;
        if elapsed < duration {
            self.wake_in(MINUTE - elapsed % MINUTE, now);
        }
        elapsed / MINUTE
    }

    /// Decides whether a change that the point has reported stands. `firmness` is that of the hold at the time.
    fn review_change(
        &mut self,
        house: &mut House,
        source: ChangeSource,
        previous: Option<&Value>,
        firmness: Option<Firmness>,
        now: Now,
    ) {
        let Plan { owner, target, duty, .. } = &self.plan;
        // A power cut has changed the point. A rule without `keep` would wait for its trigger to end and begin again.
        if let Some(value) = house.reported_value(&target.device, &target.point).cloned()
            && source == ChangeSource::Unknown
            && previous.is_some()
            && duty.is_some_and(|duty| duty != Duty::Promised)
        {
            house.postpone_duties(&PointTarget { value, ..target.clone() }, owner);
        }

        if house.has_value(target) {
            self.state.has_yielded = false;
            return;
        }
        let Some(firmness) = firmness.filter(|&firmness| firmness > Firmness::Resting && !self.state.has_yielded)
        else {
            return;
        };
        if house.is_cover_approaching(target, previous) {
            return;
        }

        // Nobody may be locked in, or caught by a door that closes again and again.
        let description = house.description(&target.device, &target.point);
        let is_door = description.is_ok_and(|it| it.is_component("lock") || it.is_component("cover"));
        let is_lenient = matches!(firmness, Firmness::Lenient | Firmness::Limit);
        let stands = source == ChangeSource::Device && (is_door || is_lenient);
        self.state.has_yielded = stands;
        self.pursuit.hurry();
        let (count, last) = self.relapses;
        self.relapses = (if now.ticks - last < RELAPSE_TIME { count + 1 } else { 1 }, now.ticks);

        let is_news = source != ChangeSource::Command && !(stands && is_lenient) && previous.is_some();
        let is_due = stands
            || self
                .noticed_at
                .is_none_or(|noticed| now.ticks - noticed >= NOTICE_INTERVAL);
        if is_news && is_due {
            self.noticed_at = Some(now.ticks);
            house.notify_of_change(owner, target, stands, self.index, now);
        }
    }

    /// Keeps track of what the owner owes to the point. Returns whether the plan applies at present.
    fn review_duty(&mut self, house: &House, is_settled: bool, now: Now) -> bool {
        let mut truths = self.plan.only_if.iter().map(|it| house.evaluate_condition(it, now));
        let is_allowed = truths.all(|truth| truth != Truth::False);

        match self.plan.duty {
            Some(Duty::Supervised) if is_allowed == self.state.owed.is_none() => {
                self.state.owed = is_allowed.then(|| (self.plan.owner.clone(), self.plan.target.clone()));
            }
            // Without its upper limit, nothing would end the heating.
            None if self.plan.is_upper_limit && self.state.owed.is_none() => {
                self.state.owed = Some((self.plan.owner.clone(), self.plan.target.clone()));
            }
            Some(Duty::Promised) => {
                let PointTarget { device, point, .. } = &self.plan.target;
                self.state
                    .owed
                    .take_if(|_| is_settled && house.open_value(device, point).is_none());
                return self.state.owed.is_some();
            }
            _ => {}
        }
        is_allowed
    }

    /// Turns a point off again that has run only because its rule was blind.
    fn review_emergency_run(&mut self, house: &mut House, holds: bool, is_on: bool, now: Now) {
        let Plan { owner, target, duty: Some(Duty::Vital), .. } = &self.plan else {
            return;
        };

        if holds && !is_on && self.state.owed.is_none() {
            let off = house
                .description(&target.device, &target.point)
                .ok()
                .and_then(Description::off_value);
            self.state.owed = off.map(|value| (owner.clone(), PointTarget { value, ..target.clone() }));
        } else if let Some((_, off)) = self.state.owed.take_if(|_| !holds)
            && !house.is_rule_triggered(owner.name(), now)
        {
            house.shut_off(owner.name(), off);
        }
    }

    /// Remembers the units of a guard's numbers. Returns an explanation if one of them has changed.
    fn check_units(&mut self, house: &House) -> Option<String> {
        let causes = self
            .plan
            .causes
            .iter()
            .filter(|_| matches!(self.plan.owner, Automation::Guard(_)));
        let mut change = None;

        for cause in causes {
            if let Condition::Point(test) = &cause.condition
                && let Comparison::Above(number) | Comparison::Below(number) = test.comparison
                && let Ok(description) = house.description(&test.device, &test.point)
                && let Some(present) = &description.unit
            {
                let unit = self
                    .state
                    .units
                    .entry(cause.key.clone())
                    .or_insert_with(|| present.clone());
                if unit != present {
                    let title = house.point_title(&test.device, &test.point);
                    change = Some(format!(
                        "{title} is now in {present}, but {number} is in {unit}: change that number"
                    ));
                }
            }
        }
        change
    }

    /// Returns the firmness of the firmest cause that holds, with the reason for people.
    fn review_causes(&mut self, house: &House, defect: Option<&str>, now: Now) -> Option<(Firmness, String)> {
        let mut firmest = None;
        let mut next_change = i64::MAX;

        for cause in &self.plan.causes {
            let test = cause.condition.point_tests().next();
            let truth = match test.map(|test| (test, &test.comparison)) {
                Some((_, Comparison::Lost(is_lost))) if defect.is_some() => Truth::from(*is_lost),
                Some((_, Comparison::Above(_) | Comparison::Below(_))) if defect.is_some() => Truth::False,
                // A sensor that has been removed would never end its cause.
                Some((test, _)) if !test.is_loss() && house.find_point(&test.device, &test.point).is_err() => {
                    Truth::False
                }
                Some((test, _)) if cause.ends_with_sensor && house.evaluate_test(&test.loss(), now) == Truth::True => {
                    Truth::False
                }
                _ => house.evaluate_condition(&cause.condition, now),
            };

            if truth == Truth::False {
                self.state.causes.remove(&cause.key);
            } else if truth == Truth::True && !self.state.causes.contains_key(&cause.key) {
                self.state.causes.insert(cause.key.clone(), Since::new(now));
                self.state.has_yielded = false;
            }

            let Some(since) = self.state.causes.get(&cause.key) else {
                continue;
            };
            match cause.condition.duration().map(|duration| since.left_of(duration, now)) {
                Some(left @ 1..) => next_change = next_change.min(now.wall + left),
                _ if firmest.is_none_or(|(firmness, _)| firmness < cause.firmness) => {
                    firmest = Some((cause.firmness, &cause.condition));
                }
                _ => {}
            }
        }

        let hold = firmest.map(|(firmness, condition)| {
            (
                firmness,
                defect.map_or_else(|| house.describe_cause(condition), str::to_owned),
            )
        });
        let silent_changes = self
            .plan
            .conditions()
            .filter_map(|it| house.next_silent_change(it, now));
        let next_change = silent_changes.fold(next_change, i64::min);
        if next_change < i64::MAX {
            self.wake_in(next_change - now.wall, now);
        }
        hold
    }

    /// Sends the safe value if that is due, and reports lasting trouble.
    pub(in crate::house::guards) fn pursue(&mut self, house: &mut House, index: usize, now: Now) {
        let Plan { owner, target, .. } = &self.plan;
        let is_holding = house
            .guards
            .vetoes
            .get(&index)
            .is_some_and(|it| it.firmness > Firmness::Resting);
        let is_rule_acting = matches!(owner, Automation::Rule(rule) if house.is_rule_pursuing(rule, target));

        if is_holding && !self.state.has_yielded && !is_rule_acting && house.is_demanded(target) {
            let pace = if matches!(owner, Automation::Rule(_)) {
                Pace::Patient
            } else {
                Pace::Urgent
            };
            let had_sent = self.pursuit.has_sent();
            match self.pursuit.advance(house, target, owner, pace, now) {
                Progress::Waiting(due) => self.due_at = self.due_at.min(due),
                Progress::Reached if had_sent => house.record_safe_value(owner, target, now),
                Progress::Reached => {}
            }
        } else {
            self.pursuit = Pursuit::default();
        }

        if is_rule_acting {
            self.wake_in(house.started_at + RECONNECT_WAIT - now.ticks, now);
        }
        self.watch_trouble(house, now);
    }
}
