//! Tests clusters whose network silently drops all datagrams above a size (an MTU black hole). The nodes must fall back
//! to shorter datagrams there, and only there.
//!
//! The counter `syncs_shortened` shows that anti-entropy has fallen back to shorter datagrams.

use std::time::Duration;

use gossip_core::Config;
use gossip_core::raw::Command;
use gossip_sim::{Journal, Network};

use crate::{Cluster, converged_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;

#[test]
fn long_datagrams_that_get_lost_delay_members_and_events_but_stop_neither() {
    for mtu in [600, 1000] {
        let mut cluster = Cluster::new(1, Journal::default());
        cluster.set_network(Network { mtu, ..Network::default() });
        cluster.start_and_join(&Config::lan(), 1..301);
        let joined = cluster.run_until(S(10), Cluster::is_complete);
        assert!(joined.is_some(), "{mtu} bytes: {:?}", cluster.sizes());

        (1..41).for_each(|id| _ = cluster.command(id, Command::raw_event(&[7; 200])).unwrap());
        cluster.run_for(S(5));

        assert!(
            // Nodes 1 to 40 have each started one of the 40 events, and do not receive their own.
            cluster
                .up()
                .all(|(id, host)| host.node.counters().events_received == 40 - u64::from(id <= 40)),
            "{mtu} bytes"
        );
        assert!(cluster.deaths().is_empty(), "{mtu} bytes: {:?}", cluster.deaths());
        let shortened: u64 = cluster.up().map(|(_, host)| host.node.counters().syncs_shortened).sum();
        assert!(shortened > 0, "{mtu} bytes: an operator can see it");
    }
}

#[test]
fn steady_events_do_not_look_like_lost_long_datagrams() {
    for loss in [0.0, 0.05] {
        let mut cluster = converged_cluster(1, &Config::lan(), 5);
        cluster.set_loss(loss);
        for second in 0..600 {
            cluster.start_event(1 + second % 5, b"event");
            cluster.run_for(S(1));
        }
        assert!(
            cluster.up().all(|(_, host)| host.node.counters().syncs_shortened == 0),
            "loss {loss}"
        );
    }
}
