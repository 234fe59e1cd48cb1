//! Changes the settings of a service under random faults, and checks that every member ends on the current version or
//! is named as not restored, and that a member that is kept down stays down. [`machines`](crate::machines) checks the
//! quorum whenever a member stops.
//!
//! `HEARSAY_SERVICE_SEEDS` sets the number of runs.

use std::collections::BTreeMap;

use hearsay_control::engine;
use hearsay_control::model::update::State;
use hearsay_control::services::Kind;
use serde_json::json;

use crate::world::{World, add_request, settings_request, test_stack};
use crate::{empty_request, request_on};

/// The hosts of the service that a test changes.
const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// A seeded random number generator (SplitMix64).
struct SplitMix64(u64);

impl SplitMix64 {
    /// Returns a random number in `0..count`.
    fn below(&mut self, count: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % count as u64) as usize
    }
}

/// Performs one random action, which is either a fault or normal progress. `job` is the operation on `service`.
fn take_random_action(world: &mut World, rng: &mut SplitMix64, service: &str, job: u64) {
    let host = HOSTS[rng.below(3)];
    let order = (!world.orders.is_empty()).then(|| rng.below(world.orders.len()));

    // The ranges are the probabilities in percent.
    match (rng.below(100), order) {
        // The server crashes, and loads its state from the tables.
        (0..4, _) => world.restart(),
        (4..7, _) if world.disconnected.is_empty() => world.disconnect(host),
        (7..15, _) => world.disconnected.clone().iter().for_each(|host| world.connect(host)),
        (15, _) => world.request_engine(engine::Request::Cancel { who: "olga".to_owned(), job }),
        (16..18, _) => world.machines.member_mut(service, host).is_broken = true,
        (18..30, _) => HOSTS
            .iter()
            .for_each(|host| world.machines.member_mut(service, host).is_broken = false),
        // The step is killed partway, after a random number of calls to its host.
        (30..36, Some(order)) => world.run_order(order, rng.below(12) as u32),
        // The clock jumps by 1,000 seconds.
        (36, _) => world.sleep(1000),
        // The step runs to its end.
        (_, Some(order)) => world.run_order(order, u32::MAX),
        _ => world.sleep(5),
    }
}

/// Runs the operation `job` on `service` under random faults. Then it repairs all faults, after which the operation
/// must come to an end.
fn finish_under_faults(world: &mut World, rng: &mut SplitMix64, service: &str, job: u64) {
    (0..rng.below(80)).for_each(|_| take_random_action(world, rng, service, job));

    HOSTS
        .iter()
        .for_each(|host| world.machines.member_mut(service, host).is_broken = false);
    world.disconnected.clone().iter().for_each(|host| world.connect(host));
    world.run_until(|world| !world.operations[&job].state.is_open() && world.orders.is_empty());
}

fn seed_count() -> u64 {
    // The first number is for a quick test run, and the second for a full one.
    let default_seeds = hearsay_testing::size(100, 300);
    std::env::var("HEARSAY_SERVICE_SEEDS").map_or(default_seeds, |count| count.parse().unwrap())
}

#[test]
fn all_members_end_with_the_current_version_or_are_named() {
    let seeds = seed_count();
    let mut end_states = BTreeMap::<&str, u64>::new();

    for seed in 0..seeds {
        let mut world = World::new();
        let mut rng = SplitMix64(seed);
        // In half of the runs, the new settings make the member on one host unhealthy.
        let mood = ["", "", "", "ill on h1", "ill on h2", "ill on h3"][rng.below(6)];
        let id = world
            .begin(Kind::Set, "zk", &settings_request(json!({"port": 2, "mood": mood})))
            .unwrap();

        finish_under_faults(&mut world, &mut rng, "zk", id);

        // The operation's `debts` are the members that it may have changed and has not restored.
        let operation = &world.operations[&id];
        let current = world.services["zk"].version().number;
        // Version 1 has the initial settings, and version 2 the changed ones.
        assert_eq!(
            current,
            if operation.state == State::Successful { 2 } else { 1 },
            "seed {seed}"
        );
        assert_eq!(
            operation.debts.is_empty(),
            operation.state != State::Inconsistent,
            "seed {seed}"
        );
        // `versions` has one character for each member: the settings version that it runs, or `-` if it runs none.
        for (host, version) in HOSTS.iter().zip(world.versions("zk").chars()) {
            let is_named = operation.debts.iter().any(|debt| debt.host == *host);
            assert!(
                is_named || version.to_digit(10) == Some(current),
                "seed {seed}: {host} runs {version}"
            );
        }

        *end_states.entry(operation.state.name()).or_default() += 1;
    }

    // Both usual outcomes must occur often enough for the runs to test them.
    assert!(
        end_states["SUCCESSFUL"] > seeds / 20 && end_states["ROLLED_BACK"] > seeds / 4,
        "{end_states:?}"
    );
    assert!(
        end_states.get("INCONSISTENT").is_none_or(|&count| count < seeds / 20),
        "{end_states:?}"
    );
}

#[test]
fn a_member_stays_down_until_its_own_start_and_then_has_the_current_version() {
    // Each run has several operations, so there are fewer runs.
    let seeds = seed_count() / 2;
    let mut changes_while_down = 0;

    for seed in 0..seeds {
        let mut world = World::new();
        let mut rng = SplitMix64(seed);
        // This service needs no quorum, so it can change while a member is down.
        let add = add_request(test_stack("web", &[]), "h1,h2,h3");
        assert_eq!(world.run(Kind::Add, "w", &add), State::Successful);

        let index = rng.below(3);
        let host = HOSTS[index];
        let stop = world.begin(Kind::Stop, "w", &request_on(host)).unwrap();
        finish_under_faults(&mut world, &mut rng, "w", stop);

        // Whatever became of the operation, a member that it has stopped must be marked.
        let is_kept_down = world.services["w"].members[index].kept_down;
        let is_running = world.machines.member_mut("w", host).running.is_some();
        assert!(is_kept_down || is_running, "seed {seed}");
        if world.operations[&stop].state != State::Successful {
            assert_eq!(world.run(Kind::Stop, "w", &request_on(host)), State::Successful);
        }

        world.machines.member_mut("w", host).is_in_repair = true;
        for port in 2..5 {
            let mood = ["", "", "ill on h1", "ill on h2"][rng.below(4)];
            let (kind, request) = match rng.below(6) {
                0 => (Kind::Restart, empty_request()),
                1 => (Kind::Start, empty_request()),
                _ => (Kind::Set, settings_request(json!({"port": port, "mood": mood}))),
            };
            let id = world.begin(kind, "w", &request).unwrap();
            finish_under_faults(&mut world, &mut rng, "w", id);
        }
        assert!(world.machines.member_mut("w", host).running.is_none(), "seed {seed}");

        // The start fails if the member is the one that the current settings make ill, but it runs either way.
        world.machines.member_mut("w", host).is_in_repair = false;
        world.run(Kind::Start, "w", &request_on(host));
        let current = world.services["w"].version().number;
        let running = world.machines.member_mut("w", host).running.as_ref();
        assert_eq!(
            running.map(|release| release.settings_version),
            Some(current),
            "seed {seed}"
        );
        changes_while_down += u64::from(current > 1);
    }

    assert!(changes_while_down > seeds / 5, "{changes_while_down}");
}
