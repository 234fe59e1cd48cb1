//! Several agents in one process, over real sockets on loopback.

mod addresses;
mod delivery;
mod ending;
#[path = "../loopback/mod.rs"]
mod loopback;
mod news;
mod queries;
mod tags;
mod trouble;

use gossip_node::{Agent, Config, Event, EventKind, Events};
use test_support::{TIMEOUT, until_async};

/// Returns the configuration of an agent on this machine that joins through others.
fn config(name: &str, seeds: &[&Agent]) -> Config {
    let mut config = Config::new(loopback::unused());
    config.name = Some(name.to_owned());
    config.join = seeds.iter().map(|seed| seed.address().to_string()).collect();
    config.set("protocol", "local").unwrap();
    config
}

/// Starts agents that know each other, named n1, n2 and so on.
async fn cluster(size: usize) -> Vec<(Agent, Events)> {
    cluster_around(config("n1", &[]), size).await
}

/// Like `cluster`, with this configuration of the first agent.
async fn cluster_around(first: Config, size: usize) -> Vec<(Agent, Events)> {
    let mut agents = vec![Agent::start(first).await.unwrap()];
    for number in 2..=size {
        let config = config(&format!("n{number}"), &[&agents[0].0]);
        agents.push(Agent::start(config).await.unwrap());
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

/// Returns the next line.
async fn next(events: &mut Events) -> Option<Event> {
    tokio::time::timeout(TIMEOUT, events.next()).await.expect("a line in time")
}

/// Returns the next line that is not about a member, in words: who, kind, contents.
async fn next_news(events: &mut Events) -> String {
    loop {
        let event = next(events).await.expect("the agent runs");
        if !matches!(event.what, EventKind::Member { .. }) {
            return event.to_string()[10..].to_owned();
        }
    }
}
