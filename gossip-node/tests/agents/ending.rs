//! Tests the ways in which an agent can end (leaving, stopping, being dropped), and its return from a snapshot.

use std::time::{Duration, Instant};

use gossip_node::{Agent, Builder, Error, State};
use hearsay_testing::until_async;

use crate::{config, next_line, start_cluster};

/// Returns the state in which `agent` lists the member `name`, or `None` if it does not list it.
async fn member_state(agent: &Agent, name: &str) -> Option<State> {
    let members = agent.members().await.unwrap();
    members
        .iter()
        .find(|member| member.name == name)
        .map(|member| member.state)
}

#[tokio::test]
async fn an_agent_leaves_when_nobody_holds_it_any_more() {
    let mut agents = start_cluster(3).await;
    let (third, events) = agents.pop().unwrap();

    drop(third);
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(
        member_state(&agents[0].0, "n3").await,
        Some(State::Alive),
        "a reader keeps it"
    );

    drop(events);
    until_async("it has left", async || {
        member_state(&agents[0].0, "n3").await == Some(State::Left)
    })
    .await;
}

#[tokio::test]
async fn leaving_ends_the_readers_and_the_calls_of_all_handles() {
    let mut agents = start_cluster(2).await;
    let (second, mut events) = agents.pop().unwrap();
    let handle = second.clone();
    handle.event("last", "words").await.unwrap();

    second.leave().await.unwrap();
    let mut last = None;
    while let Some(event) = next_line(&mut events).await {
        last = Some(event);
    }

    assert!(
        last.unwrap().to_string().ends_with("n2  event  last words"),
        "what happened before the end can be read"
    );
    assert!(matches!(handle.members().await, Err(Error::Ended)));
    assert!(matches!(handle.leave().await, Err(Error::Ended)));
    assert_eq!(
        member_state(&agents[0].0, "n2").await,
        Some(State::Left),
        "the goodbye was said before the call returned"
    );
}

#[test]
fn the_end_of_a_runtime_is_a_goodbye() {
    let new_runtime = || tokio::runtime::Runtime::new().unwrap();
    let lasting_runtime = new_runtime();
    let ending_runtime = new_runtime();
    let (one, _events) = lasting_runtime
        .block_on(Builder::from(config("n1", &[])).start())
        .unwrap();
    let (two, _) = ending_runtime
        .block_on(Builder::from(config("n2", &[&one])).start())
        .unwrap();
    lasting_runtime.block_on(until_async("they know each other", async || {
        member_state(&one, "n2").await == Some(State::Alive)
    }));

    drop(ending_runtime);
    lasting_runtime.block_on(until_async("it has left", async || {
        member_state(&one, "n2").await == Some(State::Left)
    }));
    assert!(
        matches!(lasting_runtime.block_on(two.event("too", "late")), Err(Error::Ended)),
        "an error, and no wait for ever"
    );
}

#[tokio::test]
async fn an_agent_that_was_stopped_returns_from_its_snapshot_without_seeds() {
    let mut agents = start_cluster(2).await;
    let folder = tempfile::tempdir().unwrap();
    let mut n3_config = config("n3", &[&agents[0].0]);
    n3_config.data = Some(folder.path().join("new"));
    let (agent, _) = Builder::from(n3_config.clone()).start().await.unwrap();
    until_async("it has joined", async || agent.members().await.unwrap().len() == 3).await;

    let mut events = agents[0].0.events(None);
    n3_config.bind = Some(agent.address().to_string());
    agent.stop().await.unwrap();
    n3_config.join.clear();

    let start = Instant::now();
    let (agent, _) = Builder::from(n3_config).start().await.unwrap();
    until_async("it is back", async || agent.members().await.unwrap().len() == 3).await;

    assert!(start.elapsed() < Duration::from_secs(5));
    let event = next_line(&mut events).await.unwrap().to_string();
    assert!(event.contains("n3  member.restarted"), "no death, no goodbye: {event}");

    // A damaged snapshot does not prevent the start.
    let address = agent.address().to_string();
    let one = agents.remove(0).0;
    agent.leave().await.unwrap();
    std::fs::write(folder.path().join("new/snapshot"), "nonsense").unwrap();
    let mut seeded_config = config("n3", &[&one]);
    seeded_config.bind = Some(address);
    seeded_config.data = Some(folder.path().join("new"));
    let (agent, _) = Builder::from(seeded_config).start().await.unwrap();
    until_async("it has joined again", async || {
        agent.members().await.unwrap().len() == 3
    })
    .await;
}

#[tokio::test]
async fn a_dead_member_is_removed_everywhere_and_a_live_one_is_not() {
    let mut agents = start_cluster(3).await;
    let error = agents[0].0.remove("n3").await.unwrap_err().to_string();
    assert!(error.contains("only a dead member"), "{error}");

    agents.pop().unwrap().0.stop().await.unwrap();
    for (agent, _) in &agents {
        until_async("it is dead", async || {
            member_state(agent, "n3").await == Some(State::Dead)
        })
        .await;
    }

    agents[0].0.remove("n3").await.unwrap();
    until_async("all know it", async || {
        member_state(&agents[1].0, "n3").await == Some(State::Left)
    })
    .await;
}
