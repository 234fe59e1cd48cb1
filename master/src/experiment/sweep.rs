//! Conducts the runs of a plan one after the other.
//!
//! Consecutive runs with the same repetition, protocol, network and groups share a cluster, which grows as needed,
//! unless one has a program or application traffic. Any other run gets a new cluster, so that it does not depend on
//! what ran before.

use std::time::Duration;

use gossip_plan::{Action, Place, Plan, Run};
use gossip_records::record::RecordBody;
use gossip_records::token::Token;

use super::conductor::{Conductor, ExperimentError, owned_names};
use super::knowledge::Knowledge;
pub(crate) use super::network::ReflectorLink;
use super::restart::Restarts;
use crate::backend::Backend;
use crate::display::format_time_left;
use crate::fleet::Fleet;

/// The runs that one master has to conduct, and what it needs for them.
#[derive(Debug)]
pub struct Sweep {
    pub(crate) plan: Plan,
    /// The runs to conduct, in order.
    pub(crate) runs: Vec<Run>,
    /// True if a failed run is tried a second time.
    pub(crate) retries_failed_runs: bool,
    /// The secret with which the master and its nodes authenticate each other.
    pub(crate) token: Token,
    /// The connection to the reflector, if the plan has faults in the network.
    pub(crate) reflector: Option<ReflectorLink>,
    pub(super) pace: SweepPace,
}

impl Sweep {
    /// Creates a sweep over these runs of `plan`, with a random token.
    #[must_use]
    pub fn new(plan: Plan, runs: Vec<Run>) -> Self {
        Self {
            plan,
            runs,
            retries_failed_runs: false,
            token: Token::random(),
            reflector: None,
            pace: SweepPace::default(),
        }
    }

    /// Returns true if the reflector will send a node a datagram with the order to sleep, leave or crash.
    pub(super) fn has_datagram_orders(&self) -> bool {
        let mut faults = self.plan.settings.iter().flat_map(|setting| &setting.faults);
        faults.any(|fault| {
            self.plan.place_of(fault) == Place::Network
                && matches!(fault.action, Action::Sleep(_) | Action::Leave | Action::Crash(_))
        })
    }
}

/// Returns true if `run` can reuse the cluster of the run `previous`.
///
/// A setting with a Maelstrom program never shares a cluster, because a program is sent the list of nodes only once.
/// Neither does a setting with application traffic, because that traffic lasts until the node exits, nor one
/// with an emulated network, under which the nodes must already have joined, nor one with groups, which are drawn
/// for each size.
fn shares_cluster(plan: &Plan, previous: &Run, run: &Run) -> bool {
    let settings = [&previous.key.setting, &run.key.setting];
    previous.index + 1 == run.index
        && previous.repetition == run.repetition
        && plan.protocol_of(settings[0]) == plan.protocol_of(settings[1])
        && settings.iter().all(|setting| {
            plan.program_of(setting).is_none()
                && plan.traffic_of(setting).is_none()
                && !plan.describes_network(setting)
                && plan.groups_of(setting).is_empty()
        })
}

/// The speed of the experiment so far, from which the remaining time is estimated.
#[derive(Debug, Default)]
pub(super) struct SweepPace {
    /// The number of nodes that were started.
    nodes_started: usize,
    /// The time that starting these nodes took.
    start_time: Duration,
    /// The number of finished runs.
    runs_finished: u32,
    /// The time that these runs took, including the starts of their nodes.
    total_time: Duration,
}

impl SweepPace {
    /// Records that starting this number of nodes took the time `took`.
    pub(super) fn record_starts(&mut self, nodes: usize, took: Duration) {
        self.nodes_started += nodes;
        self.start_time += took;
    }

    /// Estimates the time for all of `runs` except the first, which must be the run that has just finished. Returns
    /// `None` if there are no measurements yet.
    fn estimate_remaining(&self, plan: &Plan, runs: &[Run]) -> Option<Duration> {
        let per_node = self.start_time.checked_div(u32::try_from(self.nodes_started).ok()?)?;
        let per_run = self
            .total_time
            .saturating_sub(self.start_time)
            .checked_div(self.runs_finished)?;

        let estimates = runs.windows(2).map(|pair| {
            let (previous, run) = (&pair[0], &pair[1]);
            let reused_nodes = if shares_cluster(plan, previous, run) {
                previous.key.size
            } else {
                0
            };
            per_run + per_node * run.key.size.saturating_sub(reused_nodes)
        });
        Some(estimates.sum())
    }
}

impl<B: Backend> Conductor<B> {
    /// Runs the whole plan.
    ///
    /// # Errors
    /// [`ExperimentError`] if a run fails. Call [`Self::break_off`] after an error, and [`Self::shut_down`] in any
    /// case.
    pub async fn run_plan(&mut self) -> Result<(), ExperimentError> {
        let runs = self.sweep.runs.clone();
        let count = self.plan().runs().len();
        for (position, run) in runs.iter().enumerate() {
            let previous = position.checked_sub(1);
            let remaining =
                previous.and_then(|previous| self.sweep.pace.estimate_remaining(self.plan(), &runs[previous..]));
            let remaining = remaining.map_or_default(|remaining| format!(" ({} in all)", format_time_left(remaining)));
            let cluster = if self.plan().repeat > 1 {
                format!(", cluster {}", run.repetition + 1)
            } else {
                String::new()
            };
            let number = run.index + 1;
            let key = &run.key;
            self.display.note(&format!(
                "run {number} of {count}: {} nodes, {}{cluster}{remaining}",
                key.size, key.setting
            ));

            let began = tokio::time::Instant::now();
            self.store.begin_run(run.index);
            if previous.is_some_and(|previous| !shares_cluster(self.plan(), &runs[previous], run)) {
                self.discard_cluster().await?;
            }

            if let Err(error) = self.run_with_retry(run).await {
                // This writes a record for the report. The caller prints the returned error on the terminal.
                let _ = self.store.tell(RecordBody::RunFailed { reason: error.to_string() });
                return Err(error);
            }

            self.store.sync()?;
            self.sweep.pace.runs_finished += 1;
            self.sweep.pace.total_time += began.elapsed();
        }

        Ok(())
    }

    /// Conducts a run. If it fails and retries are enabled, conducts it once more on a new cluster, unless the failure
    /// was in writing the records.
    async fn run_with_retry(&mut self, run: &Run) -> Result<(), ExperimentError> {
        let error = match self.attempt_run(run).await {
            Err(ExperimentError::Store(error)) => return Err(error.into()),
            Err(error) if self.sweep.retries_failed_runs => error,
            result => return result,
        };

        self.discard_cluster().await?;
        self.store.discard_incomplete_run()?;
        self.warn(format!(
            "run {} is tried a second time, after this failure: {error}",
            run.index + 1
        ))?;
        self.attempt_run(run).await
    }

    /// Makes one attempt at a run: prepares the cluster, lets it settle, and measures.
    async fn attempt_run(&mut self, run: &Run) -> Result<(), ExperimentError> {
        self.seed = run.seed;
        self.setting = run.key.setting.clone();
        self.restarts = Restarts::default();

        let result = async {
            self.prepare_cluster(run.key.size).await?;
            self.knowledge.next_run();
            self.settle_cluster(run).await?;
            self.conduct_run(run).await
        };
        match result.await {
            Ok(()) => Ok(()),
            // If a node has vanished, the error gets the cause of its exit.
            Err(error) => Err(self.with_exit_cause(error).await),
        }
    }

    /// Stops all nodes and forgets them, so that the next run forms a new cluster.
    async fn discard_cluster(&mut self) -> Result<(), ExperimentError> {
        let total_steps = 1;
        self.display.phase("stopping the cluster", total_steps);
        self.stop_nodes().await;
        let names = owned_names(&self.fleet.names(|_| true));
        self.backend.discard(&names).await?;
        self.lingering.clear();

        // Queued messages are dropped, so that nodes that were still connecting are not mistaken for nodes of the next
        // cluster.
        while self.collector.try_next().is_some() {}

        self.fleet = Fleet::default();
        self.knowledge = Knowledge::default();
        self.run = None;
        self.run_start = None;
        self.outage_requests.clear();
        self.overdue.clear();
        self.has_failed_program = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_counts_the_nodes_that_each_run_must_start() {
        let plan = Plan::parse("p", "name = \"p\"\nrepeat = 2\n[cluster]\nsizes = [4, 10]").unwrap();
        let runs = plan.runs();
        assert_eq!(SweepPace::default().estimate_remaining(&plan, &runs), None);

        let pace = SweepPace {
            nodes_started: 4,
            start_time: Duration::from_secs(4),
            runs_finished: 1,
            total_time: Duration::from_secs(104),
        };
        // Three runs of 100 s remain. They start 6, 4 and 6 nodes, at one second each.
        assert_eq!(
            pace.estimate_remaining(&plan, &runs),
            Some(Duration::from_secs(300 + 6 + 4 + 6))
        );
    }
}
