//! Starts a run's events, and waits for each: always for the plan's `quiet` time, and at most for its `limit`.

use std::time::Duration;

use gossip_plan::{node_index, origins};

use super::{ClusterView, NodeIndex, POLL_INTERVAL, Phase, Stage, Step, Timeline};
use crate::record::RecordBody;

/// The interval at which the run checks whether a node is awake to start an event.
const AWAKE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The most missing nodes that a [`RecordBody::EventCompleted`] names.
const MISSING_NAMES_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct StartedEvent {
    index: u32,
    origin: NodeIndex,
    at: Duration,
}

impl StartedEvent {
    /// Returns the nodes that lack the event. Until its origin has reported it, that is all, or none if it is gone.
    pub(super) fn uninformed(&self, cluster: &impl ClusterView) -> Vec<NodeIndex> {
        let mut nodes = cluster.members_since(self.at);
        if cluster.event_key(self.index).is_some() {
            cluster.retain_uninformed(self.index, &mut nodes);
        } else if !nodes.contains(&self.origin) {
            nodes.clear();
        }
        nodes
    }

    fn outcome(&self, cluster: &impl ClusterView) -> RecordBody {
        let Some(event) = cluster.event_key(self.index) else {
            let origin = cluster.name(self.origin);
            let text = format!(
                "{origin} was ordered to start event {} but has not reported it",
                self.index
            );
            return RecordBody::Warning { text };
        };

        let expected = cluster.members_since(self.at).len() as u32;
        let missing = self.uninformed(cluster);
        let named = missing.iter().take(MISSING_NAMES_MAX);
        RecordBody::EventCompleted {
            event: event.clone(),
            expected,
            informed: expected - missing.len() as u32,
            missing: named.map(|&node| cluster.name(node).to_owned()).collect(),
        }
    }
}

impl Timeline<'_> {
    pub(super) fn before_event(&mut self, now: Duration, index: u32) -> Stage {
        self.steps.push_back(Step::Show(Phase::Events(index)));
        if index == self.plan.events.count {
            return self.after_last_event();
        }

        if let Some(every) = self.plan.events.every {
            let offset = origins::start(self.run.seed, &self.run.key, index, every.get());
            self.steps.push_back(Step::WaitUntil(self.events_start + offset));
        } else if index > 0 {
            self.steps.push_back(Step::WaitUntil(now + self.random_phase(index)));
        }
        Stage::EventDue { index }
    }

    fn after_last_event(&mut self) -> Stage {
        if !self.spreading.is_empty() {
            return self.await_events(self.plan.events.count);
        }

        let phase = Phase::Waiting("waiting for the end of all faults");
        self.steps.extend([Step::BeginRecovery, Step::Show(phase)]);
        Stage::AwaitingFaults
    }

    pub(super) fn on_event_due(&mut self, now: Duration, index: u32) -> Stage {
        self.steps.push_back(Step::UpdateStates);
        Stage::ChoosingOrigin {
            index,
            deadline: now + self.plan.events.limit.get(),
        }
    }

    /// Starts an event. If no node is awake, waits for one until the deadline, unless the plan names the origin.
    pub(super) fn start_event(
        &mut self,
        now: Duration,
        index: u32,
        deadline: Duration,
        cluster: &impl ClusterView,
    ) -> Stage {
        let named = self.plan.origin_of(&self.run.key.setting);
        let origin = match named {
            Some(name) => node_index(name).filter(|node| cluster.members_since(now).contains(node)),
            None => self.draw_origin(now, index, cluster),
        };

        match origin {
            Some(origin) => {
                self.spreading.push(StartedEvent { index, origin, at: now });
                self.steps.push_back(Step::StartEvent { index, origin });
            }
            None if named.is_none() && now < deadline => {
                self.steps
                    .extend([Step::WaitUntil(now + AWAKE_POLL_INTERVAL), Step::UpdateStates]);
                return Stage::ChoosingOrigin { index, deadline };
            }
            None => self.steps.push_back(Step::Warn(origins::not_started(index, named))),
        }

        if self.plan.events.every.is_some() {
            Stage::BeforeEvent { index: index + 1 }
        } else {
            self.await_events(index + 1)
        }
    }

    /// Draws a node that is awake, preferably one that no fault strikes within the event's quiet time.
    fn draw_origin(&self, now: Duration, index: u32, cluster: &impl ClusterView) -> Option<NodeIndex> {
        let elapsed = now - self.faults_start;
        let struck_soon = origins::struck_between(cluster.strikes(), elapsed, elapsed + self.plan.events.quiet.get());

        let awake: Vec<&str> = cluster.awake().into_iter().map(|node| cluster.name(node)).collect();
        let mut unaffected = awake.clone();
        unaffected.retain(|name| !struck_soon.contains(name));

        let eligible = if unaffected.is_empty() { awake } else { unaffected };
        origins::choose(self.run.seed, &self.run.key, index, &eligible).and_then(node_index)
    }

    /// Begins the wait for the events that are spreading. Its times count from the last of them.
    fn await_events(&mut self, next_index: u32) -> Stage {
        let Some(last) = self.spreading.last() else {
            return Stage::BeforeEvent { index: next_index };
        };

        // No records are collected during the quiet time, because that traffic would disturb the spread.
        let events = &self.plan.events;
        self.steps
            .extend([Step::WaitUntil(last.at + events.quiet.get()), Step::CollectFromAll]);
        Stage::Spreading { next_index, deadline: last.at + events.limit.get() }
    }

    pub(super) fn poll_events(
        &mut self,
        now: Duration,
        next_index: u32,
        deadline: Duration,
        cluster: &impl ClusterView,
    ) -> Stage {
        if now < deadline && self.spreading.iter().any(|event| !event.uninformed(cluster).is_empty()) {
            let next_poll = (now + POLL_INTERVAL).min(deadline);
            self.steps
                .extend([Step::WaitUntil(next_poll), Step::CollectFromLagging]);
            return Stage::Spreading { next_index, deadline };
        }

        let outcomes = self.spreading.drain(..).map(|event| event.outcome(cluster)).collect();
        self.steps.push_back(Step::EndEvents(outcomes));
        Stage::BeforeEvent { index: next_index }
    }
}
