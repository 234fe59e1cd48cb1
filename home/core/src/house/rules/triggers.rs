//! Decides when an automation rule runs: on a report, on a change of state, after a duration, or at a time of day.
//!
//! Each trigger of a rule has its own state, and is addressed by its `position` in the rule's `when`. A rule with
//! `keep` has one trigger, whose timer runs here, but `episodes` decides when it acts.
//!
//! A trigger is *derived* if it is "any of" or tests for the loss of a point.

use std::mem;

use super::actions::RunContext;
use super::conditions::{Truth, VALID_CLOCK_MIN};
use super::entry::RuleEntry;
use super::progress::RUNS_MAX;
use super::status::loop_message;
use crate::house::House;
use crate::house::causes::RuleChain;
use crate::model::Now;
use crate::model::command::DEFAULT_LIFETIME;
use crate::model::rule::{Action, Condition, PointTarget};
use crate::model::status::RunOutcome;

/// The shortest time between two runs of a rule without `min_interval`, in milliseconds.
pub(super) const RUN_INTERVAL_MIN: i64 = 1000;

/// The time after a start of the module for which a rule waits for its devices to reconnect, in milliseconds.
pub(in crate::house) const RECONNECT_WAIT: i64 = 5000;

/// The shortest `for` or `linger` with which rules that trigger each other count as an intended cycle, such as that of
/// a pump, in milliseconds.
pub(super) const CYCLE_DURATION_MIN: i64 = 10_000;

/// The number of rounds that a loop of rules may make before it is stopped.
pub(super) const LOOP_ROUNDS_MAX: usize = 2;

/// The result of evaluating a rule. The error holds the names of the rules in a loop that was detected.
pub(super) type EvaluationResult = Result<(), RuleChain>;

impl RuleEntry {
    /// Evaluates a rule that has been woken: runs it if it is due, and sets the time at which to wake it next.
    pub(super) fn evaluate(&mut self, house: &mut House, now: Now) -> EvaluationResult {
        self.due_at = i64::MAX;
        if self.rule.paused || self.halt_if_unit_changed(house, now) {
            return Ok(());
        }

        // The rule takes over the chain of the point that has just changed one of its conditions, unless the trigger
        // must hold for `CYCLE_DURATION_MIN` or longer.
        if let Some((handle, position)) = self.causing_point.take() {
            let trigger = self.rule.when.get(position).or(self.rule.when.first());
            let chain = house
                .chain_of(handle, now)
                .filter(|_| trigger.and_then(Condition::duration) < Some(CYCLE_DURATION_MIN));
            self.chain = chain.cloned().unwrap_or_default();
        }

        self.resume_if_postponed(house, now);
        let mut result = Ok(());
        for position in 0..self.rule.when.len() {
            result = result.and(self.evaluate_trigger(house, position, now));
        }

        self.schedule_silent_change(house, now);
        result
    }

    fn evaluate_trigger(&mut self, house: &mut House, position: usize, now: Now) -> EvaluationResult {
        let is_triggered = mem::take(&mut self.progress.trigger(position).is_triggered)
            || self.has_begun_to_hold(house, position, now);
        self.update_timer(house, position, is_triggered, now);
        let is_deferred = self.is_deferred_run_due(house, position, now);

        let result = if self.rule.keep {
            self.update_episode(house, now)
        } else if is_deferred || (is_triggered && self.rule.when[position].duration().is_none()) {
            self.run_once(house, position, now.wall, now)
        } else {
            self.run_if_due(house, position, now)
        };

        self.schedule_next_time(house, position, now);
        result
    }

    /// Returns whether a trigger that came too soon after the last run may now run the rule.
    fn is_deferred_run_due(&mut self, house: &House, position: usize, now: Now) -> bool {
        let Some(last_run) = self.last_run_at.filter(|_| self.progress.trigger(position).is_deferred) else {
            return false;
        };
        if now.ticks < last_run + RUN_INTERVAL_MIN {
            self.wake_at(last_run + RUN_INTERVAL_MIN);
            return false;
        }

        self.progress.trigger(position).is_deferred = false;
        house.evaluate_condition(&self.rule.when[position], now) == Truth::True
    }

    /// Records the state of a derived trigger of an ordinary rule. Returns whether it has just changed to true.
    fn has_begun_to_hold(&mut self, house: &House, position: usize, now: Now) -> bool {
        let condition = &self.rule.when[position];
        if self.rule.keep || !condition.is_derived() {
            return false;
        }

        // While the state is unknown, the last known one stays. A trigger that holds when its rule is saved has no
        // earlier state, and so does not run the rule.
        let trigger = self.progress.trigger(position);
        let holds = match house.evaluate_condition(condition, now) {
            Truth::Unknown => trigger.has_held.unwrap_or(false),
            truth => truth == Truth::True,
        };
        let had_held = trigger.has_held.replace(holds);
        self.is_dirty |= had_held != Some(holds);
        holds && had_held == Some(false)
    }

    /// Starts, cancels or restores the timer of a trigger that must hold for a duration.
    fn update_timer(&mut self, house: &House, position: usize, is_triggered: bool, now: Now) {
        let condition = &self.rule.when[position];
        let Some(duration) = condition.duration() else { return };
        let truth = house.evaluate_condition(condition, now);
        let needs_no_edge = self.rule.keep || self.limits_time_on(house, position);
        let trigger = self.progress.trigger(position);
        let saved_end = trigger.timer;

        if truth == Truth::False {
            trigger.timer_ticks = None;
            trigger.timer = None;
        } else if is_triggered || (needs_no_edge && truth == Truth::True && saved_end.is_none()) {
            trigger.timer_ticks = Some(now.ticks + duration);
            trigger.timer = Some(now.wall + duration);
            // Unlike a restored timer, this one does not depend on the wall clock, which may still be corrected.
            trigger.is_timer_exact = true;
        } else if trigger.timer_ticks.is_none() {
            // The timer is restored after a restart. It is capped at the duration, because the clock may have been set
            // back.
            trigger.timer_ticks = saved_end.map(|end| now.ticks + (end - now.wall).min(duration));
        }

        self.is_dirty |= saved_end != trigger.timer;
        if let Some(end) = trigger.timer_ticks.filter(|&end| end > now.ticks) {
            self.wake_at(end);
        }
    }

    /// Computes the next time at which a condition on the time becomes true, and schedules a wake-up for it.
    fn schedule_next_time(&mut self, house: &House, position: usize, now: Now) {
        let rule = &self.rule;
        let trigger = self.progress.trigger(position);
        let has_passed = trigger.next.is_some_and(|next| next <= now.wall);
        if now.wall < VALID_CLOCK_MIN || (has_passed && !rule.keep) {
            return;
        }

        if has_passed || !trigger.is_scheduled {
            let next = if rule.keep {
                rule.conditions()
                    .filter_map(|condition| house.next_time_true(condition, now.wall))
                    .min()
            } else {
                let condition = &rule.when[position];
                let times = std::iter::successors(Some(now.wall), |&time| house.next_time_true(condition, time));
                times.skip(1).find(|time| !trigger.served.contains(time))
            };
            self.is_dirty |= mem::replace(&mut trigger.next, next) != next;
            trigger.is_scheduled = true;
        }

        if let Some(next) = trigger.next {
            self.wake_at(now.ticks + next - now.wall);
        }
    }

    /// Schedules a wake-up for the next moment at which a condition that the rule follows may change without a report.
    ///
    /// An ordinary rule follows only its derived triggers. A rule with `keep` needs the end of a plain time window only
    /// if it has something to restore or to turn off then.
    fn schedule_silent_change(&mut self, house: &House, now: Now) {
        let rule = &self.rule;
        let further_conditions = rule.only_if.iter().filter(|_| rule.keep);
        let conditions = rule.when.iter().chain(further_conditions);
        let has_an_end = rule.restore || self.progress.was_permitted;
        let followed = conditions.filter(|condition| has_an_end || condition.is_derived());
        let changes = followed.filter_map(|it| house.next_silent_change(it, now));

        let needed = rule
            .point_tests()
            .filter(|_| rule.restore && self.progress.episode.is_some());
        let losses = needed.filter_map(|(_, test)| house.next_loss(test, now));
        if let Some(time) = changes.chain(losses).min() {
            self.wake_at(now.ticks + time - now.wall);
        }
    }

    /// Runs a rule without `keep` at the end of a trigger's duration, or at its time of day.
    fn run_if_due(&mut self, house: &mut House, position: usize, now: Now) -> EvaluationResult {
        let trigger = self.progress.trigger(position);
        let due = trigger
            .timer_ticks
            .map(|end| now.wall + end - now.ticks)
            .or(trigger.next);
        let Some(due) = due.filter(|&due| due <= now.wall) else {
            return Ok(());
        };

        // Just after a start of the module, the run waits briefly for devices that have not reconnected yet.
        let is_away = |(device, point): (&String, &String)| house.unreachable_reason(device, point, now).is_some();
        if (now.wall - due).max(now.ticks - house.started_at) < RECONNECT_WAIT && self.points().any(is_away) {
            self.wake_at(now.ticks + RECONNECT_WAIT / 20);
            return Ok(());
        }

        let condition = &self.rule.when[position];
        let trigger = self.progress.trigger(position);
        let is_time_of_day = trigger.next.take().is_some();
        trigger.timer_ticks = None;
        trigger.timer = None;
        trigger.is_scheduled = false;
        self.is_dirty = true;

        // A run is missed if it is late by the default lifetime of a command or more.
        let is_missed = now.wall - due >= DEFAULT_LIFETIME;

        // A lost sensor sends no further report that could trigger the rule. So if the run cannot take place, the
        // timer of a derived trigger starts again as soon as the trigger is known to hold.
        if condition.is_derived() && (is_missed || house.evaluate_condition(condition, now) == Truth::Unknown) {
            trigger.has_held = Some(false);
            self.wake_at(now.ticks);
            return Ok(());
        }

        // A timer that ends nothing starts again, because its condition may have been interrupted meanwhile.
        if is_missed && !is_time_of_day && self.endings(house).next().is_none() {
            let is_triggered = true;
            self.update_timer(house, position, is_triggered, now);
            return Ok(());
        }

        if is_missed {
            self.record_missed_run(house, position, due, now);
            return self.run_if_due(house, position, now);
        }

        if is_time_of_day {
            let trigger = self.progress.trigger(position);
            if trigger.served.contains(&due) {
                return Ok(());
            }
            trigger.served.truncate(RUNS_MAX - 1);
            trigger.served.push_front(due);
        }

        self.run_once(house, position, due, now)
    }

    /// Records and reports a run that is too late to be carried out, and moves on to the next time that is not.
    fn record_missed_run(&mut self, house: &mut House, position: usize, due: i64, now: Now) {
        let when = &self.rule.when[position];
        let missed_until = now.wall - DEFAULT_LIFETIME;
        let others = if house.next_time_true(when, due).is_some_and(|next| next <= missed_until) {
            " and later times"
        } else {
            ""
        };
        let detail = format!(
            "it missed {}{others}: the module was down, or its clock jumped",
            house.settings.format_time(due)
        );
        self.progress.trigger(position).next = house.next_time_true(when, missed_until);

        if self.make_up_for_endings(house, position, due, now) < self.steps.len() {
            self.report_failure(house, &detail, now);
        }
        self.progress.record_inaction(RunOutcome::Missed, detail, due);
    }

    /// Runs the actions of a rule without `keep`, unless a condition does not hold, the rule has only just run, or it
    /// is in a loop. `due` is the Unix time at which the run was due.
    fn run_once(&mut self, house: &mut House, position: usize, due: i64, now: Now) -> EvaluationResult {
        self.is_dirty = true;

        // The trigger is only tested again if it has a duration. Otherwise it has just caused this run.
        let lasting_trigger = Some(&self.rule.when[position]).filter(|trigger| trigger.duration().is_some());
        let conditions = || lasting_trigger.into_iter().chain(&self.rule.only_if);
        if let Some(obstacle) = house.explain_unmet_condition(conditions(), now) {
            let is_undecidable = conditions().all(|condition| house.evaluate_condition(condition, now) != Truth::False);
            if is_undecidable {
                // If the trigger's point is away, its first report after its return starts the timer again.
                self.progress.trigger(position).is_armed =
                    lasting_trigger.is_some_and(|trigger| house.evaluate_condition(trigger, now) == Truth::Unknown);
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

        let interval = self.rule.min_interval.unwrap_or(RUN_INTERVAL_MIN);
        if self.last_run_at.is_some_and(|last| now.ticks - last < interval) {
            return self.skip_early_run(house, position, now);
        }
        self.check_loop(house, LOOP_ROUNDS_MAX, now)?;

        let serial = self.begin_run(house, now);
        self.last_run_at = Some(now.ticks);
        self.progress.last_run = self.rule.min_interval.map(|_| now.wall);
        for step in self.steps.clone() {
            self.run_action(house, step, RunContext { serial, position, due }, now);
        }
        self.secure_endings(house, position);
        Ok(())
    }

    /// Records a trigger that came too soon after the last run.
    fn skip_early_run(&mut self, house: &mut House, position: usize, now: Now) -> EvaluationResult {
        // An interval that the owner has chosen is meant to drop triggers, so only the default one is worth a warning.
        let detail = if self.rule.min_interval.is_some() {
            "its last run was too recent"
        } else {
            // The pair is the number of triggers that came too soon, and the name of the last such rule.
            house.suppressed_triggers = (house.suppressed_triggers.0 + 1, self.name.clone());
            "it runs at most once a second"
        };

        // A loop that is faster than the interval never gets to a second round.
        let rounds = 1;
        self.check_loop(house, rounds, now)?;

        // A rule that mirrors a state would otherwise be left with the wrong one.
        let sets_state = |step: &Action| match step {
            Action::Set(PointTarget { device, point, .. }) | Action::Copy { device, point, .. } => {
                house.find_state_point(device, point).is_some()
            }
            _ => false,
        };
        let is_mirror = self.steps.iter().all(sets_state);
        if is_mirror && self.rule.min_interval.is_none() && !self.is_event_trigger(house, position) {
            self.progress.trigger(position).is_deferred = true;
            self.wake_at(self.last_run_at.unwrap_or(now.ticks) + RUN_INTERVAL_MIN);
        }

        self.progress
            .record_inaction(RunOutcome::Skipped, detail.to_owned(), now.wall);
        Ok(())
    }

    /// Records the start of a new run, and returns its serial number.
    pub(super) fn begin_run(&mut self, house: &mut House, now: Now) -> u64 {
        house.last_run_serial += 1;
        // `loop_of` names the rules of the loop in which this rule was stopped, if it was.
        self.progress.loop_of.clear();
        self.progress
            .begin_run(house.last_run_serial, self.steps.len(), now.wall);
        house.last_run_serial
    }

    /// Fails, and reports a loop, if the rule occurs at least `rounds` times among the rules that have led to this run.
    pub(super) fn check_loop(&mut self, house: &mut House, rounds: usize, now: Now) -> EvaluationResult {
        if self.chain.iter().filter(|name| **name == self.name).count() < rounds {
            return Ok(());
        }

        let mut names: RuleChain = self.chain.drain(..).skip_while(|name| *name != self.name).collect();
        names.sort();
        names.dedup();

        // A loop is reported even if another failure has already been reported.
        self.progress.is_failing = false;
        let message = loop_message(&names, &house.settings);
        self.report_failure(house, &message, now);
        self.progress.record_inaction(RunOutcome::Stopped, message, now.wall);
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
