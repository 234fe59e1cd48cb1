//! The gRPC API of the smart home's provider. The gateway translates each call into requests to the REST routes of the
//! other roles: the *commander* serves devices and commands, and *telemetry* serves history.
//!
//! An `Order` is a caller's request for a command, and a command is *open* until it has a result.

use std::fmt::Write as _;
use std::time::Duration;

use axum::body::{BodyDataStream, to_bytes};
use axum::http::{HeaderMap, Method, header};
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use hearsay_home_core::model::check_id;
use hearsay_home_core::model::command::{Command, Order};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::view::{DeviceList, DeviceView};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{Gateway, RoleCall};
use crate::api::grpc::{ChangeStream, GrpcBackend};
use crate::problem::Problem;
use crate::provider::Role;
use crate::provider::shares::ApiProtocol;

/// The time for which the result of a command is still awaited while no commander responds.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// Returns a GET call for `role`, with the caller's `authorization` header.
fn get_call(role: Role, authorization: &str, path: String) -> RoleCall {
    let headers: HeaderMap = authorization
        .parse()
        .map(|value| (header::AUTHORIZATION, value))
        .into_iter()
        .collect();
    RoleCall {
        role,
        protocol: ApiProtocol::Grpc,
        method: Method::GET,
        path,
        headers,
        body: Bytes::new(),
    }
}

async fn parse_body<T: DeserializeOwned>(response: Response) -> Result<T, Problem> {
    let unreadable = |error: &dyn std::fmt::Display| Problem::new(502, "no response", error);
    let body = to_bytes(response.into_body(), usize::MAX)
        .await
        .map_err(|error| unreadable(&error))?;
    serde_json::from_slice(&body).map_err(|error| unreadable(&error))
}

impl Gateway {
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

    /// Requests `path`, a route that needs no key, from a replica of `role`. Fails unless the response is a success.
    pub(in crate::provider) async fn check_route(&self, role: Role, path: &str) -> Result<(), Problem> {
        self.send_checked(&get_call(role, "", path.to_owned())).await.map(drop)
    }

    async fn fetch_json<T: DeserializeOwned>(&self, call: &RoleCall) -> Result<T, Problem> {
        parse_body(self.send_checked(call).await?).await
    }

    /// Repeats `call`, a long poll for a command's state, until the command has a result.
    async fn await_outcome(self, call: RoleCall) -> Result<Command, Problem> {
        let mut last_response_at = Instant::now();
        loop {
            match self.fetch_json::<Command>(&call).await {
                Ok(command) if command.state.is_open() => last_response_at = Instant::now(),
                Err(problem) if problem.status >= 500 && last_response_at.elapsed() < OUTAGE_MAX => {
                    sleep(OUTAGE_MAX / 40).await;
                }
                result => return result,
            }
        }
    }
}

/// A reader of the server-sent events in a commander's stream.
struct DeviceEventReader {
    body: BodyDataStream,
    input: BytesMut,
    gateway: Gateway,
    authorization: String,
}

impl DeviceEventReader {
    /// Returns the device in the next `device` event, skipping all other events.
    async fn next_device(&mut self) -> Result<DeviceView, Problem> {
        loop {
            while let Some(end) = self.input.windows(2).position(|pair| pair == b"\n\n") {
                let event = self.input.split_to(end + 2);
                if let Some(json) = event.strip_prefix(b"event: device\ndata: ") {
                    return serde_json::from_slice(json).map_err(|error| Problem::new(502, "no response", error));
                }
            }
            let Some(Ok(chunk)) = self.body.next().await else { break };
            self.input.extend_from_slice(&chunk);
        }

        // The stream ends without giving a reason. Another request reveals it, such as a revoked key.
        let call = get_call(Role::Commander, &self.authorization, "/api/session".to_owned());
        self.gateway.send_checked(&call).await?;
        Err(Problem::new(
            503,
            "stream ended",
            "the stream was interrupted: open it again",
        ))
    }
}

#[tonic::async_trait]
impl GrpcBackend for Gateway {
    async fn devices(&self, authorization: String) -> Result<DeviceList, Problem> {
        self.fetch_json(&get_call(Role::Commander, &authorization, "/api/devices".to_owned()))
            .await
    }

    async fn watch(&self, authorization: String) -> Result<ChangeStream<DeviceView>, Problem> {
        let call = get_call(Role::Commander, &authorization, "/api/stream".to_owned());
        let body = self.send_checked(&call).await?.into_body();
        let events = DeviceEventReader {
            body: body.into_data_stream(),
            input: BytesMut::new(),
            gateway: self.clone(),
            authorization,
        };
        Ok(Box::pin(stream::try_unfold(events, async |mut events| {
            Ok(Some((events.next_device().await?, events)))
        })))
    }

    async fn submit_and_follow(
        &self,
        authorization: String,
        id: String,
        order: Order,
    ) -> Result<ChangeStream<Command>, Problem> {
        check_id("id", &id)?;

        let put = RoleCall {
            method: Method::PUT,
            body: serde_json::json!(order).to_string().into(),
            ..get_call(Role::Commander, &authorization, format!("/api/commands/{id}"))
        };
        let command: Command = self.fetch_json(&put).await?;

        let call = get_call(Role::Commander, &authorization, format!("/internal/outcomes/{id}"));
        let pending = command.state.is_open().then(|| self.clone().await_outcome(call));
        let outcome = stream::iter(pending).then(|outcome| outcome);
        Ok(Box::pin(stream::iter([Ok(command)]).chain(outcome)))
    }

    async fn history(&self, authorization: String, query: HistoryQuery) -> Result<History, Problem> {
        let [device, point] =
            [&query.device, &query.point].map(|id| utf8_percent_encode(id, NON_ALPHANUMERIC).to_string());
        let mut path = format!("/api/history?device={device}&point={point}");
        for (name, value) in [("from", query.from), ("to", query.to), ("step", query.step)] {
            if let Some(value) = value {
                let _ = write!(path, "&{name}={value}");
            }
        }

        self.fetch_json(&get_call(Role::Telemetry, &authorization, path)).await
    }
}
