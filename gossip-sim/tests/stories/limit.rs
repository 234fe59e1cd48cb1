//! Tests the limit on the datagrams that a node sends per second (`datagrams_per_second_max`). The limit must hold
//! under load, and must not break failure detection or joining.

use std::time::Duration;

use gossip_core::{Config, Fanout, Strategy};

use crate::{Cluster, converged_cluster, preloaded_cluster, start_newcomer};

const S: fn(u64) -> Duration = Duration::from_secs;

#[test]
fn the_limit_holds_under_a_flood_without_false_deaths() {
    for strategy in [Strategy::PushPull, Strategy::Eager] {
        let config = Config {
            datagrams_per_second_max: 12,
            strategy,
            fanout: Fanout::Fixed(3),
            ..Config::lan()
        };
        let mut cluster = converged_cluster(40, &config, 16);
        cluster.clear_stats();

        let ids: Vec<_> = (0..40).map(|i| cluster.start_event(1 + i % 16, &[7; 700])).collect();
        cluster.run_for(S(10));

        // Each of the 16 nodes may send twelve datagrams per second, plus a burst of three.
        assert!(
            cluster.stats().datagrams <= 16 * (12 * 10 + 3),
            "{} datagrams",
            cluster.stats().datagrams
        );
        assert!(
            cluster.stats().datagrams > 16 * 100,
            "the limit is used: {} datagrams",
            cluster.stats().datagrams
        );
        let rate_limited: u64 = cluster
            .up()
            .map(|(_, host)| host.node.counters().calls_rate_limited)
            .sum();
        assert!(rate_limited > 0);

        cluster.run_for(S(40));
        ids.iter().for_each(|&id| cluster.assert_delivered_once(id));
        assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
    }
}

#[test]
fn a_crash_is_detected_during_a_flood() {
    let config = Config { datagrams_per_second_max: 12, ..Config::lan() };
    let mut cluster = converged_cluster(41, &config, 16);
    cluster.crash(5);

    for i in 0..120 {
        cluster.start_event(1 + i % 4, &[7; 700]);
        cluster.run_for(Duration::from_millis(250));
    }

    assert!(cluster.is_complete(), "{:?}", cluster.sizes());
    assert!(
        cluster.deaths().iter().all(|&(_, dead)| dead == 5),
        "{:?}",
        cluster.deaths()
    );
}

#[test]
fn newcomers_find_their_way_into_a_cluster_with_a_low_limit() {
    for limit in [8, 10] {
        for (size, joiners) in [(20, 5), (20, 20), (40, 3)] {
            let config = Config { datagrams_per_second_max: limit, ..Config::lan() };
            let mut cluster = preloaded_cluster(1, &config, size);
            cluster.run_for(S(60));

            (100..100 + joiners).for_each(|id| start_newcomer(&mut cluster, id, &config, &[1 + id % size]));
            let took = cluster.run_until(S(300), Cluster::is_complete);
            assert!(
                took.is_some_and(|took| took <= S(30)),
                "{limit} a second, {joiners} join {size}: {took:?}"
            );

            cluster.run_for(S(60));
            assert!(
                cluster.deaths().is_empty(),
                "{limit} a second, {joiners} join {size}: {:?}",
                cluster.deaths()
            );
        }
    }
}
