//! Tests that the nodes of a simulated cluster can change their configuration while the cluster runs.

use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::{Config, Fanout, Strategy};
use gossip_sim::NodeId;

use crate::{Cluster, converged_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;

fn reconfigure(cluster: &mut Cluster, addr: NodeId, config: &Config) {
    cluster
        .command(addr, Command::Reconfigure { config: Box::new(config.clone()) })
        .unwrap();
}

#[test]
fn a_cluster_changes_its_preset_node_by_node_without_suspicions() {
    let mut cluster = converged_cluster(1, &Config::wan(), 32);
    let mut ids = Vec::new();
    let mut addr = 0;

    for config in [Config::local(), Config::lan(), Config::wan(), Config::local()] {
        for _ in 0..32 {
            addr = addr % 32 + 1;
            reconfigure(&mut cluster, addr, &config);
            ids.push(cluster.start_event(addr, b"meanwhile"));
            cluster.run_for(Duration::from_millis(300));
        }
    }

    cluster.run_for(S(20));
    assert!(
        cluster.is_complete() && cluster.deaths().is_empty(),
        "{:?}",
        cluster.deaths()
    );
    ids.into_iter().for_each(|id| cluster.assert_delivered_once(id));
}

#[test]
fn nodes_keep_their_phases_when_the_interval_changes() {
    // With `idle_calls`, a node gossips in every round even without news, so the traffic shows when its rounds are.
    let idle = Config {
        idle_calls: true,
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(1),
        ..Config::wan()
    };
    let mut cluster = converged_cluster(2, &idle, 40);
    let faster = Config { gossip_interval: Duration::from_secs(10), ..idle };
    (1..=40).for_each(|addr| reconfigure(&mut cluster, addr, &faster));
    cluster.run_for(S(30));

    // In each tenth of the interval, some of the 40 nodes must have their round, but not all of them.
    let mut counts = Vec::new();
    for _ in 0..10 {
        let before = cluster.stats().datagrams;
        cluster.run_for(S(1));
        counts.push(cluster.stats().datagrams - before);
    }

    // Each second should have about 4 calls and 8 probes, each with its answer.
    assert!(counts.iter().all(|count| (10..60).contains(count)), "{counts:?}");
}

#[test]
fn events_are_delivered_once_while_nodes_change_the_lifetime() {
    let lifetimes = [S(5), S(40), S(10), S(120), S(20)];
    let mut cluster = converged_cluster(3, &Config::lan(), 16);
    cluster.set_loss(0.1);

    let mut ids = Vec::new();
    for turn in 0..120 {
        let addr = turn % 16 + 1;
        let event_lifetime = lifetimes[turn as usize * 7 % 5];
        reconfigure(&mut cluster, addr, &Config { event_lifetime, ..Config::lan() });
        ids.push(cluster.start_event(turn * 5 % 16 + 1, b"event"));
        cluster.run_for(S(1));
    }

    cluster.run_for(S(200));
    ids.into_iter().for_each(|id| cluster.assert_delivered_once(id));
}
