//! Bounds the worst cases of the protocol: the slowest events under loss, the slowest detections in small clusters, and
//! false deaths.
//!
//! Many expected figures are exact, because the simulation is deterministic.

use std::time::Duration;

use gossip_core::{Config, MemberState};
use gossip_sim::NodeId;

use crate::{Cluster, preloaded_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// Spreads 40 events of 64 bytes in each of `clusters` clusters, one every 2 s, under 20 % loss. Returns the 99th
/// percentile and the maximum of the milliseconds until all nodes had an event, and the bytes per node and event.
fn measure_spread(size: NodeId, clusters: u64) -> (u128, u128, u64) {
    let mut times = Vec::new();
    let mut bytes = 0;
    for seed in 0..clusters {
        let mut cluster = preloaded_cluster(seed, &Config::lan(), size);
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

#[test]
fn under_loss_no_event_waits_for_a_probe() {
    assert_eq!(measure_spread(99, 5), (30, 56, 936));
}

#[test]
#[ignore = "takes minutes: .ci/long library/tail"]
fn the_tail_of_1200_events_is_short_at_each_size() {
    // The bounds of the bytes are a twentieth above the measured ones, rounded up.
    for (size, bytes_max) in [(99, 981), (100, 1_310), (1_000, 1_721)] {
        let (p99_ms, slowest_ms, bytes) = measure_spread(size, 30);
        println!("{size} nodes: 99 % within {p99_ms} ms, slowest {slowest_ms} ms, {bytes} bytes");
        assert!(p99_ms <= 150 && slowest_ms <= 500 && bytes <= bytes_max, "{size} nodes");
    }
}

#[test]
fn a_slow_path_costs_one_repetition_once_it_is_measured() {
    let mut cluster = preloaded_cluster(1, &Config::lan(), 50);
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
fn detection_times(size: NodeId, crashes: NodeId) -> (u128, u128) {
    let took = |seed| {
        let mut cluster = preloaded_cluster(seed, &Config::lan(), size);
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
    let times = [(3, 1), (3, 2), (5, 2), (6, 3)].map(|(size, crashes)| detection_times(size, crashes));
    assert_eq!(times, [(4471, 6746), (7631, 10_961), (7349, 12_091), (13_565, 23_093)]);
}

/// Returns the number of false deaths in `clusters` clusters that each run for half an hour.
fn false_deaths(size: NodeId, loss: f64, clusters: u64) -> usize {
    let count = |seed| {
        let mut cluster = preloaded_cluster(seed, &Config::lan(), size);
        cluster.set_loss(loss);
        cluster.run_for(S(1_800));
        let changes = cluster.up().flat_map(|(_, host)| &host.journal.changes);
        changes.filter(|(.., state)| *state == MemberState::Dead).count()
    };

    (0..clusters).map(count).sum()
}

#[test]
fn three_members_declare_no_more_live_ones_dead_under_loss() {
    assert_eq!(false_deaths(3, 0.7, 4), 25);
}

#[test]
#[ignore = "takes minutes: .ci/long library/tail"]
fn false_deaths_in_twenty_hours_stay_rare() {
    // The bounds are a tenth above the measured numbers, rounded up.
    for (size, loss, deaths_max) in [
        (3, 0.5, 0),
        (3, 0.6, 15),
        (3, 0.7, 255),
        (5, 0.5, 0),
        (5, 0.6, 6),
        (5, 0.7, 171),
    ] {
        let deaths = false_deaths(size, loss, 40);
        println!("{size} nodes, loss {loss}: {deaths} false deaths");
        assert!(deaths <= deaths_max, "{size} nodes, loss {loss}");
    }
}
