//! Tests how an agent finds its cluster without configured seeds: through a function, or through its snapshot.
//!
//! The agents run on a network in memory, with a paused clock.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use gossip_node::{Agent, Builder, Error, MemoryNetwork, State};
use tokio::time::sleep;

const SYNC_TIMEOUT: Duration = Duration::from_secs(20);

fn address(host: u8) -> SocketAddr {
    ([10, 0, 0, host], 7400).into()
}

fn builder(network: &MemoryNetwork, host: u8) -> Builder {
    Agent::builder().transport(network.bind(address(host)).unwrap())
}

async fn start(builder: Builder) -> Agent {
    builder.start().await.unwrap().0
}

async fn wait_seconds(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

async fn live_count(agent: &Agent) -> usize {
    let members = agent.members().await.unwrap();
    members.iter().filter(|member| member.state == State::Alive).count()
}

/// Asserts that the agent counts as neither joined nor synced, and that the reason contains `cause`.
async fn assert_not_joined(agent: &Agent, cause: &str) {
    let error = agent.check_joined().await.unwrap_err();
    assert!(
        matches!(&error, Error::NotJoined(causes) if causes.contains(cause)),
        "{error}"
    );

    let waited = agent.wait_until_synced(Duration::from_millis(100)).await;
    assert!(matches!(waited, Err(Error::NotSynced(_))), "{waited:?}");
}

fn file_names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).unwrap();
    let mut names: Vec<_> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

/// Starts a cluster at the hosts 1 and 2. An agent at host 3 then joins it by a call, and stops with a snapshot.
async fn cluster_and_snapshot(network: &MemoryNetwork, data: &Path) -> [Agent; 2] {
    let first = start(builder(network, 1).name("n1").state("key", "value")).await;
    let second = start(builder(network, 2).join(address(1))).await;

    let third = start(builder(network, 3).data(data)).await;
    third.join_through([address(1)]).await.unwrap();
    third.wait_until_synced(SYNC_TIMEOUT).await.unwrap();
    third.stop().await.unwrap();
    [first, second]
}

#[tokio::test(start_paused = true)]
async fn a_function_is_asked_until_it_gives_seeds_and_each_failure_is_named() {
    let network = MemoryNetwork::new();
    let seed = start(builder(&network, 1)).await;

    let calls = AtomicUsize::new(0);
    let find = move || {
        let call = calls.fetch_add(1, Ordering::Relaxed);
        async move {
            match call {
                0 => std::future::pending().await,
                1 => Err("the API is down"),
                2 => panic!("this panic is part of the test"),
                3 => Ok(vec![]),
                4 => Ok(vec![address(9)]),
                _ => Ok(vec![address(1), address(2)]),
            }
        }
    };
    let agent = start(builder(&network, 2).seeds_from(find)).await;

    for cause in [
        "the seeds are not known yet",
        "no result within 20 s",
        "cannot get the list of seeds: trying again in 2 s (the API is down)",
        "the function has panicked",
        "the list is empty",
        "no answer from 10.0.0.9:7400",
    ] {
        let reason = async || agent.check_joined().await.unwrap_err().to_string();
        hearsay_testing::until_seen_async(cause, reason, |reason| reason.contains(cause)).await;
        assert_not_joined(&agent, cause).await;
    }

    wait_seconds(20).await;
    agent.wait_until_synced(SYNC_TIMEOUT).await.unwrap();
    assert_eq!(live_count(&seed).await, 2);

    // The address of the earlier answer is no longer called.
    let stranger = start(builder(&network, 9)).await;
    wait_seconds(60).await;
    assert_eq!(live_count(&stranger).await, 1);
}

#[tokio::test(start_paused = true)]
async fn groups_from_partial_answers_merge_and_an_ended_agent_asks_no_more() {
    let network = MemoryNetwork::new();
    let other_group = start(builder(&network, 3)).await;
    let _own_group = start(builder(&network, 1)).await;

    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let find = move || {
        let hosts = if counted.fetch_add(1, Ordering::Relaxed) < 5 {
            1..=2
        } else {
            1..=3
        };
        std::future::ready(Ok::<_, String>(hosts.map(address)))
    };
    let agent = start(builder(&network, 2).seeds_from(find)).await;

    wait_seconds(20).await;
    assert_eq!((live_count(&agent).await, live_count(&other_group).await), (2, 1));
    wait_seconds(30).await;
    assert_eq!(live_count(&other_group).await, 3);

    agent.leave().await.unwrap();
    let calls_at_the_end = calls.load(Ordering::Relaxed);
    wait_seconds(100).await;
    assert_eq!(calls.load(Ordering::Relaxed), calls_at_the_end);
}

#[tokio::test(start_paused = true)]
async fn an_agent_whose_function_lists_only_itself_or_that_is_the_first_member_is_joined() {
    let network = MemoryNetwork::new();
    let only = start(builder(&network, 1).seeds_from(async || Ok::<_, String>([address(1)]))).await;
    let first = builder(&network, 2).name("first").first_member("first");
    let first = start(first.seeds_from(async || Err::<[&str; 0], _>("down"))).await;

    for agent in [only, first] {
        agent.wait_until_synced(SYNC_TIMEOUT).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_moves_nine_times_finds_its_cluster_each_time_and_keeps_one_snapshot() {
    let network = MemoryNetwork::new();
    let data = tempfile::tempdir().unwrap();
    let _cluster = cluster_and_snapshot(&network, data.path()).await;

    for host in 11..20 {
        let moved = start(builder(&network, host).data(data.path()).join_from_snapshot(true)).await;
        moved.wait_until_synced(SYNC_TIMEOUT).await.unwrap();
        assert_eq!(moved.get_state("n1", "key").await.unwrap().unwrap(), "value");
        moved.stop().await.unwrap();
    }
    assert_eq!(file_names(data.path()), ["snapshot"]);
}

#[tokio::test(start_paused = true)]
async fn a_moved_host_is_not_ready_while_it_is_alone_even_after_further_restarts() {
    let network = MemoryNetwork::new();
    let data = tempfile::tempdir().unwrap();
    let _cluster = cluster_and_snapshot(&network, data.path()).await;
    let start_at = async |host| start(builder(&network, host).data(data.path()).join_from_snapshot(true)).await;

    network.partition([address(1), address(2)]);
    for host in [11, 11, 12] {
        let moved = start_at(host).await;
        assert_not_joined(&moved, "no answer from 10.0.0.2:7400").await;
        wait_seconds(10).await;
        assert_not_joined(&moved, "no answer from 10.0.0.2:7400").await;
        moved.stop().await.unwrap();
    }

    let moved = start_at(13).await;
    network.heal();
    moved.wait_until_synced(SYNC_TIMEOUT).await.unwrap();
    assert_eq!(live_count(&moved).await, 3);
}

#[tokio::test(start_paused = true)]
async fn two_hosts_that_swap_their_addresses_find_each_other() {
    let network = MemoryNetwork::new();
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let at = |host, index: usize| {
        builder(&network, host)
            .data(folders[index].path())
            .join_from_snapshot(true)
    };

    let agents = [start(at(1, 0)).await, start(at(2, 1).join(address(1))).await];
    wait_seconds(5).await;
    for agent in agents {
        agent.stop().await.unwrap();
    }

    let swapped = [start(at(2, 0)).await, start(at(1, 1)).await];
    wait_seconds(5).await;
    assert_eq!(live_count(&swapped[0]).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_another_address_is_set_aside_by_default_and_one_of_another_network_always() {
    for (joins, network_name) in [(false, None), (true, Some("blue"))] {
        let network = MemoryNetwork::new();
        let data = tempfile::tempdir().unwrap();
        let _cluster = cluster_and_snapshot(&network, data.path()).await;

        let moved = builder(&network, 11).data(data.path()).join_from_snapshot(joins);
        let moved = start(network_name.into_iter().fold(moved, Builder::network)).await;
        wait_seconds(10).await;
        moved.check_joined().await.unwrap();
        assert_eq!(live_count(&moved).await, 1);

        moved.stop().await.unwrap();
        assert_eq!(file_names(data.path()), ["snapshot", "snapshot.unreadable-1"]);
    }
}
