//! Tests of shards: the machine alone in `chaos` and `limits`, and whole agents in `agents` and `stories`.

mod agents;
mod chaos;
mod ledger;
mod limits;
mod stories;
mod wire;
mod world;

use std::net::SocketAddr;
use std::ops::Range;
use std::panic::catch_unwind;
use std::time::Duration;

use crate::{Agent, MemoryNetwork};

const MS: fn(u64) -> Duration = Duration::from_millis;

fn address(number: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number as u8 + 1], 7400))
}

/// Starts an agent that joins through number 0.
async fn start_agent(network: &MemoryNetwork, number: usize) -> Agent {
    let builder = Agent::builder()
        .name(format!("m{number}"))
        .transport(network.bind(address(number)).unwrap());
    let builder = if number == 0 { builder } else { builder.join(address(0)) };
    builder.start().await.unwrap().0
}

/// Runs a scenario with the seeds in a variable of the environment, such as `0..3000`, or else with the default ones.
/// It stops at the first seed that fails.
fn run_seeds(variable: &str, default: Range<u64>, scenario: fn(u64)) {
    let seeds = std::env::var(variable).map_or(default, |range| {
        let (first, end) = range.split_once("..").expect("seeds are FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    assert!(!seeds.is_empty(), "{variable} has no seed");

    for seed in seeds {
        assert!(catch_unwind(|| scenario(seed)).is_ok(), "seed {seed} has failed");
    }
}
