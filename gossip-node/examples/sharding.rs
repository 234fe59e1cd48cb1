//! Distributes shards of work over the live members by rendezvous hashing: each shard belongs to the worker whose name
//! gives the highest hash with it. When a worker fails, only its own shards move.
//!
//! The three workers share one process and a network in memory. A real worker calls `bind` instead of `transport`.

use std::error::Error;
use std::hash::Hasher as _;
use std::net::SocketAddr;

use gossip_node::{Agent, MemoryNetwork, State};
use siphasher::sip::SipHasher13;

const SHARD_COUNT: u8 = 12;

/// Returns the weight of a worker for a shard. All workers must compute the same weights, so the hash function must not
/// change between releases.
fn weight(worker: &str, shard: u8) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(worker.as_bytes());
    hasher.write_u8(shard);
    hasher.finish()
}

/// Takes the shards for which this worker has the highest weight, and publishes them as keys of its state. Does so
/// again whenever the members change.
///
/// Members learn of a change at different times, so two workers may briefly hold the same shard. During a partition,
/// each side works on all shards. Work that must not run twice therefore needs a lock as well.
async fn claim_shards(name: &str, agent: Agent) -> Result<(), gossip_node::Error> {
    let mut changes = agent.watch_members();
    while changes.next().await.is_some() {
        let members = agent.members_now();
        let workers = || {
            members
                .iter()
                .filter(|member| member.state == State::Alive)
                .map(|member| &*member.name)
        };
        let is_mine = |shard| workers().max_by_key(|worker| weight(worker, shard)) == Some(name);

        // A value of `None` removes the key of a shard that belongs to another worker.
        agent
            .update_state((0..SHARD_COUNT).map(|shard| (format!("shard/{shard:02}"), is_mine(shard).then_some(""))))
            .await?;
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
        tokio::spawn(claim_shards(name, agent.clone()));
        agents.push(agent);
    }

    print_assignment(&agents[0], 3).await?;

    agents.remove(2).stop().await?;
    print_assignment(&agents[0], 2).await?;
    Ok(())
}
