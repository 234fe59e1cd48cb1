//! Telemetry: queries of history, and its deletion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use gossip_node::http::{Parameters, Problem};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::bus::Erase;
use super::context::{Caller, Context};
use crate::api::web::{Later, json};
use crate::clock;
use crate::model::history::{History, Query};
use crate::model::rule::Points as _;
use crate::model::settings::Role;

/// Most queries at a time in each region. The other connections stay free for readings and keys.
const QUERIES_MAX: usize = 2;

pub(super) fn router(context: Arc<Context>) -> Router {
    let rooms = context.shards.keys().map(|region| (region.clone(), Semaphore::new(QUERIES_MAX)));
    let rooms = Arc::new(rooms.collect::<BTreeMap<_, _>>());
    let history = move |caller: Caller, query: Later<Parameters<Query>>| async move {
        caller.key.require(Role::Member)?;
        let _permit = match rooms.get(&caller.home.region) {
            Some(room) => room.acquire().await.ok(),
            None => None,
        };
        json(history(&caller, query?.0).await)
    };
    Router::new().route("/api/history", get(history)).with_state(context)
}

async fn history(Caller { context, home, .. }: &Caller, query: Query) -> Result<History, Problem> {
    let period = query.period(clock::now().wall + 1)?;
    if let Some(history) =
        context.shard(&home.region)?.store.history(&home.id, &query.device, &query.point, period).await?
    {
        return Ok(history);
    }
    context.database.catalog(&home.name).await?.1.description(&query.device, &query.point)?;
    Ok(if period.step.is_some() { History::buckets([]) } else { History::page(Vec::new()) })
}

pub(super) async fn erase(context: Arc<Context>, Erase { id, region }: Erase) -> Result<Option<String>, Problem> {
    context.shard(&region)?.store.erase(&id).await.map(|()| None)
}

/// Deletes readings that are older than `keep` milliseconds, and old commands. Failures are logged where they occur.
pub(super) async fn prune(context: Arc<Context>, keep: i64) {
    let interval = Duration::from_millis(keep.clamp(1000, 3_600_000) as u64);
    // The first pass comes early, since a process may not live for a whole interval.
    let mut pause = interval.min(Duration::from_secs(60));
    loop {
        sleep(std::mem::replace(&mut pause, interval)).await;
        let now = clock::now().wall;
        for shard in context.shards.values() {
            let _ = shard.store.prune(now.saturating_sub(keep)).await;
        }
        for home in context.database.homes().await.unwrap_or_default() {
            let _ = context.database.prune_commands(&home.name, now).await;
        }
    }
}
