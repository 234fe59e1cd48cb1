//! Runs machines in virtual time, among requests that are lost, late and out of order, and views that lag.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};

use super::MS;
use super::ledger::{Counters, Increment};
use crate::shards::machine::{Handover, Machine, Output, Response, Sighting, Sizes, Ticket};
use crate::shards::placement::{Host, route, slot_of};
use crate::shards::service::{AnyService as _, Outcome};
use crate::shards::store::{Call, CallStep, Job};
use crate::shards::wire::Message;

/// Few slots, and parcels of several parts.
pub(super) const SIZES: Sizes = Sizes {
    slot_count: 12,
    parcel_len: 100,
    part_len: 120,
    slot_len_max: 1 << 20,
};

/// One run of an agent. The number of its place in [`World::processes`] is its address.
pub(super) struct Process {
    pub(super) generation: u32,
    /// It is `None` until the process has started the set of shards.
    pub(super) machine: Option<Machine<Increment>>,
    pub(super) is_leaving: bool,
    view: BTreeMap<SocketAddr, Sighting>,
    hosts: Vec<Host>,
    jobs: BTreeMap<Increment, (Job<Increment>, Outcome)>,
}

type Action = Box<dyn FnOnce(&mut World)>;

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) rng: Xoshiro256PlusPlus,
    pub(super) counters: Counters,
    pub(super) processes: Vec<Option<Process>>,
    /// Tells for each place whether its last process has crashed.
    has_crashed: Vec<bool>,
    /// The side of the partition for each place.
    pub(super) sides: Vec<bool>,
    pub(super) loss: f64,
    /// The longest time of most messages, and of the news about a member, in milliseconds.
    pub(super) latency: u64,
    pub(super) lag: u64,
    /// True as long as nobody has crashed or was cut off.
    pub(super) is_gentle: bool,
    agenda: BTreeMap<(Instant, u32), Action>,
    last_number: u32,
}

pub(super) fn address(place: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], place as u16))
}

fn place_of(address: SocketAddr) -> usize {
    address.port().into()
}

impl World {
    pub(super) fn new(seed: u64, size: usize) -> Self {
        Self {
            now: Instant::from_nanos(0),
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            counters: Counters::default(),
            processes: (0..size).map(|_| None).collect(),
            has_crashed: vec![false; size],
            sides: vec![false; size],
            loss: 0.0,
            latency: 2,
            lag: 100,
            is_gentle: true,
            agenda: BTreeMap::new(),
            last_number: 0,
        }
    }

    fn next_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    /// Does something at a random time within some milliseconds.
    pub(super) fn within(&mut self, millis: u64, action: impl FnOnce(&mut Self) + 'static) {
        let at = self.now + Duration::from_micros(self.rng.random_range(0..=1000 * millis));
        let number = self.next_number();
        self.agenda.insert((at, number), Box::new(action));
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let timers = self
                .machines()
                .filter_map(|(place, machine)| Some((machine.poll_timeout()?, place)));
            let timer = timers.min().filter(|&(due, _)| due <= end);
            let limit = timer.map_or(end, |(due, _)| due);

            if let Some(entry) = self.agenda.first_entry().filter(|entry| entry.key().0 <= limit) {
                self.now = self.now.max(entry.key().0);
                entry.remove()(self);
            } else if let Some((due, place)) = timer {
                self.now = self.now.max(due);
                self.input(place, Machine::handle_timeout);
            } else {
                self.now = end;
                return;
            }
        }
    }

    pub(super) fn machines(&self) -> impl Iterator<Item = (usize, &Machine<Increment>)> {
        let places = self.processes.iter().enumerate();
        places.filter_map(|(place, process)| Some((place, process.as_ref()?.machine.as_ref()?)))
    }

    pub(super) fn generation(&self, place: usize) -> Option<u32> {
        self.processes[place].as_ref().map(|process| process.generation)
    }

    /// Starts an agent without shards.
    pub(super) fn start_agent(&mut self, place: usize) {
        self.processes[place] = Some(Process {
            generation: self.next_number(),
            machine: None,
            is_leaving: false,
            view: BTreeMap::new(),
            hosts: Vec::new(),
            jobs: BTreeMap::new(),
        });
        self.spread_news(place);
    }

    pub(super) fn start_shards(&mut self, place: usize, is_host: bool) {
        let machine = Machine::new(self.now, address(place), format!("m{place}"), self.rng.random(), SIZES);
        let process = self.processes[place].as_mut().unwrap();
        process.machine = Some(machine);

        let view = process.view.clone();
        self.input(place, |machine, now| machine.handle_members(now, &view));
        if is_host {
            let service = Arc::new(self.counters.clone());
            self.input(place, |machine, now| machine.handle_service(now, service));
        }
    }

    pub(super) fn crash(&mut self, place: usize) {
        self.is_gentle = false;
        let increments = self.increments_at(place);
        self.counters.ledger().excused.extend(increments);
        self.processes[place] = None;
        self.has_crashed[place] = true;
        self.spread_news(place);
    }

    /// Lets a member and all others learn of each other, each at its own time.
    pub(super) fn spread_news(&mut self, place: usize) {
        for other in (0..self.processes.len()).filter(|&other| other != place) {
            self.within(self.lag, move |world| world.look(other, place));
            self.within(self.lag, move |world| world.look(place, other));
        }
    }

    /// Shows one member the truth about another.
    pub(super) fn look(&mut self, observer: usize, subject: usize) {
        let sighting = match self.generation(subject) {
            Some(generation) if self.sides[observer] == self.sides[subject] => Some(Sighting::Alive { generation }),
            Some(_) => Some(Sighting::Dead),
            None => self.has_crashed[subject].then_some(Sighting::Dead),
        };
        self.show(observer, subject, sighting);
    }

    pub(super) fn show(&mut self, observer: usize, subject: usize, sighting: Option<Sighting>) {
        let Some(process) = self.processes[observer].as_mut().filter(|_| observer != subject) else {
            return;
        };
        process.view.remove(&address(subject));
        process
            .view
            .extend(sighting.map(|sighting| (address(subject), sighting)));

        let view = process.view.clone();
        self.input(observer, |machine, now| machine.handle_members(now, &view));
    }

    pub(super) fn increments_at(&mut self, place: usize) -> Vec<Increment> {
        let Some(Process { machine: Some(machine), jobs, .. }) = &mut self.processes[place] else {
            return Vec::new();
        };
        let in_jobs = jobs.values().flat_map(|(job, _)| {
            let state = self.counters.export(&job.value).unwrap();
            job.value.unread.iter().cloned().chain(state)
        });
        let states = machine.states().into_iter().map(|(_, state)| state).chain(in_jobs);
        states
            .flat_map(|json| serde_json::from_slice::<Vec<Increment>>(&json).unwrap())
            .collect()
    }

    /// Gives the machine at a place an input, and carries out what it decides.
    pub(super) fn input<R>(
        &mut self,
        place: usize,
        input: impl FnOnce(&mut Machine<Increment>, Instant) -> R,
    ) -> Option<R> {
        let at_risk = if self.is_gentle {
            Vec::new()
        } else {
            self.increments_at(place)
        };
        let process = self.processes[place].as_mut()?;
        let machine = process.machine.as_mut()?;
        let result = input(machine, self.now);

        let outputs: Vec<_> = std::iter::from_fn(|| machine.poll_output()).collect();
        let handover = process.is_leaving.then(|| machine.handover());
        if machine
            .counters()
            .iter()
            .any(|&(name, count)| name == "shard_states_lost" && count > 0)
        {
            assert!(!self.is_gentle, "a leave has lost keys");
            self.counters.ledger().excused.extend(at_risk);
        }

        for output in outputs {
            match output {
                Output::Send(ticket, message) => self.send(place, ticket, &message),
                Output::Hosts(hosts) => self.processes[place].as_mut()?.hosts = hosts,
                Output::Call(CallStep::Run(job)) => self.run_job(place, job),
                Output::Call(CallStep::Elsewhere(increment) | CallStep::NotRun(increment, _)) => {
                    self.counters.ledger().denied.insert(increment);
                }
            }
        }

        for slot in (0..SIZES.slot_count).filter(|_| self.is_gentle) {
            let holders = self.machines().filter(|(_, machine)| machine.holds(slot));
            assert!(holders.count() <= 1, "two members hold a slot");
        }
        if handover.is_some_and(|handover| handover != Handover::UnderWay) {
            self.processes[place] = None;
            self.has_crashed[place] = false;
            self.spread_news(place);
        }
        Some(result)
    }

    /// Does something when a message arrives, if it does. A few arrive long after their senders have given up.
    fn transmit(&mut self, from: usize, to: usize, on_arrival: impl FnOnce(&mut Self) + 'static) {
        if self.sides[from] == self.sides[to] && !self.rng.random_bool(self.loss) {
            let is_late = self.rng.random_bool(self.loss / 3.0);
            self.within(if is_late { 2000 } else { self.latency }, on_arrival);
        }
    }

    fn send(&mut self, from: usize, ticket: Ticket, message: &Message) {
        let to = place_of(ticket.to);
        let generation = self.generation(from);
        // The machine ignores all but the first response for a ticket.
        let respond = move |world: &mut Self, response| {
            if world.generation(from) == generation {
                world.input(from, |machine, now| machine.handle_response(now, ticket, response));
            }
        };

        let message = Message::read(message.write()).unwrap();
        self.transmit(from, to, move |world| {
            if world.processes[to].is_some() {
                let answer = world.input(to, |machine, now| machine.handle_request(now, address(from), message));
                let response = answer.map_or(Response::Absent, |answer| Response::Message(answer.unwrap()));
                world.transmit(to, from, move |world| respond(world, response));
            }
        });

        let (timeout, number) = (self.now + MS(2 * self.latency + 50), self.next_number());
        self.agenda.insert(
            (timeout, number),
            Box::new(move |world| respond(world, Response::Failed)),
        );
    }

    /// Sends an increment to one of the hosts that a member would try, and returns its number.
    pub(super) fn increment(&mut self, from: usize, key: String, attempt: usize) -> Option<Increment> {
        let increment = self.next_number();
        let hosts = &self.processes[from].as_ref()?.hosts;
        let to = place_of(route(hosts, slot_of(&key, SIZES.slot_count)).nth(attempt)?.address);

        let call = Call {
            key,
            payload: Bytes::from(increment.to_string()),
            caller: increment,
        };
        self.transmit(from, to, move |world| {
            _ = world.input(to, |machine, _| machine.handle_call(call));
        });
        Some(increment)
    }

    fn run_job(&mut self, place: usize, mut job: Job<Increment>) {
        let mut future = self.counters.run(&job.call.key, &mut job.value, &job.call.payload);
        let Poll::Ready(outcome) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("a counter never waits");
        };
        drop(future);

        let increment = job.call.caller;
        self.processes[place]
            .as_mut()
            .unwrap()
            .jobs
            .insert(increment, (job, outcome));
        let duration = [0, 0, 5, 200][self.rng.random_range(0..4)];
        self.within(duration, move |world| {
            let jobs = world.processes[place].as_mut().map(|process| &mut process.jobs);
            let Some((job, outcome)) = jobs.and_then(|jobs| jobs.remove(&increment)) else {
                return;
            };
            let Outcome::Done(json) = outcome else {
                panic!("{outcome:?}")
            };

            let (value, _): (usize, Vec<Increment>) = serde_json::from_slice(&json).unwrap();
            world
                .counters
                .ledger()
                .acknowledged
                .insert(increment, (job.call.key.clone(), value));
            world.input(place, |machine, now| machine.handle_finished(now, job));
        });
    }
}
