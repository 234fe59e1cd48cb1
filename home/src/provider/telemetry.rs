//! Telemetry: queries of history.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use gossip_node::http::{Parameters, Problem};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::context::{Caller, Context};
use super::series::Reader;
use crate::api::web::{Later, json};
use crate::clock;
use crate::model::history::{History, Query};
use crate::model::rule::Points as _;
use crate::model::settings::Role;
use crate::model::summary::consumption::{self, Consumption};

/// Most queries at a time in each region. The other connections stay free for readings and keys.
const QUERIES_MAX: usize = 2;

pub(super) fn router(context: Arc<Context>) -> Router {
    let rooms = context.shards.keys().map(|region| (region.clone(), Semaphore::new(QUERIES_MAX)));
    let rooms = Arc::new(rooms.collect::<BTreeMap<_, _>>());
    let shared = Arc::clone(&rooms);
    let history = move |caller: Caller, query: Later<Parameters<Query>>| async move {
        let _permit = admit(&shared, &caller).await?;
        json(history(&caller, query?.0).await)
    };
    let consumption = move |caller: Caller, query: Later<Parameters<consumption::Query>>| async move {
        let _permit = admit(&rooms, &caller).await?;
        json(consumption(&caller, query?.0).await)
    };
    Router::new().route("/api/history", get(history)).route("/api/consumption", get(consumption)).with_state(context)
}

/// Checks the role of a caller, and waits for room in its region.
async fn admit<'a>(
    rooms: &'a BTreeMap<String, Semaphore>,
    caller: &Caller,
) -> Result<Option<SemaphorePermit<'a>>, Problem> {
    caller.key.require(Role::Member)?;
    let Some(room) = rooms.get(&caller.home.region) else { return Ok(None) };
    Ok(room.acquire().await.ok())
}

async fn history(Caller { context, home, .. }: &Caller, query: Query) -> Result<History, Problem> {
    let (period, name) = (query.period(clock::now().wall + 1)?, (query.device, query.point));
    let reader = Reader { store: &*context.shard(&home.region)?.store, home: &home.id, name: &name };
    let history = reader.history(period).await?;
    if history.is_empty() && !reader.exists().await? {
        context.database.catalog(&home.name).await?.1.description(&name.0, &name.1)?;
    }
    Ok(history)
}

async fn consumption(caller: &Caller, query: consumption::Query) -> Result<Consumption, Problem> {
    let Caller { context, home, .. } = caller;
    let (_, catalog) = context.database.catalog(&home.name).await?;
    let description = catalog.description(&query.device, &query.point);
    let periods = query.prepare(description.clone().ok(), caller.settings.extended.place.zone(), clock::now().wall)?;
    let name = (query.device, query.point);
    let reader = Reader { store: &*context.shard(&home.region)?.store, home: &home.id, name: &name };
    match description {
        Err(unknown) if !reader.exists().await? => Err(unknown),
        _ => reader.consumption(periods).await,
    }
}
