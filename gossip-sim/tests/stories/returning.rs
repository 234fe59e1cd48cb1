//! Tests members that come back after a leave, a crash or a partition. The others must find them again, even without
//! seeds, and must report their restarts correctly.

use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::{Config, Event, MemberState};
use gossip_sim::{Journal, Restart};

use crate::{Cluster, converged_cluster, start_newcomer, suspend};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Starts three nodes. The second joins through the first, and the third through node `through`.
fn three_nodes(through: u32) -> Cluster {
    let mut cluster = Cluster::new(1, Journal::default());
    start_newcomer(&mut cluster, 1, &Config::lan(), &[]);
    start_newcomer(&mut cluster, 2, &Config::lan(), &[1]);
    cluster.run_for(S(1));
    start_newcomer(&mut cluster, 3, &Config::lan(), &[through]);
    cluster.run_for(S(60));
    cluster
}

#[test]
fn the_first_node_is_found_again_after_it_left_or_crashed_and_started_without_seeds() {
    for leaves in [true, false] {
        for gone in [2, 20, 120, 4_000] {
            let mut cluster = three_nodes(1);

            if leaves {
                cluster.leave(1);
                cluster.run_for(S(1));
            }
            cluster.crash(1);
            cluster.run_for(S(gone));

            cluster.restart(1, &Restart::Fresh).unwrap();
            cluster.join(1, &[]);

            let took = cluster.run_until(S(300), |cluster| cluster.sizes() == [3, 3, 3]);
            assert!(
                took.is_some_and(|took| took <= S(12)),
                "leaves: {leaves}, gone for {gone} s: {took:?}"
            );
        }
    }
}

#[test]
fn a_crashed_node_that_nobody_has_as_a_seed_is_found_again() {
    let mut cluster = three_nodes(2);

    cluster.leave(2);
    cluster.run_for(S(2));
    cluster.restart(2, &Restart::Fresh).unwrap();
    cluster.join(2, &[3]);
    cluster.run_for(S(60));
    assert_eq!(cluster.sizes(), [3, 3, 3]);

    cluster.crash(2);
    cluster.run_for(S(120));
    cluster.restart(2, &Restart::Fresh).unwrap();
    cluster.join(2, &[]);

    let took = cluster.run_until(S(300), |cluster| cluster.sizes() == [3, 3, 3]);
    assert!(took.is_some_and(|took| took <= S(12)), "{took:?}");
}

#[test]
fn two_sides_of_a_long_partition_meet_although_most_members_were_replaced() {
    for (seed, size) in hearsay_testing::size(vec![(1, 6), (2, 12)], vec![(1, 6), (2, 12), (3, 20)]) {
        let mut cluster = converged_cluster(seed, &Config::lan(), size);
        cluster.run_for(S(60));

        let half = size / 2;
        let mut ours: Vec<_> = (1..=half).collect();
        cluster.partition(&ours);
        cluster.run_for(S(3_600));

        // On each side, all members but one are replaced by members at other addresses.
        for old in (2..=half).chain(half + 2..=size) {
            let new = old + size;
            let seed = if old <= half { 1 } else { half + 1 };
            start_newcomer(&mut cluster, new, &Config::lan(), &[seed]);
            if old <= half {
                ours.push(new);
            }
            cluster.partition(&ours);
            cluster.run_for(S(5));
            cluster.crash(old);
            cluster.run_for(S(60));
        }

        cluster.unblock_all();
        let took = cluster.run_until(S(600), Cluster::is_complete);
        assert!(
            took.is_some_and(|took| took <= S(60)),
            "{size} nodes: {took:?}, {:?}",
            cluster.sizes()
        );
    }
}

#[test]
fn hundreds_of_short_lived_former_members_do_not_delay_those_that_were_there_for_long() {
    for (seed, workers) in hearsay_testing::size(vec![(1, 400)], vec![(1, 400), (2, 900)]) {
        let mut cluster = converged_cluster(seed, &Config::lan(), 4);

        for first in (1_000..1_000 + workers).step_by(50) {
            (first..first + 50).for_each(|id| start_newcomer(&mut cluster, id, &Config::lan(), &[1 + id % 4]));
            cluster.run_for(S(60));
            (first..first + 50).for_each(|id| cluster.crash(id));
            cluster.run_for(S(30));
        }

        cluster.partition(&[1, 2]);
        cluster.run_for(S(200));
        cluster.unblock_all();
        let met = cluster.run_until(S(900), Cluster::is_complete);
        assert!(
            met.is_some_and(|took| took <= S(60)),
            "{workers} workers: the sides met after {met:?}"
        );

        for (mode, seconds_max) in [(Restart::Fresh, 60), (Restart::FromSnapshot, 20)] {
            cluster.crash(4);
            cluster.run_for(S(20));
            cluster.restart(4, &mode).unwrap();
            cluster.join(4, &[]);
            let back = cluster.run_until(S(900), Cluster::is_complete);
            assert!(
                back.is_some_and(|took| took <= S(seconds_max)),
                "{workers} workers, {mode:?}: back after {back:?}"
            );
        }
    }
}

#[test]
fn a_member_restarted_without_seeds_is_back_within_ten_seconds_although_datagrams_are_lost() {
    for seed in 1..=30 {
        let mut cluster = converged_cluster(seed, &Config::lan(), 3);
        cluster.run_for(S(30));
        cluster.set_loss(0.1);

        cluster.crash(2);
        cluster.run_for(S(30));
        cluster.restart(2, &Restart::Fresh).unwrap();
        cluster.join(2, &[]);

        let took = cluster.run_until(S(60), Cluster::is_complete);
        assert!(took.is_some_and(|took| took <= S(10)), "seed {seed}: {took:?}");
    }
}

#[test]
fn a_member_whose_last_life_was_too_short_for_a_probe_is_found_again() {
    for seed in 1..=5 {
        let mut cluster = converged_cluster(seed, &Config::lan(), 20);
        cluster.run_for(S(60));

        for seeds in [&[1][..], &[]] {
            cluster.crash(2);
            cluster.run_for(S(100));
            cluster.restart(2, &Restart::Fresh).unwrap();
            cluster.join(2, seeds);
            let took = cluster.run_until(S(60), Cluster::is_complete);
            assert!(
                took.is_some_and(|took| took <= S(10)),
                "seed {seed}, {seeds:?}: {took:?}"
            );
        }
    }
}

#[test]
fn a_member_that_left_stays_gone_although_a_machine_was_suspended_meanwhile() {
    let mut cluster = converged_cluster(1, &Config::lan(), 4);
    cluster.run_for(S(60));

    suspend(&mut cluster, 4, S(90));
    cluster.leave(3);
    cluster.run_for(S(2));
    cluster.crash(3);
    cluster.run_for(S(200));

    for id in [1, 2] {
        let changes: Vec<_> = cluster
            .journal(id)
            .changes
            .iter()
            .filter(|change| change.1 == 3)
            .map(|change| change.2)
            .collect();
        assert_eq!(changes, [MemberState::Alive, MemberState::Left], "at node {id}");
    }
}

#[test]
fn a_restart_that_is_quicker_than_failure_detection_is_reported() {
    let mut cluster = converged_cluster(6, &Config::lan(), 3);
    cluster.run_for(S(10));

    for restarts in 1..=3 {
        cluster.restart(3, &Restart::Fresh).unwrap();
        cluster.join(3, &[1]);
        cluster.run_for(S(20));
        // Each new life of a node begins at the next multiple of 256.
        assert_eq!(cluster.node(1).member(&3).unwrap().incarnation, 256 * restarts);
        for id in [1, 2] {
            let is_restart = |event: &&Event<u16>| matches!(event, Event::MemberRestarted { addr: 3 });
            assert_eq!(
                cluster.journal(id).events.iter().filter(is_restart).count(),
                restarts as usize,
                "at node {id}"
            );
        }
    }

    assert!(cluster.deaths().is_empty());
}

#[test]
fn members_that_join_at_once_do_not_seem_restarted() {
    for (seed, loss) in (1..=10).flat_map(|seed| [(seed, 0.0), (seed, 0.1)]) {
        let mut cluster = Cluster::new(seed, Journal::default());
        cluster.set_loss(loss);
        (1..=20).for_each(|id| start_newcomer(&mut cluster, id, &Config::lan(), &[1, 2, 3]));
        cluster.run_for(S(60));

        // An incarnation of 256 or more marks a restart.
        let restarted: Vec<_> = cluster
            .up()
            .filter(|(_, host)| host.node.members().any(|member| member.incarnation >= 256))
            .collect();
        assert_eq!(restarted.len(), 0, "seed {seed}, loss {loss}");
    }
}

#[test]
fn newcomers_inherit_the_addresses_of_the_other_side_of_a_partition() {
    for generations in [1, 10] {
        let mut cluster = converged_cluster(1, &Config::lan(), 6);
        cluster.run_for(S(60));

        cluster.partition(&[1, 2, 3]);
        cluster.run_for(S(100));

        // All members on the side of the seed are replaced, one after another.
        let mut side = [1, 2, 3];
        for new in 7..7 + 3 * generations {
            cluster.block(&[new], &[4, 5, 6]);
            start_newcomer(&mut cluster, new, &Config::lan(), &side[2..]);
            cluster.run_for(S(10));
            cluster.crash(side[0]);
            side = [side[1], side[2], new];
        }

        cluster.run_for(S(120));
        cluster.unblock_all();
        let took = cluster.run_until(S(60), Cluster::is_complete);
        assert!(took.is_some(), "{generations} generations: {:?}", cluster.sizes());
    }
}

#[test]
fn the_last_survivor_finds_a_restarted_member_within_ten_seconds() {
    for seed in 1..=8 {
        let mut cluster = converged_cluster(seed, &Config::lan(), 20);
        cluster.run_for(S(60));

        (2..=20).for_each(|id| cluster.crash(id));
        cluster.run_for(S(600 + 7 * seed));

        cluster.restart(2, &Restart::Fresh).unwrap();
        assert!(cluster.run_until(S(10), Cluster::is_complete).is_some(), "seed {seed}");
    }
}

#[test]
fn the_restart_of_a_dead_member_without_seeds_is_reported() {
    let mut cluster = converged_cluster(1, &Config::lan(), 5);
    cluster.run_for(S(30));

    cluster.crash(2);
    cluster.run_for(S(20));
    cluster.restart(2, &Restart::Fresh).unwrap();
    cluster.run_for(S(10));

    for id in [1, 3, 4, 5] {
        assert!(
            cluster.journal(id).events.contains(&Event::MemberRestarted { addr: 2 }),
            "at node {id}"
        );
    }
}

#[test]
fn a_suspended_machine_does_not_tell_a_newcomer_of_a_member_that_left() {
    for seed in 1..=10 {
        let mut cluster = converged_cluster(seed, &Config::lan(), 6);
        cluster.run_for(S(60));

        suspend(&mut cluster, 6, S(300));
        cluster.leave(5);
        cluster.run_for(S(150));
        start_newcomer(&mut cluster, 7, &Config::lan(), &[1]);
        cluster.run_for(S(300));

        assert!(
            cluster.journal(7).changes.iter().all(|change| change.1 != 5),
            "seed {seed}"
        );
    }
}

#[test]
fn a_seed_may_answer_from_another_address() {
    let mut cluster = converged_cluster(1, &Config::lan(), 3);
    let joins = cluster.capture(|cluster| start_newcomer(cluster, 4, &Config::lan(), &[77]));
    // Node 4 has sent its request to the address 77, where no node runs. Node 1 receives it instead.
    _ = cluster.inject(1, 4, &joins[0].bytes);
    cluster.run_for(S(10));
    assert_eq!(cluster.sizes(), [4; 4]);
}

#[test]
fn an_inherited_goodbye_does_not_remove_a_new_process_at_that_address() {
    for seed in 1..=10 {
        let mut cluster = converged_cluster(seed, &Config::lan(), 3);
        cluster.run_for(S(60));

        cluster.leave(3);
        cluster.run_for(S(100));
        start_newcomer(&mut cluster, 4, &Config::lan(), &[1]);
        cluster.run_for(S(10));

        (1..=3).for_each(|id| cluster.crash(id));
        cluster.run_for(S(200));
        start_newcomer(&mut cluster, 5, &Config::lan(), &[4]);
        cluster.run_for(S(20));

        cluster.restart(3, &Restart::Fresh).unwrap();
        cluster.join(3, &[5]);
        cluster.run_for(S(30));

        assert!(
            cluster.journal(5).changes.iter().all(|change| change.2.is_live()),
            "seed {seed}"
        );
    }
}

#[test]
fn the_address_of_a_member_that_left_or_was_removed_does_not_merge_two_clusters() {
    for is_removed in [false, true] {
        let mut cluster = three_nodes(1);
        if !is_removed {
            cluster.leave(3);
            cluster.run_for(S(2));
        }

        cluster.crash(3);
        cluster.run_for(S(20));
        if is_removed {
            cluster.command(1, Command::Remove { member: 3 }).unwrap();
        }

        // Neither the member list that a newcomer gets nor a snapshot may pass on the address of node 3.
        start_newcomer(&mut cluster, 4, &Config::lan(), &[1]);
        cluster.run_for(S(100));
        cluster.crash(2);
        cluster.restart(2, &Restart::FromSnapshot).unwrap();
        cluster.run_for(S(10));

        start_newcomer(&mut cluster, 5, &Config::lan(), &[]);
        cluster.restart(3, &Restart::Fresh).unwrap();
        cluster.join(3, &[5]);
        cluster.run_for(S(300));

        // Nodes 1, 2 and 4 form one cluster, and nodes 3 and 5 another.
        assert_eq!(cluster.sizes(), [3, 3, 2, 3, 2], "removed: {is_removed}");
    }
}

#[test]
fn a_member_that_left_and_is_no_seed_returns_by_its_snapshot() {
    let mut cluster = three_nodes(1);
    cluster.leave(3);
    cluster.run_for(S(100));
    cluster.crash(3);
    cluster.restart(3, &Restart::FromSnapshot).unwrap();
    assert!(
        cluster
            .run_until(S(12), |cluster| cluster.sizes() == [3, 3, 3])
            .is_some()
    );
}

#[test]
fn members_that_left_together_find_each_other_by_their_snapshots() {
    let mut cluster = three_nodes(1);
    (1..=3).for_each(|id| cluster.leave(id));
    cluster.run_for(S(7_200));
    (1..=3).for_each(|id| cluster.crash(id));
    (2..=3).for_each(|id| cluster.restart(id, &Restart::FromSnapshot).unwrap());
    assert!(cluster.run_until(S(12), |cluster| cluster.sizes() == [2, 2]).is_some());
}
