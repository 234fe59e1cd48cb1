//! Tests failure detection in simulated clusters with crashes, pauses, partitions and damaged datagrams.

use std::time::Duration;

use gossip_core::{Config, Event, MemberState};
use gossip_sim::NodeId;

use crate::{Cluster, converged_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;

#[test]
fn every_survivor_detects_a_crash_and_there_are_no_false_deaths() {
    for (seed, size) in [(1, 3), (2, 8), (3, 32), (4, 64)] {
        let mut cluster = converged_cluster(seed, &Config::lan(), size);

        cluster.crash(2);
        let took = cluster.run_until(S(60), Cluster::is_complete);
        assert!(took.is_some(), "{size} nodes: {:?}", cluster.sizes());

        cluster.run_for(S(20));
        assert!(
            cluster.deaths().iter().all(|&(_, dead)| dead == 2),
            "{:?}",
            cluster.deaths()
        );
        assert_eq!(cluster.deaths().len(), size as usize - 1);
    }
}

#[test]
fn a_crash_is_not_declared_before_the_shortest_suspicion() {
    // With a multiplier of 4, 10 nodes and a protocol period of 1 s, a confirmed suspicion lasts 4 s. The failed probe
    // before it takes at least one more protocol period.
    let mut cluster = converged_cluster(5, &Config { suspicion_multiplier: 4, ..Config::lan() }, 10);
    cluster.crash(2);
    cluster.run_for(Duration::from_millis(4_900));
    assert!(cluster.deaths().is_empty());

    cluster.run_for(S(30));
    assert_eq!(cluster.deaths().len(), 9);
}

#[test]
fn helpers_without_an_answer_confirm_the_suspicion() {
    for seed in 0..16 {
        let mut cluster = converged_cluster(seed, &Config::lan(), 24);
        cluster.crash(2);

        let suspected = |cluster: &Cluster| {
            cluster.up().any(|(_, host)| {
                host.node
                    .member(&2)
                    .is_some_and(|member| member.state == MemberState::Suspect)
            })
        };
        cluster.run_until(S(30), suspected).expect("a node probes it");
        let took = cluster
            .run_until(S(60), Cluster::is_complete)
            .expect("all nodes learn of the death");

        assert!(
            cluster
                .up()
                .any(|(_, host)| host.node.counters().suspicions_corroborated > 0)
        );
        // The shortest suspicion lasts 3 s. The rest of the time is for the news to spread.
        assert!(took <= Duration::from_millis(3_800), "{took:?}");
    }
}

/// Crashes the nodes in `crashed`, and returns the longest time, over 500 seeds, until all survivors know of the
/// crashes.
fn slowest_detection(size: NodeId, crashed: &[NodeId]) -> Duration {
    let detect = |seed| {
        let mut cluster = converged_cluster(seed, &Config::lan(), size);
        crashed.iter().for_each(|&id| cluster.crash(id));
        cluster
            .run_until(S(60), Cluster::is_complete)
            .expect("all nodes learn of the deaths")
    };
    (0..500).map(detect).max().unwrap()
}

/// In a small cluster, many datagrams go to the suspect. If these datagrams use up the limited transmissions of a
/// suspicion, the survivors miss each other's confirmations and wait for up to 18 s.
///
/// The expected times are exact because the simulation is deterministic.
#[test]
fn in_a_small_cluster_the_confirmations_reach_the_survivors() {
    assert_eq!(
        [3, 4].map(|size| slowest_detection(size, &[size]).as_millis()),
        [5_914, 6_753]
    );
}

/// Datagrams to the other crashed member can use up the limited transmissions of a suspicion. With two of three
/// confirmations, a suspicion lasts 6 s.
#[test]
fn a_suspicion_that_reached_no_survivor_is_sent_again() {
    assert_eq!(slowest_detection(5, &[4, 5]).as_millis(), 12_043);
}

#[test]
fn a_node_that_receives_nothing_causes_no_false_deaths() {
    let mut cluster = converged_cluster(18, &Config::lan(), 24);
    let others: Vec<NodeId> = (2..=24).collect();

    // Node 1 can send but not receive. It accuses one member after another, but no helper agrees, and each member
    // refutes the accusation.
    cluster.block_one_way(&others, &[1]);
    cluster.run_for(S(20));

    assert!(cluster.node(1).counters().suspicions > 0);
    assert!(
        cluster.deaths().iter().all(|&(by, dead)| by == 1 || dead == 1),
        "{:?}",
        cluster.deaths()
    );
}

#[test]
fn a_pause_of_two_and_a_half_seconds_causes_no_death() {
    let mut cluster = converged_cluster(19, &Config::lan(), 32);

    for addr in 1..=12 {
        cluster.pause(addr, Duration::from_millis(2_500));
        cluster.run_for(S(5));
    }

    assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
    let refuted: u64 = cluster.up().map(|(_, host)| host.node.counters().refutations).sum();
    assert!(refuted >= 6, "{refuted} of 12 pauses caused suspicions");
}

#[test]
fn loss_causes_no_false_deaths() {
    let mut cluster = converged_cluster(6, &Config::lan(), 48);
    cluster.set_loss(0.1);
    cluster.run_for(S(120));
    assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
    assert!(
        cluster.up().any(|(_, host)| host.node.counters().probes_indirect > 0),
        "the loss had an effect"
    );
}

#[test]
fn a_pause_shorter_than_the_suspicion_causes_no_death() {
    let mut cluster = converged_cluster(7, &Config::lan(), 32);

    for addr in [3, 9, 17] {
        cluster.disconnect(addr, S(3));
    }
    cluster.run_for(S(30));

    assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
    assert!(cluster.is_complete());
    let suspected = cluster.up().any(|(_, host)| {
        host.journal
            .changes
            .iter()
            .any(|(.., state)| *state == MemberState::Suspect)
    });
    assert!(suspected, "the pause was noticed");
}

#[test]
fn after_a_long_pause_a_node_refutes_its_death() {
    let mut cluster = converged_cluster(8, &Config::lan(), 16);
    cluster.disconnect(5, S(40));
    cluster.run_for(S(39));
    assert_eq!(cluster.node(1).member(&5).unwrap().state, MemberState::Dead);
    assert!(
        !cluster.deaths().iter().any(|&(by, _)| by == 5),
        "a node that receives nothing accuses nobody"
    );

    assert!(
        cluster.run_until(S(15), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    let refuted = |event: &Event<u16>| matches!(event, Event::Refuted { .. });
    assert!(cluster.journal(5).events.iter().any(refuted));
}

#[test]
fn a_node_paused_for_an_hour_accuses_nobody() {
    let mut cluster = converged_cluster(9, &Config::lan(), 8);
    cluster.pause(5, S(3600));
    cluster.run_for(S(3600));
    cluster.run_for(S(30));
    assert!(cluster.is_complete(), "{:?}", cluster.sizes());
    assert!(
        !cluster.deaths().iter().any(|&(by, _)| by == 5),
        "{:?}",
        cluster.deaths()
    );
    // A stall is counted when a periodic timer is served much too late.
    assert_eq!(cluster.node(5).counters().stalls, 1);
}

#[test]
fn both_sides_of_a_healed_partition_meet_again() {
    let mut cluster = converged_cluster(10, &Config::lan(), 16);
    let (ours, theirs): (Vec<NodeId>, Vec<NodeId>) = (1..=16).partition(|addr| addr % 2 == 0);
    cluster.block(&ours, &theirs);
    cluster.run_for(S(40));
    assert!(cluster.sizes().iter().all(|&size| size == 8), "{:?}", cluster.sizes());

    cluster.unblock_all();
    assert!(
        cluster.run_until(S(20), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
}

#[test]
fn a_partition_longer_than_all_memory_heals_through_the_seeds() {
    let mut cluster = converged_cluster(11, &Config::lan(), 6);
    cluster.block(&[1, 2, 3], &[4, 5, 6]);
    cluster.run_for(S(200));
    assert!(cluster.node(1).member(&4).is_none(), "forgotten");

    cluster.unblock_all();
    assert!(
        cluster.run_until(S(60), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
}

#[test]
fn indirect_probes_go_around_a_one_way_link() {
    let mut cluster = converged_cluster(12, &Config::lan(), 8);
    cluster.block(&[2], &[3]);
    cluster.run_for(S(60));
    assert!(cluster.is_complete(), "{:?}", cluster.sizes());
    assert!(cluster.deaths().is_empty());
    assert!(cluster.up().any(|(_, host)| host.node.counters().probes_indirect > 0));
}

#[test]
fn damaged_datagrams_are_counted_and_change_nothing() {
    let mut cluster = converged_cluster(13, &Config::lan(), 3);
    let before = cluster.node(1).digest();

    // A plain datagram begins with `h` and the wire version. The third one is shorter than a header, and the fourth has
    // the unknown version 4.
    let datagrams: [&[u8]; 4] = [
        b"",
        &[0xff; 2000],
        b"h\x01\x00\x00",
        b"h\x04\x00\x00\x00\x00\x00\x00\x01",
    ];
    for bytes in datagrams {
        let to = 1;
        let from = 77;
        _ = cluster.inject(to, from, bytes);
    }

    let counters = cluster.node(1).counters();
    assert_eq!((counters.datagrams_foreign, counters.datagrams_other_version), (3, 1));
    assert_eq!(cluster.node(1).digest(), before);
}

#[test]
fn a_node_with_lower_health_still_asks_helpers_first() {
    // The node's first failed probe, with three silent helpers, raises its health score from 0 to 3 (higher is worse).
    // Its next timeout is therefore 2 s.
    let mut cluster = converged_cluster(14, &Config::lan(), 16);
    cluster.disconnect(1, S(12));
    let before = cluster.node(1).counters();

    for _ in 0..100 {
        cluster.run_for(Duration::from_millis(100));
        let counters = cluster.node(1).counters();
        let failed = counters.probes_failed - before.probes_failed;
        assert!(
            failed <= counters.probes_indirect - before.probes_indirect,
            "{failed} failed: {counters:?}"
        );
    }

    assert!(cluster.node(1).health_score() >= 3);
}

#[test]
fn a_few_survivors_detect_many_crashes() {
    for (seed, size) in [(15, 8), (16, 24)] {
        let mut cluster = converged_cluster(seed, &Config::lan(), size);
        (3..=size).for_each(|addr| cluster.crash(addr));
        assert!(
            cluster.run_until(S(300), Cluster::is_complete).is_some(),
            "{:?}",
            cluster.sizes()
        );
        cluster.run_for(S(20));
        assert!(
            cluster.deaths().iter().all(|&(_, dead)| dead > 2),
            "{:?}",
            cluster.deaths()
        );
    }
}
