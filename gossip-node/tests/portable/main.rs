//! Tests of the library that need neither Unix nor any loopback address other than 127.0.0.1. Most run on a network in
//! memory, with a paused clock. This file has the shared helpers.

mod api;
mod asking;
mod core_member;
mod embedding;
mod exposure;
mod isolation;
#[cfg(feature = "long-messages")]
mod long;
mod merging;
mod names;
mod overlaps;
mod owners;
mod progress;
mod reloading;
mod request_trouble;
mod requests;
mod sockets;
mod state;
mod sync;
mod typed_calls;

use std::net::SocketAddr;
use std::time::Duration;

use gossip_node::{Agent, Builder, MemoryNetwork, State};
use tokio::time::sleep;

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

fn address(number: u8) -> SocketAddr {
    ([10, 0, 0, number], 7400).into()
}

/// Returns `len` bytes that repeat with the prime period 251, so that a misplaced part is noticed.
fn patterned_bytes(len: usize) -> Vec<u8> {
    (0..len).map(|index| (index % 251) as u8).collect()
}

/// Returns the builder of the agent with this number, such as `n3`. The agent joins through `n1`.
fn builder(network: &MemoryNetwork, number: u8) -> Builder {
    Agent::builder()
        .name(format!("n{number}"))
        .transport(network.bind(address(number)).unwrap())
        .join(address(1))
}

/// Starts the agents `n1` to `nSIZE`, and checks after five seconds that they know each other. `adjust` changes the
/// builder of each.
async fn start_cluster<const SIZE: usize>(
    network: &MemoryNetwork,
    adjust: impl Fn(Builder) -> Builder,
) -> [Agent; SIZE] {
    start_cluster_of_size(SIZE, network, adjust).await.try_into().unwrap()
}

/// Like [`start_cluster`], for a size that is chosen when the test runs.
async fn start_cluster_of_size(
    size: usize,
    network: &MemoryNetwork,
    adjust: impl Fn(Builder) -> Builder,
) -> Vec<Agent> {
    let mut agents = Vec::new();
    for number in 1..=size as u8 {
        agents.push(adjust(builder(network, number)).start().await.unwrap().0);
    }

    sleep(S(5)).await;
    for agent in &agents {
        assert_eq!(alive_count(agent).await, size);
    }
    agents
}

/// Returns the total number of datagrams that these agents have sent so far.
async fn datagrams_sent(agents: &[Agent]) -> u64 {
    let mut sum = 0;
    for agent in agents {
        sum += agent.counters().await.unwrap()["datagrams_sent"];
    }
    sum
}

/// Returns the number of members that the agent lists as alive, itself included.
async fn alive_count(agent: &Agent) -> usize {
    agent
        .members()
        .await
        .unwrap()
        .iter()
        .filter(|member| member.state == State::Alive)
        .count()
}
