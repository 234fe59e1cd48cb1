//! The REST routes of the provider's telemetry role, which answer users' queries about the history of a point (one
//! value of a device): its readings, charts and consumption.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::routing::get;
use axum::{Extension, Router};
use gossip_node::http::Parameters;
use home_core::model::history::{History, Query};
use home_core::model::rule::Points as _;
use home_core::model::settings::Role;
use home_core::model::summary::consumption::{self, Consumption};

use super::context::{Caller, Context};
use super::series::Reader;
use super::shares::Turns;
use crate::api::web::{Later, json};
use crate::clock;
use crate::problem::Problem;

/// The scheduler of queries for each region (a named history store), by the region's name.
type Regions = Extension<Arc<BTreeMap<String, Turns>>>;

pub(super) fn router(context: Arc<Context>) -> Router {
    let regions = context
        .shards
        .keys()
        .map(|region| (region.clone(), Turns::default()))
        .collect();

    let history = async |caller: Caller, regions: Regions, query: Later<Parameters<Query>>| {
        let scheduler = turns(&regions, &caller)?;
        let work = history(&caller, query?.0);
        json(scheduler.take(&caller.home.name, &caller.context.company, work).await)
    };
    let consumption = async |caller: Caller, regions: Regions, query: Later<Parameters<consumption::Query>>| {
        let scheduler = turns(&regions, &caller)?;
        let work = consumption(&caller, query?.0);
        json(scheduler.take(&caller.home.name, &caller.context.company, work).await)
    };

    let routes = Router::new()
        .route("/api/history", get(history))
        .route("/api/consumption", get(consumption));
    routes
        .layer::<Regions>(Extension(Arc::new(regions)))
        .with_state(context)
}

/// Checks that the caller has at least a member's rights, and returns the scheduler of the caller's region.
fn turns<'a>(regions: &'a Regions, caller: &Caller) -> Result<&'a Turns, Problem> {
    caller.key.require(Role::Member)?;
    // This fails if the process does not know the region.
    caller.context.shard(&caller.home.region)?;
    Ok(&regions[&caller.home.region])
}

async fn history(Caller { context, home, .. }: &Caller, query: Query) -> Result<History, Problem> {
    let period = query.period(clock::now().wall + 1)?;
    let name = (query.device, query.point);
    let reader = Reader {
        store: &*context.shard(&home.region)?.store,
        home: &home.id,
        name: &name,
    };
    let history = reader.history(period).await?;

    // An empty result is an error if the point has neither any history nor a description.
    if history.is_empty() && !reader.exists().await? {
        let (_, catalog) = context.database.catalog(&home.name).await?;
        catalog.description(&name.0, &name.1)?;
    }
    Ok(history)
}

async fn consumption(caller: &Caller, query: consumption::Query) -> Result<Consumption, Problem> {
    let Caller { context, home, .. } = caller;
    let (_, catalog) = context.database.catalog(&home.name).await?;
    let description = catalog.description(&query.device, &query.point);
    let periods = query.prepare(
        description.clone().ok(),
        caller.settings.extended.place.zone(),
        clock::now().wall,
    )?;

    let name = (query.device, query.point);
    let reader = Reader {
        store: &*context.shard(&home.region)?.store,
        home: &home.id,
        name: &name,
    };
    // A point that is no longer described can still be queried if it has history.
    match description {
        Err(unknown) if !reader.exists().await? => Err(unknown.into()),
        _ => reader.consumption(periods).await,
    }
}
