//! Tests how nodes measure round-trip times and adapt the timing of their probes to them, and what they report about
//! failed probes.

use std::time::Duration;

use gossip_core::{Config, Event, MemberState};
use gossip_sim::{Addresses, Latency, NodeId};

use crate::{Cluster, converged_cluster, start_newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// Returns a configuration with a fixed probe timeout, with which nodes keep no round-trip times.
fn fixed_timeout_config() -> Config {
    let lan = Config::lan();
    Config { probe_timeout_min: lan.probe_timeout, ..lan }
}

/// Returns the one-way latency in a network in which node 8 is far away from all others.
fn far_node_latency(a: NodeId, b: NodeId) -> Duration {
    if a == 8 || b == 8 { MS(150) } else { MS(1) }
}

/// Crashes a member, and watches node 1 probe it. Returns the time from the first ping until helpers were asked, and
/// the time until the probe failed.
fn probe_timings(config: &Config) -> (Duration, Duration) {
    let mut cluster = converged_cluster(1, config, 4);
    cluster.run_for(S(30));
    cluster.crash(2);

    let mut probe_started = Duration::ZERO;
    let mut helpers_asked = None;
    for _ in 0..10_000 {
        let before = cluster.node(1).counters();
        cluster.run_for(MS(1));
        let counters = cluster.node(1).counters();
        let now = cluster.now();

        if counters.probes_failed > before.probes_failed {
            return (helpers_asked.expect("helpers are asked first"), now - probe_started);
        }
        if counters.probes > before.probes {
            probe_started = now;
        }
        if counters.probes_indirect > before.probes_indirect {
            helpers_asked = Some(now - probe_started);
        }
    }
    panic!("nobody noticed");
}

#[test]
fn helpers_are_asked_earlier_about_a_near_member_and_the_probe_ends_at_the_same_time() {
    assert_eq!(probe_timings(&fixed_timeout_config()), (MS(500), S(1)));

    // The round trip takes 2 ms, and the least margin is a quarter of 100 ms. The answer is therefore overdue after 27
    // ms, and helpers are asked after four times that time.
    let (asked, failed) = probe_timings(&Config::lan());
    assert!(
        (MS(107)..=MS(110)).contains(&asked) && failed == S(1),
        "{asked:?} {failed:?}"
    );
}

#[test]
fn a_far_member_is_not_pinged_again_before_its_answer_can_arrive() {
    // Returns the number of repeated pings in 70 seconds, and node 1's smoothed round-trip time to node 8.
    let retried = |config| {
        let mut cluster = converged_cluster(2, &config, 8);
        cluster.set_latency(Latency::Between(far_node_latency));
        cluster.run_for(S(60));

        let total_retries = |cluster: &Cluster| {
            cluster
                .up()
                .map(|(_, host)| host.node.counters().probes_retried)
                .sum::<u64>()
        };
        let before = total_retries(&cluster);
        cluster.run_for(S(70));
        assert!(cluster.deaths().is_empty());

        let smoothed = cluster.node(1).round_trip(&8);
        (total_retries(&cluster) - before, smoothed)
    };

    // Seven nodes probe node 8 ten times each, and node 8 sends 70 probes. That makes 140 round trips of 300 ms, each
    // with two unnecessary pings if the timeout is fixed.
    let (fixed, unmeasured) = retried(fixed_timeout_config());
    assert!((270..=290).contains(&fixed), "{fixed}");
    assert_eq!(unmeasured, None, "nothing is measured");

    let (adaptive, smoothed) = retried(Config::lan());
    assert_eq!(adaptive, 0);
    assert!(
        smoothed.is_some_and(|smoothed| smoothed.abs_diff(MS(300)) < MS(19)),
        "{smoothed:?}"
    );
}

#[test]
fn a_member_whose_latency_grows_is_not_suspected() {
    let mut cluster = converged_cluster(3, &Config::lan(), 8);
    cluster.run_for(S(60));

    cluster.set_latency(Latency::Between(|a, b| if a == 8 || b == 8 { MS(200) } else { MS(1) }));
    cluster.run_for(S(120));
    let suspected = |(.., state): &(_, _, MemberState)| *state == MemberState::Suspect;
    assert!(!cluster.up().any(|(_, host)| host.journal.changes.iter().any(suspected)));

    cluster.set_latency(Latency::Constant(MS(1)));
    cluster.run_for(S(240));
    let smoothed = cluster.node(1).round_trip(&8);
    assert!(
        smoothed.is_some_and(|smoothed| smoothed < MS(20)),
        "short again: {smoothed:?}"
    );
}

#[test]
fn round_trips_are_forgotten_with_the_member() {
    let mut cluster = converged_cluster(4, &Config::lan(), 8);
    cluster.run_for(S(30));
    assert!((2..=8).all(|addr| cluster.node(1).round_trip(&addr).is_some()));
    assert_eq!(cluster.node(1).round_trip(&1), None, "a node does not probe itself");

    cluster.crash(5);
    cluster.run_for(S(180));
    assert_eq!(cluster.node(1).round_trip(&5), None);

    // The new member takes the forgotten member's slot in the member table, and must not inherit its round-trip time.
    start_newcomer(&mut cluster, 9, &Config::lan(), &[1]);
    cluster.run_for(MS(10));
    let node = cluster.node(1);
    assert!(node.member(&9).is_some() && node.round_trip(&9).is_none());
}

#[test]
fn events_report_the_accusers_of_a_dead_member() {
    let mut cluster = converged_cluster(5, &Config::lan(), 16);
    cluster.crash(2);
    cluster.run_for(S(30));

    let mut first_accusers = 0;
    let mut confirmed = 0;
    for (id, host) in cluster.up() {
        let addr = u16::of(id);
        let mut accusers = Vec::new();
        let mut failed = false;
        for event in &host.journal.events {
            match *event {
                Event::ProbeFailed { addr: 2, helpers, nacks } => {
                    assert!(nacks <= helpers && helpers == 3);
                    failed = true;
                }
                Event::MemberChanged {
                    addr: 2,
                    state: MemberState::Suspect,
                    reported_by,
                    accuser,
                    ..
                } => {
                    let accuser = accuser.expect("somebody accuses");
                    assert_eq!(reported_by.is_none(), accuser == addr, "it detected that itself");
                    assert!(accuser != addr || failed, "node {addr} has a reason");
                    first_accusers += usize::from(accuser == addr);
                    accusers.push(accuser);
                }
                Event::SuspicionConfirmed { addr: 2, accuser, confirmations, .. } => {
                    assert!(!accusers.contains(&accuser));
                    accusers.push(accuser);
                    assert_eq!(usize::from(confirmations), accusers.len() - 1);
                }
                Event::MemberChanged {
                    addr: 2,
                    state: MemberState::Dead,
                    accuser,
                    confirmations,
                    ..
                } => {
                    assert_eq!(accuser, accusers.first().copied(), "at {addr}");
                    assert_eq!(usize::from(confirmations), accusers.len() - 1, "at {addr}");
                    confirmed += usize::from(confirmations);
                }
                _ => {}
            }
        }
    }

    assert!(
        first_accusers >= 1 && confirmed >= 15,
        "{first_accusers} suspected it first, {confirmed} confirmations"
    );
}
