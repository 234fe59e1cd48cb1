//! Defines plans, the common form of the owner's guards, the thermostats and the rules that protect something. It also
//! makes the plans of the owner's guards.

use crate::house::House;
use crate::model::command::Automation;
use crate::model::guard::{AnyAlarm, Guard, GuardCondition};
use crate::model::meaning::celsius;
use crate::model::point::Value;
use crate::model::rule::{Comparison, Condition, PointDescriptions as _, PointTarget, PointTest};

/// Says when a point must have its safe value.
pub(in crate::house) struct Plan {
    pub(in crate::house) owner: Automation,
    /// The point with its safe value.
    pub(in crate::house) target: PointTarget,
    /// The plan holds while any of these does.
    pub(in crate::house) causes: Vec<Cause>,
    /// While one of these is false, the plan does not apply.
    pub(in crate::house) only_if: Vec<Condition>,
    /// Tests for the loss of the sensors without which the owner cannot do its work.
    pub(in crate::house) losses: Vec<PointTest>,
    /// An explanation if the owner cannot work, as when a sensor's unit has changed. The sensors then count as lost.
    pub(in crate::house) defect: Option<String>,
    /// True if the plan is a rule's upper limit on a temperature.
    pub(in crate::house) is_upper_limit: bool,
    pub(in crate::house) longest: Option<i64>,
    pub(in crate::house) shortest_pause: Option<i64>,
    pub(in crate::house) duty: Option<Duty>,
}

pub(in crate::house) struct Cause {
    /// A test of a point, or a time window.
    pub(in crate::house) condition: Condition,
    pub(in crate::house) firmness: Firmness,
    /// True if the cause ends when its sensor is lost. Others last until the sensor returns.
    pub(super) ends_with_sensor: bool,
    /// Identifies the cause in the saved state.
    pub(super) key: String,
}

/// An automation's obligation towards a point that it turns on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::house) enum Duty {
    /// Another rule is meant to turn it off again. It goes off if this rule had turned it on and then fails or ends.
    Promised,
    /// It heats, waters or fills until a sensor says stop. It goes off if the automation fails or ends.
    Supervised,
    /// It cools, drains or keeps frost away. It stays as it is if the rule fails, and that is an alarm.
    Vital,
}

/// The kinds of change that a watch overrides, in order of increasing firmness.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::house) enum Firmness {
    /// A longest time has just been cut. Rules and thermostats must wait, but nothing is sent.
    Resting,
    /// Any later change stands.
    Lenient,
    /// A sensor is lost. A later command stands, but not what the device does by itself.
    Blind,
    /// A rule's limit is exceeded. A person's change stands, but not another rule's.
    Limit,
    /// A sensor is lost, and the owner has stated that the point must then run. It yields as `Blind` does.
    Stated,
    /// A rule's alarm is on. Only a person's command stands, because a power cut looks like a press of the button.
    Alarm,
    Absolute,
}

impl Cause {
    pub(in crate::house) fn new(condition: Condition, firmness: Firmness) -> Self {
        Self {
            key: serde_json::json!(condition).to_string(),
            ends_with_sensor: false,
            condition,
            firmness,
        }
    }

    pub(in crate::house) fn of_test(test: PointTest, firmness: Firmness) -> Self {
        Self::new(Condition::Point(test), firmness)
    }
}

impl Plan {
    /// Returns a plan that never holds.
    pub(in crate::house) fn new(owner: Automation, target: PointTarget) -> Self {
        Self {
            owner,
            target,
            causes: Vec::new(),
            only_if: Vec::new(),
            losses: Vec::new(),
            defect: None,
            is_upper_limit: false,
            longest: None,
            shortest_pause: None,
            duty: None,
        }
    }

    /// Identifies the plan across edits and restarts.
    pub(super) fn key(&self) -> String {
        let PointTarget { device, point, value } = &self.target;
        serde_json::json!([self.owner.sender(), device, point, value, self.duty]).to_string()
    }

    pub(super) fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.causes.iter().map(|cause| &cause.condition).chain(&self.only_if)
    }

    pub(super) fn tests(&self) -> impl Iterator<Item = &PointTest> {
        self.conditions().flat_map(Condition::point_tests).chain(&self.losses)
    }
}

/// Returns whether a test is an upper limit on a temperature.
pub(in crate::house) fn is_heating_limit(house: &House, test: &PointTest) -> bool {
    matches!(test.comparison, Comparison::Above(limit) if house.celsius(test, limit).is_some())
}

impl House {
    pub(super) fn guard_plans(&self) -> Vec<Plan> {
        let guards = self.settings.guards.iter();
        guards.map(|(name, guard)| self.guard_plan(name, guard)).collect()
    }

    fn guard_plan(&self, name: &str, guard: &Guard) -> Plan {
        let mut plan = Plan::new(Automation::Guard(name.to_owned()), guard.target());
        plan.longest = guard.longest;
        plan.shortest_pause = guard.shortest_pause;

        let mut conditions = Vec::new();
        for condition in &guard.conditions {
            match condition {
                GuardCondition::Alarm(alarm) => conditions.extend(self.detector_tests(alarm)),
                GuardCondition::Test(test) => {
                    plan.losses.extend(test.point_tests().map(PointTest::loss));
                    conditions.push(test.clone());
                }
            }
        }

        // A heater must not run blind, unless another guard needs it on, as against frost.
        let is_off = self
            .description(&guard.device, &guard.point)
            .is_ok_and(|it| it.is_off(&guard.safe));
        let mut others = self.settings.guards.values();
        if is_off && !others.any(|other| other.target().contradicts(&plan.target)) {
            let tests = conditions.iter().flat_map(Condition::point_tests);
            let losses = tests.filter(|test| is_heating_limit(self, test)).map(PointTest::loss);
            conditions.extend(Vec::from_iter(losses.map(Condition::Point)));
        }

        let causes = conditions.into_iter().map(|it| Cause::new(it, Firmness::Absolute));
        Plan { causes: causes.collect(), ..plan }
    }

    /// Returns a test for each detector of a kind of alarm.
    pub(in crate::house) fn detector_tests(&self, AnyAlarm { alarm }: &AnyAlarm) -> impl Iterator<Item = Condition> {
        let descriptions = self.points.iter().flatten().map(|point| &point.description);
        descriptions
            .filter(|point| point.alarm(&self.settings) == Some(*alarm))
            .map(|point| PointTest::new(&point.device, &point.point, Comparison::Is(Value::Bool(true))))
            .map(Condition::Point)
    }

    /// Converts a number of a test to °C. Returns `None` unless its point is a temperature.
    pub(in crate::house) fn celsius(&self, test: &PointTest, number: f64) -> Option<f64> {
        let description = self.description(&test.device, &test.point).ok()?;
        celsius(self.settings.unit_of(description), description.class(), number)
    }
}
