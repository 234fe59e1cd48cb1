//! The REST routes for a home's guards.

use axum::Router;
use axum::extract::FromRequestParts;
use axum::routing::{get, post, put};
use hearsay_home_core::model::check_id;
use hearsay_home_core::model::guard::Guard;
use hearsay_home_core::model::settings::{Role, Settings};
use hearsay_home_core::model::status::Inquiry;
use hearsay_web::{Body, Segment};
use serde::Deserialize;

use super::access::{HomeAccess, LiveAccess};
use super::automation::require_owner_body;
use super::web::{DeferredExtraction, RestResult, json_response, no_content_response, put_response};
#[cfg(test)]
use hearsay_home_core::model::guard::LIFT_MAX;

/// A request to lift a guard.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Lift"))]
pub(super) struct LiftRequest {
    /// The milliseconds for which the guard is lifted. 0 ends the lift.
    #[serde(rename = "for")]
    #[cfg_attr(test, schemars(range(min = 0, max = LIFT_MAX)))]
    duration: i64,
}

/// Returns the routes that read and change settings.
pub(super) fn settings_routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let list = async |caller: A| json_response(caller.read_settings(Role::Member, Settings::list_guards));

    Router::new()
        .route("/api/guards", get(list))
        .route("/api/guards/{name}", put(put_guard::<A>).delete(delete_guard::<A>))
}

/// Returns the routes that need the running module.
pub(super) fn operation_routes<A: LiveAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let statuses = async |caller: A| json_response(caller.inquire(Inquiry::Guards).await);
    let findings = async |caller: A| json_response(caller.inquire(Inquiry::Safety).await);

    Router::new()
        .route("/api/status/guards", get(statuses))
        .route("/api/status/guards/{name}/lift", post(lift_guard::<A>))
        .route("/api/status/safety", get(findings))
}

async fn put_guard<A: HomeAccess>(
    caller: A,
    Segment(name): Segment,
    body: DeferredExtraction<Body<Guard>>,
) -> RestResult {
    let guard = require_owner_body(&caller, body)?;
    caller
        .edit_settings(move |settings, points| settings.put_guard(&name, guard.clone(), points))
        .await
        .map(put_response)
}

async fn delete_guard<A: HomeAccess>(caller: A, Segment(name): Segment) -> RestResult {
    caller
        .edit_settings(move |settings, _| settings.remove_guard(&name))
        .await
        .map(no_content_response)
}

async fn lift_guard<A: LiveAccess>(
    caller: A,
    Segment(name): Segment,
    body: DeferredExtraction<Body<LiftRequest>>,
) -> RestResult {
    let LiftRequest { duration } = require_owner_body(&caller, body)?;
    check_id("name", &name)?;
    json_response(caller.inquire(Inquiry::Lift { name, duration }).await)
}
