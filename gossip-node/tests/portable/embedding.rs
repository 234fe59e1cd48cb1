//! Tests features for programs that embed an agent: keys that are passed in memory, a dedicated thread for the agent,
//! and deterministic runs on a seeded network.

use std::net::SocketAddr;

use futures_util::StreamExt as _;
use gossip_node::gossip_core::{Key, Keyring};
use gossip_node::{Agent, Config, Error, MemoryNetwork, Preset, Protocol, State};
use tokio::time::sleep;

use crate::{MS, S, address, alive_count, builder, datagrams_sent, start_cluster};

/// Returns a keyring with these key ids, the primary key first.
fn keyring(ids: &[u8]) -> Keyring {
    Keyring::new(&ids.iter().map(|&id| Key::new(id, [id; 32])).collect::<Vec<_>>()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn keys_from_memory_exclude_others_survive_a_reload_and_can_be_rotated() {
    let network = MemoryNetwork::seeded(1);
    let agents: [_; 3] = start_cluster(&network, |builder| builder.keys(keyring(&[1]))).await;
    let (stranger, _) = builder(&network, 4).start().await.unwrap();

    let mut config = Config::default();
    config.name = Some("n1".into());
    // The new configuration has neither seeds nor keys. Only the setting `join` changes, so the keys stay.
    assert_eq!(agents[0].reload(config).await.unwrap().changed, ["join"]);

    // Rotate the key in three steps: install the new key, make it the primary key, and remove the old one.
    for ids in [&[1, 2][..], &[2, 1], &[2]] {
        for agent in &agents {
            sleep(S(10)).await;
            agent.set_keys(keyring(ids)).await.unwrap();
        }
    }

    let (old, _) = builder(&network, 5).keys(keyring(&[1])).start().await.unwrap();
    let (new, _) = builder(&network, 6).keys(keyring(&[2])).start().await.unwrap();
    sleep(S(10)).await;
    assert_eq!(
        [
            alive_count(&stranger).await,
            alive_count(&old).await,
            alive_count(&new).await
        ],
        [1, 1, 4]
    );

    let both = builder(&network, 7).keys(keyring(&[2])).keyring("keys").start().await;
    assert!(matches!(both, Err(Error::Config { key: "keyring", .. })));
}

#[tokio::test]
async fn an_agent_on_its_own_thread_stays_alive_while_the_runtime_is_blocked() {
    let protocol = Protocol {
        preset: Preset::Local,
        suspicion_min: Some(S(1)),
        ..Protocol::default()
    };
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let new_builder = |name, own_thread| {
        Agent::builder()
            .name(name)
            .bind(any_port)
            .protocol(protocol.clone())
            .own_thread(own_thread)
    };

    let (observer, _) = new_builder("judge", true).start().await.unwrap();
    let (own, _) = new_builder("own", true).join(observer.address()).start().await.unwrap();
    own.wait_until_synced(S(30)).await.unwrap();
    let (shared, _) = new_builder("shared", false)
        .join(observer.address())
        .start()
        .await
        .unwrap();
    shared.wait_until_synced(S(30)).await.unwrap();

    let observed_state = |name| {
        observer
            .members_now()
            .iter()
            .find(|member| member.name == name)
            .map(|member| member.state)
    };
    // This wait is synchronous, so it blocks the runtime on which the agent `shared` runs.
    hearsay_testing::until("the blocked agent is declared dead", || {
        observed_state("shared") == Some(State::Dead)
    });
    assert_eq!(observed_state("own"), Some(State::Alive));

    let address = own.address();
    own.leave().await.unwrap();
    let taken = Agent::builder().bind(observer.address()).own_thread(true).start().await;
    assert!(matches!(taken, Err(Error::Bind { .. })));
    assert!(std::net::UdpSocket::bind(address).is_ok(), "its socket is closed");
}

/// Runs a cluster with packet loss, state, long tags and a restart. Returns the history of one agent, and the number of
/// datagrams that the agents other than the restarted one have sent.
fn run_scenario(seed: u64) -> (Vec<gossip_node::Event>, u64) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let network = MemoryNetwork::seeded(seed);
        let [n1, agents @ ..] = start_cluster::<8>(&network, |builder| builder.tag("long", "t".repeat(300))).await;

        network.set_loss(0.2);
        network.cut(address(2), address(3));
        for agent in &agents {
            agent.set_state("k", [7; 5_000]).await.unwrap();
            agent.event("deploy", "v2").await.unwrap();
        }

        n1.stop().await.unwrap();
        sleep(S(20)).await;
        let (_restarted, _) = builder(&network, 1).join(address(2)).start().await.unwrap();
        let from_the_start = Some(0);
        let history: Vec<_> = agents[1]
            .events(from_the_start)
            .take_until(sleep(S(20)))
            .collect()
            .await;
        (history, datagrams_sent(&agents).await)
    })
}

#[test]
fn a_seeded_network_repeats_its_run() {
    assert_eq!(run_scenario(1), run_scenario(1));
    assert_ne!(run_scenario(1).1, run_scenario(2).1);
}

#[tokio::test(start_paused = true)]
async fn a_killed_agent_is_dead_at_once_and_a_stopped_one_after_seconds() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, killed, stopped] = start_cluster(&network, |builder| builder).await;

    stopped.stop().await.unwrap();
    network.kill(killed).await.unwrap();
    for (wait, alive) in [(MS(50), 3), (S(20), 2)] {
        tokio::time::sleep(wait).await;
        assert_eq!([alive_count(&n1).await, alive_count(&n2).await], [alive; 2]);
    }
}
