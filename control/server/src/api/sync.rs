//! The API route of `hearsay update sync`.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use hearsay_web::{Body, Parameters, Problem, Segment};

use super::AppState;
use super::jobs::{DryRunQuery, idempotency_key};
use crate::service::access::Account;
use crate::service::sync::{SyncRequest, SyncResponse};

/// `POST /api/components/{name}/sync`
pub(super) async fn start(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    headers: HeaderMap,
    Body(request): Body<SyncRequest>,
) -> Result<(StatusCode, Json<SyncResponse>), Problem> {
    let synced = app
        .sync_component(account, name, request, idempotency_key(&headers)?, dry_run)
        .await?;
    let status = synced.update.as_ref().map_or(StatusCode::OK, super::updates::status_of);
    Ok((status, Json(synced)))
}
