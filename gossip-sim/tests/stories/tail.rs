//! Compares the worst cases of the present protocol with those of release 0.1.2 (commit a4a1164), which nodes can
//! emulate: the slowest events under loss, the slowest detections in small clusters, and false deaths.
//!
//! Many expected figures are exact, because the simulation is deterministic. A cluster is *complete* if every live node
//! sees exactly the live nodes.

use std::time::Duration;

use gossip_core::{Config, MemberState};
use gossip_sim::NodeId;

use crate::{Cluster, preloaded_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// Starts nodes that know each other. With `is_old`, they emulate release 0.1.2.
fn cluster_of_release(seed: u64, size: NodeId, is_old: bool) -> Cluster {
    let mut cluster = preloaded_cluster(seed, &Config::lan(), size);
    if is_old {
        (1..=size).for_each(|id| cluster.emulate_a4a1164(id));
    }
    cluster
}

/// Spreads 40 events of 64 bytes in each of `clusters` clusters, one every 2 s, under 20 % loss. Returns the 99th
/// percentile and the maximum of the milliseconds until all nodes had an event, and the bytes per node and event.
/// `emulate` is called for each node before the first event.
fn measure_spread(size: NodeId, clusters: u64, emulate: fn(&mut Cluster, NodeId)) -> (u128, u128, u64) {
    let mut times = Vec::new();
    let mut bytes = 0;
    for seed in 0..clusters {
        let mut cluster = preloaded_cluster(seed, &Config::lan(), size);
        (1..=size).for_each(|id| emulate(&mut cluster, id));
        cluster.set_loss(0.2);

        let mut started = std::collections::BTreeMap::new();
        for turn in 0..40 {
            let id = cluster.start_event(1 + turn * 7 % size, &[7; 64]);
            started.insert(id, (cluster.now(), Duration::ZERO));
            cluster.run_for(S(2));
        }

        bytes += cluster.stats().bytes;
        cluster.run_for(S(10));

        for delivery in cluster.up().flat_map(|(_, host)| &host.journal.delivered) {
            let (start, took) = started.get_mut(&delivery.id).unwrap();
            *took = (*took).max(delivery.at - *start);
        }
        started.keys().for_each(|&id| cluster.assert_delivered_once(id));
        times.extend(started.values().map(|(_, took)| took.as_millis()));
    }

    times.sort_unstable();
    let p99_ms = times[times.len() * 99 / 100 - 1];
    let slowest_ms = times[times.len() - 1];
    (p99_ms, slowest_ms, bytes / u64::from(size) / times.len() as u64)
}

/// Returns whether the result `new` of `measure_spread` is fast enough, and costs at most 10 % more bytes than `old`.
fn is_tail_short(old: (u128, u128, u64), new: (u128, u128, u64)) -> bool {
    let (_, _, old_bytes) = old;
    let (p99_ms, slowest_ms, new_bytes) = new;
    p99_ms <= 150 && slowest_ms <= 500 && new_bytes * 100 <= old_bytes * 110
}

#[test]
fn under_loss_no_event_waits_for_a_probe() {
    let old = measure_spread(99, 5, Cluster::emulate_a4a1164);
    let of_0_1_3 = measure_spread(99, 5, Cluster::emulate_0_1_3);
    let new = measure_spread(99, 5, |_, _| {});

    assert_eq!([old, of_0_1_3, new], [(219, 1670, 929), (56, 56, 981), (30, 56, 936)]);
    assert!(is_tail_short(old, new));
}

#[test]
#[ignore = "takes minutes: .ci/long library/tail"]
fn the_tail_of_1200_events_is_short_at_each_size() {
    for size in [99, 100, 1_000] {
        let old = measure_spread(size, 30, Cluster::emulate_a4a1164);
        let new = measure_spread(size, 30, |_, _| {});
        println!("{size} nodes: 99 %, slowest, bytes: {new:?}; release a4a1164: {old:?}");
        assert!(is_tail_short(old, new), "{size} nodes");
    }
}

#[test]
fn a_slow_path_costs_one_repetition_once_it_is_measured() {
    let mut cluster = cluster_of_release(1, 50, false);
    cluster.set_latency(gossip_sim::Latency::Uniform { min: MS(60), max: MS(60) });
    // Starts this many events, and counts the datagrams that repeat an event to a member that has not confirmed it yet.
    let mut repeated = |events| {
        let before: u64 = cluster.up().map(|(_, host)| host.node.counters().events_repeated).sum();
        for _ in 0..events {
            cluster.start_event(1, b"event");
            cluster.run_for(S(2));
        }
        let after: u64 = cluster.up().map(|(_, host)| host.node.counters().events_repeated).sum();
        after - before
    };

    assert!(repeated(3) > 3 * 50);
    assert!(repeated(10) <= 10 * 50);
}

/// Returns the median and the longest time until all survivors have declared all crashed nodes dead, in milliseconds.
fn detection_times(size: NodeId, crashes: NodeId, is_old: bool) -> (u128, u128) {
    let took = |seed| {
        let mut cluster = cluster_of_release(seed, size, is_old);
        cluster.run_for(S(10) + MS(37 * seed));
        (1..=crashes).for_each(|id| cluster.crash(id));
        cluster.run_until(S(60), Cluster::is_complete).unwrap().as_millis()
    };

    let mut times: Vec<_> = (0..100).map(took).collect();
    times.sort_unstable();
    (times[50], times[99])
}

#[test]
fn suspects_are_not_expected_to_confirm_each_other() {
    let times = [(3, 1), (3, 2), (5, 2), (6, 3)]
        .map(|(size, crashes)| [true, false].map(|is_old| detection_times(size, crashes, is_old)));
    assert_eq!(
        times,
        // Each row has the (median, longest) times of the old release and of the present protocol.
        [
            [(4471, 6746); 2],
            [(21_631, 24_961), (7631, 10_961)],
            [(8947, 12_945), (7349, 12_091)],
            [(13_651, 23_093), (13_565, 23_093)]
        ]
    );
}

/// Returns the number of false deaths in `clusters` clusters that each run for half an hour: first with release 0.1.2,
/// then with the present protocol.
fn false_deaths(size: NodeId, loss: f64, clusters: u64) -> [usize; 2] {
    let count = |seed, is_old| {
        let mut cluster = cluster_of_release(seed, size, is_old);
        cluster.set_loss(loss);
        cluster.run_for(S(1_800));
        let changes = cluster.up().flat_map(|(_, host)| &host.journal.changes);
        changes.filter(|(.., state)| *state == MemberState::Dead).count()
    };

    [true, false].map(|is_old| (0..clusters).map(|seed| count(seed, is_old)).sum())
}

#[test]
fn three_members_declare_no_more_live_ones_dead_under_loss() {
    assert_eq!(false_deaths(3, 0.7, 4), [25, 25]);
}

#[test]
#[ignore = "takes minutes: .ci/long library/tail"]
fn false_deaths_in_twenty_hours_are_as_rare_as_before() {
    for (size, loss) in [(3, 0.7), (3, 0.5), (3, 0.6), (5, 0.5), (5, 0.6), (5, 0.7)] {
        let [old, new] = false_deaths(size, loss, 40);
        println!("{size} nodes, loss {loss}: {new} false deaths; release a4a1164: {old}");
        assert!(new <= old, "{size} nodes, loss {loss}");
    }
}
