//! Defines the automation rules and the scenes of a home, as the settings store them. `house::rules` runs the rules.

mod check;
#[cfg(all(test, feature = "schema"))]
mod file_schema;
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

/// An automation that carries out actions when a condition becomes true. It runs in the module.
///
/// A rule without `keep` runs once for each trigger. A trigger is a matching event, the rule's time, or a fresh report
/// that makes `when` true after it was false or unknown. A retained message that is delivered again is no fresh report.
///
/// A rule that turns a point off because of an alarm or a limit holds it off while the cause lasts, and the commands of
/// other rules are refused. Above a temperature, a person's commands are refused too, except at a cover. At an alarm, a
/// person's command wins, but a change at the device is undone, because a power cut looks the same. At another limit, a
/// person always wins. Lights are never held, nor is a fan by a limit. Neither is anything by illuminance, or by a
/// power, current, humidity or carbon dioxide below a limit, which only marks the end of a job.
///
/// An "off" at a time or after a duration is repeated until the device confirms it, except for lights and covers. If
/// the module was down, it happens afterwards, unless the next scheduled "on" has passed too.
///
/// A rule stops if a point that it uses with a number changes its unit. It runs again when the number is changed, the
/// unit returns, or the rule is resumed. Rules that trigger each other are stopped after at most two rounds, unless the
/// cycle has a `for` or `linger` of 10 s or more. A loop through the room, as from a lamp to a light sensor, is not
/// detected.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The rule's name: 1 to 64 of the characters `a-z`, `0-9`, `_` and `-`. In a request it is optional, and must
    /// equal the name in the path.
    #[serde(default, skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing))]
    pub(crate) name: Option<String>,
    /// A name for people, in any language, of up to 255 bytes. Messages and the web UI use it. By default they use the
    /// name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Title>"))]
    pub(crate) title: Option<String>,
    /// The condition that triggers the rule, or an array of up to 10, each of which triggers it. A rule with `keep` has
    /// exactly one.
    #[serde(serialize_with = "json::one_or_many::serialize")]
    #[serde(deserialize_with = "json::one_or_many::deserialize")]
    #[cfg_attr(feature = "schema", schemars(schema_with = "schema::triggers"))]
    pub(crate) when: Vec<Condition>,
    /// Up to 10 further conditions, all of which must hold at the moment of the run. If one tests a point that is
    /// unavailable or unknown, the run fails.
    #[serde(rename = "if", default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(schema_with = "schema::further_conditions"))]
    pub(crate) only_if: Vec<Condition>,
    /// An action, or an array of up to 20. They start together, and one that fails does not stop the others. With the
    /// values of its scenes, a rule may have 80.
    #[serde(serialize_with = "json::one_or_many::serialize")]
    #[serde(deserialize_with = "json::one_or_many::deserialize")]
    #[cfg_attr(feature = "schema", schemars(schema_with = "schema::actions"))]
    pub(crate) then: Vec<Action>,
    /// If true, the rule tries until its devices confirm, for as long as its conditions hold. It therefore also acts
    /// when it is saved, after a restart, and when an absent device returns. The default is false.
    ///
    /// The pause after a failed try doubles from 5 s to 5 minutes. If a device already had the value, the rule stops
    /// after three tries. A notification is sent once each time that the conditions begin to hold. While a sensor is
    /// lost, the rule sends nothing.
    ///
    /// A later change by a person or a rule stands until the conditions begin anew. If a device returns from an absence
    /// with another value, the rule tries again only if it turns off, heats, waters, cools or drains, and never for a
    /// light. A rule on motion that has acted ignores its `if` on illuminance until the motion ends, because its own
    /// lamp changes that.
    ///
    /// It cannot be combined with events, `at`, `changes`, several triggers, `min_interval`, `toggle`, `step`, `from`,
    /// or points that cannot confirm a command. Use a window in place of `at`, and `any` in place of several triggers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keep: bool,
    /// If true, each point gets its earlier value back when the conditions end, and when the rule is paused or deleted.
    /// It needs `keep`. The default is false.
    ///
    /// Nothing is restored if a person or a rule without `restore` has set the point otherwise since, or if the earlier
    /// value was unknown. If two such rules set one point, the later one's value applies until it ends, and after both
    /// the value from before the first. The earlier values survive a restart.
    ///
    /// A device that is away gets its earlier value when it returns, unless it returns with another. A lamp that was
    /// lit by a brightness or colour goes off again, but keeps that setting. An edited rule restores the points that it
    /// no longer sets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) restore: bool,
    /// The milliseconds from the end of the conditions until the earlier values are restored, from a second to 30 days.
    /// Conditions that begin again cancel the wait. It needs `restore`. By default there is no wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1000, max = DURATION_MAX)))]
    pub(crate) linger: Option<i64>,
    /// If true, other rules wait with a different value until this rule's conditions end, so that a schedule does not
    /// heat against an open window. It needs `restore`. The default is false.
    ///
    /// People never wait. Neither do rules on events, other rules with `priority`, and rules that turn off because of
    /// an alarm, a limit or a loss. A rule against frost does wait, so make that a guard.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) priority: bool,
    /// The shortest time between two runs in milliseconds, from 0 to 30 days. The default is 1000. An earlier trigger
    /// is dropped. With the default, a rule that only sets states runs a second later instead, if its trigger still
    /// holds. A rule with `keep` has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = DURATION_MAX)))]
    pub(crate) min_interval: Option<i64>,
    /// If true, the rule does nothing. The default is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) paused: bool,
    /// The value that the rule's points get when its sensor is lost or changes its unit. Pausing or deleting the rule
    /// applies it too, but never starts a device. By default the module infers it from the trigger.
    ///
    /// What the rule has turned on below a limit or for dry soil goes off. What it has turned on above a limit, at an
    /// alarm, or against frost (below at most 7.5 °C) stays as it is, and a sensor that is lost for 20 s is then an
    /// alarm. For a distance, above and below are swapped.
    ///
    /// Anything else goes off if the rule has `restore`, or if another rule turns it off on the same sensor or at a
    /// time. Only this last case applies to lights, and to triggers on illuminance, electricity, batteries or prices.
    /// Covers never move.
    ///
    /// A heater or sprinkler also goes off when the rule that would turn it off is paused, and with `keep` when a
    /// condition in `if` ends. While its sensor is lost, a command can turn it on, but its button cannot. When the
    /// sensor returns, the rule carries on.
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
    /// The value to set: a boolean, a number within the point's range, or a text, as the point's type demands.
    pub value: Value,
}

/// A set of values for several points, which are set together. The owner edits scenes, and members run them. A scene
/// sets all that it has, whoever runs it, and also if a point has changed its unit. It cannot be deleted while a rule
/// uses it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Scene {
    /// The scene's name: 1 to 64 of the characters `a-z`, `0-9`, `_` and `-`. In a request it is optional, and must
    /// equal the name in the path.
    #[serde(default, skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing))]
    pub(crate) name: Option<String>,
    /// A name for people, in any language, of up to 255 bytes. Messages and the web UI use it. By default they use the
    /// name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Title>"))]
    pub(crate) title: Option<String>,
    /// 1 to 80 points with their values. A lamp that the scene turns off gets none of its brightnesses or colours.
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
