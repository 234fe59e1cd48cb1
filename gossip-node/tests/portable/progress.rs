//! Tests that a member's state reaches the other members while its owner keeps writing, and before the owner leaves.

use std::time::Duration;

use gossip_node::{Agent, Builder, Error, LeaveOptions, MemoryNetwork, Preset, Protocol};
use hearsay_testing::size;
use tokio::time::{Instant, sleep};

use crate::{MS, S, address, builder, start_cluster, start_cluster_of_size};

/// Returns a value of `len` bytes that repeats the number of its write.
fn numbered_value(number: u32, len: usize) -> Vec<u8> {
    number.to_be_bytes().repeat(len / 4)
}

/// Returns the number of the write that a reader sees, or `None` if it has no state yet. Checks that both keys come
/// from that same write.
async fn visible_write(reader: &Agent) -> Option<u32> {
    let entries = reader.state("").await.unwrap().entries;
    let number = u32::from_be_bytes(entries.first()?.value[..4].try_into().unwrap());
    assert!(
        entries.len() == 2
            && entries
                .iter()
                .all(|entry| entry.value == numbered_value(number, entry.value.len()))
    );
    Some(number)
}

/// Lets the first agent rewrite a value of `len` bytes at this interval for 20 s. Returns three durations:
/// - the longest time for which a reader lacked a write;
/// - the longest lag that a reader reported itself;
/// - the time that the first value took to reach all readers, before any further write.
async fn measure_lags(agents: &[Agent], len: usize, interval: Duration) -> [Duration; 3] {
    let write = |number| {
        agents[0].update_state([
            ("large", Some(numbered_value(number, len))),
            ("small", Some(numbered_value(number, 4))),
        ])
    };

    let began = Instant::now();
    write(0).await.unwrap();
    for reader in agents {
        while visible_write(reader).await.is_none() {
            sleep(MS(10)).await;
        }
    }

    let transfer_time = began.elapsed();
    let mut write_times = vec![began];
    let mut longest_lag = Duration::ZERO;
    let mut reported_lag = Duration::ZERO;
    while began.elapsed() < transfer_time + S(20) {
        if write_times[write_times.len() - 1].elapsed() >= interval {
            write(write_times.len() as u32).await.unwrap();
            write_times.push(Instant::now());
        }

        sleep(MS(50)).await;
        for reader in agents {
            let first_missing = write_times.get(visible_write(reader).await.unwrap() as usize + 1);
            longest_lag = longest_lag.max(first_missing.map_or_default(Instant::elapsed));

            let reports = reader.state_lag().await.unwrap();
            reported_lag = reported_lag.max(reports.first().map_or_default(|report| report.lag));
        }
    }

    sleep(S(20)).await;
    for reader in agents {
        assert_eq!(
            (visible_write(reader).await, reader.state_lag().await.unwrap()),
            (Some(write_times.len() as u32 - 1), vec![])
        );
    }
    [longest_lag, reported_lag, transfer_time]
}

#[tokio::test(start_paused = true)]
async fn a_reader_lags_by_at_most_three_transfers_and_reports_it() {
    for (len, interval, latency, preset) in [
        (60_000, 500, 40, Preset::Lan),
        (10_000, 50, 40, Preset::Lan),
        (60_000, 1_000, 80, Preset::Wan),
    ] {
        let network = MemoryNetwork::seeded(1);
        network.set_latency(MS(latency));
        let protocol = Protocol { preset, ..Protocol::default() };
        let agents: [_; 3] = start_cluster(&network, |builder| builder.protocol(protocol.clone())).await;

        let [longest_lag, reported_lag, transfer_time] = measure_lags(&agents, len, MS(interval)).await;
        assert!(
            longest_lag <= 3 * transfer_time,
            "{longest_lag:?} against {transfer_time:?} for {len} bytes every {interval} ms"
        );
        assert!(
            reported_lag.abs_diff(longest_lag) <= MS(2 * latency + 50),
            "{reported_lag:?} against {longest_lag:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn readers_keep_up_in_a_larger_cluster_and_under_loss() {
    let network = MemoryNetwork::seeded(1);
    network.set_latency(MS(40));
    let larger = start_cluster_of_size(size(8, 20), &network, |builder| builder).await;
    let [longest_lag, _, transfer_time] = measure_lags(&larger, 30_000, MS(100)).await;
    drop(larger);
    assert!(
        longest_lag <= 3 * transfer_time,
        "{longest_lag:?} against {transfer_time:?}"
    );

    let network = MemoryNetwork::seeded(1);
    let agents: [_; 3] = start_cluster(&network, |builder| builder).await;
    network.set_loss(0.1);
    let [longest_lag, ..] = measure_lags(&agents, 60_000, MS(200)).await;
    assert!(longest_lag <= S(3), "{longest_lag:?}");
}

#[tokio::test(start_paused = true)]
async fn every_watcher_sees_the_last_write_before_a_leave() {
    for (len, loss) in [(10, 0.0), (3_000, 0.0), (60_000, 0.0), (3_000, 0.1)] {
        let network = MemoryNetwork::seeded(1);
        let mut others = start_cluster_of_size(size(16, 51), &network, |builder| builder).await;
        let owner = others.remove(0);
        network.set_loss(loss);

        let spawn_watcher = |agent: &Agent| {
            let mut watch = agent.watch_state("pos");
            tokio::spawn(async move { tokio::time::timeout(S(10), watch.next()).await.ok()??.value })
        };
        let watchers: Vec<_> = others.iter().map(spawn_watcher).collect();

        owner.set_state("pos", vec![7; len]).await.unwrap();
        owner.leave().await.unwrap();

        for watcher in watchers {
            assert_eq!(watcher.await.unwrap().map(|value| value.len()), Some(len));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn leave_reports_state_that_nobody_took_and_does_not_wait_for_state_that_has_spread() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, n3] = start_cluster(&network, |builder| builder.state("role", "web")).await;
    sleep(S(40)).await;

    network.partition([address(2)]);
    network.partition([address(3)]);
    n2.set_state("pos", "7").await.unwrap();

    let began = Instant::now();
    n3.leave().await.unwrap();
    assert!(began.elapsed() < S(2), "{:?}", began.elapsed());
    assert!(matches!(n2.leave().await, Err(Error::StateNotHandedOver)));

    drop(n1);
    let (alone, _) = builder(&MemoryNetwork::new(), 1)
        .state("role", "web")
        .start()
        .await
        .unwrap();
    alone.leave().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_option_of_leave_allows_unconfirmed_state_but_not_unconfirmed_events() {
    let network = MemoryNetwork::seeded(1);
    let [_n1, n2, n3] = start_cluster(&network, |builder| builder).await;
    network.partition([address(2)]);
    network.partition([address(3)]);
    let options = LeaveOptions::default().allow_unconfirmed_state(true);

    n2.set_state("pos", "7").await.unwrap();
    n2.leave_with(options).await.unwrap();

    n3.set_state("pos", "8").await.unwrap();
    n3.event("deploy", "v2").await.unwrap();
    // The error counts the events that no member has confirmed.
    assert!(matches!(n3.leave_with(options).await, Err(Error::NotHandedOver(1))));
}

#[tokio::test(start_paused = true)]
async fn a_member_without_room_for_the_state_confirms_nothing() {
    for age in [0, 5, 40] {
        let [owner, _full] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder.state_memory(100)).await;
        owner.set_state("pos", "7").await.unwrap();
        sleep(S(age)).await;
        assert!(
            matches!(owner.leave().await, Err(Error::StateNotHandedOver)),
            "after {age} s"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_state_of_a_departed_owner_stays_readable_until_its_next_life_if_wanted() {
    let network = MemoryNetwork::seeded(1);
    let keep_departed = |builder: Builder| builder.keep_departed_state(true).state("pos", "1");
    let [n1, n2, n3] = start_cluster(&network, keep_departed).await;
    let (plain, _) = builder(&network, 4).start().await.unwrap();
    plain.wait_until_synced(S(5)).await.unwrap();

    n2.set_state("pos", "2").await.unwrap();
    n2.leave().await.unwrap();
    n3.stop().await.unwrap();
    sleep(S(60)).await;

    let list = async || {
        let entries = n1.state("").await.unwrap().entries.into_iter();
        entries
            .map(|entry| format!("{} {} {}", entry.who, entry.value.escape_ascii(), entry.departed))
            .collect::<Vec<_>>()
    };
    assert_eq!(list().await, ["n1 1 false", "n2 2 true", "n3 1 true"]);
    assert_eq!(n1.get_state("n2", "pos").await.unwrap().unwrap(), "2");
    assert!(matches!(plain.get_state("n2", "pos").await, Err(Error::NotAlive(_))));

    let (_n2, _) = builder(&network, 2).start().await.unwrap();
    sleep(S(5)).await;
    assert_eq!(list().await, ["n1 1 false", "n3 1 true"]);
}

#[tokio::test(start_paused = true)]
async fn an_initial_state_beyond_the_limits_prevents_the_start() {
    let network = MemoryNetwork::new();
    for (key, len) in [("", 1), ("large", 70_000)] {
        let error = builder(&network, 1).state(key, vec![0; len]).start().await.unwrap_err();
        assert!(matches!(error, Error::Config { key: "initial_state", .. }), "{error}");
    }

    let [agent] = start_cluster(&network, |builder| builder).await;
    let mut config = gossip_node::Config::default();
    config.set("state_max", "2MiB").unwrap();
    assert!(matches!(
        agent.reload(config).await,
        Err(Error::Config { key: "state_max", .. })
    ));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_missed_the_handover_gets_the_last_state_from_others() {
    for waits in [false, true] {
        let network = MemoryNetwork::seeded(1);
        let [n1, n2, _n3, _n4] =
            start_cluster(&network, |builder| builder.keep_departed_state(true).state("pos", "1")).await;

        network.partition([address(1)]);
        n2.set_state("pos", "2").await.unwrap();
        n2.leave().await.unwrap();
        sleep(S(15)).await;
        network.heal();

        if waits {
            // n1 has no seed, so it would count as synced at once if it had declared all other members dead.
            n1.join_through([address(3)]).await.unwrap();
            n1.wait_until_synced(S(30)).await.unwrap();
        } else {
            sleep(S(60)).await;
        }
        assert_eq!(n1.get_state("n2", "pos").await.unwrap().unwrap(), "2");
    }
}
