//! Gives points their earlier values back when the conditions of rules with `restore` have ended.
//!
//! When the last claim on a point ends, a *restoration* sends the value from its hold until the device confirms it.

use serde::{Deserialize, Serialize};

use super::goals::{OPEN_COMMAND_POLL_INTERVAL, SILENT_TRIES_MAX, TROUBLE_GRACE_PERIOD, retry_delay};
use super::holds::Hold;
use super::triggers::{CYCLE_DURATION_MIN, RECONNECT_WAIT};
use super::{CommandOrigin, CommandPurpose, RuleEngine};
use crate::house::House;
use crate::house::causes::RuleChain;
use crate::house::commands::{NEVER_REPORTS, UnconfirmedReason};
use crate::house::guards::Sender;
use crate::model::Now;
use crate::model::command::{Command, CommandState};
use crate::model::point::Value;
use crate::model::rule::PointTarget;
use crate::model::status::RunOutcome;

/// The progress of setting one point back.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Restoration {
    /// The rule whose claim has ended, and in whose name the commands are sent.
    pub(super) rule: String,
    /// The serial number of the run that made the claim. With it, the commands do not override later runs.
    serial: u64,
    /// The rules that have led to the end of the claim.
    #[serde(skip)]
    chain: RuleChain,
    #[serde(skip)]
    tries: u32,
    /// The id of the command that awaits its result.
    #[serde(skip)]
    open_command: Option<String>,
    /// The detail for the rule's run, once no further try is needed.
    #[serde(skip)]
    success: Option<&'static str>,
    /// The time of the next try in ticks, or `None` to try at once.
    #[serde(skip)]
    pub(super) retry_at: Option<i64>,
    /// The time in ticks since which the point has been gone.
    #[serde(skip)]
    missing_since: Option<i64>,
    /// The reason why the last try failed, or why the point cannot be reached.
    #[serde(skip)]
    pub(super) problem: Option<String>,
}

/// The next thing to do for a restoration.
enum RestorationStep {
    /// Nothing can be done until something changes, or until this time in ticks.
    Wait(i64),
    Send(PointTarget),
    /// The restoration has ended. There is a detail unless nothing had to be undone.
    End(RunOutcome, Option<&'static str>),
}

impl RuleEngine {
    /// Ends the claims whose episodes are over, and carries on with all restorations.
    pub(super) fn review_holds(&mut self, house: &mut House, now: Now) {
        house.holds.due_at = i64::MAX;

        // The holds are visited from the end, because saving one may remove it.
        let mut has_changed = false;
        for index in (0..house.holds.holds.len()).rev() {
            if self.end_claims(house, index, now) {
                house.holds.save(index, &mut house.unsaved);
                has_changed = true;
            }
        }

        // The goals that have waited for a claim are newer than any earlier value, and so go first.
        if has_changed {
            let is_held_back = |index: &usize| self.entries[*index].held_back_by().is_some();
            self.awake.extend((0..self.entries.len()).filter(is_held_back));
            if !self.awake.is_empty() {
                return house.holds.wake();
            }
        }

        // A rule that is about to act may want something else for the same point, and must go first.
        let start_end = house.started_at + RECONNECT_WAIT;
        if now.ticks < start_end && self.entries.iter().any(|entry| entry.awaits_fresh_values) {
            house.holds.due_at = house.holds.due_at.min(start_end);
            return;
        }

        // All claims have ended first, so that the brightness of a lamp knows whether the lamp goes off.
        for index in (0..house.holds.holds.len()).rev() {
            self.pursue_restoration(house, index, now);
        }
    }

    /// Removes the claims of a hold that have ended, and begins a restoration if the ruling one is among them. Returns
    /// whether the hold has changed.
    fn end_claims(&self, house: &mut House, index: usize, now: Now) -> bool {
        let ledger = &mut house.holds;
        let hold = &mut ledger.holds[index];
        let mut has_changed = false;

        for position in (0..hold.claims.len()).rev() {
            let claim = &mut hold.claims[position];
            let entry = self.position(&claim.rule).map(|index| &self.entries[index]);
            let episode = entry.and_then(|entry| entry.progress.episode.as_ref());
            if episode.is_some_and(|episode| episode.serial == claim.serial) {
                continue;
            }

            // A rule that is paused or deleted does not linger. The limit matters if the clock has been set back.
            let linger = entry
                .filter(|entry| !entry.rule.paused)
                .and_then(|entry| entry.rule.linger);
            let latest_end = now.wall + linger.unwrap_or(0);
            let ends_at = claim.ends_at.map_or(latest_end, |ends_at| ends_at.min(latest_end));
            has_changed |= claim.ends_at.replace(ends_at) != Some(ends_at);
            if ends_at > now.wall {
                ledger.due_at = ledger.due_at.min(now.ticks + ends_at - now.wall);
                continue;
            }

            let was_ruling = hold
                .ruling_claim()
                .is_some_and(|ruling| std::ptr::eq(ruling, &raw const hold.claims[position]));
            let claim = hold.claims.remove(position);
            has_changed = true;
            if was_ruling && !hold.sent.is_empty() {
                let chain = entry
                    .filter(|_| linger < Some(CYCLE_DURATION_MIN))
                    .map(|entry| entry.ending_chain.clone());
                hold.restoration = Some(Restoration {
                    rule: claim.rule,
                    serial: claim.serial,
                    chain: chain.unwrap_or_default(),
                    ..Restoration::default()
                });
            }
        }
        has_changed
    }

    /// Takes the next step of a hold's restoration, if it has one.
    fn pursue_restoration(&mut self, house: &mut House, index: usize, now: Now) {
        let Some(mut restoration) = house.holds.holds[index].restoration.take() else {
            return;
        };
        let former_problem = restoration.problem.clone();

        match restoration.next_step(house, &house.holds.holds[index], now) {
            RestorationStep::Wait(ticks) => house.holds.due_at = house.holds.due_at.min(ticks),
            RestorationStep::Send(target) => {
                let origin = CommandOrigin {
                    rule: restoration.rule.clone(),
                    serial: restoration.serial,
                    chain: restoration.chain.iter().chain([&restoration.rule]).cloned().collect(),
                    purpose: CommandPurpose::Restoration,
                };
                restoration.tries += 1;
                restoration.retry_at = None;
                house.holds.holds[index].note_sent(&target.value);
                restoration.open_command = Some(house.issue_rule_command(target, origin, now.wall, now));
            }
            RestorationStep::End(outcome, detail) => {
                return self.end_restoration(house, index, &restoration.rule, (outcome, detail), now);
            }
        }

        // The rule reports a problem that lasts.
        if restoration.problem != former_problem {
            self.awake.extend(self.position(&restoration.rule));
        }
        house.holds.holds[index].restoration = Some(restoration);
    }

    /// Records the result of a restoration in the runs of its rule.
    fn end_restoration(
        &mut self,
        house: &mut House,
        index: usize,
        rule: &str,
        (outcome, detail): (RunOutcome, Option<&str>),
        now: Now,
    ) {
        let hold = &house.holds.holds[index];
        let detail = detail.map(|detail| format!("{}: {detail}", house.point_title(&hold.device, &hold.point)));

        if outcome != RunOutcome::Done {
            house.holds.holds[index].abandon();
        }
        house.holds.save(index, &mut house.unsaved);

        let Some(position) = self.position(rule) else {
            let failure = detail.filter(|_| outcome == RunOutcome::Failed);
            let warning = failure.map(|detail| format!("the deleted rule {rule} fails: {detail}"));
            return house.warnings.extend(warning);
        };
        self.awake.insert(position);

        let entry = &mut self.entries[position];
        let Some(detail) = detail else { return };
        if outcome == RunOutcome::Failed {
            entry.report_failure(house, &detail, now);
        } else if entry.progress.loop_of.is_empty() {
            entry.progress.is_failing = false;
        }
        entry.progress.record_inaction(outcome, detail, now.wall);
        entry.is_dirty = true;
    }
}

impl Restoration {
    /// Decides what to do next for the point of `hold`.
    fn next_step(&mut self, house: &House, hold: &Hold, now: Now) -> RestorationStep {
        if self.success.is_some() {
            return RestorationStep::End(RunOutcome::Done, self.success);
        }
        if self.open_command.is_some() {
            return RestorationStep::Wait(i64::MAX);
        }
        // The rule whose claim now rules may be sending its value itself.
        if !hold.claims.is_empty() && house.has_open_command(&hold.device, &hold.point) {
            return RestorationStep::Wait(now.ticks + OPEN_COMMAND_POLL_INTERVAL);
        }

        let Some(wanted) = hold.wanted_value() else {
            return RestorationStep::End(
                RunOutcome::Failed,
                Some("its earlier value was not known: set it yourself"),
            );
        };
        // The rules have only ever sent the value that the point had anyway.
        if hold.sent.iter().all(|sent| sent.matches(wanted)) && self.tries == 0 {
            return RestorationStep::End(RunOutcome::Done, None);
        }

        if let Some(step) = self.wait_for_point(house, hold, now) {
            return step;
        }

        let target = hold.target(wanted);
        let unit = house
            .find_point(&hold.device, &hold.point)
            .ok()
            .and_then(|(_, point)| point.description.unit.as_ref());
        let has_other_unit = unit
            .zip(hold.unit.as_ref())
            .is_some_and(|(present, earlier)| present != earlier);
        if has_other_unit
            || house
                .encode_command(&target.device, &target.point, &target.value)
                .is_err()
        {
            let detail = "it no longer takes its earlier value: set it yourself";
            return RestorationStep::End(RunOutcome::Failed, Some(detail));
        }

        if house.has_foreign_value(hold) {
            return RestorationStep::End(RunOutcome::Overridden, Some("it was set otherwise, which stands"));
        }
        if !house.has_value(&target) && house.refusal_of(&target, Sender::Restoration).is_some() {
            return RestorationStep::End(RunOutcome::Overridden, Some("it is kept at its safe value"));
        }
        if house.would_light_dark_lamp(&target) {
            return RestorationStep::End(RunOutcome::Done, None);
        }

        // Many devices report only changes, and so never confirm a value that they already have.
        let has_tried_enough = self.tries >= SILENT_TRIES_MAX && house.has_value(&target);
        if house.certainly_has_value(&target, now) || has_tried_enough {
            return RestorationStep::End(RunOutcome::Done, Some("it has its earlier value"));
        }

        match self.retry_at.filter(|&ticks| ticks > now.ticks) {
            Some(ticks) => RestorationStep::Wait(ticks),
            None => RestorationStep::Send(target),
        }
    }

    /// Returns the step to take while the point is gone, cannot be reached, or has only just returned.
    fn wait_for_point(&mut self, house: &House, hold: &Hold, now: Now) -> Option<RestorationStep> {
        if house.find_point(&hold.device, &hold.point).is_err() {
            let end = *self.missing_since.get_or_insert(now.ticks) + TROUBLE_GRACE_PERIOD;
            return Some(if now.ticks < end {
                RestorationStep::Wait(end)
            } else {
                RestorationStep::End(RunOutcome::Failed, Some("it is gone, so nothing was restored"))
            });
        }
        self.missing_since = None;

        if let Some(reason) = house.unreachable_reason(&hold.device, &hold.point, now) {
            self.problem = Some(reason.to_owned());
            self.retry_at = None;
            return Some(RestorationStep::Wait(i64::MAX));
        }

        // Without a time for a retry, the problem was that the point could not be reached.
        self.problem.take_if(|_| self.retry_at.is_none());

        let deadline = house.first_report_deadline(&hold.device, &hold.point, now);
        deadline.map(RestorationStep::Wait)
    }
}

impl House {
    /// Records the result of a command that was sent for a restoration.
    pub(super) fn on_restoration_try_ended(
        &mut self,
        command: &Command,
        unconfirmed: Option<UnconfirmedReason>,
        now: Now,
    ) {
        let restorations = self.holds.holds.iter_mut().filter_map(|hold| hold.restoration.as_mut());
        for restoration in restorations.filter(|it| it.open_command.as_ref() == Some(&command.id)) {
            restoration.open_command = None;
            restoration.success = match (command.state, unconfirmed) {
                (CommandState::Confirmed, _) => Some("its earlier value was restored"),
                (_, Some(UnconfirmedReason::NeverReports)) => Some(NEVER_REPORTS),
                _ => None,
            };
            restoration.retry_at = Some(now.ticks + retry_delay(restoration.tries));
            restoration.problem.clone_from(&command.reason);
        }
        self.holds.wake();
    }

    /// Returns whether a command for the target, such as a brightness, would turn on a lamp that is off or is being
    /// restored to off.
    fn would_light_dark_lamp(&self, target: &PointTarget) -> bool {
        let Some(lamp) = self.lamp_turned_on_by(target) else {
            return false;
        };

        let hold = self
            .holds
            .position(&target.device, &lamp)
            .map(|index| &self.holds.holds[index]);
        let wanted = hold.and_then(Hold::wanted_value);
        wanted.or(self.intended_value(&target.device, &lamp)) == Some(&Value::Bool(false))
    }
}
