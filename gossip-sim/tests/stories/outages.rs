//! Tests that a member that was disconnected, paused or partitioned off does not cause healthy members to be declared
//! dead or to seem to have left.

use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::{Config, MemberState};
use gossip_sim::NodeId;

use crate::{Cluster, converged_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Returns the reported deaths as (reporting node, dead member), without those in which the node `excluded` takes part.
fn deaths_between_others(cluster: &Cluster, excluded: NodeId) -> Vec<(NodeId, NodeId)> {
    cluster
        .deaths()
        .into_iter()
        .filter(|&(by, dead)| by != excluded && dead != excluded)
        .collect()
}

#[test]
fn members_that_were_well_are_not_declared_dead_because_another_was_away() {
    for size in [3, 4, 5, 6, 8, 10, 14, 20] {
        for away in [20, 40, 100, 300] {
            for seed in 1..=hearsay_testing::size(2, 6) {
                let mut cluster = converged_cluster(seed, &Config::lan(), size);
                cluster.run_for(S(60));

                cluster.disconnect(size, S(away));
                cluster.run_for(S(away + 60));

                let false_deaths = deaths_between_others(&cluster, size);
                assert!(
                    false_deaths.is_empty(),
                    "{size} nodes, {away} s, seed {seed}: (by, of) {false_deaths:?}"
                );
                assert!(
                    cluster.is_complete(),
                    "{size} nodes, {away} s, seed {seed}: {:?}",
                    cluster.sizes()
                );
            }
        }
    }
}

#[test]
fn a_side_of_a_partition_declares_none_of_its_own_dead_when_the_other_returns() {
    for (seed, size, side) in [(1, 7, 3), (2, 10, 5), (3, 20, 2), (4, 12, 8)] {
        let mut cluster = converged_cluster(seed, &Config::lan(), size);
        cluster.run_for(S(60));
        let ours: Vec<NodeId> = (1..=side).collect();

        cluster.partition(&ours);
        cluster.run_for(S(100));
        cluster.unblock_all();
        cluster.run_for(S(100));

        let is_same_side = |&(by, dead): &(NodeId, NodeId)| (by <= side) == (dead <= side);
        let false_deaths: Vec<_> = cluster.deaths().into_iter().filter(is_same_side).collect();
        assert!(false_deaths.is_empty(), "{side} of {size}: (by, of) {false_deaths:?}");
    }
}

#[test]
fn a_node_that_only_one_other_hears_gets_nobody_else_declared_dead() {
    let mut cluster = converged_cluster(4, &Config::lan(), 8);
    cluster.run_for(S(10));
    cluster.block_one_way(&[8], &[2, 3, 4, 5, 6, 7]);
    cluster.run_for(S(600));
    let false_deaths = deaths_between_others(&cluster, 8);
    assert!(false_deaths.is_empty(), "(by, of) {false_deaths:?}");
}

#[test]
fn a_death_is_reported_once_although_a_member_that_missed_it_returns() {
    let mut cluster = converged_cluster(2, &Config::lan(), 8);
    cluster.run_for(S(60));

    cluster.pause(5, S(150));
    cluster.crash(3);
    cluster.run_for(S(400));

    for id in [1, 2, 4, 6, 7, 8] {
        let deaths = cluster
            .journal(id)
            .changes
            .iter()
            .filter(|change| change.1 == 3 && change.2 == MemberState::Dead);
        assert_eq!(deaths.count(), 1, "at node {id}");
    }
}

#[test]
fn two_groups_that_reach_each_other_through_a_third_soon_stop_suspecting() {
    let largest = hearsay_testing::size(None, Some((50, 24)));

    for (size, group) in [(6, 2), (9, 3), (20, 5), (20, 8), (21, 10)].into_iter().chain(largest) {
        let mut cluster = converged_cluster(3, &Config::lan(), size);
        cluster.run_for(S(60));
        let ours: Vec<NodeId> = (1..=group).collect();
        let theirs: Vec<NodeId> = (group + 1..=2 * group).collect();
        cluster.block(&ours, &theirs);

        // Counts how often any node saw a member become a suspect, by its own probe or by gossip.
        let suspicions = |cluster: &Cluster| {
            let changes = cluster.ids().flat_map(|id| &cluster.journal(id).changes);
            changes.filter(|change| change.2 == MemberState::Suspect).count() as u64
        };

        cluster.run_for(S(300));
        let before = suspicions(&cluster);
        cluster.run_for(S(300));

        let per_node = (suspicions(&cluster) - before) / u64::from(size);
        assert!(
            per_node <= 70,
            "{group} and {group} of {size}: {per_node} suspicions per node"
        );
        let false_deaths: Vec<_> = cluster
            .deaths()
            .into_iter()
            .filter(|&(_, dead)| dead > 2 * group)
            .collect();
        assert!(
            false_deaths.is_empty(),
            "{group} and {group} of {size}: (by, of) {false_deaths:?}"
        );
        println!(
            "{group} and {group} of {size}: {per_node} suspicions per node, {} deaths",
            cluster.deaths().len()
        );
    }
}

#[test]
fn members_that_the_other_side_of_a_partition_removed_do_not_seem_to_leave() {
    let mut cluster = converged_cluster(1, &Config::lan(), 6);
    cluster.run_for(S(60));

    cluster.partition(&[1, 2, 3]);
    cluster.run_for(S(30));
    (4..=6).for_each(|member| _ = cluster.command(1, Command::Remove { member }).unwrap());
    cluster.run_for(S(120));
    cluster.unblock_all();
    cluster.run_for(S(60));

    assert!(cluster.is_complete());
    assert!(
        (4..=6)
            .flat_map(|id| &cluster.journal(id).changes)
            .all(|change| change.2 != MemberState::Left)
    );
}
