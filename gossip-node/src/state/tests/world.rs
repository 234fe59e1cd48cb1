//! Cores and replicators on a faulty network in virtual time. A run depends only on its seed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::{Command, Config, Event, Input, Instant, Node, Request, Setup};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

use super::checker::{Checker, Contents};
use crate::Error;
use crate::state::own::Changes;
use crate::state::replicator::{Limits, Replicator, View};

pub(super) struct Process {
    pub(super) node: Node<SocketAddr>,
    pub(super) replicator: Replicator,
    due: Instant,
}

pub(super) struct Host {
    pub(super) process: Option<Process>,
    /// It speaks wire version 1.
    pub(super) is_old: bool,
    pub(super) memory: usize,
    /// Its wall clock at the start of the world, nanoseconds.
    pub(super) wall: u64,
}

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) rng: Xoshiro256PlusPlus,
    pub(super) config: Config,
    pub(super) hosts: Vec<Host>,
    pub(super) loss: f64,
    pub(super) duplication: f64,
    pub(super) latency: Duration,
    pub(super) jitter: Duration,
    /// Senders and receivers between which nothing arrives.
    pub(super) blocked: BTreeSet<(usize, usize)>,
    /// Datagrams and payload bytes about state.
    pub(super) traffic: (usize, usize),
    pub(super) checker: Checker,
    pub(super) has_planted_bug: bool,
    flying: BTreeMap<(Instant, u64), (usize, usize, Vec<u8>)>,
}

pub(super) fn address(host: usize) -> SocketAddr {
    ([10, 0, 0, 1], 1000 + host as u16).into()
}

pub(super) fn host_of(address: SocketAddr) -> usize {
    usize::from(address.port()) - 1000
}

impl World {
    pub(super) fn new(seed: u64, size: usize) -> Self {
        let host = |_| Host { process: None, is_old: false, memory: 64 << 20, wall: 1 << 60 };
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
            checker: Checker::new(size),
            has_planted_bug: false,
            flying: BTreeMap::new(),
        }
    }

    /// Starts a process, in place of one that runs.
    pub(super) fn start(&mut self, host: usize, seeds: &[usize]) {
        let setup = Setup { seed: self.rng.next_u64(), life: self.rng.next_u64(), ..Setup::new(address(host)) };
        let mut node = Node::new(self.now, self.config.clone(), &setup).unwrap();
        let Host { is_old, memory, wall, .. } = self.hosts[host];
        if is_old {
            node.emulate_version_1();
        }
        let limits = Limits { own: 64 << 10, others: memory, keeps_departed: false };
        let replicator = Replicator::new(limits, wall + self.now.as_nanos(), self.rng.next_u64());
        self.hosts[host].process = Some(Process { node, replicator, due: self.now });
        self.checker.on_start(host);
        self.input(host, Input::Command(Command::Join { seeds: seeds.iter().copied().map(address).collect() }));
    }

    pub(super) fn update(&mut self, host: usize, changes: &Changes) -> Result<usize, Error> {
        let Process { node, replicator, .. } = self.hosts[host].process.as_mut().unwrap();
        let count = replicator.update(View { now: self.now, node }, changes.clone())?;
        self.checker.on_update(host, changes);
        self.serve(host);
        Ok(count)
    }

    pub(super) fn set(&mut self, host: usize, key: &str, value: Option<Bytes>) {
        self.update(host, &Changes::from([(key.to_owned(), value)])).unwrap();
    }

    pub(super) fn process(&self, host: usize) -> &Process {
        self.hosts[host].process.as_ref().unwrap()
    }

    /// Returns what a reader sees of an owner, or `None` if it is told that there was no room.
    pub(super) fn seen(&self, reader: usize, owner: usize) -> Option<Contents> {
        let Process { node, replicator, .. } = self.process(reader);
        let state = replicator.states(node).find(|(head, _)| head.owner == address(owner));
        state.map_or(Some(Contents::new()), |(_, entries)| entries.map(|entries| Checker::contents(entries)))
    }

    /// Returns a reader and an owner whose last state it lacks.
    pub(super) fn behind(&self) -> Option<(usize, usize)> {
        let is_up = |host: usize| self.hosts[host].process.is_some();
        let mut pairs =
            (0..self.hosts.len()).flat_map(|reader| (0..self.hosts.len()).map(move |owner| (reader, owner)));
        pairs.find(|&(reader, owner)| {
            let is_wrong =
                |seen: Contents| if is_up(owner) { seen != *self.checker.last(owner) } else { !seen.is_empty() };
            is_up(reader) && !self.hosts[reader].is_old && self.seen(reader, owner).is_some_and(is_wrong)
        })
    }

    /// Runs until all hold the last state of each owner. Returns the time, as a multiple of `step`.
    pub(super) fn settle(&mut self, step: Duration) -> Duration {
        let start = self.now;
        while let Some((reader, owner)) = self.behind() {
            assert!(self.now.since(start).as_secs() < 300, "{reader} lacks the last state of {owner}");
            self.run(step);
        }
        self.now.since(start)
    }

    pub(super) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            let timers =
                self.hosts.iter().zip(0..).filter_map(|(host, at)| Some((host.process.as_ref()?.due, Some(at))));
            let arrival = self.flying.first_key_value().map(|(&(at, _), _)| (at, None));
            let Some((at, host)) = timers.chain(arrival).min().filter(|&(at, _)| at <= end) else { break };
            self.now = self.now.max(at);
            if let Some(host) = host {
                self.input(host, Input::Timeout);
            } else if let Some((_, (from, to, bytes))) = self.flying.pop_first() {
                self.input(to, Input::Datagram { from: address(from), bytes: &bytes });
            }
        }
        self.now = end;
    }

    pub(super) fn input(&mut self, host: usize, input: Input<'_, SocketAddr>) {
        if let Some(process) = &mut self.hosts[host].process {
            process.node.handle(self.now, input).unwrap();
            self.serve(host);
        }
    }

    /// Does what the driver does after an input.
    fn serve(&mut self, host: usize) {
        let (now, memory) = (self.now, self.hosts[host].memory);
        let Process { node, replicator, due } = self.hosts[host].process.as_mut().unwrap();
        while let Some(event) = node.poll_event() {
            replicator.on_event(View { now, node }, &event);
            if let Event::MemberForgotten { addr } = event {
                self.checker.on_forgotten(host, host_of(addr));
            }
        }
        self.checker.on_member(node);
        if self.has_planted_bug {
            replicator.lose_pins();
        }
        let state_due = replicator.advance(View { now, node });
        while let Some((to, payload)) = replicator.poll_transmit() {
            self.traffic = (self.traffic.0 + 1, self.traffic.1 + payload.len());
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
            for _ in 0..=usize::from(self.rng.random_bool(self.duplication)) {
                if !self.blocked.contains(&(host, to)) && !self.rng.random_bool(self.loss) {
                    let at = now + self.latency + self.jitter.mul_f64(self.rng.random());
                    self.flying.insert((at, self.rng.next_u64()), (host, to, buffer[..transmit.len].to_vec()));
                }
            }
        }
        assert!(self.flying.len() < 20_000, "datagrams multiply");
        *due = state_due.into_iter().chain(node.poll_timeout()).min().unwrap_or(Instant::from_nanos(u64::MAX));
    }
}
