//! The REST routes of the provider's telemetry role, which answer users' queries about the history of a point (one
//! value of a device): its readings, charts and consumption.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::routing::get;
use axum::{Extension, Router};
use gossip_node::http::Parameters;
use home_core::model::history::{History, HistoryQuery};
use home_core::model::rule::PointDescriptions as _;
use home_core::model::settings::Role;
use home_core::model::summary::consumption::{self, Consumption};

use super::context::{Caller, ProviderContext};
use super::series::SeriesReader;
use super::shares::QueryScheduler;
use crate::api::web::{DeferredExtraction, json_response};
use crate::clock;
use crate::problem::Problem;

/// The scheduler of queries for each region (a named history store), by the region's name. A scheduler lets the homes
/// take turns.
type RegionSchedulers = Extension<Arc<BTreeMap<String, QueryScheduler>>>;

pub(super) fn router(context: Arc<ProviderContext>) -> Router {
    let regions = context
        .shards
        .keys()
        .map(|region| (region.clone(), QueryScheduler::default()))
        .collect();

    // A `DeferredExtraction` holds any error from parsing the request, so that the caller's rights are checked first.
    let history =
        async |caller: Caller, regions: RegionSchedulers, query: DeferredExtraction<Parameters<HistoryQuery>>| {
            let scheduler = authorized_scheduler(&regions, &caller)?;
            let work = query_history(&caller, query?.0);
            json_response(
                scheduler
                    .run_query(&caller.home.name, &caller.context.active_homes, work)
                    .await,
            )
        };
    let consumption =
        async |caller: Caller,
               regions: RegionSchedulers,
               query: DeferredExtraction<Parameters<consumption::ConsumptionQuery>>| {
            let scheduler = authorized_scheduler(&regions, &caller)?;
            let work = query_consumption(&caller, query?.0);
            json_response(
                scheduler
                    .run_query(&caller.home.name, &caller.context.active_homes, work)
                    .await,
            )
        };

    let routes = Router::new()
        .route("/api/history", get(history))
        .route("/api/consumption", get(consumption));
    routes
        .layer::<RegionSchedulers>(Extension(Arc::new(regions)))
        .with_state(context)
}

/// Checks that the caller has at least a member's rights, and returns the scheduler of the caller's region.
fn authorized_scheduler<'a>(regions: &'a RegionSchedulers, caller: &Caller) -> Result<&'a QueryScheduler, Problem> {
    caller.key.require(Role::Member)?;
    // This fails if the process does not know the region.
    caller.context.shard(&caller.home.region)?;
    Ok(&regions[&caller.home.region])
}

async fn query_history(Caller { context, home, .. }: &Caller, query: HistoryQuery) -> Result<History, Problem> {
    let period = query.period(clock::now().wall + 1)?;
    let name = (query.device, query.point);
    let reader = SeriesReader {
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

async fn query_consumption(caller: &Caller, query: consumption::ConsumptionQuery) -> Result<Consumption, Problem> {
    let Caller { context, home, .. } = caller;
    let (_, catalog) = context.database.catalog(&home.name).await?;
    let description = catalog.description(&query.device, &query.point);
    let periods = query.prepare(
        description.clone().ok(),
        caller.settings.extended.place.zone(),
        clock::now().wall,
    )?;

    let name = (query.device, query.point);
    let reader = SeriesReader {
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
