//! Tests state replication with random writes under random faults. Set `HEARSAY_STATE_SEEDS=0..3000`, for example, to
//! run other seeds.

use std::panic::catch_unwind;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::{Command, Input};
use rand::RngExt as _;

use super::world::World;
use crate::Error;
use crate::state::own::StateUpdates;

const MS: fn(u64) -> Duration = Duration::from_millis;

#[test]
fn after_faults_all_hold_the_last_states_and_follow_a_busy_owner() {
    let default_range = hearsay_testing::size("0..6", "0..40");
    let range = std::env::var("HEARSAY_STATE_SEEDS").unwrap_or_else(|_| default_range.to_owned());
    let (first, end) = range.split_once("..").expect("HEARSAY_STATE_SEEDS is FIRST..END");
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    assert!(!seeds.is_empty(), "HEARSAY_STATE_SEEDS has no seed");

    let failed: Vec<_> = seeds
        .filter(|&seed| catch_unwind(|| run_scenario(seed)).is_err())
        .collect();
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

#[test]
#[should_panic(expected = "and a transfer takes")]
fn transfers_that_chase_the_newest_state_are_found() {
    for seed in 0..10 {
        let host_count = 3;
        let mut world = World::new(seed, host_count);
        (0..3).for_each(|host| world.start(host, &[0]));
        world.run(MS(5_000));
        // This breaks the replication on purpose: a transfer no longer stays at one version of a state.
        world.has_planted_bug = true;
        check_progress(&mut world);
    }
}

/// Runs one random scenario: 120 actions with faults, then a recovery without faults, and then the checks.
fn run_scenario(seed: u64) {
    let size = 2 + seed as usize % 8;
    let mut world = World::new(seed, size);
    // Each seed has its own configuration. Some hosts have little memory.
    let rng = &mut world.rng;
    world.config.datagram_max = if rng.random_bool(0.3) { 512 } else { 1200 };
    world.config.tombstone_lifetime = Duration::from_secs(if rng.random_bool(0.3) { 10 } else { 3600 });
    world.config.datagrams_per_second_max = if rng.random_bool(0.1) { 100 } else { 0 };
    for host in &mut world.hosts[1..] {
        host.memory_max = if rng.random_bool(0.1) {
            rng.random_range(0..100_000)
        } else {
            host.memory_max
        };
    }

    (0..size.div_ceil(2)).for_each(|host| world.start(host, &[0]));
    for step in 0..120 {
        perform_random_action(&mut world, step);
        let longest = [2, 50, 600, 3_000][world.rng.random_range(0..4)];
        let pause = world.rng.random_range(0..longest);
        world.run(MS(pause));
    }

    world.loss = 0.0;
    world.duplication = 0.0;
    world.jitter = MS(0);
    world.blocked.clear();
    for host in 0..size {
        // This also replaces a process that has left.
        if !has_live_process(&world, host) {
            world.start(host, &[0]);
        }
        let seeds = (0..size).map(super::world::address).collect();
        world.input(host, Input::Command(Command::Join { seeds }));
    }

    world.settle(MS(500));
    world.run(MS(40_000));
    assert_eq!(world.find_lagging_reader(), None, "it lasts");
    check_idle_cluster(&mut world);
    check_progress(&mut world);
}

/// Returns true if the host runs a process that has not left the cluster.
fn has_live_process(world: &World, host: usize) -> bool {
    let process = world.hosts[host].process.as_ref();
    process.is_some_and(|process| process.node.member(&process.node.local()).unwrap().state.is_live())
}

/// Checks that readers keep up with an owner that rewrites a large value faster than it can be transferred, while one
/// link is broken. No reader may lag by more than three times the duration of the first value's transfer.
fn check_progress(world: &mut World) {
    let can_replicate = |host: &usize| world.hosts[*host].memory_max > 1 << 20;
    let hosts: Vec<_> = (0..world.hosts.len()).filter(can_replicate).collect();
    if hosts.len() < 2 || world.config.datagrams_per_second_max > 0 {
        return;
    }

    let owner = hosts[world.rng.random_range(0..hosts.len())];
    let len = world.rng.random_range(2_000..15_000);
    let interval = MS(world.rng.random_range(20..200));
    world.latency = MS(world.rng.random_range(10..80));

    let deletions: StateUpdates = world
        .checker
        .current_state(owner)
        .keys()
        .map(|key| (key.clone(), None))
        .collect();
    world.update(owner, &deletions).unwrap();
    world.settle(MS(100));

    if let [one, other, _, ..] = hosts[..] {
        world.blocked.extend([(one, other), (other, one)]);
    }

    let write = |world: &mut World, number: u32| {
        world.set(owner, "busy", Some(number.to_be_bytes().repeat(len).into()));
        world.now
    };
    let mut write_times = vec![write(world, 0)];
    let transfer_time = world.settle(MS(10)).max(world.config.probe_interval);

    while world.now.since(write_times[0]) < 6 * transfer_time {
        write_times.push(write(world, write_times.len() as u32));
        world.run(interval);
        for &reader in &hosts {
            let seen = u32::from_be_bytes(
                world.replica_at(reader, owner).unwrap()["busy"][..4]
                    .try_into()
                    .unwrap(),
            );
            let lag = write_times
                .get(seen as usize + 1)
                .map_or(MS(0), |&at| world.now.since(at));
            assert!(
                lag <= 3 * transfer_time,
                "{reader} lags {owner} by {lag:?}, and a transfer takes {transfer_time:?}"
            );
        }
    }
}

/// Checks the cluster at rest. A state may be missing only for lack of memory, and members that agree send only
/// digests.
fn check_idle_cluster(world: &mut World) {
    let size = world.hosts.len();
    for reader in 0..size {
        let replicator = &world.process(reader).replicator;
        assert!(
            replicator.counters().contains(&("state_messages_invalid", 0)),
            "at {reader}"
        );
        // A state that did not fit into memory has no entries, but its `head` still tells its size.
        for (head, _) in replicator
            .live_states(&world.process(reader).node)
            .filter(|(_, entries)| entries.is_none())
        {
            // 1024 bytes are the overhead of one replica.
            assert!(
                replicator.memory() + 1024 + head.size as usize > world.hosts[reader].memory_max,
                "{reader}: {head:?}"
            );
        }
    }

    if world.hosts.iter().all(|host| host.memory_max > 1 << 20) {
        world.traffic = (0, 0);
        world.run(MS(5_000));
        // Each member may send one digest of 10 bytes per second.
        assert!(world.traffic.1 <= 5 * size * 10, "{:?}", world.traffic);
    }
}

/// Performs one random action: a write, a restart, a crash, a leave, or a change of the network's faults.
fn perform_random_action(world: &mut World, step: usize) {
    let size = world.hosts.len();
    let host = world.rng.random_range(0..size);
    let other = world.rng.random_range(0..size);
    let can_write = world.hosts[host].process.is_some();

    match world.rng.random_range(0..100) {
        0..60 if can_write => write_random_keys(world, host, step),
        60..64 if can_write => churn_keys(world, host, step),
        0..64 => world.start(host, &[other, 0]),
        64..68 => {
            // The host restarts with a wrong wall clock. A machine without a battery starts at the same time again, and
            // other clocks are far behind or ahead.
            let wall = [1 << 60, (1 << 60) - world.now.as_nanos(), 1 << 59, 1 << 61][world.rng.random_range(0..4)];
            world.hosts[host].wall_start_ns = wall;
            world.start(host, &[other]);
        }
        68..70 => world.hosts[host].process = None,
        70..72 if has_live_process(world, host) => world.input(host, Input::Command(Command::Leave)),
        70..80 => {
            world.loss = [0.0, 0.0, 0.1, 0.3, 0.6][world.rng.random_range(0..5)];
            let duplicates = world.rng.random_bool(0.3);
            world.duplication = if duplicates { 0.2 } else { 0.0 };
            world.jitter = MS([0, 5, 100, 700][world.rng.random_range(0..4)]);
        }
        80..85 => {
            let side: Vec<bool> = (0..size).map(|_| world.rng.random()).collect();
            let pairs = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
            world.blocked.extend(pairs.filter(|&(from, to)| side[from] != side[to]));
        }
        85..90 => _ = world.blocked.insert((host, other)),
        _ => world.blocked.clear(),
    }
}

/// Sets or deletes up to three keys. Each value is unique, so a deleted or replaced value cannot return unnoticed.
fn write_random_keys(world: &mut World, host: usize, step: usize) {
    let mut changes = StateUpdates::new();
    for _ in 0..world.rng.random_range(1..4) {
        let number = world.rng.random_range(0..10);
        let key = if number == 0 {
            "k".repeat(255)
        } else {
            format!("key {number}")
        };
        let longest = [10, 10, 300, 3_000, 30_000][world.rng.random_range(0..5)];
        let value = format!("{step}/{number};").repeat(1 + world.rng.random_range(0..longest) / 6);
        changes.insert(key, world.rng.random_bool(0.7).then(|| value.into()));
    }

    assert!(matches!(
        world.update(host, &changes),
        Ok(_) | Err(Error::StateTooLarge { .. })
    ));
}

/// Sets and deletes so many keys that the owner soon begins a new epoch, in which its state replaces the earlier one as
/// a whole.
fn churn_keys(world: &mut World, host: usize, step: usize) {
    for value in [Some(Bytes::new()), None] {
        let changes = (0..70)
            .map(|number| (format!("{step}-{number}"), value.clone()))
            .collect();
        assert!(matches!(
            world.update(host, &changes),
            Ok(_) | Err(Error::StateTooLarge { .. })
        ));
        let pause = world.rng.random_range(0..20);
        world.run(MS(pause));
    }
}
