//! Tests the limits of one machine, and what it does with parcels that it cannot take.

use std::sync::Arc;

use bytes::Bytes;
use gossip_core::Instant;

use super::MS;
use super::ledger::Counters;
use super::world::{SIZES, World, address};
use crate::shards::machine::{Handover, Machine, Output};
use crate::shards::placement::slot_of;
use crate::shards::store::{Call, CallStep};
use crate::shards::wire::{Message, Parcel, Part};

fn counter<C>(machine: &Machine<C>, name: &str) -> u64 {
    machine.counters().into_iter().find(|&(own, _)| own == name).unwrap().1
}

#[test]
fn a_key_with_too_many_waiting_calls_refuses_more_and_other_keys_go_on() {
    let now = Instant::from_nanos(0);
    let mut machine = Machine::new(now, address(0), "m0".to_owned(), 1, SIZES);
    machine.handle_service(now, Arc::new(Counters::default()));
    machine.handle_synced(now);
    machine.handle_timeout(now + MS(1000));

    // One call runs, and 4,096 wait.
    for (caller, key) in std::iter::repeat_n("hot", 4098).chain(["cold"]).enumerate() {
        machine.handle_call(Call { key: key.to_owned(), payload: Bytes::new(), caller });
    }
    let steps = std::iter::from_fn(|| machine.poll_output()).filter_map(|output| match output {
        Output::Call(CallStep::Run(job)) => Some(Ok(job.call.caller)),
        Output::Call(CallStep::NotRun(caller, _) | CallStep::Elsewhere(caller)) => Some(Err(caller)),
        Output::Send(..) | Output::Hosts(_) => None,
    });
    assert_eq!(steps.collect::<Vec<_>>(), [Ok(0), Err(4097), Ok(4098)]);
    assert_eq!(counter(&machine, "shard_calls_overloaded"), 1);
}

fn two_hosts() -> World {
    let mut world = World::new(1, 2);
    (0..2).for_each(|place| world.start_agent(place));
    (0..2).for_each(|place| world.start_shards(place, true));
    world.run(MS(200));
    (0..2).for_each(|place| _ = world.input(place, Machine::handle_synced));
    world.run(MS(1000));
    world
}

/// Gives member 1 a whole parcel in the name of member 0, and returns true if it is taken.
fn give(world: &mut World, number: u64, bytes: Bytes) -> bool {
    let ask = |world: &mut World, place| world.input(place, |machine, _| machine.status()).unwrap();
    let (giver, receiver) = (ask(world, 0), ask(world, 1));
    let total = bytes.len() as u32;
    let give = Message::Give(
        giver,
        Part {
            receiver: receiver.process,
            number,
            total,
            offset: 0,
            bytes,
        },
    );

    match world.input(1, |machine, now| machine.handle_request(now, address(0), give)) {
        Some(Some(Message::Got(status, _))) => status.receipt.unwrap().is_taken,
        other => panic!("{other:?}"),
    }
}

/// Returns a parcel with one key that member 1 owns.
fn parcel_for_member_1(world: &World, state: Bytes) -> Parcel {
    let (_, machine) = world.machines().nth(1).unwrap();
    let mut keys = (0..).map(|number: u32| number.to_string());
    let key = keys.find(|key| machine.holds(slot_of(key, SIZES.slot_count))).unwrap();
    Parcel {
        slots: vec![slot_of(&key, SIZES.slot_count)],
        states: vec![(key, state)],
    }
}

#[test]
fn a_parcel_that_is_malformed_inconsistent_or_too_large_is_declined() {
    let mut world = two_hosts();
    let good = parcel_for_member_1(&world, "[1]".into());
    let bad = [
        good.write().slice(..5),
        Parcel { slots: vec![SIZES.slot_count], states: Vec::new() }.write(),
        Parcel { slots: Vec::new(), ..good.clone() }.write(),
        parcel_for_member_1(&world, vec![b' '; 2 * SIZES.slot_len_max].into()).write(),
    ];
    for (number, bytes) in (1000..).zip(bad) {
        assert!(!give(&mut world, number, bytes), "{number}");
    }

    assert!(give(&mut world, 2000, good.write()));
    assert_eq!(world.increments_at(1), [1]);
}

#[test]
fn a_slot_that_is_too_large_to_move_stays_and_fails_the_drain() {
    let mut world = two_hosts();
    let half = parcel_for_member_1(&world, vec![b'?'; SIZES.slot_len_max / 2].into());
    assert!(give(&mut world, 1000, half.write()) && give(&mut world, 1001, half.write()));

    world.input(1, |machine, now| machine.handle_draining(now, true));
    world.run(MS(1000));
    let (_, machine) = world.machines().nth(1).unwrap();
    assert_eq!(machine.handover(), Handover::Failed(1));
    assert!(machine.holds(half.slots[0]) && counter(machine, "shard_slots_too_large") > 0);
}
