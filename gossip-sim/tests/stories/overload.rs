//! Tests that at any load, every event that its origin has accepted is either delivered or reported as missed.
//!
//! An origin refuses new events while too many of its events are unconfirmed. It polls the members for confirmations,
//! and resends the events that they lack.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use gossip_core::raw::{Command, Request};
use gossip_core::{Bytes, CommandError, Config, Event, EventOptions, Priority, QueryOptions};
use gossip_sim::{Latency, Network, NodeId, Restart};

use crate::{Cluster, converged_cluster, start_newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// Lets each origin start `count` events of `len` bytes, as fast as it accepts them. Returns the time that this took.
pub(crate) fn flood(cluster: &mut Cluster, origins: RangeInclusive<NodeId>, count: usize, len: usize) -> Duration {
    let began = cluster.now();
    let mut pending = origins.map(|origin| (origin, count)).collect::<Vec<_>>();

    while !pending.is_empty() {
        for (origin, remaining) in &mut pending {
            while *remaining > 0 && cluster.command(*origin, Command::raw_event(&vec![7; len])).is_ok() {
                *remaining -= 1;
            }
        }
        pending.retain(|&(_, remaining)| remaining > 0);
        cluster.run_for(MS(5));
        assert!(cluster.now() - began < S(50), "still to be accepted: {pending:?}");
    }

    cluster.now() - began
}

/// Returns how many events of the origin `from` a node has delivered, and how many it has reported as missed. Asserts
/// that it delivered none twice.
pub(crate) fn delivered_and_missed(cluster: &Cluster, node: NodeId, from: NodeId) -> (usize, u64) {
    let journal = cluster.journal(node);
    let ids: Vec<_> = journal
        .delivered
        .iter()
        .map(|delivery| delivery.id)
        .filter(|id| id.origin == from as u16)
        .collect();
    assert_eq!(
        ids.iter().collect::<BTreeSet<_>>().len(),
        ids.len(),
        "duplicates at node {node}"
    );

    let missed = journal.events.iter().map(|event| match *event {
        Event::EventsMissed { origin, count, .. } if origin == from as u16 => count,
        _ => 0,
    });
    (ids.len(), missed.sum())
}

/// Asserts that every running node has delivered `count` events of each other origin, and has missed none.
pub(crate) fn assert_all_delivered(cluster: &Cluster, origins: RangeInclusive<NodeId>, count: usize) {
    for origin in origins {
        for node in cluster.ids_up().filter(|&node| node != origin) {
            assert_eq!(
                delivered_and_missed(cluster, node, origin),
                (count, 0),
                "from {origin} at {node}"
            );
        }
    }
}

#[test]
fn a_burst_is_paced_to_one_store_per_round_and_arrives_whole() {
    for (size, len) in [(3, 400), (30, 100), (10, 1_000)] {
        let mut cluster = converged_cluster(1, &Config::lan(), size);
        assert!(flood(&mut cluster, 1..=1, 4_000, len) < MS(700));
        cluster.run_for(MS(400));
        assert_all_delivered(&cluster, 1..=1, 4_000);
        assert!(cluster.up().all(|(_, host)| host.node.counters().suspicions == 0));
    }
}

#[test]
fn many_origins_lose_nothing_although_the_store_forgets_identities() {
    let config = Config {
        events_max: 128,
        event_ids_max: 512,
        ..Config::lan()
    };
    let mut cluster = converged_cluster(2, &config, 20);
    flood(&mut cluster, 1..=20, 300, 100);
    cluster.run_for(S(100));
    assert_all_delivered(&cluster, 1..=20, 300);
}

#[test]
fn a_burst_arrives_whole_on_bad_networks() {
    for network in [
        Network { loss: 0.3, ..Network::default() },
        Network { mtu: 600, ..Network::default() },
        Network {
            duplicate: 0.3,
            ..Network::with_latency(Latency::Uniform { min: MS(80), max: MS(140) })
        },
    ] {
        let mut cluster = converged_cluster(3, &Config::lan(), 6);
        cluster.set_network(network);

        flood(&mut cluster, 1..=2, 2_000, 100);
        cluster.run_for(S(20));
        assert_all_delivered(&cluster, 1..=2, 2_000);
    }
}

#[test]
fn repairs_back_off_on_a_path_that_drops_them_and_resume_when_it_is_mended() {
    let mut cluster = converged_cluster(13, &Config::lan(), 2);
    cluster.set_network(Network { mtu: 600, ..Network::default() });

    flood(&mut cluster, 1..=1, 1_000, 1_000);
    cluster.run_for(S(20));

    assert_eq!(
        cluster.node(1).counters().events_resent,
        458,
        "soon each repair has one datagram, not 48"
    );
    assert!(cluster.node(1).members_unconfirmed().eq([2]));

    cluster.set_network(Network::default());
    cluster.run_for(S(1));
    assert_all_delivered(&cluster, 1..=1, 1_000);
}

#[test]
fn a_single_event_survives_the_flood_of_another_origin() {
    let mut cluster = converged_cluster(4, &Config::lan(), 12);
    for _ in 0..5 {
        flood(&mut cluster, 1..=1, 1_000, 100);
        cluster.start_event(2, b"rare");
    }
    cluster.run_for(S(10));
    assert_all_delivered(&cluster, 2..=2, 5);
}

#[test]
fn events_after_a_flood_are_prompt_and_confirmed() {
    let mut cluster = converged_cluster(12, &Config::lan(), 10);

    flood(&mut cluster, 1..=1, 3_000, 400);
    cluster.run_for(S(1));

    let event = cluster.start_event(1, b"after");
    assert!(
        cluster
            .run_until(MS(500), |cluster| cluster.informed(event) == 10)
            .is_some()
    );

    cluster.run_for(S(3));
    assert_eq!(cluster.node(1).events_unconfirmed(), 0);
}

#[test]
fn a_full_window_refuses_events_but_not_more_urgent_ones() {
    let mut cluster = converged_cluster(5, &Config::lan(), 3);
    // The window of unconfirmed events has room for 1,024.
    (0..1_024).for_each(|_| _ = cluster.start_event(1, b"event"));

    assert_eq!(
        cluster.command(1, Command::raw_event(b"event")),
        Err(CommandError::NoRoom.into())
    );
    cluster.start_event_with(
        1,
        b"urgent",
        EventOptions { priority: Priority::Urgent, lifetime: None },
    );
    cluster.run_for(S(1));
    assert_all_delivered(&cluster, 1..=1, 1_025);
}

#[test]
fn light_load_needs_no_polls_and_a_single_node_never_refuses() {
    let mut cluster = converged_cluster(6, &Config::lan(), 10);
    for second in 0..200 {
        cluster.start_event(1 + second % 3, b"event");
        cluster.run_for(S(1));
    }

    assert!(cluster.up().all(|(_, host)| host.node.counters().event_polls == 0));
    // 5 ms are a single pass of `flood`, so the lone node has accepted all events at once.
    assert_eq!(
        flood(&mut converged_cluster(6, &Config::lan(), 1), 1..=1, 5_000, 10),
        MS(5)
    );
}

#[test]
fn an_absent_member_reports_exactly_what_it_missed() {
    // `expected` has the numbers of delivered and of missed events. After a short absence, the others still keep the
    // last 1,024 events.
    for (absence, expected) in [(31, (1_024, 476)), (200, (0, 1_500)), (4_000, (0, 1_500))] {
        let mut cluster = converged_cluster(7, &Config::lan(), 5);
        cluster.disconnect(5, S(absence));

        for number in 0..1_500 {
            cluster.start_event(1, b"event");
            if number < 10 {
                let query = Command::StartQuery {
                    payload: Bytes::new(),
                    deadline: S(1),
                    options: QueryOptions::default(),
                };
                cluster.command(1, query).unwrap();
            }
            cluster.run_for(MS(20));
        }
        cluster.run_for(S(absence));

        assert_eq!(
            (
                delivered_and_missed(&cluster, 4, 1),
                delivered_and_missed(&cluster, 5, 1)
            ),
            ((1_500, 0), expected),
            "after {absence} s"
        );
        assert_eq!(cluster.node(5).counters().events_missed, expected.1);
    }
}

#[test]
fn new_and_restarted_members_report_nothing_from_before_their_start() {
    let mut cluster = converged_cluster(8, &Config::lan(), 4);
    cluster.crash(4);
    flood(&mut cluster, 1..=2, 3_000, 10);
    start_newcomer(&mut cluster, 5, &Config::lan(), &[3]);
    cluster.restart(4, &Restart::FromSnapshot).unwrap();
    cluster.run_for(S(1));

    flood(&mut cluster, 1..=2, 2_000, 10);
    cluster.run_for(S(200));

    for (node, origin) in [(4, 1), (4, 2), (5, 1), (5, 2)] {
        assert!(
            matches!(delivered_and_missed(&cluster, node, origin), (2_000.., 0)),
            "from {origin} at {node}"
        );
    }
}

#[test]
fn a_member_that_only_others_reach_delays_the_origin_once_and_reports_its_holes() {
    let mut cluster = converged_cluster(9, &Config::lan(), 5);
    // Only node 4 reaches node 5, and node 1 reaches neither. So no helper can relay from node 1 to node 5.
    cluster.block(&[1, 2, 3], &[5]);
    cluster.block(&[1], &[4]);

    assert_eq!(flood(&mut cluster, 1..=1, 8_000, 400).as_secs(), 11);
    cluster.run_for(S(100));
    let (delivered, missed) = delivered_and_missed(&cluster, 5, 1);
    assert!(missed > 0);

    cluster.unblock_all();
    cluster.run_for(S(20));
    assert_eq!(
        delivered_and_missed(&cluster, 5, 1),
        (delivered, 8_000 - delivered as u64)
    );
}

#[test]
fn after_a_flush_all_members_have_the_events_with_their_stamps() {
    let mut cluster = converged_cluster(11, &Config::lan(), 8);
    let longest = vec![0; gossip_core::event_payload_max::<u16>(&Config::lan())];

    for _ in 0..200 {
        cluster.request(1, Request::Stamp { stamp: u64::MAX }).unwrap();
        cluster.start_event(1, &longest);
    }

    // A flush asks all members to confirm the node's events, and resends the events that they lack.
    cluster.request(1, Request::Flush).unwrap();
    assert!(
        cluster
            .run_until(MS(100), |cluster| cluster.node(1).events_unconfirmed() == 0)
            .is_some()
    );

    assert_all_delivered(&cluster, 1..=1, 200);
    let stamps = cluster
        .journal(8)
        .events
        .iter()
        .filter(|event| matches!(event, Event::Stamp { stamp: u64::MAX, .. }));
    assert_eq!(stamps.count(), 200);
}
