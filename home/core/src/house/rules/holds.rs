//! Remembers the values that points had before rules with `restore` set them.
//!
//! While its conditions hold, such a rule has a *claim* on each point that it sets. A point with claims has a *hold*,
//! which keeps its earlier value. Holds belong to points and not to rules, for two reasons: when rules overlap, the
//! last one to end must bring back the value from before the first, and a rule that is deleted must still give its
//! points back.
//!
//! A change by anybody else ends the hold, so nothing is restored against it. `restoring` sends the values back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::CommandOrigin;
use super::entry::RuleEntry;
use super::restoring::Restoration;
use super::triggers::RECONNECT_WAIT;
use crate::devices::PointHandle;
use crate::house::causes::ChangeSource;
use crate::house::{House, UnsavedChanges};
use crate::model::Now;
use crate::model::command::Command;
use crate::model::point::Value;
use crate::model::rule::{PointDescriptions as _, PointTarget};

/// The prefix of the names under which holds are saved in the database.
const STATE_PREFIX: &str = "hold/";

/// The holds of a home.
pub(in crate::house) struct HoldLedger {
    pub(super) holds: Vec<Hold>,
    /// The time on the monotonic clock at which the holds must next be reviewed.
    pub(super) due_at: i64,
    /// The time on the monotonic clock at which the broker last returned. It is `None` if that has only just
    /// happened.
    pub(super) broker_returned_at: Option<i64>,
}

/// A point that rules with `restore` have set, or are about to set.
#[derive(Serialize, Deserialize)]
pub(super) struct Hold {
    pub(super) device: String,
    pub(super) point: String,
    /// The value that the point had before the first command, if that was known.
    pub(super) earlier: Option<Value>,
    /// The unit that the point had then.
    pub(super) unit: Option<String>,
    /// The values that have been sent for the claims. While it is empty, there is nothing to undo.
    pub(super) sent: Vec<Value>,
    /// The claims, oldest first.
    pub(super) claims: Vec<Claim>,
    /// The progress of the undoing, after the ruling claim has ended.
    pub(super) restoration: Option<Restoration>,
}

/// One rule's wish for the value of a point.
#[derive(Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) rule: String,
    /// The serial number of the rule's run, which orders the runs of all rules.
    pub(super) serial: u64,
    pub(super) value: Value,
    /// True if the rule has `priority`, so that the other rules with `keep` wait for the end of the claim.
    #[serde(default)]
    pub(super) has_priority: bool,
    /// The Unix time until which the claim lingers, once the rule's conditions have ended.
    pub(super) ends_at: Option<i64>,
}

impl Default for HoldLedger {
    fn default() -> Self {
        Self {
            holds: Vec::new(),
            due_at: i64::MAX,
            broker_returned_at: None,
        }
    }
}

impl HoldLedger {
    /// Reads the saved holds.
    pub(in crate::house) fn load(states: &BTreeMap<String, String>) -> Self {
        let saved = states.iter().filter(|(name, _)| name.starts_with(STATE_PREFIX));
        let mut ledger = Self {
            holds: saved.filter_map(|(_, json)| serde_json::from_str(json).ok()).collect(),
            ..Self::default()
        };
        ledger.wake();
        ledger
    }

    /// Has the holds reviewed at the next opportunity.
    pub(in crate::house) fn wake(&mut self) {
        if !self.holds.is_empty() {
            self.due_at = i64::MIN;
        }
    }

    pub(in crate::house) fn on_broker_returned(&mut self) {
        self.broker_returned_at = None;
        self.wake();
    }

    pub(super) fn position(&self, device: &str, point: &str) -> Option<usize> {
        self.holds
            .iter()
            .position(|hold| hold.device == device && hold.point == point)
    }

    /// Returns the claims of a rule.
    pub(super) fn claims_of(&self, rule: &str) -> impl Iterator<Item = &Claim> {
        let claims = self.holds.iter().flat_map(|hold| &hold.claims);
        claims.filter(move |claim| claim.rule == rule)
    }

    /// Returns the holds whose points are being set back because the claim of a rule has ended.
    pub(super) fn restorations_of(&self, rule: &str) -> impl Iterator<Item = (&Hold, &Restoration)> {
        let restorations = self
            .holds
            .iter()
            .filter_map(|hold| Some((hold, hold.restoration.as_ref()?)));
        restorations.filter(move |(_, restoration)| restoration.rule == rule)
    }

    /// Saves the hold at `index`. If it has neither a claim nor anything to undo, it is removed instead.
    pub(super) fn save(&mut self, index: usize, unsaved: &mut UnsavedChanges) {
        let hold = &self.holds[index];
        let name = format!("{STATE_PREFIX}{}", serde_json::json!([hold.device, hold.point]));

        if hold.claims.is_empty() && hold.restoration.is_none() {
            self.holds.remove(index);
            unsaved.remove_state(name);
        } else {
            unsaved.set_state(name, hold);
        }
    }
}

impl Hold {
    /// Returns the claim that is in force: the last one with priority, or else the last one.
    pub(super) fn ruling_claim(&self) -> Option<&Claim> {
        let with_priority = self.claims.iter().rfind(|claim| claim.has_priority);
        with_priority.or(self.claims.last())
    }

    /// Returns the value that the point should have now: that of the ruling claim, or else the earlier one.
    pub(super) fn wanted_value(&self) -> Option<&Value> {
        self.ruling_claim().map(|claim| &claim.value).or(self.earlier.as_ref())
    }

    /// Returns whether a number lies between the earlier one and that of the ruling claim.
    fn is_on_the_way(&self, value: &Value) -> bool {
        match (&self.earlier, value, self.ruling_claim().map(|claim| &claim.value)) {
            (Some(Value::Number(from)), Value::Number(number), Some(Value::Number(to))) => {
                (number - from) * (to - number) > 0.0
            }
            _ => false,
        }
    }

    pub(super) fn target(&self, value: &Value) -> PointTarget {
        PointTarget {
            device: self.device.clone(),
            point: self.point.clone(),
            value: value.clone(),
        }
    }

    pub(super) fn note_sent(&mut self, value: &Value) {
        if !self.sent.contains(value) {
            self.sent.push(value.clone());
        }
    }

    /// Gives the point up, without undoing anything.
    pub(super) fn abandon(&mut self) {
        self.claims.clear();
        self.restoration = None;
    }
}

impl House {
    /// Returns what a command for the target sets: the target, and the lamp if the command also turns one on.
    pub(in crate::house) fn affected_targets(&self, target: &PointTarget) -> Vec<PointTarget> {
        let lamp = self.lamp_turned_on_by(target).map(|lamp| PointTarget {
            device: target.device.clone(),
            point: lamp,
            value: Value::Bool(true),
        });
        lamp.into_iter().chain([target.clone()]).collect()
    }

    /// Gives a rule, for its run `serial`, the last claim on the points that a command for the target sets.
    pub(super) fn claim_points(&mut self, entry: &RuleEntry, serial: u64, target: &PointTarget) {
        let rule = entry.name.as_str();

        for PointTarget { device, point, value } in self.affected_targets(target) {
            let index = self.holds.position(&device, &point).unwrap_or_else(|| {
                self.holds.holds.push(Hold {
                    device,
                    point,
                    earlier: None,
                    unit: None,
                    sent: Vec::new(),
                    claims: Vec::new(),
                    restoration: None,
                });
                self.holds.holds.len() - 1
            });

            let hold = &mut self.holds.holds[index];
            hold.claims.retain(|claim| claim.rule != rule);
            hold.claims.push(Claim {
                rule: rule.to_owned(),
                serial,
                value,
                has_priority: entry.rule.priority,
                ends_at: None,
            });

            // An unfinished restoration is given up, but its earlier value stays for the end of this claim.
            if hold.ruling_claim().is_some_and(|claim| claim.rule == rule) {
                hold.restoration = None;
            }
            self.holds.save(index, &mut self.unsaved);
        }
    }

    /// Returns whether the target's point is held, and would get another value than the target's back.
    pub(in crate::house) fn would_restore_otherwise(&self, target: &PointTarget) -> bool {
        let index = self.holds.position(&target.device, &target.point);
        let earlier = index.and_then(|index| self.holds.holds[index].earlier.as_ref());
        earlier.is_some_and(|earlier| !earlier.matches(&target.value))
    }

    /// Returns whether a rule has a claim on the point of a target.
    pub(super) fn has_claim(&self, rule: &str, target: &PointTarget) -> bool {
        let index = self.holds.position(&target.device, &target.point);
        index.is_some_and(|index| self.holds.holds[index].claims.iter().any(|claim| claim.rule == rule))
    }

    /// Returns the name of the rule whose claim a goal of the run `serial` must wait for, if there is one.
    ///
    /// A goal waits for a contrary claim that is later than its own run. If it `yields_to_priority`, it also waits for
    /// an earlier one with priority.
    pub(super) fn rule_holding_back(
        &self,
        target: &PointTarget,
        serial: u64,
        yields_to_priority: bool,
    ) -> Option<&str> {
        if self.holds.holds.is_empty() {
            return None;
        }

        self.affected_targets(target).iter().find_map(|target| {
            let hold = &self.holds.holds[self.holds.position(&target.device, &target.point)?];
            let claim = hold.ruling_claim()?;
            let goes_first = claim.serial > serial || (claim.has_priority && yields_to_priority);
            (goes_first && !claim.value.matches(&target.value)).then_some(claim.rule.as_str())
        })
    }

    /// Returns the time on the monotonic clock until which to wait for the first report of a point that may have just
    /// returned. Devices usually report their state at once, which shows whether a person has changed it meanwhile.
    pub(in crate::house) fn first_report_deadline(&self, device: &str, point: &str, now: Now) -> Option<i64> {
        let (_, point) = self.find_state_point(device, point)?;
        let broker_returned_at = self.holds.broker_returned_at.unwrap_or(now.ticks);
        let deadline = broker_returned_at.max(point.causes.returned_at) + RECONNECT_WAIT;

        let is_unheard = !point.causes.reported_since_reachable && !point.is_virtual;
        (is_unheard && now.ticks < deadline).then_some(deadline)
    }

    /// Returns whether a rule must wait with its first command for a target, because another command is about to change
    /// the point. Until that has ended, nobody knows which value to restore.
    pub(super) fn is_earlier_value_unsettled(&self, target: &PointTarget) -> bool {
        self.affected_targets(target)
            .iter()
            .any(|PointTarget { device, point, .. }| {
                let hold = self.holds.position(device, point).map(|index| &self.holds.holds[index]);
                hold.is_some_and(|hold| hold.sent.is_empty())
                    && self.intended_value(device, point) != self.last_value(device, point)
            })
    }

    /// Records the present values of the points that a rule with `restore` is about to set.
    pub(super) fn remember_earlier_values(&mut self, target: &PointTarget) {
        for PointTarget { device, point, value } in self.affected_targets(target) {
            let Some(index) = self.holds.position(&device, &point) else {
                continue;
            };
            let Ok((_, found)) = self.find_point(&device, &point) else {
                continue;
            };
            let present = found.series.value.clone();
            let unit = found.description.unit.clone();

            let is_first = self.holds.holds[index].sent.is_empty() || self.has_foreign_value(&self.holds.holds[index]);
            let hold = &mut self.holds.holds[index];
            if is_first {
                hold.earlier = present;
                hold.unit = unit;
                hold.sent.clear();
            }
            hold.note_sent(&value);
            self.holds.save(index, &mut self.unsaved);
        }
    }

    /// Returns whether a held point has a value that is neither its earlier one nor one that the rules have sent.
    /// Somebody has then changed it unnoticed, for example while the device was away.
    pub(super) fn has_foreign_value(&self, hold: &Hold) -> bool {
        let Some(present) = self.last_value(&hold.device, &hold.point) else {
            return false;
        };

        let explains_present = |value: &Value| {
            let encoded = self.encode_command(&hold.device, &hold.point, value);
            value.matches(present) || encoded.is_ok_and(|encoded| encoded.is_reached_by(present))
        };
        !hold.earlier.iter().chain(&hold.sent).any(explains_present)
    }

    /// Makes the target's value the one that returns when a rule with `priority` gives its point back. Returns the name
    /// of that rule, or `None` if the value can be sent now.
    pub(super) fn defer_behind_priority(&mut self, target: &PointTarget) -> Option<String> {
        let index = self.holds.position(&target.device, &target.point)?;
        let is_off = self
            .description(&target.device, &target.point)
            .is_ok_and(|it| it.is_off(&target.value));
        let hold = &self.holds.holds[index];
        let claim = hold
            .ruling_claim()
            .filter(|claim| claim.has_priority && !claim.value.matches(&target.value))?;
        // Nothing that turns off has to wait.
        if is_off || hold.sent.is_empty() || self.is_demanded(target) {
            return None;
        }

        let rule = claim.rule.clone();
        self.holds.holds[index].earlier = Some(target.value.clone());
        self.holds.save(index, &mut self.unsaved);
        Some(rule)
    }

    /// Ends the claims that a command overrides. It has no `origin` if it is a person's, and will not be undone.
    ///
    /// `turns_on` is the id of the lamp's point that the command also turns on, if there is one.
    pub(super) fn override_claims(
        &mut self,
        command: &Command,
        turns_on: Option<&String>,
        origin: Option<&CommandOrigin>,
    ) {
        let serial = origin.map_or(u64::MAX, |origin| origin.serial);
        let lamp = turns_on.map(|lamp| (lamp, Value::Bool(true)));

        for (point, value) in lamp.into_iter().chain([(&command.point, command.value.clone())]) {
            let Some(index) = self.holds.position(&command.device, point) else {
                continue;
            };

            // A command that agrees that a point is on leaves the hold's end in force. The exception is a rule's
            // command to a lamp, which takes the lamp over.
            let held = &self.holds.holds[index];
            let is_light = self
                .description(&command.device, point)
                .is_ok_and(|it| it.is_component("light"));
            let agrees = held.ruling_claim().is_some_and(|claim| claim.value.matches(&value));
            if agrees && self.is_on_value(&held.target(&value)) && (origin.is_none() || !is_light) {
                continue;
            }

            // A claim that is later than the command's run stays, and will return the point to the command's value.
            // So does a claim with priority if another rule merely agrees with it.
            let is_agreed = |claim: &Claim| origin.is_some() && claim.has_priority && claim.value.matches(&value);
            let hold = &mut self.holds.holds[index];
            hold.claims.retain(|claim| claim.serial > serial || is_agreed(claim));
            hold.restoration = None;
            hold.earlier = Some(value);
            self.holds.save(index, &mut self.unsaved);
        }
    }

    /// Keeps a held point from being turned on again, because the rule that had turned it on no longer runs. Nothing
    /// would turn a heater off again after its thermostat was deleted during an airing.
    pub(super) fn forget_earlier_on(&mut self, device: &str, point: &str) {
        let Some(index) = self.holds.position(device, point) else {
            return;
        };

        let hold = &mut self.holds.holds[index];
        if hold.earlier == Some(Value::Bool(true)) && hold.sent.contains(&Value::Bool(false)) {
            hold.earlier = Some(Value::Bool(false));
            self.holds.save(index, &mut self.unsaved);
        }
    }

    /// Handles a fresh report of a point. `source` is `None` unless the value has changed.
    pub(super) fn pass_report_to_holds(&mut self, handle: PointHandle, source: Option<ChangeSource>) {
        let Some(point) = self.point(handle).filter(|point| point.description.writable) else {
            return;
        };
        let description = &point.description;
        let Some(index) = self.holds.position(&description.device, &description.point) else {
            return;
        };

        let hold = &self.holds.holds[index];
        let is_commanded = self.has_open_command(&description.device, &description.point);

        match (source, point.series.value.clone()) {
            // A valve that stops at its own minimum has done what it could, and a dimmer reports intermediate values.
            (Some(_), Some(value)) if is_commanded && !hold.sent.is_empty() && hold.is_on_the_way(&value) => {
                self.holds.holds[index].note_sent(&value);
                self.holds.save(index, &mut self.unsaved);
            }
            // A slow device may report the rule's value only after the command has ended.
            (Some(ChangeSource::Device), _) if !is_commanded && !self.has_claimed_value(hold) => {
                self.holds.holds[index].abandon();
                self.holds.save(index, &mut self.unsaved);
            }
            _ => {}
        }
        self.holds.wake();
    }

    /// Returns whether a held point has the value of its ruling claim, and that value has been sent.
    fn has_claimed_value(&self, hold: &Hold) -> bool {
        hold.ruling_claim()
            .is_some_and(|claim| hold.sent.contains(&claim.value) && self.has_value(&hold.target(&claim.value)))
    }

    /// Handles a command that was refused because its point cannot be reached.
    ///
    /// If it asked for the value that the point has, its sender wants that value to stay, so nothing is restored. Any
    /// other value was never in force, and is not sent late in place of the earlier one.
    pub(in crate::house) fn on_command_unreachable(&mut self, command: &Command, origin: Option<&CommandOrigin>) {
        let is_lasting = origin.is_none_or(|origin| origin.purpose.is_lasting());
        if is_lasting && self.has_value(&command.target()) {
            let turns_on = None;
            self.override_claims(command, turns_on, origin);
        }
    }
}
