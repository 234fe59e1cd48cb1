//! The API routes that start, list, cancel and roll back updates.
//!
//! A patch is stored as an update, so the routes for patches share these methods.

use std::sync::Arc;

use axum::extract::{self, FromRequest as _, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hearsay_control::model::patch;
use hearsay_control::model::update::NewUpdate;
use hearsay_control::session::grpc::transfer::UpdateRequest;
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde_json::{Map, Value};

use super::AppState;
use super::jobs::{DryRunQuery, idempotency_key};
use crate::secret;
use crate::service::App;
use crate::service::access::Account;
use crate::service::updates::{RollbackQuery, RouteFamily, StartedUpdate, UpdateView};
use crate::store::updates::UpdateFilter;

/// Returns the status of the response to a request that starts an update.
pub(super) fn status_of(started: &StartedUpdate) -> StatusCode {
    match started {
        StartedUpdate::Update(_) => StatusCode::ACCEPTED,
        StartedUpdate::Preview(_) => StatusCode::OK,
    }
}

type UpdateResponse = Result<(StatusCode, Json<UpdateView>), Problem>;

/// `GET /api/updates`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(filter): Parameters<UpdateFilter>,
) -> Result<Json<Vec<UpdateView>>, Problem> {
    if filter.name.as_deref() == Some(patch::NAME) {
        return Ok(Json(Vec::new()));
    }
    app.update_views(account, filter).await.map(Json)
}

/// `GET /api/updates/{id}`
pub(super) async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<Json<UpdateView>, Problem> {
    app.show_update(account, (RouteFamily::Updates, &id)).await.map(Json)
}

/// `POST /api/updates`
pub(super) async fn start(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    headers: HeaderMap,
    Body(update): Body<NewUpdate>,
) -> Result<Response, Problem> {
    let started = app
        .start_update(account, update, idempotency_key(&headers)?, dry_run)
        .await?;
    Ok((status_of(&started), Json(started)).into_response())
}

/// Handles a `POST /api/updates` that the agent of `host` has relayed. The update applies only to that host, and runs
/// as the account whose token is in the request.
pub(crate) async fn start_on_host(app: Arc<App>, host: String, request: UpdateRequest) -> Result<Response, Problem> {
    let UpdateRequest { token, body, idempotency_key, dry_run } = request;
    let account = app
        .account_of_token(secret::hash(&token))
        .await
        .map_err(|problem| match problem.status {
            401 => Problem::new(401, "no valid token", "send an operator's token in this header").at("Hearsay-Token"),
            _ => problem,
        })?;

    let Body(mut fields) = Body::<Map<String, Value>>::from_request(extract::Request::new(body.into()), &()).await?;
    if fields.insert("on".to_owned(), host.into()).is_some() {
        return Err(invalid("on", "is not allowed: an agent updates only its own host"));
    }
    let body = Body::from_request(extract::Request::new(Value::from(fields).to_string().into()), &()).await?;

    let mut headers = HeaderMap::new();
    if !idempotency_key.is_empty() {
        let value = idempotency_key
            .parse()
            .map_err(|_| invalid("Idempotency-Key", "is no text"))?;
        headers.insert("idempotency-key", value);
    }

    start(
        State(app),
        Extension(account),
        Parameters(DryRunQuery { dry_run }),
        headers,
        body,
    )
    .await
}

/// Returns a 400 error that points to `field`. Its message is the field's name, followed by `complaint`.
fn invalid(field: &str, complaint: &str) -> Problem {
    Problem::new(400, "not valid", format!("`{field}` {complaint}")).at(field)
}

/// `POST /api/updates/{id}/cancel`
pub(super) async fn cancel(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> UpdateResponse {
    let view = app.cancel_update(account, (RouteFamily::Updates, &id)).await?;
    Ok((StatusCode::ACCEPTED, Json(view)))
}

/// `POST /api/updates/{id}/rollback`
pub(super) async fn roll_back(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(query): Parameters<RollbackQuery>,
) -> UpdateResponse {
    let view = app
        .roll_back_update(account, (RouteFamily::Updates, &id), query)
        .await?;
    Ok((StatusCode::ACCEPTED, Json(view)))
}
