//! The parts of the REST API that module and provider share: common headers, errors and responses, and the routes of
//! the web UI.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::uri::Authority;
use axum::middleware::{self, Next};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Json, Router};
use futures_util::{Stream, StreamExt as _, stream};
use hearsay_home_core::model::view::StreamUpdate;
use hearsay_service::listener::read_body;
use hearsay_web::page_routes;
use serde::Serialize;

use crate::limits::LimitCounters;
use crate::page;
use crate::problem::Problem;

pub(crate) type RestResult = Result<Response, Problem>;

/// An extracted argument whose error the handler reports only after it has checked the caller's rights.
pub(crate) type DeferredExtraction<T> = Result<T, hearsay_web::Problem>;

/// The state of a process that works.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub(crate) enum Health {
    /// At a module.
    Module {
        /// True if the module is connected to its broker.
        connected: bool,
    },
    /// At a provider.
    Provider {
        /// The roles of this process.
        #[cfg_attr(test, schemars(extend("items" = super::openapi::provider_role())))]
        roles: Vec<&'static str>,
        site: String,
    },
}

/// Returns the routes of the web UI and of the API's descriptions.
pub(crate) fn static_routes() -> Router {
    let document = |text: &'static str| get(async move || ([(header::CONTENT_TYPE, "application/json")], text));
    let router = Router::new()
        .route("/api/openapi.json", document(include_str!("openapi.json")))
        .route("/api/asyncapi.json", document(include_str!("asyncapi.json")));
    page_routes(page::FILES).fold(router, |router, (path, route)| router.route(path, route))
}

pub(crate) fn no_route() -> Problem {
    Problem::new(404, "no such route", "see /api/openapi.json for the routes")
}

/// Adds the error responses for unknown paths and unsupported methods.
pub(crate) fn with_fallbacks(router: Router) -> Router {
    router
        .fallback(async || no_route())
        .method_not_allowed_fallback(async || Problem::new(405, "method not allowed", "see /api/openapi.json"))
}

/// Completes a listener's router with the fallback errors, the reading of request bodies, and the common headers.
pub(crate) fn finish_router(router: Router, limits: LimitCounters) -> Router {
    let router = with_fallbacks(router).layer(middleware::from_fn(read_body));
    router.layer(middleware::from_fn_with_state(limits, add_headers))
}

/// Returns the routes for plain HTTP on a TLS listener. They redirect `/` to HTTPS and refuse everything else, because
/// people type addresses without `https://`.
pub(crate) fn plain_http_router() -> Router {
    let refusal = || {
        Problem::new(
            400,
            "not encrypted",
            "this port uses TLS: start the address with https://",
        )
    };
    let redirect = async move |headers: HeaderMap| {
        let host = headers
            .get(header::HOST)
            .and_then(|host| Authority::try_from(host.as_bytes()).ok());
        host.map(|host| Redirect::temporary(&format!("https://{host}/")))
            .ok_or_else(refusal)
    };
    Router::new()
        .route("/", get(redirect))
        .fallback(async move || refusal())
}

/// Adds the headers that all responses share, and records requests that were refused as too large.
async fn add_headers(State(limits): State<LimitCounters>, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    let status = response.status();

    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));

    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    } else if status == StatusCode::PAYLOAD_TOO_LARGE {
        limits.count_exceeded_limit(
            "body_size",
            "refused a request: a body may have 1 MiB, and the settings 256 KiB",
        );
    }

    response
}

pub(crate) fn authorization(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok())
}

pub(crate) fn json_response(result: Result<impl Serialize, Problem>) -> RestResult {
    result.map(|value| Json(value).into_response())
}

/// Responds with the value, and the status 201 if it is new or 200 if it existed.
pub(crate) fn put_response((value, is_new): (impl Serialize, bool)) -> Response {
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    (status, Json(value)).into_response()
}

pub(crate) fn no_content_response((): ()) -> Response {
    StatusCode::NO_CONTENT.into_response()
}

/// Responds with a stream of updates as server-sent events.
pub(crate) fn event_stream_response(
    updates: impl Stream<Item = Result<StreamUpdate, Problem>> + Send + 'static,
) -> Response {
    let events = updates.filter_map(async |update| match update.ok()? {
        StreamUpdate::Device(device) => Event::default().event("device").json_data(device).ok(),
        StreamUpdate::Command(command) => Event::default().event("command").json_data(command).ok(),
    });

    // The stream opens with a comment, because some proxies and clients wait for the first bytes of the body. The
    // header stops nginx from buffering.
    let events = stream::iter([Event::default().comment("open")])
        .chain(events)
        .map(Ok::<_, !>);
    (
        [("x-accel-buffering", "no")],
        Sse::new(events).keep_alive(KeepAlive::default()),
    )
        .into_response()
}
