//! Measures the cost of reading, writing and watching an agent's key-value state, in clusters whose agents run in one
//! process and own one key each.
//!
//! tokio's clock is paused, so the joins take only as long as their computation. A run needs some minutes and 3 GB of
//! memory.
//!
//! ```sh
//! cargo run --release -p benches --bin state-reads --features paused-clock
//! ```

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use gossip_node::{Agent, MemoryNetwork};

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    println!("| members | `get_state` | `set_state` | the same beside 100 watches that do not match |");
    println!("|---:|---:|---:|---:|");
    for size in [100, 1_000] {
        let agents = start_cluster(size).await;
        let reader = &agents[1];

        let get_time = median_micros(async |_| drop(reader.get_state("n7", "key").await.expect("it is alive"))).await;
        let set = async |number: u32| reader.set_state("key", number.to_be_bytes()).await.expect("it fits");
        let set_time = median_micros(set).await;

        for mut watch in (0..100).map(|_| reader.watch_state("other/")) {
            tokio::spawn(async move { watch.next().await });
        }
        println!(
            "| {size} | {get_time:.1} µs | {set_time:.1} µs | {:.1} µs |",
            median_micros(set).await
        );

        for agent in agents {
            agent.stop().await.expect("it runs");
        }
    }
}

/// Starts `size` agents on an in-memory network, and waits until agent 1 has the keys of all of them.
async fn start_cluster(size: u16) -> Vec<Agent> {
    let network = MemoryNetwork::new();
    let mut agents = Vec::new();
    let address = |number: u16| SocketAddr::from(([10, 0, 0, 1], 1 + number));
    for number in 0..size {
        let builder = Agent::builder()
            .transport(network.bind(address(number)).expect("it is free"))
            .join(address(0))
            .name(format!("n{number}"))
            .state("key", "value");
        let (agent, _) = builder.start().await.expect("it starts");
        agents.push(agent);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    while agents[1].state("").await.expect("it runs").entries.len() < size.into() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
    agents
}

/// Returns the median time of a call in microseconds.
async fn median_micros(call: impl AsyncFn(u32)) -> f64 {
    let mut times = Vec::new();
    for number in 0..20_000 {
        let start = Instant::now();
        call(number).await;
        times.push(start.elapsed());
    }

    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1e6
}
