//! Tests in simulated clusters that every event reaches every member exactly once, whatever the network does. Further
//! tests cover the traffic, the lifetimes and the priorities of events.

use std::time::Duration;

use gossip_core::raw::{Command, InputError};
use gossip_core::{Bytes, CommandError, Config, EventOptions, Fanout, Priority, Strategy, Via, event_payload_max};
use gossip_sim::{Addresses, Journal};

use crate::{Cluster, converged_cluster, start_newcomer, suspend};

const S: fn(u64) -> Duration = Duration::from_secs;

/// Returns configurations that cover all strategies for spreading events.
fn strategies() -> [Config; 7] {
    let lan = Config::lan();
    [
        lan.clone(),
        Config {
            strategy: Strategy::Eager,
            fanout: Fanout::Fixed(3),
            ..lan.clone()
        },
        Config {
            strategy: Strategy::Push,
            fanout: Fanout::Fixed(3),
            ..lan.clone()
        },
        Config {
            strategy: Strategy::Pull,
            fanout: Fanout::Fixed(1),
            ..lan.clone()
        },
        Config {
            strategy: Strategy::PushPull,
            fanout: Fanout::Fixed(1),
            idle_calls: true,
            ..lan.clone()
        },
        Config {
            strategy: Strategy::PushPull,
            fanout: Fanout::Fixed(1),
            idle_calls: false,
            ..lan.clone()
        },
        Config {
            strategy: Strategy::PushPull,
            fanout: Fanout::Growing,
            ..lan
        },
    ]
}

#[test]
fn every_event_reaches_every_node_once_under_every_strategy() {
    for (seed, config) in strategies().into_iter().enumerate() {
        let mut cluster = converged_cluster(seed as u64, &config, 32);

        let ids: Vec<_> = (0..20)
            .map(|i| {
                cluster.run_for(Duration::from_millis(150));
                cluster.start_event(1 + i % 32, format!("event {i}").as_bytes())
            })
            .collect();

        cluster.run_for(S(10));
        ids.iter().for_each(|&id| cluster.assert_delivered_once(id));
    }
}

#[test]
fn every_event_reaches_every_node_once_under_loss() {
    for loss in [0.1, 0.25, 0.5] {
        for config in strategies() {
            let mut cluster = converged_cluster(7, &config, 32);
            cluster.set_loss(loss);

            let ids: Vec<_> = (0..10)
                .map(|i| {
                    cluster.run_for(Duration::from_millis(300));
                    cluster.start_event(1 + i % 32, b"event")
                })
                .collect();

            cluster.run_for(S(25));
            ids.iter().for_each(|&id| cluster.assert_delivered_once(id));
        }
    }
}

#[test]
fn a_hundred_events_reach_64_nodes_once_under_loss() {
    for (seed, loss) in [(22, 0.1), (23, 0.25)] {
        let mut cluster = converged_cluster(seed, &Config::lan(), 64);
        cluster.set_loss(loss);

        let ids: Vec<_> = (0..100)
            .map(|i| {
                cluster.run_for(Duration::from_millis(20));
                cluster.start_event(1 + i * 7 % 64, b"one of a hundred")
            })
            .collect();

        let took = cluster.run_until(S(15), |cluster| ids.iter().all(|&id| cluster.informed(id) == 64));
        assert!(took.is_some(), "loss {loss}");

        // Keep running, so that a late copy would show as a repeated delivery.
        cluster.run_for(S(3));
        ids.iter().for_each(|&id| cluster.assert_delivered_once(id));
        assert!(cluster.deaths().is_empty());
    }
}

#[test]
fn a_disconnected_node_catches_up_afterwards() {
    for config in strategies() {
        let mut cluster = converged_cluster(8, &config, 16);
        cluster.disconnect(5, S(3));

        let ids: Vec<_> = (0..5).map(|_| cluster.start_event(1, b"during the pause")).collect();
        cluster.run_for(Duration::from_millis(2_999));
        assert!(
            ids.iter().all(|&id| cluster.informed(id) == 15),
            "all other nodes know them"
        );

        cluster.run_for(S(3));
        ids.iter().for_each(|&id| cluster.assert_delivered_once(id));
    }
}

#[test]
fn a_new_member_receives_the_events_that_are_still_kept() {
    let mut cluster = converged_cluster(9, &Config::lan(), 8);
    let old = cluster.start_event(1, b"old");
    cluster.run_for(S(70));
    let recent = cluster.start_event(1, b"recent");
    cluster.run_for(S(20));

    start_newcomer(&mut cluster, 9, &Config::lan(), &[4]);
    cluster.run_for(S(5));

    let delivered: Vec<_> = cluster
        .journal(9)
        .delivered
        .iter()
        .map(|delivery| delivery.id)
        .collect();
    assert_eq!(delivered, [recent], "the lifetime of {old:?} is over");
}

#[test]
fn eager_forwarding_takes_latencies_and_not_rounds() {
    let config = Config {
        strategy: Strategy::Eager,
        fanout: Fanout::Fixed(4),
        ..Config::lan()
    };
    let mut cluster = converged_cluster(16, &config, 64);

    let id = cluster.start_event(1, b"event");
    // This is enough for eight hops of one millisecond each. No gossip round is necessary.
    cluster.run_for(Duration::from_millis(8));
    assert!(cluster.informed(id) >= 58, "{} of 64", cluster.informed(id));

    cluster.run_for(S(2));
    cluster.assert_delivered_once(id);
}

#[test]
fn a_heavy_tail_and_a_growing_fanout_reach_every_node() {
    for fanout in [Fanout::Growing, Fanout::HeavyTail { beta_hundredths: 220 }] {
        let config = Config {
            strategy: Strategy::PushPull,
            fanout,
            idle_calls: true,
            ..Config::lan()
        };
        let mut cluster = converged_cluster(21, &config, 150);
        cluster.run_for(S(5));

        cluster.clear_stats();
        cluster.run_for(S(20));

        let members = 150;
        let calls: u32 = cluster
            .up()
            .map(|(_, host)| fanout.calls(&host.node.local(), members))
            .sum();
        // There are five rounds per second. Each node also sends one probe per second, and answers one on average.
        let expected = f64::from(calls) * 5.0 / 150.0 + 2.0;
        let rate = cluster.stats().datagrams as f64 / 150.0 / 20.0;
        assert!(
            (rate / expected - 1.0).abs() < 0.05,
            "{rate} datagrams per node and second, expected {expected}"
        );

        let id = cluster.start_event(1, b"event");
        cluster.run_for(Duration::from_millis(1_200));
        assert_eq!(cluster.informed(id), 150, "{fanout:?}: within six rounds");
        cluster.assert_delivered_once(id);
    }
}

#[test]
fn the_bound_on_forwarding_holds_and_the_rounds_reach_the_other_nodes() {
    let config = Config {
        strategy: Strategy::Eager,
        fanout: Fanout::Fixed(3),
        forwards_max: 6,
        ..Config::lan()
    };
    let mut cluster = converged_cluster(17, &config, 16);

    let ids: Vec<_> = (0..40).map(|_| cluster.start_event(1, b"burst")).collect();
    cluster.run_for(Duration::from_millis(150));

    let most_forwarded = cluster
        .up()
        .map(|(_, host)| host.node.counters().events_forwarded)
        .max();
    assert!(
        most_forwarded <= Some(2 * 6),
        "two intervals at most have begun, {most_forwarded:?} datagrams"
    );
    let refused = cluster.node(1).counters().events_not_forwarded;
    assert!((1..=40).contains(&refused), "{refused} events, each counted once");

    cluster.run_for(S(5));
    ids.iter().for_each(|&id| cluster.assert_delivered_once(id));
}

#[test]
fn nodes_with_permanent_differences_ask_ever_more_rarely() {
    let mut cluster = converged_cluster(18, &Config::lan(), 8);
    // The new node keeps only two events, so its digest differs from the others' for the lifetime of the events.
    let forgetful = Config { events_max: 2, ..Config::lan() };
    let ids: Vec<_> = (0..10).map(|_| cluster.start_event(1, b"event")).collect();
    cluster.run_for(S(5));
    assert!(ids.iter().all(|&id| cluster.informed(id) == 8));

    start_newcomer(&mut cluster, 9, &forgetful, &[1]);
    cluster.run_for(S(10));

    let opened = |cluster: &Cluster| {
        cluster
            .up()
            .map(|(_, host)| host.node.counters().syncs_opened)
            .sum::<u64>()
    };
    let before = opened(&cluster);
    cluster.run_for(S(30));
    // There are 9 nodes, and the measurement took 30 seconds.
    let rate = (opened(&cluster) - before) as f64 / 9.0 / 30.0;
    // Without the back-off, the rate would be 0.36.
    assert!(rate < 0.15, "{rate} exchanges per node and second");
}

#[test]
fn nodes_with_different_event_lifetimes_ask_each_other_rarely_and_only_until_the_events_end() {
    let config = |seconds| Config { event_lifetime: S(seconds), ..Config::lan() };
    let mut cluster = converged_cluster(1, &config(10), 10);
    (11..21).for_each(|id| start_newcomer(&mut cluster, id, &config(60), &[1]));
    cluster.run_for(S(5));

    for id in 1..21 {
        cluster.start_event(id, b"event");
    }
    let opened = |cluster: &Cluster| {
        cluster
            .up()
            .map(|(_, host)| host.node.counters().syncs_opened)
            .sum::<u64>()
    };
    cluster.run_for(S(10));
    let before = opened(&cluster);

    cluster.run_for(S(51));
    let after = opened(&cluster);
    assert!(
        (1..=10 * 20).contains(&(after - before)),
        "{} exchanges",
        after - before
    );

    cluster.run_for(S(60));
    assert_eq!(opened(&cluster), after, "the events have ended everywhere");
}

#[test]
fn a_cluster_without_news_sends_only_probes() {
    // An idle node sends one probe per second and answers one on average.
    let mut cluster = converged_cluster(10, &Config::lan(), 32);
    cluster.start_event(1, b"event");
    cluster.run_for(S(10));

    cluster.clear_stats();
    cluster.run_for(S(20));

    let rate = cluster.stats().datagrams as f64 / 32.0 / 20.0;
    assert!((1.9..=2.1).contains(&rate), "{rate} datagrams per node and second");
}

#[test]
fn an_idle_push_pull_cluster_calls_and_hardly_answers() {
    let config = Config {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(1),
        idle_calls: true,
        ..Config::lan()
    };
    let mut cluster = converged_cluster(11, &config, 32);
    cluster.run_for(S(10));

    cluster.clear_stats();
    cluster.run_for(S(20));

    let rate = cluster.stats().datagrams as f64 / 32.0 / 20.0;
    assert!(
        (6.8..=7.2).contains(&rate),
        "5 calls and 2 of probing, got {rate} per node and second"
    );
}

#[test]
fn push_pull_spreads_events_by_calls_and_by_answers() {
    let config = Config {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(1),
        idle_calls: true,
        ..Config::lan()
    };
    let mut cluster = converged_cluster(12, &config, 64);

    for _ in 0..10 {
        cluster.start_event(1, b"event");
        cluster.run_for(S(3));
    }

    let deliveries: Vec<_> = cluster
        .up()
        .flat_map(|(_, host)| host.journal.delivered.iter())
        .collect();
    let share = |via| deliveries.iter().filter(|delivery| delivery.via == via).count() as f64 / deliveries.len() as f64;
    assert!(
        share(Via::Push) > 0.2 && share(Via::Pull) > 0.2,
        "push {} pull {}",
        share(Via::Push),
        share(Via::Pull)
    );
    assert!(deliveries.iter().all(|delivery| (1..=30).contains(&delivery.hops)));
    assert!(
        deliveries
            .iter()
            .any(|delivery| delivery.hops == 1 && delivery.from == 1)
    );
}

#[test]
fn under_pull_no_call_carries_an_event() {
    let config = Config {
        strategy: Strategy::Pull,
        fanout: Fanout::Fixed(1),
        ..Config::lan()
    };
    let mut cluster = converged_cluster(21, &config, 64);

    let id = cluster.start_event(1, b"event");
    // Two seconds are ten rounds. In theory, log2 n + log2 ln n = 8 rounds are enough.
    cluster.run_for(S(2));
    cluster.assert_delivered_once(id);

    let count_via = |via| {
        cluster
            .up()
            .flat_map(|(_, host)| &host.journal.delivered)
            .filter(|delivery| delivery.via == via)
            .count()
    };
    assert_eq!(count_via(Via::Push), 0);
    assert!(
        count_via(Via::Pull) > 32,
        "{} by answers, {} on probes",
        count_via(Via::Pull),
        count_via(Via::Probe)
    );
}

#[test]
fn messages_between_applications_carry_events() {
    let config = Config {
        // Rounds are so rare that only the messages can carry the event.
        gossip_interval: S(600),
        probe_interval: S(600),
        probe_timeout: S(60),
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(3),
        ..Config::lan()
    };

    let mut cluster = Cluster::new(13, Journal::default());
    for addr in 1..=3 {
        start_newcomer(&mut cluster, addr, &config, &[1]);
        cluster.run_for(S(1));
    }

    let id = cluster.start_event(1, b"event");
    cluster
        .command(1, Command::Send { to: 2, payload: Bytes::from_static(b"data") })
        .unwrap();
    cluster.run_for(S(1));

    assert_eq!(cluster.journal(2).messages, [(1, b"data".to_vec())]);
    assert_eq!(
        cluster
            .journal(2)
            .delivered
            .iter()
            .map(|delivery| (delivery.id, delivery.via))
            .collect::<Vec<_>>(),
        [(id, Via::Message)]
    );
    assert_eq!(cluster.informed(id), 2);

    assert!(
        cluster
            .command(1, Command::Send { to: 99, payload: Bytes::from_static(b"data") })
            .is_err(),
        "nobody there"
    );
}

#[test]
fn an_event_comes_once_although_a_machine_was_suspended() {
    // The machine is suspended for `span` seconds, when the events are `2 + before` seconds old.
    for (seed, span) in [(1, 20), (2, 40), (3, 100), (4, 600), (5, 3_600)] {
        for before in hearsay_testing::size(vec![0, 58], vec![0, 30, 58]) {
            let mut cluster = converged_cluster(seed, &Config::lan(), 6);
            let events = [1, 6].map(|id| cluster.start_event(id, b"deploy"));
            cluster.run_for(S(2 + before));

            suspend(&mut cluster, 6, S(span));
            cluster.run_for(S(span / 2));
            let meanwhile = cluster.start_event(2, b"meanwhile");
            cluster.run_for(S(span + 300));

            events
                .into_iter()
                .for_each(|event| cluster.assert_delivered_once(event));
            let delivery_counts = cluster.up().map(|(_, host)| {
                host.journal
                    .delivered
                    .iter()
                    .filter(|delivery| delivery.id == meanwhile)
                    .count()
            });
            assert!(delivery_counts.max() <= Some(1), "{span} s, {before} s");
        }
    }
}

#[test]
fn an_event_comes_once_although_a_clock_leapt_forward() {
    for leap in [30, 61, 100, 1_000] {
        let mut cluster = converged_cluster(1, &Config::lan(), 3);
        cluster.run_for(S(30));
        let event = cluster.start_event(1, b"deploy");

        cluster.run_for(S(5));
        let drift_ppm = 0;
        cluster.set_clock(3, drift_ppm, S(leap));
        cluster.run_for(S(200));
        cluster.assert_delivered_once(event);
    }
}

#[test]
fn the_traffic_of_applications_alone_spreads_events() {
    let config = Config {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(3),
        gossip_interval: S(3_600),
        probe_interval: S(3_600),
        probe_timeout: S(600),
        ..Config::lan()
    };

    let mut cluster = Cluster::new(22, Journal::default());
    for addr in 1..=12 {
        start_newcomer(&mut cluster, addr, &config, &[1]);
        cluster.run_for(Duration::from_millis(100));
    }

    // Each node sends messages to the next two nodes and to the opposite one. There are no gossip calls and no probes.
    let id = cluster.start_event(5, b"event");
    for _ in 0..8 {
        for addr in 0..12 {
            for to in [1, 2, 6].map(|step| 1 + (addr + step) % 12) {
                // The command may fail, because the first members may not know the last ones yet. They learn of them
                // through these messages as well.
                let _ = cluster.command(
                    1 + addr,
                    Command::Send {
                        // `of` turns the number of a host into its address.
                        to: u16::of(to),
                        payload: Bytes::from_static(b"data"),
                    },
                );
            }
        }
        cluster.run_for(Duration::from_millis(10));
    }

    cluster.assert_delivered_once(id);
    let ways: Vec<_> = cluster
        .up()
        .flat_map(|(_, host)| host.journal.delivered.iter().map(|delivery| delivery.via))
        .collect();
    // Two other ways are possible. A message with a different digest may open an anti-entropy exchange, and a sender
    // that the receiver does not know has to validate its address.
    assert!(
        ways.iter()
            .all(|via| matches!(via, Via::Message | Via::Sync | Via::Probe)),
        "{ways:?}"
    );
    assert!(ways.iter().filter(|via| **via == Via::Message).count() >= 6, "{ways:?}");
    assert!(cluster.is_complete(), "members spread as well: {:?}", cluster.sizes());
}

#[test]
fn the_largest_payload_arrives_and_one_more_byte_is_refused() {
    let mut cluster = converged_cluster(14, &Config::lan(), 4);
    let max = event_payload_max::<u16>(&Config::lan());

    let id = cluster.start_event(1, &vec![7; max]);
    cluster.run_for(S(3));
    cluster.assert_delivered_once(id);

    let error = cluster.command(1, Command::raw_event(&vec![7; max + 1])).unwrap_err();
    assert!(matches!(error, InputError::Command(_)));
    assert!(error.to_string().contains(&max.to_string()), "{error}");
    assert!(cluster.stats().largest <= 1400, "{} bytes", cluster.stats().largest);
}

#[test]
fn a_hundred_large_events_arrive_without_false_deaths() {
    let mut cluster = converged_cluster(15, &Config::lan(), 12);
    let ids: Vec<_> = (0..100).map(|i| cluster.start_event(1 + i % 12, &[9; 700])).collect();
    cluster.run_for(S(25));
    ids.iter().for_each(|&id| cluster.assert_delivered_once(id));
    assert!(cluster.deaths().is_empty());
    assert!(cluster.stats().largest <= 1400, "{} bytes", cluster.stats().largest);
}

#[test]
fn events_beyond_the_remembered_identities_are_delivered_once() {
    let config = Config { events_max: 8, event_ids_max: 64, ..Config::lan() };
    let mut cluster = converged_cluster(20, &config, 24);

    let ids: Vec<_> = (0..200)
        .map(|i| {
            cluster.run_for(Duration::from_millis(30));
            cluster.start_event(1 + i % 24, b"one of many")
        })
        .collect();

    cluster.run_for(S(8));
    for (addr, host) in cluster.up() {
        assert!(host.node.counters().event_ids_evicted > 0, "the bound was reached");
        for id in &ids {
            let deliveries = host.journal.delivered.iter().filter(|delivery| delivery.id == *id);
            assert!(deliveries.count() <= 1, "{addr}: {id:?}");
        }
        assert!(
            host.journal.delivered.len() > 150,
            "{addr} got only {}",
            host.journal.delivered.len()
        );
    }
}

#[test]
fn an_event_has_its_own_lifetime() {
    let mut cluster = converged_cluster(36, &Config::lan(), 8);
    cluster.disconnect(5, S(4));
    let short = cluster.start_event_with(
        1,
        b"short",
        EventOptions { lifetime: Some(S(3)), ..EventOptions::default() },
    );
    let long = cluster.start_event(1, b"long");
    cluster.run_for(S(10));

    let delivered: Vec<_> = cluster
        .journal(5)
        .delivered
        .iter()
        .map(|delivery| delivery.id)
        .collect();
    assert_eq!(
        delivered,
        [long],
        "a node that is away for longer does not receive {short:?}"
    );
    assert_eq!((cluster.informed(short), cluster.informed(long)), (7, 8));
    let digests: Vec<_> = cluster.up().map(|(_, host)| host.node.digest()).collect();
    assert!(
        digests.iter().all(|digest| *digest == digests[0]),
        "all nodes forgot the short-lived event"
    );

    for (lifetime, max) in [(Duration::ZERO, S(60)), (S(61), S(60))] {
        let options = EventOptions {
            lifetime: Some(lifetime),
            ..EventOptions::default()
        };
        let error = cluster
            .command(1, Command::StartEvent { payload: Bytes::from_static(b"x"), options })
            .unwrap_err();
        assert_eq!(error, InputError::Command(CommandError::Lifetime { max }));
    }
}

#[test]
fn urgent_events_overtake_a_flood() {
    let mut cluster = converged_cluster(37, &Config::lan(), 32);
    for i in 0..200 {
        cluster.start_event(1 + i % 32, &[7; 600]);
    }

    // These events are as large as those of the flood, so that none of them fits into the space left in a datagram.
    let mut start =
        |priority| cluster.start_event_with(1, &[7; 600], EventOptions { priority, ..EventOptions::default() });
    let [low, normal, urgent] = [Priority::Low, Priority::Normal, Priority::Urgent].map(&mut start);
    cluster.run_for(S(60));

    let last_delivery = |id| {
        cluster.assert_delivered_once(id);
        cluster
            .up()
            .flat_map(|(_, host)| &host.journal.delivered)
            .filter(|delivery| delivery.id == id)
            .map(|delivery| delivery.at)
            .max()
    };
    let urgent = last_delivery(urgent);
    let normal = last_delivery(normal);
    let low = last_delivery(low);
    assert!(urgent < normal && normal < low, "{urgent:?} {normal:?} {low:?}");
}

#[test]
fn events_of_low_priority_are_forgotten_first() {
    let config = Config { events_max: 10, ..Config::lan() };
    let mut cluster = converged_cluster(38, &config, 2);
    let with_priority = |priority| EventOptions { priority, ..EventOptions::default() };

    let high: Vec<_> = (0..6)
        .map(|_| cluster.start_event_with(1, b"high", with_priority(Priority::High)))
        .collect();
    let normal: Vec<_> = (0..20)
        .map(|_| {
            cluster.run_for(Duration::from_millis(200));
            cluster.start_event(1, b"normal")
        })
        .collect();

    // A new member receives the events that are still kept.
    cluster.run_for(S(8));
    start_newcomer(&mut cluster, 3, &config, &[1]);
    cluster.run_for(S(8));

    let delivered: Vec<_> = cluster
        .journal(3)
        .delivered
        .iter()
        .map(|delivery| delivery.id)
        .collect();
    assert!(high.iter().all(|id| delivered.contains(id)), "{delivered:?}");
    // The store holds ten events: the six of high priority, and the last four normal ones.
    assert!(
        normal[16..].iter().all(|id| delivered.contains(id)) && delivered.len() == 10,
        "{delivered:?}"
    );

    for _ in 0..4 {
        cluster.start_event_with(1, b"high", with_priority(Priority::High));
    }
    let refused = cluster
        .command(1, Command::raw_event(b"no room among ten of higher priority"))
        .unwrap_err();
    assert_eq!(refused, InputError::Command(CommandError::NoRoom));
}

/// Spreads 200 events among 50 nodes, and returns the milliseconds until all nodes had each event, in ascending order.
/// A hop takes one millisecond.
fn times_until_all_know() -> Vec<u128> {
    let mut cluster = crate::preloaded_cluster(5, &Config::lan(), 50);
    let spread = |turn: u32| {
        cluster.run_for(S(1));
        let id = cluster.start_event(1 + turn % 50, b"event");
        cluster
            .run_until(S(5), |cluster| cluster.informed(id) == 50)
            .unwrap()
            .as_millis()
    };

    let mut times: Vec<_> = (0..200).map(spread).collect();
    times.sort_unstable();
    times
}

#[test]
fn without_loss_no_event_waits_for_a_round() {
    let times = times_until_all_know();
    assert_eq!((times[100], times[199]), (4, 5), "median and slowest");
}
