//! Compares simulated clusters with the preset `lab`, whose nodes all begin their rounds together, with the theory of
//! synchronous push-pull. Also tests two things that experiments rely on: anti-entropy can be switched off, and the
//! gossip about joins ends.

use std::time::Duration;

use gossip_core::Config;
use gossip_sim::NodeId;

use crate::preloaded_cluster;

/// Returns the number of rounds until all nodes know an event. Latencies are very short compared with a round.
fn real_rounds(seed: u64, size: NodeId) -> u32 {
    let mut cluster = preloaded_cluster(seed, &Config::lab(), size);
    cluster.run_for(Duration::from_millis(500));
    let next_round = cluster.clock(1) + Duration::from_millis(500);
    assert!(
        cluster
            .up()
            .all(|(_, host)| host.node.poll_timeout().is_some_and(|due| due <= next_round)),
        "all have the same phase"
    );

    let event = cluster.start_event(1, b"x");
    // Check half a second after each round, when all its calls and answers have arrived.
    let all_know = |cluster: &crate::Cluster| cluster.informed(event) == size as usize;
    let took = cluster.run_until_every(Duration::from_secs(1), Duration::from_secs(100), all_know);
    took.expect("all know it within a hundred rounds").as_secs() as u32
}

/// Simulates the theoretical model, and returns the rounds until all nodes know the event. In a round, every node calls
/// a random other node. If one of the two knew the event when the round began, both know it at the end (Karp,
/// Schindelhauer, Shenker, Vöcking, FOCS 2000).
///
/// With `fresh_answers`, the called node also answers with an event that it received in the same round, as real nodes
/// do. `random(n)` returns a random number below n.
fn model_rounds(size: usize, fresh_answers: bool, random: &mut impl FnMut(usize) -> usize) -> u32 {
    let mut informed = vec![false; size];
    informed[0] = true;
    let mut round = 0;

    while !informed.iter().all(|known| *known) {
        round += 1;
        let before = informed.clone();
        let called: Vec<usize> = (0..size).map(|caller| (caller + 1 + random(size - 1)) % size).collect();
        for (caller, &callee) in called.iter().enumerate() {
            informed[callee] |= before[caller];
        }

        let can_answer = if fresh_answers { informed.clone() } else { before };
        for (caller, &callee) in called.iter().enumerate() {
            informed[caller] |= can_answer[callee];
        }
    }

    round
}

#[test]
fn the_rounds_are_those_of_synchronous_push_pull() {
    use rand_core::{Rng as _, SeedableRng};
    let mut rng = rand_xoshiro::Xoshiro256PlusPlus::seed_from_u64(1);
    let mut random = |below: usize| (rng.next_u64() % below as u64) as usize;
    // Each pair is a cluster size and a number of runs. The first list is for a small test run, and the second for a
    // full one.
    let sizes = hearsay_testing::size(vec![(64, 60), (256, 40)], vec![(64, 60), (256, 40), (1_024, 20)]);

    for (size, runs) in sizes {
        let mean = |total: u32, runs: u32| f64::from(total) / f64::from(runs);
        let measured = mean((1..=runs).map(|seed| real_rounds(seed.into(), size)).sum(), runs);
        let [theory, fresh] = [false, true].map(|fresh| {
            mean(
                (0..200).map(|_| model_rounds(size as usize, fresh, &mut random)).sum(),
                200,
            )
        });

        // Of the calls that inform the called node, only some arrive before the call that it answers. The real number
        // therefore lies between the two models.
        let bracket = fresh - 0.3..theory + 0.3;
        assert!(
            bracket.contains(&measured),
            "{size} nodes: {measured} rounds, in theory {bracket:?}"
        );
        assert!(
            theory - measured < 1.2,
            "{size} nodes: {measured} rounds, in theory {theory}"
        );
    }
}

#[test]
fn a_sync_interval_of_zero_switches_anti_entropy_off() {
    let exchanges = |sync_interval| {
        let config = Config {
            strategy: gossip_core::Strategy::Push,
            sync_interval,
            ..Config::lab()
        };
        let mut cluster = preloaded_cluster(1, &config, 64);

        // There are two events, so that a caller with only one of them shows the called node a difference, which starts
        // anti-entropy.
        let events = [1, 2].map(|origin| cluster.start_event(origin, b"x"));
        cluster.run_for(Duration::from_secs(40));
        assert_eq!(events.map(|event| cluster.informed(event)), [64, 64]);
        cluster
            .ids()
            .map(|id| cluster.node(id).counters().syncs_opened)
            .sum::<u64>()
    };

    assert!(exchanges(Config::lab().sync_interval) > 0);
    assert_eq!(exchanges(Duration::ZERO), 0);
}

#[test]
fn the_news_of_joins_ends() {
    let mut cluster = crate::converged_cluster(1, &Config::lan(), 32);
    let pending = |cluster: &crate::Cluster| cluster.ids().any(|id| cluster.node(id).member_updates_pending() > 0);
    assert!(pending(&cluster));

    assert!(
        cluster
            .run_until(Duration::from_secs(30), |cluster| !pending(cluster))
            .is_some()
    );
    cluster.leave(7);
    assert!(pending(&cluster));
}
