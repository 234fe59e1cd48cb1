//! Defines the automation rules and the scenes of a home, as the settings store them. `house::rules` runs the rules.

mod check;
mod json;

use serde::{Deserialize, Serialize};

use super::meaning::COVER_STATE_SUFFIXES;
use super::place::{Moment, Window};
use super::point::{Description, Value};
use crate::model::Error;
pub(super) use check::prefix_field;

/// The ends of the ids of the points that light a lamp when they are set, after the id of the lamp.
const LAMP_SETTINGS: [&str; 4] = [".brightness", ".color", ".color_temp", ".effect"];

/// An automation that carries out actions when a condition becomes true.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The rule's name, accepted so that a client can send a rule back as it received it. The request's path determines
    /// the name.
    #[serde(default, skip_serializing)]
    pub(crate) name: Option<String>,
    /// A name for people, in any language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) title: Option<String>,
    /// The triggers. A rule with `keep` has exactly one.
    #[serde(with = "json::one_or_many")]
    pub(crate) when: Vec<Condition>,
    #[serde(rename = "if", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) only_if: Vec<Condition>,
    #[serde(with = "json::one_or_many")]
    pub(crate) then: Vec<Action>,
    /// True if the rule keeps trying for as long as its conditions hold and its commands are not confirmed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keep: bool,
    /// True if the points that the rule has set get their earlier values back when its conditions end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) restore: bool,
    /// The milliseconds from the end of the conditions until the earlier values are restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) linger: Option<i64>,
    /// True if other rules with `keep` must wait with their values until this rule gives its points back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) priority: bool,
    /// The shortest time between two runs in milliseconds, if it is not the default of a second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) min_interval: Option<i64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) paused: bool,
    /// The value that the rule's points get when it loses its sensor, or is paused or deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) safe: Option<Value>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "json::ConditionFields", into = "json::ConditionFields")]
pub(crate) enum Condition {
    Point(PointTest),
    /// Holds between two times of day.
    Window(Window),
    /// Occurs at a time of day.
    Moment(Moment),
    Any(AnyCondition),
}

/// A condition that holds while at least one of its alternatives does.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct AnyCondition {
    /// Tests of points and time windows.
    pub(crate) alternatives: Vec<Condition>,
    /// The milliseconds for which the condition must hold.
    pub(crate) duration: Option<i64>,
}

impl Condition {
    /// Returns the milliseconds for which the condition must hold.
    pub(crate) fn duration(&self) -> Option<i64> {
        match self {
            Self::Point(test) => test.duration,
            Self::Any(any) => any.duration,
            Self::Window(_) | Self::Moment(_) => None,
        }
    }

    pub(crate) fn is_time(&self) -> bool {
        matches!(self, Self::Window(_) | Self::Moment(_))
    }

    /// Returns the alternatives of "any of". Any other condition is its own only alternative.
    pub(crate) fn alternatives(&self) -> &[Self] {
        match self {
            Self::Any(any) => &any.alternatives,
            other => std::slice::from_ref(other),
        }
    }

    /// Returns the tests of points that the condition consists of.
    pub(crate) fn point_tests(&self) -> impl Iterator<Item = &PointTest> {
        self.alternatives().iter().filter_map(|alternative| match alternative {
            Self::Point(test) => Some(test),
            _ => None,
        })
    }

    /// Returns whether the condition is "any of" or tests for a loss. No single report makes such a condition true, so
    /// it triggers a rule by a change of its state.
    pub(crate) fn is_derived(&self) -> bool {
        match self {
            Self::Point(test) => test.is_loss(),
            Self::Any(_) => true,
            Self::Window(_) | Self::Moment(_) => false,
        }
    }
}

/// A condition that compares the value of a point.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PointTest {
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) comparison: Comparison,
    /// The milliseconds for which the comparison must hold.
    pub(crate) duration: Option<i64>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Comparison {
    Is(Value),
    Above(f64),
    Below(f64),
    /// Tests whether the point is lost (`true`), or has a current value (`false`).
    Lost(bool),
    /// Holds for any value, and triggers its rule whenever the point reports another one.
    Changes,
}

impl PointTest {
    pub(crate) fn new(device: &str, point: &str, comparison: Comparison) -> Self {
        Self {
            device: device.to_owned(),
            point: point.to_owned(),
            comparison,
            duration: None,
        }
    }

    /// Returns the test for the loss of this test's point.
    pub(crate) fn loss(&self) -> Self {
        Self::new(&self.device, &self.point, Comparison::Lost(true))
    }

    pub(crate) fn is_loss(&self) -> bool {
        matches!(self.comparison, Comparison::Lost(_))
    }

    /// Returns whether the comparison holds for a point that has this value.
    pub(crate) fn holds(&self, value: &Value) -> bool {
        match (&self.comparison, value) {
            (Comparison::Is(is), _) => is.matches(value),
            (Comparison::Above(above), Value::Number(number)) => number > above,
            (Comparison::Below(below), Value::Number(number)) => number < below,
            (Comparison::Lost(is_lost), _) => !is_lost,
            (Comparison::Changes, _) => true,
            _ => false,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "json::ActionFields", into = "json::ActionFields")]
pub(crate) enum Action {
    Set(PointTarget),
    Toggle {
        device: String,
        point: String,
    },
    /// Adds `amount`, which may be negative, to a number.
    Step {
        device: String,
        point: String,
        amount: f64,
    },
    /// Sets the point to the value of another.
    Copy {
        device: String,
        point: String,
        from: PointIds,
    },
    Scene(String),
    /// Sends a text to one notification channel, or to all of them if none is named.
    Notify {
        text: String,
        channel: Option<String>,
    },
}

impl Action {
    pub(crate) fn target(&self) -> Option<&PointTarget> {
        if let Self::Set(target) = self {
            Some(target)
        } else {
            None
        }
    }

    /// Returns the device id and point id that the action sets, if it names a point.
    pub(crate) fn point(&self) -> Option<(&String, &String)> {
        match self {
            Self::Set(PointTarget { device, point, .. })
            | Self::Toggle { device, point }
            | Self::Step { device, point, .. }
            | Self::Copy { device, point, .. } => Some((device, point)),
            Self::Scene(_) | Self::Notify { .. } => None,
        }
    }
}

/// Names a point.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PointIds {
    pub(crate) device: String,
    pub(crate) point: String,
}

/// A point, and the value to set it to.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PointTarget {
    pub device: String,
    pub point: String,
    pub value: Value,
}

/// A set of values for several points, which are set together.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scene {
    /// The scene's name, which a request may repeat from its path. It is not stored.
    #[serde(default, skip_serializing)]
    pub(crate) name: Option<String>,
    /// A name for people, in any language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) title: Option<String>,
    pub set: Vec<PointTarget>,
}

impl Scene {
    /// Returns the values to send.
    pub fn targets(&self) -> Vec<PointTarget> {
        let is_wanted = |target: &&PointTarget| !self.set.iter().any(|other| other.darkens(target));
        self.set.iter().filter(is_wanted).cloned().collect()
    }
}

impl PointTarget {
    /// Returns whether both targets set the same point.
    pub(crate) fn has_same_point(&self, other: &Self) -> bool {
        (&self.device, &self.point) == (&other.device, &other.point)
    }

    /// Returns whether both targets set the same point, to different values.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        self.has_same_point(other) && !self.value.matches(&other.value)
    }

    /// Returns whether this target turns off the lamp whose brightness or colour `other` sets, which would light it.
    fn darkens(&self, other: &Self) -> bool {
        let setting = other
            .point
            .strip_prefix(&self.point)
            .filter(|_| other.device == self.device);
        self.value == Value::Bool(false) && setting.is_some_and(|setting| LAMP_SETTINGS.contains(&setting))
    }
}

/// Gives access to the descriptions of a home's points, against which rules and scenes are checked.
pub trait PointDescriptions {
    fn description(&self, device: &str, point: &str) -> Result<&Description, Error>;

    /// Checks that a point can be set to a value.
    fn check_command(&self, device: &str, point: &str, value: &Value) -> Result<(), Error> {
        self.description(device, point)?.check_command(value)
    }

    /// Returns the point whose reports show the effect of commands for a point, if there is one. That is the point
    /// itself, except for the action of a cover.
    fn state_point(&self, device: &str, point: &str) -> Option<&Description> {
        let description = self.description(device, point).ok()?;
        if description.reports {
            return Some(description);
        }

        let suffixes = COVER_STATE_SUFFIXES
            .iter()
            .filter(|_| description.is_component("cover"));
        let mut states = suffixes.filter_map(|suffix| self.description(device, &format!("{point}{suffix}")).ok());
        states.find(|state| state.reports)
    }
}

impl Rule {
    /// Returns the triggers, and then the further conditions.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.when.iter().chain(&self.only_if)
    }

    /// Returns the tests of points, each with the position of its condition. The triggers have the first positions.
    pub(crate) fn point_tests(&self) -> impl Iterator<Item = (usize, &PointTest)> {
        let conditions = self.conditions().enumerate();
        conditions.flat_map(|(position, condition)| condition.point_tests().map(move |test| (position, test)))
    }

    /// Returns whether the condition at `position` is a trigger that a single report makes true.
    pub(crate) fn is_report_trigger(&self, position: usize) -> bool {
        matches!(self.when.get(position), Some(Condition::Point(test)) if !test.is_loss())
    }

    /// Returns the rule without its name and title, which do not affect what it does.
    pub(crate) fn behaviour(&self) -> Self {
        Self { name: None, title: None, ..self.clone() }
    }
}
