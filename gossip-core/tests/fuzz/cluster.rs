//! The fuzz target `cluster`: two to four nodes face an adversary that controls the network, the pace of the clocks and
//! the power switches, but cannot forge datagrams.
//!
//! When the adversary stops, all running nodes must find each other, and each kept event must be delivered exactly once
//! in each life of a node.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use std::vec::Vec;

use gossip_core::raw::{Command, Input, Outcome, Setup};
use gossip_core::{Bytes, Config, Event, EventId, Fanout, Instant, Node, Strategy};

use super::decode;
use super::script::Script;

const STEPS_MAX: usize = 300;

/// The maximum number of datagrams in flight. Beyond that, the oldest is lost.
const FLIGHTS_MAX: usize = 64;

/// The time within which the cluster must recover. Recovery is slowest when both sides have declared each other dead,
/// because a node then sends a `Join` only in every fourth protocol period.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);

const LATENCY: Duration = Duration::from_millis(1);

/// Runs a script: the number of nodes, the strategy, then the steps of the adversary.
pub fn run(data: &[u8]) {
    let mut script = Script::new(data);
    let size = u16::from(script.u8() % 3) + 2;
    let fanout = match script.u8() {
        fixed @ 0..240 => Fanout::Fixed(fixed % 2 + 1),
        240..242 => Fanout::Growing,
        242..248 => Fanout::Logarithmic,
        tail => Fanout::HeavyTail {
            beta_hundredths: 150 + 25 * (u16::from(tail) - 248),
        },
    };
    let strategy = script.pick(&[Strategy::PushPull, Strategy::Push, Strategy::Eager, Strategy::Pull]);
    // This is the number of members whose network coordinates a node remembers. 0 switches coordinates off.
    let coordinates_max = usize::from(script.u8() % 3);
    let event_lifetime = Duration::from_secs(86_400);
    let config = Config {
        strategy,
        fanout,
        coordinates_max,
        event_lifetime,
        ..Config::local()
    };

    let mut cluster = Cluster::new(size, config);
    for _ in 0..STEPS_MAX {
        if script.is_empty() {
            break;
        }
        cluster.step(&mut script);
        cluster.check();
    }

    cluster.recover();
}

/// A machine on which one node runs.
struct Host {
    addr: u16,
    /// `None` while the power is off.
    node: Option<Node<u16>>,
    /// The number of times that the node has been started.
    lives: u64,
    /// Events that the application started or received in this life.
    known_events: BTreeSet<EventId<u16>>,
    /// True if the node has been told to leave, and has not joined again.
    has_left: bool,
}

/// A datagram that is on its way.
struct Flight {
    arrives: Instant,
    from: u16,
    to: u16,
    bytes: Vec<u8>,
}

struct Cluster {
    config: Config,
    now: Instant,
    hosts: Vec<Host>,
    flights: VecDeque<Flight>,
}

impl Cluster {
    fn new(size: u16, config: Config) -> Self {
        let host = |addr| Host {
            addr,
            node: None,
            lives: 0,
            known_events: BTreeSet::new(),
            has_left: false,
        };
        let hosts = (1..=size).map(host).collect();
        let mut cluster = Self {
            config,
            now: Instant::from_millis(1_000),
            hosts,
            flights: VecDeque::new(),
        };
        for at in 0..usize::from(size) {
            cluster.power_on(at);
        }
        cluster
    }

    /// Starts a new node on the host with index `at`, and lets it join.
    fn power_on(&mut self, at: usize) {
        let Self { config, now, hosts, .. } = self;
        let host = &mut hosts[at];
        host.lives += 1;
        host.known_events.clear();
        host.has_left = false;

        let seed = host.lives << 16 | u64::from(host.addr);
        let setup = Setup { seed, life: host.lives, ..Setup::zeroed(host.addr) };
        host.node = Some(Node::new(*now, config.clone(), &setup).expect("a good configuration"));
        self.join(at);
    }

    /// Lets a node join, with all other hosts as its seeds.
    fn join(&mut self, at: usize) {
        let addr = self.hosts[at].addr;
        let others: Vec<u16> = self
            .hosts
            .iter()
            .map(|host| host.addr)
            .filter(|other| *other != addr)
            .collect();
        self.hosts[at].has_left = false;
        self.input(at, Input::Command(Command::Join { seeds: others }));
    }

    /// Reads one action of the adversary from the script and performs it.
    fn step(&mut self, script: &mut Script<'_>) {
        let op = script.u8() % 16;
        let choice = usize::from(script.u8());
        let at = choice % self.hosts.len();

        match op {
            // A datagram arrives, possibly out of order.
            0..3 => drop(self.take_flight(choice).map(|flight| self.arrive(&flight))),
            // A datagram is lost.
            3 => drop(self.take_flight(choice)),
            // A datagram arrives, and a duplicate stays in the network.
            4 => {
                if let Some(flight) = self.take_flight(choice) {
                    self.arrive(&flight);
                    self.flights.push_back(flight);
                }
            }
            5 => {
                // All datagrams in flight arrive in order. Datagrams that are sent meanwhile stay in the network.
                for _ in 0..self.flights.len() {
                    let flight = self.flights.pop_front().expect("it was counted");
                    self.arrive(&flight);
                }
            }
            // Time passes while the network holds all datagrams back.
            6 | 7 => self.advance_time(SPANS[choice % SPANS.len()], |_| false),
            8 => self.advance_time(SPANS[choice % SPANS.len()], |_| true),
            9 => {
                // All clocks jump, as if the processes had been suspended.
                self.now += SPANS[choice % SPANS.len()];
                (0..self.hosts.len()).for_each(|at| self.input(at, Input::Timeout));
            }
            10 | 11 => self.input(at, Input::Command(Command::raw_event(b"event"))),
            12 => {
                let metadata = Bytes::copy_from_slice(script.bytes(3));
                self.input(at, Input::Command(Command::SetMetadata { metadata }));
            }
            13 => {
                self.hosts[at].has_left = self.hosts[at].node.is_some();
                self.input(at, Input::Command(Command::Leave));
            }
            14 => self.join(at),
            // Toggle the power: `take` stops a running node, and a host without one is started.
            _ if self.hosts[at].node.take().is_none() => self.power_on(at),
            _ => {}
        }
    }

    /// Removes the chosen datagram from the network. Returns `None` if none is in flight.
    fn take_flight(&mut self, choice: usize) -> Option<Flight> {
        let count = self.flights.len();
        if count == 0 {
            None
        } else {
            self.flights.remove(choice % count)
        }
    }

    fn arrive(&mut self, flight: &Flight) {
        let at = usize::from(flight.to) - 1;
        self.input(at, Input::Datagram { from: flight.from, bytes: &flight.bytes });
    }

    /// Gives an input to a node, if its power is on. Puts the node's datagrams into the network, and checks that it
    /// delivers no event twice.
    fn input(&mut self, at: usize, input: Input<'_, u16>) {
        let Self { config, now, hosts, flights } = self;
        let now = *now;
        let host = &mut hosts[at];
        let Some(node) = &mut host.node else { return };

        let is_command = matches!(input, Input::Command(_));
        match node.handle(now, input) {
            Ok(Outcome::Started(id)) => assert!(host.known_events.insert(id), "{id:?} was started twice"),
            Ok(Outcome::Done) => {}
            Err(error) => assert!(is_command, "no datagram is forged: {error}"),
        }

        let mut buffer = [0; 1400];
        while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
            let bytes = &buffer[..transmit.len];
            decode::check::<u16>(bytes, config.cluster).expect("what a node sends can be read");
            if flights.len() == FLIGHTS_MAX {
                flights.pop_front();
            }
            flights.push_back(Flight {
                arrives: now + LATENCY,
                from: host.addr,
                to: transmit.to,
                bytes: bytes.to_vec(),
            });
        }

        while let Some(event) = node.poll_event() {
            if let Event::UserEvent { id, .. } = event {
                assert!(host.known_events.insert(id), "node {} got {id:?} again", host.addr);
            }
        }
    }

    /// Advances the time by `span`, serving all timers. Datagrams arrive in order, as long as `may_arrive` accepts the
    /// next one.
    fn advance_time(&mut self, span: Duration, may_arrive: impl Fn(&Flight) -> bool) {
        let end = self.now + span;
        loop {
            let timer = self
                .hosts
                .iter()
                .enumerate()
                .filter_map(|(at, host)| Some((host.node.as_ref()?.poll_timeout()?, at)))
                .min()
                .filter(|(due, _)| *due <= end);
            let flight = self
                .flights
                .front()
                .filter(|flight| flight.arrives <= end && may_arrive(flight));

            match (flight, timer) {
                (Some(flight), timer) if timer.is_none_or(|(due, _)| flight.arrives <= due) => {
                    self.now = self.now.max(flight.arrives);
                    let flight = self.flights.pop_front().expect("it was just seen");
                    self.arrive(&flight);
                }
                (_, Some((due, at))) => {
                    self.now = self.now.max(due);
                    self.input(at, Input::Timeout);
                }
                _ => break,
            }
        }

        self.now = end;
    }

    /// Checks that the cluster recovers after the adversary stopped.
    fn recover(&mut self) {
        for at in 0..self.hosts.len() {
            // The application of a running node joins again.
            if !self.hosts[at].has_left {
                self.join(at);
            }
        }

        let start = self.now;
        // A datagram that is still in flight may be the last one from a node that has stopped, so let it arrive first.
        self.advance_time(Duration::from_secs(1), |_| true);
        while !self.has_converged() {
            assert!(self.now.since(start) < RECOVERY_TIMEOUT, "not well: {}", self.report());
            self.advance_time(Duration::from_secs(1), |_| true);
            self.check();
        }

        // The cluster must stay in this state.
        self.advance_time(Duration::from_secs(20), |_| true);
        assert!(self.has_converged(), "well and ill again: {}", self.report());
    }

    fn check(&self) {
        self.hosts
            .iter()
            .filter_map(|host| host.node.as_ref())
            .for_each(Node::check_invariants);
    }

    /// Returns the nodes that are running and have not left.
    fn present(&self) -> impl Iterator<Item = (&Host, &Node<u16>)> {
        self.hosts
            .iter()
            .filter(|host| !host.has_left)
            .filter_map(|host| Some((host, host.node.as_ref()?)))
    }

    /// Returns true if the running nodes see exactly each other, and all know the same events.
    fn has_converged(&self) -> bool {
        let present: Vec<u16> = self.present().map(|(host, _)| host.addr).collect();
        let Some((first, reference)) = self.present().next() else {
            return true;
        };
        self.present().all(|(host, node)| {
            let mut live: Vec<u16> = node
                .members()
                .filter(|member| member.state.is_live())
                .map(|member| member.addr)
                .collect();
            live.sort_unstable();
            live == present && node.digest() == reference.digest() && host.known_events == first.known_events
        })
    }

    /// Describes the members, digest and events of each present node, for a failure message.
    fn report(&self) -> std::string::String {
        let lines: BTreeMap<u16, _> = self
            .present()
            .map(|(host, node)| {
                let members: Vec<_> = node
                    .members()
                    .map(|member| (member.addr, member.state, member.incarnation))
                    .collect();
                (host.addr, (members, node.digest(), &host.known_events))
            })
            .collect();
        std::format!("{lines:?}")
    }
}

/// The durations by which a script can advance the time.
const SPANS: [Duration; 8] = [
    Duration::from_millis(1),
    Duration::from_millis(50),
    Duration::from_millis(200),
    Duration::from_secs(1),
    Duration::from_secs(4),
    Duration::from_secs(15),
    Duration::from_secs(70),
    Duration::from_secs(200),
];
