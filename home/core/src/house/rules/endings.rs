//! Ensures that the *endings* of a rule without `keep` take place: the actions that turn a point off at a time of day,
//! or after a duration. Such a rule has no second chance until its next time.

use std::iter;

use super::conditions::Truth;
use super::entry::RuleEntry;
use crate::house::House;
use crate::model::Now;
use crate::model::rule::{Action, Condition, PointDescriptions as _, PointTarget};

impl RuleEntry {
    /// Returns the targets that turn something off. Covers are left out, because they must not move unexpectedly.
    pub(super) fn endings(&self, house: &House) -> impl Iterator<Item = &PointTarget> {
        self.steps.iter().filter_map(Action::target).filter(|target| {
            let point = house.description(&target.device, &target.point);
            point.is_ok_and(|point| point.is_off(&target.value) && !point.is_component("cover"))
        })
    }

    /// Returns whether the trigger at `position` tests a point that the rule turns off, as in "on for an hour". Its
    /// timer must also run if the point was on before the rule was saved, or was turned on during an outage.
    pub(super) fn limits_time_on(&self, house: &House, position: usize) -> bool {
        let Condition::Point(test) = &self.rule.when[position] else {
            return false;
        };
        self.endings(house)
            .any(|off| off.device == test.device && off.point == test.point && !test.holds(&off.value))
    }

    /// Has the endings of a run that has just begun repeated until their devices confirm them.
    ///
    /// Lights are left out, because one that returns after its wall switch was turned on is meant to shine.
    pub(super) fn secure_endings(&self, house: &mut House, position: usize) {
        let trigger = &self.rule.when[position];
        if !trigger.is_time() && trigger.duration().is_none() {
            return;
        }

        let is_light = |target: &PointTarget| {
            let point = house.description(&target.device, &target.point);
            point.is_ok_and(|point| point.is_component("light"))
        };
        // An action that follows may have set the point otherwise.
        let is_last_word = |target: &PointTarget| {
            house
                .open_value(&target.device, &target.point)
                .is_none_or(|it| *it == target.value)
        };
        let endings = self
            .endings(house)
            .filter(|target| !is_light(target) && is_last_word(target));
        for target in Vec::from_iter(endings.cloned()) {
            house.shut_off(&self.name, target);
        }
    }

    /// Carries out the endings of a run that was missed at the Unix time `due`. Returns their number.
    pub(super) fn make_up_for_endings(&self, house: &mut House, position: usize, due: i64, now: Now) -> usize {
        let trigger = &self.rule.when[position];
        let times = iter::successors(Some(due), |&time| house.next_time_true(trigger, time));
        let last_due = times.take_while(|&time| time <= now.wall).last().unwrap_or(due);

        let has_ended = |condition: &Condition| {
            let wall = if condition.is_time() { last_due } else { now.wall };
            house.evaluate_condition(condition, Now { wall, ..now }) == Truth::False
        };
        if iter::once(trigger).chain(&self.rule.only_if).any(has_ended) {
            return 0;
        }

        let endings = self
            .endings(house)
            .filter(|target| !house.was_due_on_again(target, last_due, now));
        let endings = Vec::from_iter(endings.cloned());
        for target in &endings {
            house.shut_off(&self.name, target.clone());
        }
        endings.len()
    }
}

impl House {
    /// Returns whether a rule's time to give the point another value has passed since the Unix time `since`. A router
    /// that is restarted each night must not stay off for a day.
    fn was_due_on_again(&self, off: &PointTarget, since: i64, now: Now) -> bool {
        self.settings.rules.values().filter(|rule| !rule.paused).any(|rule| {
            let mut times = rule
                .when
                .iter()
                .filter_map(|trigger| self.next_time_true(trigger, since));
            let steps = rule.expanded_actions(&self.settings);
            steps.iter().filter_map(Action::target).any(|it| it.contradicts(off)) && times.any(|time| time <= now.wall)
        })
    }
}
