//! Lists the gaps in the protection of a home, for its page "Safety".

use std::collections::BTreeSet;

use super::guards::Duty;
use super::{House, LivePoint};
use crate::model::Now;
use crate::model::alert::{AlarmClass, reports_daily};
use crate::model::channel::Alert;
use crate::model::command::Automation;
use crate::model::guard::GuardCondition;
use crate::model::point::{Description, PointKind};
use crate::model::rule::{Comparison, Condition, PointIds, PointTest};
use crate::model::status::{FindingKind, SafetyFinding};

/// The words in the name of a switch that suggest something that must not stay on.
const HAZARD_WORDS: [&str; 10] = [
    "heater",
    "heating",
    "boiler",
    "radiator",
    "sauna",
    "iron",
    "stove",
    "valve",
    "sprinkler",
    "irrigation",
];

fn ids_of(description: &Description) -> PointIds {
    PointIds {
        device: description.device.clone(),
        point: description.point.clone(),
    }
}

impl House {
    /// Returns the findings, the most urgent first.
    pub(super) fn safety_findings(&self, now: Now) -> Vec<SafetyFinding> {
        let points = || self.points.iter().flatten().filter(|point| !point.is_virtual);
        let about = |kind, point: &LivePoint, text: &str| {
            let Description { device, point: id, .. } = &point.description;
            SafetyFinding {
                kind,
                text: format!("{} {text}", self.point_title(device, id)),
                point: Some(ids_of(&point.description)),
                automation: None,
            }
        };

        let mut findings = self.failing_automations(now);
        let has_alarms =
            points().any(|point| self.is_detector(&point.description)) || self.watched_points().next().is_some();
        findings.extend(
            self.unheard_reason()
                .filter(|_| has_alarms)
                .map(|reason| SafetyFinding {
                    kind: FindingKind::Unheard,
                    text: format!("Alarms reach nobody: {reason}"),
                    point: None,
                    automation: None,
                }),
        );

        let unguarded = points().filter(|point| self.is_unguarded(&point.description));
        findings.extend(unguarded.map(|point| about(FindingKind::Unguarded, point, "has no guard that turns it off")));

        let is_needed = |point: &&LivePoint| {
            self.is_detector(&point.description)
                || (point.cadence.is_some() && point.description.kind == PointKind::Number)
        };
        let unwatched = points().filter(is_needed).filter(|point| !self.would_death_show(point));
        findings.extend(unwatched.map(|point| about(FindingKind::Unwatched, point, "could die unnoticed")));
        findings.extend(self.guards_without_detectors());
        findings
    }

    fn is_detector(&self, description: &Description) -> bool {
        let is_minor = |alarm| matches!(alarm, AlarmClass::Jammed | AlarmClass::Problem | AlarmClass::Tamper);
        description.alarm(&self.settings).is_some_and(|alarm| !is_minor(alarm))
    }

    /// Returns one finding for each guard, thermostat and protective rule that does not work.
    fn failing_automations(&self, now: Now) -> Vec<SafetyFinding> {
        let watches = self.watch_troubles().map(|(owner, trouble)| (owner.clone(), trouble));
        let troubles = watches
            .chain(self.thermostat_troubles())
            .chain(self.protective_rule_troubles(now));

        let mut listed = BTreeSet::new();
        let first_of_each = troubles.filter(|(owner, _)| listed.insert(owner.clone()));
        first_of_each
            .map(|(owner, trouble)| SafetyFinding {
                kind: FindingKind::Failing,
                text: format!("{} fails: {trouble}", self.settings.automation_heading(&owner)),
                point: None,
                automation: Some(owner),
            })
            .collect()
    }

    fn unheard_reason(&self) -> Option<&'static str> {
        let statuses = self.channels.statuses();
        let channels = self.settings.channels.iter();
        let mut wanting = channels.filter(|(_, channel)| channel.wants(Alert::Alarm)).peekable();
        if wanting.peek().is_none() {
            return Some("no channel for notifications takes them");
        }

        let fails = |name: &str| statuses.get(name).is_some_and(|status| status.error.is_some());
        wanting
            .all(|(name, _)| fails(name))
            .then_some("the last delivery to each of their channels failed")
    }

    /// Returns whether a point seems to switch a heater or water, and neither a guard nor a thermostat turns it off.
    fn is_unguarded(&self, description: &Description) -> bool {
        if !description.writable || description.off_value().is_none() {
            return false;
        }

        let mut is_regulated = false;
        for (owner, target, duty) in self.watched_points() {
            if target.device == description.device && target.point == description.point {
                let is_rule = matches!(owner, Automation::Rule(_));
                if !is_rule && description.is_off(&target.value) {
                    return false;
                }
                // A guard against frost only turns on.
                is_regulated |= duty == Some(Duty::Supervised) || (!is_rule && self.guards_against_cold(owner.name()));
            }
        }

        let has_telling_name = || {
            let title = self.point_title(&description.device, &description.point).to_lowercase();
            title
                .split(|letter: char| !letter.is_alphabetic())
                .any(|word| HAZARD_WORDS.contains(&word))
        };
        is_regulated || description.is_component("valve") || (description.is_component("switch") && has_telling_name())
    }

    fn guards_against_cold(&self, guard: &str) -> bool {
        let mut conditions = self
            .settings
            .guards
            .get(guard)
            .into_iter()
            .flat_map(|guard| &guard.conditions);
        conditions.any(|condition| match condition {
            GuardCondition::Test(Condition::Point(test @ PointTest { comparison: Comparison::Below(limit), .. })) => {
                self.celsius(test, *limit).is_some()
            }
            _ => false,
        })
    }

    /// Returns a finding for each guard that waits for a kind of alarm that no detector signals.
    fn guards_without_detectors(&self) -> Vec<SafetyFinding> {
        let mut findings = Vec::new();
        for (name, guard) in &self.settings.guards {
            for condition in &guard.conditions {
                if let GuardCondition::Alarm(kind) = condition
                    && self.detector_tests(kind).next().is_none()
                {
                    let owner = Automation::Guard(name.clone());
                    let (heading, alarm) = (self.settings.automation_heading(&owner), kind.alarm.summary());
                    findings.push(SafetyFinding {
                        kind: FindingKind::Unwatched,
                        text: format!("{heading} has no detector for the alarm \"{alarm}\""),
                        point: None,
                        automation: Some(owner),
                    });
                }
            }
        }
        findings
    }

    /// Returns whether a point would become unavailable, or its device count as dead, if it stopped working.
    fn would_death_show(&self, point: &LivePoint) -> bool {
        let Description { device, point: id, .. } = &point.description;
        let has_signal = self
            .find_point(device, id)
            .is_ok_and(|(handle, _)| self.translator.has_availability(handle));
        let is_regular = point
            .cadence
            .as_ref()
            .is_some_and(|cadence| cadence.deadline().is_some());
        let siblings = self.points_of(&self.devices[device]).map(|other| &other.description);
        has_signal || is_regular || point.has_stated_silence() || reports_daily(siblings)
    }
}
