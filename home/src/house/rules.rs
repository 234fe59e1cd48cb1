//! Rules: a report issues a command.

use std::sync::Arc;

use gossip_node::http::Problem;

use super::House;
use crate::devices::Handle;
use crate::model::Now;
use crate::model::command::{Order, State};
use crate::model::point::{Description, Kind, Value};
use crate::model::rule::{Action, Points, Rule};

/// Shortest time between two runs of a rule, in milliseconds.
const INTERVAL: i64 = 1000;

impl Points for House {
    fn description(&self, device: &str, point: &str) -> Result<&Description, Problem> {
        self.find(device, point).map(|(_, point)| &point.description)
    }

    fn check_command(&self, device: &str, point: &str, value: &Value) -> Result<(), Problem> {
        self.encode(device, point, value).map(drop)
    }
}

impl House {
    /// Runs the rules that a fresh report triggers.
    pub(super) fn run_rules(&mut self, handle: Handle, previous: Option<&Value>, value: &Value, now: Now) {
        let Some(point) = self.point(handle).filter(|_| !self.settings.rules.is_empty()) else { return };
        let (description, settings) = (&point.description, Arc::clone(&self.settings));
        let previous = previous.filter(|_| description.kind != Kind::Event);
        let rules: Vec<_> = settings.rules.iter().filter(|(_, rule)| rule.when.tests(description)).collect();
        for (name, Rule { when, then, .. }) in rules {
            let is_armed = self.armed.remove(name);
            if when.becomes_true(previous.filter(|_| !is_armed), value) {
                self.run_rule(name, then.clone(), now);
            }
        }
    }

    /// Keeps the triggers that a replay of a value would use up.
    pub(super) fn arm(&mut self, handle: Handle, previous: Option<&Value>, value: &Value) {
        let Some(Some(point)) = self.points.get(handle.0) else { return };
        for (name, Rule { when, .. }) in &self.settings.rules {
            if when.tests(&point.description) && when.becomes_true(previous, value) {
                self.armed.insert(name.clone());
            }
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
        let order = Order { device, point, value, expires_at: None };
        let command = order.into_command(id, State::Sent, format!("rule:{name}"), now.wall);
        if let Err(problem) = self.issue(command.clone(), now) {
            self.finish(command, State::Refused, &problem.detail);
        }
    }
}
