//! Distributes shards of work over the live members. When a worker fails, only its own shards move.
//!
//! The three workers share one process and a network in memory. A real worker calls `bind` instead of `transport`.

use std::error::Error;
use std::net::SocketAddr;

use gossip_node::{Agent, MemoryNetwork};

const SHARD_COUNT: u8 = 12;

/// Takes the shards that this worker owns, and publishes them as keys of its state. Does so again whenever the owners
/// change.
///
/// Members learn of a change at different times, so two workers may briefly hold the same shard. During a partition,
/// each side works on all shards. Work that must not run twice therefore needs a lock as well.
async fn claim_shards(agent: Agent) -> Result<(), gossip_node::Error> {
    let mut changes = agent.watch_owners();
    while let Some(owners) = changes.next().await {
        let claim = |shard| {
            let key = format!("shard/{shard:02}");
            // A value of `None` removes the key of a shard that belongs to another worker.
            let value = owners.is_local(&key).then_some("");
            (key, value)
        };
        agent.update_state((0..SHARD_COUNT).map(claim)).await?;
    }

    Ok(())
}

/// Waits until each shard has exactly one worker, and the number of workers with shards is `workers`. Then prints the
/// worker of each shard.
async fn print_assignment(agent: &Agent, workers: usize) -> Result<(), gossip_node::Error> {
    let mut changes = agent.watch_state("shard/");
    while changes.next().await.is_some() {
        let mut entries = agent.state("shard/").await?.entries;
        // The entries come grouped by `who`, the name of the member that set them.
        let busy_workers = entries.chunk_by(|a, b| a.who == b.who).count();

        entries.sort_by(|a, b| a.key.cmp(&b.key));
        // Strictly ascending keys mean that no shard has two workers.
        if busy_workers == workers
            && entries.len() == usize::from(SHARD_COUNT)
            && entries.is_sorted_by(|a, b| a.key < b.key)
        {
            println!(
                "{workers} workers: {}",
                entries.iter().map(|entry| &*entry.who).collect::<Vec<_>>().join(" ")
            );
            break;
        }
    }

    Ok(())
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    let network = MemoryNetwork::new();
    let mut agents = Vec::new();
    for (host, name) in (1..).zip(["a", "b", "c"]) {
        let transport = network.bind(SocketAddr::from(([10, 0, 0, host], 7400)))?;
        let (agent, _) = Agent::builder()
            .name(name)
            .transport(transport)
            .join("10.0.0.1")
            .start()
            .await?;
        tokio::spawn(claim_shards(agent.clone()));
        agents.push(agent);
    }

    print_assignment(&agents[0], 3).await?;

    agents.remove(2).stop().await?;
    print_assignment(&agents[0], 2).await?;
    Ok(())
}
