//! Updates that an agent requests for its own host.

use std::sync::Arc;

use control::session::grpc::transfer::{UpdateReply, UpdateRequest};
use tonic::Status;

use crate::api::App;

/// Handles a request of the agent of `host`, whose key has been checked.
pub(crate) async fn update(_app: Arc<App>, _host: String, _request: UpdateRequest) -> Result<UpdateReply, Status> {
    Err(Status::unimplemented("this server takes no updates from agents"))
}
