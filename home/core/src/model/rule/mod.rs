//! Defines the automation rules and the scenes of a home, as the settings store them. They test and set points, which
//! are the values of devices. `house::rules` runs the rules.

mod check;
mod json;

use serde::{Deserialize, Serialize};

use super::extended::EXTENDED_LEVEL;
use super::place::{Moment, Window};
use super::point::{Description, Value};
use crate::model::Error;

/// An automation that carries out actions when a condition becomes true.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The rule's name, accepted so that a client can send a rule back as it received it. The request's path determines
    /// the name.
    #[serde(default, skip_serializing)]
    pub(crate) name: Option<String>,
    /// A name for people, in any language. The settings keep it apart from the rule, so that it needs no higher level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) title: Option<String>,
    pub(crate) when: Condition,
    #[serde(rename = "if", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) only_if: Vec<Condition>,
    #[serde(with = "json::actions")]
    pub(crate) then: Vec<Action>,
    /// True if the rule keeps trying for as long as its conditions hold and its commands are not confirmed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keep: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) paused: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "json::ConditionFields", into = "json::ConditionFields")]
pub(crate) enum Condition {
    Point(PointTest),
    /// Holds between two times of day.
    Window(Window),
    /// Occurs at a time of day.
    Moment(Moment),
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
}

impl PointTest {
    pub(crate) fn holds(&self, value: &Value) -> bool {
        match (&self.comparison, value) {
            (Comparison::Is(is), _) => is.matches(value),
            (Comparison::Above(above), Value::Number(number)) => number > above,
            (Comparison::Below(below), Value::Number(number)) => number < below,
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
            Self::Set(PointTarget { device, point, .. }) | Self::Toggle { device, point } => Some((device, point)),
            Self::Scene(_) | Self::Notify { .. } => None,
        }
    }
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
    /// A name for people, in any language. The settings keep it apart from the scene.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) title: Option<String>,
    pub set: Vec<PointTarget>,
}

/// Gives access to the descriptions of a home's points, against which rules and scenes are checked.
pub trait PointDescriptions {
    fn description(&self, device: &str, point: &str) -> Result<&Description, Error>;

    /// Checks that a point can be set to a value.
    fn check_command(&self, device: &str, point: &str, value: &Value) -> Result<(), Error> {
        self.description(device, point)?.check_command(value)
    }
}

impl Rule {
    /// Returns `when`, and then the further conditions.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = &Condition> {
        std::iter::once(&self.when).chain(&self.only_if)
    }

    /// Returns the conditions on points, each with its position among all conditions. Position 0 is `when`.
    pub(crate) fn point_tests(&self) -> impl Iterator<Item = (usize, &PointTest)> {
        self.conditions()
            .enumerate()
            .filter_map(|(position, condition)| match condition {
                Condition::Point(test) => Some((position, test)),
                _ => None,
            })
    }

    /// Returns the milliseconds for which `when` must hold.
    pub(crate) fn duration(&self) -> Option<i64> {
        if let Condition::Point(test) = &self.when {
            test.duration
        } else {
            None
        }
    }

    /// Returns the lowest level of the settings format that can express the rule, apart from its title.
    ///
    /// Release 0.1.2 has level 1, whose *basic* rules have one comparison, one command and no options.
    pub fn level(&self) -> u32 {
        let is_basic = matches!(
            (&self.when, &*self.then),
            (Condition::Point(PointTest { duration: None, .. }), [Action::Set(_)])
        ) && self.only_if.is_empty()
            && !(self.keep || self.paused);
        if is_basic { 1 } else { EXTENDED_LEVEL }
    }
}
