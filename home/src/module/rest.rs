//! The REST API of a module: the shared routes, and those for keys, replaced settings, health and metrics.

use axum::Router;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::routing::{delete, get, post};
use hearsay_home_core::model::settings::{Key, ReplacedSettings, Role};
use hearsay_web::{Body, Segment};

use super::service::{Caller, HomeHandle};
use crate::api::access::{Authenticator as _, HomeAccess as _};
use crate::api::metrics::Metrics;
use crate::api::routes;
use crate::api::web::{self, DeferredExtraction, Health, RestResult, json_response, no_content_response, put_response};
use crate::problem::Problem;

pub(super) fn router(home: HomeHandle) -> Router {
    let router = Router::new()
        .merge(routes::settings::<Caller, _>())
        .merge(routes::live::<Caller, _>())
        .merge(routes::history::<Caller, _>())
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
        home.authenticate(web::authorization(&parts.headers)).await
    }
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
    json_response(health.map(|connected| Health::Module { connected }))
}

async fn metrics(State(home): State<HomeHandle>) -> Result<Metrics, Problem> {
    home.metrics().await
}
