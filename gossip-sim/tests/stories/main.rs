//! Scenario tests ("stories") of the gossip protocol. Each runs a cluster in virtual time with [`gossip_sim::Cluster`],
//! and checks a guarantee of the protocol or a bug that was found. This file has the helpers that they share.
//!
//! Hosts are numbered from 1, so "node 3" is the third. The behaviour of a single node is tested in `gossip-core`.

mod coordinates;
mod cost;
mod events;
mod failure;
mod found;
mod hostile;
mod keyring;
mod killed;
mod lab;
mod limit;
mod membership;
mod names;
mod narrow;
mod outages;
mod overload;
mod queries;
mod reconfigure;
mod relays;
mod restart;
mod returning;
mod rtt;
mod swim;
mod tail;
mod trouble;

use std::time::Duration;

use gossip_core::Config;
use gossip_sim::{Journal, NodeId, StartOptions};

/// A simulated cluster whose addresses are the numbers of the hosts, and whose journal records all that the nodes
/// report.
type Cluster = gossip_sim::Cluster<u16, Journal<u16>>;

/// Starts nodes 1..=`size`, which join through node 1, and runs until all know each other.
fn converged_cluster(seed: u64, config: &Config, size: NodeId) -> Cluster {
    let mut cluster = Cluster::new(seed, Journal::default());
    cluster.start_and_join(config, 1..size + 1);
    let took = cluster.run_until(Duration::from_secs(60), Cluster::is_complete);
    assert!(took.is_some(), "{size} nodes did not converge: {:?}", cluster.sizes());
    cluster
}

/// Starts nodes 1..=`size` that know each other from the start, without joining.
fn preloaded_cluster(seed: u64, config: &Config, size: NodeId) -> Cluster {
    let mut cluster = Cluster::new(seed, Journal::default());
    cluster.start_with_members(config, 1..size + 1);
    cluster
}

/// Starts node `id`, which joins through `seeds`.
fn start_newcomer(cluster: &mut Cluster, id: NodeId, config: &Config, seeds: &[NodeId]) {
    cluster.start_at(id, config, &StartOptions::default());
    cluster.join(id, seeds);
}

/// Suspends a machine for `span`: it sends and receives nothing, and its monotonic clock stands still.
fn suspend(cluster: &mut Cluster, id: NodeId, span: Duration) {
    cluster.disconnect(id, span);
    // A drift of −999,999 ppm all but stops the clock.
    let clock_jump = Duration::ZERO;
    cluster.set_clock(id, -999_999, clock_jump);
    cluster.at(cluster.now() + span, move |cluster| {
        cluster.set_clock(id, 0, clock_jump);
    });
}
