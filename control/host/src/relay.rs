//! Serves `POST /agent/update` on the agent's local API. The agent relays the request to the control server, which
//! starts an update of this host.
//!
//! The request needs the API token of an operator, because access to the agent's socket is not enough: containers may
//! mount it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use hearsay_control::session::grpc::transfer::{UpdateReply, UpdateRequest};
use hearsay_web::{Parameters, Problem};
use serde::Deserialize;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::transfer;

/// The longest wait for the server's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The query parameters of the request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UpdateQuery {
    #[serde(default)]
    dry_run: bool,
}

/// Returns a router with this one route. `data` is the agent's data folder, or `None` if the agent has no server.
pub fn routes(data: Option<PathBuf>) -> Router {
    Router::new()
        .route("/agent/update", post(handle_update))
        .with_state(data)
}

/// Forwards the request to the server, and responds with the server's status and body.
async fn handle_update(
    State(data): State<Option<PathBuf>>,
    Parameters(UpdateQuery { dry_run }): Parameters<UpdateQuery>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Problem> {
    let no_server = || Problem::new(503, "no server", "this agent has no server: start it with a join token");
    let data = data.ok_or_else(no_server)?;

    // `at` names the field or header that is wrong.
    let no_token =
        || Problem::new(401, "no valid token", "send an operator's token in this header").at("Hearsay-Token");
    let token = header_text(&headers, "Hearsay-Token")?.ok_or_else(no_token)?;
    let idempotency_key = header_text(&headers, "Idempotency-Key")?.unwrap_or_default();
    let body = body.map_err(|error| Problem::new(error.status().as_u16(), "the body cannot be read", error))?;
    let body = String::from_utf8(body.into()).map_err(|error| Problem::new(400, "not valid", error))?;

    let UpdateReply { status, body } = relay(&data, UpdateRequest { token, body, idempotency_key, dry_run }).await?;
    let status = u16::try_from(status)
        .ok()
        .and_then(|status| StatusCode::from_u16(status).ok());
    let status = status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
    let content_type = if status.is_success() {
        "application/json"
    } else {
        "application/problem+json"
    };
    Ok((status, [(header::CONTENT_TYPE, content_type)], body).into_response())
}

/// Returns the value of a header, or `None` if it is absent. Fails if it is empty or not printable ASCII.
fn header_text(headers: &HeaderMap, name: &'static str) -> Result<Option<String>, Problem> {
    let invalid = || {
        Problem::new(
            400,
            "not valid",
            "it is empty, or has characters other than printable ASCII",
        )
        .at(name)
    };
    let value = headers
        .get(name)
        .map(|value| value.to_str().ok().filter(|text| !text.is_empty()).ok_or_else(invalid));
    Ok(value.transpose()?.map(str::to_owned))
}

/// Sends the request to the server. Every failure becomes status 503, whose detail says if the update may have started.
async fn relay(data: &Path, request: UpdateRequest) -> Result<UpdateReply, Problem> {
    let unavailable = |detail: String| Problem::new(503, "no server", detail);
    let connected = transfer::connect(data).await;
    let mut client = connected.map_err(|status| unavailable(format!("nothing was started: {}", status.message())))?;

    let reply = timeout(RESPONSE_TIMEOUT, client.update(request)).await;
    let reply = reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("the server does not respond")));
    reply
        .map(tonic::Response::into_inner)
        .map_err(|status| match status.code() {
            Code::Unimplemented => unavailable("the server is too old for updates: upgrade it".to_owned()),
            Code::Unauthenticated | Code::PermissionDenied => unavailable(status.message().to_owned()),
            _ => unavailable(format!(
                "{}. The update may have started: with an Idempotency-Key a repetition starts it once",
                status.message()
            )),
        })
}
