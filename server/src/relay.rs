//! Updates that an agent requests for its own host.

use std::sync::Arc;

use axum::body::to_bytes;
use axum::response::IntoResponse as _;
use control::session::grpc::transfer::{UpdateReply, UpdateRequest};
use tonic::Status;

use crate::api::{App, updates};

/// Handles a request of the agent of `host`, whose key has been checked.
pub(crate) async fn update(app: Arc<App>, host: String, request: UpdateRequest) -> Result<UpdateReply, Status> {
    let response = updates::start_on_host(app, host, request).await.into_response();
    let status = response.status().as_u16().into();
    let body = to_bytes(response.into_body(), usize::MAX).await.map_err(|error| Status::internal(error.to_string()))?;
    Ok(UpdateReply { status, body: String::from_utf8_lossy(&body).into_owned() })
}
