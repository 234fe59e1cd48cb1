//! Decides what goes into a home's logbook, and which part of it a query is about.
//!
//! Changes of state and the runs of rules are recorded here, and alarms in `alarms`.
//! Commands have a table of their own.

use std::collections::{BTreeSet, HashMap};

use super::House;
use super::causes::ChangeSource;
use crate::devices::PointHandle;
use crate::model::Now;
use crate::model::logbook::{LogEntry, LogQuery, LogScope, LoggedChange, LoggedRun, rule_subject};
use crate::model::point::{Description, PointKind, Value};
use crate::model::settings::is_same_room;
use crate::model::status::RuleRun;

/// The recent runs of each rule as they were last logged, each with its serial number.
///
/// It is empty after a start. A rule's recent runs are then logged again, and replace their earlier entries.
#[derive(Default)]
pub(super) struct LoggedRuns(HashMap<String, Vec<(u64, RuleRun)>>);

/// Returns whether a value is a state or an event, and not one of a stream of measurements.
fn is_state(point: &Description, value: &Value) -> bool {
    match value {
        _ if point.traits.category.is_some() => false,
        Value::Bool(_) => true,
        Value::Number(_) => point.writable,
        // Times, and measurements without a unit, arrive as texts.
        Value::Text(text) => {
            let is_numeric = text
                .trim_start_matches('-')
                .starts_with(|first: char| first.is_ascii_digit());
            point.writable || !point.options.is_empty() || !is_numeric
        }
    }
}

impl House {
    /// Logs a point's fresh report if it changes a state.
    /// A first value shows no change, and alarms have entries of their own.
    pub(super) fn log_report(
        &mut self,
        handle: PointHandle,
        previous: Option<&Value>,
        source: Option<ChangeSource>,
        now: Now,
    ) {
        let Some(point) = self.point(handle) else { return };
        let description = &point.description;
        let Some(value) = point.series.value.as_ref().filter(|value| is_state(description, value)) else {
            return;
        };

        let is_news = description.kind == PointKind::Event || previous.is_some_and(|previous| previous != value);
        if is_news && description.alarm(&self.settings).is_none() {
            let change = LoggedChange {
                at: now.wall,
                device: description.device.clone(),
                point: description.point.clone(),
                value: value.clone(),
                at_device: description.writable && source == Some(ChangeSource::Device),
            };
            self.unsaved.add_log_entry(LogEntry::Change(change));
        }
    }

    /// Logs the runs that have begun or changed since the rules were last saved.
    pub(super) fn log_runs(&mut self) {
        let logged = &mut self.logged_runs.0;
        if logged.len() > self.settings.rules.len() {
            logged.retain(|name, _| self.settings.rules.contains_key(name));
        }

        for (rule, runs) in self.rules.unsaved_runs() {
            let known = logged.entry(rule.to_owned()).or_default();
            for (serial, run) in runs.iter().rev().filter(|run| !known.contains(run)) {
                self.unsaved.add_log_entry(LogEntry::Run(LoggedRun {
                    at: run.at,
                    rule: rule.to_owned(),
                    title: None,
                    serial: *serial,
                    result: run.result,
                    detail: run.detail.clone(),
                }));
            }
            *known = runs;
        }
    }

    /// Returns the devices and rules that a query's filters select, or `None` if it has no filter.
    pub fn log_scope(&self, query: &LogQuery) -> Option<LogScope> {
        let mut devices = match (&query.device, &query.room) {
            (Some(device), _) => self.parts_of(device),
            (None, Some(_)) => self.devices.keys().cloned().collect(),
            (None, None) => return None,
        };

        if let Some(wanted) = &query.room {
            devices.retain(|id| self.device_room(id).is_some_and(|room| is_same_room(&room, wanted)));
        }

        let rules = self.rules.users_of(&devices).map(rule_subject);
        Some(LogScope {
            subjects: devices.iter().cloned().chain(rules).collect(),
            devices: devices.into_iter().collect(),
        })
    }

    /// Returns a device's id, with the other ids of the same physical device. A deleted device still has its entries.
    fn parts_of(&self, device: &str) -> BTreeSet<String> {
        let group_of = |id: &str| {
            let mut points = self.points_of(self.devices.get(id)?);
            points.find_map(|point| Some(&point.description.group.as_ref()?.id))
        };

        let group = group_of(device);
        let others = self
            .devices
            .keys()
            .filter(|id| group.is_some() && group_of(id) == group);
        others.cloned().chain([device.to_owned()]).collect()
    }
}
