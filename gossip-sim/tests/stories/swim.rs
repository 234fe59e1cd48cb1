//! Tests the protocol of the SWIM paper (Das, Gupta, Motivala, DSN 2002), in which news travels only on probes and
//! their answers, and explains why a crash is first suspected later than the paper says.
//!
//! Let W be the time from a crash until some node pings the crashed node, in protocol periods. Each of the n = N − 1
//! survivors pings each member once in n periods, so P(W > t) = (1 − t/n)ⁿ, which tends to e^(−t).
//!
//! - The paper counts whole periods, which begin at the crash and are the same for all nodes. It ends its count with
//!   the period that contains the first ping. That is ⌈W⌉, whose mean tends to 1/(1 − 1/e) = 1.58.
//! - Real nodes begin their periods at unrelated moments. A node pings at the beginning of its own period, and suspects
//!   at the end of it. That is W + 1, whose mean is n/(n + 1) + 1 = 2 − 1/N.

use std::time::Duration;

use gossip_core::{Config, Fanout, MemberState};
use gossip_sim::NodeId;

use crate::{Cluster, converged_cluster, preloaded_cluster};

const PERIOD: Duration = Duration::from_secs(1);

/// The paper's mean time until the first detection in a large cluster, in periods.
const PUBLISHED_PERIODS: f64 = 1.0 / (1.0 - 1.0 / std::f64::consts::E);

/// The number of crashes behind each mean. A detection time has a standard deviation of at most one period, so the
/// standard error is at most 0.02.
const CRASHES: u64 = 2_500;

/// Three standard errors, in periods.
const TOLERANCE: f64 = 0.06;

#[test]
fn a_crash_is_first_suspected_after_two_periods_less_one_nth() {
    for size in [4, 8] {
        let periods = first_detections(size, begin_periods_at_random);

        assert_near(mean(&periods), 2.0 - 1.0 / f64::from(size));
    }
}

#[test]
fn the_same_crashes_take_the_published_time_if_whole_periods_are_counted_from_the_crash() {
    let size = 64;
    let periods = first_detections(size, begin_periods_at_random);
    assert_near(mean(&periods), 2.0 - 1.0 / f64::from(size));

    // The unanswered ping was sent one period before the suspicion.
    let count_as_the_paper = |detection: &f64| (detection - 1.0).ceil().max(1.0);
    let whole_periods: Vec<f64> = periods.iter().map(count_as_the_paper).collect();
    assert_near(mean(&whole_periods), PUBLISHED_PERIODS);
}

#[test]
fn nodes_whose_periods_all_begin_at_the_crash_take_the_published_time() {
    let periods = first_detections(64, begin_periods_together);

    assert_near(mean(&periods), PUBLISHED_PERIODS);
}

#[test]
fn an_event_reaches_all_nodes_without_a_datagram_of_its_own() {
    let size = 32;
    let mut cluster = preloaded_cluster(1, &swim_config(), size);
    cluster.run_for(PERIOD);

    let event = cluster.start_event(1, b"news");
    let periods = 20;
    let datagrams = cluster.capture(|cluster| cluster.run_for(PERIOD * periods));

    cluster.assert_delivered_once(event);
    // Each node sends one ping in a period, and each ping gets one answer.
    assert_eq!(datagrams.len() as u32, 2 * size * periods);
}

#[test]
fn nodes_join_leave_and_are_declared_dead_without_gossip_calls() {
    let mut cluster = converged_cluster(2, &swim_config(), 8);

    cluster.leave(3);
    cluster.run_for(PERIOD);
    assert!(cluster.has_left(3));
    assert!(cluster.run_until(PERIOD * 10, Cluster::is_complete).is_some());
    assert!(cluster.deaths().is_empty());

    cluster.crash(5);
    assert!(cluster.run_until(PERIOD * 30, Cluster::is_complete).is_some());
    assert_eq!(cluster.deaths().len(), 6);
}

/// Returns the protocol of the paper, without gossip calls, anti-entropy and Lifeguard's extensions.
fn swim_config() -> Config {
    Config {
        fanout: Fanout::Fixed(0),
        sync_interval: Duration::ZERO,
        probe_interval: PERIOD,
        probe_timeout: PERIOD / 3,
        probe_timeout_min: PERIOD / 3,
        probe_pings: 1,
        suspicion_max_multiplier: 1,
        awareness_max: 0,
        ..Config::lan()
    }
}

/// Lets one node crash in each of many clusters, right after `prepare`. Returns for each crash the number of periods
/// until any node suspects the crashed one.
fn first_detections(size: NodeId, prepare: fn(&mut Cluster)) -> Vec<f64> {
    let detect_crash = |seed: u64| {
        let mut cluster = preloaded_cluster(seed, &swim_config(), size);
        prepare(&mut cluster);

        let crashed_at = cluster.now();
        cluster.crash(1 + (seed % u64::from(size)) as NodeId);
        let is_suspected = |cluster: &Cluster| first_suspicion(cluster).is_some();
        cluster.run_until_every(PERIOD, PERIOD * 30, is_suspected);

        let suspected_at = first_suspicion(&cluster).expect("a node probes the crashed one");
        (suspected_at - crashed_at).div_duration_f64(PERIOD)
    };

    (0..CRASHES).map(detect_crash).collect()
}

/// Runs until all nodes have begun to probe, each at the random phase that it drew at its start.
fn begin_periods_at_random(cluster: &mut Cluster) {
    cluster.run_for(PERIOD);
}

/// Makes the periods of all nodes begin together, and runs until just before they do.
fn begin_periods_together(cluster: &mut Cluster) {
    // A node that has missed a whole period begins a new one as soon as it runs again.
    let pause = PERIOD * 3;
    for id in cluster.ids().collect::<Vec<_>>() {
        cluster.pause(id, pause);
    }

    cluster.run_for(pause - Duration::from_micros(1));
}

/// Returns the time at which a node first suspected another.
fn first_suspicion(cluster: &Cluster) -> Option<Duration> {
    let changes = cluster.observer().hosts().flat_map(|(_, journal)| &journal.changes);
    let suspicions = changes.filter(|(_, _, state)| *state == MemberState::Suspect);
    suspicions.map(|&(at, _, _)| at).min()
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

#[track_caller]
fn assert_near(measured: f64, expected: f64) {
    println!("measured {measured:.3} periods, expected {expected:.3}");
    assert!((measured - expected).abs() < TOLERANCE, "{measured} is not {expected}");
}
