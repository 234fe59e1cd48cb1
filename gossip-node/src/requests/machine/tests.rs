//! Runs machines on a network that loses, repeats and reorders packets, while processes restart and links are dropped.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

use super::*;

const MEMBER_COUNT: u8 = 3;
const PACKET_LEN_MAX: usize = 400;
const TROUBLE_ENDS_MS: u64 = 1_500;

fn address(number: u8) -> SocketAddr {
    ([10, 0, 0, number], 7400).into()
}

/// Returns a request or a response that names its call, and whose parts differ.
fn message(token: u64, len: usize) -> Bytes {
    let mut bytes = token.to_be_bytes().to_vec();
    bytes.extend((0..len).map(|index| (index % 251) as u8));
    bytes.into()
}

enum Step {
    Packet { from: u8, bytes: Bytes },
    Call,
    Cancel { to: u8, id: u64, token: u64 },
    Reply { life: u32, ticket: Ticket, bytes: Bytes },
    Restart,
    TakeForDead,
    Leave,
}

struct World {
    rng: Xoshiro256PlusPlus,
    now: Instant,
    loss: f64,
    /// The longest time that a few packets take.
    delay_max_ms: u64,
    /// With this, packets are also damaged, so that nothing holds except that the machines go on.
    is_damaging: bool,
    /// Each member's machine, and the number of its restarts.
    machines: Vec<(Machine, u32)>,
    steps: BTreeMap<(Instant, u64), (u8, Step)>,
    step_count: u64,
    /// The caller and the request of each open call.
    open: BTreeMap<u64, (u8, Bytes)>,
    has_run: BTreeSet<u64>,
    said_not_run: BTreeSet<u64>,
    /// The calls that began after all trouble had ended.
    must_succeed: BTreeSet<u64>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        let start = |number| (Machine::new(Instant::ZERO, address(number), rng.next_u64()), 0);
        let mut world = Self {
            machines: (0..MEMBER_COUNT).map(start).collect(),
            now: Instant::ZERO,
            loss: [0.0, 0.05, 0.3][rng.random_range(0..3)],
            delay_max_ms: [2, 50, 600][rng.random_range(0..3)],
            is_damaging: false,
            rng,
            steps: BTreeMap::new(),
            step_count: 0,
            open: BTreeMap::new(),
            has_run: BTreeSet::new(),
            said_not_run: BTreeSet::new(),
            must_succeed: BTreeSet::new(),
        };

        for count in 0..80 {
            let step = match count {
                0..3 => Step::Restart,
                3..6 => Step::TakeForDead,
                6 => Step::Leave,
                _ => Step::Call,
            };
            let (member, at) = (world.draw_member(), world.rng.random_range(0..TROUBLE_ENDS_MS));
            world.plan(at, member, step);
        }
        // These calls must succeed. If two met on a link that one end has lost, one could fail as "may have run".
        for member in 0..MEMBER_COUNT {
            world.plan(TROUBLE_ENDS_MS + 20_000 * (1 + u64::from(member)), member, Step::Call);
        }
        world
    }

    fn draw_member(&mut self) -> u8 {
        self.rng.random_range(0..MEMBER_COUNT)
    }

    fn plan(&mut self, after_ms: u64, member: u8, step: Step) {
        self.step_count += 1;
        self.steps.insert(
            (self.now + Duration::from_millis(after_ms), self.step_count),
            (member, step),
        );
    }

    fn machine(&mut self, member: u8) -> &mut Machine {
        &mut self.machines[usize::from(member)].0
    }

    /// Runs until nothing is left to do.
    fn run(&mut self) {
        loop {
            (0..MEMBER_COUNT).for_each(|member| self.drain(member));
            let timers = self.machines.iter().filter_map(|(machine, _)| machine.poll_timeout());
            let Some(next) = timers.chain(self.steps.keys().next().map(|key| key.0)).min() else {
                return;
            };
            assert!(
                next > self.now || self.steps.keys().next().is_some_and(|key| key.0 <= next),
                "a timer spins"
            );

            self.now = next;
            if self.now > Instant::from_millis(120_000) {
                return assert!(self.is_damaging, "the machines never fall silent");
            }
            if let Some(entry) = self.steps.first_entry().filter(|entry| entry.key().0 <= next) {
                let (member, step) = entry.remove();
                self.take_step(member, step);
            }
        }
    }

    fn take_step(&mut self, member: u8, step: Step) {
        let now = self.now;
        match step {
            Step::Packet { from, bytes } => {
                self.machine(member)
                    .ensure_link(now, address(from), || Duration::from_millis(2));
                self.machine(member).on_packet(now, address(from), bytes);
            }
            Step::Call => self.call(member),
            Step::Cancel { to, id, token } if self.open.contains_key(&token) => {
                self.machine(member).cancel(address(to), id);
            }
            Step::Reply { life, ticket, bytes } if life == self.machines[usize::from(member)].1 => {
                self.machine(member).reply(ticket, Verdict::Response, bytes);
            }
            Step::Cancel { .. } | Step::Reply { .. } => {}
            Step::TakeForDead => {
                let other = self.draw_member();
                self.machine(member).drop_link(address(other), Cause::Dead);
            }
            Step::Leave => {
                self.machine(member).close();
                self.drain(member);
                self.take_step(member, Step::Restart);
            }
            Step::Restart => {
                self.open.retain(|_, (caller, _)| *caller != member);
                *self.machine(member) = Machine::new(now, address(member), self.rng.next_u64());
                self.machines[usize::from(member)].1 += 1;
            }
        }
    }

    fn call(&mut self, member: u8) {
        let (now, to) = (self.now, self.draw_member());
        self.step_count += 1;
        let token = self.step_count;
        let request = message(token, [0, 0, 30, 350, 1_000, 17_000][self.rng.random_range(0..6)]);

        let is_calm = now > Instant::from_millis(TROUBLE_ENDS_MS);
        let timeout_ms = if is_calm {
            60_000
        } else {
            [5, 300, 10_000][self.rng.random_range(0..3)]
        };
        self.open.insert(token, (member, request.clone()));
        self.machine(member)
            .ensure_link(now, address(to), || Duration::from_millis(2));
        let id = self
            .machine(member)
            .call(address(to), token, request, now + Duration::from_millis(timeout_ms));

        if is_calm {
            self.must_succeed.insert(token);
        } else if self.rng.random_bool(0.1) {
            let after_ms = self.rng.random_range(0..20);
            self.plan(after_ms, member, Step::Cancel { to, id, token });
        }
    }

    fn drain(&mut self, member: u8) {
        let now = self.now;
        while let Some(Transmit { to, bytes, .. }) = self.machine(member).poll_transmit(now, PACKET_LEN_MAX) {
            let to = (0..MEMBER_COUNT).find(|&number| address(number) == to).unwrap();
            assert!(to == member || bytes.len() <= PACKET_LEN_MAX);
            for _ in 0..1 + u8::from(self.rng.random_bool(0.1)) {
                self.send(member, to, &bytes);
            }
        }
        while let Some(output) = self.machine(member).poll_output() {
            if !self.is_damaging {
                self.check(&output);
            }
            if let Output::Arrived { ticket, request, .. } = output {
                let life = self.machines[usize::from(member)].1;
                let after_ms = [0, 0, 10, 2_000][self.rng.random_range(0..4)];
                self.plan(after_ms, member, Step::Reply { life, ticket, bytes: request });
            }
        }
    }

    fn send(&mut self, from: u8, to: u8, bytes: &Bytes) {
        let mut bytes = bytes.clone();
        if self.is_damaging && self.rng.random_bool(0.2) {
            let mut damaged = bytes.to_vec();
            damaged[self.rng.random_range(0..bytes.len().min(70))] = self.rng.random();
            bytes = damaged.into();
        }

        let delay_max_ms = if self.rng.random_bool(0.1) {
            self.delay_max_ms
        } else {
            2
        };
        let delay_ms = self.rng.random_range(1..=delay_max_ms);
        if !self.rng.random_bool(self.loss) {
            self.plan(delay_ms, to, Step::Packet { from, bytes });
        }
    }

    fn check(&mut self, output: &Output) {
        match output {
            Output::Arrived { request, .. } => {
                let token = u64::from_be_bytes(*request.first_chunk().unwrap());
                assert!(
                    *request == message(token, request.len() - 8),
                    "request {token} is damaged"
                );
                assert!(self.has_run.insert(token), "request {token} runs twice");
            }
            Output::Finished { token, outcome } => {
                let (_, request) = self.open.remove(token).expect("a call ends once");
                match outcome {
                    Outcome::Replied(verdict, reply) => assert!(*verdict == Verdict::Response && *reply == request),
                    Outcome::Failed(..) if self.must_succeed.contains(token) => panic!("{token} fails: {outcome:?}"),
                    Outcome::Failed(_, Progress::NotRun) => drop(self.said_not_run.insert(*token)),
                    Outcome::Failed(..) => {}
                }
            }
            Output::Withdrawn(_) => {}
        }
    }
}

#[test]
fn no_request_runs_twice_each_error_is_true_and_all_memory_is_freed() {
    // In seed 950, a caller loses its link in the middle of a long request, and never calls again.
    for seed in (0..hearsay_testing::size(25, 30_000)).chain([950]) {
        println!("seed {seed}");
        let mut world = World::new(seed);
        world.run();

        assert!(world.open.is_empty(), "each call ends");
        assert!(world.has_run.is_disjoint(&world.said_not_run));
        assert!(
            world
                .machines
                .iter()
                .all(|(machine, _)| machine.shared.budget.is_unused())
        );
    }
}

#[test]
fn damaged_packets_are_counted_and_cause_no_panic() {
    let mut dropped_count = 0;
    for seed in 0..hearsay_testing::size(3, 3_000) {
        let mut world = World { is_damaging: true, ..World::new(seed) };
        world.run();
        dropped_count += world
            .machines
            .iter()
            .map(|(machine, _)| machine.counters().packets_dropped)
            .sum::<u64>();
    }
    assert!(dropped_count > 0);
}

#[test]
fn the_stored_packets_bring_a_request_and_a_response() {
    let (now, member) = (Instant::ZERO, address(2));
    let mut machine = Machine::new(now, address(1), 0);
    machine.ensure_link(now, member, Duration::default);
    machine.call(member, 7, "ping".into(), Instant::from_millis(1));

    let mut stored = Bytes::from_static(include_bytes!("../../../tests/fuzz/corpus/requests/all"));
    while let Some(&len) = stored.first() {
        machine.on_packet(now, member, stored.split_to(1 + usize::from(len)).slice(1..));
    }

    assert!(matches!(machine.poll_output(), Some(Output::Arrived { request, .. }) if request == "ping"));
    let response = Outcome::Replied(Verdict::Response, "pong".into());
    assert!(matches!(machine.poll_output(), Some(Output::Finished { token: 7, outcome }) if outcome == response));
    assert!(!machine.has_link(member), "the last packet closes the link");
}
