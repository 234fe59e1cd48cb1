//! Tests in simulated clusters that the nodes' network coordinates predict the round-trip times between them.

use std::time::Duration;

use gossip_core::{Config, Coordinate};
use gossip_sim::{Journal, Latency, NodeId};

use crate::{Cluster, start_newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Returns a configuration in which coordinates are switched on.
fn with_coordinates() -> Config {
    Config { coordinates_max: 256, ..Config::lan() }
}

/// Returns the one-way latency between two nodes in microseconds. The nodes are in four regions that are up to 60 ms
/// apart, and each node has an access link of 0.3 to 4.7 ms.
fn latency_us(a: NodeId, b: NodeId) -> u64 {
    const REGIONS: [[u64; 4]; 4] = [[1, 20, 45, 60], [20, 1, 30, 55], [45, 30, 1, 40], [60, 55, 40, 1]];
    let access = |id: NodeId| 300 + u64::from(id * 7 % 12) * 400;
    REGIONS[a as usize % 4][b as usize % 4] * 1_000 + access(a) + access(b)
}

/// Returns the latency of `latency_us` as a duration.
fn regional_latency(a: NodeId, b: NodeId) -> Duration {
    Duration::from_micros(latency_us(a, b))
}

/// Returns the same latencies as `regional_latency`, except between nodes 1 and 5. Their latency is longer than the
/// path through any third node, which no coordinates can represent.
fn detour_latency(a: NodeId, b: NodeId) -> Duration {
    if a.min(b) == 1 && a.max(b) == 5 {
        Duration::from_millis(200)
    } else {
        regional_latency(a, b)
    }
}

/// Returns the relative errors of the predicted round-trip times of all pairs of nodes, in ascending order.
fn relative_errors(cluster: &Cluster, latency: fn(NodeId, NodeId) -> Duration) -> Vec<f64> {
    let coordinates: Vec<_> = cluster
        .up()
        .map(|(addr, host)| (addr, host.node.coordinate().expect("on")))
        .collect();
    let mut errors = Vec::new();
    for (i, (a, here)) in coordinates.iter().enumerate() {
        for (b, there) in &coordinates[..i] {
            let predicted = here.distance_to(there).as_secs_f64();
            let real = latency(*a, *b).as_secs_f64() * 2.0;
            errors.push((predicted - real).abs() / real);
        }
    }

    errors.sort_by(f64::total_cmp);
    errors
}

fn quantile(errors: &[f64], share: f64) -> f64 {
    errors[(errors.len() as f64 * share) as usize]
}

/// Starts a cluster with coordinates, whose network has the given latencies.
fn start_with_latency(seed: u64, size: NodeId, latency: fn(NodeId, NodeId) -> Duration) -> Cluster {
    let mut cluster = Cluster::new(seed, Journal::default());
    cluster.set_latency(Latency::Between(latency));
    cluster.start_and_join(&with_coordinates(), 1..size + 1);
    cluster
}

#[test]
fn after_a_hundred_probes_the_coordinates_predict_all_round_trips() {
    let mut cluster = start_with_latency(1, 48, regional_latency);
    cluster.run_for(S(5));
    let before = quantile(&relative_errors(&cluster, regional_latency), 0.5);

    cluster.run_for(S(95));
    let after = relative_errors(&cluster, regional_latency);
    let median = quantile(&after, 0.5);

    println!("median relative error {before:.3} after 5 probes, {median:.3} after 100");
    assert!(before > 0.3, "all began at the origin: {before}");
    assert!(median < 0.08, "{median}");
    assert!(cluster.deaths().is_empty());
}

#[test]
fn coordinates_stay_in_place_and_keep_their_accuracy() {
    let mut cluster = start_with_latency(2, 32, regional_latency);
    cluster.run_for(S(300));
    let coordinates = |cluster: &Cluster| -> Vec<Coordinate> {
        cluster
            .up()
            .map(|(_, host)| host.node.coordinate().expect("on"))
            .collect()
    };
    let early = coordinates(&cluster);

    cluster.run_for(S(1_200));
    let late = relative_errors(&cluster, regional_latency);
    let moved = early
        .iter()
        .zip(coordinates(&cluster))
        .map(|(early, late)| early.distance_to(&late))
        .max()
        .expect("many");

    println!(
        "median {:.3} after 1,500 probes; the farthest moved {moved:?} in 1,200",
        quantile(&late, 0.5)
    );
    assert!(quantile(&late, 0.5) < 0.03, "{}", quantile(&late, 0.5));
    assert!(moved < Duration::from_millis(40), "{moved:?}");
}

#[test]
fn an_impossible_triangle_does_little_harm() {
    let mut cluster = start_with_latency(3, 32, detour_latency);
    cluster.run_for(S(300));
    let pair_errors = relative_errors(&cluster, detour_latency);
    assert!(quantile(&pair_errors, 0.5) < 0.15, "{}", quantile(&pair_errors, 0.5));
}

#[test]
fn a_node_without_coordinates_ignores_those_of_others() {
    let mut cluster = Cluster::new(4, Journal::default());
    for addr in 1..=8 {
        let coordinates_max = if addr <= 4 { 16 } else { 0 };
        start_newcomer(
            &mut cluster,
            addr,
            &Config { coordinates_max, ..with_coordinates() },
            &[1],
        );
    }

    cluster.run_for(S(30));
    assert!(cluster.is_complete() && cluster.stats().refused == 0);
    for addr in 1..=8 {
        let node = cluster.node(addr);
        assert_eq!(node.coordinate().is_some(), addr <= 4);
        let known: Vec<u16> = (1..=8).filter(|other| node.coordinate_of(other).is_some()).collect();
        assert_eq!(
            known,
            if addr <= 4 { vec![1, 2, 3, 4] } else { Vec::new() },
            "at {addr}"
        );
    }

    cluster.crash(3);
    cluster.run_for(S(30));
    assert_eq!(cluster.node(1).coordinate_of(&3), None, "it is no longer a member");
}
