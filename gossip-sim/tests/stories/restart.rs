//! Tests nodes that restart from a snapshot. They must find the cluster again without seeds, and must not deliver an
//! event twice.

use std::sync::Arc;
use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::{Bytes, Config, EventId, MemberState};
use gossip_sim::{NodeId, Restart, StartOptions};

use crate::{Cluster, converged_cluster, start_newcomer, suspend};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Clears the journal of a host, and restarts it from a snapshot of the age `taken_ago`. The node gets no command, not
/// even to join.
fn restore(cluster: &mut Cluster, addr: NodeId, bytes: &Arc<[u8]>, taken_ago: Duration) {
    cluster.clear_journal(addr);
    cluster
        .restart(addr, &Restart::From { bytes: bytes.clone(), taken_ago })
        .expect("its own snapshot");
}

/// Returns the ids of the events that a node has delivered since its journal was last cleared.
fn deliveries(cluster: &Cluster, addr: NodeId) -> Vec<EventId<u16>> {
    cluster
        .journal(addr)
        .delivered
        .iter()
        .map(|delivery| delivery.id)
        .collect()
}

#[test]
fn a_node_restored_within_seconds_delivers_every_event_once() {
    for seed in 1..=5 {
        let mut cluster = converged_cluster(seed, &Config::lan(), 32);
        for origin in 1..=10 {
            cluster.start_event(origin, b"before");
        }
        cluster.run_for(S(3));

        let bytes = cluster.snapshot(20);
        let mut seen = deliveries(&cluster, 20);
        assert_eq!(seen.len(), 10);

        cluster.crash(20);
        for origin in 11..=15 {
            cluster.start_event(origin, b"while it is down");
        }
        cluster.run_for(S(2));

        restore(&mut cluster, 20, &bytes, S(2));
        let took = cluster.run_until(S(1), Cluster::is_complete);
        assert!(took.is_some(), "seed {seed}: {:?}", cluster.sizes());

        let own_event = cluster.start_event(20, b"after");
        let other_event = cluster.start_event(1, b"after");
        cluster.run_for(S(10));

        seen.extend(deliveries(&cluster, 20));
        assert_eq!(seen.len(), 16, "seed {seed}: ten before, five during, one after");
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen.len(), 16, "seed {seed}: none twice");

        cluster.assert_delivered_once(own_event);
        assert!(cluster.informed(other_event) == 32 && cluster.deaths().is_empty());
        let digests: Vec<_> = cluster.up().map(|(_, host)| host.node.digest()).collect();
        assert!(
            digests.windows(2).all(|pair| pair[0] == pair[1]),
            "seed {seed}: {digests:?}"
        );
    }
}

#[test]
fn a_restored_node_refutes_its_death_at_once() {
    let mut cluster = converged_cluster(6, &Config::lan(), 16);
    let bytes = cluster.snapshot(3);
    cluster.crash(3);
    cluster.run_for(S(30));
    assert_eq!(cluster.node(1).member(&3).unwrap().state, MemberState::Dead);

    restore(&mut cluster, 3, &bytes, S(30));
    assert!(
        cluster.run_until(S(1), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    // Each life of a node, which is one run of it, begins at a multiple of 256 incarnations.
    assert_eq!(
        cluster.node(1).member(&3).unwrap().incarnation,
        256,
        "it began another life"
    );
}

#[test]
fn a_node_restored_from_an_old_snapshot_catches_up() {
    let mut cluster = converged_cluster(7, &Config::lan(), 16);
    cluster.restart(3, &Restart::Fresh).unwrap();
    cluster.join(3, &[1]);
    cluster.run_for(S(3));
    let bytes = cluster.snapshot(3);

    // After the snapshot, the node twice leaves and joins, changes its metadata and starts an event.
    for _ in 0..2 {
        cluster.leave(3);
        cluster.run_for(S(3));
        cluster.join(3, &[1]);
        cluster.run_for(S(3));
        cluster
            .command(3, Command::SetMetadata { metadata: Bytes::from_static(b"since") })
            .unwrap();
        cluster.start_event(3, b"since");
    }
    cluster.run_for(S(5));

    cluster.crash(3);
    let snapshot = Some((&*bytes, S(20)));
    cluster
        .restart_with(3, &Config::lan(), &StartOptions { snapshot, ..StartOptions::default() })
        .unwrap();
    let new = cluster.start_event(3, b"new");

    assert!(
        cluster.run_until(S(3), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    cluster.run_for(S(5));
    cluster.assert_delivered_once(new);
    for (addr, host) in cluster.up() {
        let member = host.node.member(&3).unwrap();
        assert!(
            member.incarnation >= 2 && member.metadata.is_empty(),
            "at {addr}: {member:?}"
        );
    }
}

#[test]
fn a_snapshot_of_hours_ago_leads_to_the_last_remaining_member() {
    let mut cluster = converged_cluster(8, &Config::lan(), 30);
    cluster.start_event(1, b"long ago");
    cluster.run_for(S(3));
    let bytes = cluster.snapshot(5);
    cluster.crash(5);

    for addr in 101..=120 {
        start_newcomer(&mut cluster, addr, &Config::lan(), &[30]);
    }
    cluster.run_for(S(5));
    (1..=29).filter(|addr| *addr != 5).for_each(|addr| cluster.crash(addr));
    cluster.run_for(S(120));
    assert!(cluster.is_complete());

    restore(&mut cluster, 5, &bytes, S(4 * 3600));
    assert!(
        cluster.run_until(S(5), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    assert_eq!(deliveries(&cluster, 5), []);

    let new = cluster.start_event(30, b"new");
    cluster.run_for(S(5));
    cluster.assert_delivered_once(new);
}

#[test]
fn a_whole_cluster_restarts_without_seeds_and_with_little_traffic() {
    let mut cluster = converged_cluster(9, &Config::lan(), 64);
    let snapshots: Vec<_> = (1..=64).map(|addr| (addr, cluster.snapshot(addr))).collect();
    (1..=64).for_each(|addr| cluster.crash(addr));
    cluster.run_for(S(60));

    let before = cluster.stats().bytes;
    for (addr, bytes) in &snapshots {
        restore(&mut cluster, *addr, bytes, S(60));
    }

    let took = cluster.run_until(S(10), Cluster::is_complete);
    assert!(took.is_some_and(|took| took < S(3)), "{took:?}: {:?}", cluster.sizes());

    cluster.run_for(S(10));
    let bytes_per_node = (cluster.stats().bytes - before) / 64;
    assert!(bytes_per_node < 20_000, "{bytes_per_node} bytes per node");
    assert!(cluster.deaths().is_empty());
}

#[test]
fn a_node_restored_with_a_longer_event_lifetime_delivers_no_event_twice() {
    // With this lifetime, node 5 forgets an event's id after 45 s, but the other nodes send the event for 60 s.
    let short = Config { event_lifetime: S(30), ..Config::lan() };
    for (seed, taken_after, cut_off) in [(10, 50, 0), (11, 5, 45)] {
        let mut cluster = converged_cluster(seed, &Config::lan(), 8);
        cluster
            .command(5, Command::Reconfigure { config: Box::new(short.clone()) })
            .unwrap();
        let id = cluster.start_event(1, b"once");
        cluster.run_for(S(taken_after));
        assert_eq!(deliveries(&cluster, 5), [id]);

        let bytes = cluster.snapshot(5);
        cluster.crash(5);
        restore(&mut cluster, 5, &bytes, S(0));

        cluster.block(&[5], &[1, 2, 3, 4, 6, 7, 8]);
        cluster.run_for(S(cut_off));
        cluster.unblock_all();
        cluster.run_for(S(9));
        assert_eq!(deliveries(&cluster, 5), [], "after {taken_after} s");
    }
}

#[test]
fn a_restored_node_does_not_take_an_old_event_of_a_suspended_machine_for_new() {
    // The snapshot is taken while the node still remembers the event's id, or after it has forgotten the id.
    for taken_after in [5, 150] {
        let mut cluster = converged_cluster(12, &Config::lan(), 5);
        let id = cluster.start_event(1, b"once");
        cluster.run_for(S(2));

        suspend(&mut cluster, 2, S(300));
        cluster.run_for(S(taken_after));
        let bytes = cluster.snapshot(3);
        cluster.run_for(S(200 - taken_after));

        cluster
            .restart(3, &Restart::From { bytes, taken_ago: S(200 - taken_after) })
            .unwrap();
        cluster.run_for(S(150));
        assert!(cluster.is_complete(), "{:?}", cluster.sizes());
        cluster.assert_delivered_once(id);
    }
}
