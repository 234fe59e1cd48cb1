//! Passes each gRPC call to its role: directly within this process, and through REST to a replica in another.

use std::fmt::Display;
use std::future::ready;

use axum::body::to_bytes;
use axum::http::{Method, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use hearsay_home_core::model::check_id;
use hearsay_home_core::model::command::{Command, Order};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::view::{DeviceList, DeviceView};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use sse_stream::SseStream;

use super::{Gateway, RoleCall};
use crate::api::access::{ApiProtocol, ChangeStream};
use crate::api::grpc::{GrpcBackend, follow_command};
use crate::problem::Problem;
use crate::provider::Role;
use crate::provider::commander::{poll_until_closed, stream_interrupted};

/// The roles that run in other processes.
struct RemoteRoles(Gateway);

impl Gateway {
    fn backend(&self, role: Role) -> Box<dyn GrpcBackend> {
        if self.roles.contains(&role) {
            Box::new(self.context.clone())
        } else {
            Box::new(RemoteRoles(self.clone()))
        }
    }

    /// Requests `path`, a route that needs no key, from a replica of `role`. Fails unless the response is a success.
    pub(in crate::provider) async fn check_route(&self, role: Role, path: &str) -> Result<(), Problem> {
        self.send_checked(&get_call(role, "", path.to_owned())).await.map(drop)
    }

    /// Sends a call, and returns its response if that is a success. An error response is turned into a `Problem`.
    async fn send_checked(&self, call: &RoleCall) -> Result<Response, Problem> {
        let response = self.send(call).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }

        let body: Value = parse_body(response).await?;
        let problem = Problem::new(status.as_u16(), "refused", body["detail"].as_str().unwrap_or_default());
        match body["field"].as_str() {
            Some(field) => Err(problem.with_field(field)),
            None => Err(problem),
        }
    }

    async fn fetch_json<T: DeserializeOwned>(&self, call: &RoleCall) -> Result<T, Problem> {
        parse_body(self.send_checked(call).await?).await
    }
}

#[tonic::async_trait]
impl GrpcBackend for Gateway {
    async fn devices(&self, authorization: String) -> Result<DeviceList, Problem> {
        self.backend(Role::Commander).devices(authorization).await
    }

    async fn watch(&self, authorization: String) -> Result<ChangeStream<DeviceView>, Problem> {
        self.backend(Role::Commander).watch(authorization).await
    }

    async fn submit_and_follow(
        &self,
        authorization: String,
        id: String,
        order: Order,
    ) -> Result<ChangeStream<Command>, Problem> {
        let commander = self.backend(Role::Commander);
        commander.submit_and_follow(authorization, id, order).await
    }

    async fn history(&self, authorization: String, query: HistoryQuery) -> Result<History, Problem> {
        self.backend(Role::Telemetry).history(authorization, query).await
    }
}

#[tonic::async_trait]
impl GrpcBackend for RemoteRoles {
    async fn devices(&self, authorization: String) -> Result<DeviceList, Problem> {
        let call = get_call(Role::Commander, &authorization, "/api/devices".to_owned());
        self.0.fetch_json(&call).await
    }

    async fn watch(&self, authorization: String) -> Result<ChangeStream<DeviceView>, Problem> {
        let call = get_call(Role::Commander, &authorization, "/api/stream".to_owned());
        let body = self.0.send_checked(&call).await?.into_body();
        let events = SseStream::new(body).take_while(|event| ready(event.is_ok()));
        let devices = events.filter_map(async |event| {
            let event = event.ok().filter(|event| event.event.as_deref() == Some("device"))?;
            Some(serde_json::from_str(&event.data?).map_err(unreadable))
        });

        // The stream ends without giving a reason. Another request reveals it, such as a revoked key.
        let gateway = self.0.clone();
        let reason = async move {
            let call = get_call(Role::Commander, &authorization, "/api/session".to_owned());
            gateway.send_checked(&call).await?;
            Err(stream_interrupted())
        };
        Ok(devices.chain(stream::once(reason)).boxed())
    }

    async fn submit_and_follow(
        &self,
        authorization: String,
        id: String,
        order: Order,
    ) -> Result<ChangeStream<Command>, Problem> {
        // The id becomes a part of a path.
        check_id("id", &id)?;
        let put = RoleCall {
            method: Method::PUT,
            body: serde_json::json!(order).to_string().into(),
            ..get_call(Role::Commander, &authorization, format!("/api/commands/{id}"))
        };
        let command = self.0.fetch_json(&put).await?;

        let gateway = self.0.clone();
        let poll = get_call(Role::Commander, &authorization, format!("/internal/outcomes/{id}"));
        let outcome = async move { poll_until_closed(|| gateway.fetch_json(&poll)).await };
        Ok(follow_command(command, outcome))
    }

    async fn history(&self, authorization: String, query: HistoryQuery) -> Result<History, Problem> {
        let [device, point] =
            [&query.device, &query.point].map(|id| utf8_percent_encode(id, NON_ALPHANUMERIC).to_string());
        let mut path = format!("/api/history?device={device}&point={point}");
        for (name, value) in [("from", query.from), ("to", query.to), ("step", query.step)] {
            path.extend(value.map(|value| format!("&{name}={value}")));
        }

        self.0
            .fetch_json(&get_call(Role::Telemetry, &authorization, path))
            .await
    }
}

/// Returns a GET call for `role`, with the caller's `authorization` header.
fn get_call(role: Role, authorization: &str, path: String) -> RoleCall {
    let header = authorization.parse().map(|value| (header::AUTHORIZATION, value));
    RoleCall {
        role,
        protocol: ApiProtocol::Grpc,
        method: Method::GET,
        path,
        headers: header.into_iter().collect(),
        body: Bytes::new(),
    }
}

async fn parse_body<T: DeserializeOwned>(response: Response) -> Result<T, Problem> {
    let body = to_bytes(response.into_body(), usize::MAX).await.map_err(unreadable)?;
    serde_json::from_slice(&body).map_err(unreadable)
}

fn unreadable(error: impl Display) -> Problem {
    Problem::new(502, "no response", error)
}
