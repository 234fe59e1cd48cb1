//! Pursues the goals of a rule with `keep`.
//!
//! A *goal* is a value that the rule sets on a point. It is tried until the device confirms it, or until a later change
//! takes its place.

use std::mem;

use serde::{Deserialize, Serialize};

use super::CommandPurpose;
use super::actions::{HAD_VALUE_DETAIL, RunContext};
use super::entry::RuleEntry;
use super::reached::ReachedGoal;
use super::triggers::RUN_INTERVAL_MIN;
use crate::house::causes::ChangeSource;
use crate::house::commands::{NEVER_REPORTS, UnconfirmedReason};
use crate::house::covers::has_arrived;
use crate::house::guards::Sender;
use crate::house::{House, LivePoint};
use crate::model::Now;
use crate::model::command::{Command, CommandState};
use crate::model::point::Value;
use crate::model::rule::{Action, Comparison, PointTarget};
use crate::model::status::RunOutcome;

/// The shortest pause between two tries, in milliseconds. The pause doubles with each try.
const RETRY_DELAY_MIN: i64 = 5000;

/// The longest pause between two tries, in milliseconds.
const RETRY_DELAY_MAX: i64 = 300_000;

/// The number of unconfirmed tries after which a goal counts as reached if the point already has the value. Many
/// devices report only changes, and so never confirm such a command.
pub(in crate::house) const SILENT_TRIES_MAX: u32 = 3;

/// The time for which a rule may be unable to work before that is reported as a failure, in milliseconds.
pub(in crate::house) const TROUBLE_GRACE_PERIOD: i64 = 60_000;

/// The interval at which a goal checks whether another command for its point has ended, in milliseconds.
pub(super) const OPEN_COMMAND_POLL_INTERVAL: i64 = 1000;

/// Returns the pause in milliseconds after the given number of failed tries.
pub(in crate::house) fn retry_delay(tries: u32) -> i64 {
    let doublings = tries.saturating_sub(1).min(16);
    (RETRY_DELAY_MIN << doublings).min(RETRY_DELAY_MAX)
}

#[derive(Serialize, Deserialize)]
pub(super) struct Goal {
    pub(super) target: PointTarget,
    tries: u32,
    /// True if the point was set to something else at the device. This overrides the goal once no try is open.
    is_moved: bool,
    /// True while the command of a try awaits its result.
    #[serde(skip)]
    is_open: bool,
    /// The time of the next try in ticks, or `None` to try at once.
    #[serde(skip)]
    pub(super) retry: Option<i64>,
    /// The reason why the last try failed, or why the point cannot be reached.
    #[serde(skip)]
    pub(super) problem: Option<String>,
    /// Says for which guard, or which rule with `restore`, the goal waits.
    #[serde(skip)]
    pub(super) held_back_by: Option<String>,
    /// True if the point has reported since the first try.
    #[serde(skip)]
    is_heard: bool,
    /// The ids of the device's points that have just reported, each with a flag that is true for a manual change.
    #[serde(skip)]
    reports: Vec<(String, bool)>,
}

/// The facts about an episode that decide whether its goals are tried.
#[derive(Clone, Copy)]
struct EpisodeFacts {
    serial: u64,
    /// True if the rule's conditions hold because a point is lost.
    is_by_loss: bool,
    /// The time in ticks before which the rule may send no command.
    earliest: Option<i64>,
}

impl Goal {
    pub(super) fn new(target: PointTarget) -> Self {
        Self {
            target,
            tries: 0,
            is_moved: false,
            is_open: false,
            retry: None,
            problem: None,
            held_back_by: None,
            is_heard: false,
            reports: Vec::new(),
        }
    }

    /// Processes the queued reports. Returns the goal's outcome and the reason for it, if the goal has now ended.
    fn review_reports(&mut self, house: &House, now: Now) -> Option<(RunOutcome, &'static str)> {
        for (point, is_manual) in mem::take(&mut self.reports) {
            let is_target_point = point == self.target.point;
            let has_value = house.has_value(&self.target);
            if is_target_point && has_value && (self.tries > 0 || is_manual) && !self.is_open {
                return Some((RunOutcome::Done, "it reported the value later"));
            }

            let contradicts_goal = if is_target_point {
                !has_value
            } else {
                house.is_lamp_off(&self.target)
            };
            // A change does not count as manual if a command has just changed any point of the same device.
            self.is_moved |=
                is_manual && contradicts_goal && house.recent_device_chain(&self.target.device, now).is_none();

            // A device without availability messages shows its return only by a report, so the first report ends the
            // pause.
            if is_target_point && self.tries > 0 && !mem::replace(&mut self.is_heard, true) {
                self.retry = None;
            }
        }
        (self.is_moved && !self.is_open).then_some((RunOutcome::Overridden, "it was set otherwise at the device"))
    }
}

impl RuleEntry {
    pub(super) fn goals(&self) -> &[Goal] {
        self.progress.episode.as_ref().map_or(&[], |episode| &episode.goals)
    }

    /// Returns an explanation if one of the goals waits for a guard or another rule.
    pub(super) fn held_back_by(&self) -> Option<&str> {
        self.goals().iter().find_map(|goal| goal.held_back_by.as_deref())
    }

    /// Records a fresh report of a point that the rule sets. Returns whether the rule must be evaluated.
    pub(super) fn on_goal_report(
        &mut self,
        LivePoint { description, .. }: &LivePoint,
        source: Option<ChangeSource>,
    ) -> bool {
        let Some(episode) = &mut self.progress.episode else {
            return false;
        };
        let is_manual = source == Some(ChangeSource::Device);

        for reached in &mut episode.reached {
            let is_reported = reached.target.device == description.device && reached.target.point == description.point;
            if is_reported && source.is_some() {
                reached.change = source;
            }
        }

        for goal in episode
            .goals
            .iter_mut()
            .filter(|goal| goal.target.device == description.device)
        {
            goal.reports.push((description.point.clone(), is_manual));
        }

        self.is_dirty |= is_manual && !episode.goals.is_empty();
        source.is_some() || !episode.goals.is_empty()
    }

    /// Removes the goals that have ended, tries those that are due, and reports lasting trouble.
    pub(super) fn pursue_goals(&mut self, house: &mut House, now: Now) {
        self.review_reached(house);

        if let Some(mut episode) = self.progress.episode.take() {
            let facts = EpisodeFacts {
                serial: episode.serial,
                is_by_loss: episode.is_by_loss,
                earliest: self.last_run_at.map(|last| last + RUN_INTERVAL_MIN),
            };
            episode.goals.retain_mut(|goal| {
                if let Some((outcome, reason)) = goal.review_reports(house, now) {
                    self.conclude_goal(house, episode.serial, goal, outcome, reason);
                    if outcome == RunOutcome::Done {
                        episode.reached.push(ReachedGoal::new(goal.target.clone()));
                    }
                    return false;
                }

                goal.held_back_by = None;
                if self.conditions_hold && !goal.is_open {
                    self.try_goal(house, goal, facts, now);
                }
                true
            });
            self.progress.episode = Some(episode);
        }

        // The timer runs until the rule's `when` has held for its required duration.
        if self.goals().is_empty() && self.progress.running_timer(now).is_none() {
            self.chain.clear();
        }
        self.watch_trouble(house, now);
    }

    /// Sends a command for a goal of `episode`, unless its point is unreachable, a guard or another rule's claim holds
    /// it back, or it is too early.
    fn try_goal(&mut self, house: &mut House, goal: &mut Goal, episode: EpisodeFacts, now: Now) {
        let EpisodeFacts { serial, is_by_loss, earliest } = episode;
        // A rule that acts on the loss of a sensor is a safeguard, so it must not wait for a rule with priority.
        let yields_to_priority = !self.rule.priority && !is_by_loss;

        if let Some(reason) = house.unreachable_reason(&goal.target.device, &goal.target.point, now) {
            goal.retry = None;
            goal.problem = Some(reason.to_owned());
        } else if let Some(reason) = house.reason_to_wait(&goal.target, serial, yields_to_priority) {
            goal.problem = None;
            goal.held_back_by = Some(reason);
            self.wake_at(now.ticks + RETRY_DELAY_MAX);
        } else if let Some(later) = goal.retry.max(earliest).filter(|&time| time > now.ticks) {
            self.wake_at(later);
        } else if let Some(deadline) = house
            .first_report_deadline(&goal.target.device, &goal.target.point, now)
            .filter(|_| self.rule.restore)
        {
            self.wake_at(deadline);
        } else if self.rule.restore && house.is_earlier_value_unsettled(&goal.target) {
            self.wake_at(now.ticks + OPEN_COMMAND_POLL_INTERVAL);
        } else {
            goal.tries = goal.tries.saturating_add(1);
            goal.is_open = true;
            goal.retry = None;
            self.last_run_at = Some(now.ticks);
            self.is_dirty = true;

            if self.rule.restore {
                // A change at the device may have ended the claim although the goal goes on. Without a claim, nothing
                // would undo this command.
                if !house.has_claim(&self.name, &goal.target) {
                    house.claim_points(self, serial, &goal.target);
                }
                house.remember_earlier_values(&goal.target);
            }
            self.run_action(
                house,
                Action::Set(goal.target.clone()),
                RunContext::of_episode(serial, now),
                now,
            );
        }
    }

    /// Records the outcome of a goal in the run with the number `serial`.
    fn conclude_goal(&mut self, house: &House, serial: u64, goal: &Goal, outcome: RunOutcome, reason: &str) {
        let title = house.point_title(&goal.target.device, &goal.target.point);
        self.progress
            .conclude_action(serial, outcome, Some(format!("{title}: {reason}")));
        self.is_dirty = true;
    }

    /// Records the result of a command that may have been a try for a goal. Returns false if the caller must still
    /// record the result as that of an ordinary command.
    pub(super) fn on_try_ended(
        &mut self,
        house: &House,
        command: &Command,
        silence: Option<UnconfirmedReason>,
        serial: u64,
        now: Now,
    ) -> bool {
        let Some(episode) = self
            .progress
            .episode
            .as_mut()
            .filter(|episode| episode.serial == serial)
        else {
            // If the run's goals have yielded to later commands, the run already has its outcome. `open` counts its
            // actions that have none yet.
            return self
                .progress
                .runs
                .iter()
                .any(|record| record.serial == serial && record.open == 0);
        };

        let target = command.target();
        let Some(index) = episode.goals.iter().position(|goal| goal.target == target) else {
            return true;
        };
        let goal = &mut episode.goals[index];
        let is_silent = silence == Some(UnconfirmedReason::NoReport);

        if command.state == CommandState::Confirmed {
            episode.goals.remove(index);
            episode.reached.push(ReachedGoal::new(target));
            self.progress.conclude_action(serial, RunOutcome::Done, None);
        } else if silence == Some(UnconfirmedReason::NeverReports) {
            // Another try could not be confirmed either, and would only run a lamp's effect again.
            let goal = episode.goals.remove(index);
            self.conclude_goal(house, serial, &goal, RunOutcome::Done, NEVER_REPORTS);
        } else if is_silent && goal.tries >= SILENT_TRIES_MAX && house.certainly_has_value(&target, now) {
            let goal = episode.goals.remove(index);
            episode.reached.push(ReachedGoal::new(target));
            self.conclude_goal(house, serial, &goal, RunOutcome::Done, HAD_VALUE_DETAIL);
        } else {
            goal.is_open = false;
            goal.retry = Some(now.ticks + retry_delay(goal.tries));
            goal.problem = command
                .reason
                .clone()
                .filter(|_| !(is_silent && house.probably_has_value(&target)));
        }
        true
    }

    /// Gives up the goals that a command contradicts, including goals that were already reached. Returns whether there
    /// were any.
    ///
    /// `run` is the serial number of the run that issued the command, or `u64::MAX` for a person's command. The
    /// commands of this episode's own run and of earlier runs are ignored. `turns_on` is the id of the lamp's point
    /// that the command also turns on, if there is one.
    pub(super) fn yield_to_command(
        &mut self,
        house: &House,
        command: &Command,
        turns_on: Option<&String>,
        run: u64,
        purpose: CommandPurpose,
    ) -> bool {
        let Some(episode) = self.progress.episode.as_mut().filter(|episode| episode.serial < run) else {
            return false;
        };

        let off = Value::Bool(false);
        let is_contradicted = |target: &PointTarget| {
            target.device == command.device
                && ((target.point == command.point && !target.value.matches(&command.value))
                    || (turns_on == Some(&target.point) && target.value == off)
                    || (command.value == off && house.lamp_turned_on_by(target).as_ref() == Some(&command.point)))
        };

        let contradicted = episode.reached.extract_if(.., |goal| is_contradicted(&goal.target));
        let dropped_reached = contradicted.count() > 0;
        self.is_dirty |= dropped_reached;

        // A temporary value only postpones a goal that is not reached yet. Otherwise, a thermostat that had to wait for
        // an open window would never heat again.
        if !purpose.is_lasting() {
            return dropped_reached;
        }

        let serial = episode.serial;
        let dropped_goals = Vec::from_iter(episode.goals.extract_if(.., |goal| is_contradicted(&goal.target)));
        for goal in &dropped_goals {
            let reason = format!("{} set it otherwise", house.settings.describe_sender(&command.by));
            self.conclude_goal(house, serial, goal, RunOutcome::Overridden, &reason);
        }
        dropped_reached || !dropped_goals.is_empty()
    }

    /// Ends the episode, and gives up all its goals. A try that is still open later gets its outcome like an ordinary
    /// command.
    pub(super) fn end_episode(&mut self, house: &House, reason: &str) {
        let Some(episode) = self.progress.episode.take() else {
            return;
        };
        self.is_dirty = true;

        for goal in episode.goals.iter().filter(|goal| !goal.is_open) {
            let (outcome, detail) = match &goal.problem {
                Some(problem) => (RunOutcome::Failed, format!("{problem}; then {reason}")),
                None => (RunOutcome::Skipped, format!("{reason} before it confirmed")),
            };
            self.conclude_goal(house, episode.serial, goal, outcome, &detail);
        }
    }

    /// Returns an explanation of what prevents the rule from working at present, if anything does. The first candidate
    /// is the rule's `defect`: a condition that no longer fits its point.
    pub(super) fn describe_trouble(&self, house: &House, now: Now) -> Option<String> {
        let explain = |Goal { target, problem, .. }: &Goal| {
            problem
                .as_ref()
                .map(|problem| format!("{}: {problem}", house.point_title(&target.device, &target.point)))
        };
        let episode = self.progress.episode.as_ref();

        // A rule with `above` or `below`, such as a thermostat, needs its sensor even after it has reached its goals,
        // because without the sensor nothing ends what the rule has begun. So does a rule with `restore`.
        let has_limit = || {
            let mut comparisons = self.rule.point_tests().map(|(_, test)| &test.comparison);
            self.rule.restore || comparisons.any(|it| matches!(it, Comparison::Above(_) | Comparison::Below(_)))
        };
        let is_blind = !self.conditions_hold
            && episode.is_some_and(|episode| !episode.goals.is_empty() || (!episode.reached.is_empty() && has_limit()));
        let obstacle = || {
            is_blind
                .then(|| house.explain_unmet_condition(self.rule.conditions(), now))
                .flatten()
        };

        let unrestored = || {
            house.holds.restorations_of(&self.name).find_map(|(hold, restoration)| {
                let title = house.point_title(&hold.device, &hold.point);
                Some(format!("it cannot restore {title}: {}", restoration.problem.as_ref()?))
            })
        };

        self.defect
            .clone()
            .or_else(obstacle)
            .or_else(|| self.goals().iter().find_map(explain))
            .or_else(unrestored)
    }

    /// Reports the rule as failing once it has been in trouble for `TROUBLE_GRACE_PERIOD`, and clears the failure when
    /// it recovers.
    fn watch_trouble(&mut self, house: &mut House, now: Now) {
        let Some(trouble) = self.describe_trouble(house, now) else {
            if self.troubled_since.take().is_some() && self.conditions_hold && self.goals().is_empty() {
                self.is_dirty |= mem::take(&mut self.progress.is_failing);
            }
            return;
        };

        let end = *self.troubled_since.get_or_insert(now.ticks) + TROUBLE_GRACE_PERIOD;
        if now.ticks < end {
            return self.wake_at(end);
        }

        // A time window may end while a device is away, so the rule is evaluated again from time to time.
        let awaits_time_condition = self.progress.next_time().is_some();
        if awaits_time_condition {
            self.wake_at(now.ticks + RETRY_DELAY_MAX);
        }
        if !self.progress.is_failing {
            self.report_failure(house, &trouble, now);
        }
    }
}

impl House {
    /// Says why a goal of the run `serial` must wait, if it must. A goal that protects something never does.
    fn reason_to_wait(&self, target: &PointTarget, serial: u64, yields_to_priority: bool) -> Option<String> {
        self.refusal_of(target, Sender::Rule).or_else(|| {
            let rule = self.rule_holding_back(target, serial, yields_to_priority);
            let title = self.settings.rule_title(rule.filter(|_| !self.is_demanded(target))?);
            Some(format!("the rule {title} has priority until its conditions end"))
        })
    }

    /// Returns the id of the lamp's point that a command for the target would also turn on, if there is one.
    pub(super) fn lamp_turned_on_by(&self, PointTarget { device, point, value }: &PointTarget) -> Option<String> {
        self.encode_command(device, point, value).ok()?.turns_on
    }

    /// Returns whether the lamp that a command for the target would also turn on is off.
    fn is_lamp_off(&self, target: &PointTarget) -> bool {
        self.lamp_turned_on_by(target)
            .is_some_and(|lamp| self.is_off(&target.device, &lamp))
    }

    /// Returns whether a point's last value is the value that a command for the target would give it.
    pub(in crate::house) fn has_value(&self, target @ PointTarget { device, point, value }: &PointTarget) -> bool {
        let Some((_, state)) = self.find_state_point(device, point) else {
            return false;
        };
        let present = state.series.value.as_ref();
        if state.description.point != *point {
            return present.is_some_and(|present| has_arrived(value, present));
        }

        let encoded = self.encode_command(device, point, value).ok();
        let is_reached = encoded
            .zip(present)
            .is_some_and(|(encoded, present)| encoded.is_reached_by(present));
        is_reached && !self.is_lamp_off(target)
    }

    /// Works like `has_value`, but also requires that no unconfirmed command may have changed the value.
    fn probably_has_value(&self, target: &PointTarget) -> bool {
        let is_undisturbed = |point: &LivePoint| point.series.value.iter().all(|value| point.causes.awaits_only(value));
        self.has_value(target)
            && self
                .find_state_point(&target.device, &target.point)
                .is_some_and(|(_, point)| is_undisturbed(point))
    }

    /// Works like `probably_has_value`, but also requires that the point has been reachable ever since its last report.
    pub(in crate::house) fn certainly_has_value(&self, target: &PointTarget, now: Now) -> bool {
        let point = self.find_state_point(&target.device, &target.point);
        self.probably_has_value(target)
            && point.is_some_and(|(_, point)| point.causes.reported_since_reachable && point.is_available(now))
    }
}
