//! Agents: they enrol, and keep a session open.

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use control::session::grpc::transfer::transfer_server::TransferServer;
use control::session::grpc::{self, proto};
use control::session::{FromHost, Hello};
use futures_util::Stream;
use futures_util::stream::unfold;
use proto::control_server::{Control, ControlServer};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};
use tracing::error;

use crate::Error;
use crate::driver::{Message, Opened, Opening, Outgoing, status};
use crate::transfers::Transfers;

/// Longest message of an agent, bytes. The longest one that is useful is a Hello with 100,000 orders.
const MESSAGE_MAX: usize = 1 << 20;

/// Most calls at a time in a connection. An agent needs one.
const STREAMS_MAX: u32 = 4;

/// Pings go to agents this often, and get as long for their answer.
const PING: Duration = Duration::from_secs(5);

/// Time for an agent to begin an encrypted connection. After a restart of the server all come at once.
const HANDSHAKE: Duration = Duration::from_secs(20);

/// Time for an agent to say Hello.
const PATIENCE: Duration = Duration::from_secs(10);

/// The gRPC service.
pub(crate) struct Sessions {
    driver: mpsc::Sender<Message>,
    /// File with the keys of the gossip network, if it has keys.
    keyring: Option<PathBuf>,
}

impl Sessions {
    pub(crate) fn new(driver: mpsc::Sender<Message>, keyring: Option<PathBuf>) -> Self {
        Self { driver, keyring }
    }

    /// Returns a task that serves agents. `identity` has the key and the certificate as PEM.
    pub(crate) fn serve(
        self,
        listener: TcpListener,
        identity: &str,
        transfers: Transfers,
    ) -> Result<impl Future<Output = ()> + use<>, Error> {
        let tls = ServerTlsConfig::new().identity(Identity::from_pem(identity, identity)).timeout(HANDSHAKE);
        let server = Server::builder().tls_config(tls);
        let server = server.map_err(|error| Error(format!("cannot use the server's certificate: {error}")))?;
        let server = server
            .http2_keepalive_interval(Some(PING))
            .http2_keepalive_timeout(Some(PING))
            .max_concurrent_streams(STREAMS_MAX)
            .add_service(ControlServer::new(self).max_decoding_message_size(MESSAGE_MAX))
            .add_service(TransferServer::new(transfers).max_decoding_message_size(MESSAGE_MAX))
            .serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)));
        Ok(async {
            if let Err(error) = server.await {
                error!(%error, "agents cannot connect any more");
            }
        })
    }
}

#[tonic::async_trait]
impl Control for Sessions {
    type SessionStream = Pin<Box<dyn Stream<Item = Outgoing> + Send>>;

    async fn enrol(&self, request: Request<proto::EnrolRequest>) -> Result<Response<proto::EnrolReply>, Status> {
        let (reply, answer) = oneshot::channel();
        let _ = self.driver.send(Message::Enrol(request.into_inner(), reply)).await;
        answer.await.map_err(|_| busy())?.map_err(status)?;
        let gossip_key = match &self.keyring {
            // The operator may have changed the keys.
            Some(keyring) => tokio::fs::read(keyring)
                .await
                .and_then(|bytes| Ok(base::text::decode(&bytes)?))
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
        let key = key.ok_or_else(|| Status::unauthenticated("the metadata has no key of a host"))?.to_owned();
        let (answer, opened) = oneshot::channel();
        // This function may be cancelled. The task always tells the driver how the session ends.
        tokio::spawn(serve(self.driver.clone(), key, request.into_inner(), answer));
        let outgoing = opened.await.map_err(|_| busy())??;
        let stream = unfold(outgoing, async |mut outgoing| Some((outgoing.recv().await?, outgoing)));
        Ok(Response::new(Box::pin(stream)))
    }
}

fn busy() -> Status {
    Status::unavailable("the server cannot save, or ends: try again later")
}

/// Opens a session and passes on what the agent says.
async fn serve(
    driver: mpsc::Sender<Message>,
    key: String,
    mut incoming: Streaming<proto::FromHost>,
    answer: oneshot::Sender<Result<mpsc::Receiver<Outgoing>, Status>>,
) {
    let opened = match hello(&mut incoming).await {
        Ok(hello) => open(&driver, key, hello).await,
        Err(status) => Err(status),
    };
    let Opened { id, outgoing, mut end } = match opened {
        Ok(opened) => opened,
        Err(status) => return drop(answer.send(Err(status))),
    };
    let _ = answer.send(Ok(outgoing));
    loop {
        let message = tokio::select! {
            message = incoming.message() => message,
            _ = &mut end => break,
        };
        let Ok(Some(message)) = message else { break };
        // A later version may know more messages.
        let Ok(message) = FromHost::try_from(message) else { continue };
        if driver.send(Message::FromHost(id.clone(), message)).await.is_err() {
            return;
        }
    }
    let _ = driver.send(Message::Closed(id)).await;
}

async fn hello(incoming: &mut Streaming<proto::FromHost>) -> Result<Hello, Status> {
    let first = timeout(PATIENCE, incoming.message()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("no Hello came within 10 s"))??;
    match first.map(FromHost::try_from) {
        Some(Ok(FromHost::Hello(hello))) => Ok(hello),
        _ => Err(Status::invalid_argument("the first message of a session must be a Hello")),
    }
}

async fn open(driver: &mpsc::Sender<Message>, key: String, hello: Hello) -> Result<Opened, Status> {
    let (answer, opened) = oneshot::channel();
    let _ = driver.send(Message::Open(Opening { key, hello, answer })).await;
    opened.await.map_err(|_| busy())?
}
