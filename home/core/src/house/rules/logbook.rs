//! Provides the logbook with its information about rules.

use std::collections::BTreeSet;

use super::RuleEngine;
use crate::model::status::RuleRun;

impl RuleEngine {
    /// Returns the name and the recent runs of each rule whose progress is not saved. A run has its serial number.
    pub(in crate::house) fn unsaved_runs(&self) -> impl Iterator<Item = (&str, Vec<(u64, RuleRun)>)> {
        self.dirty.iter().map(|&index| {
            let entry = &self.entries[index];
            let runs = entry.progress.runs.iter().map(|record| (record.serial, record.view()));
            (entry.name.as_str(), runs.collect())
        })
    }

    /// Returns the names of the rules that test or set a point of one of these devices.
    pub(in crate::house) fn users_of(&self, devices: &BTreeSet<String>) -> impl Iterator<Item = &str> {
        let users = self
            .entries
            .iter()
            .filter(|entry| entry.points().any(|(device, _)| devices.contains(device)));
        users.map(|entry| entry.name.as_str())
    }
}
