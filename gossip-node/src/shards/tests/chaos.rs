//! Runs a sharded counter on machines while members come and go. Set `HEARSAY_SHARD_SEEDS=0..3000`, for example, to run
//! other seeds.

use rand::RngExt as _;

use super::world::{SIZES, World};
use super::{MS, run_seeds};
use crate::shards::machine::{Machine, Sighting};
use crate::shards::wire::Role;

const SEEDS_VARIABLE: &str = "HEARSAY_SHARD_SEEDS";
const KEY_COUNT: u32 = 30;
const STEP_COUNT: usize = 60;

#[test]
fn without_deaths_a_counter_returns_no_value_twice_and_loses_no_increment() {
    run_seeds(SEEDS_VARIABLE, 0..4, |seed| run_scenario(seed, Weather::Gentle));
}

#[test]
fn after_crashes_and_partitions_all_states_that_are_left_are_merged() {
    run_seeds(SEEDS_VARIABLE, 0..2, |seed| run_scenario(seed, Weather::Rough));
}

#[derive(Clone, Copy, PartialEq)]
enum Weather {
    /// Loss, joins, drains, leaves and rolling restarts.
    Gentle,
    /// Also crashes, partitions and false deaths.
    Rough,
}

struct Scenario {
    world: World,
    /// If true, member 0 is a host that stays, and a newcomer may know only that one when it is synced. Otherwise a
    /// newcomer knows the members at that moment, although they may not know it.
    has_anchor: bool,
}

fn run_scenario(seed: u64, weather: Weather) {
    let size = 2 + (seed / 2 % 6) as usize;
    let mut scenario = Scenario {
        world: World::new(seed, size),
        has_anchor: seed.is_multiple_of(2),
    };
    scenario.world.start_agent(0);
    scenario.world.start_shards(0, true);
    scenario.world.within(50, |world| {
        (0..world.processes.len()).for_each(|other| world.look(0, other));
        world.input(0, Machine::handle_synced);
    });
    (1..size).for_each(|place| scenario.start(place));

    for _ in 0..STEP_COUNT {
        scenario.change_members();
        if weather == Weather::Rough {
            scenario.break_something();
        }
        scenario.keep_calling();
    }

    let found = scenario.settle();
    let ledger = scenario.world.counters.ledger();
    ledger.check_truth(&found);
    if weather == Weather::Gentle {
        ledger.check_single_copies(&found);
    }
}

impl Scenario {
    fn any_place(&mut self) -> usize {
        self.world.rng.random_range(0..self.world.processes.len())
    }

    /// Starts an agent, and after a while its shards. Some agents only call, and some take no part.
    fn start(&mut self, place: usize) {
        self.world.start_agent(place);
        let kind = self.world.rng.random_range(0..10);
        if kind > 0 {
            self.start_shards_soon(place, kind > 1);
        }
    }

    fn start_shards_soon(&mut self, place: usize, is_host: bool) {
        let (generation, has_anchor) = (self.world.generation(place), self.has_anchor);
        let sync = move |world: &mut World| {
            if world.generation(place) == generation {
                let known = if has_anchor { 1 } else { world.processes.len() };
                (0..known).for_each(|other| world.look(place, other));
                world.input(place, Machine::handle_synced);
            }
        };

        let delay = [0, 20, 1000][self.world.rng.random_range(0..3)];
        self.world.within(delay, move |world| {
            if world.generation(place) == generation {
                world.start_shards(place, is_host);
                world.within(delay, sync);
            }
        });
    }

    fn change_members(&mut self) {
        let place = self.any_place();
        let has_other_owner = self
            .world
            .machines()
            .any(|(other, machine)| other != place && machine.role() == Role::Owner);
        let may_go = has_other_owner && !(self.has_anchor && place == 0);

        let world = &mut self.world;
        match (world.rng.random_range(0..10), &mut world.processes[place]) {
            (_, None) => self.start(place),
            (0..4, Some(process)) if may_go && process.machine.is_some() => {
                process.is_leaving = true;
                world.input(place, Machine::handle_leave);
            }
            (4, _) if has_other_owner => _ = world.input(place, |machine, now| machine.handle_draining(now, true)),
            (5..8, _) => _ = world.input(place, |machine, now| machine.handle_draining(now, false)),
            _ => {
                world.loss = [0.0, 0.05, 0.3][world.rng.random_range(0..3)];
                world.latency = [1, 10, 60][world.rng.random_range(0..3)];
                world.lag = [5, 300, 3000][world.rng.random_range(0..3)];
            }
        }
    }

    fn break_something(&mut self) {
        let (place, other) = (self.any_place(), self.any_place());
        let world = &mut self.world;
        world.is_gentle = false;
        match world.rng.random_range(0..20) {
            0 | 1 => world.crash(place),
            2 => {
                world.crash(place);
                self.start(place);
            }
            3 | 4 => {
                world.sides[place] ^= true;
                world.spread_news(place);
            }
            5 => {
                world.show(place, other, Some(Sighting::Dead));
                world.within(2000, move |world| world.look(place, other));
            }
            6 | 7 => self.heal(),
            _ => {}
        }
    }

    fn heal(&mut self) {
        self.world.sides.fill(false);
        (0..self.world.processes.len()).for_each(|place| self.world.spread_news(place));
    }

    fn keep_calling(&mut self) {
        let pause = [0, 2, 30, 150][self.world.rng.random_range(0..4)];
        for _ in 0..8 {
            let from = self.any_place();
            let key = self.world.rng.random_range(0..KEY_COUNT).to_string();
            let attempt = [0, 0, 1, 2][self.world.rng.random_range(0..4)];
            self.world.increment(from, key, attempt);
            self.world.run(MS(pause));
        }
    }

    /// Ends all trouble, checks that every key is served by its owner alone, and returns the increments in the states.
    fn settle(&mut self) -> Vec<u32> {
        let places = 0..self.world.processes.len();
        self.world.loss = 0.0;
        self.heal();
        for place in places.clone() {
            self.world
                .input(place, |machine, now| machine.handle_draining(now, false));
        }
        self.world.run(MS(20_000));

        if !self.world.machines().any(|(_, machine)| machine.role() == Role::Owner) {
            assert!(!self.world.is_gentle, "no owner is left");
            self.world.crash(0);
            self.world.start_agent(0);
            self.start_shards_soon(0, true);
            self.world.run(MS(10_000));
        }

        let world = &mut self.world;
        assert!(
            world.processes.iter().flatten().all(|process| !process.is_leaving),
            "a leave has not ended"
        );
        for slot in 0..SIZES.slot_count {
            let holders = world.machines().filter(|(_, machine)| machine.holds(slot));
            assert_eq!(holders.count(), 1, "a slot has not exactly one holder in the end");
        }

        let callers: Vec<usize> = world.machines().map(|(place, _)| place).collect();
        let keys = (0..KEY_COUNT).zip(callers.into_iter().cycle());
        let last: Vec<_> = keys
            .map(|(key, from)| world.increment(from, key.to_string(), 0))
            .collect();
        world.run(MS(1000));

        let is_acknowledged = |call: &Option<u32>| world.counters.ledger().acknowledged.contains_key(&call.unwrap());
        assert!(
            last.iter().all(is_acknowledged),
            "an owner does not serve its key in the end"
        );
        let states = world
            .processes
            .iter_mut()
            .flatten()
            .filter_map(|process| process.machine.as_mut());
        assert_eq!(
            states.flat_map(Machine::states).count(),
            KEY_COUNT as usize,
            "a key has several states in the end"
        );

        places.flat_map(|place| world.increments_at(place)).collect()
    }
}
