//! Tests what an application sees of shards, case by case.

use std::collections::BTreeMap;
use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::StreamExt as _;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::ledger::Counters;
use super::{MS, address, start_agent};
use crate::{Agent, CallError, Error, MemoryNetwork, ShardService, Shards};

type Failure = Box<dyn StdError + Send + Sync>;

/// A text for each key, which ends when it is empty.
#[derive(Default, Clone)]
struct Texts {
    is_database_down: Arc<AtomicBool>,
    is_all_over: Arc<AtomicBool>,
}

/// Each order but `Append` adds a character before it goes wrong.
#[derive(Serialize, Deserialize)]
enum Order {
    Append(char, usize),
    Fail,
    Panic,
    Hang,
}

const READ: Order = Order::Append(' ', 0);
const APPEND: Order = Order::Append('x', 1);

impl ShardService for Texts {
    type State = String;
    type Request = Order;
    /// The length of the text.
    type Response = usize;
    const KEYS_MAX: usize = 30;

    async fn start(&self, _key: &str) -> Result<String, Failure> {
        sleep(MS(5)).await;
        if self.is_database_down.load(Ordering::Relaxed) {
            return Err("the database is down".into());
        }
        Ok(String::new())
    }

    async fn handle(&self, _key: &str, text: &mut String, order: Order) -> Result<usize, Failure> {
        if let Order::Append(character, count) = order {
            text.push_str(&character.to_string().repeat(count));
            return Ok(text.len());
        }

        text.push('!');
        match order {
            Order::Panic => panic!("as ordered"),
            Order::Hang => std::future::pending().await,
            Order::Fail | Order::Append(..) => Err("as ordered".into()),
        }
    }

    fn merge(&self, text: &mut String, other: String) {
        text.push_str(&other);
    }

    fn has_ended(&self, text: &String) -> bool {
        text.is_empty() || self.is_all_over.load(Ordering::Relaxed)
    }
}

/// A service whose states JSON cannot hold, and which cannot read those of `Texts`.
struct Grids;

impl ShardService for Grids {
    type State = BTreeMap<(u8, u8), u8>;
    type Request = Order;
    type Response = usize;

    async fn start(&self, _key: &str) -> Result<Self::State, Failure> {
        Ok([((0, 0), 0)].into())
    }

    async fn handle(&self, _key: &str, _grid: &mut Self::State, _order: Order) -> Result<usize, Failure> {
        Ok(0)
    }

    fn merge(&self, _grid: &mut Self::State, _other: Self::State) {}
}

async fn start_host<S: ShardService>(network: &MemoryNetwork, number: usize, service: S) -> (Agent, Shards<S>) {
    let agent = start_agent(network, number).await;
    let shards = agent.serve_shards("texts", service).unwrap();
    agent.wait_until_synced(MS(10_000)).await.unwrap();
    sleep(MS(1500)).await;
    (agent, shards)
}

/// Gives an order to 20 keys, and checks each response.
async fn call_all(shards: &Shards<Texts>, order: &Order, expected: usize) {
    for key in 0..20 {
        assert_eq!(
            shards.call(&key.to_string(), order).await.unwrap(),
            expected,
            "key {key}"
        );
    }
}

fn not_run_reason(result: Result<usize, CallError>) -> String {
    match result {
        Err(CallError::NotRun(error)) => error.to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn keys_move_on_a_join_a_drain_a_leave_and_a_drop_and_only_to_hosts() {
    let network = MemoryNetwork::seeded(1);
    let _bystander = start_agent(&network, 0).await;
    let caller = start_agent(&network, 1).await.shards::<Texts>("texts").unwrap();
    let reason = not_run_reason(caller.call("0", &READ).timeout(MS(500)).await);
    assert!(reason.contains("serve_shards"), "{reason}");

    let (a, at_a) = start_host(&network, 2, Texts::default()).await;
    assert!(a.serve_shards("texts", Texts::default()).is_err());
    call_all(&caller, &APPEND, 1).await;
    assert_eq!(at_a.local_key_count(), 20);

    let (b, at_b) = start_host(&network, 3, Texts::default()).await;
    let shares = (at_a.local_key_count(), at_b.local_key_count());
    assert!(shares.0 > 0 && shares.1 > 0 && shares.0 + shares.1 == 20, "{shares:?}");

    a.drain(MS(5000)).await.unwrap();
    assert_eq!((at_a.local_key_count(), at_b.local_key_count()), (0, 20));
    assert_eq!(a.counters().await.unwrap()["shard_keys_given"], 20);
    a.undrain(MS(5000)).await.unwrap();
    b.leave().await.unwrap();
    assert_eq!(at_a.local_key_count(), 20);
    assert!(not_run_reason(at_b.call("0", &READ).await).contains("ended"));

    let (c, at_c) = start_host(&network, 4, Texts::default()).await;
    drop((a, at_a));
    sleep(MS(3000)).await;
    assert!(
        c.members_now()
            .iter()
            .any(|member| member.address == address(2) && member.state == crate::State::Left)
    );
    assert_eq!((at_c.local_key_count(), caller.local_key_count()), (20, 0));
    call_all(&caller, &READ, 1).await;
    c.leave().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_key_keeps_its_state_when_its_service_fails_panics_or_hangs() {
    let texts = Texts::default();
    let (_agent, shards) = start_host(&MemoryNetwork::seeded(1), 0, texts.clone()).await;

    texts.is_database_down.store(true, Ordering::Relaxed);
    assert!(not_run_reason(shards.call("k", &APPEND).await).contains("the database is down"));
    assert_eq!(shards.local_key_count(), 0);
    texts.is_database_down.store(false, Ordering::Relaxed);

    let refusal = shards.call("k", &Order::Fail).await;
    assert!(
        matches!(&refusal, Err(CallError::Refused { reason, .. }) if reason == "as ordered"),
        "{refusal:?}"
    );
    assert!(matches!(
        shards.call("k", &Order::Panic).await,
        Err(CallError::MayHaveRun(_))
    ));
    assert!(matches!(
        shards.call("k", &Order::Hang).timeout(MS(2000)).await,
        Err(CallError::MayHaveRun(_))
    ));

    // Only this key waits for the call that hangs. A call whose caller has given up meanwhile does not run.
    assert_eq!(shards.call("other", &APPEND).timeout(MS(100)).await.unwrap(), 1);
    shards.call("k", &APPEND).timeout(MS(100)).await.unwrap_err();
    assert_eq!(shards.call("k", &READ).await.unwrap(), 3);

    assert!(not_run_reason(shards.call(&"k".repeat(1001), &READ).await).contains("at most 1000"));
}

#[tokio::test(start_paused = true)]
async fn a_full_member_refuses_new_keys_until_others_have_ended() {
    let texts = Texts::default();
    let (agent, shards) = start_host(&MemoryNetwork::seeded(1), 0, texts.clone()).await;
    call_all(&shards, &READ, 0).await;
    assert_eq!(shards.local_key_count(), 0);

    for key in 0..Texts::KEYS_MAX {
        shards.call(&key.to_string(), &APPEND).await.unwrap();
    }
    assert!(not_run_reason(shards.call("new", &APPEND).await).contains("KEYS_MAX"));
    assert_eq!(agent.counters().await.unwrap()["shard_keys_refused"], 1);
    call_all(&shards, &READ, 1).await;

    texts.is_all_over.store(true, Ordering::Relaxed);
    sleep(MS(10_100)).await;
    assert_eq!(shards.local_key_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_state_above_a_mebibyte_moves() {
    let network = MemoryNetwork::seeded(1);
    let (a, at_a) = start_host(&network, 0, Texts::default()).await;
    let len = hearsay_testing::size(1_100_000, 20_000_000);
    at_a.call("k", &Order::Append('x', len)).await.unwrap();

    let (_b, at_b) = start_host(&network, 1, Texts::default()).await;
    a.leave().await.unwrap();
    assert_eq!(at_b.call("k", &READ).await.unwrap(), len);
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_state_survives_until_a_rollback_and_an_unwritable_one_fails_the_leave() {
    let network = MemoryNetwork::seeded(1);
    let (old, at_old) = start_host(&network, 0, Texts::default()).await;
    at_old.call("k", &APPEND).await.unwrap();
    let (new, at_new) = start_host(&network, 1, Grids).await;
    old.drain(MS(5000)).await.unwrap();

    assert!(not_run_reason(at_new.call("k", &READ).await).contains("cannot be read"));
    at_new.call("grid", &READ).await.unwrap();
    let leave = new.leave();
    let (result, _) = tokio::join!(leave, async {
        sleep(MS(100)).await;
        old.undrain(MS(5000)).await
    });
    assert!(
        matches!(result, Err(Error::ShardsNotHandedOver { keys: 1, .. })),
        "{result:?}"
    );
    assert_eq!(at_old.call("k", &READ).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_unwritable_state_fails_the_drain_and_the_leave_after_it() {
    let network = MemoryNetwork::seeded(1);
    let (mut owner, at_first) = start_host(&network, 0, Grids).await;
    let (mut other, _at_second) = start_host(&network, 1, Grids).await;
    sleep(MS(1000)).await;
    at_first.call("grid", &READ).await.unwrap();

    let mut drained = owner.drain(MS(5000)).await;
    if drained.is_ok() {
        // The key belongs to the other member.
        owner.undrain(MS(5000)).await.unwrap();
        std::mem::swap(&mut owner, &mut other);
        drained = owner.drain(MS(5000)).await;
    }
    for result in [drained, owner.leave().await] {
        assert!(
            matches!(result, Err(Error::ShardsNotHandedOver { keys: 1, .. })),
            "{result:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_keys_nobody_takes_serves_them_and_its_leave_fails() {
    let network = MemoryNetwork::seeded(1);
    let (a, at_a) = start_host(&network, 0, Texts::default()).await;
    let (b, _) = start_host(&network, 1, Texts::default()).await;
    call_all(&at_a, &APPEND, 1).await;

    a.drain(MS(5000)).await.unwrap();
    assert!(matches!(
        b.drain(MS(5000)).await,
        Err(Error::ShardsNotHandedOver { keys: 20, .. })
    ));
    call_all(&at_a, &READ, 1).await;
    assert!(matches!(
        b.leave().await,
        Err(Error::ShardsNotHandedOver { keys: 20, .. })
    ));
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_partition_serve_all_keys_and_merge_them() {
    let network = MemoryNetwork::seeded(1);
    let (_a, at_a) = start_host(&network, 0, Texts::default()).await;
    let (_b, at_b) = start_host(&network, 1, Texts::default()).await;
    call_all(&at_a, &APPEND, 1).await;

    network.partition([address(1)]);
    sleep(MS(40_000)).await;
    for key in 0..20 {
        let key = key.to_string();
        let lengths = (
            at_a.call(&key, &APPEND).await.unwrap(),
            at_b.call(&key, &APPEND).await.unwrap(),
        );
        assert!(matches!(lengths, (1, 2) | (2, 1)), "{lengths:?}");
    }

    network.heal();
    sleep(MS(10_000)).await;
    call_all(&at_b, &READ, 3).await;
    assert_eq!(at_a.local_key_count() + at_b.local_key_count(), 20);
}

#[tokio::test(start_paused = true)]
async fn among_many_hosts_only_the_keys_of_a_crashed_one_start_anew() {
    let network = MemoryNetwork::seeded(1);
    let mut hosts = Vec::new();
    for number in 0..hearsay_testing::size(3, 100) {
        let agent = start_agent(&network, number).await;
        hosts.push((agent.serve_shards("texts", Texts::default()).unwrap(), agent));
    }
    sleep(MS(8000)).await;
    call_all(&hosts[0].0, &APPEND, 1).await;

    hosts.sort_by_key(|(shards, _)| shards.local_key_count());
    let (at_crashed, crashed) = hosts.pop().unwrap();
    let lost_count = at_crashed.local_key_count();
    crashed.stop().await.unwrap();
    sleep(MS(15_000)).await;

    let mut lengths = Vec::new();
    for key in 0..20 {
        lengths.push(hosts[0].0.call(&key.to_string(), &READ).timeout(MS(100)).await.unwrap());
    }
    assert!(
        lost_count > 0 && lengths.iter().sum::<usize>() == 20 - lost_count,
        "{lost_count} {lengths:?}"
    );
}

/// At its full size, this prints the time that `docs/performance.md` gives.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_keys_move_over_real_sockets() {
    let key_count = hearsay_testing::size(200, 100_000);
    let builder = |name| Agent::builder().name(name).bind(([127, 0, 0, 1], 0).into());
    let (a, _) = builder("a").start().await.unwrap();
    let (b, _) = builder("b").join(a.address()).start().await.unwrap();
    let counters = Counters::default();
    let at_a = a.serve_shards("counters", counters.clone()).unwrap();

    let calls = futures_util::stream::iter(0..key_count).map(|key| at_a.call(&format!("user:{key}"), &Some(key)));
    calls
        .for_each_concurrent(64, async |call| _ = call.timeout(MS(60_000)).await.unwrap())
        .await;

    // The second host is ready, but takes nothing before the clock starts.
    b.drain(MS(60_000)).await.unwrap();
    let at_b = b.serve_shards("counters", counters).unwrap();
    b.wait_until_synced(MS(60_000)).await.unwrap();

    let began_at = Instant::now();
    b.undrain(MS(60_000)).await.unwrap();
    a.drain(MS(60_000)).await.unwrap();
    println!("{key_count} keys have moved in {:?}", began_at.elapsed());
    assert_eq!(at_b.local_key_count(), key_count as usize);
    assert_eq!(at_a.call("user:7", &None).await.unwrap(), (1, vec![7]));
}
