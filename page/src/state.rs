//! The state of an experiment, as a fold over the lines of its log. It reads no clock and no file.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use event_log::manifest::ExtendedManifest;
use event_log::plan::Run;
use event_log::record::{Line, MASTER, Record, RecordBody, network_victim};
use serde::Serialize;

use crate::beliefs::{Cluster, Table, Truth};
use crate::curve::{Curve, Curves};

/// Number of the master's latest warnings that are kept.
const WARNINGS_MAX: usize = 5;

/// Most nodes that are named beside a fault.
const NAMED_MAX: usize = 8;

/// The phase of the present run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    /// Nodes start and join.
    Starting,
    /// All see each other; news of joins ends, and idle traffic is measured.
    Idle,
    /// Events spread.
    Events,
    /// All events are over; the master waits for faults and their effects.
    Settling,
    /// The run is complete, and more are planned.
    Between,
    /// All planned runs are complete.
    Finished,
    /// The master broke the run off.
    BrokenOff,
}

/// The state after the lines so far.
#[derive(Debug)]
pub(crate) struct State {
    manifest: ExtendedManifest,
    planned: Vec<Run>,
    /// The settings that run a Maelstrom program, which has no members.
    with_program: BTreeSet<String>,
    /// False for another node program, until it records the state of a member.
    reports_members: bool,
    complete: BTreeSet<u32>,
    run: Option<u32>,
    phase: Phase,
    /// Events of this run that the master has stopped waiting for.
    events: u32,
    /// Latest time of this run, on the master's clock.
    now: i64,
    offsets: BTreeMap<String, i64>,
    cluster: Cluster,
    /// Text and nodes of the faults in effect, by index.
    faults: BTreeMap<u32, (String, BTreeSet<String>)>,
    curves: Curves,
    warnings: VecDeque<String>,
}

/// An experiment as the page shows it.
#[derive(Debug, Serialize)]
pub(crate) struct View {
    pub name: String,
    pub question: String,
    pub backend: String,
    pub phase: Phase,
    /// Size and setting of the present run.
    pub run: Option<(u32, String)>,
    /// Complete and planned runs.
    pub runs: (usize, usize),
    /// Complete and planned events of the present run.
    pub events: (u32, u32),
    /// Number of nodes whose process runs.
    pub running: usize,
    pub faults: Vec<Fault>,
    pub event: Option<Curve>,
    /// False if the nodes do not tell what they know of members, so that `beliefs` means nothing.
    pub has_membership: bool,
    pub beliefs: Table,
    pub warnings: VecDeque<String>,
}

/// A fault in effect.
#[derive(Debug, Serialize)]
pub(crate) struct Fault {
    pub text: String,
    /// Number of its nodes, and the names of the first.
    pub nodes: usize,
    pub named: Vec<String>,
}

impl State {
    /// Returns the state of a log that has only its manifest.
    pub(crate) fn new(manifest: ExtendedManifest) -> Self {
        let plan = manifest.plan();
        let settings = plan.plan.settings.iter().map(|setting| setting.name.clone());
        Self {
            planned: manifest.runs(),
            with_program: settings.filter(|name| plan.program(name).is_some()).collect(),
            reports_members: manifest.node_program.is_none(),
            manifest,
            complete: BTreeSet::new(),
            run: None,
            phase: Phase::Starting,
            events: 0,
            now: 0,
            offsets: BTreeMap::new(),
            cluster: Cluster::default(),
            faults: BTreeMap::new(),
            curves: Curves::default(),
            warnings: VecDeque::new(),
        }
    }

    /// Takes the next line.
    pub(crate) fn apply(&mut self, Line { run, node, record: Record { at_ns, what, .. } }: Line) {
        let at = self.offsets.get(&node).copied().unwrap_or(0).saturating_add_unsigned(at_ns);
        if let RecordBody::Warning { text } = what {
            self.warnings.push_front(text);
            return self.warnings.truncate(WARNINGS_MAX);
        }
        // A run that was broken off may be tried again.
        let is_retry = self.phase == Phase::BrokenOff && matches!(what, RecordBody::NodeAdded { .. });
        if node == MASTER && (self.run != Some(run) || is_retry) {
            (self.run, self.phase, self.events, self.now) = (Some(run), Phase::Starting, 0, at);
            self.faults.clear();
        }
        // The picture of the last run stays, although its nodes stop afterwards.
        if matches!(self.phase, Phase::Finished | Phase::BrokenOff) {
            return;
        }
        self.now = self.now.max(at);
        if node == MASTER { self.master_did(run, what, at) } else { self.node_did(&node, what, at) }
    }

    fn master_did(&mut self, run: u32, what: RecordBody, at: i64) {
        match what {
            RecordBody::NodeAdded { name, addr } => {
                // Only nodes that crashed or left are replaced one by one.
                let earlier = self.cluster.nodes.get(&name).filter(|node| node.since != run);
                if self.phase == Phase::Starting
                    && earlier.is_some_and(|it| !matches!(it.truth, Truth::Dead | Truth::Left))
                {
                    self.cluster.restart(run);
                }
                self.cluster.add(name, addr, run, at);
            }
            RecordBody::ClockOffset { name, offset_ns, .. } => {
                self.offsets.insert(name, offset_ns);
            }
            RecordBody::Converged { .. } => {
                self.cluster.converged(at);
                self.phase = Phase::Idle;
            }
            RecordBody::RunStarted { .. } => {
                // A preloaded cluster has no record of convergence.
                if self.phase == Phase::Starting {
                    self.cluster.converged(at);
                }
                (self.phase, self.curves) = (Phase::Events, Curves::default());
            }
            RecordBody::EventCompleted { .. } => {
                self.events = self.events.saturating_add(1);
                if self.events >= self.manifest.manifest.plan.events.count {
                    self.phase = Phase::Settling;
                }
            }
            RecordBody::FaultOrdered { fault, text, target } => {
                if text.starts_with("sleep") {
                    self.set(&target, Truth::Asleep, Truth::runs);
                } else if text.starts_with("leave") || text.starts_with("churn") {
                    self.set(&target, Truth::Left, |truth| truth != Truth::Dead);
                }
                let entry = self.faults.entry(fault).or_default();
                entry.0 = text;
                entry.1.insert(target);
            }
            RecordBody::NodeKilled { name } => self.set(&name, Truth::Dead, |_| true),
            RecordBody::RunEnded { complete: false } => self.phase = Phase::BrokenOff,
            RecordBody::RunEnded { complete: true } => {
                self.complete.insert(run);
                self.phase = if self.complete.len() < self.planned.len() { Phase::Between } else { Phase::Finished };
                self.faults.clear();
            }
            _ => {}
        }
    }

    fn node_did(&mut self, name: &str, what: RecordBody, at: i64) {
        if let Some(node) = self.cluster.nodes.get_mut(name) {
            node.heard = node.heard.max(at);
        }
        match what {
            RecordBody::MemberChanged { member, state, .. } => {
                self.reports_members = true;
                self.cluster.changed(name, member, state);
            }
            RecordBody::EventStarted { event, index, .. } => {
                self.curves.started(event, index, name, at, self.cluster.running());
            }
            RecordBody::EventReceived { event, .. } => self.curves.received(event, name, at),
            RecordBody::FaultApplied { fault, active } => {
                self.applied(network_victim(name).unwrap_or(name), fault, active);
            }
            RecordBody::NodeStopped => self.set(name, Truth::Stopped, Truth::runs),
            _ => {}
        }
    }

    fn applied(&mut self, name: &str, fault: u32, active: bool) {
        // The master does not order the loss and delay of applications.
        let unordered = || ("a loss or delay that the application set".to_owned(), BTreeSet::new());
        let (text, nodes) = self.faults.entry(fault).or_insert_with(unordered);
        if active {
            nodes.insert(name.to_owned());
        } else if nodes.remove(name) && text.starts_with("sleep") {
            self.set(name, Truth::Alive, Truth::runs);
        }
    }

    /// Changes the truth about a node if its present one `allows` that.
    fn set(&mut self, name: &str, truth: Truth, allows: fn(Truth) -> bool) {
        if let Some(node) = self.cluster.nodes.get_mut(name).filter(|node| allows(node.truth)) {
            node.truth = truth;
        }
    }

    /// Returns what the page shows.
    pub(crate) fn view(&self) -> View {
        let manifest = &self.manifest.manifest;
        let present = self.planned.iter().find(|planned| self.run.is_none_or(|run| run == planned.index));
        let fault = |(text, nodes): &(String, BTreeSet<String>)| Fault {
            text: text.clone(),
            nodes: nodes.len(),
            named: nodes.iter().take(NAMED_MAX).cloned().collect(),
        };
        View {
            name: manifest.name.clone(),
            question: manifest.plan.question.clone(),
            backend: self.manifest.awaited.clone().unwrap_or_else(|| manifest.backend.to_string()),
            phase: self.phase,
            run: present.map(|run| (run.key.size, run.key.setting.clone())),
            runs: (self.complete.len(), self.planned.len()),
            events: (self.events, manifest.plan.events.count),
            running: self.cluster.running(),
            faults: self.faults.values().filter(|(_, nodes)| !nodes.is_empty()).map(fault).collect(),
            event: self.curves.last(),
            has_membership: self.reports_members
                && present.is_none_or(|run| !self.with_program.contains(&run.key.setting)),
            beliefs: self.cluster.table(self.now),
            warnings: self.warnings.clone(),
        }
    }
}
