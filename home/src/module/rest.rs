//! The REST API of a module, the process that runs one household. `api/openapi.json` describes the routes.
//!
//! A handler that takes a `Later` argument checks the caller's rights before it reports a malformed request.

use axum::Router;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::routing::{delete, get};
use gossip_node::http::{Body, Parameters, Segment};
use home_core::model::command::Order;
use home_core::model::history::Query;
use home_core::model::reconcile::Replaced;
use home_core::model::settings::{Key, Relabel, Role};
use home_core::model::summary::consumption;

use super::service::{Caller, Home};
use crate::api::automation;
use crate::api::web::{self, Later, Reply, created, deleted, json};
use crate::problem::Problem;

pub(super) fn router(home: Home) -> Router {
    let router = Router::new()
        .route("/api/session", get(async |caller: Caller| json(caller.session().await)))
        .route("/api/devices", get(async |caller: Caller| json(caller.devices().await)))
        .route("/api/devices/{device}", get(device).patch(relabel).delete(forget))
        .route(
            "/api/commands",
            get(async |caller: Caller| json(caller.commands().await)),
        )
        .route("/api/commands/{id}", get(command).put(order))
        .route("/api/history", get(history))
        .route("/api/consumption", get(consumption))
        .route("/api/stream", get(watch))
        .merge(automation::settings::<Caller, _>())
        .merge(automation::operations::<Caller, _>())
        .route(
            "/api/keys",
            get(async |caller: Caller| json(caller.keys().await)).post(add_key),
        )
        .route("/api/keys/{name}", delete(delete_key))
        .route(
            "/api/settings/replaced",
            get(async |caller: Caller| json(caller.replaced().await)).post(recover),
        )
        .route("/health", get(health))
        .route("/metrics", get(metrics));

    let limits = home.limits.clone();
    web::finish(router.with_state(home).merge(web::files()), limits)
}

impl FromRequestParts<Home> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, home: &Home) -> Result<Self, Problem> {
        home.admit(web::authorization(&parts.headers))
    }
}

async fn device(caller: Caller, Segment(id): Segment) -> Reply {
    json(caller.device(id).await)
}

/// Changes the owner's settings for a device, such as its name and room.
async fn relabel(caller: Caller, Segment(id): Segment, change: Later<Body<Relabel>>) -> Reply {
    caller.key.require_owner_of(&id)?;
    json(caller.relabel(id, change?.0).await)
}

/// Removes a device from the home.
async fn forget(caller: Caller, Segment(id): Segment) -> Reply {
    caller.key.require_owner_of(&id)?;
    caller.forget(id).await.map(deleted)
}

async fn command(caller: Caller, Segment(id): Segment) -> Reply {
    json(caller.command(id).await)
}

/// Submits a command under the id that the caller has chosen.
async fn order(caller: Caller, Segment(id): Segment, Body(order): Body<Order>) -> Reply {
    caller.order(id, order).await.map(created)
}

async fn history(caller: Caller, query: Later<Parameters<Query>>) -> Reply {
    caller.key.require(Role::Member)?;
    json(caller.history(query?.0).await)
}

async fn consumption(caller: Caller, query: Later<Parameters<consumption::Query>>) -> Reply {
    caller.key.require(Role::Member)?;
    json(caller.consumption(query?.0).await)
}

async fn watch(caller: Caller) -> Reply {
    caller.watch().map(web::events)
}

async fn add_key(caller: Caller, key: Later<Body<Key>>) -> Reply {
    caller.key.require(Role::Owner)?;
    caller.add_key(key?.0).await.map(|key| created((key, true)))
}

async fn delete_key(caller: Caller, Segment(name): Segment) -> Reply {
    caller.delete_key(name).await.map(deleted)
}

/// Puts back settings that were replaced when the copies of module and provider differed.
async fn recover(caller: Caller, replaced: Later<Body<Replaced>>) -> Reply {
    caller.key.require(Role::Owner)?;
    caller.recover(replaced?.0).await.map(deleted)
}

async fn health(State(home): State<Home>) -> Reply {
    let health = home.health().await;
    json(health.map(|connected| serde_json::json!({ "connected": connected })))
}

async fn metrics(State(home): State<Home>) -> Reply {
    home.metrics().await.map(web::metrics)
}
