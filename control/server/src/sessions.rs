//! The control server's gRPC endpoint for agents. An agent enrols once, and then keeps a session open, over which it
//! gets tasks and reports results.

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::Stream;
use futures_util::stream::unfold;
use gossip_node::reply::wait_for_reply;
use hearsay_control::session::grpc::transfer::transfer_server::TransferServer;
use hearsay_control::session::grpc::{self, proto};
use hearsay_control::session::{FromHost, Hello};
use proto::control_server::{Control, ControlServer};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};
use tracing::error;

use crate::driver::{DriverMessage, OpenSessionRequest, OpenedSession, OutgoingItem, refusal_to_status};
use crate::transfers::TransferService;

/// The maximum size of an agent's message, in bytes. The largest useful message is a Hello that lists 100,000 orders
/// (tasks that were sent to the host).
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The maximum number of concurrent calls on one connection. An agent needs only one.
const STREAMS_MAX: u32 = 4;

/// The interval between keep-alive pings to an agent, and the timeout for its response.
const KEEPALIVE_PERIOD: Duration = Duration::from_secs(5);

/// The timeout for the TLS handshake. It is generous because all agents connect at once after the server restarts.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout for the Hello, which is the first message of a session.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// The gRPC service for enrolment and sessions.
pub(crate) struct SessionService {
    driver: mpsc::Sender<DriverMessage>,
    /// The file with the keys of the gossip network, if gossip is encrypted.
    keyring: Option<PathBuf>,
}

impl SessionService {
    pub(crate) fn new(driver: mpsc::Sender<DriverMessage>, keyring: Option<PathBuf>) -> Self {
        Self { driver, keyring }
    }

    /// Returns a future that serves agents. `identity` is the server's private key and certificate as PEM.
    pub(crate) fn serve(
        self,
        listener: TcpListener,
        identity: &str,
        transfers: TransferService,
    ) -> Result<impl Future<Output = ()> + use<>> {
        let tls = ServerTlsConfig::new()
            .identity(Identity::from_pem(identity, identity))
            .timeout(HANDSHAKE_TIMEOUT);
        let server = Server::builder().tls_config(tls);
        let server = server.context("cannot use the server's certificate")?;

        let server = server
            .http2_keepalive_interval(Some(KEEPALIVE_PERIOD))
            .http2_keepalive_timeout(Some(KEEPALIVE_PERIOD))
            .max_concurrent_streams(STREAMS_MAX)
            .add_service(ControlServer::new(self).max_decoding_message_size(MESSAGE_BYTES_MAX))
            .add_service(TransferServer::new(transfers).max_decoding_message_size(MESSAGE_BYTES_MAX))
            .serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)));

        Ok(async {
            if let Err(error) = server.await {
                error!(%error, "agents cannot connect any more");
            }
        })
    }
}

#[tonic::async_trait]
impl Control for SessionService {
    type SessionStream = Pin<Box<dyn Stream<Item = OutgoingItem> + Send>>;

    async fn enrol(&self, request: Request<proto::EnrolRequest>) -> Result<Response<proto::EnrolReply>, Status> {
        let (reply, answer) = oneshot::channel();
        // If the driver has stopped, waiting for the reply fails below.
        let _ = self
            .driver
            .send(DriverMessage::Enrol(request.into_inner(), reply))
            .await;
        wait_for_reply(&self.driver, answer)
            .await
            .ok_or_else(driver_unavailable)?
            .map_err(refusal_to_status)?;

        let gossip_key = match &self.keyring {
            // Read the file each time, because the operator may have changed the keys.
            Some(keyring) => tokio::fs::read(keyring)
                .await
                .and_then(|bytes| Ok(hearsay_base::text::decode(&bytes)?))
                .map_err(|error| Status::unavailable(format!("the server cannot read its keys: {error}")))?,
            None => String::new(),
        };

        Ok(Response::new(proto::EnrolReply { gossip_key }))
    }

    async fn session(
        &self,
        request: Request<Streaming<proto::FromHost>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let key = request.metadata().get(grpc::KEY).and_then(|key| key.to_str().ok());
        let key = key
            .ok_or_else(|| Status::unauthenticated("the metadata has no key of a host"))?
            .to_owned();

        let (answer, opened) = oneshot::channel();
        // This function may be cancelled, so a separate task runs the session and always reports its end to the driver.
        tokio::spawn(run_session(self.driver.clone(), key, request.into_inner(), answer));

        let outgoing = opened.await.map_err(|_| driver_unavailable())??;
        let stream = unfold(outgoing, async |mut outgoing| Some((outgoing.recv().await?, outgoing)));
        Ok(Response::new(Box::pin(stream)))
    }
}

/// Returns the error for a request that the driver has dropped, because it cannot save or is shutting down.
fn driver_unavailable() -> Status {
    Status::unavailable("the server cannot save, or ends: try again later")
}

/// Opens a session, and forwards the agent's messages to the driver until either side ends the session. `answer` gets
/// the stream of messages for the agent, or the refusal.
async fn run_session(
    driver: mpsc::Sender<DriverMessage>,
    key: String,
    mut incoming: Streaming<proto::FromHost>,
    answer: oneshot::Sender<Result<mpsc::Receiver<OutgoingItem>, Status>>,
) {
    let opened = match receive_hello(&mut incoming).await {
        Ok(hello) => open_session(&driver, key, hello).await,
        Err(status) => Err(status),
    };
    let OpenedSession { id, outgoing, mut end } = match opened {
        Ok(opened) => opened,
        Err(status) => {
            let _ = answer.send(Err(status));
            return;
        }
    };
    let _ = answer.send(Ok(outgoing));

    // `end` resolves when the driver ends the session.
    loop {
        let message = tokio::select! {
            message = incoming.message() => message,
            _ = &mut end => break,
        };
        let Ok(Some(message)) = message else { break };
        // Ignore unknown messages, which a newer agent may send.
        let Ok(message) = FromHost::try_from(message) else {
            continue;
        };
        if driver.send(DriverMessage::FromHost(id.clone(), message)).await.is_err() {
            return;
        }
    }

    let _ = driver.send(DriverMessage::SessionClosed(id)).await;
}

/// Waits for the first message of a session, which must be a Hello.
async fn receive_hello(incoming: &mut Streaming<proto::FromHost>) -> Result<Hello, Status> {
    let first = timeout(HELLO_TIMEOUT, incoming.message()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("no Hello came within 10 s"))??;
    match first.map(FromHost::try_from) {
        Some(Ok(FromHost::Hello(hello))) => Ok(hello),
        _ => Err(Status::invalid_argument(
            "the first message of a session must be a Hello",
        )),
    }
}

/// Asks the driver to open a session for the host that has `key`.
async fn open_session(
    driver: &mpsc::Sender<DriverMessage>,
    key: String,
    hello: Hello,
) -> Result<OpenedSession, Status> {
    let (answer, opened) = oneshot::channel();
    let _ = driver
        .send(DriverMessage::OpenSession(OpenSessionRequest { key, hello, answer }))
        .await;
    wait_for_reply(driver, opened).await.ok_or_else(driver_unavailable)?
}
