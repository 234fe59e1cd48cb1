//! Derives a rule's purpose from its form, so that it fails safely. `guards` carries out the resulting plans.
//!
//! A rule that turns a point off because of an alarm or a limit *protects* it. A rule that turns a point on may have a
//! *duty* towards it.

use super::conditions::Truth;
use super::entry::RuleEntry;
use super::goals::Goal;
use crate::house::House;
use crate::house::guards::{Cause, Duty, Firmness, Plan, Sender, is_heating_limit};
use crate::model::Now;
use crate::model::command::Automation;
use crate::model::point::{Description, Value};
use crate::model::rule::{Action, Comparison, Condition, PointDescriptions as _, PointTarget, PointTest};
use crate::model::status::{RuleState, RunOutcome};
use crate::model::virtual_point::{Computation, virtual_name};

/// The highest lower limit in °C with which a rule keeps frost away, and does not heat for comfort.
const FROST_LIMIT_MAX: f64 = 7.5;

/// The classes of sensors that say when something is worth running, and nothing about what it achieves.
const OPPORTUNITY_CLASSES: [&str; 8] = [
    "illuminance",
    "irradiance",
    "power",
    "current",
    "voltage",
    "energy",
    "battery",
    "monetary",
];

/// The classes whose lower limit marks the end of a job, and no danger. A plug that is off draws nothing, so such a
/// limit would keep it off for ever.
const END_OF_JOB_CLASSES: [&str; 5] = ["power", "current", "apparent_power", "humidity", "carbon_dioxide"];

fn is_signal(point: &Description) -> bool {
    point.is_component("light") || point.is_component("siren")
}

impl House {
    /// Returns whether a test holds while a detector signals an alarm, or any of several that a virtual point joins.
    pub(super) fn is_alarm_test(&self, test: &PointTest) -> bool {
        let definition = virtual_name(&test.device, &test.point).and_then(|it| self.settings.virtual_points.get(it));
        let joins_detectors = definition.is_some_and(|it| {
            let mut inputs = it.inputs.iter();
            it.compute == Some(Computation::Any) && inputs.all(|input| self.is_alarm(&input.device, &input.point))
        });
        test.comparison == Comparison::Is(Value::Bool(true))
            && (joins_detectors || self.is_alarm(&test.device, &test.point))
    }

    /// Returns how firmly a point stays off that a rule has turned off because of this test, if that protects it.
    fn firmness_of(&self, test: &PointTest, point: &Description) -> Option<Firmness> {
        let sensor = self.description(&test.device, &test.point).ok();
        let class = sensor.map_or("", Description::class);
        let is_comfort = point.is_component("fan") || class == "illuminance";

        match test.comparison {
            _ if self.is_alarm_test(test) => Some(Firmness::Alarm),
            Comparison::Lost(true) => Some(Firmness::Blind),
            _ if is_comfort || sensor.is_none() => None,
            _ if is_heating_limit(self, test) && !point.is_component("cover") => Some(Firmness::Absolute),
            Comparison::Above(_) => Some(Firmness::Limit),
            Comparison::Below(_) if !END_OF_JOB_CLASSES.contains(&class) => Some(Firmness::Limit),
            _ => None,
        }
    }

    /// Returns the duty of a rule that turns something on because of this test, if the test tells it.
    fn duty_of(&self, test: &PointTest) -> Option<Duty> {
        let class = self.description(&test.device, &test.point).ok()?.class();
        match (&test.comparison, class) {
            _ if self.is_alarm_test(test) => Some(Duty::Vital),
            _ if OPPORTUNITY_CLASSES.contains(&class) => None,
            (Comparison::Is(Value::Bool(true)), "moisture" | "cold" | "heat") => Some(Duty::Vital),
            // This is dry soil. A leak detector that is dry again asks for nothing.
            (Comparison::Is(Value::Bool(false)), "moisture") => {
                (!self.is_alarm(&test.device, &test.point)).then_some(Duty::Supervised)
            }
            // A sensor above a tank measures less as the water rises.
            (Comparison::Below(_), "distance") => Some(Duty::Vital),
            (Comparison::Above(_), "distance") => Some(Duty::Supervised),
            (Comparison::Below(limit), _) => Some(match self.celsius(test, *limit) {
                Some(..=FROST_LIMIT_MAX) => Duty::Vital,
                _ => Duty::Supervised,
            }),
            (Comparison::Above(_), _) => Some(Duty::Vital),
            _ => None,
        }
    }

    /// Returns the other rules that turn the point off on the same sensor as `entry`, or like it at a time.
    fn counterparts<'a>(&'a self, entry: &'a RuleEntry, off: &'a PointTarget) -> impl Iterator<Item = &'a RuleEntry> {
        let is_alike = move |one: &Condition, other: &Condition| match (one, other) {
            (Condition::Point(one), Condition::Point(other)) => {
                let is_same_point = (&one.device, &one.point) == (&other.device, &other.point);
                is_same_point && !self.is_event(one) && !self.is_alarm_test(other)
            }
            (one, other) => one.is_time() && other.is_time(),
        };

        let undoing = self.rules.entries.iter().filter(|other| other.sets(off));
        undoing.filter(move |other| {
            other
                .triggers()
                .any(|its| entry.triggers().any(|own| is_alike(own, its)))
        })
    }

    fn has_counterpart(&self, entry: &RuleEntry, off: &PointTarget) -> bool {
        self.counterparts(entry, off).any(|other| !other.rule.paused)
    }

    /// Returns a paused rule without which nothing would end what `entry` begins.
    fn paused_limit_of<'a>(&'a self, entry: &'a RuleEntry, off: &'a PointTarget) -> Option<&'a RuleEntry> {
        let first = self.counterparts(entry, off).next();
        first.filter(|_| !entry.rule.restore && !self.has_counterpart(entry, off))
    }

    /// Returns whether a trigger of a rule holds.
    pub(in crate::house) fn is_rule_triggered(&self, rule: &str, now: Now) -> bool {
        let mut triggers = self.settings.rules.get(rule).into_iter().flat_map(|rule| &rule.when);
        triggers.any(|when| !when.is_time() && self.evaluate_condition(when, now) == Truth::True)
    }

    /// Makes the plans of the rules, and tells each rule its duties.
    pub(in crate::house) fn rule_plans(&mut self) -> Vec<Plan> {
        self.index_rules();
        let mut plans = Vec::new();

        for index in 0..self.rules.entries.len() {
            let entry = &self.rules.entries[index];
            let mut duties = Vec::new();
            for target in entry
                .steps
                .iter()
                .filter_map(Action::target)
                .filter(|_| !entry.rule.paused)
            {
                let Ok(point) = self.description(&target.device, &target.point) else {
                    continue;
                };
                plans.extend(entry.protection_plan(self, target, point));
                if let Some((duty, safe)) = entry.duty(self, target, point) {
                    plans.extend(entry.duty_plan(self, duty, &safe, point));
                    duties.push(RuleDuty { duty, target: target.clone(), safe });
                }
            }

            let entry = &mut self.rules.entries[index];
            if entry.duties != duties {
                entry.duties = duties;
                self.rules.awake.insert(index);
            }
        }
        plans
    }

    /// Has the rules that heat, cool or drain with a point act again, once it need no longer have the value `safe`
    /// that `owner` gives it.
    pub(in crate::house) fn postpone_duties(&mut self, safe: &PointTarget, owner: &Automation) {
        for (index, entry) in self.rules.entries.iter_mut().enumerate() {
            if entry.outlasts(safe, owner) {
                entry.postpone(safe);
                self.rules.awake.insert(index);
            }
        }
    }

    /// Returns whether a rule is itself trying to reach the target, or waits for fresh values after a start.
    pub(in crate::house) fn is_rule_pursuing(&self, rule: &str, target: &PointTarget) -> bool {
        self.rules
            .position(rule)
            .map(|index| &self.rules.entries[index])
            .is_some_and(|entry| {
                let has_goal = entry.goals().iter().any(|goal| goal.target == *target);
                entry.awaits_fresh_values || (entry.conditions_hold && has_goal)
            })
    }

    /// Records that a point has confirmed the safe value that was sent in the name of `owner`, if that is a rule.
    pub(in crate::house) fn record_safe_value(&mut self, owner: &Automation, target: &PointTarget, now: Now) {
        let detail = format!("{} has its safe value", self.point_title(&target.device, &target.point));
        self.change_rule(owner, |entry| {
            entry.progress.record_inaction(RunOutcome::Done, detail, now.wall);
            entry.progress.is_failing &= entry.changed_unit.is_some();
        });
    }

    /// Records whether a failure of `owner` has been reported, if that is a rule.
    pub(in crate::house) fn set_rule_failing(&mut self, owner: &Automation, is_failing: bool) {
        self.change_rule(owner, |entry| entry.progress.is_failing = is_failing);
    }

    fn change_rule(&mut self, owner: &Automation, change: impl FnOnce(&mut RuleEntry)) {
        if let Automation::Rule(name) = owner
            && let Some(index) = self.rules.position(name)
        {
            change(&mut self.rules.entries[index]);
            self.rules.dirty.insert(index);
        }
    }

    /// Reports a failure of a rule, unless the rule has just done so itself. Returns false if there is no such rule.
    pub(in crate::house) fn report_rule_failure(&mut self, rule: &str, detail: &str, now: Now) -> bool {
        let Some(index) = self.rules.position(rule) else {
            return false;
        };
        // A rule reports a changed unit itself, once.
        if self.rules.entries[index].changed_unit.is_none() {
            self.with_rules(|rules, house| rules.entries[index].report_failure(house, detail, now));
        }
        self.rules.dirty.insert(index);
        true
    }

    /// Returns each rule that protects something or has a duty, and does not work, with an explanation.
    pub(in crate::house) fn protective_rule_troubles(&self, now: Now) -> impl Iterator<Item = (Automation, String)> {
        self.rules.entries.iter().filter_map(move |entry| {
            let owner = Automation::Rule(entry.name.clone());
            // A rule whose device is gone has no plan any more, and nobody knows what it was for.
            let matters = entry.defect.is_some() || self.watched_points().any(|(other, ..)| *other == owner);
            let (state, detail) = matters.then_some(entry)?.state(self, now);
            matches!(state, RuleState::Failing | RuleState::Stopped).then_some((owner, detail))
        })
    }
}

/// The duty of a rule towards one of its points.
#[derive(PartialEq)]
pub(super) struct RuleDuty {
    pub(super) duty: Duty,
    /// The point with the value that the rule sets.
    pub(super) target: PointTarget,
    /// The point with the value that it gets if the rule fails.
    pub(super) safe: PointTarget,
}

impl RuleEntry {
    /// Returns the triggers, with the alternatives of "any of" in its place.
    fn triggers(&self) -> impl Iterator<Item = &Condition> + Clone {
        self.rule.when.iter().flat_map(Condition::alternatives)
    }

    pub(super) fn sets(&self, target: &PointTarget) -> bool {
        self.steps.iter().filter_map(Action::target).any(|own| own == target)
    }

    /// Returns the tests for the loss of the sensors whose values trigger the rule.
    pub(super) fn losses(&self, house: &House) -> Vec<PointTest> {
        let tests = self.rule.when.iter().flat_map(Condition::point_tests);
        tests
            .filter(|test| !test.is_loss() && !house.is_event(test))
            .map(PointTest::loss)
            .collect()
    }

    /// Returns the plan that keeps a point off, if the rule protects it. Lights and virtual points need none.
    fn protection_plan(&self, house: &House, target: &PointTarget, point: &Description) -> Option<Plan> {
        let is_virtual = virtual_name(&target.device, &target.point).is_some();
        if !point.is_off(&target.value) || point.is_component("light") || is_virtual {
            return None;
        }

        let mut plan = Plan::new(Automation::Rule(self.name.clone()), target.clone());
        for trigger in &self.rule.when {
            for test in trigger.point_tests() {
                let lasting = PointTest { duration: trigger.duration(), ..test.clone() };
                plan.causes
                    .extend(house.firmness_of(test, point).map(|it| Cause::of_test(lasting, it)));
            }
        }
        plan.only_if.clone_from(&self.rule.only_if);
        plan.is_upper_limit = plan.causes.iter().any(|cause| cause.firmness == Firmness::Absolute);

        // The rule reports a changed unit itself.
        if self.changed_unit.is_some() {
            plan.causes
                .retain(|cause| cause.firmness == Firmness::Alarm || cause.firmness == Firmness::Blind);
        }
        let tests = plan.causes.iter().flat_map(|cause| cause.condition.point_tests());
        plan.losses = tests.filter(|test| !test.is_loss()).map(PointTest::loss).collect();
        (plan.is_upper_limit || !plan.causes.is_empty()).then_some(plan)
    }

    /// Returns the rule's duty towards a point that it sets, with the value that the point gets if the rule fails.
    fn duty(&self, house: &House, target: &PointTarget, point: &Description) -> Option<(Duty, PointTarget)> {
        let with_value = |value| PointTarget { value, ..target.clone() };
        if let Some(safe) = &self.rule.safe {
            let safe = with_value(safe.clone());
            return Some((
                if house.is_on_value(&safe) {
                    Duty::Vital
                } else {
                    Duty::Supervised
                },
                safe,
            ));
        }

        let off = with_value(point.off_value().filter(|_| house.is_on_value(target))?);
        let tests = self.rule.when.iter().flat_map(Condition::point_tests);
        let is_cooling = target.value == Value::Text("cool".to_owned());

        match tests.filter_map(|test| house.duty_of(test)).max() {
            // A cover must not move unexpectedly.
            _ if point.is_component("cover") => None,
            // A thermostat guards its heaters itself, so turning it off would only leave the room cold.
            _ if point.is_component("climate") && virtual_name(&target.device, &target.point).is_some() => None,
            Some(duty) if duty == Duty::Vital || is_cooling => Some((Duty::Vital, target.clone())),
            Some(duty) if !is_signal(point) => Some((duty, off)),
            _ => (self.rule.restore || house.has_counterpart(self, &off)).then_some((Duty::Promised, off)),
        }
    }

    fn duty_plan(&self, house: &House, duty: Duty, safe: &PointTarget, point: &Description) -> Option<Plan> {
        // A rule with `restore` keeps its promise itself, and a lamp or a fan that stays on is worth no alarm.
        let is_harmless = (is_signal(point) || point.is_component("fan")) && self.rule.safe.is_none();
        if (duty == Duty::Promised && self.rule.restore) || (duty == Duty::Vital && is_harmless) {
            return None;
        }

        let mut plan = Plan::new(Automation::Rule(self.name.clone()), safe.clone());
        plan.duty = Some(duty);
        plan.losses = self.losses(house);
        plan.defect.clone_from(&self.changed_unit);
        if duty == Duty::Supervised {
            plan.only_if = self.permissions(safe).cloned().collect();
        }

        let paused_limit = house.paused_limit_of(self, safe).filter(|_| duty == Duty::Supervised);
        let firmness = match duty {
            Duty::Vital if self.rule.safe.is_none() => return Some(plan),
            Duty::Vital => Firmness::Stated,
            // This must also refuse the rule's own commands.
            Duty::Supervised if paused_limit.is_some() => Firmness::Limit,
            Duty::Supervised if !is_signal(point) => Firmness::Blind,
            _ => Firmness::Lenient,
        };
        if let Some(limit) = paused_limit {
            let title = house.settings.rule_title(&limit.name);
            plan.defect = Some(format!(
                "the rule {title}, which would turn it off, is paused: resume that"
            ));
        }
        plan.causes = Vec::from_iter(plan.losses.iter().map(|loss| Cause::of_test(loss.clone(), firmness)));
        Some(plan)
    }

    /// Returns the further conditions under which a rule with `keep` may run a point.
    ///
    /// Tests of the point itself are left out, because the rule's command changes their result. So are tests for
    /// a loss, which the plan has among its causes.
    fn permissions(&self, target: &PointTarget) -> impl Iterator<Item = &Condition> {
        self.rule.only_if.iter().filter(move |condition| {
            let is_own =
                |test: &PointTest| test.is_loss() || (&test.device, &test.point) == (&target.device, &target.point);
            self.rule.keep && !condition.point_tests().any(is_own)
        })
    }

    /// Turns off what the rule heats or waters, if one of its further conditions has just ended.
    pub(super) fn review_permissions(&mut self, house: &mut House, now: Now) {
        let supervised = self
            .duties
            .iter()
            .filter(|it| it.duty == Duty::Supervised && it.safe != it.target);
        let mut is_permitted = false;

        for RuleDuty { safe, .. } in supervised {
            let mut truths = self
                .permissions(safe)
                .map(|it| house.evaluate_condition(it, now))
                .peekable();
            let has_conditions = truths.peek().is_some();
            if truths.all(|truth| truth != Truth::False) {
                is_permitted |= has_conditions;
            } else if self.progress.was_permitted {
                house.shut_off(&self.name, safe.clone());
            }
        }

        // The duties are not known until the first plans are made after a start.
        if !self.duties.is_empty() {
            self.is_dirty |= std::mem::replace(&mut self.progress.was_permitted, is_permitted) != is_permitted;
        }
    }

    /// Returns whether the rule still wants its own value after `owner` has given a point the value `safe`.
    ///
    /// A room must be heated again after an airing. But water that was closed for a leak must not return by itself.
    pub(super) fn outlasts(&self, safe: &PointTarget, owner: &Automation) -> bool {
        let is_own = matches!(owner, Automation::Rule(name) if *name == self.name);
        let mut contradicted = self.duties.iter().filter(|it| it.target.contradicts(safe));
        contradicted.any(|it| it.duty != Duty::Promised || is_own)
    }

    /// Has the rule set its own value again when it may.
    fn postpone(&mut self, safe: &PointTarget) {
        self.is_dirty = true;
        self.progress.is_postponed = !self.rule.keep;

        for RuleDuty { target, .. } in self.duties.iter().filter(|it| it.target.contradicts(safe)) {
            if let Some(episode) = &mut self.progress.episode
                && episode.goals.iter().all(|goal| goal.target != *target)
            {
                episode.reached.retain(|reached| reached.target != *target);
                self.progress.reopen_goal(Goal::new(target.clone()));
            }
        }
    }

    /// Triggers a postponed rule without `keep`, once its trigger is known to hold and nothing refuses its commands.
    pub(super) fn resume_if_postponed(&mut self, house: &House, now: Now) {
        if !self.progress.is_postponed {
            return;
        }

        let truth_of = |when: &Condition| {
            if when.is_time() {
                Truth::False
            } else {
                house.evaluate_condition(when, now)
            }
        };
        let truths = self.rule.when.iter().map(truth_of).enumerate();
        let is_refused = self
            .duties
            .iter()
            .any(|it| house.refusal_of(&it.target, Sender::Rule).is_some());
        match truths.max_by_key(|&(_, truth)| truth) {
            Some((position, Truth::True)) if !is_refused => self.progress.trigger(position).is_triggered = true,
            Some((_, Truth::True | Truth::Unknown)) => return,
            _ => {}
        }
        self.progress.is_postponed = false;
        self.is_dirty = true;
    }

    /// Returns whether the rule has `restore`, and states that its own values are the safe ones.
    pub(super) fn runs_on_loss(&self) -> bool {
        let is_own_value = |it: &RuleDuty| it.duty == Duty::Vital && it.safe == it.target;
        self.rule.restore && self.rule.safe.is_some() && self.duties.iter().all(is_own_value)
    }

    /// Returns whether the rule has `restore`, and undoes what it has turned on if it loses a sensor.
    pub(super) fn ends_on_loss(&self, house: &House) -> bool {
        let turns_on = |target: &PointTarget| house.is_on_value(target) || house.lamp_turned_on_by(target).is_some();
        self.rule.restore
            && self.rule.safe.is_none()
            && self.duties.iter().all(|it| it.duty != Duty::Vital)
            && self.steps.iter().filter_map(Action::target).any(turns_on)
    }
}
