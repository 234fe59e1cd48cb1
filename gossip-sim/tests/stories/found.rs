//! Bugs that random faults found, reduced to their causes. The seeds are those of `gossip-sim seeds` at the commit
//! before the correction.

use std::time::Duration;

use gossip_core::Config;

use crate::{converged, newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Seed 15: a paused process kept a datagram for so long that all others had forgotten its event, but the event's age
/// did not show that.
#[test]
fn old_datagrams_after_a_pause_do_not_deliver_events_again() {
    for (seed, stopped) in [(1, 20), (2, 80), (3, 100), (4, 300)] {
        let mut cluster = converged(seed, &Config::lan(), 8);
        cluster.pause(5, S(stopped));
        let id = cluster.start_event(1, b"event");
        // The process receives this one, because it is still alive.
        let young = (stopped > 30).then(|| {
            cluster.run_for(S(stopped - 10));
            cluster.start_event(2, b"young")
        });
        cluster.run_for(S(60 + stopped));
        for node in 1..=8 {
            let times = |id| cluster.observer().times_delivered(id, node);
            let expected = usize::from(node != 1 && (node != 5 || stopped < 60));
            assert_eq!(times(id), expected, "node {node}, after {stopped} s");
            if let Some(young) = young {
                assert_eq!(times(young), usize::from(node != 2), "node {node}, after {stopped} s");
            }
        }
    }
}

/// Seed 1870: an event that a process read after a pause counted as older by the whole pause, and ended too early.
#[test]
fn an_event_that_arrives_at_the_end_of_a_pause_keeps_its_lifetime() {
    let mut cluster = converged(1, &Config { suspicion_min: S(50), ..Config::lan() }, 2);
    cluster.pause(2, S(40));
    cluster.run_for(S(39));
    let id = cluster.start_event(1, b"event");
    cluster.run_for(S(5));
    cluster.crash(1);
    cluster.run_for(S(30));
    newcomer(&mut cluster, 3, &Config::lan(), &[2]);
    cluster.run_for(S(5));
    assert_eq!(cluster.observer().times_delivered(id, 3), 1);
}
