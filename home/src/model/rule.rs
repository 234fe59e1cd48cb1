//! Rules, and their checks.

use gossip_node::http::Problem;
use serde::{Deserialize, Serialize};

use super::point::{Description, Kind, Value};
use super::view::number;
use super::{check_id, invalid};

/// Issues a command when a condition becomes true.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rule {
    /// Lets a client send a rule back as it received it. The path names the rule.
    #[serde(default, skip_serializing)]
    pub(crate) name: Option<String>,
    pub(crate) when: Condition,
    pub(crate) then: Action,
}

/// A test of a point. It has exactly one of `is`, `above` and `below`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Condition {
    pub(crate) device: String,
    pub(crate) point: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) is: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "number")]
    pub(crate) above: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "number")]
    pub(crate) below: Option<f64>,
}

impl Condition {
    fn check(&self, points: &impl Points) -> Result<(), Problem> {
        let description = points.description(&self.device, &self.point)?;
        let kind = description.kind;
        if kind == Kind::Action || !description.reports {
            return Err(invalid("point", "this point never reports a value: use another"));
        }
        match (&self.is, self.above, self.below) {
            (Some(Value::Bool(false)), None, None) if kind == Kind::Event => Err(invalid("is", "an event is true")),
            (Some(value), None, None) => description.check(value).map_err(|reason| invalid("is", reason)),
            (None, Some(_), None) | (None, None, Some(_)) if kind == Kind::Number => Ok(()),
            (None, Some(_), None) => Err(invalid("above", "this point is not a number: use `is`")),
            (None, None, Some(_)) => Err(invalid("below", "this point is not a number: use `is`")),
            _ => Err(Problem::new(400, "not valid", "use exactly one of `is`, `above` and `below`")),
        }
    }

    pub(crate) fn tests(&self, point: &Description) -> bool {
        (&self.point, &self.device) == (&point.point, &point.device)
    }

    pub(crate) fn becomes_true(&self, previous: Option<&Value>, value: &Value) -> bool {
        self.holds(value) && !previous.is_some_and(|previous| self.holds(previous))
    }

    fn holds(&self, value: &Value) -> bool {
        match (value, self.above, self.below) {
            (Value::Number(number), Some(above), _) => *number > above,
            (Value::Number(number), _, Some(below)) => *number < below,
            _ => self.is.as_ref().is_some_and(|is| is.matches(value)),
        }
    }
}

/// The command of a rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Action {
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) value: Value,
}

/// A rule with its name.
#[derive(Serialize)]
pub(crate) struct NamedRule {
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) rule: Rule,
}

/// The described points of a home.
pub(crate) trait Points {
    fn description(&self, device: &str, point: &str) -> Result<&Description, Problem>;

    /// Checks that a point can be set to a value.
    fn check_command(&self, device: &str, point: &str, value: &Value) -> Result<(), Problem> {
        self.description(device, point)?.check_command(value)
    }
}

impl Rule {
    /// Checks that the rule can become true and that its command is valid.
    pub(crate) fn check(&self, name: &str, points: &impl Points) -> Result<(), Problem> {
        check_id("name", name)?;
        if self.name.as_ref().is_some_and(|other| other != name) {
            return Err(invalid("name", "it differs from the name in the path: omit it"));
        }
        let within = |part: &str, problem: Problem| {
            invalid(&problem.field.map_or_else(|| part.to_owned(), |field| format!("{part}.{field}")), problem.detail)
        };
        self.when.check(points).map_err(|problem| within("when", problem))?;
        let Action { device, point, value } = &self.then;
        points.check_command(device, point, value).map_err(|problem| within("then", problem))
    }
}
