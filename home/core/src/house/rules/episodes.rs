//! Decides when a rule with `keep` acts.

use std::mem;

use super::actions::RunContext;
use super::conditions::Truth;
use super::entry::RuleEntry;
use super::goals::Goal;
use super::progress::Episode;
use super::triggers::{EvaluationResult, LOOP_ROUNDS_MAX, RECONNECT_WAIT};
use crate::house::House;
use crate::model::Now;
use crate::model::command::Command;
use crate::model::rule::{Action, PointTest};

impl RuleEntry {
    /// Begins and ends the episodes of a rule with `keep`. While a condition is unknown, an episode is only suspended.
    pub(super) fn update_episode(&mut self, house: &mut House, now: Now) -> EvaluationResult {
        self.review_permissions(house, now);
        let mut truth = self.evaluate_conditions(house, now);
        if self.runs_on_loss() && self.has_lost_its_sensor(house, now) {
            truth = Truth::True;
        } else if truth == Truth::Unknown && self.ends_on_loss(house) && self.has_lost_its_sensor(house, now) {
            // Nothing else would ever end the conditions.
            truth = Truth::False;
        }
        self.conditions_hold = truth == Truth::True && self.progress.running_timer(now).is_none();

        // Just after a start of the module, the rule waits for fresh values in place of the saved ones.
        let lacks_fresh_report = |test: &PointTest| {
            house
                .find_point(&test.device, &test.point)
                .is_ok_and(|(_, point)| !point.has_fresh_report)
        };
        let must_wait = now.ticks < house.started_at + RECONNECT_WAIT
            && self.rule.point_tests().any(|(_, test)| lacks_fresh_report(test));
        self.awaits_fresh_values = must_wait && truth == Truth::True;
        if must_wait {
            self.conditions_hold = false;
            self.wake_at(house.started_at + RECONNECT_WAIT);
        }

        if truth == Truth::False {
            let chain = mem::take(&mut self.chain);
            if self.progress.episode.is_some() {
                self.ending_chain = chain;
            }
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

        // The loss of a point begins a new episode even if another alternative held before. Otherwise, "warm or lost"
        // would leave a heater on that a person had turned on while it was warm.
        let is_by_loss = self.is_lost_by_unit || self.rule.when.iter().any(|when| house.holds_by_loss(when, now));
        if let Some(episode) = &mut self.progress.episode
            && episode.period == period
            && (episode.is_by_loss || !is_by_loss)
        {
            self.is_dirty |= mem::replace(&mut episode.is_by_loss, is_by_loss) != is_by_loss;
            return Ok(());
        }

        self.end_episode(house, "its conditions ended");
        self.begin_episode(house, Episode { period, is_by_loss, ..Episode::default() }, now)
    }

    /// Returns whether a point of the rule's conditions is lost. Without the broker, nothing could be sent anyway.
    fn has_lost_its_sensor(&self, house: &House, now: Now) -> bool {
        let mut losses = self.rule.point_tests().map(|(_, test)| test.loss());
        house.is_connected() && losses.any(|loss| house.evaluate_test(&loss, now) == Truth::True)
    }

    /// Returns the result of all the rule's conditions together.
    fn evaluate_conditions(&self, house: &House, now: Now) -> Truth {
        // A motion light brightens its own room, so conditions on illuminance are ignored once it has acted. Otherwise,
        // a person who turns the light off would darken the room, and the rule would turn it on again. `goals` holds
        // only the unconfirmed values. A rule with `restore` has claims for as long as its values are in force.
        let has_acted = self
            .progress
            .episode
            .as_ref()
            .is_some_and(|episode| episode.goals.is_empty())
            || (self.rule.restore && house.holds.claims_of(&self.name).next().is_some());
        let has_lit = has_acted
            && self
                .rule
                .when
                .iter()
                .any(|when| matches!(house.class_of(when), Some("motion" | "occupancy")));

        let conditions = self
            .rule
            .conditions()
            .skip(usize::from(self.is_lost_by_unit))
            .filter(|condition| !has_lit || house.class_of(condition) != Some("illuminance"));
        let truths = conditions.map(|condition| house.evaluate_condition(condition, now));
        truths.min().unwrap_or(Truth::True)
    }

    /// Starts the run of an episode that has no goals yet.
    fn begin_episode(&mut self, house: &mut House, episode: Episode, now: Now) -> EvaluationResult {
        // If the loop check fails, this empty episode stays, so that the rule does not start again at once.
        self.progress.episode = Some(episode);
        self.is_dirty = true;
        self.check_loop(house, LOOP_ROUNDS_MAX, now)?;

        let serial = self.begin_run(house, now);
        let mut goals = Vec::new();
        for step in self.steps.clone() {
            let Action::Set(target) = step else {
                self.run_action(house, step, RunContext::of_episode(serial, now), now);
                continue;
            };

            if self.rule.restore {
                house.claim_points(self, serial, &target);
            }
            goals.push(Goal::new(target));
        }

        if let Some(episode) = &mut self.progress.episode {
            episode.serial = serial;
            episode.goals = goals;
        }
        Ok(())
    }

    /// Ends a suspended episode if another rule has reversed one of its values because a point is lost. Returns whether
    /// it did.
    ///
    /// The rule then acts anew when its sensor returns. Otherwise, a heater that was turned off for lack of a
    /// thermometer would stay off however cold it is.
    pub(super) fn yield_to_safeguard(&mut self, house: &House, command: &Command, now: Now) -> bool {
        let reversal = command.target();
        let mut targets = self.steps.iter().filter_map(Action::target);
        let must_end = self.progress.episode.is_some()
            && targets.any(|target| target.has_same_point(&reversal) && !target.value.matches(&reversal.value))
            && self.evaluate_conditions(house, now) == Truth::Unknown;

        if must_end {
            self.end_episode(house, "a point was lost");
            self.conditions_hold = false;
        }
        must_end
    }
}
