//! Runs the plan of a chaos test on a simulated cluster, while the checkers watch it. A run has two phases: the fault
//! phase, in which the plan's acts happen, and then the *calm*, in which the cluster must recover.
//!
//! In the calm all nodes must agree again. Then events and a query must reach all members, a burst must get around a
//! broken link, a crash must be detected, and a new node must be able to join. Finally, without news, the cluster must
//! be quiet.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::raw::Command;
use gossip_core::{Bytes, Config, Key, Keyring, QueryOptions};
use hearsay_seeds::RandomStream;
use netem::seed::child as child_seed;

use super::acts::{self, ActStep};
use super::plan::Plan;
use super::tally::Tally;
use super::trace::Trace;
use crate::addresses::{Addresses as _, NodeId};
use crate::checkers::idle::PERIODS as IDLE_PERIODS;
use crate::checkers::{Suite, Violation, difference};
use crate::network::{Cause, Fate};
use crate::observe::{Handled, Lifecycle, Observer};
use crate::{Cluster, Latency, Network, StartOptions};

/// Result of a run.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// The first violation, if there was one.
    pub violation: Option<Violation>,
    /// Statistics of the run.
    pub tally: Tally,
}

/// Runs a plan. If a `trace` is given, the course of the run is written to it.
///
/// # Panics
/// If an invariant of a node does not hold, or if [`Plan::check`] refuses the plan.
#[must_use]
pub fn run(plan: &Plan, trace: Option<Trace>) -> Outcome {
    let mut run = ChaosRun::new(plan, trace);
    run.run_fault_phase();
    run.run_calm_phase();
    run.finish()
}

/// The observer of the cluster, which passes everything that happens to the checkers and to the trace.
#[derive(Debug, Default)]
pub(super) struct ChaosObserver {
    pub(super) suite: Suite<SocketAddr>,
    pub(super) trace: Option<Trace>,
}

/// A run in progress.
pub(super) struct ChaosRun<'a> {
    pub(super) plan: &'a Plan,
    pub(super) config: Config,
    pub(super) cluster: Cluster<SocketAddr, ChaosObserver>,
    pub(super) tally: Tally,
    /// For each act of the plan, whether it is in progress.
    pub(super) in_progress: Vec<bool>,
    /// The numbers of the encryption keys in use. The first key encrypts outgoing datagrams.
    pub(super) keys: Vec<u32>,
    /// Snapshots that were taken long before a crash, each with its node, by the index of the act.
    pub(super) old_snapshots: BTreeMap<usize, (NodeId, Arc<[u8]>)>,
    /// The names of the processes that took over the address of an earlier process, by node.
    pub(super) replacement_names: BTreeMap<NodeId, String>,
    /// For each node, the highest life that an ended process with its present name has had.
    pub(super) highest_lives: BTreeMap<NodeId, u32>,
    /// The time at which the checkers next inspect the nodes.
    next_tick: Duration,
    /// The interval at which the checkers inspect the nodes.
    tick_interval: Duration,
}

impl<'a> ChaosRun<'a> {
    /// Creates the cluster, starts the initial nodes, and has them join through node 0.
    fn new(plan: &'a Plan, trace: Option<Trace>) -> Self {
        let config = plan.protocol.config().expect("a plan that was checked");
        // Inspecting hundreds of nodes takes as long as simulating them for a protocol period, so large clusters are
        // inspected less often.
        let tick = if plan.nodes < 300 {
            config.probe_interval / 2
        } else {
            config.probe_interval * 2
        };
        let [_, latency_max] = plan.latency;
        let round_trip = latency_max.get() * 2;
        let suite = Suite::all(
            round_trip,
            f64::from(plan.loss_per_mille) / 1000.0,
            acts::damages_datagrams(plan),
        );

        let mut run = Self {
            plan,
            config,
            cluster: Cluster::new(child_seed(plan.seed, "run"), ChaosObserver { suite, trace }),
            tally: Tally::default(),
            in_progress: vec![false; plan.acts.len()],
            keys: if plan.key > 0 { vec![plan.key] } else { Vec::new() },
            old_snapshots: BTreeMap::new(),
            replacement_names: BTreeMap::new(),
            highest_lives: BTreeMap::new(),
            next_tick: tick,
            tick_interval: tick,
        };

        run.cluster.set_network(run.base_network());
        for node in 0..plan.nodes {
            run.start_node(node);
            run.join(node, &[0]);
        }

        run
    }

    /// Returns the network without faults.
    pub(super) fn base_network(&self) -> Network {
        let [min, max] = self.plan.latency.map(netem::spec::Span::get);
        let latency = Latency::Uniform { min, max };
        Network {
            loss: f64::from(self.plan.loss_per_mille) / 1000.0,
            ..Network::with_latency(latency)
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.cluster.now()
    }

    pub(super) fn suite(&mut self) -> &mut Suite<SocketAddr> {
        &mut self.cluster.observer_mut().suite
    }

    /// Adds a line to the trace. `message` is called only if there is a trace.
    pub(super) fn trace_note(&mut self, message: impl FnOnce() -> String) {
        let now = self.now();
        if let Some(trace) = &mut self.cluster.observer_mut().trace {
            trace.write_note(now, &message());
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.cluster.observer().suite.violation().is_some()
    }

    /// Runs the fault phase: performs the steps of all acts at their times, and stops at the first violation.
    fn run_fault_phase(&mut self) {
        for ActStep { at, act, stage } in acts::sorted_steps(self.plan) {
            self.run_to(at);
            if self.has_failed() {
                return;
            }
            self.perform_stage(act, stage);
        }
        let fault_phase_end = self.plan.span.get();
        self.run_to(fault_phase_end);
    }

    /// Advances the cluster to the time `end`, and lets the checkers inspect it at each tick. Stops at a violation.
    fn run_to(&mut self, end: Duration) {
        while self.next_tick <= end && !self.has_failed() {
            self.cluster.run_to(self.next_tick);
            self.inspect_nodes();
            self.next_tick += self.tick_interval;
        }

        if !self.has_failed() {
            self.cluster.run_to(end);
        }
    }

    fn run_for(&mut self, span: Duration) {
        self.run_to(self.now() + span);
    }

    /// Lets the checkers inspect all nodes that are up.
    fn inspect_nodes(&mut self) {
        // The cluster owns the suite, so the suite is taken out while it borrows the cluster's nodes.
        let mut suite = core::mem::take(&mut self.cluster.observer_mut().suite);
        let cluster = &self.cluster;
        suite.tick(cluster.now(), &|id| cluster.get(id).filter(|_| cluster.is_up(id)));
        self.cluster.observer_mut().suite = suite;
    }

    /// Describes one point on which the nodes do not agree yet, or returns `None` if they all agree.
    fn first_difference(&self) -> Option<String> {
        let cluster = &self.cluster;
        difference(cluster.observer().suite.world(), &|id| {
            cluster.get(id).filter(|_| cluster.is_up(id))
        })
    }

    /// Runs until all nodes agree, and returns how long that took. Returns `None` if a checker finds a violation first.
    /// There is no timeout here, because the checkers decide when agreement is overdue.
    fn run_until_agreed(&mut self) -> Option<Duration> {
        let begin = self.now();
        self.suite().world_mut(begin).set_calm(true);

        // A probe that began under a fault may still fail.
        self.run_for(self.tick_interval);
        let world = self.cluster.observer().suite.world();
        let periods = world.members().filter_map(|id| Some(world.bounds(id)?.period()));
        let period = periods.max().unwrap_or_default();
        self.run_for(period * 2);

        while self.first_difference().is_some() {
            if self.has_failed() {
                return None;
            }
            self.run_for(self.tick_interval);
        }

        // This tells the checkers that all nodes agree from now on.
        let now = self.now();
        self.suite().world_mut(now).set_settled();
        Some(now - begin)
    }

    /// Runs the phase after the faults, which tests step by step that the cluster has recovered.
    fn run_calm_phase(&mut self) {
        if self.has_failed() {
            return;
        }

        self.trace_note(|| "all faults are over".to_owned());
        self.rejoin_lost_nodes();
        let Some(took) = self.run_until_agreed() else { return };
        self.trace_note(|| format!("all nodes agree after {took:?}"));
        self.tally.settled_after = took;

        let mut draw = RandomStream::new(self.plan.seed, "calm");
        self.test_events_and_query(&mut draw);
        self.wait_for_checkers();
        self.test_broken_link();
        self.test_crash(&mut draw);
        self.test_arrival();
        self.test_idle_traffic();
    }

    /// Runs until no checker is waiting for an outstanding result.
    fn wait_for_checkers(&mut self) {
        while self.suite().is_waiting() {
            self.run_for(self.tick_interval);
        }
    }

    /// Cuts one link, and lets the node at one end start three times as many events as the event store holds. This is
    /// done only in some runs, with 3 to 16 members that all have the same configuration.
    fn test_broken_link(&mut self) {
        let members: Vec<NodeId> = self.cluster.observer().suite.world().members().collect();
        let mut draw = RandomStream::new(self.plan.seed, "broken link");
        let Some(config) = members.first().map(|&node| self.cluster.node(node).config().clone()) else {
            return;
        };
        let is_uniform = members.iter().all(|&node| *self.cluster.node(node).config() == config);
        // A small store makes the burst cheap. Without indirect probes, the two ends would declare each other dead.
        let percent_of_runs = if config.events_max < 1_000 { 100 } else { 10 };
        let is_chosen = draw.chance(percent_of_runs) && config.indirect_probes > 0;
        if self.has_failed() || !is_chosen || !is_uniform || !(3..=16).contains(&members.len()) {
            return;
        }

        let [origin, receiver] = draw.sample(2, &members)[..] else {
            return;
        };
        self.trace_note(|| format!("the link between nodes {origin} and {receiver} breaks in the calm"));
        *self.tally.acts.entry("burst across a broken link").or_default() += 1;
        match draw.below(3) {
            0 => self.cluster.block_one_way(&[origin], &[receiver]),
            1 => self.cluster.block_one_way(&[receiver], &[origin]),
            _ => self.cluster.block(&[origin], &[receiver]),
        }

        let now = self.now();
        let world = self.suite().world_mut(now);
        world.set_calm(false);
        world.set_broken_link(Some((origin, receiver)));
        world.disturb(origin);
        world.disturb(receiver);

        let mut events_left = 3 * config.events_max;
        while events_left > 0 && !self.has_failed() {
            if self.command(origin, &Command::raw_event(b"burst")).is_ok() {
                events_left -= 1;
            } else {
                self.run_for(config.gossip_interval / 4);
            }
        }
        self.wait_for_checkers();

        self.cluster.unblock_all();
        let now = self.now();
        let world = self.suite().world_mut(now);
        world.set_broken_link(None);
        world.relieve(origin);
        world.relieve(receiver);
        self.run_until_agreed();
    }

    /// Tells each node that has never met another member to join again. If the plan sets `rejoin`, all nodes join
    /// again.
    fn rejoin_lost_nodes(&mut self) {
        let up: Vec<NodeId> = self
            .cluster
            .ids_up()
            .filter(|&node| !self.cluster.has_left(node))
            .collect();
        for node in up {
            let world = self.cluster.observer().suite.world();
            let lost = world.node(node).is_some_and(|host| !host.met);
            if lost || self.plan.rejoin {
                let seeds = self.draw_seeds(node, "calm");
                self.join(node, &seeds);
            }
        }
    }

    /// Starts three events at each of up to three members, and one query, and gives them time to spread.
    fn test_events_and_query(&mut self, draw: &mut RandomStream) {
        let members: Vec<NodeId> = self.cluster.observer().suite.world().members().collect();
        if self.has_failed() || members.is_empty() {
            return;
        }

        for node in draw.sample(3, &members) {
            for _ in 0..3 {
                let _ = self.command(node, &Command::raw_event(b"calm"));
            }
        }

        let node = draw.pick(&members);
        let spreading_time = self
            .suite()
            .world()
            .bounds(node)
            .map_or_default(|bounds| bounds.spreading());
        let deadline = (spreading_time * 2).min(self.config.event_lifetime);
        let query = Command::StartQuery {
            payload: Bytes::from_static(b"calm?"),
            deadline,
            options: QueryOptions {
                receipts: draw.chance(50),
                ..QueryOptions::default()
            },
        };
        let _ = self.command(node, &query);

        self.run_for(spreading_time * 2 + self.tick_interval * 3);
    }

    /// Crashes one member, and records how long the others take to agree that it is dead.
    fn test_crash(&mut self, draw: &mut RandomStream) {
        let members: Vec<NodeId> = self.cluster.observer().suite.world().members().collect();
        if self.has_failed() || members.len() < 3 {
            return;
        }

        let node = draw.pick(&members);
        self.trace_note(|| format!("node {node} crashes in the calm"));
        self.cluster.crash(node);

        if let Some(took) = self.run_until_agreed() {
            self.trace_note(|| format!("node {node} is known to be dead after {took:?}"));
            self.tally.detected_after = took;
        }
    }

    /// Starts a new node, has it join, and waits until all nodes agree.
    fn test_arrival(&mut self) {
        if self.has_failed() {
            return;
        }

        // The ids directly above the plan's nodes are reserved for twins (processes at another node's address).
        let node = self.plan.hosts().last().map_or(0, |last| last + 1 + acts::TWINS_MAX);
        self.trace_note(|| format!("node {node} starts in the calm"));
        self.start_node(node);
        let seeds = self.draw_seeds(node, "calm");
        self.join(node, &seeds);
        self.run_until_agreed();
    }

    /// Runs until no news is left, and then for as long as the `idle` checker needs to measure the traffic.
    fn test_idle_traffic(&mut self) {
        let world = self.cluster.observer().suite.world();
        let configs = || world.members().filter_map(|id| world.node(id)?.config.as_ref());
        let period = configs().map(|config| config.probe_interval).max().unwrap_or_default();
        let spreading_time = world
            .members()
            .filter_map(|id| Some(world.bounds(id)?.spreading()))
            .max()
            .unwrap_or_default();

        // If lifetimes differ, an event expires at some members before others. Until it has expired at all of them, the
        // members keep opening anti-entropy exchanges.
        let lifetimes = || configs().map(|config| config.event_lifetime);
        let expiry = lifetimes()
            .max()
            .filter(|&longest| lifetimes().any(|other| other < longest))
            .unwrap_or_default();
        self.run_for(spreading_time + expiry);

        let now = self.now();
        self.suite().world_mut(now).set_idle(true);
        self.run_for(period * (IDLE_PERIODS + 1) + self.tick_interval);
    }

    fn finish(mut self) -> Outcome {
        self.inspect_nodes();
        self.tally.record_cluster(&self.cluster);
        let violation = self.suite().violation().cloned();
        Outcome { violation, tally: self.tally }
    }

    pub(super) fn start_node(&mut self, node: NodeId) {
        self.start_as(node, node);
    }

    /// Starts the process `id` at the address of the node `address`. If the two differ, the process is a twin of that
    /// node.
    pub(super) fn start_as(&mut self, id: NodeId, address: NodeId) {
        let metadata = acts::test_metadata(&self.config, address, self.plan.metadata_of(address));
        let keyring = self.keyring();
        let options = StartOptions {
            metadata: &metadata,
            keyring: keyring.as_ref(),
            drift_ppm: self.plan.drift_of(address),
            twin_of: (id != address).then_some(address),
            ..StartOptions::default()
        };

        self.cluster.start_at(id, &self.config, &options);
        // The host's simulated application responds to every query with this text.
        self.cluster.set_answer(id, Some(format!("node {id}").as_bytes()));
    }

    pub(super) fn join(&mut self, node: NodeId, seeds: &[NodeId]) {
        self.trace_note(|| format!("node {node} joins through {seeds:?}"));
        self.cluster.join(node, seeds);
    }

    /// Draws up to three other members for `node` to join through. `label` selects the stream of random numbers.
    pub(super) fn draw_seeds(&self, node: NodeId, label: &str) -> Vec<NodeId> {
        let others: Vec<NodeId> = self
            .cluster
            .observer()
            .suite
            .world()
            .members()
            .filter(|&other| other != node)
            .collect();
        RandomStream::new(self.plan.seed, &format!("seeds/{label}/{node}")).sample(3, &others)
    }

    /// Returns the keyring for the current key numbers, or `None` if the cluster does not encrypt.
    pub(super) fn keyring(&self) -> Option<Keyring> {
        let key = |&number: &u32| {
            let mut secret = [0; gossip_core::keyring::KEY_LEN];
            secret[..8].copy_from_slice(&child_seed(u64::from(number), "key").to_be_bytes());
            Key::new(number as u8, secret)
        };
        let keys: Vec<Key> = self.keys.iter().map(key).collect();
        (!keys.is_empty()).then(|| Keyring::new(&keys).expect("two keys of different numbers"))
    }

    /// Gives a node a command and reports it to the checkers.
    pub(super) fn command(&mut self, node: NodeId, command: &Command<SocketAddr>) -> Handled<SocketAddr> {
        let now = self.now();
        let reconfigures = matches!(command, Command::Reconfigure { .. });
        if reconfigures {
            // The checkers must know the new configuration first, because the node already uses it for the datagrams
            // that it sends while it handles the command.
            self.suite()
                .on_command(now, node, command, &Ok(gossip_core::raw::Outcome::Done));
        }

        let outcome = self.cluster.command(node, command.clone());
        self.trace_note(|| {
            format!(
                "node {node} gets {}: {outcome:?}",
                super::trace::describe_command(command)
            )
        });
        if !reconfigures {
            self.suite().on_command(now, node, command, &outcome);
        }
        outcome
    }
}

impl Observer<SocketAddr> for ChaosObserver {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &gossip_core::Event<SocketAddr>) {
        self.suite.on_event(now, node, event);
        if let Some(trace) = &mut self.trace {
            trace.on_event(now, node, event);
        }
    }

    fn on_input(
        &mut self,
        now: Duration,
        local: gossip_core::Instant,
        node: NodeId,
        input: &gossip_core::raw::Input<'_, SocketAddr>,
    ) {
        self.suite.on_input(now, local, node, input);
    }

    fn on_sent(&mut self, now: Duration, from: NodeId, to: SocketAddr, bytes: &[u8], fate: Fate) {
        self.suite.on_sent(now, from, to, bytes, fate);
        if let Some(trace) = &mut self.trace {
            trace.on_sent(now, from, to, bytes, fate);
        }
    }

    fn on_delivered(
        &mut self,
        now: Duration,
        from: SocketAddr,
        to: NodeId,
        bytes: &[u8],
        result: &Handled<SocketAddr>,
    ) {
        self.suite.on_delivered(now, from, to, bytes, result);
        if let Some(trace) = &mut self.trace {
            trace.on_delivered(now, from, to, bytes, result);
        }
    }

    fn on_lost(&mut self, now: Duration, from: SocketAddr, to: NodeId, _bytes: &[u8], cause: Cause) {
        if let Some(trace) = &mut self.trace {
            trace.write_note(
                now,
                &format!("a datagram from {:?} to node {to} was lost: {cause:?}", from.id()),
            );
        }
    }

    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        self.suite.on_lifecycle(now, node, lifecycle);
        if let Some(trace) = &mut self.trace {
            trace.write_note(now, &format!("node {node}: {lifecycle:?}"));
        }
    }
}
