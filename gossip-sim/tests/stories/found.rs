//! Regression tests for bugs that simulations with random faults have found, reduced to their causes. The seed in each
//! test's comment is the one with which `gossip-sim seeds` showed the bug before it was fixed.

use std::time::Duration;

use gossip_core::Config;

use crate::{converged_cluster, start_newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Seed 15: a datagram waited in the queue of a paused process for so long that all other nodes had forgotten its
/// event. The event's age did not include that wait.
#[test]
fn old_datagrams_after_a_pause_do_not_deliver_events_again() {
    for (seed, pause_secs) in [(1, 20), (2, 80), (3, 100), (4, 300)] {
        let mut cluster = converged_cluster(seed, &Config::lan(), 8);
        cluster.pause(5, S(pause_secs));

        let id = cluster.start_event(1, b"event");
        // The paused process must receive this second event, because its lifetime has not ended when the pause ends.
        let young = (pause_secs > 30).then(|| {
            cluster.run_for(S(pause_secs - 10));
            cluster.start_event(2, b"young")
        });
        cluster.run_for(S(60 + pause_secs));

        for node in 1..=8 {
            let deliveries = |id| cluster.observer().times_delivered(id, node);
            // The origin does not deliver its own event. Node 5 misses the event if the pause outlasts the event's
            // lifetime of 60 s.
            let expected = usize::from(node != 1 && (node != 5 || pause_secs < 60));
            assert_eq!(deliveries(id), expected, "node {node}, after {pause_secs} s");
            if let Some(young) = young {
                assert_eq!(
                    deliveries(young),
                    usize::from(node != 2),
                    "node {node}, after {pause_secs} s"
                );
            }
        }
    }
}

/// Seed 1870: when a process read an event after a pause, the whole pause was added to the event's age, so the event
/// expired too early.
#[test]
fn an_event_that_arrives_at_the_end_of_a_pause_keeps_its_lifetime() {
    let mut cluster = converged_cluster(1, &Config { suspicion_min: S(50), ..Config::lan() }, 2);
    cluster.pause(2, S(40));
    cluster.run_for(S(39));
    let id = cluster.start_event(1, b"event");

    cluster.run_for(S(5));
    cluster.crash(1);
    cluster.run_for(S(30));

    // Node 3 joins through node 2, the only one that still has the event.
    start_newcomer(&mut cluster, 3, &Config::lan(), &[2]);
    cluster.run_for(S(5));
    assert_eq!(cluster.observer().times_delivered(id, 3), 1);
}
