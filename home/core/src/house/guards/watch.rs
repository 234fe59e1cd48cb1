//! Carries out one plan: decides whether it holds, and then keeps its point (one value of a device) at the safe value.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::plan::{Duty, Firmness, Plan};
use super::pursuit::{Pace, Progress, Pursuit};
use super::shutoffs::Shutoff;
use super::vetoes::{Sender, Veto};
use super::{IssuedCommand, Since};
use crate::house::House;
use crate::house::causes::ChangeSource;
use crate::house::rules::{RECONNECT_WAIT, TROUBLE_GRACE_PERIOD, Truth};
use crate::model::command::Automation;
use crate::model::point::Value;
use crate::model::rule::{Comparison, Condition, PointDescriptions as _, PointTarget};
use crate::model::{Now, is_default};

/// The time for which rules and thermostats wait after a longest time was cut, in milliseconds. They would otherwise
/// turn the point on again at once.
const REST_TIME: i64 = 300_000;

/// The part of a longest time by which a device's own timer may run fast, as a divisor.
const TIMER_DRIFT_DIVISOR: i64 = 100;

/// The time by which a device's own timer may start before the watch learns that the device is on, in milliseconds.
const TIMER_LEAD: i64 = 2000;

/// The time for which a rule that cools, drains or keeps frost away may be blind before that is an alarm, in
/// milliseconds. It covers the restart of a bridge.
const VITAL_GRACE_PERIOD: i64 = 20_000;

/// The shortest time between two notifications that a watch has corrected its device, in milliseconds.
const NOTICE_INTERVAL: i64 = 600_000;

pub(super) struct Watch {
    pub(super) plan: Plan,
    pub(super) key: String,
    /// The watch's position among all watches.
    pub(super) index: usize,
    pub(super) state: WatchState,
    /// The state as it was last marked for saving.
    marked_state: WatchState,
    /// The time of the next review, on the monotonic clock.
    pub(super) due_at: i64,
    /// The source of a change that the point has reported since the last review, with the value before it.
    change: Option<(ChangeSource, Option<Value>)>,
    pursuit: Pursuit,
    /// An explanation, if a sensor is lost or has changed its unit.
    blindness: Option<String>,
    /// The time on the monotonic clock since which the watch has been blind, or has not reached the safe value.
    troubled_since: Option<i64>,
    /// The time of the last notification of a correction, on the monotonic clock.
    noticed_at: Option<i64>,
}

/// The part of a watch that is saved.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct WatchState {
    /// The time since which each cause has been true, by its key. A cause lasts while its sensor is away.
    #[serde(skip_serializing_if = "is_default")]
    causes: BTreeMap<String, Since>,
    /// The unit in which each cause's number was first used, by the cause's key.
    #[serde(skip_serializing_if = "is_default")]
    units: BTreeMap<String, String>,
    /// The time since which the point has lacked the safe value, if the plan has times.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) unsafe_since: Option<Since>,
    /// The time at which the point last returned to the safe value, while its pause or rest lasts.
    #[serde(skip_serializing_if = "is_default")]
    safe_since: Option<Since>,
    /// True if that was because of the longest time.
    #[serde(skip_serializing_if = "is_default")]
    was_cut: bool,
    /// The start of a lift, and its milliseconds.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) lift: Option<(Since, i64)>,
    /// True if a change that the watch does not overrule has taken the safe value away.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) has_yielded: bool,
    /// The owner and the safe value of a point that must get that value if the plan ends.
    #[serde(skip_serializing_if = "is_default")]
    owed: Option<(Automation, PointTarget)>,
    /// True if the present trouble has been reported.
    #[serde(skip_serializing_if = "is_default")]
    is_reported: bool,
}

impl WatchState {
    pub(super) fn is_blank(&self) -> bool {
        is_default(self)
    }

    pub(super) fn rebase(&mut self, now: Now) {
        let lift = self.lift.iter_mut().map(|(since, _)| since);
        let times = self
            .causes
            .values_mut()
            .chain(&mut self.unsafe_since)
            .chain(&mut self.safe_since);
        times.chain(lift).for_each(|since| since.rebase(now));
    }

    /// Returns what is left to do after the plan has ended.
    pub(super) fn into_shutoff(self) -> Option<Shutoff> {
        self.owed.map(|(owner, target)| Shutoff::new(owner, target))
    }
}

impl Watch {
    pub(super) fn new(plan: Plan, index: usize, state: WatchState) -> Self {
        let watch = Self {
            key: plan.key(),
            plan: Plan::new(plan.owner.clone(), plan.target.clone()),
            index,
            marked_state: state.clone(),
            state,
            due_at: i64::MAX,
            change: None,
            pursuit: Pursuit::default(),
            blindness: None,
            troubled_since: None,
            noticed_at: None,
        };
        watch.with_plan(plan, index)
    }

    /// Continues the watch with a new version of its plan.
    pub(super) fn with_plan(mut self, plan: Plan, index: usize) -> Self {
        let is_planned = |key: &String| plan.causes.iter().any(|cause| cause.key == *key);
        self.state.causes.retain(|key, _| is_planned(key));
        self.state.units.retain(|key, _| is_planned(key));
        Self { plan, index, ..self }
    }

    /// Returns whether the state has changed since the last call.
    pub(super) fn take_change_of_state(&mut self) -> bool {
        let has_changed = self.state != self.marked_state;
        if has_changed {
            self.marked_state.clone_from(&self.state);
        }
        has_changed
    }

    /// Notes a fresh report of the point. `source` is `None` unless the value has changed.
    pub(super) fn note_change(&mut self, source: Option<ChangeSource>, previous: Option<&Value>) {
        if let Some(source) = source {
            self.change = Some((source, previous.cloned()));
        }
    }

    /// Notes a new command. Returns whether it is for the watch's point.
    pub(super) fn note_command(&mut self, command: &IssuedCommand, holds: bool) -> bool {
        let target = &self.plan.target;
        let Some(effect) = command.effects.iter().find(|effect| effect.has_same_point(target)) else {
            return false;
        };

        if effect.contradicts(target) {
            // The veto has let the command pass, so it stands.
            self.state.has_yielded |= holds && command.sender != Sender::Guard;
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
    pub(super) fn review(&mut self, house: &mut House, index: usize, now: Now) {
        self.due_at = i64::MAX;
        let is_safe = house.has_value(&self.plan.target);
        let former = house.guards.vetoes.get(&index).map(|veto| veto.firmness);
        if let Some((source, previous)) = self.change.take() {
            self.review_change(house, source, previous.as_ref(), former, now);
        }

        let applies = self.review_duty(house, is_safe && former.is_none(), now);
        let changed_unit = self.plan.changed_unit.clone().or_else(|| self.check_units(house));
        let by_cause = self.review_causes(house, changed_unit.as_deref(), now);
        let was_cut = self.state.was_cut;
        let by_time = self.review_times(house, is_safe, now);
        self.review_sensors(house, changed_unit.filter(|_| applies), applies, now);

        self.state
            .lift
            .take_if(|(since, duration)| since.left_of(*duration, now) <= 0);
        if let Some((since, duration)) = self.state.lift {
            self.wake_in(since.left_of(duration, now), now);
        }

        let hold = by_time
            .into_iter()
            .chain(by_cause)
            .max_by_key(|(firmness, _)| *firmness);
        let hold = hold.filter(|_| applies && self.state.lift.is_none());
        let is_wanted_on = || !is_safe || house.would_restore_otherwise(&self.plan.target);
        if hold.is_none() {
            self.state.has_yielded = false;
            self.pursuit = Pursuit::default();
        } else if (former.is_none() && is_wanted_on()) || (self.state.was_cut && !was_cut) {
            house.postpone_duties(&self.plan.target, &self.plan.owner);
        }

        let veto = hold.map(|(firmness, reason)| Veto {
            owner: self.plan.owner.clone(),
            target: self.plan.target.clone(),
            firmness,
            reason,
        });
        house.set_veto(index, veto);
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
        let Plan { owner, target, .. } = &self.plan;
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
    fn review_causes(&mut self, house: &House, changed_unit: Option<&str>, now: Now) -> Option<(Firmness, String)> {
        let mut firmest = None;
        let mut next_change = i64::MAX;

        for cause in &self.plan.causes {
            let test = cause.condition.point_tests().next();
            let truth = match test.map(|test| (test, &test.comparison)) {
                Some((_, Comparison::Lost(is_lost))) if changed_unit.is_some() => Truth::from(*is_lost),
                Some((_, Comparison::Above(_) | Comparison::Below(_))) if changed_unit.is_some() => Truth::False,
                // A sensor that has been removed would never end its cause.
                Some((test, _)) if !test.is_loss() && house.find_point(&test.device, &test.point).is_err() => {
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
                changed_unit.map_or_else(|| house.describe_cause(condition), str::to_owned),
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

    /// Measures the longest time and the pause. Returns the firmness and the reason if one of them makes a hold.
    fn review_times(&mut self, house: &House, is_safe: bool, now: Now) -> Option<(Firmness, String)> {
        let Plan { longest, shortest_pause, .. } = self.plan;
        let state = &mut self.state;
        if longest.is_none() && shortest_pause.is_none() {
            (state.unsafe_since, state.safe_since, state.was_cut) = (None, None, false);
            return None;
        }

        if let Some(since) = state.unsafe_since.take_if(|_| is_safe) {
            let is_used_up = |longest: i64| since.left_of(longest, now) <= TIMER_LEAD + longest / TIMER_DRIFT_DIVISOR;
            state.was_cut = longest.is_some_and(is_used_up);
            state.safe_since = Some(Since::new(now));
        }

        let pause = shortest_pause.or(state.was_cut.then_some(REST_TIME)).unwrap_or(0);
        if state
            .safe_since
            .take_if(|since| since.left_of(pause, now) <= 0)
            .is_some()
        {
            state.was_cut = false;
        }

        // A press of the button during the pause is undone, and so begins neither a longest time nor another pause.
        let is_pausing = shortest_pause.is_some() && state.safe_since.is_some() && state.lift.is_none();
        let PointTarget { device, point, .. } = &self.plan.target;
        if !is_safe && !is_pausing && house.reported_value(device, point).is_some() {
            state.unsafe_since.get_or_insert(Since::new(now));
            (state.safe_since, state.was_cut) = (None, false);
        }

        let left = self.time_left(now)?;
        self.wake_in(left, now);
        match (self.state.safe_since, shortest_pause) {
            (Some(_), Some(_)) => Some((Firmness::Absolute, "its shortest pause is not over".to_owned())),
            (Some(_), None) => Some((Firmness::Resting, "it rests after its longest time".to_owned())),
            (None, _) => (left <= 0).then(|| (Firmness::Absolute, "its longest time is over".to_owned())),
        }
    }

    /// Returns the milliseconds until the pause or the longest time ends, if one of them is running.
    pub(super) fn time_left(&self, now: Now) -> Option<i64> {
        match (self.state.safe_since, self.state.unsafe_since) {
            (Some(since), _) => Some(since.left_of(self.plan.shortest_pause.unwrap_or(REST_TIME), now)),
            (_, since) => Some(since?.left_of(self.plan.longest?, now)),
        }
    }

    /// Finds out whether the owner is blind.
    fn review_sensors(&mut self, house: &House, changed_unit: Option<String>, applies: bool, now: Now) {
        let losses = self.plan.losses.iter().filter(|_| applies);
        let lost = losses
            .clone()
            .find(|test| house.evaluate_test(test, now) == Truth::True);
        self.blindness = changed_unit
            .or_else(|| lost.map(|test| format!("{} is lost", house.point_title(&test.device, &test.point))));

        if let Some(time) = losses.filter_map(|test| house.next_loss(test, now)).min() {
            self.wake_in(time - now.wall, now);
        }
    }

    /// Sends the safe value if that is due, and reports lasting trouble.
    pub(super) fn pursue(&mut self, house: &mut House, index: usize, now: Now) {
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

    /// Returns an explanation of what keeps the watch or its owner from working, if anything does.
    pub(super) fn trouble(&self, house: &House) -> Option<String> {
        let target = &self.plan.target;
        let title = || house.point_title(&target.device, &target.point);
        if self.state.lift.is_some() {
            return None;
        }
        if house.find_point(&target.device, &target.point).is_err() {
            return Some(format!("{} does not exist", title()));
        }
        if let Some(problem) = self.pursuit.problem {
            return Some(house.describe_failure(target, problem));
        }

        let blindness = self.blindness.as_ref()?;
        Some(
            if house.guards.vetoes.contains_key(&self.index) && !self.state.has_yielded {
                format!("{blindness}, so it keeps {} {}", title(), house.value_word(target))
            } else {
                format!("{blindness}, so it leaves {} as it is: check it yourself", title())
            },
        )
    }

    fn watch_trouble(&mut self, house: &mut House, now: Now) {
        let Some(trouble) = self.trouble(house) else {
            // After a start, the sensors have time to reconnect, during which nobody knows whether they are lost.
            let is_known = self
                .plan
                .losses
                .iter()
                .all(|test| house.evaluate_test(test, now) != Truth::Unknown);
            self.troubled_since = None;
            if is_known && std::mem::take(&mut self.state.is_reported) {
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
        if left > 0 || std::mem::replace(&mut self.state.is_reported, true) {
            return;
        }

        let owner = &self.plan.owner;
        let is_rule = matches!(owner, Automation::Rule(_));
        let is_blind_to_frost = self.blindness.is_some() && house.is_on_value(&self.plan.target);
        if is_vital || is_blind_to_frost || (self.pursuit.problem.is_some() && !is_rule) {
            house.raise_alarm(owner, &self.plan.target, &trouble, now);
        } else if !(is_rule && self.plan.changed_unit.is_some()) {
            // A rule reports a changed unit itself.
            house.report_trouble(owner, &self.plan.target, &trouble, now);
        }
    }
}
