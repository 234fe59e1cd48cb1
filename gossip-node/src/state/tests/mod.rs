//! Tests the replicators, which run with real protocol cores in a simulated `World`, in virtual time.

mod chaos;
mod checker;
mod wire;
mod world;

use std::time::Duration;

use bytes::Bytes;

use super::own::StateUpdates;
use crate::Error;
use world::World;

const MS: fn(u64) -> Duration = Duration::from_millis;

/// Returns a world of `size` hosts in which all but the last `late` are running, own `keys` keys each, and hold each
/// other's states.
fn settled_world(size: usize, late: usize, keys: usize) -> World {
    let seed = 1;
    let mut world = World::new(seed, size);
    for host in 0..size - late {
        world.start(host, &[0]);
        let changes = (0..keys).map(|key| (format!("service/{key:03}"), Some(Bytes::from("10.0.0.1:8080"))));
        world.update(host, &changes.collect()).unwrap();
    }

    world.run(MS(10_000));
    assert_eq!(world.find_lagging_reader(), None);
    world
}

#[test]
fn a_cluster_without_state_sends_nothing_about_it() {
    let mut world = settled_world(5, 0, 0);
    world.set(1, "absent", None);
    world.start(2, &[0]);
    world.run(MS(60_000));
    assert_eq!(world.traffic, (0, 0));
}

#[test]
fn a_change_takes_a_few_hops_and_an_idle_member_sends_one_digest_a_second() {
    let mut world = settled_world(30, 0, 5);
    world.traffic = (0, 0);
    world.run(MS(10_000));
    // Each of the 30 members sends 10 digests of 10 bytes.
    assert_eq!(world.traffic, (30 * 10, 30 * 10 * 10));

    let change = |host| {
        world.set(host, "load", Some("high".into()));
        let took = world.settle(MS(1));
        world.run(MS(200));
        took
    };
    assert_eq!((0..30).map(change).max(), Some(MS(4)));
}

#[test]
fn a_latecomer_pays_for_all_state_once_and_a_member_that_was_away_for_the_difference() {
    let mut world = settled_world(11, 1, 100);
    // Returns the time until all hosts agree, and the bytes about state that they send meanwhile.
    let cost = |world: &mut World| {
        world.traffic = (0, 0);
        let took = world.settle(MS(10));
        let (_, bytes) = world.traffic;
        (took, bytes)
    };

    world.start(10, &[0]);
    assert_eq!(cost(&mut world), (MS(10), 29_280), "keys and values have 24,000 bytes");

    // Cut host 10 off: nothing arrives between the blocked pairs of sender and receiver.
    world.blocked.extend((0..10).flat_map(|host| [(host, 10), (10, host)]));
    world.run(MS(30_000));
    assert_eq!(world.replica_at(3, 4).map(|seen| seen.len()), Some(100));
    world.set(3, "service/007", None);
    world.set(4, "service/008", Some("moved".into()));
    world.run(MS(1_000));
    world.blocked.clear();
    assert_eq!(cost(&mut world), (MS(20), 1_386));
}

#[test]
fn a_large_state_arrives_although_it_changes_faster_than_it_travels() {
    let mut world = settled_world(2, 1, 0);
    world.set(0, "large", Some(vec![7; 60_000].into()));
    world.loss = 0.1;
    world.jitter = MS(100);
    world.start(1, &[0]);

    let has_arrived = |beat: &usize| {
        world.set(0, "heartbeat", Some(beat.to_string().into()));
        world.run(MS(10));
        world.replica_at(1, 0).unwrap().contains_key("large")
    };
    assert_eq!((0..1_000).find(has_arrived), Some(281));
}

#[test]
fn deleted_keys_do_not_pile_up() {
    let mut world = settled_world(3, 0, 1);
    for number in 0..1_000 {
        for value in [Some(Bytes::new()), None] {
            world.set(0, &format!("job/{number}"), value);
            world.run(MS(5));
            assert!(world.process(1).replicator.memory() < 20_000);
        }
    }
    world.settle(MS(100));
}

#[test]
fn a_state_without_room_is_reported_and_fetched_when_there_is_room() {
    let mut world = settled_world(3, 1, 0);
    (0..2).for_each(|host| world.set(host, "blob", Some(vec![0; 6_000].into())));
    // This is enough memory for one of the two states, but not for both.
    world.hosts[2].memory_max = 10_000;

    world.start(2, &[0]);
    world.run(MS(10_000));
    let [held, missing] = if world.replica_at(2, 0).is_some() {
        [0, 1]
    } else {
        [1, 0]
    };
    assert_eq!(
        (
            world.replica_at(2, held).map(|seen| seen.len()),
            world.replica_at(2, missing)
        ),
        (Some(1), None)
    );

    world.traffic = (0, 0);
    world.run(MS(10_000));
    assert_eq!(world.traffic, (30, 300), "only digests");

    world.hosts[held].process = None;
    world.run(MS(30_000));
    assert_eq!(world.replica_at(2, missing).map(|seen| seen.len()), Some(1));
}

#[test]
fn an_update_beyond_a_limit_changes_nothing() {
    let mut world = settled_world(1, 0, 0);
    // With its key, this value takes exactly the 65,536 bytes that a member may own.
    world.set(0, "k", Some(vec![0; 65_535].into()));
    let mut refused = |keys: Vec<String>| {
        let changes: StateUpdates = keys.into_iter().map(|key| (key, Some(Bytes::new()))).collect();
        world.update(0, &changes).unwrap_err()
    };

    assert!(matches!(
        refused(vec!["a".into()]),
        Error::StateTooLarge { len: 65_537, max: 65_536 }
    ));
    assert!(
        refused((0..10_001).map(|key| key.to_string()).chain(["k".into()]).collect())
            .to_string()
            .contains("10000")
    );
    for key in ["", "a\n", &"k".repeat(256)] {
        assert!(
            matches!(refused(vec!["k".into(), key.into()]), Error::Config { key: "key", .. }),
            "{key:?}"
        );
    }
    assert_eq!(world.replica_at(0, 0).unwrap()["k"].len(), 65_535);
}
