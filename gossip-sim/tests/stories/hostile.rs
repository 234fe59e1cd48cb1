//! Tests how simulated nodes handle well-formed datagrams with false contents, as a faulty or hostile member could send
//! them.
//!
//! Many tests wrap their false items in a `Nack`, which serves only as a carrier.

use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::wire::{Encoder, Item, Message, Rumor, RumorAttributes, Sender, Update};
use gossip_core::{Bytes, Claim, Config, INCARNATION_MAX, MemberState, Metadata};

use crate::{Cluster, converged_cluster, start_newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Encodes a datagram with any contents, as if a node of the cluster had sent it.
pub(crate) fn forge(message: &Message<'_, u16>, items: &[Item<'_, u16>]) -> Vec<u8> {
    forge_with_incarnation(0, message, items)
}

/// Encodes a datagram like `forge`, with the sender in the given incarnation.
fn forge_with_incarnation(incarnation: u32, message: &Message<'_, u16>, items: &[Item<'_, u16>]) -> Vec<u8> {
    let mut buffer = [0; 1400];
    let sender = Sender { incarnation, digest: 0 };
    let mut encoder = Encoder::new(&mut buffer, Config::lan().cluster, sender, message).expect("it fits");
    items.iter().for_each(|item| assert!(encoder.push(item)));
    let len = encoder.finish();
    buffer[..len].to_vec()
}

/// Returns an update that claims a state for the member `addr`. A suspicion names that member as its own accuser.
fn claim(addr: u16, incarnation: u32, state: MemberState) -> Item<'static, u16> {
    let accuser = (state == MemberState::Suspect).then_some(addr);
    Item::Update(Update {
        addr,
        claim: Claim { incarnation, state },
        accuser,
        metadata: None,
    })
}

#[test]
fn a_node_refutes_a_false_claim_about_itself() {
    for state in [
        MemberState::Alive,
        MemberState::Suspect,
        MemberState::Dead,
        MemberState::Left,
    ] {
        for incarnation in [0, 1_000_000, INCARNATION_MAX - 1, INCARNATION_MAX] {
            let mut cluster = converged_cluster(1, &Config::lan(), 5);

            let bytes = forge(&Message::Nack { seq: 1 }, &[claim(3, incarnation, state)]);
            _ = cluster.inject(3, 1, &bytes);
            cluster.run_for(S(30));

            assert!(
                cluster.is_complete() && cluster.deaths().is_empty(),
                "{state:?} {incarnation}"
            );
            assert_eq!(
                cluster.stats().refused,
                0,
                "{state:?} {incarnation}: the others accept its datagrams"
            );
        }
    }
}

#[test]
fn a_node_overrules_false_metadata_below_the_highest_version() {
    for (version, overruled) in [(1, true), (1_000_000, true), (u32::MAX - 1, true), (u32::MAX, false)] {
        let mut cluster = converged_cluster(7, &Config::lan(), 5);
        cluster
            .command(3, Command::SetMetadata { metadata: Bytes::from_static(b"true") })
            .unwrap();
        cluster.run_for(S(2));

        let Item::Update(update) = claim(3, 0, MemberState::Alive) else {
            unreachable!("a claim is an update")
        };
        let metadata = Some(Metadata { version, bytes: b"untrue" });
        let bytes = forge(
            &Message::Nack { seq: 1 },
            &[Item::Update(Update { metadata, ..update })],
        );
        _ = cluster.inject(2, 1, &bytes);
        cluster.run_for(S(5));

        for (addr, host) in cluster.up().filter(|(addr, _)| *addr != 3) {
            let metadata = host.node.member(&3).unwrap().metadata;
            assert_eq!(
                metadata,
                if overruled { &b"true"[..] } else { b"untrue" },
                "version {version} at {addr}"
            );
        }

        let before = cluster.stats().bytes;
        cluster.run_for(S(100));
        assert!(
            // The bound is 150 bytes per second for each of the 5 nodes, over 100 seconds.
            cluster.stats().bytes - before < 5 * 100 * 150,
            "no endless argument: {} bytes",
            cluster.stats().bytes - before
        );
    }
}

#[test]
fn forged_claims_at_the_highest_incarnation_remove_nobody_and_a_crash_is_still_detected() {
    for state in [MemberState::Suspect, MemberState::Dead, MemberState::Left] {
        for incarnation in [INCARNATION_MAX - 1, INCARNATION_MAX] {
            for receivers in [&[3][..], &[2], &[2, 3, 4, 5]] {
                let mut cluster = converged_cluster(2, &Config::lan(), 5);
                cluster.run_for(S(10));

                let bytes = forge(&Message::Nack { seq: 1 }, &[claim(3, incarnation, state)]);
                receivers.iter().for_each(|&to| _ = cluster.inject(to, 1, &bytes));
                let case = format!("{state:?} {incarnation} told to {receivers:?}");

                cluster.run_for(S(1));
                assert!(cluster.is_complete(), "{case}: {:?}", cluster.sizes());
                cluster.run_for(S(60));
                assert!(
                    cluster.is_complete() && cluster.deaths().is_empty(),
                    "{case}: {:?}",
                    cluster.deaths()
                );

                cluster.crash(3);
                let took = cluster.run_until(S(60), Cluster::is_complete);
                assert!(took.is_some_and(|took| took <= S(17)), "{case}: {took:?}");
            }
        }
    }
}

#[test]
fn sixty_thousand_forged_members_of_strangers_change_nothing() {
    let mut cluster = converged_cluster(9, &Config::lan(), 5);

    for number in 0..60_000_u32 {
        let from = 1_000 + (number % 30_000) as u16;
        let about = 31_000 + (number % 30_000) as u16;
        let bytes = forge(&Message::Members, &[claim(about, 0, MemberState::Alive)]);
        _ = cluster.inject(2, from, &bytes);
    }

    assert!(cluster.node(2).counters().datagrams_of_strangers >= 60_000);
    assert_eq!(cluster.sizes(), [5; 5]);

    start_newcomer(&mut cluster, 6, &Config::lan(), &[2]);
    assert!(
        cluster.run_until(S(2), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );

    cluster.crash(3);
    let took = cluster.run_until(S(60), Cluster::is_complete);
    assert!(took.is_some_and(|took| took <= S(12)), "{took:?}");
}

#[test]
fn nobody_revives_a_former_member_or_draws_datagrams_to_its_address() {
    for leaves in [true, false] {
        for incarnation in [0, 1, 256, INCARNATION_MAX] {
            let mut cluster = converged_cluster(10, &Config::lan(), 5);
            if leaves {
                cluster.leave(5);
                cluster.run_for(S(1));
            }
            cluster.crash(5);
            cluster.run_for(S(30));

            let message = Message::SyncList { bits: 0, want: true, buckets: 1 };
            let bytes = forge_with_incarnation(incarnation, &message, &[claim(1_000, 0, MemberState::Alive)]);
            let captured = cluster.capture(|cluster| {
                _ = cluster.inject(2, 5, &bytes);
                cluster.run_for(S(7));
            });

            let reflected: usize = captured
                .iter()
                .filter(|datagram| datagram.to == 5)
                .map(|datagram| datagram.bytes.len())
                .sum();
            let case = format!("leaves: {leaves}, incarnation {incarnation}");
            assert!(
                reflected <= 3 * bytes.len(),
                "{case}: {reflected} bytes for {}",
                bytes.len()
            );
            assert_eq!(cluster.sizes(), [4; 4], "{case}");
        }
    }
}

#[test]
fn invented_members_are_declared_dead_and_real_ones_are_not() {
    let mut cluster = converged_cluster(3, &Config::lan(), 8);
    let invented: Vec<_> = (1_000..1_020).map(|addr| claim(addr, 0, MemberState::Alive)).collect();
    let bytes = forge(&Message::Nack { seq: 1 }, &invented);
    _ = cluster.inject(2, 1, &bytes);

    cluster.run_for(S(2));
    assert!(cluster.sizes().iter().all(|&size| size == 28), "{:?}", cluster.sizes());

    assert!(
        cluster.run_until(S(600), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    assert!(
        cluster.deaths().iter().all(|&(_, dead)| dead >= 1_000),
        "{:?}",
        cluster.deaths()
    );
}

#[test]
fn events_with_extreme_numbers_are_delivered_once_or_dropped() {
    let mut cluster = converged_cluster(4, &Config::lan(), 8);

    let rumor = |sequence, age_ms, hops, payload| {
        Item::Rumor(Rumor {
            origin: 99,
            sequence,
            age_ms,
            hops,
            attributes: RumorAttributes::default(),
            payload,
        })
    };
    let items = [
        rumor(u64::MAX, 0, u8::MAX, &b""[..]),
        rumor(0, u32::MAX, 1, b"older than any lifetime"),
        // The lifetime of an event is 60,000 ms.
        rumor(1, 59_999, 1, b"nearly expired"),
    ];

    let bytes = forge(&Message::Gossip { answer: true }, &items);
    _ = cluster.inject(2, 1, &bytes);
    cluster.run_for(S(5));

    for (addr, host) in cluster.up() {
        let deliveries = |sequence| {
            host.journal
                .delivered
                .iter()
                .filter(|delivery| delivery.id.sequence == sequence)
                .count()
        };
        assert_eq!((deliveries(u64::MAX), deliveries(0)), (1, 0), "at {addr}");
        assert!(deliveries(1) <= 1, "at {addr}");
    }

    assert_eq!(cluster.node(2).counters().events_expired, 1);
    let mut highest_sequence = cluster
        .journal(3)
        .delivered
        .iter()
        .filter(|delivery| delivery.id.sequence == u64::MAX);
    assert!(
        highest_sequence.all(|delivery| delivery.hops == u8::MAX),
        "the counter stays at its maximum"
    );
}

#[test]
fn accusations_with_an_impossible_accuser_have_no_effect() {
    // The accuser is the accused member (3), the receiver itself (2), or an address that is no member (77).
    let mut cluster = converged_cluster(5, &Config::lan(), 6);

    for accuser in [3, 2, 77] {
        let update = Update {
            addr: 3,
            claim: Claim { incarnation: 0, state: MemberState::Suspect },
            accuser: Some(accuser),
            metadata: None,
        };
        let bytes = forge(&Message::Nack { seq: 1 }, &[Item::Update(update)]);
        _ = cluster.inject(2, 1, &bytes);
    }

    cluster.run_for(S(30));
    assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
    assert_eq!(cluster.node(1).member(&3).unwrap().incarnation, 1, "refuted");
}

#[test]
fn anti_entropy_answers_are_limited_per_round() {
    let mut cluster = converged_cluster(6, &Config::lan(), 4);
    for _ in 0..50 {
        cluster.start_event(1, &[7; 1_000]);
    }
    cluster.run_for(S(5));

    // Sends node 2 a thousand copies of a request, each of which asks for as much as a message can. Returns the bytes
    // that were sent in response, and the number of refused requests.
    let flood = |cluster: &mut Cluster, message: &Message<'_, u16>| {
        cluster.run_for(S(1));
        let bytes = forge(message, &[]);
        let sent = cluster.stats().bytes;
        let refused = cluster.node(2).counters().syncs_refused;
        (0..1_000).for_each(|_| _ = cluster.inject(2, 3, &bytes));
        (
            cluster.stats().bytes - sent,
            cluster.node(2).counters().syncs_refused - refused,
        )
    };

    // Per round, a node grants 32 datagrams of sketches or 8 lists. A list of all 50 events takes over 50,000 bytes.
    let (sent, refused) = flood(&mut cluster, &Message::SyncOpen { bits: 0, digests: &[0xff; 4] });
    assert!(
        (32_000..50_000).contains(&sent) && refused == 968,
        "{sent} bytes of sketches, {refused} refused"
    );

    let (sent, refused) = flood(
        &mut cluster,
        &Message::SyncMore { bits: 0, buckets: 1, first: 0, datagrams: 255 },
    );
    assert!(
        (32_000..50_000).contains(&sent) && refused == 996,
        "{sent} bytes of sketches, {refused} refused"
    );

    let list = Message::SyncList { bits: 0, want: true, buckets: 1 };
    let (sent, refused) = flood(&mut cluster, &list);
    assert!(
        (8..=9).contains(&(sent / 50_000)) && refused == 992,
        "{sent} bytes of lists, {refused} refused"
    );

    let (sent, refused) = flood(
        &mut cluster,
        &Message::SyncSketch { bits: 0, buckets: 1, first: 0, symbols: &[7; 26] },
    );
    assert!((sent, refused) == (0, 1_000), "there is no such exchange");

    let bytes = forge(&list, &[]);
    cluster.run_for(S(1));
    let before = cluster.stats().bytes;
    _ = cluster.inject(2, 3, &bytes);
    assert!(
        cluster.stats().bytes - before > 50_000,
        "the next round has new answers"
    );
}

#[test]
fn a_datagram_of_another_member_does_not_stop_an_exchange() {
    let mut cluster = converged_cluster(61, &Config::lan(), 4);
    cluster.run_for(S(30));
    let opened = cluster.node(2).counters().syncs_opened;

    // A forged datagram has the digest 0, so node 2 opens an anti-entropy exchange with node 1.
    let call = forge(&Message::Gossip { answer: false }, &[]);
    _ = cluster.inject(2, 1, &call);
    assert_eq!(
        cluster.node(2).counters().syncs_opened,
        opened + 1,
        "the digests differ"
    );

    let refused = cluster.node(2).counters().syncs_refused;
    let sketch = forge(
        &Message::SyncSketch { bits: 0, buckets: 1, first: 0, symbols: &[] },
        &[],
    );
    _ = cluster.inject(2, 3, &sketch);
    assert_eq!(cluster.node(2).counters().syncs_refused, refused + 1);

    _ = cluster.inject(2, 1, &sketch);
    assert_eq!(
        cluster.node(2).counters().syncs_refused,
        refused + 1,
        "this one was expected"
    );
}

#[test]
fn the_crash_of_a_member_at_the_highest_incarnation_is_detected_quickly_in_a_large_cluster() {
    let mut cluster = converged_cluster(1, &Config::lan(), 100);
    let death = claim(3, INCARNATION_MAX - 1, MemberState::Dead);
    _ = cluster.inject(3, 1, &forge(&Message::Nack { seq: 1 }, &[death]));
    cluster.run_for(S(10));
    assert_eq!(cluster.node(1).member(&3).unwrap().incarnation, INCARNATION_MAX);

    cluster.disconnect(3, S(2));
    cluster.run_for(S(40));
    assert_eq!(cluster.deaths(), [].into());

    cluster.crash(3);
    cluster.run_for(S(17));
    assert!(cluster.is_complete(), "{:?}", cluster.sizes());
}

#[test]
fn a_datagram_with_the_address_of_a_member_of_another_cluster_does_not_merge_the_two() {
    for message in [
        Message::Ping { seq: 1 },
        Message::Join { seq: 1 },
        // This message asks a node to show that it receives datagrams at its address.
        Message::Prove { seq: 1, echo: 1, to: 2 },
    ] {
        let mut cluster = converged_cluster(1, &Config::lan(), 5);
        cluster.start_and_join(&Config::lan(), 6..11);
        cluster.run_for(S(10));

        _ = cluster.inject(2, 7, &forge(&message, &[]));
        cluster.run_for(S(60));
        assert_eq!(cluster.sizes(), [5; 10], "{message:?}");
    }
}

#[test]
fn a_list_that_nobody_asked_for_adds_no_address_to_call() {
    let mut cluster = converged_cluster(1, &Config::lan(), 3);
    cluster.run_for(S(10));
    _ = cluster.inject(2, 1, &forge(&Message::Members, &[claim(99, 0, MemberState::Dead)]));
    let captured = cluster.capture(|cluster| cluster.run_for(S(60)));
    assert!(captured.iter().all(|datagram| datagram.to != 99));
}
