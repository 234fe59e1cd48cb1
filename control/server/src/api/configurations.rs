//! The API routes of `hearsay plan`, `hearsay apply` and `hearsay drift`.

use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json};
use hearsay_control::model::configuration::CONTENT_BYTES_MAX;
use hearsay_control::model::job::JobId;
use hearsay_control::model::select::Select;
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use super::jobs::idempotency_key;
use super::{AppState, Routes};
use crate::service::access::Account;
use crate::service::configurations::drift::DriftReport;
use crate::service::configurations::{FolderRequest, StartedPlan};
use crate::service::updates::StartedUpdate;

/// The beginning of the paths whose body has a folder.
pub(super) const FOLDER_ROUTES: &str = "/api/configurations/";

pub(super) fn routes() -> Routes {
    // Base64 and the paths make a folder larger.
    let limit = DefaultBodyLimit::max(2 * CONTENT_BYTES_MAX);
    vec![
        ("/api/configurations/{name}/apply", post(apply).layer(limit)),
        ("/api/configurations/{name}/plan", post(plan).layer(limit)),
        ("/api/drift", get(drift)),
        ("/api/drift/check", post(search_for_drift)),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(super) struct DriftHosts {
    /// Only these hosts.
    on: Option<Select>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(super) struct StartedSearch {
    /// The job. There is none if no chosen host is connected, has a configuration, and may be operated.
    job: Option<JobId>,
}

/// `POST /api/configurations/{name}/plan`
async fn plan(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Body(request): Body<FolderRequest>,
) -> Result<(StatusCode, Json<StartedPlan>), Problem> {
    let started = app.plan_configuration(account, name, request).await?;
    Ok((StatusCode::ACCEPTED, Json(started)))
}

/// `POST /api/configurations/{name}/apply`
async fn apply(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    headers: HeaderMap,
    Body(request): Body<FolderRequest>,
) -> Result<(StatusCode, Json<StartedUpdate>), Problem> {
    let started = app
        .apply_configuration(account, name, request, idempotency_key(&headers)?)
        .await?;
    Ok((StatusCode::ACCEPTED, Json(started)))
}

/// `GET /api/drift`
async fn drift(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(DriftHosts { on }): Parameters<DriftHosts>,
) -> Result<Json<DriftReport>, Problem> {
    app.drift(account, on).await.map(Json)
}

/// `POST /api/drift/check`
async fn search_for_drift(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Body(DriftHosts { on }): Body<DriftHosts>,
) -> Result<(StatusCode, Json<StartedSearch>), Problem> {
    let job = app.search_for_drift(account, on).await?;
    Ok((
        job.map_or(StatusCode::OK, |_| StatusCode::ACCEPTED),
        Json(StartedSearch { job }),
    ))
}
