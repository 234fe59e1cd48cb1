//! Compares the replicated key-value state of gossip-node with that of the library chitchat. The two clusters run one
//! after the other, over UDP on loopback.
//!
//! gossip-node has its defaults. chitchat has a round each second and compressed digests. Bytes are the whole UDP
//! payload, including membership. The member that joins late is polled, so its time is coarse.
//!
//! Usage: `beside-chitchat [MEMBERS]`. The program fails unless gossip-node's median time to spread a change and its
//! idle traffic are both at most a tenth of chitchat's.

mod ours;
mod theirs;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::time::{Instant, sleep, timeout};

/// The number of keys that each member owns.
const KEYS: usize = 100;
/// The number of changes whose spread is timed.
const CHANGES: usize = 21;
/// The period over which idle traffic is measured.
const IDLE_PERIOD: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(300);

/// A member of either library.
trait Member: Sized {
    /// Starts a member with [`keys`]. All but the first join through the first.
    async fn start(index: usize) -> anyhow::Result<Self>;
    async fn set(&self, key: &str, value: &str) -> anyhow::Result<()>;
    /// Returns whether this member sees `value` under `key` in the state of the member `owner`.
    async fn has_value(&self, owner: usize, key: &str, value: &str) -> anyhow::Result<bool>;
    /// Returns the number of keys that this member holds, over all owners.
    async fn key_count(&self) -> anyhow::Result<usize>;
    async fn bytes_sent(&self) -> anyhow::Result<u64>;
    async fn stop(self) -> anyhow::Result<()>;
}

fn address(index: usize) -> SocketAddr {
    ([127, 29, (index / 250) as u8, 1 + (index % 250) as u8], 7400).into()
}

/// Returns the keys and values with which a member starts.
fn keys(owner: usize) -> impl Iterator<Item = (String, String)> {
    (0..KEYS).map(move |key| (format!("service/{key:03}"), format!("{}/shard/{key}", address(owner))))
}

/// The results for one library.
struct Figures {
    /// The median time until a change has reached all members.
    median: Duration,
    slowest: Duration,
    /// The bytes that an idle member sends per second.
    idle_bytes: f64,
    /// The time until a member that joins late has all keys.
    catch_up: Duration,
}

/// Polls each member in turn until `done` holds for it, and returns the total time.
async fn wait_for_all<M>(
    members: &[M],
    poll_interval: Duration,
    done: impl AsyncFn(&M) -> anyhow::Result<bool>,
) -> anyhow::Result<Duration> {
    let start = Instant::now();
    for member in members {
        while !timeout(TIMEOUT, done(member)).await?? {
            ensure!(start.elapsed() < TIMEOUT, "the members do not agree after {TIMEOUT:?}");
            sleep(poll_interval).await;
        }
    }
    Ok(start.elapsed())
}

async fn bytes_sent(members: &[impl Member]) -> anyhow::Result<u64> {
    let mut sum = 0;
    for member in members {
        sum += member.bytes_sent().await?;
    }
    Ok(sum)
}

async fn measure<M: Member>(size: usize) -> anyhow::Result<Figures> {
    let mut members = Vec::new();
    let poll_interval = Duration::from_millis(20);
    for index in 0..size {
        members.push(M::start(index).await?);
    }
    wait_for_all(&members, poll_interval, async |member| {
        Ok(member.key_count().await? == size * KEYS)
    })
    .await?;

    sleep(Duration::from_secs(10)).await;
    let before = bytes_sent(&members).await?;
    sleep(IDLE_PERIOD).await;
    let sent_while_idle = bytes_sent(&members).await? - before;
    let idle_bytes = sent_while_idle as f64 / size as f64 / IDLE_PERIOD.as_secs_f64();

    let mut times = Vec::new();
    for change in 0..CHANGES {
        // The pause is not a multiple of the gossip interval, so that the changes fall in all phases of a round.
        sleep(Duration::from_millis(370)).await;

        let owner = change * 37 % size;
        let value = format!("change {change}");
        let start = Instant::now();
        members[owner].set("service/007", &value).await?;
        wait_for_all(&members, Duration::from_millis(1), async |member| {
            member.has_value(owner, "service/007", &value).await
        })
        .await?;
        times.push(start.elapsed());
    }
    times.sort();

    members.push(M::start(size).await?);
    let catch_up = wait_for_all(&members[size..], poll_interval, async |latecomer| {
        Ok(latecomer.key_count().await? == (size + 1) * KEYS)
    })
    .await?;

    for member in members {
        member.stop().await?;
    }
    Ok(Figures {
        median: times[CHANGES / 2],
        slowest: times[CHANGES - 1],
        idle_bytes,
        catch_up,
    })
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let size = std::env::args()
        .nth(1)
        .map_or(Ok(100), |text| text.parse())
        .context("MEMBERS is a number")?;
    ensure!((2..=1000).contains(&size), "MEMBERS is 2 to 1000");

    let ours = measure::<ours::AgentMember>(size).await?;
    let theirs = measure::<theirs::ChitchatMember>(size).await?;

    println!("| {size} members with {KEYS} keys each | gossip-node | chitchat | ratio |\n|---|---:|---:|---:|");
    let print_row = |name: &str, read: fn(&Figures) -> f64| {
        let ours = read(&ours);
        let theirs = read(&theirs);
        println!("| {name} | {ours:.1} | {theirs:.1} | {:.1} |", theirs / ours);
        theirs / ours
    };

    let time_ratio = print_row("a change at all: median, ms", |figures| {
        figures.median.as_secs_f64() * 1e3
    });
    print_row("slowest, ms", |figures| figures.slowest.as_secs_f64() * 1e3);
    let traffic_ratio = print_row("idle, bytes per member and second", |figures| figures.idle_bytes);
    print_row("a latecomer has all keys, ms", |figures| {
        figures.catch_up.as_secs_f64() * 1e3
    });

    ensure!(
        time_ratio >= 10.0 && traffic_ratio >= 10.0,
        "time or idle traffic is more than a tenth of chitchat's"
    );
    Ok(())
}
