//! Ends a simulated run of an experiment. It waits until nodes that were unreachable have caught up and all leaves
//! and crashes are known, and then records the final counters.
//!
//! The time limits match those of the master.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_plan::schedule::Strike;
use gossip_plan::{Action, node_name};
use gossip_records::record::RecordBody;

use super::{COLLECT_INTERVAL, Conductor, RunError};
use crate::NodeId;

/// The interval at which the conductor checks whether the survivors have declared crashed nodes dead. The master uses
/// the same interval.
const DEATH_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time that survivors are given to detect a crash. The master uses the same minimum.
const DEATH_TIMEOUT_MIN: Duration = Duration::from_secs(60);

impl Conductor<'_> {
    /// Carries out all tasks that are still scheduled, and then waits until the cluster has recovered from the faults.
    pub(super) fn await_recovery(&mut self) -> Result<(), RunError> {
        self.progress_gauge.phase("waiting for the end of all faults");
        // The agenda's keys begin with the time, so its last entry is the latest task.
        while let Some((&(until, _), _)) = self.agenda.last_key_value() {
            self.wait_until(until)?;
        }
        self.await_catching_up()?;

        // A program has no membership protocol, so it never declares a node dead.
        if self.nodes.is_program() {
            return Ok(());
        }
        self.await_leaves()?;
        self.await_deaths()
    }

    /// Waits until the survivors know of all leaves, for at most the plan's time limit. The report shows who does not.
    fn await_leaves(&mut self) -> Result<(), RunError> {
        let deadline = self.now() + self.plan.events.limit.get();
        let is_known = |conductor: &Self, &(member, left_at): &(NodeId, Duration)| {
            let recorder = conductor.nodes.recorder();
            conductor
                .awaited_nodes(left_at)
                .all(|id| recorder.knows_departure(id, member))
        };

        while self.now() < deadline && !self.left.iter().all(|leave| is_known(self, leave)) {
            self.wait_until(self.now() + COLLECT_INTERVAL)?;
        }
        Ok(())
    }

    /// Waits until the nodes that slept or were cut off have all events. After the plan's time limit it records a
    /// warning and gives up.
    fn await_catching_up(&mut self) -> Result<(), RunError> {
        let is_away = |strike: &&Strike| {
            matches!(
                strike.action,
                Action::Sleep(_) | Action::Pause(_) | Action::Partition(_)
            )
        };
        let away: BTreeSet<&String> = self
            .strikes
            .iter()
            .filter(is_away)
            .flat_map(|strike| &strike.victims)
            .collect();
        let away: Vec<NodeId> = away.into_iter().map(|name| self.node_id(name)).collect();
        let deadline = self.now() + self.plan.events.limit.get();

        loop {
            let events = 0..self.nodes.recorder().event_count();
            let misses = |id: NodeId| events.clone().any(|event| !self.knows_event(event, id));
            let behind: Vec<NodeId> = away
                .iter()
                .copied()
                .filter(|&id| self.hosts[id as usize].is_living() && misses(id))
                .collect();

            if behind.is_empty() {
                return Ok(());
            }
            if self.now() >= deadline {
                let limit = self.plan.events.limit;
                self.warn(format!(
                    "{} did not catch up with all events within {limit}",
                    list_names(&behind)
                ));
                return Ok(());
            }

            self.wait_until(self.now() + COLLECT_INTERVAL)?;
        }
    }

    /// Waits until each node that crashed for good has been declared dead by all survivors that were members at the
    /// time of the crash. After a time limit it records a warning and gives up.
    fn await_deaths(&mut self) -> Result<(), RunError> {
        let limit = DEATH_TIMEOUT_MIN.max(self.plan.events.limit.get());
        let deadline = self.now() + limit;

        loop {
            // Each entry has a crashed node, and the survivors that have not declared it dead yet.
            let mut unaware: Vec<(NodeId, Vec<NodeId>)> = Vec::new();
            for &(member, crashed_at) in &self.crashed {
                let recorder = self.nodes.recorder();
                let survivors: Vec<NodeId> = self
                    .awaited_nodes(crashed_at)
                    .filter(|&id| !recorder.knows_departure(id, member))
                    .collect();
                if !survivors.is_empty() {
                    unaware.push((member, survivors));
                }
            }

            if unaware.is_empty() {
                return Ok(());
            }
            if self.now() >= deadline {
                let problems: Vec<String> = unaware
                    .iter()
                    .map(|(member, survivors)| {
                        format!(
                            "{} was not declared dead by {}",
                            node_name(*member),
                            list_names(survivors)
                        )
                    })
                    .collect();
                self.warn(format!("within {limit:?} {}", problems.join("; ")));
                return Ok(());
            }

            self.wait_until(self.now() + DEATH_POLL_INTERVAL)?;
        }
    }

    /// Removes all faults, and records the final counters, the end of the run and the stop of each running node.
    pub(super) fn end_run(&mut self) -> Result<(), RunError> {
        for id in self.living_nodes() {
            self.nodes.heal(id);
        }

        self.record_all_counters();
        self.record(RecordBody::RunEnded { complete: true });

        let now = self.now();
        for id in self.living_nodes() {
            self.nodes
                .recorder_mut()
                .write_for_node(now, id, RecordBody::NodeStopped);
        }

        Ok(self.nodes.recorder_mut().take_write_error()?)
    }

    /// Returns the nodes that have neither left nor crashed.
    fn living_nodes(&self) -> Vec<NodeId> {
        (0..)
            .zip(&self.hosts)
            .filter(|(_, host)| host.is_living())
            .map(|(id, _)| id)
            .collect()
    }

    /// Records the cumulative counters of all nodes that have neither left nor crashed.
    pub(super) fn record_all_counters(&mut self) {
        for id in self.living_nodes() {
            self.nodes.record_counters(id);
        }
    }
}

/// Lists the names of up to ten nodes for a message, and counts the rest, as in `n001, …, n010 and 7 more`.
fn list_names(ids: &[NodeId]) -> String {
    const NAMED_MAX: usize = 10;
    let names: Vec<String> = ids.iter().take(NAMED_MAX).map(|&id| node_name(id)).collect();
    let more = ids.len().saturating_sub(NAMED_MAX);
    if more == 0 {
        names.join(", ")
    } else {
        format!("{} and {more} more", names.join(", "))
    }
}
