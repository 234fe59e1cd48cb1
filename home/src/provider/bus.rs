//! The message bus between the roles of a provider. It consists of channels within one process, or of NATS between
//! several.
//!
//! Neither kind stores messages, because modules repeat any message that gets no response. Messages on NATS carry a
//! *mark*, a header with the provider's id, so that several providers can share one NATS. A response without the mark
//! fails its request. Other messages without one are accepted.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use async_nats::connection::State;
use async_nats::{Client, HeaderMap, Request, RequestErrorKind, Subscriber};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, Stream, StreamExt as _, stream};
use hearsay_home_core::model::command::Command;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::report_unavailable;
use crate::limits::LimitCounters;
use crate::problem::Problem;
use crate::uplink::question::Answer;
use crate::uplink::{decode, encode};

/// The maximum number of requests that one subscriber handles at a time.
const CONCURRENT_REQUESTS_MAX: usize = 64;

/// The time for which a failure response on NATS is held back, so that a success from another site arrives first. It
/// also limits the waits for publishing and flushing.
const FAILURE_DELAY: Duration = Duration::from_millis(500);

/// The header that identifies the provider of a message. It is needed because providers on one NATS use the same
/// subjects.
const MARK_HEADER: &str = "Hearsay-Provider";

/// The kind of a message, which is the second word of its NATS subject `hearsay.SUBJECT.HOME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    /// A module's changed descriptions or settings, for the registry.
    Devices,
    /// A module's values and states of commands, for the commander.
    Live,
    /// A message for a module, which a collector delivers.
    Down,
    /// A notice of changes, for the commanders' event streams.
    Changed,
    /// A request to delete history, for telemetry.
    Erase,
    /// A request to delete cached values, for a commander. The last word of this subject is a site instead of a home.
    Forget,
    /// A probe, for the collectors.
    Probe,
}

impl Subject {
    fn for_home(self, home: &str) -> String {
        format!("hearsay.{}.{home}", format!("{self:?}").to_lowercase())
    }

    /// Returns the delay after which an unanswered request is sent again, and the semaphore that limits such repeats.
    /// Only the requests that commands depend on are repeated, so other subjects give `None`.
    fn hedging(self) -> Option<(Duration, &'static Semaphore)> {
        static PROBES: Semaphore = Semaphore::const_new(1024);
        static LIVE: Semaphore = Semaphore::const_new(16);
        match self {
            Self::Probe => Some((Duration::from_millis(200), &PROBES)),
            Self::Live => Some((FAILURE_DELAY + Duration::from_millis(50), &LIVE)),
            _ => None,
        }
    }

    /// Returns the name of the role that responds to this subject, and the timeout for its response.
    fn responder(self) -> (&'static str, Duration) {
        match self {
            Self::Devices => ("the registry", Duration::from_secs(4)),
            Self::Probe => ("the collector", Duration::from_secs(4)),
            Self::Erase => ("telemetry", Duration::from_secs(55)),
            _ => ("the commander", Duration::from_secs(4)),
        }
    }
}

/// Notifies event streams that a home has changed, so that they read its state again.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct ChangeNotice {
    /// The commands that have a new state.
    pub(super) commands: Vec<Command>,
    /// True if the home has been deleted.
    pub(super) deleted: bool,
    /// The module's answers to forwarded questions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) answers: Vec<Answer>,
}

/// Asks for the deletion of a home's history.
#[derive(Serialize, Deserialize)]
pub(super) struct EraseRequest {
    pub(super) id: String,
    pub(super) region: String,
}

/// Asks a site to delete a home's values from its cache.
#[derive(Serialize, Deserialize)]
pub(super) struct ForgetRequest {
    pub(super) home: String,
}

/// Asks whether any collector is running.
#[derive(Serialize, Deserialize)]
pub(super) struct ProbeRequest {}

/// The response to a request.
#[derive(Default, Serialize, Deserialize)]
struct BusResponse {
    /// The reason why the request failed. The request should then be repeated.
    failure: Option<String>,
    /// The reason why a part of the request was refused for good.
    refusal: Option<String>,
}

/// A message received from the bus.
pub(super) struct BusMessage {
    pub(super) home: String,
    pub(super) payload: Bytes,
    reply: Option<ReplyRoute>,
}

/// The way to respond to a request.
enum ReplyRoute {
    Channel(oneshot::Sender<Bytes>),
    Nats(Box<Client>, async_nats::Subject, HeaderMap),
}

pub(super) enum Bus {
    /// The bus within one process, with the queue of each subscriber.
    Channels(Mutex<Vec<(Subject, mpsc::Sender<BusMessage>)>>),
    /// The NATS client, the counters of limits, the last reason why the client is not connected, and the provider's id.
    Nats(Client, LimitCounters, Arc<Mutex<String>>, OnceLock<String>),
}

impl Bus {
    /// Returns a bus on NATS. It connects in the background, and reconnects after each loss.
    pub(super) async fn nats(url: &str, limits: LimitCounters) -> Result<Self> {
        let (client, last_error) = super::nats::connect(url, &limits).await?;
        Ok(Self::Nats(client, limits, last_error, OnceLock::new()))
    }

    /// Sets the provider's id. This must precede any message or subscription.
    pub(super) fn set_provider_id(&self, provider: String) {
        if let Self::Nats(.., id) = self {
            id.get_or_init(|| provider);
        }
    }

    fn provider_id(&self) -> &str {
        if let Self::Nats(.., id) = self {
            id.get().map_or("", String::as_str)
        } else {
            ""
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        !matches!(self, Self::Nats(client, ..) if client.connection_state() != State::Connected)
    }

    /// Sends what is still buffered, before the process exits.
    pub(super) async fn flush(&self) {
        if let Self::Nats(client, ..) = self {
            let _ = timeout(FAILURE_DELAY, client.flush()).await;
        }
    }

    /// Fails while NATS is not connected.
    pub(super) fn check_connected(&self) -> Result<(), Problem> {
        match self {
            Self::Nats(_, _, last_error, _) if !self.is_connected() => Err(self.report_failure(last_error.lock())),
            _ => Ok(()),
        }
    }

    fn report_failure(&self, reason: impl std::fmt::Display) -> Problem {
        match self {
            Self::Nats(_, limits, ..) => report_unavailable(limits, "bus", "the message bus (NATS)", reason),
            Self::Channels(_) => Problem::new(503, "stopping", reason),
        }
    }

    /// Subscribes to the messages of all homes on `subject`, ignoring those of other providers.
    ///
    /// Each message goes to only one of the subscribers in a `group`. Once `stop` completes, the stream yields the
    /// messages that are already on their way, and then ends.
    pub(super) async fn subscribe(
        &self,
        subject: Subject,
        group: Option<String>,
        stop: impl Future<Output = ()> + Send + 'static,
    ) -> Result<BoxStream<'static, BusMessage>, Problem> {
        let (client, limits, id) = match self {
            Self::Nats(client, limits, ..) => (client.clone(), limits.clone(), self.provider_id().to_owned()),
            Self::Channels(subscribers) => {
                let (sender, mut messages) = mpsc::channel(1024);
                subscribers.lock().push((subject, sender));
                let mut stop = Box::pin(stop.fuse());
                let messages = stream::poll_fn(move |context| {
                    if stop.poll_unpin(context).is_ready() {
                        messages.close();
                    }
                    messages.poll_recv(context)
                });
                return Ok(messages.boxed());
            }
        };

        let messages = match group {
            Some(group) => {
                client
                    .queue_subscribe(subject.for_home("*"), format!("{group}-{id}"))
                    .await
            }
            None => client.subscribe(subject.for_home("*")).await,
        };

        let accept = move |message: async_nats::Message| {
            if let Some(other) = sending_provider(&message).filter(|other| *other != id) {
                let remedy = "give each provider a NATS account of its own, or check --database";
                limits.count_exceeded_limit(
                    "other_provider",
                    format_args!("ignored a message of another provider ({other:.32}) on NATS: {remedy}"),
                );
                return None;
            }

            Some(BusMessage {
                home: message.subject.rsplit('.').next().unwrap_or_default().to_owned(),
                payload: message.payload,
                reply: message
                    .reply
                    .map(|subject| ReplyRoute::Nats(Box::new(client.clone()), subject, mark_headers(&id))),
            })
        };

        let messages = drain_after(messages.map_err(|error| self.report_failure(error))?, stop);
        Ok(messages.map(accept).filter_map(std::future::ready).boxed())
    }

    /// Sends a message that may be lost.
    pub(super) async fn publish(&self, subject: Subject, home: &str, message: &(impl Serialize + Sync)) {
        match self {
            Self::Channels(_) => self.deliver_locally(subject, home, encode(message), None).await,
            // Drop the message while disconnected, because the client would keep it until the next connection.
            Self::Nats(..) if self.check_connected().is_err() => {}
            Self::Nats(client, ..) => {
                let sent = client.publish_with_headers(
                    subject.for_home(home),
                    mark_headers(self.provider_id()),
                    encode(message),
                );
                let _ = timeout(FAILURE_DELAY, sent).await;
            }
        }
    }

    /// Passes a message to its subscriber within this process. Does nothing on NATS.
    async fn deliver_locally(&self, subject: Subject, home: &str, payload: Bytes, reply: Option<ReplyRoute>) {
        let Self::Channels(subscribers) = self else { return };
        // A process has each role only once, so a subject has at most one subscriber.
        let subscriber = subscribers
            .lock()
            .iter()
            .find(|(subscribed, _)| *subscribed == subject)
            .map(|(_, sender)| sender.clone());
        if let Some(subscriber) = subscriber {
            let _ = subscriber
                .send(BusMessage { home: home.to_owned(), payload, reply })
                .await;
        }
    }

    /// Sends a request, and waits for its response. Returns the reason if the responder refused a part of the request.
    pub(super) async fn request(
        &self,
        subject: Subject,
        home: &str,
        message: &(impl Serialize + Sync),
    ) -> Result<Option<String>, Problem> {
        self.check_connected()?;
        let (role, response_timeout) = subject.responder();
        let role_problem =
            |state: &str| Problem::new(503, "part unavailable", format!("{role} {state}: try again later"));

        // This yields whether the response is known to come from this provider, and its payload.
        let exchange = async {
            let Self::Nats(client, limits, ..) = self else {
                let (sender, response) = oneshot::channel();
                self.deliver_locally(subject, home, encode(message), Some(ReplyRoute::Channel(sender)))
                    .await;
                return response
                    .await
                    .map(|payload| (true, payload))
                    .map_err(|_| role_problem("is not running"));
            };

            let request = || {
                Request::new()
                    .timeout(None)
                    .headers(mark_headers(self.provider_id()))
                    .payload(encode(message))
            };
            // If the subject allows it, the request is repeated until any copy gets a response.
            super::nats::hedge(subject.hedging(), || {
                client.send_request(subject.for_home(home), request())
            })
            .await
            .map(|response| {
                (
                    sending_provider(&response) == Some(self.provider_id()),
                    response.payload,
                )
            })
            .map_err(|error| match error.kind() {
                RequestErrorKind::NoResponders => {
                    limits
                        .count_exceeded_limit("replicas", format_args!("{role} is not running, or has another --nats"));
                    role_problem("is not running")
                }
                _ => self.report_failure(error),
            })
        };

        let (is_ours, payload) = timeout(response_timeout, exchange)
            .await
            .map_err(|_| role_problem("does not respond"))??;
        if !is_ours {
            let detail = format!("{role} that responds belongs to another provider, or is older than release 0.1.4");
            return Err(Problem::new(
                503,
                "part unavailable",
                format!("{detail}: stop or upgrade it"),
            ));
        }

        let BusResponse { failure, refusal } = decode(&payload).map_err(|error| self.report_failure(error))?;
        match failure {
            Some(detail) => Err(Problem::new(503, "part unavailable", detail)),
            None => Ok(refusal),
        }
    }
}

/// Returns the subscriber's messages. Once `stop` completes, it unsubscribes, and yields only the messages that are
/// already on their way.
fn drain_after(subscriber: Subscriber, stop: impl Future<Output = ()>) -> impl Stream<Item = async_nats::Message> {
    stream::unfold(
        (subscriber, Box::pin(stop.fuse())),
        |(mut subscriber, mut stop)| async move {
            loop {
                tokio::select! {
                    () = &mut stop => subscriber.drain().await.ok()?,
                    message = subscriber.next() => return Some((message?, (subscriber, stop))),
                }
            }
        },
    )
}

/// Returns the headers that mark a message as sent by the provider `id`.
fn mark_headers(id: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(MARK_HEADER, id);
    headers
}

/// Returns the id of the provider that sent a message, or `None` if the message has no mark.
fn sending_provider(message: &async_nats::Message) -> Option<&str> {
    Some(message.headers.as_ref()?.get(MARK_HEADER)?.as_str())
}

/// Responds to `requests` until the stream ends, and then waits for those in progress. `handle` gets the home's name
/// and the decoded message.
pub(super) async fn serve<T, F>(mut requests: BoxStream<'static, BusMessage>, handle: impl Fn(String, T) -> F)
where
    T: DeserializeOwned,
    F: Future<Output = Result<Option<String>, Problem>> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX));
    let mut tasks = JoinSet::new();
    while let Some(BusMessage { home, payload, reply }) = requests.next().await {
        let permit = Arc::clone(&permits).acquire_owned().await;
        let work = decode(&payload).map(|message| handle(home, message));

        // Remove the tasks that have finished.
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            let result = match work {
                Ok(work) => work.await.map_err(|problem| problem.detail),
                Err(error) => Err(format!("a message between roles cannot be read: {error:#}")),
            };
            drop(permit);

            let response = match result {
                Ok(refusal) => BusResponse { failure: None, refusal },
                Err(failure) => BusResponse { failure: Some(failure), refusal: None },
            };
            match reply {
                Some(ReplyRoute::Channel(sender)) => drop(sender.send(encode(&response))),
                Some(ReplyRoute::Nats(client, subject, headers)) => {
                    if response.failure.is_some() {
                        sleep(FAILURE_DELAY).await;
                    }
                    let _ = client.publish_with_headers(subject, headers, encode(&response)).await;
                }
                None => {}
            }
        });
    }

    while tasks.join_next().await.is_some() {}
}

#[tokio::test]
async fn only_marks_of_other_providers_are_ignored() {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bus = Bus::nats(
        &format!("nats://{}", server.local_addr().unwrap()),
        LimitCounters::new(&[]),
    )
    .await
    .unwrap();
    bus.set_provider_id("ours".to_owned());
    let messages = bus
        .subscribe(Subject::Down, Some("group".to_owned()), std::future::pending())
        .await
        .unwrap();

    let (reader, mut writer) = server.accept().await.unwrap().0.into_split();
    let mut lines = BufReader::new(reader).lines();
    let mut expect = async |start: &str| loop {
        let line = lines.next_line().await.unwrap().unwrap();
        if line.starts_with(start) {
            break line;
        }
    };

    writer
        .write_all(b"INFO {\"headers\":true,\"max_payload\":9999}\r\n")
        .await
        .unwrap();
    expect("PING").await;
    writer.write_all(b"PONG\r\n").await.unwrap();
    assert_eq!(expect("SUB").await, "SUB hearsay.down.* group-ours 1");

    for id in ["theirs", "ours"] {
        let headers = format!("NATS/1.0\r\n{MARK_HEADER}: {id}\r\n\r\n");
        let message = format!("HMSG hearsay.down.{id} 1 {0} {0}\r\n{headers}\r\n", headers.len());
        writer.write_all(message.as_bytes()).await.unwrap();
    }
    writer
        .write_all(b"MSG hearsay.down.unmarked 1 0\r\n\r\n")
        .await
        .unwrap();
    assert_eq!(
        messages.take(2).map(|message| message.home).collect::<Vec<_>>().await,
        ["ours", "unmarked"]
    );

    bus.publish(Subject::Probe, "a", &ProbeRequest {}).await;
    assert_eq!(expect(MARK_HEADER).await, format!("{MARK_HEADER}: ours"));
}
