//! Serves the gRPC API, which `proto/home.proto` defines.

use std::pin::Pin;
use std::time::Duration;

use axum::http::header;
use axum::middleware::{self, Next};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use hearsay_home_core::model::command::{self, Order};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::invalid;
use hearsay_home_core::model::view;
use hearsay_service::certificate::Certificate;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};
use tracing::error;

use super::access::{ApiProtocol, Authenticator, ChangeStream, HistoryAccess as _, LiveAccess as _};
use super::proto::home_server::{self, HomeServer};
use super::proto::{Command, Device, DeviceList, Empty, Range, Readings};
use crate::problem::Problem;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The most TLS handshakes that run at a time. Further connections wait.
const HANDSHAKES_MAX: usize = 256;

/// The interval between HTTP/2 pings, and the timeout for their responses. The pings free the streams of a client that
/// has vanished.
const PING_INTERVAL: Duration = Duration::from_secs(30);

const CALLS_PER_CONNECTION_MAX: u32 = 200;

/// The largest request message, in bytes.
const REQUEST_BYTES_MAX: usize = 1 << 20;

type GrpcResult<T> = Result<Response<T>, Status>;
type GrpcStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The calls of the API. Each gets the value of the header `authorization`, and checks it.
#[tonic::async_trait]
pub(crate) trait GrpcBackend: Send + Sync + 'static {
    async fn devices(&self, authorization: String) -> Result<view::DeviceList, Problem>;
    /// Returns a stream of the devices that change.
    async fn watch(&self, authorization: String) -> Result<ChangeStream<view::DeviceView>, Problem>;
    /// Issues a command. The stream yields its present state, then its final state if that differs.
    async fn submit_and_follow(
        &self,
        authorization: String,
        id: String,
        order: Order,
    ) -> Result<ChangeStream<command::Command>, Problem>;
    async fn history(&self, authorization: String, query: HistoryQuery) -> Result<History, Problem>;
}

#[tonic::async_trait]
impl<T: Authenticator> GrpcBackend for T {
    async fn devices(&self, authorization: String) -> Result<view::DeviceList, Problem> {
        self.authenticate(Some(&authorization)).await?.devices().await
    }

    async fn watch(&self, authorization: String) -> Result<ChangeStream<view::DeviceView>, Problem> {
        let caller = self.authenticate(Some(&authorization)).await?;
        let devices = caller
            .watch(ApiProtocol::Grpc)?
            .try_filter_map(async |update| match update {
                view::StreamUpdate::Device(device) => Ok(Some(device)),
                view::StreamUpdate::Command(_) => Ok(None),
            });
        Ok(devices.boxed())
    }

    async fn submit_and_follow(
        &self,
        authorization: String,
        id: String,
        order: Order,
    ) -> Result<ChangeStream<command::Command>, Problem> {
        let caller = self.authenticate(Some(&authorization)).await?;
        let (command, _) = caller.clone().submit_order(id.clone(), order).await?;
        Ok(follow_command(command, caller.await_outcome(id)))
    }

    async fn history(&self, authorization: String, query: HistoryQuery) -> Result<History, Problem> {
        self.authenticate(Some(&authorization)).await?.history(query).await
    }
}

/// Returns a stream of a command, followed by its `outcome` if the command is still open.
pub(crate) fn follow_command(
    command: command::Command,
    outcome: impl Future<Output = Result<command::Command, Problem>> + Send + 'static,
) -> ChangeStream<command::Command> {
    let outcome = stream::iter(command.state.is_open().then_some(outcome)).then(|outcome| outcome);
    stream::iter([Ok(command)]).chain(outcome).boxed()
}

/// Serves the API, with TLS if there is a certificate. Once `stop` completes, it finishes the open calls and returns.
pub(crate) async fn serve(
    listener: TcpListener,
    certificate: Option<Certificate>,
    backend: impl GrpcBackend,
    stop: impl Future<Output = ()>,
) {
    let service = HomeServer::new(GrpcService(backend)).max_decoding_message_size(REQUEST_BYTES_MAX);
    let routes = Routes::new(service)
        .into_axum_router()
        .layer(middleware::from_fn(refuse_non_grpc));
    let server = Server::builder()
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_INTERVAL))
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .add_routes(routes.into());

    let connections = stream::unfold(listener, async |listener| {
        loop {
            if let Ok((stream, _)) = listener.accept().await {
                let _ = stream.set_nodelay(true);
                return Some((stream, listener));
            }

            // Pause before the next try, because this process may have too many open files.
            sleep(Duration::from_millis(100)).await;
        }
    });

    let served = match certificate.map(|certificate| certificate.http2_acceptor()) {
        None => {
            server
                .serve_with_incoming_shutdown(connections.map(Ok::<_, !>), stop)
                .await
        }
        Some(acceptor) => {
            let handshakes = connections.map(|stream| timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)));
            let encrypted = handshakes
                .buffer_unordered(HANDSHAKES_MAX)
                .filter_map(async |handshake| handshake.ok()?.ok());
            server
                .serve_with_incoming_shutdown(encrypted.map(Ok::<_, !>), stop)
                .await
        }
    };

    if let Err(error) = served {
        error!(%error, "the gRPC API failed");
    }
}

/// Refuses requests that are not gRPC. Errors of gRPC have the HTTP status 200, which a REST client would take for a
/// success.
async fn refuse_non_grpc(request: axum::extract::Request, next: Next) -> Result<axum::response::Response, Problem> {
    let is_grpc = request
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|content_type| content_type.as_bytes().starts_with(b"application/grpc"));
    if is_grpc {
        return Ok(next.run(request).await);
    }
    Err(Problem::new(
        415,
        "not gRPC",
        "this port serves gRPC: use the port of --http, by default 7490",
    ))
}

/// Converts a REST error to a gRPC status. The message for an invalid argument names the field.
fn grpc_status(Problem { status, field, detail, .. }: Problem) -> Status {
    let code = match status {
        400 => Code::InvalidArgument,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::NotFound,
        409 => Code::AlreadyExists,
        413 | 429 => Code::ResourceExhausted,
        502..=504 => Code::Unavailable,
        _ => Code::Internal,
    };
    let message = match field {
        Some(field) if status == 400 => format!("{field}: {detail}"),
        _ => detail,
    };
    Status::new(code, message)
}

/// Splits a request into the value of `authorization` and its message.
fn split_request<T>(request: Request<T>) -> (String, T) {
    let authorization = request
        .metadata()
        .get("authorization")
        .and_then(|value| value.to_str().ok());
    (authorization.unwrap_or_default().to_owned(), request.into_inner())
}

/// Converts a backend's stream into a streaming gRPC response.
fn stream_response<T: Into<U> + 'static, U: 'static>(items: ChangeStream<T>) -> Response<GrpcStream<U>> {
    Response::new(Box::pin(items.map_ok(Into::into).map_err(grpc_status)))
}

struct GrpcService<B>(B);

#[tonic::async_trait]
impl<B: GrpcBackend> home_server::Home for GrpcService<B> {
    type WatchStream = GrpcStream<Device>;
    type SetStream = GrpcStream<Command>;

    async fn devices(&self, request: Request<Empty>) -> GrpcResult<DeviceList> {
        let (authorization, _) = split_request(request);
        let devices = self.0.devices(authorization).await.map_err(grpc_status)?;
        Ok(Response::new(devices.into()))
    }

    async fn watch(&self, request: Request<Empty>) -> GrpcResult<GrpcStream<Device>> {
        let (authorization, _) = split_request(request);
        self.0
            .watch(authorization)
            .await
            .map(stream_response)
            .map_err(grpc_status)
    }

    async fn set(&self, request: Request<Command>) -> GrpcResult<GrpcStream<Command>> {
        let (authorization, Command { id, device, point, value, expires_at, .. }) = split_request(request);
        let Some(value) = value.and_then(super::proto::Value::into_model) else {
            // Check the key first, so that a wrong key is reported before a missing value.
            self.0.devices(authorization).await.map_err(grpc_status)?;
            return Err(grpc_status(invalid("value", "set one of bool, number and text").into()));
        };

        self.0
            .submit_and_follow(authorization, id, Order { device, point, value, expires_at })
            .await
            .map(stream_response)
            .map_err(grpc_status)
    }

    async fn history(&self, request: Request<Range>) -> GrpcResult<Readings> {
        let (authorization, Range { device, point, from, to, step }) = split_request(request);
        let history = self
            .0
            .history(authorization, HistoryQuery { device, point, from, to, step });
        Ok(Response::new(history.await.map_err(grpc_status)?.into()))
    }
}
