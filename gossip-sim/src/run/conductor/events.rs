//! Starts events and waits until all nodes have them.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use event_log::plan::{Action, node_name, origins};
use event_log::record::RecordBody;
use gossip_core::{Command, Outcome};

use super::agenda::Stage;
use super::{COLLECT_INTERVAL, Conductor, Host, RunError, State};
use crate::NodeId;

/// Most names of nodes in [`RecordBody::EventCompleted`], as at the master.
const MISSING_MAX: usize = 32;
/// Interval at which the run looks for a node that is awake, as at the master.
const AWAKE_INTERVAL: Duration = Duration::from_millis(50);

impl Conductor<'_> {
    /// Waits a random part of a gossip interval before event `index`. Otherwise all events could have the same phase,
    /// because the waits of a plan may be multiples of the interval.
    pub(super) fn fall_at_a_random_phase(&mut self, index: u32) -> Result<(), RunError> {
        let phase = origins::phase(self.run.seed, self.key, index, self.config.gossip_interval);
        self.wait_until(self.now() + phase)
    }

    /// Starts an event and waits until all nodes have it.
    pub(super) fn run_event(&mut self, index: u32) -> Result<(), RunError> {
        let Some(started) = self.start_event(index)? else { return Ok(()) };
        self.await_events(&[started], VecDeque::from([started]))
    }

    /// Starts all events, each at its own time, and then waits until all nodes have them.
    pub(super) fn run_stream(&mut self, every: Duration) -> Result<(), RunError> {
        let (begin, count) = (self.now(), self.plan.events.count);
        let mut started = Vec::new();
        let mut unmeasured = VecDeque::new();
        for index in 0..count {
            self.measure_until(begin + origins::start(self.run.seed, self.key, index, every), &mut unmeasured)?;
            self.gauge.phase(&format!("event {} of {count}", index + 1));

            let event = self.start_event(index)?;
            started.extend(event);
            unmeasured.extend(event);
            self.advance(Stage::Events, f64::from(index + 1) / f64::from(count));
        }
        self.await_events(&started, unmeasured)
    }

    /// Waits until `until`, and measures each event whose limit passes before then. An outage after an event's limit
    /// thus cannot excuse a node that lacked the event.
    fn measure_until(&mut self, until: Duration, unmeasured: &mut VecDeque<(usize, Duration)>) -> Result<(), RunError> {
        let limit = self.plan.events.limit.get();
        while let Some((place, start)) = unmeasured.pop_front_if(|(_, start)| *start + limit < until) {
            self.wait_until(self.now().max(start + limit))?;
            self.measure_event(place, start);
        }
        self.wait_until(until)
    }

    /// Starts event `index`. Returns its place at the recorder and its time. If no node can start it, records a
    /// warning and returns `None`.
    fn start_event(&mut self, index: u32) -> Result<Option<(usize, Duration)>, RunError> {
        let Some(origin) = self.choose_origin(index)? else {
            self.warn(origins::not_started(index, self.extended.origin(&self.key.setting)));
            return Ok(None);
        };
        let start = self.now();
        let payload_bytes = self.plan.events.payload_bytes;
        let payload = vec![0x68; payload_bytes as usize];
        match self.cluster.command(origin, Command::event(&payload)) {
            Ok(Outcome::Started(id)) => {
                let recorder = self.cluster.observer_mut();
                recorder.started(start, origin, id, index, payload_bytes);
                Ok(Some((recorder.events() - 1, start)))
            }
            other => {
                self.warn(format!("event {index}: {} did not start it: {other:?}", node_name(origin)));
                Ok(None)
            }
        }
    }

    /// Waits until all nodes have these events, but at most until the limit of the last one. Measures those that are
    /// still `unmeasured`.
    fn await_events(
        &mut self,
        started: &[(usize, Duration)],
        mut unmeasured: VecDeque<(usize, Duration)>,
    ) -> Result<(), RunError> {
        let Some(&(_, last)) = started.last() else { return Ok(()) };
        let events = self.plan.events.clone();
        self.measure_until(last + events.quiet.get(), &mut unmeasured)?;
        let deadline = last + events.limit.get();
        let unknown = |conductor: &Self, &(place, start): &(usize, Duration)| {
            conductor.awaited(start).any(|id| !conductor.knows(place, id))
        };
        while self.now() < deadline && started.iter().any(|event| unknown(self, event)) {
            self.measure_until((self.now() + COLLECT_INTERVAL).min(deadline), &mut unmeasured)?;
        }

        for &(place, start) in started {
            self.settle(place, start);
        }
        for (place, start) in unmeasured {
            self.measure_event(place, start);
        }
        Ok(())
    }

    /// Returns the nodes that were members at `start` and still run.
    pub(super) fn awaited(&self, start: Duration) -> impl Iterator<Item = NodeId> + '_ {
        let there = move |host: &Host| host.is_living() && host.since <= start && host.state != State::Joining;
        (0..).zip(&self.hosts).filter(move |(_, host)| there(host)).map(|(id, _)| id)
    }

    pub(super) fn knows(&self, place: usize, id: NodeId) -> bool {
        self.cluster.observer().knows(place, id)
    }

    /// Chooses the origin of event `index`: a node that is awake, and has no fault until the quiet time after the
    /// start is over.
    fn choose_origin(&mut self, index: u32) -> Result<Option<NodeId>, RunError> {
        if let Some(chosen) = self.extended.origin(&self.key.setting).map(|name| self.id(name)) {
            self.welcome();
            let host = self.hosts[chosen as usize];
            return Ok((host.is_living() && host.state != State::Joining).then_some(chosen));
        }
        let limit = self.now() + self.plan.events.limit.get();
        loop {
            self.welcome();
            let since = self.now() - self.run_start;
            let soon = origins::struck_between(&self.strikes, since, since + self.plan.events.quiet.get());
            let awake: Vec<&str> = self
                .hosts
                .iter()
                .zip(&self.names)
                .filter(|(host, _)| host.state == State::Alive)
                .map(|(_, name)| name.as_str())
                .collect();
            let lasting: Vec<&str> = awake.iter().filter(|name| !soon.contains(*name)).copied().collect();
            let eligible = if lasting.is_empty() { &awake } else { &lasting };
            if let Some(origin) = origins::choose(self.run.seed, self.key, index, eligible) {
                let id = self.id(origin);
                return Ok(Some(id));
            }
            if self.now() >= limit {
                return Ok(None);
            }
            self.wait_until(self.now() + AWAKE_INTERVAL)?;
        }
    }

    /// Counts nodes as members once they have joined.
    pub(super) fn welcome(&mut self) {
        let recorder = self.cluster.observer();
        for (id, host) in (0..).zip(&mut self.hosts) {
            if host.state == State::Joining && recorder.has_joined(id) {
                host.state = State::Alive;
            }
        }
    }

    pub(super) fn id(&self, name: &str) -> NodeId {
        let number: NodeId = name[1..].parse().expect("names of nodes are n and a number");
        assert_eq!(self.names[number as usize - 1], name);
        number - 1
    }

    fn settle(&mut self, place: usize, start: Duration) {
        let awaited: Vec<NodeId> = self.awaited(start).collect();
        let missing: Vec<NodeId> = awaited.iter().copied().filter(|&id| !self.knows(place, id)).collect();
        let count = |nodes: &[NodeId]| nodes.len() as u32;
        let what = RecordBody::EventCompleted {
            event: self.cluster.observer().key(place).clone(),
            expected: count(&awaited),
            informed: count(&awaited) - count(&missing),
            missing: missing.iter().take(MISSING_MAX).map(|&id| node_name(id)).collect(),
        };
        self.tell(what);
    }

    /// Notes the times after which the awake nodes knew an event.
    fn measure_event(&mut self, place: usize, start: Duration) {
        let sleepers = self.sleepers(place, start);
        let awake: Vec<NodeId> = self.awaited(start).filter(|id| !sleepers.contains(id)).collect();
        let times = self.cluster.observer_mut().take_times(place, start, &awake, self.plan.events.limit.get());
        self.measured.events.extend(times);
    }

    /// Returns the nodes that a report does not count for an event, because they slept while the run waited for it.
    /// In a stream of events, one that had the event before its sleep still counts.
    fn sleepers(&self, place: usize, start: Duration) -> BTreeSet<NodeId> {
        let mut sleepers = BTreeSet::new();
        for strike in &self.strikes {
            let (Action::Sleep(sleep), from) = (strike.action, self.run_start + strike.at) else { continue };
            if from <= self.now() && from + sleep.duration.get() >= start {
                let had_it = |id| self.plan.events.every.is_some() && self.cluster.observer().knew_at(place, id, from);
                sleepers.extend(strike.victims.iter().map(|name| self.id(name)).filter(|id| !had_it(*id)));
            }
        }
        sleepers
    }
}
