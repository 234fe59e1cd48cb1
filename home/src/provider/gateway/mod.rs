//! The gateway, the provider's role that receives the API requests of users and passes each to the role that handles
//! it.
//!
//! It uses that role in this process if there is one. Otherwise it calls a live replica in another process, preferring
//! its own site.

mod grpc;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::Response;
use axum::routing::any;
use bytes::Bytes;
use futures_util::StreamExt as _;
use percent_encoding::percent_decode_str;
use tokio::sync::watch;
use tonic::codegen::Service as _;

use super::Role;
use super::cluster::Peer;
use super::context::ProviderContext;
use super::drain::DrainPhase;
use crate::api::access::ApiProtocol;
use crate::api::web::no_route;
use crate::http::{HttpClient, HttpFailure};
use crate::problem::Problem;

/// The maximum number of replicas that one request tries.
const ATTEMPTS_MAX: usize = 6;

/// A request for a role, buffered so that it can be sent more than once.
struct RoleCall {
    role: Role,
    /// The protocol in which the user made the request.
    protocol: ApiProtocol,
    method: Method,
    /// The path, including its query.
    path: String,
    headers: HeaderMap,
    body: Bytes,
}

#[derive(Clone)]
pub(super) struct Gateway {
    pub(super) context: Arc<ProviderContext>,
    pub(super) roles: Arc<[Role]>,
    /// The routes of the roles in this process.
    pub(super) local_routes: Router,
    pub(super) peers: watch::Receiver<Vec<Peer>>,
    pub(super) http: HttpClient,
    /// A counter that rotates requests among the replicas.
    pub(super) round_robin: Arc<AtomicUsize>,
}

impl RoleCall {
    fn is_stream(&self) -> bool {
        self.path.starts_with("/api/stream")
    }

    /// Builds the request for a replica.
    fn to_replica_request(&self, replica: &Peer) -> Result<Request<Bytes>, Problem> {
        // The client resolves `..` and reads a backslash as a slash, which could lead to the replica's internal routes.
        let path = self.path.split('?').next().unwrap_or_default();
        let is_relative = |segment| matches!(&*percent_decode_str(segment).decode_utf8_lossy(), "." | "..");
        if path.split('/').any(is_relative) {
            return Err(no_route());
        }

        self.to_request(&format!(
            "https://{}{}",
            replica.address,
            self.path.replace('\\', "%5C")
        ))
    }

    fn to_request(&self, uri: &str) -> Result<Request<Bytes>, Problem> {
        let request = Request::builder().method(&self.method).uri(uri);
        let mut request = request
            .body(self.body.clone())
            .map_err(|error| Problem::new(400, "not valid", error))?;
        *request.headers_mut() = self.headers.clone();
        Ok(request)
    }
}

impl Gateway {
    pub(super) fn router(self) -> Router {
        Router::new().route("/api/{*path}", any(forward)).with_state(self)
    }

    /// Passes a call to its role, in this process or at a replica.
    async fn send(&self, call: &RoleCall) -> Result<Response, Problem> {
        if self.roles.contains(&call.role) {
            let request = call.to_request(&call.path)?.map(Body::from);
            let Ok(response) = self.local_routes.clone().call(request).await;
            return Ok(response);
        }

        if !call.is_stream() {
            return self.send_to_replica(call).await;
        }

        // A forwarded stream holds a permit for as long as it is open, and ends when this process drains.
        let permit = self.context.stream_limit.admit(call.protocol, &self.context.limits)?;
        let closing = self.context.drain.reached(DrainPhase::Closing);
        let end = async move { (closing.await, permit) };
        let response = self.send_to_replica(call).await?;
        Ok(response.map(|body| Body::from_stream(body.into_data_stream().take_until(end))))
    }

    /// Tries the replicas of the call's role until one responds with a status other than 503.
    ///
    /// A POST or DELETE is not sent again once a replica may have received it without responding. If a request may have
    /// changed something without a response, the error is 502.
    async fn send_to_replica(&self, call: &RoleCall) -> Result<Response, Problem> {
        let mut peers: Vec<_> = self
            .peers
            .borrow()
            .iter()
            .filter(|peer| peer.has_role(call.role))
            .cloned()
            .collect();
        let first = self.round_robin.fetch_add(1, Ordering::Relaxed) % peers.len().max(1);
        peers.rotate_left(first);
        peers.sort_by_key(|peer| (peer.is_draining, peer.site != self.context.site));

        let is_repeatable = !matches!(call.method, Method::POST | Method::DELETE);
        let mut may_have_acted = false;
        let mut reason = "no replica is alive".to_owned();
        let mut refusal: Option<(&str, Response)> = None;
        for peer in peers.iter().take(ATTEMPTS_MAX) {
            // After a 503, only a commander at another site is worth trying. The replicas of a site share their
            // database, bus and cache, but another site has a cache of its own.
            if refusal
                .as_ref()
                .is_some_and(|(site, _)| *site == peer.site || call.role != Role::Commander)
            {
                continue;
            }
            let request = call.to_replica_request(peer)?;
            match self.try_replica(call, request).await {
                Ok(response) if response.status() != StatusCode::SERVICE_UNAVAILABLE => return Ok(response),
                Ok(response) => refusal = Some((&peer.site, response)),
                Err(failure) => {
                    may_have_acted |= failure.was_sent && !call.method.is_safe();
                    reason = failure.to_string();
                    if may_have_acted && !is_repeatable {
                        break;
                    }
                }
            }
        }

        if let Some((_, response)) = refusal.filter(|_| !may_have_acted) {
            return Ok(response);
        }

        let part = format!("the {} role", call.role.name());
        // This logs the failure, adds it to the counter `replicas`, and returns a 503 error.
        let problem = super::report_unavailable(&self.context.limits, "replicas", &part, reason);
        if may_have_acted {
            let detail = format!("the request may have been carried out: {}", problem.detail);
            return Err(Problem::new(502, "no response", detail));
        }
        Err(problem)
    }

    /// Sends a request to one replica. The bodies of event streams and of the operator's GET requests about a home are
    /// streamed, and all others are read in full.
    async fn try_replica(&self, call: &RoleCall, request: Request<Bytes>) -> Result<Response, HttpFailure> {
        let is_operator_call = call.path.starts_with("/api/homes/");
        let is_long = is_operator_call || call.role == Role::Telemetry || call.method == Method::DELETE;
        let timeout = Duration::from_secs(if is_long { 60 } else { 12 });

        let mut response = if call.is_stream() || (is_operator_call && call.method == Method::GET) {
            self.http.send(request, timeout).await?
        } else {
            self.http.fetch(request, timeout).await?.map(Body::from)
        };

        for name in [header::CONNECTION, header::TRANSFER_ENCODING, header::DATE] {
            response.headers_mut().remove(name);
        }
        Ok(response)
    }
}

/// Handles a request below `/api`, by passing it to the role that its path and method select.
async fn forward(State(gateway): State<Gateway>, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    // The path is `/api/RESOURCE/ID/ACTION`, or a beginning of that.
    let resource = parts.uri.path().split('/').nth(2).unwrap_or_default();
    let role = match resource {
        "devices" if !parts.method.is_safe() => Role::Registry,
        "scenes" if parts.uri.path().split('/').nth(4).is_some() => Role::Commander,
        "session" | "devices" | "commands" | "stream" | "status" | "skipped" | "log" => Role::Commander,
        "homes" | "regions" | "keys" | "rules" | "scenes" | "channels" | "place" | "settings" => Role::Registry,
        "virtual" | "guards" | "heartbeat" => Role::Registry,
        "energy" if parts.uri.path() == "/api/energy/setup" => Role::Registry,
        "history" | "consumption" | "energy" => Role::Telemetry,
        _ => return Err(no_route()),
    };

    let forwarded_headers = parts
        .headers
        .iter()
        .filter(|(name, _)| [header::AUTHORIZATION, header::CONTENT_TYPE].contains(name));
    let headers = forwarded_headers
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    // No limit is needed here, because the listener has already read the body and limited its size.
    let body = to_bytes(body, usize::MAX)
        .await
        .map_err(|error| Problem::new(400, "not valid", error))?;
    let path = parts.uri.path_and_query().map_or_default(ToString::to_string);

    let call = RoleCall {
        role,
        protocol: ApiProtocol::Http,
        method: parts.method,
        path,
        headers,
        body,
    };
    gateway.send(&call).await
}
