//! The state of a rule that outlives the process. It is committed together with the rule's commands.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::goals::Goal;
use super::reached::Reached;
use super::units::Quantity;
use crate::model::status::{Outcome, Run};

pub(super) const RUNS_MAX: usize = 10;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Progress {
    /// Hashes of the `when` and of the whole rule that this belongs to.
    pub(super) hashes: [String; 2],
    /// Time at which `when` has held for its duration.
    pub(super) timer: Option<i64>,
    /// The next of its times of day.
    pub(super) next: Option<i64>,
    /// The latest times of day at which it ran. A clock that steps back passes them again.
    pub(super) served: VecDeque<i64>,
    pub(super) episode: Option<Episode>,
    /// The rules of the loop in which it was stopped.
    pub(super) loop_of: Vec<String>,
    /// True if a failure has been reported, and no run has succeeded since.
    pub(super) is_failing: bool,
    /// Its numbers with their units.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) quantities: Vec<Quantity>,
    /// True if the present change of a unit has been reported.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_unit_reported: bool,
    /// Newest first.
    pub(super) runs: VecDeque<Record>,
}

/// A time throughout which the conditions of a rule with `keep` hold.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Episode {
    /// The number of its run.
    pub(super) serial: u64,
    /// The latest beginning among its windows. It shows that one has ended while the module was down.
    pub(super) period: Option<i64>,
    /// The values that are not confirmed yet.
    pub(super) goals: Vec<Goal>,
    /// The confirmed values that nobody has changed since.
    pub(super) reached: Vec<Reached>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    /// Orders the runs of all rules that have acted. Others have 0.
    pub(super) serial: u64,
    /// Number of its actions that have no outcome yet.
    pub(super) open: usize,
    pub(super) run: Run,
}

impl Record {
    pub(super) fn view(&self) -> Run {
        let is_running = self.open > 0 && self.run.result < Outcome::Failed;
        Run { result: if is_running { Outcome::Running } else { self.run.result }, ..self.run.clone() }
    }
}

impl Progress {
    pub(super) fn begin(&mut self, serial: u64, actions: usize, at: i64) {
        self.add(Record { serial, open: actions, run: Run { at, result: Outcome::Running, detail: None, times: 1 } });
    }

    /// Records a trigger that did nothing.
    pub(super) fn pass(&mut self, result: Outcome, detail: String, at: i64) {
        let detail = Some(detail);
        match self.runs.front_mut() {
            Some(Record { serial: 0, run, .. }) if (run.result, &run.detail) == (result, &detail) => {
                (run.at, run.times) = (at, run.times.saturating_add(1));
            }
            _ => self.add(Record { serial: 0, open: 0, run: Run { at, result, detail, times: 1 } }),
        }
    }

    fn add(&mut self, record: Record) {
        self.runs.truncate(RUNS_MAX - 1);
        self.runs.push_front(record);
    }

    /// Records the outcome of one action.
    pub(super) fn conclude(&mut self, serial: u64, result: Outcome, detail: Option<String>) {
        let Some(Record { open, run, .. }) = self.runs.iter_mut().find(|it| it.serial == serial) else { return };
        *open = open.saturating_sub(1);
        if (result, detail.is_some()) > (run.result, run.detail.is_some()) {
            (run.result, run.detail) = (result, detail);
        }
        self.is_failing &= *open > 0 || !matches!(run.result, Outcome::Done | Outcome::Overridden);
    }

    /// Returns the runs whose commands ended with the last process, each with one action left to conclude.
    pub(super) fn interrupted(&mut self) -> Vec<u64> {
        let kept = self.episode.as_ref().map(|episode| episode.serial);
        let open = self.runs.iter_mut().filter(|it| it.open > 0 && Some(it.serial) != kept);
        open.map(|record| {
            record.open = 1;
            record.serial
        })
        .collect()
    }
}
