//! Tests that traffic gets around a broken link through a third member. This covers resent events, queries, responses
//! and calls between applications. Also tests that long events reach members whose datagrams are too small to pass them
//! on.

use std::time::Duration;

use gossip_core::raw::{Command, Outcome, Request};
use gossip_core::wire::Message;
use gossip_core::{Bytes, CommandError, Config, Event, EventId, Key, Keyring, Plain, QueryOptions, event_payload_max};
use gossip_sim::NodeId;

use crate::hostile::forge;
use crate::overload::{assert_all_delivered, delivered_and_missed, flood};
use crate::{Cluster, converged_cluster, preloaded_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// Gives all nodes the same key. `plain` says how each node treats unencrypted datagrams.
fn encrypt(cluster: &mut Cluster, plain: impl Fn(NodeId) -> Plain) {
    for id in cluster.ids().collect::<Vec<_>>() {
        let keyring = Keyring::new(&[Key::new(1, [1; 32])]).unwrap().with_plain(plain(id));
        cluster
            .command(id, Command::SetKeyring { keyring: Some(keyring) })
            .unwrap();
    }
}

/// Makes all nodes answer queries, and starts a query at node `from`. It goes to `members`, or to all if that is
/// `None`.
fn start_query(cluster: &mut Cluster, from: NodeId, members: Option<&[u16]>) -> EventId<u16> {
    for id in cluster.ids().collect::<Vec<_>>() {
        cluster.set_answer(id, Some(b"here"));
    }
    if let Some(members) = members {
        // `Address` makes the next query go directly to these members, instead of being gossiped.
        cluster
            .request(from, Request::Address { members: members.to_vec() })
            .unwrap();
    }

    let query = Command::StartQuery {
        payload: "who?".into(),
        deadline: S(5),
        options: QueryOptions::default(),
    };
    let Ok(Outcome::Started(id)) = cluster.command(from, query) else {
        panic!("a query starts")
    };
    id
}

/// Returns the number of datagrams that all running nodes have relayed.
fn datagrams_relayed(cluster: &Cluster) -> u64 {
    cluster
        .up()
        .map(|(_, host)| host.node.counters().datagrams_relayed)
        .sum()
}

#[test]
fn a_burst_crosses_a_broken_link() {
    let longest = event_payload_max::<u16>(&Config::lan());
    // The largest cluster has 7 nodes in a small test run, and 12 in a full one.
    let largest = hearsay_testing::size(7, 12);

    // `cut` says how the link between nodes 2 and 3 is broken: 0 in both directions, 1 from 2 to 3, and 2 from 3 to 2.
    for (size, cut, len) in [
        (5, 0, 100),
        (5, 1, 100),
        (5, 2, 100),
        (3, 0, longest),
        (largest, 0, 100),
    ] {
        // Only the case with three nodes, which has the longest payload, is also run with encryption.
        let encryptions: &[bool] = if size == 3 { &[false, true] } else { &[false] };
        for &is_encrypted in encryptions {
            let mut cluster = converged_cluster(1, &Config::lan(), size);
            if is_encrypted {
                encrypt(&mut cluster, |_| Plain::Refused);
            }
            match cut {
                0 => cluster.block(&[2], &[3]),
                1 => cluster.block_one_way(&[2], &[3]),
                _ => cluster.block_one_way(&[3], &[2]),
            }

            let took = flood(&mut cluster, 2..=2, 4_000, len);
            assert!(took < MS(1_200), "{took:?} with {size} nodes, cut {cut}");

            cluster.run_for(S(3));
            assert_all_delivered(&cluster, 2..=2, 4_000);
            assert!(cluster.stats().largest <= Config::lan().datagram_max);
        }
    }
}

#[test]
fn a_burst_passes_helpers_with_a_smaller_datagram_max() {
    let mut cluster = converged_cluster(1, &Config::lan(), 5);
    let config = Box::new(Config { datagram_max: 1400, ..Config::lan() });
    cluster.command(2, Command::Reconfigure { config }).unwrap();
    cluster.block(&[2], &[3]);

    flood(&mut cluster, 2..=2, 4_000, 600);
    cluster.run_for(S(3));
    assert_all_delivered(&cluster, 2..=2, 4_000);
}

#[test]
fn the_direct_way_is_taken_again_while_the_load_lasts() {
    let mut cluster = converged_cluster(1, &Config::lan(), 5);
    cluster.block(&[2], &[3]);
    flood(&mut cluster, 2..=2, 4_000, 10);

    cluster.unblock_all();
    flood(&mut cluster, 2..=2, 50_000, 10);

    let before = datagrams_relayed(&cluster);
    flood(&mut cluster, 2..=2, 4_000, 10);
    assert!(before > 0 && datagrams_relayed(&cluster) == before);
}

#[test]
fn queries_and_responses_cross_a_broken_link() {
    for (members, count) in [(None, 99), (Some(&[3, 4][..]), 2)] {
        let mut cluster = preloaded_cluster(1, &Config::lan(), 100);
        cluster.block(&[2], &[3]);

        start_query(&mut cluster, 2, members);
        cluster.run_for(MS(1_100));
        // A node's journal lists the `answers` to its own queries, and under `asked` the queries that it received.
        assert_eq!(cluster.journal(2).answers.len(), count);

        cluster.run_for(S(5));
        assert_eq!(
            (
                cluster.journal(3).asked.len(),
                cluster.node(3).counters().responses_given_up
            ),
            (1, 0)
        );
    }
}

#[test]
fn a_query_to_one_member_takes_three_datagrams_and_one_round_trip() {
    let mut cluster = preloaded_cluster(1, &Config::lan(), 100);
    let sent = cluster.capture(|cluster| {
        // Only node 3 counts, because the other addressees are a duplicate, the origin itself and an unknown address.
        start_query(cluster, 2, Some(&[3, 3, 2, 999]));
        cluster.run_for(S(6));
    });

    let is_probe = |bytes: &[u8]| {
        let message = gossip_core::wire::decode::<u16>(bytes, Config::lan().cluster)
            .unwrap()
            .message;
        matches!(message, Message::Ping { .. } | Message::Ack { .. })
    };

    assert_eq!(sent.iter().filter(|datagram| !is_probe(&datagram.bytes)).count(), 3);
    let answered_at = cluster.journal(2).answers[0].0;
    assert_eq!(answered_at, MS(2));
    assert_eq!(cluster.up().map(|(_, host)| host.journal.asked.len()).sum::<usize>(), 1);
    let closed = |event: &Event<u16>| matches!(event, Event::QueryClosed { received: 1, answered: 1, members: 1, .. });
    assert!(cluster.journal(2).events.iter().any(closed));

    let too_many = Request::Address { members: (1..=17).collect() };
    assert_eq!(
        cluster.request(2, too_many),
        Err(CommandError::TooManyAddressees { max: 16 })
    );
}

#[test]
fn a_direct_query_is_delivered_once_under_loss() {
    let mut cluster = preloaded_cluster(1, &Config::lan(), 20);
    cluster.set_loss(0.2);

    for round in 1..=50 {
        start_query(&mut cluster, 2, Some(&[3, 4, 5]));
        cluster.run_for(S(6));
        assert_eq!([3, 4, 5].map(|id| cluster.journal(id).asked.len()), [round; 3]);
    }

    assert_eq!(
        (
            cluster.journal(2).answers.len(),
            cluster.node(2).counters().queries_dropped
        ),
        (3 * 50, 0)
    );
}

/// Returns the number of service messages, that is calls and their responses, that node `id` has received.
fn service_messages(cluster: &Cluster, id: NodeId) -> usize {
    cluster
        .journal(id)
        .events
        .iter()
        .filter(|event| matches!(event, Event::ServiceMessage { .. }))
        .count()
}

#[test]
fn a_repeated_call_and_its_response_pass_a_helper_unless_that_mixes_encrypted_and_plain_datagrams() {
    for (plain, expected) in [(Plain::Refused, 1), (Plain::Accepted, 0)] {
        let mut cluster = preloaded_cluster(1, &Config::lan(), 3);
        encrypt(&mut cluster, |id| if id == 1 { plain } else { Plain::Refused });
        cluster.block(&[2], &[3]);

        cluster
            .request(2, Request::RepeatService { to: 3, payload: Bytes::from("call") })
            .unwrap();
        cluster.run_for(MS(5));
        cluster
            .request(3, Request::SendService { to: 2, payload: Bytes::from("response") })
            .unwrap();
        cluster.run_for(MS(5));

        assert_eq!(
            [1, 2, 3].map(|id| service_messages(&cluster, id)),
            [0, expected, expected]
        );
    }
}

#[test]
fn only_live_members_send_relay_and_receive() {
    /// The message kind that asks a helper to pass a datagram on to the named peer.
    const RELAY: u8 = 132;
    /// The message kind with which a helper delivers a datagram from the named peer.
    const RELAYED: u8 = 133;

    // The inner datagrams, from their kind byte on: a `Ping` that carries a call, and a `Join`.
    let call = &[1, 0, 0, 0, 0, 0, 9, 4, 1, b'x'][..];
    let join = &[7, 0, 0, 0, 0, 0, 9][..];

    // Node 1 gets each message. Node 4 has left, and 9 is no member. `expected` has the numbers of relayed datagrams
    // and of delivered calls.
    for (from, kind, peer, inner, expected) in [
        (2, RELAY, 3, call, (1, 1)),
        (2, RELAYED, 3, call, (0, 1)),
        (9, RELAY, 3, call, (0, 0)),
        (2, RELAY, 9, call, (0, 0)),
        (2, RELAY, 2, call, (0, 0)),
        (2, RELAY, 4, call, (0, 0)),
        (9, RELAYED, 3, call, (0, 0)),
        (2, RELAYED, 9, call, (0, 0)),
        (2, RELAYED, 4, call, (0, 0)),
        (2, RELAYED, 3, join, (0, 0)),
    ] {
        let mut cluster = preloaded_cluster(1, &Config::lan(), 4);
        cluster.leave(4);
        cluster.run_for(S(2));

        // The body has a byte of flags, the peer's address in two bytes, and the inner datagram.
        let body = [&[0, 0, peer], inner].concat();
        cluster
            .inject(1, from, &forge(&Message::Extension { kind, body: &body }, &[]))
            .unwrap();
        cluster.run_for(MS(5));

        let delivered: usize = (1..=4).map(|id| service_messages(&cluster, id)).sum();
        assert_eq!(
            (datagrams_relayed(&cluster), delivered),
            expected,
            "{from} sends {kind} about {peer}"
        );
    }
}

#[test]
fn an_event_that_only_its_origin_can_send_reaches_all_members() {
    for size in [2, 5, 100] {
        let mut cluster = preloaded_cluster(1, &Config::lan(), size);
        let config = Box::new(Config { datagram_max: 1400, ..Config::lan() });
        cluster.command(1, Command::Reconfigure { config }).unwrap();
        cluster.run_for(S(5));

        cluster.start_event(1, &[7; 1200]);
        for time in [MS(500), S(100)] {
            cluster.run_for(time);
            assert!(
                (2..=size).all(|id| delivered_and_missed(&cluster, id, 1) == (1, 0)),
                "{size} nodes after {time:?}"
            );
        }
        assert_eq!(cluster.node(2).counters().events_too_long, 1);
    }
}
