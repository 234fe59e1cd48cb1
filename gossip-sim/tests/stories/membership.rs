//! Tests in simulated clusters how members join, leave, are removed and return, and how their metadata spread.

use std::time::Duration;

use gossip_core::raw::{Command, InputError, MemberTable};
use gossip_core::wire::{Item, Message, Update};
use gossip_core::{Bytes, Claim, ClusterTag, CommandError, Config, MemberState, Metadata};
use gossip_sim::{Host, Journal, Latency, Network, NodeId, Restart, StartOptions};

use crate::hostile::forge;
use crate::{Cluster, converged_cluster, preloaded_cluster, start_newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// Starts a node that has `metadata` and joins through node 1.
fn start_with_metadata(cluster: &mut Cluster, addr: NodeId, metadata: &[u8]) {
    cluster.start_at(
        addr,
        &Config::lan(),
        &StartOptions { metadata, ..StartOptions::default() },
    );
    cluster.join(addr, &[1]);
}

#[test]
fn nodes_that_join_through_one_seed_all_see_each_other() {
    for size in [2, 3, 10, 64] {
        let cluster = converged_cluster(size.into(), &Config::lan(), size);
        let digests: Vec<_> = cluster.up().map(|(_, host)| host.node.digest()).collect();
        assert!(
            digests.windows(2).all(|pair| pair[0] == pair[1]),
            "equal tables have equal digests"
        );
    }
}

#[test]
fn a_node_keeps_asking_seeds_that_do_not_run_yet() {
    let mut cluster = Cluster::new(1, Journal::default());
    start_newcomer(&mut cluster, 5, &Config::lan(), &[99, 1]);
    cluster.run_for(S(3));
    assert_eq!(cluster.sizes(), [1]);

    start_newcomer(&mut cluster, 1, &Config::lan(), &[]);
    cluster.run_for(S(2));
    assert!(cluster.is_complete());

    start_newcomer(&mut cluster, 7, &Config::lan(), &[5]);
    cluster.run_for(S(2));
    assert!(cluster.is_complete() && cluster.sizes() == [3, 3, 3]);
}

#[test]
fn two_hundred_nodes_join_within_seconds_under_loss() {
    let mut cluster = Cluster::new(3, Journal::default());
    cluster.set_loss(0.1);
    for addr in 1..=200 {
        start_newcomer(&mut cluster, addr, &Config::lan(), &[1]);
        cluster.run_for(Duration::from_millis(5));
    }

    let took = cluster.run_until(S(20), Cluster::is_complete);
    assert!(took.is_some_and(|took| took < S(8)), "{took:?}");
    assert!(cluster.deaths().is_empty());
}

#[test]
fn a_departure_reaches_all_and_is_no_death() {
    let mut cluster = converged_cluster(4, &Config::lan(), 20);

    cluster.leave(7);
    assert!(cluster.command(7, Command::raw_event(b"late")).is_err());
    cluster.run_for(S(3));

    let leaver_state = |host: Host<'_, u16>| host.node.member(&7).map(|member| member.state);
    for (addr, host) in cluster.up().filter(|(addr, _)| *addr != 7) {
        assert_eq!(leaver_state(host), Some(MemberState::Left), "at {addr}");
        assert_eq!(host.node.live_members(), 19);
    }
    assert!(cluster.journal(7).events.contains(&gossip_core::Event::Left));
    assert_eq!(cluster.node(7).poll_timeout(), None, "a node that left is silent");

    cluster.run_for(S(61));
    assert!(
        cluster
            .up()
            .filter(|(addr, _)| *addr != 7)
            .all(|(_, host)| host.node.member(&7).is_none()),
        "forgotten"
    );
    assert!(cluster.deaths().is_empty());
}

#[test]
fn a_removed_member_counts_as_left_where_it_is_dead_and_a_live_one_cannot_be_removed() {
    let mut cluster = converged_cluster(12, &Config::lan(), 20);
    let state =
        |cluster: &Cluster, observer, subject| cluster.node(observer).member(&subject).map(|member| member.state);
    let remove = |cluster: &mut Cluster, member| cluster.command(1, Command::Remove { member });
    let refused = Err(InputError::Command(CommandError::NotDead));

    assert_eq!(
        [7, 1, 99].map(|member| remove(&mut cluster, member)),
        [refused; 3],
        "alive, itself, unknown"
    );

    cluster.crash(7);
    let is_dead = |cluster: &Cluster| {
        cluster
            .up()
            .all(|(observer, _)| state(cluster, observer, 7) == Some(MemberState::Dead))
    };
    assert!(cluster.run_until(S(30), is_dead).is_some());

    remove(&mut cluster, 7).unwrap();
    assert_eq!(
        (state(&cluster, 1, 7), remove(&mut cluster, 7)),
        (Some(MemberState::Left), refused)
    );
    let is_removed = |cluster: &Cluster| {
        cluster
            .up()
            .all(|(observer, _)| state(cluster, observer, 7) == Some(MemberState::Left))
    };
    assert!(cluster.run_until(S(3), is_removed).is_some(), "all learn it");

    // A node that considers a member alive treats its removal like a reported death. It suspects the member, which then
    // refutes the suspicion.
    let removal = Item::Removal { addr: 5, incarnation: 0 };
    // `forge` encodes a datagram as if a member had sent it. The `Nack` only serves to carry the item.
    let bytes = forge(&Message::Nack { seq: 0 }, &[removal]);
    _ = cluster.inject(2, 3, &bytes);
    assert_eq!(state(&cluster, 2, 5), Some(MemberState::Suspect));
    cluster.run_for(S(10));
    assert!(
        cluster
            .up()
            .all(|(observer, _)| state(&cluster, observer, 5) == Some(MemberState::Alive))
    );

    cluster.restart(7, &Restart::Fresh).unwrap();
    cluster.join(7, &[1]);
    assert!(
        cluster.run_until(S(5), Cluster::is_complete).is_some(),
        "it returns as any other: {:?}",
        cluster.sizes()
    );
}

#[test]
fn a_node_that_left_may_join_again() {
    let mut cluster = converged_cluster(5, &Config::lan(), 8);
    cluster.leave(3);
    cluster.run_for(S(2));
    cluster.join(3, &[1]);
    assert!(
        cluster.run_until(S(5), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
}

#[test]
fn a_restarted_node_raises_its_incarnation_and_its_events_are_new() {
    let mut cluster = converged_cluster(6, &Config::lan(), 8);
    let before = cluster.start_event(3, b"first life");
    cluster.run_for(S(2));

    cluster.crash(3);
    cluster.run_for(S(30));
    assert!(
        cluster.is_complete(),
        "all know the restarted node: {:?}",
        cluster.sizes()
    );

    cluster.restart(3, &Restart::Fresh).unwrap();
    cluster.join(3, &[1]);
    assert!(
        cluster.run_until(S(5), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    assert!(cluster.node(1).member(&3).unwrap().incarnation > 0);

    let after = cluster.start_event(3, b"second life");
    cluster.run_for(S(3));
    assert_ne!(before, after);
    cluster.assert_delivered_once(after);
}

#[test]
fn a_restart_before_the_crash_was_noticed_is_no_death() {
    let mut cluster = converged_cluster(7, &Config::lan(), 8);
    cluster.crash(3);
    cluster.run_for(Duration::from_millis(300));
    cluster.restart(3, &Restart::Fresh).unwrap();
    cluster.join(3, &[2]);
    cluster.run_for(S(40));
    assert!(cluster.is_complete(), "{:?}", cluster.sizes());
    assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
}

#[test]
fn metadata_and_their_changes_reach_all_members() {
    let mut cluster = Cluster::new(8, Journal::default());
    for addr in 1..=12 {
        start_with_metadata(&mut cluster, addr, format!("node {addr}").as_bytes());
    }

    let all_know = |cluster: &Cluster, addr, metadata: &[u8]| {
        cluster.up().all(|(_, host)| {
            host.node
                .member(&addr)
                .is_some_and(|member| member.metadata == metadata)
        })
    };
    let done = |cluster: &Cluster| (1..=12).all(|addr| all_know(cluster, addr, format!("node {addr}").as_bytes()));
    assert!(cluster.run_until(S(10), done).is_some());

    cluster
        .command(4, Command::SetMetadata { metadata: Bytes::from_static(b"renamed") })
        .unwrap();
    assert!(
        cluster
            .run_until(S(5), |cluster| all_know(cluster, 4, b"renamed"))
            .is_some()
    );
    cluster
        .command(4, Command::SetMetadata { metadata: Bytes::from_static(b"") })
        .unwrap();
    assert!(cluster.run_until(S(5), |cluster| all_know(cluster, 4, b"")).is_some());

    assert!(
        cluster
            .command(4, Command::SetMetadata { metadata: Bytes::copy_from_slice(&[0; 257]) })
            .is_err()
    );

    for (_, host) in cluster.up() {
        let member = host.node.member(&4).unwrap();
        assert_eq!(
            (member.metadata_version, member.incarnation),
            (3, 0),
            "metadata do not change the incarnation"
        );
    }
}

#[test]
fn metadata_of_a_suspect_can_change_and_outlive_its_death() {
    let mut cluster = Cluster::new(12, Journal::default());
    for addr in 1..=6 {
        start_with_metadata(&mut cluster, addr, b"old");
    }
    cluster.run_for(S(3));
    let seen_by = |cluster: &Cluster, addr: NodeId| {
        let member = cluster.node(addr).member(&5).unwrap();
        (member.state, member.metadata.to_vec())
    };

    cluster.crash(5);
    let suspected = |cluster: &Cluster| seen_by(cluster, 2).0 == MemberState::Suspect;
    assert!(cluster.run_until(S(10), suspected).is_some());

    // The last update of the crashed member arrives late.
    let late_update = Update {
        addr: 5,
        claim: Claim { incarnation: 0, state: MemberState::Alive },
        accuser: None,
        metadata: Some(Metadata { version: 2, bytes: b"new" }),
    };
    let bytes = forge(&Message::Nack { seq: 0 }, &[Item::Update(late_update)]);
    _ = cluster.inject(2, 3, &bytes);

    assert_eq!(seen_by(&cluster, 2), (MemberState::Suspect, b"new".to_vec()));
    assert!(
        cluster
            .run_until(S(3), |cluster| seen_by(cluster, 6).1 == b"new")
            .is_some(),
        "anti-entropy spreads it"
    );
    assert!(
        cluster
            .run_until(S(30), |cluster| seen_by(cluster, 2).0 == MemberState::Dead)
            .is_some()
    );
    assert_eq!(seen_by(&cluster, 2).1, b"new");
}

#[test]
fn clusters_with_different_names_do_not_merge() {
    let mut cluster = Cluster::new(9, Journal::default());
    for addr in 1..=4 {
        let tag = ClusterTag::from_name(if addr % 2 == 0 { "even" } else { "odd" });
        start_newcomer(&mut cluster, addr, &Config { cluster: tag, ..Config::lan() }, &[1, 2]);
    }

    cluster.run_for(S(5));
    assert_eq!(cluster.sizes(), [2, 2, 2, 2]);
    for addr in [1, 2] {
        assert!(
            cluster.node(addr).counters().datagrams_other_cluster > 0,
            "{addr} received calls of the others"
        );
    }
    assert!(cluster.stats().refused > 0);
}

#[test]
fn the_metadata_of_a_new_life_replace_the_old_ones() {
    // A restarted node's incarnation jumps to 256, and the version of its metadata to 64 times that. A node that starts
    // without metadata has version 0.
    for (metadata, version) in [(&b""[..], 0), (b"second life", 256 * 64)] {
        let mut cluster = converged_cluster(10, &Config::lan(), 7);
        start_with_metadata(&mut cluster, 8, b"first life");
        for change in 0..5 {
            cluster.run_for(S(1));
            cluster
                .command(8, Command::SetMetadata { metadata: Bytes::copy_from_slice(&[change]) })
                .unwrap();
        }
        cluster.run_for(S(5));

        let options = StartOptions { metadata, ..StartOptions::default() };
        cluster.restart_with(8, &Config::lan(), &options).unwrap();
        cluster.join(8, &[1]);
        cluster.run_for(S(5));

        for (addr, host) in cluster.up() {
            let member = host.node.member(&8).expect("a member");
            assert_eq!(
                (member.metadata, member.metadata_version),
                (metadata, version),
                "at {addr}"
            );
        }
        let digests: Vec<_> = cluster.up().map(|(_, host)| host.node.digest()).collect();
        assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "{digests:?}");
    }
}

#[test]
fn old_suspicions_of_a_returning_node_cause_no_deaths() {
    let mut cluster = converged_cluster(11, &Config::lan(), 8);
    cluster.block(&[2], &[3]);
    cluster.disconnect(3, S(3));
    let suspects = |cluster: &Cluster| {
        cluster
            .up()
            .any(|(addr, host)| addr == 1 && host.node.members().any(|member| member.state == MemberState::Suspect))
    };
    assert!(cluster.run_until(S(20), suspects).is_some(), "node 1 suspects node 3");

    cluster.leave(1);
    cluster.unblock_all();
    cluster.run_for(S(50));

    cluster.join(1, &[2]);
    assert!(
        cluster.run_until(S(10), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
}

#[test]
fn preloaded_nodes_are_a_cluster_at_once() {
    let mut cluster = preloaded_cluster(9, &Config::lan(), 50);
    assert!(cluster.is_complete());

    let before = cluster.stats().bytes;
    cluster.run_for(S(20));
    assert!(cluster.is_complete() && cluster.deaths().is_empty());
    let idle = (cluster.stats().bytes - before) / 20 / 50;
    assert!(idle <= 80, "there is no news: {idle} B/s per node");

    let id = cluster.start_event(3, b"news");
    cluster.crash(7);
    for addr in 60..70 {
        start_newcomer(&mut cluster, addr, &Config::lan(), &[3]);
    }
    cluster.leave(8);
    cluster.run_for(S(2));
    cluster.crash(8);

    assert!(
        cluster.run_until(S(60), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    assert!(
        cluster.deaths().iter().all(|&(_, dead)| dead == 7),
        "{:?}",
        cluster.deaths()
    );
    // These are the 50 original nodes and the 10 newcomers, without nodes 7 and 8.
    assert_eq!(cluster.informed(id), 58);

    // After this time the former members are forgotten, so they return into other slots of the member tables.
    cluster.run_for(S(70));
    for addr in [8, 7] {
        cluster.restart(addr, &Restart::Fresh).unwrap();
        cluster.join(addr, &[60]);
    }

    assert!(
        cluster.run_until(S(10), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    let digests: Vec<_> = cluster.up().map(|(_, host)| host.node.digest()).collect();
    assert!(
        digests.windows(2).all(|pair| pair[0] == pair[1]),
        "equal tables have equal digests"
    );
}

/// The sketch with which anti-entropy finds the differences takes eight datagrams. They are sent at once, and arrive in
/// any order.
#[test]
fn two_nodes_with_hundreds_of_different_members_reconcile_in_any_order() {
    /// The number of members that both nodes know.
    const COMMON_MEMBERS: u16 = 6_000;
    /// The number of members that only one node knows, for each of the two nodes.
    const EXCLUSIVE_MEMBERS: u16 = 350;
    // Each entry of a member table is an address, an incarnation and metadata.
    let setups = |range: std::ops::Range<u16>| range.map(|id| (id, 0, &[][..]));

    for seed in 1..=5 {
        let mut cluster = Cluster::new(seed, Journal::default());
        let uniform = Latency::Uniform { min: MS(1), max: MS(3) };
        cluster.set_network(Network::with_latency(uniform));

        for id in 0..2 {
            let exclusive = COMMON_MEMBERS + EXCLUSIVE_MEMBERS * id..COMMON_MEMBERS + EXCLUSIVE_MEMBERS * (id + 1);
            let members = MemberTable::new(setups(0..COMMON_MEMBERS).chain(setups(exclusive)));
            let options = StartOptions { members: Some(&members), ..StartOptions::default() };
            cluster.start_at(id.into(), &Config::lan(), &options);
        }

        let total = u32::from(COMMON_MEMBERS + 2 * EXCLUSIVE_MEMBERS);
        for _ in 0..10 {
            // The two nodes exchange application messages, because their gossip calls mostly go to other members, which
            // do not exist.
            for (from, to) in [(0, 1), (1, 0)] {
                cluster
                    .command(from, Command::Send { to, payload: Bytes::from_static(b"x") })
                    .unwrap();
            }
            cluster.run_for(MS(100));
        }

        let known = [0, 1].map(|id| cluster.node(id).live_members());
        assert_eq!(known, [total; 2], "seed {seed}");
    }
}
