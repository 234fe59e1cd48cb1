//! Decides when an automation rule runs: on a report, after a duration, at a time of day, or while its conditions hold.
//!
//! The last case is that of a rule with `keep`. A period throughout which its conditions hold is an episode, and the
//! values that it sets are its goals. Rules run in the module, the process in the household.
//!
//! A *point* is one value of a device, and a *chain* lists the rules that have led to a change. `progress.next` is the
//! next Unix time at which a condition on the time becomes true, and `progress.served` holds the latest such times at
//! which the rule ran. *Ticks* are milliseconds on the monotonic clock. `is_dirty` means that `progress` must be saved,
//! and `is_armed` that the next fresh report decides whether the rule runs.

use std::mem;

use super::entry::{RuleEntry, Truth, VALID_CLOCK_MIN};
use super::goals::Goal;
use super::progress::{Episode, RUNS_MAX};
use super::status::loop_message;
use crate::house::House;
use crate::house::causes::RuleChain;
use crate::model::Now;
use crate::model::command::DEFAULT_LIFETIME;
use crate::model::rule::{Action, PointTest};
use crate::model::status::RunOutcome;

/// The shortest time between two runs of a rule, in milliseconds.
pub(super) const RUN_INTERVAL_MIN: i64 = 1000;

/// The time after a start of the module for which a rule waits for its devices to reconnect, in milliseconds.
const RECONNECT_WAIT: i64 = 5000;

/// The shortest `for` duration with which rules that trigger each other count as an intended cycle, such as that of a
/// pump, in milliseconds.
const CYCLE_DURATION_MIN: i64 = 10_000;

/// The number of rounds that a loop of rules may make before it is stopped.
const LOOP_ROUNDS_MAX: usize = 2;

/// The result of evaluating a rule. The error holds the names of the rules in a loop that was detected.
type EvaluationResult = Result<(), RuleChain>;

impl RuleEntry {
    /// Evaluates a rule that has been woken: runs it if it is due, and sets the time at which to wake it next.
    pub(super) fn evaluate(&mut self, house: &mut House, now: Now) -> EvaluationResult {
        self.due_at = i64::MAX;
        if self.rule.paused || self.halt_if_unit_changed(house, now) {
            return Ok(());
        }

        // The rule takes over the chain of the point that has just made one of its conditions true, unless `when` must
        // hold for `CYCLE_DURATION_MIN` or longer.
        if let Some(handle) = self.causing_point.take() {
            let chain = house
                .chain_of(handle, now)
                .filter(|_| self.rule.duration() < Some(CYCLE_DURATION_MIN));
            self.chain = chain.cloned().unwrap_or_default();
        }

        let is_triggered = mem::take(&mut self.is_triggered);
        self.update_timer(house, is_triggered, now);
        let decision = if self.rule.keep {
            self.update_episode(house, now)
        } else if is_triggered && self.rule.duration().is_none() {
            self.run_once(house, now.wall, now)
        } else {
            self.run_if_due(house, now)
        };

        self.schedule_next_time(house, now);
        decision
    }

    /// Starts, cancels or restores the timer of a rule whose `when` must hold for a duration.
    fn update_timer(&mut self, house: &House, is_triggered: bool, now: Now) {
        let Some(duration) = self.rule.duration() else { return };
        let truth = house.evaluate_condition(&self.rule.when, now);
        let saved_end = self.progress.timer;

        if truth == Truth::False {
            self.timer = None;
            self.progress.timer = None;
        } else if is_triggered || (self.rule.keep && truth == Truth::True && saved_end.is_none()) {
            self.timer = Some(now.ticks + duration);
            self.progress.timer = Some(now.wall + duration);
            // Unlike a restored timer, this one does not depend on the wall clock, which may still be corrected.
            self.is_timer_exact = true;
        } else if self.timer.is_none() {
            // The timer is restored after a restart. It is capped at the duration, because the clock may have been set
            // back.
            self.timer = saved_end.map(|end| now.ticks + (end - now.wall).min(duration));
        }

        self.is_dirty |= saved_end != self.progress.timer;
        if let Some(end) = self.timer.filter(|&end| end > now.ticks) {
            self.wake_at(end);
        }
    }

    /// Computes the next time at which a condition on the time becomes true, and schedules a wake-up for it.
    fn schedule_next_time(&mut self, house: &House, now: Now) {
        let has_passed = self.progress.next.is_some_and(|next| next <= now.wall);
        if now.wall < VALID_CLOCK_MIN || (has_passed && !self.rule.keep) {
            return;
        }

        // `is_scheduled` is true if the next time was computed with the present clock and location of the home.
        if has_passed || !self.is_scheduled {
            let next = if self.rule.keep {
                self.rule
                    .conditions()
                    .filter_map(|condition| house.next_time_true(condition, now.wall))
                    .min()
            } else {
                let times = std::iter::successors(Some(now.wall), |&time| house.next_time_true(&self.rule.when, time));
                times.skip(1).find(|time| !self.progress.served.contains(time))
            };
            self.is_dirty |= mem::replace(&mut self.progress.next, next) != next;
            self.is_scheduled = true;
        }

        if let Some(next) = self.progress.next {
            self.wake_at(now.ticks + next - now.wall);
        }
    }

    /// Runs a rule without `keep` at the end of its duration, or at its time of day.
    fn run_if_due(&mut self, house: &mut House, now: Now) -> EvaluationResult {
        let due = self.timer.map(|end| now.wall + end - now.ticks).or(self.progress.next);
        let Some(due) = due.filter(|&due| due <= now.wall) else {
            return Ok(());
        };

        // Just after a start of the module, the run waits briefly for devices that have not reconnected yet.
        let is_away = |(device, point): (&String, &String)| house.unreachable_reason(device, point, now).is_some();
        if (now.wall - due).max(now.ticks - house.started_at) < RECONNECT_WAIT && self.points().any(is_away) {
            self.wake_at(now.ticks + RECONNECT_WAIT / 20);
            return Ok(());
        }

        let is_time_of_day = self.progress.next.take().is_some();
        self.timer = None;
        self.progress.timer = None;
        self.is_scheduled = false;
        self.is_dirty = true;
        // A run is missed if it is late by the default lifetime of a command or more.
        if now.wall - due >= DEFAULT_LIFETIME {
            self.record_missed_run(house, due, now);
            return self.run_if_due(house, now);
        }

        if is_time_of_day {
            if self.progress.served.contains(&due) {
                return Ok(());
            }
            self.progress.served.truncate(RUNS_MAX - 1);
            self.progress.served.push_front(due);
        }

        self.run_once(house, due, now)
    }

    /// Records and reports a run that is too late to be carried out, and moves on to the next time that is not.
    fn record_missed_run(&mut self, house: &mut House, due: i64, now: Now) {
        let when = &self.rule.when;
        let missed_until = now.wall - DEFAULT_LIFETIME;
        let others = if house.next_time_true(when, due).is_some_and(|next| next <= missed_until) {
            " and later times"
        } else {
            ""
        };
        let detail = format!(
            "it missed {}{others}: the module was down, or its clock jumped",
            house.format_time(due)
        );
        self.progress.next = house.next_time_true(when, missed_until);
        self.report_failure(house, &detail, now);
        self.progress.record_inaction(RunOutcome::Missed, detail, due);
    }

    /// Runs the actions of a rule without `keep`, unless a condition does not hold, the rule has only just run, or it
    /// is in a loop. `due` is the Unix time at which the run was due.
    fn run_once(&mut self, house: &mut House, due: i64, now: Now) -> EvaluationResult {
        self.is_dirty = true;

        // `when` is only tested again if it has a duration. Otherwise it has just triggered this run.
        let conditions = || self.rule.conditions().skip(usize::from(self.rule.duration().is_none()));
        if let Some(obstacle) = house.explain_unmet_condition(conditions(), now) {
            let is_undecidable = conditions().all(|condition| house.evaluate_condition(condition, now) != Truth::False);
            if is_undecidable {
                // If the point of `when` is away, its first report after its return starts the timer again.
                self.is_armed =
                    self.rule.duration().is_some() && house.evaluate_condition(&self.rule.when, now) == Truth::Unknown;
                self.report_failure(house, &obstacle, now);
            }
            let outcome = if is_undecidable {
                RunOutcome::Failed
            } else {
                RunOutcome::Skipped
            };
            self.progress.record_inaction(outcome, obstacle, now.wall);
            return Ok(());
        }

        let is_early = self.last_run_at.is_some_and(|last| now.ticks - last < RUN_INTERVAL_MIN);
        if is_early {
            // The pair is the number of triggers that came too soon, and the name of the last such rule.
            house.suppressed_triggers = (house.suppressed_triggers.0 + 1, self.name.clone());
        }
        self.check_loop(house, if is_early { 1 } else { LOOP_ROUNDS_MAX }, now)?;
        if is_early {
            self.progress.record_inaction(
                RunOutcome::Skipped,
                "it runs at most once a second".to_owned(),
                now.wall,
            );
            return Ok(());
        }

        let serial = self.begin_run(house, now);
        self.last_run_at = Some(now.ticks);
        for step in self.steps.clone() {
            self.run_action(house, step, serial, due, now);
        }
        Ok(())
    }

    /// Begins and ends the episodes of a rule with `keep`. While a condition is unknown, an episode is only suspended.
    fn update_episode(&mut self, house: &mut House, now: Now) -> EvaluationResult {
        // A motion light brightens its own room, so conditions on illuminance are ignored once it has acted. Otherwise,
        // a person who turns the light off would darken the room, and the rule would turn it on again.
        // `goals` holds only the unconfirmed values. Confirmed ones are in `reached`.
        let has_lit = self
            .progress
            .episode
            .as_ref()
            .is_some_and(|episode| episode.goals.is_empty())
            && matches!(house.class_of(&self.rule.when), Some("motion" | "occupancy"));
        let conditions = self
            .rule
            .conditions()
            .filter(|condition| !has_lit || house.class_of(condition) != Some("illuminance"));
        // `Truth` is ordered so that the minimum is the result of all conditions together.
        let truth = conditions
            .map(|condition| house.evaluate_condition(condition, now))
            .min();
        self.conditions_hold = truth == Some(Truth::True) && self.timer.is_none_or(|end| end <= now.ticks);

        // Just after a start of the module, the rule waits for fresh values in place of the saved ones.
        let lacks_fresh_report = |test: &PointTest| {
            house
                .find_point(&test.device, &test.point)
                .is_ok_and(|(_, point)| !point.has_fresh_report)
        };
        if now.ticks < house.started_at + RECONNECT_WAIT
            && self.rule.point_tests().any(|(_, test)| lacks_fresh_report(test))
        {
            self.conditions_hold = false;
            self.wake_at(house.started_at + RECONNECT_WAIT);
        }

        if truth == Some(Truth::False) {
            self.chain.clear();
            self.end_episode(house, "its conditions ended");
        }
        if !self.conditions_hold {
            return Ok(());
        }

        // The period is the latest start among the open time windows. If it differs from the episode's, a window has
        // ended in between.
        let period = self
            .rule
            .conditions()
            .filter_map(|condition| house.window_start(condition, now))
            .max();
        if self
            .progress
            .episode
            .as_ref()
            .is_some_and(|episode| episode.period == period)
        {
            return Ok(());
        }

        self.end_episode(house, "its conditions ended");
        // If the loop check fails, this empty episode stays, so that the rule does not start again at once.
        self.progress.episode = Some(Episode { period, ..Episode::default() });
        self.is_dirty = true;
        self.check_loop(house, LOOP_ROUNDS_MAX, now)?;

        let serial = self.begin_run(house, now);
        let mut goals = Vec::new();
        for step in self.steps.clone() {
            match step {
                Action::Set(target) => goals.push(Goal::new(target)),
                step => self.run_action(house, step, serial, now.wall, now),
            }
        }
        self.progress.episode = Some(Episode { serial, period, goals, reached: Vec::new() });
        Ok(())
    }

    /// Records the start of a new run, and returns its serial number.
    fn begin_run(&mut self, house: &mut House, now: Now) -> u64 {
        house.last_run_serial += 1;
        // `loop_of` names the rules of the loop in which this rule was stopped, if it was.
        self.progress.loop_of.clear();
        self.progress
            .begin_run(house.last_run_serial, self.steps.len(), now.wall);
        house.last_run_serial
    }

    /// Fails, and reports a loop, if the rule occurs at least `rounds` times among the rules that have led to this run.
    fn check_loop(&mut self, house: &mut House, rounds: usize, now: Now) -> EvaluationResult {
        if self.chain.iter().filter(|name| **name == self.name).count() < rounds {
            return Ok(());
        }

        let mut names: RuleChain = self.chain.drain(..).skip_while(|name| *name != self.name).collect();
        names.sort();
        names.dedup();

        // A loop is reported even if another failure has already been reported.
        self.progress.is_failing = false;
        self.report_failure(house, &loop_message(&names), now);
        self.progress
            .record_inaction(RunOutcome::Stopped, loop_message(&names), now.wall);
        Err(names)
    }

    /// Clears the state of a rule that was stopped in a loop.
    pub(super) fn resume(&mut self) {
        if !mem::take(&mut self.progress.loop_of).is_empty() {
            // The serial number 0 marks the empty episode that a failed loop check has left.
            self.progress.episode.take_if(|episode| episode.serial == 0);
            self.progress.is_failing = false;
            self.is_dirty = true;
        }
    }
}
