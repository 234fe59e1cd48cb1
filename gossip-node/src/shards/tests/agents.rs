//! Runs a sharded counter on whole agents while they come and go. Set `HEARSAY_SHARD_AGENT_SEEDS=0..300`, for example,
//! to run other seeds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use super::ledger::{Counters, Increment};
use super::{MS, address, run_seeds, start_agent};
use crate::{Agent, CallError, Change, EventKind, MemoryNetwork, Shards};

const SEEDS_VARIABLE: &str = "HEARSAY_SHARD_AGENT_SEEDS";
const KEY_COUNT: u32 = 20;
/// Member 0 is the seed. It only calls, and stays.
const HOST_COUNT: usize = 4;

#[test]
fn without_deaths_a_counter_on_agents_returns_no_value_twice_and_loses_no_increment() {
    run_seeds(SEEDS_VARIABLE, 0..1, |seed| block_on(run_gently(seed)));
}

#[test]
fn with_crashes_and_partitions_callers_get_true_errors_and_states_merge() {
    run_seeds(SEEDS_VARIABLE, 0..1, |seed| block_on(run_roughly(seed)));
}

fn block_on(future: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build();
    runtime.unwrap().block_on(future);
}

/// An agent with its shards, and the task that calls them.
type Host = (Agent, Shards<Counters>, JoinHandle<()>);

struct Cluster {
    network: MemoryNetwork,
    rng: Xoshiro256PlusPlus,
    counters: Counters,
    caller: Shards<Counters>,
    /// Host `i` is member `i + 1`.
    hosts: [Option<Host>; HOST_COUNT],
    client: JoinHandle<()>,
    last_increment: Arc<AtomicU32>,
    has_seen_death: Arc<AtomicBool>,
}

impl Cluster {
    async fn start(seed: u64) -> Self {
        let network = MemoryNetwork::seeded(seed);
        let counters = Counters::default();
        let caller = start_agent(&network, 0).await.shards("counters").unwrap();
        let last_increment = Arc::default();
        let mut cluster = Self {
            client: tokio::spawn(keep_calling(
                caller.clone(),
                counters.clone(),
                Arc::clone(&last_increment),
            )),
            network,
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            counters,
            caller,
            hosts: Default::default(),
            last_increment,
            has_seen_death: Arc::default(),
        };

        for host in 0..HOST_COUNT - 1 {
            cluster.start_host(host).await;
        }
        sleep(MS(7000)).await;
        cluster
    }

    async fn start_host(&mut self, host: usize) {
        let agent = start_agent(&self.network, host + 1).await;
        let shards = agent.serve_shards("counters", self.counters.clone()).unwrap();
        let calling = keep_calling(shards.clone(), self.counters.clone(), Arc::clone(&self.last_increment));

        let (mut events, has_seen_death) = (agent.events(None), Arc::clone(&self.has_seen_death));
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                let is_death = matches!(event.what, EventKind::Member { change: Change::Dead, .. });
                has_seen_death.fetch_or(is_death, Ordering::Relaxed);
            }
        });
        self.hosts[host] = Some((agent, shards, tokio::spawn(calling)));
    }

    /// Takes a host out of the list, and stops its client.
    fn take_host(&mut self, host: usize) -> Option<Agent> {
        let (agent, _, client) = self.hosts[host].take()?;
        client.abort();
        Some(agent)
    }

    async fn pause(&mut self, lengths: [u64; 3]) {
        sleep(MS(lengths[self.rng.random_range(0..3)])).await;
    }

    /// Ends all trouble, and returns the increments in the states.
    async fn settle(&mut self, time: Duration) -> Vec<Increment> {
        self.network.set_loss(0.0);
        self.network.heal();
        self.client.abort();
        self.hosts.iter().flatten().for_each(|(_, _, client)| client.abort());
        sleep(time).await;

        let mut found = Vec::new();
        for key in 0..KEY_COUNT {
            found.extend(self.caller.call(&key.to_string(), &None).await.unwrap().1);
        }
        let key_count: usize = self
            .hosts
            .iter()
            .flatten()
            .map(|(_, shards, _)| shards.local_key_count())
            .sum();
        assert_eq!(key_count, KEY_COUNT as usize, "a key has several states in the end");
        found
    }
}

/// Increments the counters in turn, without waiting for earlier calls.
async fn keep_calling(shards: Shards<Counters>, counters: Counters, last_increment: Arc<AtomicU32>) {
    let mut calls = JoinSet::new();
    loop {
        let increment = last_increment.fetch_add(1, Ordering::Relaxed);
        let key = (increment % KEY_COUNT).to_string();
        let call = shards.call(&key, &Some(increment));
        let counters = counters.clone();
        calls.spawn(async move {
            match call.await {
                Ok((value, _)) => _ = counters.ledger().acknowledged.insert(increment, (key, value)),
                Err(CallError::NotRun(_)) => _ = counters.ledger().denied.insert(increment),
                Err(CallError::MayHaveRun(_)) => counters.ledger().uncertain_count += 1,
                Err(error) => panic!("the counter refuses nothing: {error}"),
            }
        });

        while let Some(result) = calls.try_join_next() {
            result.unwrap();
        }
        sleep(hearsay_testing::size(MS(200), MS(30))).await;
    }
}

async fn run_gently(seed: u64) {
    let mut cluster = Cluster::start(seed).await;
    let mut leaves = JoinSet::new();
    let mut leave_results = Vec::new();

    for _ in 0..hearsay_testing::size(2, 12) {
        cluster
            .network
            .set_loss([0.0, 0.05, 0.15][cluster.rng.random_range(0..3)]);
        cluster
            .network
            .set_latency(MS([1, 5, 40][cluster.rng.random_range(0..3)]));

        // One host stays, and up to three others come and go at about the same time.
        let stays = cluster.hosts.iter().position(Option::is_some).unwrap();
        for host in (0..HOST_COUNT).filter(|&host| host != stays) {
            if cluster.rng.random_bool(0.5) {
                continue;
            }
            match cluster.take_host(host) {
                Some(agent) => _ = leaves.spawn(agent.leave()),
                None => cluster.start_host(host).await,
            }
            cluster.pause([0, 10, 300]).await;
        }
        leave_results.extend(std::mem::take(&mut leaves).join_all().await);

        // The host that has stayed restarts, as soon as another one is ready.
        if let Some((other, ..)) = cluster.hosts[stays + 1..].iter().flatten().next() {
            other.wait_until_synced(MS(60_000)).await.unwrap();
            other.wait_until_seen(MS(60_000)).await.unwrap();
            leave_results.push(cluster.take_host(stays).unwrap().leave().await);
            cluster.start_host(stays).await;
            let (restarted, ..) = cluster.hosts[stays].as_ref().unwrap();
            restarted.wait_until_synced(MS(60_000)).await.unwrap();
            restarted.wait_until_seen(MS(60_000)).await.unwrap();
        }
        cluster.pause([0, 100, 1000]).await;
    }

    let found = cluster.settle(MS(3000)).await;
    let ledger = cluster.counters.ledger();
    let has_seen_death = cluster.has_seen_death.load(Ordering::Relaxed);
    println!("seed {seed}: {ledger}, a death: {has_seen_death}");

    ledger.check_truth(&found);
    if !has_seen_death {
        ledger.check_single_copies(&found);
        assert!(leave_results.iter().all(Result::is_ok), "{leave_results:?}");
        assert!(
            ledger.acknowledged.len() > 20 * (ledger.denied.len() + ledger.uncertain_count),
            "many calls fail"
        );
    }
}

async fn run_roughly(seed: u64) {
    let mut cluster = Cluster::start(seed).await;
    cluster.network.set_loss([0.0, 0.1][cluster.rng.random_range(0..2)]);

    // A crash may lose whatever was counted before it, so the crashes come first.
    for _ in 0..hearsay_testing::size(1, 3) {
        let host = cluster.rng.random_range(0..HOST_COUNT);
        if let Some(agent) = cluster.take_host(host) {
            agent.stop().await.unwrap();
            let mut ledger = cluster.counters.ledger();
            ledger.excused = ledger.run.clone();
        }
        cluster.pause([0, 1000, 8000]).await;
        cluster.start_host(host).await;
        cluster.pause([10, 500, 3000]).await;
    }

    for _ in 0..hearsay_testing::size(1, 3) {
        let side: Vec<_> = (1..=HOST_COUNT).filter(|_| cluster.rng.random()).map(address).collect();
        cluster.network.partition(side);
        if let Some(host) = cluster.hosts.iter().position(Option::is_none) {
            cluster.start_host(host).await;
        }
        cluster.pause([2000, 12_000, 20_000]).await;
        cluster.network.heal();
        cluster.pause([100, 2000, 10_000]).await;
    }

    let found = cluster.settle(hearsay_testing::size(MS(20_000), MS(60_000))).await;
    let ledger = cluster.counters.ledger();
    println!("seed {seed}: {ledger}");
    ledger.check_truth(&found);
}
