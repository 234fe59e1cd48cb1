//! A simulator for the tests of state replication. It runs protocol cores and their replicators on a faulty network, in
//! virtual time. A run depends only on its seed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::raw::{Command, Input, Request, Setup};
use gossip_core::{Config, Event, Instant, Node};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

use super::checker::{ConsistencyChecker, StateContents};
use crate::Error;
use crate::state::own::StateUpdates;
use crate::state::replicator::{NodeView, ReplicationLimits, Replicator};

/// One run of an agent, from its start until it stops.
pub(super) struct Process {
    pub(super) node: Node<SocketAddr>,
    pub(super) replicator: Replicator,
    /// The next deadline of the core or the replicator.
    next_deadline: Instant,
}

/// A machine, whose settings outlast its processes.
pub(super) struct Host {
    pub(super) process: Option<Process>,
    /// The memory limit for the states of other members, in bytes.
    pub(super) memory_max: usize,
    /// The host's wall clock at the start of the simulation, in nanoseconds.
    pub(super) wall_start_ns: u64,
}

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) rng: Xoshiro256PlusPlus,
    pub(super) config: Config,
    pub(super) hosts: Vec<Host>,
    /// The probability that a datagram is lost.
    pub(super) loss: f64,
    /// The probability that a datagram is duplicated.
    pub(super) duplication: f64,
    pub(super) latency: Duration,
    /// The maximum random delay that is added to `latency`.
    pub(super) jitter: Duration,
    /// The pairs of sender and receiver between which nothing arrives.
    pub(super) blocked: BTreeSet<(usize, usize)>,
    /// The number of messages about state that were sent, and their total payload in bytes.
    pub(super) traffic: (usize, usize),
    pub(super) checker: ConsistencyChecker,
    /// If true, the replicators are broken on purpose, so that transfers keep chasing the newest state. This shows that
    /// the checks can find such a bug.
    pub(super) has_planted_bug: bool,
    /// The datagrams in flight, as sender, receiver and bytes. The key is the time of arrival and a random tie-breaker.
    in_flight: BTreeMap<(Instant, u64), (usize, usize, Vec<u8>)>,
}

pub(super) fn address(host: usize) -> SocketAddr {
    ([10, 0, 0, 1], 1000 + host as u16).into()
}

pub(super) fn host_of(address: SocketAddr) -> usize {
    usize::from(address.port()) - 1000
}

impl World {
    pub(super) fn new(seed: u64, size: usize) -> Self {
        let host = |_| Host {
            process: None,
            memory_max: 64 << 20,
            wall_start_ns: 1 << 60,
        };
        Self {
            now: Instant::from_millis(1000),
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            config: Config::lan(),
            hosts: (0..size).map(host).collect(),
            loss: 0.0,
            duplication: 0.0,
            latency: Duration::from_millis(1),
            jitter: Duration::ZERO,
            blocked: BTreeSet::new(),
            traffic: (0, 0),
            checker: ConsistencyChecker::new(size),
            has_planted_bug: false,
            in_flight: BTreeMap::new(),
        }
    }

    /// Starts a process on a host and lets it join through `seeds`. It replaces any process that is running there.
    pub(super) fn start(&mut self, host: usize, seeds: &[usize]) {
        let setup = Setup {
            seed: self.rng.next_u64(),
            life: self.rng.next_u64(),
            ..Setup::zeroed(address(host))
        };
        let node = Node::new(self.now, self.config.clone(), &setup).unwrap();
        let Host { memory_max: memory, wall_start_ns: wall, .. } = self.hosts[host];

        let limits = ReplicationLimits {
            own_bytes_max: 64 << 10,
            others_memory_max: memory,
            keeps_departed: false,
        };
        let replicator = Replicator::new(limits, wall + self.now.as_nanos(), self.rng.next_u64());
        self.hosts[host].process = Some(Process { node, replicator, next_deadline: self.now });

        self.checker.on_start(host);
        let seeds = seeds.iter().copied().map(address).collect();
        self.input(host, Input::Command(Command::Join { seeds }));
    }

    pub(super) fn update(&mut self, host: usize, changes: &StateUpdates) -> Result<usize, Error> {
        let Process { node, replicator, .. } = self.hosts[host].process.as_mut().unwrap();
        let count = replicator.update(NodeView { now: self.now, node }, changes.clone())?;
        self.checker.on_update(host, changes);
        self.drive_host(host);
        Ok(count)
    }

    /// Sets one key of a host's state, or deletes it if `value` is `None`.
    pub(super) fn set(&mut self, host: usize, key: &str, value: Option<Bytes>) {
        self.update(host, &StateUpdates::from([(key.to_owned(), value)]))
            .unwrap();
    }

    pub(super) fn process(&self, host: usize) -> &Process {
        self.hosts[host].process.as_ref().unwrap()
    }

    /// Returns a reader's copy of an owner's state, which is empty if the reader knows of no such state. Returns `None`
    /// if the state did not fit into the reader's memory.
    pub(super) fn replica_at(&self, reader: usize, owner: usize) -> Option<StateContents> {
        let Process { node, replicator, .. } = self.process(reader);
        let state = replicator
            .live_states(node)
            .find(|(head, _)| head.owner == address(owner));
        state.map_or(Some(StateContents::new()), |(_, entries)| {
            entries.map(|entries| ConsistencyChecker::contents(entries))
        })
    }

    /// Returns a reader and an owner whose current state that reader lacks, or `None` if all readers are up to date.
    /// Readers of wire version 1, and states that did not fit into memory, do not count.
    pub(super) fn find_lagging_reader(&self) -> Option<(usize, usize)> {
        let is_up = |host: usize| self.hosts[host].process.is_some();
        let mut pairs =
            (0..self.hosts.len()).flat_map(|reader| (0..self.hosts.len()).map(move |owner| (reader, owner)));
        pairs.find(|&(reader, owner)| {
            let is_wrong = |seen: StateContents| {
                if is_up(owner) {
                    seen != *self.checker.current_state(owner)
                } else {
                    !seen.is_empty()
                }
            };
            is_up(reader) && self.replica_at(reader, owner).is_some_and(is_wrong)
        })
    }

    /// Runs until all readers hold the current state of each owner. Returns the time that this took, which is a
    /// multiple of `step`.
    pub(super) fn settle(&mut self, step: Duration) -> Duration {
        let start = self.now;
        while let Some((reader, owner)) = self.find_lagging_reader() {
            assert!(
                self.now.since(start).as_secs() < 300,
                "{reader} lacks the last state of {owner}"
            );
            self.run(step);
        }
        self.now.since(start)
    }

    /// Advances the time by `span`, serving timers and delivering datagrams in the order of their times.
    pub(super) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            // A timer is paired with its host, and the next arrival of a datagram with `None`.
            let timers = self
                .hosts
                .iter()
                .zip(0..)
                .filter_map(|(host, index)| Some((host.process.as_ref()?.next_deadline, Some(index))));
            let arrival = self.in_flight.first_key_value().map(|(&(at, _), _)| (at, None));
            let Some((at, host)) = timers.chain(arrival).min().filter(|&(at, _)| at <= end) else {
                break;
            };

            self.now = self.now.max(at);
            if let Some(host) = host {
                self.input(host, Input::Timeout);
            } else if let Some((_, (from, to, bytes))) = self.in_flight.pop_first() {
                self.input(to, Input::Datagram { from: address(from), bytes: &bytes });
            }
        }
        self.now = end;
    }

    pub(super) fn input(&mut self, host: usize, input: Input<'_, SocketAddr>) {
        if let Some(process) = &mut self.hosts[host].process {
            process.node.handle(self.now, input).unwrap();
            self.drive_host(host);
        }
    }

    /// Does what an agent's main task does after an input: passes events to the replicator, and sends the messages of
    /// both the replicator and the core.
    fn drive_host(&mut self, host: usize) {
        let now = self.now;
        let memory = self.hosts[host].memory_max;
        let Process { node, replicator, next_deadline: due } = self.hosts[host].process.as_mut().unwrap();

        while let Some(event) = node.poll_event() {
            replicator.on_event(NodeView { now, node }, &event);
            if let Event::MemberForgotten { addr } = event {
                self.checker.on_forgotten(host, host_of(addr));
            }
        }
        self.checker.record_life(node);

        if self.has_planted_bug {
            // Pins keep a transfer at one version of a state. Without them, it chases the newest state.
            replicator.lose_pins();
        }
        let state_due = replicator.advance(NodeView { now, node });
        while let Some((to, payload)) = replicator.poll_transmit() {
            self.traffic.0 += 1;
            self.traffic.1 += payload.len();
            // The rate limit may refuse the message.
            let result = node.request(now, Request::PostService { to, payload: payload.into() });
            assert!(!matches!(result, Err(gossip_core::CommandError::PayloadTooLong { .. })));
        }

        if !replicator.take_changed().is_empty() {
            assert!(replicator.memory() <= memory, "{host} exceeds its memory");
            self.checker.on_change(host, node, replicator);
        }

        let mut buffer = [0; 1400];
        while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
            let to = host_of(transmit.to);
            let copies = if self.rng.random_bool(self.duplication) { 2 } else { 1 };
            for _ in 0..copies {
                if !self.blocked.contains(&(host, to)) && !self.rng.random_bool(self.loss) {
                    let at = now + self.latency + self.jitter.mul_f64(self.rng.random());
                    self.in_flight
                        .insert((at, self.rng.next_u64()), (host, to, buffer[..transmit.len].to_vec()));
                }
            }
        }
        assert!(self.in_flight.len() < 20_000, "datagrams multiply");

        *due = state_due
            .into_iter()
            .chain(node.poll_timeout())
            .min()
            .unwrap_or(Instant::from_nanos(u64::MAX));
    }
}
