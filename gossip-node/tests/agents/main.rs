//! Tests of several agents in one process, over real sockets on loopback. This file has the shared helpers.

mod addresses;
#[cfg(all(feature = "tls", target_os = "linux"))]
#[path = "../certificates/mod.rs"]
mod certificates;
mod delivery;
mod ending;
mod finding;
mod killed;
#[path = "../loopback/mod.rs"]
mod loopback;
mod news;
mod queries;
mod tags;
#[cfg(all(feature = "tls", target_os = "linux"))]
mod tls;
mod trouble;

use gossip_node::{Agent, Builder, Config, Event, EventKind, Events};
use hearsay_testing::{TIMEOUT, until_async};

/// Returns the configuration of an agent at an unused loopback address, which joins through `seeds`.
fn config(name: &str, seeds: &[&Agent]) -> Config {
    let mut config = Config::new(loopback::unused_address());
    config.name = Some(name.to_owned());
    config.join = seeds.iter().map(|seed| seed.address().to_string()).collect();
    config.set("protocol", "local").unwrap();
    config
}

/// Starts agents named n1, n2 and so on, and waits until they know each other. Returns each with a reader of its
/// history.
async fn start_cluster(size: usize) -> Vec<(Agent, Events)> {
    start_cluster_with(config("n1", &[]), size).await
}

/// Like `start_cluster`, but starts the first agent with the configuration `first`.
async fn start_cluster_with(first: Config, size: usize) -> Vec<(Agent, Events)> {
    let mut agents = vec![Builder::from(first).start().await.unwrap()];
    for number in 2..=size {
        let config = config(&format!("n{number}"), &[&agents[0].0]);
        agents.push(Builder::from(config).start().await.unwrap());
    }

    for (agent, _) in &agents {
        until_async("all know the names of all", async || {
            let members = agent.members().await.unwrap();
            members.len() == size && members.iter().all(|member| member.name.starts_with('n'))
        })
        .await;
    }

    agents
}

/// Returns the next line, or `None` if the agent has ended. Panics if no line arrives in time.
async fn next_line(events: &mut Events) -> Option<Event> {
    tokio::time::timeout(TIMEOUT, events.next())
        .await
        .expect("a line in time")
}

/// Returns the next line that is not about a member, as text: its sender, kind and contents.
async fn next_non_member_line(events: &mut Events) -> String {
    loop {
        let event = next_line(events).await.expect("the agent runs");
        if !matches!(event.what, EventKind::Member { .. }) {
            // The first ten characters are the time of day and two spaces.
            return event.to_string()[10..].to_owned();
        }
    }
}
