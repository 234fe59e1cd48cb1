//! Time and the agenda of a run.

use std::time::Duration;

use event_log::plan::Start;
use event_log::plan::schedule::{Arrival, Strike};

use super::{Conductor, RunError, State};
use crate::NodeId;

/// Interval at which the progress is updated.
const SLICE: Duration = Duration::from_millis(20);

/// A task of the agenda.
#[derive(Debug)]
pub(super) enum Task {
    Strike(Strike),
    Churn {
        fault: u32,
        text: String,
        arrival: Arrival,
        number: usize,
    },
    Restart {
        id: NodeId,
        snapshot: bool,
    },
    /// A sleep or a partition ends.
    Wake(NodeId),
}

/// The stages of a run that take time.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stage {
    Starting,
    Converging,
    Idle,
    Events,
}

impl Conductor<'_> {
    /// Shows that a share of a stage is done. The stages weigh about what they cost: each node learns every member, and
    /// later works for as long as virtual time lasts.
    pub(super) fn advance(&self, stage: Stage, share: f64) {
        let events = &self.plan.events;
        let joins = if self.plan.cluster.start == Start::Preloaded { 0.0 } else { f64::from(self.key.size) / 50.0 };
        let busy = f64::from(events.count) * (0.5 + events.every.unwrap_or(events.quiet).get().as_secs_f64());
        let weights = [joins * 0.7, joins * 0.3, self.extended.extensions.idle.get().as_secs_f64(), busy];
        let done = weights[..stage as usize].iter().sum::<f64>() + weights[stage as usize] * share;
        // The end of a run takes some time too.
        self.gauge.share(0.97 * done / weights.iter().sum::<f64>());
    }

    pub(super) fn run_to(&mut self, until: Duration) -> Result<(), RunError> {
        while self.now() < until {
            self.cluster.run_to(until.min(self.now() + SLICE));
            self.gauge.at(self.now(), self.cluster.stats().steps);
            self.end_leavers();
        }
        Ok(self.cluster.observer_mut().check()?)
    }

    /// Ends the processes of nodes that have left.
    pub(super) fn end_leavers(&mut self) {
        for id in self.cluster.observer_mut().take_left() {
            self.cluster.crash(id);
            self.cluster.remove(id);
        }
    }

    pub(super) fn put(&mut self, at: Duration, task: Task) {
        self.agenda.insert((at, self.tasks), task);
        self.tasks += 1;
    }

    /// Runs up to a time and carries out the tasks that are due.
    pub(super) fn wait_until(&mut self, until: Duration) -> Result<(), RunError> {
        while let Some(entry) = self.agenda.first_entry().filter(|entry| entry.key().0 <= until) {
            let ((at, _), task) = entry.remove_entry();
            self.run_to(at)?;
            self.carry_out(task);
        }
        self.run_to(until)
    }

    fn carry_out(&mut self, task: Task) {
        match task {
            Task::Strike(strike) => self.strike(&strike),
            Task::Churn { fault, text, arrival, number } => self.turn(fault, &text, arrival, number),
            Task::Restart { id, snapshot } => self.restart(id, snapshot),
            Task::Wake(id) => {
                let host = &mut self.hosts[id as usize];
                if matches!(host.state, State::Asleep | State::CutOff) {
                    host.state = State::Alive;
                }
            }
        }
    }
}
