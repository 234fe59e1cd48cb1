//! Rules: a report issues a command.

use std::sync::Arc;

use gossip_node::http::Problem;

use super::House;
use super::commands::new_command;
use crate::devices::Handle;
use crate::model::command::{Order, State};
use crate::model::point::{Kind, Value};
use crate::model::settings::{Action, Condition, Rule};
use crate::model::{Now, invalid};

/// Shortest time between two runs of a rule, in milliseconds.
const INTERVAL: i64 = 1000;

impl House {
    /// Checks that a rule can become true and that its command is valid.
    pub(crate) fn check_rule(&self, name: &str, rule: &Rule) -> Result<(), Problem> {
        if rule.name.as_ref().is_some_and(|other| other != name) {
            return Err(invalid("name", "it differs from the name in the path: omit it"));
        }
        let within = |part: &str, problem: Problem| {
            invalid(&problem.field.map_or_else(|| part.to_owned(), |field| format!("{part}.{field}")), problem.detail)
        };
        self.check_condition(&rule.when).map_err(|problem| within("when", problem))?;
        let Action { device, point, value } = &rule.then;
        self.encode(device, point, value).map(drop).map_err(|problem| within("then", problem))
    }

    fn check_condition(&self, when: &Condition) -> Result<(), Problem> {
        let description = &self.find(&when.device, &when.point)?.1.description;
        let kind = description.kind;
        if kind == Kind::Action || !description.reports {
            return Err(invalid("point", "this point never reports a value: use another"));
        }
        match (&when.is, when.above, when.below) {
            (Some(Value::Bool(false)), None, None) if kind == Kind::Event => Err(invalid("is", "an event is true")),
            (Some(value), None, None) => description.check(value).map_err(|reason| invalid("is", reason)),
            (None, Some(_), None) | (None, None, Some(_)) if kind == Kind::Number => Ok(()),
            (None, Some(_), None) => Err(invalid("above", "this point is not a number: use `is`")),
            (None, None, Some(_)) => Err(invalid("below", "this point is not a number: use `is`")),
            _ => Err(Problem::new(400, "not valid", "use exactly one of `is`, `above` and `below`")),
        }
    }

    /// Runs the rules that a fresh report triggers.
    pub(super) fn run_rules(&mut self, handle: Handle, previous: Option<&Value>, value: &Value, now: Now) {
        let Some(point) = self.point(handle).filter(|_| !self.settings.rules.is_empty()) else { return };
        let (description, settings) = (&point.description, Arc::clone(&self.settings));
        let previous = previous.filter(|_| description.kind != Kind::Event);
        let is_triggered = |when: &Condition| {
            (&when.point, &when.device) == (&description.point, &description.device)
                && when.holds(value)
                && !previous.is_some_and(|previous| when.holds(previous))
        };
        let triggered: Vec<_> = settings.rules.iter().filter(|(_, rule)| is_triggered(&rule.when)).collect();
        for (name, rule) in triggered {
            self.run_rule(name, rule.then.clone(), now);
        }
    }

    fn run_rule(&mut self, name: &str, Action { device, point, value }: Action, now: Now) {
        if self.rule_runs.get(name).is_some_and(|last| now.ticks - last < INTERVAL) {
            self.suppressed = (self.suppressed.0 + 1, name.to_owned());
            return;
        }
        self.rule_runs.insert(name.to_owned(), now.ticks);
        self.rule_commands += 1;
        let id = format!("rule-{:016x}-{}", self.boot, self.rule_commands);
        let command = new_command(id, Order { device, point, value, expires_at: None }, format!("rule:{name}"), now);
        if let Err(problem) = self.issue(command.clone(), now) {
            self.finish(command, State::Refused, &problem.detail);
        }
    }
}
