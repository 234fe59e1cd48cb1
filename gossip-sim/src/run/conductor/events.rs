//! Lets nodes of a simulated run broadcast events, waits until all nodes have them, and measures how long that took.
//!
//! The plan gives two times per event: the run always waits for the `quiet` time, and at most for the `limit`.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_plan::{node_name, origins};
use gossip_records::audience::Rule;
use gossip_records::record::RecordBody;

use super::agenda::RunStage;
use super::{COLLECT_INTERVAL, Conductor, Host, HostState, RunError};
use crate::NodeId;

/// The maximum number of missing nodes that a [`RecordBody::EventCompleted`] names. The master uses the same limit.
const MISSING_NAMES_MAX: usize = 32;
/// The interval at which the run checks whether a node is awake to start an event. The master uses the same interval.
const AWAKE_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Conductor<'_> {
    /// Waits for a random fraction of the gossip interval before event `index`. Otherwise all events could start at the
    /// same moment of a gossip round, because the waits of a plan may be multiples of the interval.
    pub(super) fn wait_random_phase(&mut self, index: u32) -> Result<(), RunError> {
        let phase = origins::phase(self.run.seed, self.key, index, self.phase_span);
        self.wait_until(self.now() + phase)
    }

    /// Starts an event and waits until all nodes have it.
    pub(super) fn run_event(&mut self, index: u32) -> Result<(), RunError> {
        let Some(started) = self.start_event(index)? else {
            return Ok(());
        };
        self.await_events(&[started], VecDeque::from([started]))
    }

    /// Starts one event in each interval of length `every`, without waiting for earlier events, and then waits until
    /// all nodes have them.
    pub(super) fn run_stream(&mut self, every: Duration) -> Result<(), RunError> {
        let begin = self.now();
        let count = self.plan.events.count;
        let mut started = Vec::new();
        let mut unmeasured = VecDeque::new();

        for index in 0..count {
            let start = begin + origins::start(self.run.seed, self.key, index, every);
            self.measure_until(start, &mut unmeasured)?;
            self.progress_gauge.phase(&format!("event {} of {count}", index + 1));

            let event = self.start_event(index)?;
            started.extend(event);
            unmeasured.extend(event);
            self.report_progress(RunStage::Events, f64::from(index + 1) / f64::from(count));
        }

        self.await_events(&started, unmeasured)
    }

    /// Waits until `until`, and measures each event at the moment when its time limit passes. `unmeasured` has the
    /// place and the start time of each event.
    fn measure_until(&mut self, until: Duration, unmeasured: &mut VecDeque<(usize, Duration)>) -> Result<(), RunError> {
        let limit = self.plan.events.limit.get();
        while let Some((place, start)) = unmeasured.pop_front_if(|(_, start)| *start + limit < until) {
            self.wait_until(self.now().max(start + limit))?;
            self.measure_event(place);
        }
        self.wait_until(until)
    }

    /// Starts event `index`, and returns its place and its start time. If no node can start it, records a warning and
    /// returns `None`.
    fn start_event(&mut self, index: u32) -> Result<Option<(usize, Duration)>, RunError> {
        let Some(origin) = self.choose_origin(index)? else {
            self.warn(origins::not_started(index, self.plan.origin_of(&self.key.setting)));
            return Ok(None);
        };

        let start = self.now();
        let payload_bytes = self.plan.payload_bytes_of(&self.key.setting);
        match self.nodes.start_event(origin, index, payload_bytes) {
            Ok(id) => {
                let recorder = self.nodes.recorder_mut();
                recorder.record_event_start(start, origin, id, index, payload_bytes);

                let is_awake = |host: &Host| matches!(host.state, HostState::Alive | HostState::CutOff);
                let hosts = (0..).zip(&self.hosts);
                recorder.begin_measuring(hosts.map(|(id, host): (NodeId, _)| id != origin && is_awake(host)));
                Ok(Some((recorder.event_count() - 1, start)))
            }
            // Leaving the event out would raise the reliability of an overloaded cluster.
            Err(refusal) => Err(RunError::Plan(format!(
                "event {index}: {} did not start it: {refusal}. Start the events more slowly, or at random origins",
                node_name(origin)
            ))),
        }
    }

    /// Waits until all nodes have the `started` events, but no longer than the time limit of the last event. Then
    /// records the outcome of each event, and measures the events that are still `unmeasured`.
    fn await_events(
        &mut self,
        started: &[(usize, Duration)],
        mut unmeasured: VecDeque<(usize, Duration)>,
    ) -> Result<(), RunError> {
        let Some(&(_, last_start)) = started.last() else {
            return Ok(());
        };
        let events = self.plan.events.clone();
        self.measure_until(last_start + events.quiet.get(), &mut unmeasured)?;

        let deadline = last_start + events.limit.get();
        let is_incomplete = |conductor: &Self, &(place, start): &(usize, Duration)| {
            conductor
                .awaited_nodes(start)
                .any(|id| !conductor.knows_event(place, id))
        };
        while self.now() < deadline && started.iter().any(|event| is_incomplete(self, event)) {
            self.measure_until((self.now() + COLLECT_INTERVAL).min(deadline), &mut unmeasured)?;
        }

        for &(place, start) in started {
            self.record_completion(place, start);
        }
        for (place, _) in unmeasured {
            self.measure_event(place);
        }
        Ok(())
    }

    /// Returns the nodes that are expected to learn of something that happened at `start`: they were running then, have
    /// joined, and have not left or crashed since.
    pub(super) fn awaited_nodes(&self, start: Duration) -> impl Iterator<Item = NodeId> + '_ {
        let is_awaited =
            move |host: &Host| host.is_living() && host.started_at <= start && host.state != HostState::Joining;
        (0..)
            .zip(&self.hosts)
            .filter(move |(_, host)| is_awaited(host))
            .map(|(id, _)| id)
    }

    /// Returns true if node `id` has the event at `place`.
    pub(super) fn knows_event(&self, place: usize, id: NodeId) -> bool {
        self.nodes.recorder().knows(place, id)
    }

    /// Chooses the node that starts event `index`. Returns `None` if no node can start it.
    ///
    /// If the plan names an origin, only that node is considered. Otherwise the origin is a random node that is awake,
    /// preferably one that no fault hits within the event's quiet time. If no node is awake, the run waits for one
    /// until the time limit.
    fn choose_origin(&mut self, index: u32) -> Result<Option<NodeId>, RunError> {
        if let Some(chosen) = self.plan.origin_of(&self.key.setting).map(|name| self.node_id(name)) {
            self.mark_joined_alive();
            let host = self.hosts[chosen as usize];
            return Ok((host.is_living() && host.state != HostState::Joining).then_some(chosen));
        }

        let deadline = self.now() + self.plan.events.limit.get();
        loop {
            self.mark_joined_alive();

            let elapsed = self.now() - self.run_start;
            let struck_soon = origins::struck_between(&self.strikes, elapsed, elapsed + self.plan.events.quiet.get());
            let awake: Vec<&str> = self
                .hosts
                .iter()
                .zip(&self.names)
                .filter(|(host, _)| host.state == HostState::Alive)
                .map(|(_, name)| name.as_str())
                .collect();
            let staying_awake: Vec<&str> = awake
                .iter()
                .filter(|name| !struck_soon.contains(*name))
                .copied()
                .collect();
            let eligible = if staying_awake.is_empty() {
                &awake
            } else {
                &staying_awake
            };

            if let Some(origin) = origins::choose(self.run.seed, self.key, index, eligible) {
                let id = self.node_id(origin);
                return Ok(Some(id));
            }

            if self.now() >= deadline {
                return Ok(None);
            }
            self.wait_until(self.now() + AWAKE_POLL_INTERVAL)?;
        }
    }

    /// Marks the nodes that have finished joining as alive.
    pub(super) fn mark_joined_alive(&mut self) {
        let recorder = self.nodes.recorder();
        for (id, host) in (0..).zip(&mut self.hosts) {
            if host.state == HostState::Joining && recorder.has_joined(id) {
                host.state = HostState::Alive;
            }
        }
    }

    /// Returns the id of the node with this name. Names count from 1 (`n001`), and ids from 0.
    pub(super) fn node_id(&self, name: &str) -> NodeId {
        let number: NodeId = name[1..].parse().expect("names of nodes are n and a number");
        assert_eq!(self.names[number as usize - 1], name);
        number - 1
    }

    /// Records that the wait for an event is over, with the numbers of expected and informed nodes.
    fn record_completion(&mut self, place: usize, start: Duration) {
        let awaited: Vec<NodeId> = self.awaited_nodes(start).collect();
        let missing: Vec<NodeId> = awaited
            .iter()
            .copied()
            .filter(|&id| !self.knows_event(place, id))
            .collect();

        let count = |nodes: &[NodeId]| nodes.len() as u32;
        let record = RecordBody::EventCompleted {
            event: self.nodes.recorder().event_key(place).clone(),
            expected: count(&awaited),
            informed: count(&awaited) - count(&missing),
            missing: missing
                .iter()
                .take(MISSING_NAMES_MAX)
                .map(|&id| node_name(id))
                .collect(),
        };
        self.record(record);
    }

    /// Stores in `measured` the time that the event took to reach each node that counts.
    fn measure_event(&mut self, place: usize) {
        let rule = Rule::of(self.plan, &self.key.setting);
        let limit = self.plan.events.limit.get();
        let times = self.nodes.recorder_mut().take_times(place, rule, limit);
        self.measured.events.extend(times);
    }
}
