//! Defines the progress of an automation rule: the part of its state that is saved, and so survives a restart.
//!
//! Progress is committed in the same transaction as the rule's commands. Its times are Unix milliseconds.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::goals::Goal;
use super::reached::ReachedGoal;
use super::units::RuleQuantity;
use crate::model::Now;
use crate::model::status::{RuleRun, RunOutcome};

/// The number of recent runs that are remembered for each rule.
pub(super) const RUNS_MAX: usize = 10;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RuleProgress {
    /// Identifies the version of the rule that this progress belongs to. The first hash covers `when`, `keep` and
    /// `paused`, and the second covers the whole rule with its scenes.
    pub(super) hashes: [String; 2],
    #[serde(flatten)]
    first_trigger: TriggerState,
    /// The states of the triggers after the first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    further_triggers: Vec<TriggerState>,
    /// The time of the last run, if the rule has a `min_interval`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_run: Option<i64>,
    pub(super) episode: Option<Episode>,
    /// The names of the rules in the loop in which this rule was stopped, if it was.
    pub(super) loop_of: Vec<String>,
    /// True if a failure has been reported, and no run has succeeded since.
    pub(super) is_failing: bool,
    /// The numbers that the rule compares or sets, with their units.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) quantities: Vec<RuleQuantity>,
    /// True if the present change of a unit has been reported.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_unit_reported: bool,
    /// True if the further conditions of a rule that heats or waters held when they were last tested.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) was_permitted: bool,
    /// True if a rule without `keep` must run again, because a guard has undone or refused its value.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_postponed: bool,
    /// The latest runs, newest first.
    pub(super) runs: VecDeque<RunRecord>,
}

/// The state of one trigger of a rule. Only a part of it is saved.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TriggerState {
    /// The time at which the trigger will have held for its duration.
    pub(super) timer: Option<i64>,
    /// The next time at which the trigger becomes true, if it is a condition on the time. For a rule with `keep`, the
    /// further conditions count too.
    pub(super) next: Option<i64>,
    /// The latest scheduled times at which the rule ran. They prevent a second run if the clock steps back.
    pub(super) served: VecDeque<i64>,
    /// The last known result of the trigger. It is kept only for "any of" and for a test for a loss.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) has_held: Option<bool>,

    /// The time of `timer` on the monotonic clock.
    #[serde(skip)]
    pub(super) timer_ticks: Option<i64>,
    /// True if the timer was started in this process. An older timer follows the wall clock, which NTP may still
    /// correct.
    #[serde(skip)]
    pub(super) is_timer_exact: bool,
    /// True if `next` was computed with the present clock and place.
    #[serde(skip)]
    pub(super) is_scheduled: bool,
    /// True if a replayed value has made the trigger true. The next fresh report decides whether the rule runs.
    #[serde(skip)]
    pub(super) is_armed: bool,
    /// True if a report has made the trigger true, and the rule has not been evaluated since.
    #[serde(skip)]
    pub(super) is_triggered: bool,
    /// True if the trigger came too soon after a run, and runs the rule later if it still holds then.
    #[serde(skip)]
    pub(super) is_deferred: bool,
}

impl TriggerState {
    /// Forgets everything except the times that have been served.
    pub(super) fn reset(&mut self) {
        *self = Self {
            served: std::mem::take(&mut self.served),
            ..Self::default()
        };
    }
}

/// A period throughout which the conditions of a rule with `keep` hold.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Episode {
    /// The serial number of the episode's run, or 0 if the run was stopped as part of a loop.
    pub(super) serial: u64,
    /// The latest start among the rule's open time windows. A different start shows that a window has ended in between,
    /// for example while the process was down.
    pub(super) period: Option<i64>,
    /// True if the rule's `when` holds because a point is lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_by_loss: bool,
    /// The values that are not confirmed yet.
    pub(super) goals: Vec<Goal>,
    /// The confirmed values that nobody has changed since.
    pub(super) reached: Vec<ReachedGoal>,
}

/// One run of a rule in its list of recent runs.
#[derive(Serialize, Deserialize)]
pub(super) struct RunRecord {
    /// The serial number, which orders the runs of all rules. It is 0 for a run that did not act.
    pub(super) serial: u64,
    /// The number of the run's actions that have no outcome yet.
    pub(super) open: usize,
    pub(super) run: RuleRun,
}

impl RunRecord {
    /// Returns the run as the API shows it: as running while actions are open, unless one has failed.
    pub(super) fn view(&self) -> RuleRun {
        // Outcomes are ordered by severity. Those from `Failed` on are all failures.
        let is_running = self.open > 0 && self.run.result < RunOutcome::Failed;
        RuleRun {
            result: if is_running {
                RunOutcome::Running
            } else {
                self.run.result
            },
            ..self.run.clone()
        }
    }
}

impl RuleProgress {
    /// Makes room for the states of `count` triggers.
    pub(super) fn set_trigger_count(&mut self, count: usize) {
        self.further_triggers
            .resize_with(count.saturating_sub(1), TriggerState::default);
    }

    pub(super) fn triggers(&self) -> impl Iterator<Item = &TriggerState> {
        std::iter::once(&self.first_trigger).chain(&self.further_triggers)
    }

    pub(super) fn triggers_mut(&mut self) -> impl Iterator<Item = &mut TriggerState> {
        std::iter::once(&mut self.first_trigger).chain(&mut self.further_triggers)
    }

    /// Returns the state of the trigger at `position` in `when`.
    pub(super) fn trigger(&mut self, position: usize) -> &mut TriggerState {
        match position.checked_sub(1) {
            None => &mut self.first_trigger,
            Some(index) => &mut self.further_triggers[index],
        }
    }

    /// Returns the earliest next time among the triggers.
    pub(super) fn next_time(&self) -> Option<i64> {
        self.triggers().filter_map(|trigger| trigger.next).min()
    }

    /// Returns the time on the monotonic clock at which the first of the running timers ends.
    pub(super) fn running_timer(&self, now: Now) -> Option<i64> {
        let ends = self.triggers().filter_map(|trigger| trigger.timer_ticks);
        ends.filter(|&end| end > now.ticks).min()
    }

    /// Records the start of a run that has the given number of actions.
    pub(super) fn begin_run(&mut self, serial: u64, actions: usize, at: i64) {
        self.push_record(RunRecord {
            serial,
            open: actions,
            run: RuleRun {
                at,
                result: RunOutcome::Running,
                detail: None,
                times: 1,
            },
        });
    }

    /// Adds a goal that had been reached to the episode again. The episode's run then has one more open action.
    pub(super) fn reopen_goal(&mut self, goal: Goal) {
        let Some(episode) = &mut self.episode else { return };
        episode.goals.push(goal);
        let own_runs = self.runs.iter_mut().filter(|record| record.serial == episode.serial);
        own_runs.for_each(|record| record.open += 1);
    }

    /// Records a trigger that led to no action. Consecutive triggers with the same result and detail share one record.
    pub(super) fn record_inaction(&mut self, result: RunOutcome, detail: String, at: i64) {
        let detail = Some(detail);
        match self.runs.front_mut() {
            Some(RunRecord { serial: 0, run, .. }) if (run.result, &run.detail) == (result, &detail) => {
                run.at = at;
                run.times = run.times.saturating_add(1);
            }
            _ => self.push_record(RunRecord {
                serial: 0,
                open: 0,
                run: RuleRun { at, result, detail, times: 1 },
            }),
        }
    }

    fn push_record(&mut self, record: RunRecord) {
        self.runs.truncate(RUNS_MAX - 1);
        self.runs.push_front(record);
    }

    /// Records the outcome of one action of a run. The run keeps the most severe outcome among its actions.
    pub(super) fn conclude_action(&mut self, serial: u64, result: RunOutcome, detail: Option<String>) {
        let Some(RunRecord { open, run, .. }) = self.runs.iter_mut().find(|record| record.serial == serial) else {
            return;
        };
        *open = open.saturating_sub(1);
        if (result, detail.is_some()) > (run.result, run.detail.is_some()) {
            run.result = result;
            run.detail = detail;
        }

        // A run that ends as done, or whose value a later change has overridden, clears a reported failure.
        self.is_failing &= *open > 0 || !matches!(run.result, RunOutcome::Done | RunOutcome::Overridden);
    }

    /// Returns the serial numbers of the runs that a restart interrupted, and leaves each with one action for the
    /// caller to conclude. The run of the present episode is excluded, because its goals are tried again.
    pub(super) fn interrupted_runs(&mut self) -> Vec<u64> {
        let episode_serial = self.episode.as_ref().map(|episode| episode.serial);
        let open = self
            .runs
            .iter_mut()
            .filter(|record| record.open > 0 && Some(record.serial) != episode_serial);
        open.map(|record| {
            record.open = 1;
            record.serial
        })
        .collect()
    }
}
