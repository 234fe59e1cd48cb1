//! Computes the state of an experiment as a fold over the lines of its log. This module reads no clock and no file.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use analysis::load::LatestEvent;
use gossip_plan::{OutageKind, Run};
use gossip_records::manifest::Manifest;
use gossip_records::record::{Line, MASTER, Record, RecordBody, network_victim};
use serde::Serialize;

use crate::beliefs::{BeliefTable, Cluster, TrueState};
use crate::curve::EventView;

/// The number of the master's most recent warnings that are kept.
const WARNINGS_MAX: usize = 5;

/// The maximum number of node names that are shown beside a fault.
const NAMED_NODES_MAX: usize = 8;

/// The phase of the current run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    /// Nodes start and join.
    Starting,
    /// All nodes see each other. The gossip about the joins dies down, and idle traffic is measured.
    Idle,
    /// Events spread.
    Events,
    /// All events are over; the master waits for faults and their effects.
    Settling,
    /// The run is complete, and more are planned.
    Between,
    /// All planned runs are complete.
    Finished,
    /// The run was interrupted.
    BrokenOff,
    /// The run has failed.
    Failed,
}

/// The state of the experiment after the log lines applied so far.
#[derive(Debug)]
pub(crate) struct ExperimentState {
    manifest: Manifest,
    planned_runs: Vec<Run>,
    /// The names of the settings whose nodes run a Maelstrom program, which has no notion of members.
    program_settings: BTreeSet<String>,
    /// Whether the nodes record the states of members. If they run a program other than Hearsay's own, this is false
    /// until the first such record.
    reports_members: bool,
    /// The indexes of the runs that have completed.
    completed_runs: BTreeSet<u32>,
    /// The index of the current run, or `None` before the master's first record.
    run: Option<u32>,
    phase: Phase,
    /// The number of events in this run that the master has stopped waiting for.
    completed_events: u32,
    /// The latest time seen in this run, in nanoseconds on the master's clock.
    now: i64,
    /// For each node, the nanoseconds to add to its timestamps to get the master's time.
    clock_offsets: BTreeMap<String, i64>,
    cluster: Cluster,
    /// The description and the affected nodes of each fault, by the fault's index.
    faults: BTreeMap<u32, (String, BTreeSet<String>)>,
    latest_event: LatestEvent,
    /// The number of runs that have failed.
    failed_runs: usize,
    /// The first failure, with its run and its reason.
    failure: Option<String>,
    warnings: VecDeque<String>,
}

/// An experiment as the page shows it.
#[derive(Debug, Serialize)]
pub(crate) struct ExperimentView {
    pub name: String,
    pub question: String,
    pub backend: String,
    pub phase: Phase,
    /// The cluster size and the setting of the current run.
    pub run: Option<(u32, String)>,
    /// The numbers of completed and of planned runs.
    pub runs: (usize, usize),
    /// The numbers of completed and of planned events in the current run.
    pub events: (u32, u32),
    /// The number of nodes whose process is running.
    pub running: usize,
    /// The faults in effect. Leaves and crashes stay listed until the run ends.
    pub faults: Vec<ActiveFault>,
    /// The spread of the latest event.
    pub event: Option<EventView>,
    /// The reason, if the experiment has failed.
    pub failure: Option<String>,
    /// False if the nodes do not report what they know about members, in which case `beliefs` is meaningless.
    pub has_membership: bool,
    /// The true state of each node, beside the states that the other nodes last reported for it.
    pub beliefs: BeliefTable,
    pub warnings: VecDeque<String>,
}

/// A fault in effect.
#[derive(Debug, Serialize)]
pub(crate) struct ActiveFault {
    pub text: String,
    /// The number of affected nodes.
    pub nodes: usize,
    /// The names of the first few affected nodes.
    pub named: Vec<String>,
}

impl ExperimentState {
    /// Returns the state of a log that has only its manifest.
    pub(crate) fn new(manifest: Manifest) -> Self {
        let plan = &manifest.plan;
        let settings = plan.settings.iter().map(|setting| setting.name.clone());
        Self {
            planned_runs: manifest.runs(),
            program_settings: settings.filter(|name| plan.program_of(name).is_some()).collect(),
            reports_members: manifest.node_program.is_none(),
            latest_event: LatestEvent::new(manifest.clone()),
            manifest,
            completed_runs: BTreeSet::new(),
            run: None,
            phase: Phase::Starting,
            completed_events: 0,
            now: 0,
            clock_offsets: BTreeMap::new(),
            cluster: Cluster::default(),
            faults: BTreeMap::new(),
            failed_runs: 0,
            failure: None,
            warnings: VecDeque::new(),
        }
    }

    /// Updates the state with the next line of the log.
    pub(crate) fn apply(&mut self, line: Line) {
        self.latest_event.add(&line);

        let Line { run, node, record: Record { at_ns, what, .. } } = line;
        let at = self
            .clock_offsets
            .get(&node)
            .copied()
            .unwrap_or(0)
            .saturating_add_unsigned(at_ns);

        if let RecordBody::Warning { text } = what {
            self.warnings.push_front(text);
            return self.warnings.truncate(WARNINGS_MAX);
        }

        // An aborted run may be retried under the same index.
        let is_retry = self.phase == Phase::BrokenOff && matches!(what, RecordBody::NodeAdded { .. });
        if node == MASTER && (self.run != Some(run) || is_retry) {
            self.run = Some(run);
            self.phase = Phase::Starting;
            self.completed_events = 0;
            self.now = at;
            self.faults.clear();
        }

        // The page keeps showing the last run as it ended, although its nodes stop afterwards.
        if matches!(self.phase, Phase::Finished | Phase::BrokenOff | Phase::Failed) {
            return;
        }

        self.now = self.now.max(at);
        if node == MASTER {
            self.on_master_record(run, what, at);
        } else {
            self.on_node_record(&node, &what, at);
        }
    }

    /// Applies a record of the master.
    fn on_master_record(&mut self, run: u32, what: RecordBody, at: i64) {
        match what {
            RecordBody::NodeAdded { name, addr } => {
                // Only nodes that crashed or left are replaced individually. If any other node of an earlier run is
                // replaced while a run starts, the whole cluster is new.
                let earlier = self.cluster.nodes.get(&name).filter(|node| node.added_in_run != run);
                if self.phase == Phase::Starting
                    && earlier.is_some_and(|it| !matches!(it.truth, TrueState::Dead | TrueState::Left))
                {
                    self.cluster.restart(run);
                }

                self.cluster.add(name, addr, run, at);
            }

            RecordBody::ClockOffset { name, offset_ns, .. } => {
                self.clock_offsets.insert(name, offset_ns);
            }

            RecordBody::Converged { .. } => {
                self.cluster.on_converged(at);
                self.phase = Phase::Idle;
            }

            RecordBody::RunStarted { .. } => {
                // A preloaded cluster, whose nodes know each other from the start, has no record of convergence.
                if self.phase == Phase::Starting {
                    self.cluster.on_converged(at);
                }
                self.phase = Phase::Events;
            }

            // The events of the warm-up come before the run's start.
            RecordBody::EventCompleted { .. } if self.phase == Phase::Events => {
                self.completed_events = self.completed_events.saturating_add(1);
                if self.completed_events >= self.event_count() {
                    self.phase = Phase::Settling;
                }
            }

            RecordBody::FaultOrdered { fault, text, target } => {
                match OutageKind::of_fault_text(&text) {
                    Some(OutageKind::Sleep | OutageKind::Pause) => {
                        self.set_true_state(&target, TrueState::Asleep, TrueState::is_running);
                    }
                    Some(OutageKind::Leave | OutageKind::Churn) => {
                        self.set_true_state(&target, TrueState::Left, |truth| truth != TrueState::Dead);
                    }
                    Some(OutageKind::Crash | OutageKind::Kill) | None => {}
                }

                let (description, affected_nodes) = self.faults.entry(fault).or_default();
                *description = text;
                affected_nodes.insert(target);
            }

            RecordBody::NodeKilled { name } => self.set_true_state(&name, TrueState::Dead, |_| true),
            RecordBody::RunFailed { reason } => {
                self.phase = Phase::Failed;
                self.failed_runs += 1;
                self.failure
                    .get_or_insert(format!("In run {}: {reason}", u64::from(run) + 1));
            }
            RecordBody::RunEnded { complete: false } => self.phase = Phase::BrokenOff,
            RecordBody::RunEnded { complete: true } => {
                self.completed_runs.insert(run);
                self.phase = if self.completed_runs.len() < self.planned_runs.len() {
                    Phase::Between
                } else {
                    Phase::Finished
                };
                self.faults.clear();
            }
            _ => {}
        }
    }

    /// Applies a record of the node `name`.
    fn on_node_record(&mut self, name: &str, what: &RecordBody, at: i64) {
        if let Some(node) = self.cluster.nodes.get_mut(name) {
            node.last_record_ns = node.last_record_ns.max(at);
        }

        match *what {
            RecordBody::MemberChanged { member, state, .. } => {
                self.reports_members = true;
                self.cluster.on_member_changed(name, member, state);
            }
            RecordBody::FaultApplied { fault, active } => {
                // A fault in the network is recorded under `network/NODE`, from which the node's name is taken.
                self.on_fault_applied(network_victim(name).unwrap_or(name), fault, active);
            }
            RecordBody::NodeStopped => self.set_true_state(name, TrueState::Stopped, TrueState::is_running),
            _ => {}
        }
    }

    /// Notes that a fault has taken effect at a node (`active`), or has ended there.
    fn on_fault_applied(&mut self, name: &str, fault: u32, active: bool) {
        // A fault that the master has not ordered is a loss or delay that an application has set.
        let unordered = || ("a loss or delay that the application set".to_owned(), BTreeSet::new());
        let (text, nodes) = self.faults.entry(fault).or_insert_with(unordered);

        if active {
            nodes.insert(name.to_owned());
        } else if nodes.remove(name)
            && matches!(
                OutageKind::of_fault_text(text),
                Some(OutageKind::Sleep | OutageKind::Pause)
            )
        {
            self.set_true_state(name, TrueState::Alive, TrueState::is_running);
        }
    }

    /// Sets the true state of a node, if `allows` accepts its current true state.
    fn set_true_state(&mut self, name: &str, truth: TrueState, allows: fn(TrueState) -> bool) {
        if let Some(node) = self.cluster.nodes.get_mut(name).filter(|node| allows(node.truth)) {
            node.truth = truth;
        }
    }

    /// Returns the current run, or the first one before the master's first record.
    fn planned_run(&self) -> Option<&Run> {
        let mut runs = self.planned_runs.iter();
        runs.find(|planned| self.run.is_none_or(|run| run == planned.index))
    }

    /// Returns the number of events that the current run measures.
    fn event_count(&self) -> u32 {
        let run = self.planned_run();
        run.map_or(0, |run| self.manifest.plan.events_of(&run.key.setting).count)
    }

    /// Returns what the page shows.
    pub(crate) fn view(&mut self) -> ExperimentView {
        let event = self
            .latest_event
            .curve()
            .map(|(origin, curve)| EventView::new(origin, &curve));
        let failure = self.failure.as_ref().map(|first| {
            format!(
                "{} of {} runs failed. {first}",
                self.failed_runs,
                self.planned_runs.len()
            )
        });

        // If another tool started the nodes, `self.manifest.awaited` describes them, and is shown as the backend.
        let manifest = &self.manifest;
        let present = self.planned_run();
        let fault = |(text, nodes): &(String, BTreeSet<String>)| ActiveFault {
            text: text.clone(),
            nodes: nodes.len(),
            named: nodes.iter().take(NAMED_NODES_MAX).cloned().collect(),
        };

        ExperimentView {
            name: manifest.name.clone(),
            question: manifest.plan.question_with_retired_keys(),
            backend: self
                .manifest
                .awaited
                .clone()
                .unwrap_or_else(|| manifest.backend.to_string()),
            phase: self.phase,
            run: present.map(|run| (run.key.size, run.key.setting.clone())),
            runs: (self.completed_runs.len(), self.planned_runs.len()),
            events: (self.completed_events, self.event_count()),
            running: self.cluster.running_count(),
            faults: self
                .faults
                .values()
                .filter(|(_, nodes)| !nodes.is_empty())
                .map(fault)
                .collect(),
            event,
            failure,
            has_membership: self.reports_members
                && present.is_none_or(|run| !self.program_settings.contains(&run.key.setting)),
            beliefs: self.cluster.table(self.now),
            warnings: self.warnings.clone(),
        }
    }
}
