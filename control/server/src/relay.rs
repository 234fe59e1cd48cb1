//! Passes an agent's gRPC request to update its own host on to the API's handler, and returns the HTTP status and body
//! to the agent.

use std::sync::Arc;

use axum::body::to_bytes;
use axum::response::IntoResponse as _;
use hearsay_control::session::grpc::transfer::{UpdateReply, UpdateRequest};
use tonic::Status;

use crate::api::updates;
use crate::service::App;

/// Handles a request from the agent of `host`. The caller has already checked the host's key.
pub(crate) async fn start_update(app: Arc<App>, host: String, request: UpdateRequest) -> Result<UpdateReply, Status> {
    let response = updates::start_on_host(app, host, request).await.into_response();
    let status = response.status().as_u16().into();
    let body = to_bytes(response.into_body(), usize::MAX)
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(UpdateReply {
        status,
        body: String::from_utf8_lossy(&body).into_owned(),
    })
}
