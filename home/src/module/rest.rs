//! The REST API of a module, the process that runs one household. `api/openapi.json` describes the routes.
//!
//! A `DeferredExtraction` is the `Result` of an extractor, so that a handler can check the caller's rights before it
//! reports a malformed request. `Body` and `Parameters` wrap the parsed JSON body and query string, and `Segment` a
//! parameter in the path. `put_response` gives the status 201 to a new object, and 200 to one that existed.

use axum::Router;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::routing::{delete, get, post};
use hearsay_home_core::model::command::Order;
use hearsay_home_core::model::history::HistoryQuery;
use hearsay_home_core::model::settings::ReplacedSettings;
use hearsay_home_core::model::settings::{DevicePatch, Key, Role};
use hearsay_home_core::model::summary::consumption;
use hearsay_web::{Body, Parameters, Segment};

use super::service::{Caller, HomeHandle};
use crate::api::automation::HomeAccess as _;
use crate::api::web::{self, DeferredExtraction, RestResult, json_response, no_content_response, put_response};
use crate::api::{automation, energy};
use crate::problem::Problem;

pub(super) fn router(home: HomeHandle) -> Router {
    let router = Router::new()
        .route(
            "/api/session",
            get(async |caller: Caller| json_response(caller.session().await)),
        )
        .route(
            "/api/devices",
            get(async |caller: Caller| json_response(caller.devices().await)),
        )
        .route(
            "/api/devices/{device}",
            get(get_device).patch(relabel_device).delete(delete_device),
        )
        .route(
            "/api/commands",
            get(async |caller: Caller| json_response(caller.commands().await)),
        )
        .route("/api/commands/{id}", get(get_command).put(submit_order))
        .route("/api/history", get(history))
        .route("/api/consumption", get(consumption))
        .merge(energy::history_routes::<Caller, _>())
        .route("/api/stream", get(stream_updates))
        .merge(automation::settings_routes::<Caller, _>())
        .merge(automation::operation_routes::<Caller, _>())
        .route(
            "/api/keys",
            get(async |caller: Caller| json_response(caller.keys().await)).post(add_key),
        )
        .route("/api/keys/{name}", delete(delete_key))
        .route("/api/keys/{name}/confirm", post(confirm_key))
        .route(
            "/api/settings/replaced",
            get(async |caller: Caller| json_response(caller.replaced_settings().await)).post(recover_settings),
        )
        .route("/health", get(health))
        .route("/metrics", get(metrics));

    // `finish_router` adds the fallback errors, the reading of request bodies, and the common headers.
    let limits = home.limits.clone();
    web::finish_router(router.with_state(home).merge(web::static_routes()), limits)
}

impl FromRequestParts<HomeHandle> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, home: &HomeHandle) -> Result<Self, Problem> {
        home.authenticate(web::authorization(&parts.headers))
    }
}

async fn get_device(caller: Caller, Segment(id): Segment) -> RestResult {
    json_response(caller.device(id).await)
}

/// Changes the owner's settings for a device, such as its name and room.
async fn relabel_device(
    caller: Caller,
    Segment(id): Segment,
    change: DeferredExtraction<Body<DevicePatch>>,
) -> RestResult {
    caller.key.require_owner_of(&id)?;
    json_response(caller.relabel_device(id, change?.0).await)
}

/// Removes a device from the home.
async fn delete_device(caller: Caller, Segment(id): Segment) -> RestResult {
    caller.key.require_owner_of(&id)?;
    caller.delete_device(id).await.map(no_content_response)
}

async fn get_command(caller: Caller, Segment(id): Segment) -> RestResult {
    json_response(caller.command(id).await)
}

/// Submits a command under the id that the caller has chosen.
async fn submit_order(caller: Caller, Segment(id): Segment, Body(order): Body<Order>) -> RestResult {
    caller.submit_order(id, order).await.map(put_response)
}

async fn history(caller: Caller, query: DeferredExtraction<Parameters<HistoryQuery>>) -> RestResult {
    caller.key.require(Role::Member)?;
    json_response(caller.history(query?.0).await)
}

async fn consumption(
    caller: Caller,
    query: DeferredExtraction<Parameters<consumption::ConsumptionQuery>>,
) -> RestResult {
    caller.key.require(Role::Member)?;
    json_response(caller.consumption(query?.0).await)
}

async fn stream_updates(caller: Caller) -> RestResult {
    caller.watch().map(web::event_stream_response)
}

async fn add_key(caller: Caller, key: DeferredExtraction<Body<Key>>) -> RestResult {
    caller.key.require(Role::Owner)?;
    let is_new = true;
    caller.add_key(key?.0).await.map(|key| put_response((key, is_new)))
}

async fn delete_key(caller: Caller, Segment(name): Segment) -> RestResult {
    caller
        .edit_settings(move |settings, _| settings.remove_key(&name))
        .await
        .map(no_content_response)
}

/// Makes a key from a backup valid again.
async fn confirm_key(caller: Caller, Segment(name): Segment) -> RestResult {
    caller
        .edit_settings(move |settings, _| settings.confirm_key(&name))
        .await
        .map(no_content_response)
}

/// Puts back settings that were replaced when the copies of module and provider differed.
async fn recover_settings(caller: Caller, replaced: DeferredExtraction<Body<ReplacedSettings>>) -> RestResult {
    caller.key.require(Role::Owner)?;
    caller.recover_settings(replaced?.0).await.map(no_content_response)
}

/// Reports whether the MQTT broker is connected. Fails while the database cannot write.
async fn health(State(home): State<HomeHandle>) -> RestResult {
    let health = home.health().await;
    json_response(health.map(|connected| serde_json::json!({ "connected": connected })))
}

async fn metrics(State(home): State<HomeHandle>) -> RestResult {
    home.metrics().await.map(web::metrics_response)
}
