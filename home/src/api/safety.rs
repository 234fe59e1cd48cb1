//! The REST routes with which a household acknowledges alarms, and learns that its module has stopped.

use axum::Router;
use axum::extract::FromRequestParts;
use axum::routing::{get, post};
use hearsay_home_core::model::check_text;
use hearsay_home_core::model::heartbeat::Heartbeat;
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::status::Inquiry;
use hearsay_web::Body;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::access::{HomeAccess, LiveAccess};
use super::automation::require_owner_body;
use super::web::{DeferredExtraction, RestResult, json_response, no_content_response};
use crate::problem::Problem;

/// The point whose alarm is acknowledged.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AlarmIds {
    device: String,
    point: String,
}

/// The heartbeat, or an empty object if the home has none.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct OptionalHeartbeat {
    #[serde(flatten)]
    heartbeat: Option<Heartbeat>,
}

/// Returns the routes that read and change settings.
pub(super) fn settings_routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new().route(
        "/api/heartbeat",
        get(get_heartbeat::<A>)
            .put(put_heartbeat::<A>)
            .delete(delete_heartbeat::<A>),
    )
}

/// Returns the routes that show or change what is going on.
pub(super) fn operation_routes<A: LiveAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let alarms = async |caller: A| json_response(caller.inquire(Inquiry::Alarms).await);
    let heartbeat = async |caller: A| json_response(caller.inquire(Inquiry::Heartbeat).await);
    let offline_notices = async |caller: A| {
        caller.key().require(Role::Owner)?;
        json_response(caller.offline_notices().await)
    };

    Router::new()
        .route("/api/status/alarms", get(alarms))
        .route("/api/status/alarms/acknowledge", post(acknowledge_alarm::<A>))
        .route("/api/status/heartbeat", get(heartbeat))
        .route("/api/status/offline", get(offline_notices))
}

async fn acknowledge_alarm<A: LiveAccess>(caller: A, body: DeferredExtraction<Body<AlarmIds>>) -> RestResult {
    caller.key().require(Role::Member)?;
    let by = caller.key().name.clone();

    let AlarmIds { device, point } = body?.0;
    check_text("device", &device)?;
    check_text("point", &point)?;
    json_response(caller.inquire(Inquiry::Acknowledge { device, point, by }).await)
}

async fn get_heartbeat<A: HomeAccess>(caller: A) -> RestResult {
    let heartbeat = caller.read_settings(Role::Owner, |settings| settings.heartbeat.clone())?;
    // `json!` sorts the keys.
    json_response(Ok(json!(OptionalHeartbeat { heartbeat })))
}

async fn put_heartbeat<A: HomeAccess>(caller: A, body: DeferredExtraction<Body<Heartbeat>>) -> RestResult {
    let heartbeat = require_owner_body(&caller, body)?;
    set_heartbeat(caller, Some(heartbeat.clone())).await?;
    json_response(Ok(heartbeat))
}

async fn delete_heartbeat<A: HomeAccess>(caller: A) -> RestResult {
    set_heartbeat(caller, None).await.map(no_content_response)
}

async fn set_heartbeat(caller: impl HomeAccess, heartbeat: Option<Heartbeat>) -> Result<(), Problem> {
    caller
        .edit_settings(move |settings, _| {
            heartbeat.iter().try_for_each(Heartbeat::check)?;
            settings.heartbeat.clone_from(&heartbeat);
            Ok(())
        })
        .await
}
