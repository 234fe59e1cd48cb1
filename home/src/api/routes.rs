//! The REST routes that module and provider share, in one group for each trait of [`super::access`].

use axum::Router;
use axum::extract::FromRequestParts;
use axum::routing::{get, patch};
use hearsay_home_core::model::command::Order;
use hearsay_home_core::model::history::HistoryQuery;
use hearsay_home_core::model::settings::{DevicePatch, Role};
use hearsay_home_core::model::summary::consumption::ConsumptionQuery;
use hearsay_web::{Body, Parameters, Segment};

use super::access::{ApiProtocol, HistoryAccess, HomeAccess, LiveAccess};
use super::web::{
    DeferredExtraction, RestResult, event_stream_response, json_response, no_content_response, put_response,
};
use super::{automation, energy, guards, safety, virtual_points};

pub(crate) fn settings<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route(
            "/api/devices/{device}",
            patch(relabel_device::<A>).delete(delete_device::<A>),
        )
        .merge(automation::settings_routes::<A, S>())
        .merge(guards::settings_routes::<A, S>())
        .merge(virtual_points::routes::<A, S>())
        .merge(safety::settings_routes::<A, S>())
        .merge(energy::settings_routes::<A, S>())
}

pub(crate) fn live<A: LiveAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let session = async |caller: A| json_response(caller.session().await);
    let devices = async |caller: A| json_response(caller.devices().await);
    let device = async |caller: A, Segment(id): Segment| json_response(caller.device(id).await);
    let commands = async |caller: A| json_response(caller.commands().await);
    let command = async |caller: A, Segment(id): Segment| json_response(caller.command(id).await);
    let stream = async |caller: A| caller.watch(ApiProtocol::Http).map(event_stream_response);

    Router::new()
        .route("/api/session", get(session))
        .route("/api/devices", get(devices))
        .route("/api/devices/{device}", get(device))
        .route("/api/commands", get(commands))
        .route("/api/commands/{id}", get(command).put(submit_order::<A>))
        .route("/api/stream", get(stream))
        .merge(automation::operation_routes::<A, S>())
        .merge(guards::operation_routes::<A, S>())
        .merge(safety::operation_routes::<A, S>())
}

pub(crate) fn history<A: HistoryAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/api/history", get(get_history::<A>))
        .route("/api/consumption", get(get_consumption::<A>))
        .merge(energy::history_routes::<A, S>())
}

async fn relabel_device<A: HomeAccess>(
    caller: A,
    Segment(id): Segment,
    patch: DeferredExtraction<Body<DevicePatch>>,
) -> RestResult {
    caller.key().require_owner_of(&id)?;
    json_response(caller.relabel_device(id, patch?.0).await)
}

async fn delete_device<A: HomeAccess>(caller: A, Segment(id): Segment) -> RestResult {
    caller.key().require_owner_of(&id)?;
    caller.delete_device(id).await.map(no_content_response)
}

async fn submit_order<A: LiveAccess>(caller: A, Segment(id): Segment, Body(order): Body<Order>) -> RestResult {
    caller.submit_order(id, order).await.map(put_response)
}

async fn get_history<A: HistoryAccess>(caller: A, query: DeferredExtraction<Parameters<HistoryQuery>>) -> RestResult {
    caller.key().require(Role::Member)?;
    json_response(caller.history(query?.0).await)
}

async fn get_consumption<A: HistoryAccess>(
    caller: A,
    query: DeferredExtraction<Parameters<ConsumptionQuery>>,
) -> RestResult {
    caller.key().require(Role::Member)?;
    json_response(caller.consumption(query?.0).await)
}
