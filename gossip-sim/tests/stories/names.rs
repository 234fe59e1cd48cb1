//! Tests that metadata, and so a member's name, belong to one life of an address. When another process takes over the
//! address, the members must not confuse it with the former one.

use std::time::Duration;

use gossip_core::names::{is_same_process, with_name};
use gossip_core::{Config, Event};
use gossip_sim::{Journal, NodeId, StartOptions};

use crate::Cluster;

const S: fn(u64) -> Duration = Duration::from_secs;

/// Returns a cluster of six members, of which node 6 is named `web`.
fn named_cluster(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, Journal::default());
    for id in 1..=6 {
        let name = if id == 6 { "web".to_owned() } else { format!("n{id}") };
        // The metadata consist of the name alone.
        let metadata = with_name(&name, b"").unwrap();
        cluster.start_at(
            id,
            &Config::lan(),
            &StartOptions { metadata: &metadata, ..StartOptions::default() },
        );
        cluster.join(id, &[1]);
    }
    cluster.run_for(S(5));
    cluster
}

/// Restarts node 6 with the name `name`, and lets it join through the node `seed`.
fn restart_as(cluster: &mut Cluster, name: &str, seed: NodeId) {
    let metadata = with_name(name, b"").unwrap();
    let options = StartOptions { metadata: &metadata, ..StartOptions::default() };
    cluster.restart_with(6, &Config::lan(), &options).unwrap();
    cluster.join(6, &[seed]);
}

#[test]
fn no_member_holds_the_former_name_alive_again() {
    for seed in 0..40 {
        let mut cluster = named_cluster(seed);
        cluster.crash(6);
        cluster.run_for(S(22));

        cluster.set_loss(0.3);
        restart_as(&mut cluster, "db", 1);

        let all_see_new_name = |cluster: &Cluster| {
            let live = (1..=5)
                .filter_map(|id| cluster.node(id).member(&6))
                .filter(|member| member.state.is_live());
            let names: Vec<_> = live.map(|member| member.name()).collect();
            assert!(!names.contains(&Some("web")), "seed {seed}");
            names == [Some("db"); 5]
        };
        assert!(cluster.run_until(S(30), all_see_new_name).is_some(), "seed {seed}");
    }
}

#[test]
fn a_restart_with_the_same_metadata_changes_none() {
    let mut cluster = named_cluster(1);
    (1..=5).for_each(|id| cluster.clear_journal(id));

    restart_as(&mut cluster, "web", 1);
    cluster.run_for(S(5));

    for id in 1..=5 {
        let events = cluster
            .journal(id)
            .events
            .iter()
            .filter(|event| !matches!(event, Event::Rtt { .. }));
        assert_eq!(
            events.collect::<Vec<_>>(),
            [&Event::MemberRestarted { addr: 6 }],
            "node {id}"
        );
    }
}

#[test]
fn a_takeover_that_nobody_notices_as_a_restart_is_no_renaming() {
    for (name, away) in [("db", 0), ("zoo", 0), ("db", 22), ("zoo", 22)] {
        let mut cluster = named_cluster(1);
        cluster.crash(6);
        cluster.run_for(S(away));

        // The first member that the restarted node meets is the new node 7, which does not know its address and so
        // cannot notice the restart.
        cluster.start_at(7, &Config::lan(), &StartOptions::default());
        restart_as(&mut cluster, name, 7);
        cluster.run_for(Duration::from_millis(10));
        cluster.join(7, &[1]);

        let all_see_new_name = |cluster: &Cluster| {
            let mut members = (1..=5).map(|id| cluster.node(id).member(&6).unwrap());
            assert!(
                away == 0
                    || !members
                        .clone()
                        .any(|member| member.state.is_live() && member.name() == Some("web"))
            );
            members.all(|member| member.state.is_live() && member.name() == Some(name))
        };
        assert!(
            cluster.run_until(S(30), all_see_new_name).is_some(),
            "{name} after {away} s"
        );

        // The jump from the former metadata version, 1, must show that another process has taken over the address.
        let member = cluster.node(1).member(&6).unwrap();
        assert!(
            member.life() == u32::from(away > 0) && !is_same_process(1, member.metadata_version),
            "{member:?}"
        );
    }
}
