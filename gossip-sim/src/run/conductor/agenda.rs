//! Advances the virtual time of a simulated run, and carries out the tasks on its *agenda*: the faults, restarts and
//! wake-ups that are scheduled for given times. It also estimates the run's progress.

use std::time::Duration;

use gossip_plan::CrashKind;
use gossip_plan::Start;
use gossip_plan::schedule::{Arrival, Strike};

use super::{Conductor, HostState, RunError};
use crate::NodeId;

/// The interval of virtual time at which the progress is updated and nodes that have left are removed.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);

/// An action that is scheduled for a given time of the run. A `Strike` begins one occurrence of a fault.
#[derive(Debug)]
pub(super) enum AgendaTask {
    Strike(Strike),
    /// A node joins, leaves or crashes as part of a churn fault.
    Churn {
        /// The index of the churn fault within the plan's setting.
        fault: u32,
        /// The description of the fault, for the records.
        text: String,
        /// The kind of the change, and its time.
        arrival: Arrival,
        /// The index of this change within the churn.
        number: usize,
    },
    /// A crashed node restarts, from a snapshot of its state if `snapshot` is set.
    Restart {
        id: NodeId,
        snapshot: bool,
    },
    /// The sleep or partition of this node ends.
    Wake(NodeId),
}

/// The stages of a run that take time.
#[derive(Debug, Clone, Copy)]
pub(super) enum RunStage {
    Starting,
    Converging,
    Idle,
    Events,
}

impl Conductor<'_> {
    /// Reports to the progress display that the fraction `share` of a stage is done.
    ///
    /// Each stage is weighted by roughly what it costs to simulate. While the cluster forms, each node has to learn of
    /// every member. Afterwards, its work is proportional to the virtual time.
    pub(super) fn report_progress(&self, stage: RunStage, share: f64) {
        // Costs are in seconds of virtual time. Joining costs about one second per 50 nodes, of which 70 % go to the
        // starts and 30 % to converging. An event costs half a second more than the plan's wait for it.
        let events = &self.events;
        let join_cost = if self.plan.cluster.start == Start::Preloaded || self.nodes.is_program() {
            0.0
        } else {
            f64::from(self.key.size) / 50.0
        };
        let event_cost = f64::from(events.count) * (0.5 + events.every.unwrap_or(events.quiet).get().as_secs_f64());
        let weights = [
            join_cost * 0.7,
            join_cost * 0.3,
            events.idle.get().as_secs_f64(),
            event_cost,
        ];

        let done = weights[..stage as usize].iter().sum::<f64>() + weights[stage as usize] * share;
        // The last 3 % are reserved for the end of the run.
        self.progress_gauge.share(0.97 * done / weights.iter().sum::<f64>());
    }

    /// Runs the cluster up to the virtual time `until`, without carrying out tasks. Fails if a record could not be
    /// written.
    pub(super) fn run_to(&mut self, until: Duration) -> Result<(), RunError> {
        while self.now() < until {
            self.nodes.run_to(until.min(self.now() + PROGRESS_INTERVAL))?;
            // The gauge passes the virtual time and the number of steps on to the progress display.
            self.progress_gauge.at(self.now(), self.nodes.steps());
            self.remove_left_nodes();
        }
        Ok(self.nodes.recorder_mut().take_write_error()?)
    }

    /// Stops the processes of the nodes that have finished leaving, and frees their memory.
    pub(super) fn remove_left_nodes(&mut self) {
        for id in self.nodes.recorder_mut().take_left() {
            self.nodes.crash(id, CrashKind::SilentHost);
            self.nodes.remove(id);
        }
    }

    /// Schedules a task for the virtual time `at`.
    pub(super) fn schedule_task(&mut self, at: Duration, task: AgendaTask) {
        self.agenda.insert((at, self.next_task_number), task);
        self.next_task_number += 1;
    }

    /// Runs the cluster up to the virtual time `until`, and carries out the tasks that fall due on the way.
    pub(super) fn wait_until(&mut self, until: Duration) -> Result<(), RunError> {
        while let Some(entry) = self.agenda.first_entry().filter(|entry| entry.key().0 <= until) {
            let ((at, _), task) = entry.remove_entry();
            self.run_to(at)?;
            self.run_task(task)?;
        }
        self.run_to(until)
    }

    fn run_task(&mut self, task: AgendaTask) -> Result<(), RunError> {
        match task {
            AgendaTask::Strike(strike) => self.apply_strike(&strike),
            AgendaTask::Churn { fault, text, arrival, number } => self.apply_churn(fault, &text, arrival, number),
            AgendaTask::Restart { id, snapshot } => self.restart(id, snapshot),
            AgendaTask::Wake(id) => {
                let host = &mut self.hosts[id as usize];
                if matches!(host.state, HostState::Asleep | HostState::CutOff) {
                    host.state = HostState::Alive;
                }
                Ok(())
            }
        }
    }
}
