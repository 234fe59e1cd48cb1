//! Defines the automation rules and the scenes of a home, as the settings store them. `house::rules` runs the rules.

mod check;
mod json;
#[cfg(feature = "schema")]
pub(super) mod schema;

use serde::{Deserialize, Serialize};

use super::meaning::COVER_STATE_SUFFIXES;
use super::place::{Moment, Window};
use super::point::{Description, Value};
use crate::model::Error;
#[cfg(feature = "schema")]
use crate::model::{point::TEXT_BYTES_MAX, schema::Title};
#[cfg(feature = "schema")]
pub(super) use check::DURATION_MAX;
#[cfg(feature = "schema")]
use check::TARGETS_MAX;
pub(super) use check::prefix_field;

/// The ends of the ids of the points that light a lamp when they are set, after the id of the lamp.
const LAMP_SETTINGS: [&str; 4] = [".brightness", ".color", ".color_temp", ".effect"];

/// An automation that carries out actions when a condition becomes true.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The rule's name. In a request it is optional, and must equal the name in the path.
    #[serde(default, skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing))]
    pub(crate) name: Option<String>,
    /// A name for people, in any language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Title>"))]
    pub(crate) title: Option<String>,
    /// The triggers, each of which runs the rule. A rule with `keep` has exactly one.
    #[serde(serialize_with = "json::one_or_many::serialize")]
    #[serde(deserialize_with = "json::one_or_many::deserialize")]
    #[cfg_attr(feature = "schema", schemars(schema_with = "schema::triggers"))]
    pub(crate) when: Vec<Condition>,
    /// Further conditions, all of which must hold too.
    #[serde(rename = "if", default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(schema_with = "schema::further_conditions"))]
    pub(crate) only_if: Vec<Condition>,
    #[serde(serialize_with = "json::one_or_many::serialize")]
    #[serde(deserialize_with = "json::one_or_many::deserialize")]
    #[cfg_attr(feature = "schema", schemars(schema_with = "schema::actions"))]
    pub(crate) then: Vec<Action>,
    /// True if the rule keeps trying for as long as its conditions hold and its commands are not confirmed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keep: bool,
    /// True if the points that the rule has set get their earlier values back when its conditions end. It needs `keep`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) restore: bool,
    /// The milliseconds from the end of the conditions until the earlier values are restored. It needs `restore`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1000, max = DURATION_MAX)))]
    pub(crate) linger: Option<i64>,
    /// True if other rules with `keep` must wait with their values until this rule gives its points back. It needs
    /// `restore`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) priority: bool,
    /// The shortest time between two runs in milliseconds, by default 1000. A rule with `keep` has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = DURATION_MAX)))]
    pub(crate) min_interval: Option<i64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) paused: bool,
    /// The value that the rule's points get when it loses its sensor, or is paused or deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) safe: Option<Value>,
}

/// A condition on points or on the time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "json::ConditionFields", into = "json::ConditionFields")]
#[cfg_attr(feature = "schema", schemars(rename = "Trigger", schema_with = "schema::condition"))]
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "AnyOf", schema_with = "schema::any_of"))]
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

/// A condition that compares the value of a point. It has exactly one of `is`, `above`, `below`, `lost` and `changes`.
#[derive(Debug, Clone, PartialEq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Test", schema_with = "schema::test"))]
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

/// One thing that a rule does.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "json::ActionFields", into = "json::ActionFields")]
#[cfg_attr(feature = "schema", schemars(schema_with = "schema::action"))]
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct PointIds {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) point: String,
}

/// A point, and the value to set it to.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "Target"))]
pub struct PointTarget {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub point: String,
    pub value: Value,
}

/// A set of values for several points, which are set together.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Scene {
    /// The scene's name. In a request it is optional, and must equal the name in the path.
    #[serde(default, skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing))]
    pub(crate) name: Option<String>,
    /// A name for people, in any language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Title>"))]
    pub(crate) title: Option<String>,
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = TARGETS_MAX)))]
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
