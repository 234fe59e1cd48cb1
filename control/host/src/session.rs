//! Keeps the gRPC stream over which an agent receives orders from its control server and reports results. The agent
//! opens the connection, and reconnects whenever it breaks.

use std::time::{Duration, Instant};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use futures_util::stream;
use hearsay_control::session::ToHost;
use hearsay_control::session::grpc::proto::control_client::ControlClient;
use hearsay_control::session::grpc::{KEY, proto};
use hearsay_control::session::token::{JoinToken, SERVER_NAME};
use tokio::sync::mpsc::{Sender, unbounded_channel};
use tokio::time::{sleep, timeout};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Status};
use tracing::{info, warn};

use super::{HostIdentity, SessionEvent};

/// The largest message from the server, in bytes. An order may have the files of a configuration, twice in base64, and
/// its manifest.
const ORDER_BYTES_MAX: usize = 8 * hearsay_control::model::configuration::CONTENT_BYTES_MAX;

/// The interval between two keep-alive pings, and the timeout for the answer to a ping. A dead connection is therefore
/// closed after twice this time. It is also the timeout for the TCP connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// The timeout for DNS, TCP and TLS together, and again for the server's first answer. It is generous, because all
/// agents connect at once after a restart of the server.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);

/// The delay before the second attempt to connect. It doubles with each further attempt.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);

/// The longest delay between two attempts to connect.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// The delay after the server has refused this host. It is long, because only a person can change that.
const REFUSED_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Keeps a session open for as long as the agent runs. `address` is the agent's address in the gossip network, and
/// `order_thread` leads to the thread that handles the orders.
pub(super) async fn run(identity: &HostIdentity, address: String, order_thread: &Sender<SessionEvent>) {
    let mut retry_delays = delays(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
    let mut refusal_delays = delays(REFUSED_RETRY_DELAY, REFUSED_RETRY_DELAY);
    // A repeated error is logged only once.
    let mut last_error = String::new();

    loop {
        let started = Instant::now();
        let status = run_session(identity, address.clone(), order_thread, &mut last_error)
            .await
            .err()
            .unwrap_or_else(|| Status::aborted("the server ended the session"));

        if status.message() != last_error {
            status.message().clone_into(&mut last_error);
            warn!(server = identity.token().server, "no session: {last_error}");
        }
        // `PermissionDenied` means that the server has removed this host.
        if status.code() == Code::PermissionDenied && order_thread.send(SessionEvent::Removed).await.is_err() {
            return;
        }

        // The backoff starts again after a session or an attempt that has lasted a while.
        if started.elapsed() > RETRY_DELAY_MAX {
            retry_delays = delays(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        }
        let delay = match status.code() {
            Code::PermissionDenied | Code::Unauthenticated => refusal_delays.next(),
            _ => retry_delays.next(),
        };
        sleep(delay.expect("the delays never end")).await;
    }
}

/// Returns delays that double from `first` to `longest`. Each is cut to between half and all of its length, so that the
/// agents do not all reconnect at once after a restart of the server.
fn delays(first: Duration, longest: Duration) -> impl Iterator<Item = Duration> {
    // The jitter adds up to the whole delay, hence the halves.
    ExponentialBuilder::new()
        .with_min_delay(first / 2)
        .with_max_delay(longest / 2)
        .with_jitter()
        .without_max_times()
        .build()
}

/// Opens a session, and forwards the server's messages to `order_thread` until the session ends. Clears
/// `last_error` when the server welcomes the host.
async fn run_session(
    identity: &HostIdentity,
    address: String,
    order_thread: &Sender<SessionEvent>,
    last_error: &mut String,
) -> Result<(), Status> {
    let mut client = connect(identity.token()).await?;
    let (messages, receiver) = unbounded_channel();
    order_thread
        .send(SessionEvent::Connected(messages, address))
        .await
        .map_err(|_| Status::cancelled("the agent ends"))?;

    let messages = stream::unfold(receiver, |mut receiver| async {
        receiver
            .recv()
            .await
            .map(|message| (proto::FromHost::from(message), receiver))
    });
    let mut request = Request::new(messages);
    let key = identity
        .key()
        .parse()
        .map_err(|_| Status::internal("the agent's key is damaged"))?;
    request.metadata_mut().insert(KEY, key);
    let mut replies = with_handshake_timeout(client.session(request)).await?.into_inner();

    while let Some(message) = replies.message().await? {
        // A newer server may send messages that this version does not know.
        let Ok(message) = ToHost::try_from(message) else {
            continue;
        };
        if matches!(message, ToHost::Welcome(_)) {
            info!(server = identity.token().server, "connected");
            last_error.clear();
        }
        order_thread
            .send(SessionEvent::Received(message))
            .await
            .map_err(|_| Status::cancelled("the agent ends"))?;
    }
    Ok(())
}

/// Connects to the server that a join token names, and trusts only the certificate in that token.
pub(super) async fn connect(token: &JoinToken) -> Result<ControlClient<Channel>, Status> {
    let client = ControlClient::new(open_channel(token).await?);
    Ok(client.max_decoding_message_size(ORDER_BYTES_MAX))
}

/// Like [`connect`], but returns a channel that can be used for any of the server's gRPC services.
pub(super) async fn open_channel(token: &JoinToken) -> Result<Channel, Status> {
    // The certificate of every server has the same name, whatever the server's address.
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(token.certificate_pem()))
        .domain_name(SERVER_NAME);
    let endpoint =
        Endpoint::from_shared(format!("https://{}", token.server)).and_then(|endpoint| endpoint.tls_config(tls));
    let endpoint = endpoint
        .map_err(|error| Status::invalid_argument(describe_causes(&error)))?
        .connect_timeout(KEEP_ALIVE_INTERVAL)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_INTERVAL)
        .keep_alive_while_idle(true);

    // `connect_timeout` covers only TCP, so the whole attempt needs a timeout of its own.
    let connecting = async {
        endpoint
            .connect()
            .await
            .map_err(|error| Status::unavailable(describe_causes(&error)))
    };
    with_handshake_timeout(connecting).await
}

/// Awaits one step of the handshake with the server, and fails after `HANDSHAKE_TIMEOUT`.
pub(super) async fn with_handshake_timeout<T>(step: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let timed_out = |_| {
        Err(Status::unavailable(format!(
            "no answer within {} s",
            HANDSHAKE_TIMEOUT.as_secs()
        )))
    };
    timeout(HANDSHAKE_TIMEOUT, step).await.unwrap_or_else(timed_out)
}

/// Describes an error by its causes, if it has any, because tonic's outermost error says only "transport error".
fn describe_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |error| error.source()).map(ToString::to_string);
    let causes: Vec<String> = causes.collect();
    if causes.is_empty() {
        error.to_string()
    } else {
        causes.join(": ")
    }
}
