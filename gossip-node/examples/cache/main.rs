//! A sharded cache in memory, which keeps its keys through rolling restarts.
//!
//! ```sh
//! cargo build -p gossip-node --example cache
//! for i in 1 2 3; do target/debug/examples/cache c$i 127.0.0.$i c1 127.0.0.1 127.0.0.2 & done
//! curl --retry 9 --retry-connrefused -X PUT -d hello 127.0.0.1:7600/keys/greeting
//! kill -INT %1
//! curl 127.0.0.3:7600/keys/greeting
//! ```
//! The arguments are the member's name and IP address, the name of the member that may found the cluster, and the
//! seeds. Gossip uses port 7400, and clients port 7600. Beyond loopback, the variable `HEARSAY_KEYRING` must name a
//! file with the cluster's key, which `hearsay keygen` makes.
//!
//! Any member takes a client's call, and the library passes it to the member that has the key. Values are text. Each
//! key exists only once, so a crash loses the keys of one member.

use std::error::Error;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use gossip_node::{Agent, CallError, ShardService, Shards};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

const HTTP_PORT: u16 = 7600;
const SYNC_TIMEOUT: Duration = Duration::from_secs(20);

struct Cache;

/// The state of one key. Of two states, the one that was written later is greater.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Item {
    written_at: SystemTime,
    value: String,
}

#[derive(Serialize, Deserialize)]
enum Operation {
    Get,
    Put(String),
}

impl ShardService for Cache {
    type State = Option<Item>;
    type Request = Operation;
    type Response = Option<String>;

    async fn start(&self, _key: &str) -> Result<Option<Item>, Box<dyn Error + Send + Sync>> {
        Ok(None)
    }

    async fn handle(
        &self,
        _key: &str,
        item: &mut Option<Item>,
        operation: Operation,
    ) -> Result<Option<String>, Box<dyn Error + Send + Sync>> {
        match operation {
            Operation::Get => Ok(item.as_ref().map(|item| item.value.clone())),
            Operation::Put(value) => {
                *item = Some(Item { written_at: SystemTime::now(), value });
                Ok(None)
            }
        }
    }

    fn merge(&self, item: &mut Option<Item>, other: Option<Item>) {
        *item = item.take().max(other);
    }

    /// A key that was only read takes no memory.
    fn has_ended(&self, item: &Option<Item>) -> bool {
        item.is_none()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, ip, first_member, seeds @ ..] = &arguments[..] else {
        return Err("usage: cache NAME IP FIRST_MEMBER SEED...".into());
    };
    let ip: IpAddr = ip.parse()?;
    let stop_signal = stop_signal()?;

    let mut builder = Agent::builder()
        .name(name)
        .bind((ip, gossip_node::PORT).into())
        .first_member(first_member);
    for seed in seeds {
        builder = builder.join(seed);
    }
    if let Some(file) = std::env::var_os("HEARSAY_KEYRING") {
        builder = builder.keyring(file);
    }
    let (agent, _) = builder.start().await?;
    let cache = agent.serve_shards("cache", Cache)?;

    // The open port tells Kubernetes that this member has found the others, so that it may restart the next one.
    agent.wait_until_synced(SYNC_TIMEOUT).await?;
    let routes = Router::new().route("/keys/{key}", get(read).put(write));
    axum::serve(TcpListener::bind((ip, HTTP_PORT)).await?, routes.with_state(cache))
        .with_graceful_shutdown(stop_signal)
        .await?;

    // This hands the keys over.
    Ok(agent.leave().await?)
}

/// Returns a future that ends with Ctrl-C, or with the signal by which Kubernetes and systemd stop a program.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_close()?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    })
}

/// The response to a client's call that has failed.
type Failure = (StatusCode, String);

async fn write(State(cache): State<Shards<Cache>>, Path(key): Path<String>, value: String) -> Result<(), Failure> {
    cache
        .call(&key, &Operation::Put(value))
        .await
        .map_err(|error| unavailable(&error))?;
    Ok(())
}

async fn read(State(cache): State<Shards<Cache>>, Path(key): Path<String>) -> Result<String, Failure> {
    let value = cache
        .call(&key, &Operation::Get)
        .await
        .map_err(|error| unavailable(&error))?;
    value.ok_or_else(|| (StatusCode::NOT_FOUND, "no such key".to_owned()))
}

fn unavailable(error: &CallError) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}
