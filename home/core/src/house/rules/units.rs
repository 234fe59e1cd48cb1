//! Stops an automation rule whose numbers have lost their meaning, because a device now describes a point in another
//! unit.

use std::mem;

use serde::{Deserialize, Serialize};

use super::entry::RuleEntry;
use crate::house::House;
use crate::model::Now;
use crate::model::point::Value;
use crate::model::rule::{Action, Comparison, PointTarget};

/// A number of a rule, with the unit that its point had when the rule first used that number.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RuleQuantity {
    device: String,
    point: String,
    number: f64,
    unit: String,
}

impl RuleEntry {
    /// Remembers the units of the rule's new numbers, and compares the remembered units with the present units of the
    /// points.
    ///
    /// Only a new number gets a new unit. Pausing the rule, or editing another part, does not accept the change.
    pub(super) fn check_units(&mut self, house: &House) {
        let mut quantities = Vec::new();
        let mut change = None;
        let mut is_loss = self.rule.keep;

        for (device, point, number) in self.numbers() {
            let present = house
                .find_point(device, point)
                .ok()
                .and_then(|(_, found)| found.description.unit.as_ref());
            let is_same =
                |known: &&RuleQuantity| (&known.device, &known.point, known.number) == (device, point, number);
            let remembered = self
                .progress
                .quantities
                .iter()
                .find(is_same)
                .map(|quantity| &quantity.unit);

            let Some(unit) = remembered.or(present) else {
                continue;
            };
            if let Some(present) = present.filter(|present| *present != unit) {
                is_loss &= self.is_triggered_by_loss_of(device, point);
                change = Some(format!(
                    "{} is now in {present}, but the rule's {number} is in {unit}: change that number, or resume the \
                     rule if it is still right",
                    house.point_title(device, point)
                ));
            }
            quantities.push(RuleQuantity {
                device: device.clone(),
                point: point.clone(),
                number,
                unit: unit.clone(),
            });
        }

        if change.is_none() && mem::take(&mut self.progress.is_unit_reported) {
            self.progress.is_failing = false;
            self.is_dirty = true;
        }
        self.is_dirty |= quantities != self.progress.quantities;
        self.progress.quantities = quantities;
        self.is_lost_by_unit = is_loss && change.is_some();
        self.changed_unit = change;
    }

    /// Returns whether the loss of a point makes the rule's `when` true, and no other part of the rule uses the point.
    fn is_triggered_by_loss_of(&self, device: &str, point: &str) -> bool {
        let tests = || {
            let all = self.rule.point_tests();
            all.filter(|(_, test)| test.device == device && test.point == point)
        };
        let mut set_points = self.steps.iter().filter_map(Action::point);

        tests().any(|(_, test)| test.comparison == Comparison::Lost(true))
            && tests().all(|(position, _)| position == 0)
            && !set_points.any(|ids| (ids.0.as_str(), ids.1.as_str()) == (device, point))
    }

    /// Returns whether the rule must not act because a unit has changed. If so, drops its triggers, timers and goals.
    /// The change is reported once.
    pub(super) fn halt_if_unit_changed(&mut self, house: &mut House, now: Now) -> bool {
        let Some(change) = self.changed_unit.clone() else {
            return false;
        };

        // The change is reported even if another failure has already been reported.
        if !mem::replace(&mut self.progress.is_unit_reported, true) {
            self.progress.is_failing = false;
            self.report_failure(house, &change, now);
        }
        if self.is_lost_by_unit {
            return false;
        }

        self.end_episode(house, "a unit changed");
        self.conditions_hold = false;
        self.causing_point = None;

        for trigger in self.progress.triggers_mut() {
            self.is_dirty |= trigger.timer.is_some() || trigger.next.is_some() || trigger.has_held.is_some();
            trigger.reset();
        }

        true
    }

    /// Accepts a change of units, so that the next `check_units` adopts the present units of the points.
    pub(super) fn accept_units(&mut self) {
        if self.changed_unit.is_some() {
            self.progress.quantities.clear();
        }
    }

    /// Returns the numbers that the rule compares or sets, each with its device id and point id.
    fn numbers(&self) -> impl Iterator<Item = (&String, &String, f64)> {
        let compared = self.rule.point_tests().filter_map(|(_, test)| match test.comparison {
            Comparison::Above(number) | Comparison::Below(number) | Comparison::Is(Value::Number(number)) => {
                Some((&test.device, &test.point, number))
            }
            Comparison::Is(_) | Comparison::Lost(_) | Comparison::Changes => None,
        });

        let set = self.steps.iter().filter_map(|action| match action {
            Action::Set(PointTarget { device, point, value: Value::Number(number) })
            | Action::Step { device, point, amount: number } => Some((device, point, *number)),
            _ => None,
        });

        compared.chain(set)
    }
}
