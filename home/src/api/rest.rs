//! The REST API and the web UI. `openapi.json` describes the routes.

use std::convert::Infallible;

use axum::extract::{FromRequestParts, Request, State};
use axum::http::StatusCode;
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::middleware::{self, Next};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{delete, get, put};
use axum::{Json, Router};
use futures_util::{StreamExt as _, stream};
use gossip_node::http::{Body, Parameters, Problem, Segment, page_routes};
use serde::Serialize;
use server_base::listener::read_body;

use crate::model::command::Order;
use crate::model::history::Query;
use crate::model::settings::{Key, Relabel, Role, Rule};
use crate::module::{Caller, Home, Update};
use crate::page;

type Reply = Result<Response, Problem>;

/// An argument that is checked only after the caller's rights.
type Later<T> = Result<T, Problem>;

pub(crate) fn router(home: Home) -> Router {
    let openapi = ([(header::CONTENT_TYPE, "application/json")], include_str!("openapi.json"));
    let router = Router::new()
        .route("/api/session", get(async |caller: Caller| json(caller.session().await)))
        .route("/api/devices", get(async |caller: Caller| json(caller.devices().await)))
        .route("/api/devices/{device}", get(device).patch(relabel).delete(forget))
        .route("/api/commands", get(async |caller: Caller| json(caller.commands().await)))
        .route("/api/commands/{id}", get(command).put(order))
        .route("/api/history", get(history))
        .route("/api/stream", get(watch))
        .route("/api/rules", get(async |caller: Caller| json(caller.rules().await)))
        .route("/api/rules/{name}", put(put_rule).delete(delete_rule))
        .route("/api/keys", get(async |caller: Caller| json(caller.keys().await)).post(add_key))
        .route("/api/keys/{name}", delete(delete_key))
        .route("/api/openapi.json", get(async move || openapi))
        .route("/health", get(health))
        .route("/metrics", get(metrics));
    page_routes(page::FILES)
        .fold(router, |router, (path, route)| router.route(path, route))
        .fallback(async || Problem::new(404, "no such route", "see /api/openapi.json for the routes"))
        .method_not_allowed_fallback(async || Problem::new(405, "method not allowed", "see /api/openapi.json"))
        .layer(middleware::from_fn(read_body))
        .layer(middleware::from_fn_with_state(home.clone(), finish))
        .with_state(home)
}

/// Returns the routes for plain HTTP on an encrypted listener. People type addresses without `https://`.
pub(crate) fn plain_router() -> Router {
    let refusal = || Problem::new(400, "not encrypted", "this port uses TLS: start the address with https://");
    let redirect = async move |headers: HeaderMap| {
        let host = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        host.map(|host| Redirect::temporary(&format!("https://{host}/"))).ok_or_else(refusal)
    };
    Router::new().route("/", get(redirect)).fallback(async move || refusal())
}

/// Adds the headers that all responses share.
async fn finish(State(home): State<Home>, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    let status = response.status();
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    } else if status == StatusCode::PAYLOAD_TOO_LARGE {
        home.limits.exceed("body_size", "refused a request: a body may have 1 MiB, and the settings 256 KiB");
    }
    response
}

impl FromRequestParts<Home> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, home: &Home) -> Result<Self, Problem> {
        home.admit(parts.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()))
    }
}

fn json(result: Result<impl Serialize, Problem>) -> Reply {
    result.map(|value| Json(value).into_response())
}

fn created((value, is_new): (impl Serialize, bool)) -> Response {
    (if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(value)).into_response()
}

fn deleted((): ()) -> Response {
    StatusCode::NO_CONTENT.into_response()
}

async fn device(caller: Caller, Segment(id): Segment) -> Reply {
    json(caller.device(id).await)
}

async fn relabel(caller: Caller, Segment(id): Segment, change: Later<Body<Relabel>>) -> Reply {
    caller.require_owner_of(&id)?;
    json(caller.relabel(id, change?.0).await)
}

async fn forget(caller: Caller, Segment(id): Segment) -> Reply {
    caller.require_owner_of(&id)?;
    caller.forget(id).await.map(deleted)
}

async fn command(caller: Caller, Segment(id): Segment) -> Reply {
    json(caller.command(id).await)
}

async fn order(caller: Caller, Segment(id): Segment, Body(order): Body<Order>) -> Reply {
    caller.order(id, order).await.map(created)
}

async fn history(caller: Caller, query: Later<Parameters<Query>>) -> Reply {
    caller.require(Role::Member)?;
    json(caller.history(query?.0).await)
}

async fn watch(caller: Caller) -> Reply {
    let events = caller.watch()?.filter_map(async |update| match update.ok()? {
        Update::Device(device) => Event::default().event("device").json_data(device).ok(),
        Update::Command(command) => Event::default().event("command").json_data(command).ok(),
    });
    // Some proxies and clients wait for the first bytes of the body, and nginx buffers unless it is told not to.
    let events = stream::iter([Event::default().comment("open")]).chain(events).map(Ok::<_, Infallible>);
    Ok(([("x-accel-buffering", "no")], Sse::new(events).keep_alive(KeepAlive::default())).into_response())
}

async fn put_rule(caller: Caller, Segment(name): Segment, rule: Later<Body<Rule>>) -> Reply {
    caller.require(Role::Owner)?;
    caller.put_rule(name, rule?.0).await.map(created)
}

async fn delete_rule(caller: Caller, Segment(name): Segment) -> Reply {
    caller.delete_rule(name).await.map(deleted)
}

async fn add_key(caller: Caller, key: Later<Body<Key>>) -> Reply {
    caller.require(Role::Owner)?;
    caller.add_key(key?.0).await.map(|key| created((key, true)))
}

async fn delete_key(caller: Caller, Segment(name): Segment) -> Reply {
    caller.delete_key(name).await.map(deleted)
}

async fn health(State(home): State<Home>) -> Reply {
    json(home.health().await.map(|connected| serde_json::json!({ "connected": connected })))
}

async fn metrics(State(home): State<Home>) -> Reply {
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], home.metrics().await?).into_response())
}
