//! Telemetry: queries of history, and its deletion by age.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use gossip_node::http::{Parameters, Problem};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tracing::{info, warn};

use super::context::{Caller, Context};
use super::place::Place;
use super::series::Store;
use super::sql::Rewrite;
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

/// Deletes readings that are older than `keep` milliseconds, and old commands. Failures are logged where they occur.
pub(super) async fn prune(context: Arc<Context>, keep: i64) {
    let interval = Duration::from_millis(keep.clamp(1000, 3_600_000) as u64);
    // The first pass comes early, since a process may not live for a whole interval.
    let mut pause = interval.min(Duration::from_secs(60));
    let shards = context.shards.values().map(|shard| (&*shard.store, shard.place.as_deref()));
    let stores: Vec<_> = context.displaced.iter().map(|store| (&**store, None)).chain(shards).collect();
    for &(store, place) in &stores {
        let strangers = sweep(&context, store, place).await.unwrap_or_default();
        if !strangers.is_empty() {
            warn!(
                "a store has the history of {} homes that the database lacks, such as {:?}. --keep spares \
                them, since they may be another provider's. To delete one: DELETE /api/homes/ID",
                strangers.len(),
                Vec::from_iter(strangers.iter().take(20))
            );
        }
    }
    loop {
        sleep(std::mem::replace(&mut pause, interval)).await;
        let now = clock::now().wall;
        for &(store, place) in &stores {
            if let Ok(strangers) = sweep(&context, store, place).await {
                let _ = store.prune(now.saturating_sub(keep), &strangers).await;
            }
        }
        for home in context.database.homes().await.unwrap_or_default() {
            let _ = context.database.prune_commands(&home.name, now).await;
        }
    }
}

/// Deletes what is certainly left of deleted homes. Returns the ids of the other homes that the database lacks.
async fn sweep(context: &Context, store: &dyn Store, place: Option<&Place>) -> Result<BTreeSet<String>, Problem> {
    // Its failure must not stop the deletion by age.
    let _ = store.sweep().await;
    // In this order, a new home is not taken for a deleted one.
    let mut strangers = store.homes().await?;
    let all = strangers.len();
    for home in context.database.homes().await? {
        strangers.remove(&home.id);
    }
    // An earlier release may have filled the store.
    if let Some(place) = place.filter(|_| strangers.len() < all) {
        place.record(&context.database).await?;
    }
    // A database in PostgreSQL may also be another provider's --series.
    if place.is_none() && context.database.0.is_sqlite() && !strangers.is_empty() {
        for id in std::mem::take(&mut strangers) {
            store.erase(&id).await?;
            info!("deleted the history that was left of the deleted home {id}");
        }
        context.database.0.scrub(Rewrite::IfSmall).await?;
    }
    Ok(strangers)
}
