//! Tests that need access to the private state of a `Node`, and the helpers that the submodules share. Addresses are
//! plain numbers, and the node under test has the address 1.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec;
use core::time::Duration;

use bytes::Bytes;

use super::membership::ClaimSource;
use super::*;
use crate::api::{Command, CommandError};
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, Metadata};
use crate::wire::{self, Encoder, Item, Message, Sender, Update};

mod fuzzed;
mod metadata;
mod name;
mod reconfigure;
mod restore;
mod transitions;
mod updates;

const NOW: Instant = Instant::from_millis(1_000);

/// Gives a datagram to a node. An unknown sender is first admitted as a member, as if it had validated its address,
/// because a node ignores the contents of datagrams from non-members.
pub(super) fn receive(node: &mut Node<u16>, now: Instant, from: u16, bytes: &[u8]) -> Result<Outcome<u16>, InputError> {
    if node.members.find(&from).is_none() {
        let incarnation = 0;
        let metadata = None;
        let is_proven = true;
        node.on_sender(
            now,
            (from, node.members.find(&from)),
            (incarnation, metadata),
            is_proven,
        );
    }
    node.handle(now, Input::Datagram { from, bytes })
}

/// Applies a claim about a member as if the node had detected that state itself. Does nothing if the claim does not
/// supersede the known one.
fn apply_own_claim(node: &mut Node<u16>, addr: u16, claim: Claim) {
    let slot = node.members.find(&addr).unwrap();
    if claim.supersedes(node.members.row(slot).claim()) {
        // The claim comes without metadata, which is the argument `None`.
        node.apply_claim(
            NOW,
            slot,
            claim,
            None,
            ClaimSource {
                reported_by: None,
                accuser: 9,
                from_member_list: false,
            },
        );
    }
}

/// Returns a datagram with claims about one member. Suspicions name node 9 as their accuser.
fn claims_datagram(about: u16, claims: impl Iterator<Item = Claim>) -> Vec<u8> {
    updates_datagram(claims.map(|claim| {
        let accuser = (claim.state == MemberState::Suspect).then_some(9);
        Update { addr: about, claim, accuser, metadata: None }
    }))
}

/// Returns a datagram that carries these updates on a `Nack`, which causes no response.
fn updates_datagram<'a>(updates: impl Iterator<Item = Update<'a, u16>>) -> Vec<u8> {
    message_with_updates(&Message::Nack { seq: 0 }, updates)
}

/// Returns a datagram that carries these updates on `message`.
fn message_with_updates<'a>(message: &Message<'_, u16>, updates: impl Iterator<Item = Update<'a, u16>>) -> Vec<u8> {
    let mut buffer = [0; 1400];
    let sender = Sender { incarnation: 0, digest: 0 };
    let mut encoder = Encoder::new(&mut buffer, Config::lan().cluster, sender, message).unwrap();
    updates.for_each(|update| assert!(encoder.push(&Item::Update(update))));
    let len = encoder.finish();
    buffer[..len].to_vec()
}

#[test]
fn repeated_accusations_and_deaths_of_a_member_leave_one_timer() {
    for state in [MemberState::Suspect, MemberState::Dead, MemberState::Left] {
        let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
        for round in 0..100 {
            let first = 1 + round * 100;
            let bytes = claims_datagram(
                5,
                (first..first + 100)
                    .flat_map(|incarnation| [MemberState::Alive, state].map(|state| Claim { incarnation, state })),
            );
            receive(&mut node, NOW, 7, &bytes).unwrap();
            while node.poll_event().is_some() {}
        }

        assert_eq!(node.member(&5).unwrap().incarnation, 10_000);
        assert_eq!(node.timers.len(), 3, "rounds, probes, and one timer of the member");

        while let Some(now) = node
            .poll_timeout()
            .filter(|now| now.since(NOW) < Duration::from_secs(300))
        {
            node.handle(now, Input::Timeout).unwrap();
            while node.poll_transmit(now, &mut [0; 1400]).is_some() || node.poll_event().is_some() {}
        }
        assert!(node.member(&5).is_none(), "forgotten in the end");
    }
}

#[test]
fn a_datagram_to_a_suspect_has_the_suspicion_even_when_all_others_know_it() {
    let mut node = node_with_members(5);
    let suspect = Claim { incarnation: 1, state: MemberState::Suspect };
    receive(&mut node, NOW, 7, &claims_datagram(5, [suspect].into_iter())).unwrap();

    while !node.updates.is_empty() {
        node.send(7, Message::Ack { seq: 1 });
        node.poll_transmit(NOW, &mut [0; 1400]);
    }

    node.send(5, Message::Ack { seq: 1 });
    let mut buffer = [0; 1400];
    let mut sent = core::iter::from_fn(|| node.poll_transmit(NOW, &mut buffer));
    let len = sent.find(|transmit| transmit.to == 5).unwrap().len;

    assert_eq!(
        wire::decode::<u16>(&buffer[..len], Config::lan().cluster)
            .unwrap()
            .items
            .count(),
        1
    );
}

#[test]
fn a_lone_node_does_not_respond_to_a_list_with_the_join_that_brings_another() {
    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    for (message, responds) in [(Message::Members, false), (Message::Ping { seq: 1 }, true)] {
        node.handle(
            NOW,
            Input::Datagram {
                from: 7,
                bytes: &message_with_updates(&message, core::iter::empty()),
            },
        )
        .unwrap();
        assert_eq!(
            node.poll_transmit(NOW, &mut [0; 1400]).is_some(),
            responds,
            "{message:?}"
        );
    }
}

/// This happens if the network translates addresses, or if the node was configured with a wrong address.
#[test]
fn a_node_that_others_see_at_another_address_reports_it_and_does_not_join() {
    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    node.handle(NOW, Input::Command(Command::Join { seeds: vec![7] }))
        .unwrap();
    let mut buffer = [0; 1400];
    let len = node.poll_transmit(NOW, &mut buffer).unwrap().len;
    let Message::Join { seq } = wire::decode::<u16>(&buffer[..len], Config::lan().cluster)
        .unwrap()
        .message
    else {
        panic!("a node that knows nobody asks its seeds")
    };

    // A seed responds to a `Join` with a `Prove`, whose `to` is the address at which it sees the node.
    // Each case gives the `echo` and `to` of a `Prove`, and the expected numbers of events and of sent datagrams. The
    // node reports the wrong address 5 only if the `Prove` echoes the number of its `Join`.
    for (echo, to, events, answers) in [(0, 5, 0, 0), (seq, 5, 1, 0), (seq, 1, 2, 2)] {
        let bytes = message_with_updates(&Message::Prove { seq: 9, echo, to }, core::iter::empty());
        node.handle(NOW, Input::Datagram { from: 7, bytes: &bytes }).unwrap();

        let reported: Vec<_> = core::iter::from_fn(|| node.poll_event()).collect();
        assert_eq!(reported.len(), events, "{reported:?}");
        assert_eq!(
            to != 5 || events == 0,
            !reported.contains(&Event::OtherAddress { addr: 5, seen_by: 7 })
        );
        assert_eq!(
            core::iter::from_fn(|| node.poll_transmit(NOW, &mut buffer)).count(),
            answers,
            "{to}"
        );
    }

    assert_eq!(node.counters().datagrams_to_other_address, 2);
}

#[test]
fn numbers_at_their_ends_do_not_overflow() {
    let setup = Setup {
        incarnation: INCARNATION_MAX,
        life: u64::MAX,
        ..Setup::zeroed(1_u16)
    };
    let mut node = Node::new(NOW, Config::lan(), &setup).unwrap();

    for _ in 0..2 {
        node.handle(NOW, Input::Command(Command::raw_event(b""))).unwrap();
        node.handle(
            NOW,
            Input::Command(Command::SetMetadata { metadata: Bytes::from_static(b"x") }),
        )
        .unwrap();
    }
    node.handle(NOW, Input::Command(Command::Leave)).unwrap();
    node.handle(NOW, Input::Command(Command::Join { seeds: vec![2] }))
        .unwrap();
    assert_eq!(node.member(&1).unwrap().incarnation, INCARNATION_MAX);

    let above = Setup { incarnation: INCARNATION_MAX + 1, ..setup };
    assert_eq!(Node::new(NOW, Config::lan(), &above).unwrap_err().name, "incarnation");
}

#[test]
fn timers_at_the_end_of_all_time_are_served() {
    let end = Instant::from_nanos(u64::MAX);
    let mut node = node_with_members(5);
    let suspect = Claim { incarnation: 1, state: MemberState::Suspect };
    receive(&mut node, NOW, 7, &claims_datagram(5, [suspect].into_iter())).unwrap();
    node.handle(NOW, Input::Command(Command::raw_event(b"event"))).unwrap();

    for _ in 0..3 {
        node.handle(end, Input::Timeout).unwrap();
        while node.poll_transmit(end, &mut [0; 1400]).is_some() {}
    }

    assert!(node.poll_timeout().is_some());
}

/// Returns a node that knows the members 2..=`last`.
fn node_with_members(last: u16) -> Node<u16> {
    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    for addr in 2..=last {
        let bytes = claims_datagram(addr, [Claim { incarnation: 0, state: MemberState::Alive }].into_iter());
        receive(&mut node, NOW, 2, &bytes).unwrap();
    }
    node
}

#[test]
fn random_members_are_distinct_and_equally_likely() {
    let node = node_with_members(6);
    let mut first = BTreeMap::<u16, u32>::new();
    for random in 0..5_000 {
        let mut order: Vec<u16> = node.random_members(random).map(|member| member.addr).collect();
        *first.entry(order[0]).or_default() += 1;
        order.sort_unstable();
        assert_eq!(order, [2, 3, 4, 5, 6]);
    }

    // Each of the five members is expected to come first 1,000 times.
    assert!(
        first.len() == 5 && first.values().all(|count| (850..=1_150).contains(count)),
        "{first:?}"
    );

    let alone = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    assert_eq!(alone.random_members(7).next(), None);
}

#[test]
fn the_order_of_the_members_stays_when_one_is_forgotten_and_the_next_takes_its_place() {
    let mut node = node_with_members(5);
    let order = |node: &Node<u16>| node.members().map(|member| member.addr).collect::<Vec<_>>();
    assert_eq!(order(&node), [1, 2, 3, 4, 5]);

    let bytes = claims_datagram(3, [Claim { incarnation: 0, state: MemberState::Left }].into_iter());
    receive(&mut node, NOW, 2, &bytes).unwrap();
    assert_eq!(order(&node), [1, 2, 3, 4, 5], "it is remembered for a while");

    let later = NOW + node.config().tombstone_lifetime;
    node.handle(later, Input::Timeout).unwrap();
    assert_eq!(order(&node), [1, 2, 4, 5]);

    let bytes = claims_datagram(9, [Claim { incarnation: 0, state: MemberState::Alive }].into_iter());
    receive(&mut node, later, 2, &bytes).unwrap();
    assert_eq!(order(&node), [1, 2, 9, 4, 5]);
}

#[test]
fn a_reader_of_the_changes_knows_all_members() {
    let mut node = node_with_members(40);
    let mut copy = BTreeMap::new();
    let mut version = 0;
    let mut rng = Rng::new(5);
    let mut now = NOW;
    // Counts how often the changes were no longer available, so that the reader had to copy all members.
    let mut full_copies = 0;

    for turn in 0..300 {
        for _ in 0..rng.below(20) {
            let state = [MemberState::Alive, MemberState::Suspect, MemberState::Dead][rng.below(3) as usize];
            let claim = Claim { incarnation: rng.below(turn + 1), state };
            let bytes = claims_datagram(2 + rng.below(60) as u16, [claim].into_iter());
            receive(&mut node, now, 1_000 + turn as u16 / 25, &bytes).unwrap();
        }

        if turn % 50 == 0 {
            node.handle(
                now,
                Input::Command(Command::SetMetadata { metadata: vec![turn as u8].into() }),
            )
            .unwrap();
            now += Duration::from_secs(70);
        }
        node.handle(now, Input::Timeout).unwrap();
        while node.poll_transmit(now, &mut [0; 1400]).is_some() || node.poll_event().is_some() {}

        if turn % 100 == 99 {
            // Discard the log of changes, as if the reader had been away for too long.
            node.members.changes_mut().set_max(0);
            node.members.changes_mut().set_max(1024);
        }

        let view = |member: Member<'_, u16>| (member.state, member.incarnation, member.metadata.to_vec());
        match node.changes_since(version) {
            Some(changes) => {
                for change in changes {
                    match change.member {
                        Some(member) => drop(copy.insert(change.addr, view(member))),
                        None => drop(copy.remove(&change.addr)),
                    }
                }
            }
            None => {
                full_copies += 1;
                copy = node.members().map(|member| (member.addr, view(member))).collect();
            }
        }

        version = node.version();
        assert_eq!(
            copy,
            node.members().map(|member| (member.addr, view(member))).collect(),
            "turn {turn}"
        );
    }

    assert_eq!(full_copies, 3);
}

#[test]
fn a_late_confirmation_is_no_stall() {
    let claim = |incarnation, state| Claim { incarnation, state };
    let alive = |addr| Update {
        addr,
        claim: claim(0, MemberState::Alive),
        accuser: None,
        metadata: None,
    };
    let suspect = |by| Update {
        addr: 5,
        claim: claim(1, MemberState::Suspect),
        accuser: Some(by),
        metadata: None,
    };

    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    let bytes = updates_datagram((10..30).chain([5]).map(alive).chain([suspect(9)]));
    receive(&mut node, NOW, 7, &bytes).unwrap();

    let late = NOW + Duration::from_secs(12);
    // Move the periodic timers forward, as if they had been served in time.
    node.timers.set(Timer::Gossip, late);
    node.timers.set(Timer::Probe, late);

    receive(
        &mut node,
        late,
        7,
        &updates_datagram([10, 11, 12].map(suspect).into_iter()),
    )
    .unwrap();
    node.handle(late, Input::Timeout).unwrap();

    // A stall is counted when a periodic timer is served more than `probe_timeout` too late.
    assert_eq!((node.counters().stalls, node.health_score()), (0, 0));
}
