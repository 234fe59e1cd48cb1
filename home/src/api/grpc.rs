//! The gRPC API of `proto/home.proto`.

use std::convert::Infallible;
use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use gossip_node::http::Problem;
use server_base::certificate::Certificate;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};
use tracing::error;

use super::proto::home_server::{self, HomeServer};
use super::proto::{Command, Device, DeviceList, Empty, Range, Readings};
use crate::model::command::Order;
use crate::model::history::Query;
use crate::model::invalid;
use crate::module::{Caller, Home, Update};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Most TLS handshakes at a time. Further connections wait.
const HANDSHAKES_MAX: usize = 256;

/// Time between pings, and for their responses. A vanished client thus frees its stream.
const PING_INTERVAL: Duration = Duration::from_secs(30);

const CALLS_PER_CONNECTION: u32 = 200;

const REQUEST_MAX: usize = 1 << 20;

type Reply<T> = Result<Response<T>, Status>;
type Items<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Serves the API, encrypted if there is a certificate.
pub(crate) async fn serve(listener: TcpListener, certificate: Option<Certificate>, home: Home) {
    let server = Server::builder()
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_INTERVAL))
        .max_concurrent_streams(CALLS_PER_CONNECTION)
        .add_service(HomeServer::new(home).max_decoding_message_size(REQUEST_MAX));
    let connections = stream::unfold(listener, async |listener| {
        loop {
            if let Ok((stream, _)) = listener.accept().await {
                let _ = stream.set_nodelay(true);
                return Some((stream, listener));
            }
            // This process may have too many open files.
            sleep(Duration::from_millis(100)).await;
        }
    });
    let served = match certificate.map(|certificate| certificate.http2_acceptor()) {
        None => server.serve_with_incoming(connections.map(Ok::<_, Infallible>)).await,
        Some(acceptor) => {
            let handshakes = connections.map(|stream| timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)));
            let encrypted = handshakes.buffer_unordered(HANDSHAKES_MAX).filter_map(async |done| done.ok()?.ok());
            server.serve_with_incoming(encrypted.map(Ok::<_, Infallible>)).await
        }
    };
    if let Err(error) = served {
        error!(%error, "the gRPC API failed");
    }
}

fn status(Problem { status, field, detail, .. }: Problem) -> Status {
    let code = match status {
        400 => Code::InvalidArgument,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::NotFound,
        409 => Code::AlreadyExists,
        413 | 429 => Code::ResourceExhausted,
        503 => Code::Unavailable,
        _ => Code::Internal,
    };
    Status::new(code, field.filter(|_| status == 400).map_or_else(|| detail.clone(), |it| format!("{it}: {detail}")))
}

fn admit<T>(home: &Home, request: &Request<T>) -> Result<Caller, Status> {
    home.admit(request.metadata().get("authorization").and_then(|value| value.to_str().ok())).map_err(status)
}

#[tonic::async_trait]
impl home_server::Home for Home {
    type WatchStream = Items<Device>;
    type SetStream = Items<Command>;

    async fn devices(&self, request: Request<Empty>) -> Reply<DeviceList> {
        Ok(Response::new(admit(self, &request)?.devices().await.map_err(status)?.into()))
    }

    async fn watch(&self, request: Request<Empty>) -> Reply<Items<Device>> {
        let devices = admit(self, &request)?.watch().map_err(status)?.try_filter_map(async |update| match update {
            Update::Device(device) => Ok(Some(device.into())),
            Update::Command(_) => Ok(None),
        });
        Ok(Response::new(Box::pin(devices.map_err(status))))
    }

    async fn set(&self, request: Request<Command>) -> Reply<Items<Command>> {
        let caller = admit(self, &request)?;
        let Command { id, device, point, value, expires_at, .. } = request.into_inner();
        let missing = || status(invalid("value", "set one of bool, number and text"));
        let value = value.and_then(super::proto::Value::into_model).ok_or_else(missing)?;
        let states = caller.follow(id, Order { device, point, value, expires_at }).await.map_err(status)?;
        Ok(Response::new(Box::pin(states.map_ok(Into::into).map_err(status))))
    }

    async fn history(&self, request: Request<Range>) -> Reply<Readings> {
        let caller = admit(self, &request)?;
        let Range { device, point, from, to, step } = request.into_inner();
        Ok(Response::new(caller.history(Query { device, point, from, to, step }).await.map_err(status)?.into()))
    }
}
