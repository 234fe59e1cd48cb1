//! Serves one client of Serf's RPC over its TCP connection.
//!
//! The client's requests are served in order. Its event streams and queries continue while a request waits for the
//! agent.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use serde::Serialize;
use subtle::ConstantTimeEq as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::commands::{self, Refusal};
use super::messages::{Record, head, message};
use super::request::{self, GREETING_MAX, Malformed, REQUEST_MAX, Request};
use super::subscriptions::Subscriptions;
use super::{Access, keys, queries};
use crate::Agent;
use crate::keys::plan::Action;

/// The time that a new client has to complete the handshake and to send the token.
const GREETING_TIME_MAX: Duration = Duration::from_secs(10);

/// The time that a client has to read the reason why its connection is closed.
const GOODBYE_MAX: Duration = Duration::from_millis(500);

/// The time that a client has to read an answer. Events have no such limit, because they wait in the agent's history.
const WRITE_MAX: Duration = Duration::from_secs(30);

/// The maximum number of open queries of one client.
const QUERIES_MAX: usize = 16;

/// The result of a request: the bytes of the response, and the query that the request has started, if any.
type Outcome = (Vec<u8>, Option<queries::Started>);

/// A request that waits for the agent.
type Pending = Pin<Box<dyn Future<Output = Outcome> + Send>>;

pub(super) struct Connection {
    agent: Agent,
    access: Arc<Access>,
    output: OwnedWriteHalf,
    /// True once the client has completed the handshake.
    is_greeted: bool,
    /// True if the client has sent the right token, or if the server has none.
    is_trusted: bool,
    /// The request in progress. No further request is read until it has finished.
    pending: Option<Pending>,
    subscriptions: Subscriptions,
    /// The tasks that forward the responses to this client's queries.
    queries: JoinSet<()>,
    /// The channel through which the tasks in `queries` send encoded records to this connection.
    answers: mpsc::Sender<Vec<u8>>,
}

impl Connection {
    /// Serves a client until it closes the connection or violates the protocol, or until the server stops.
    pub(super) async fn run(stream: TcpStream, agent: Agent, access: Arc<Access>, stopped: watch::Receiver<()>) {
        let _ = stream.set_nodelay(true);
        let (input, output) = stream.into_split();
        let mut input = Input { input, bytes: BytesMut::new() };
        let (answers, record_receiver) = mpsc::channel(1);
        let mut client = Self {
            agent,
            is_greeted: false,
            is_trusted: access.token.is_none(),
            access,
            output,
            pending: None,
            subscriptions: Subscriptions::default(),
            queries: JoinSet::new(),
            answers,
        };

        let _ = client.serve(&mut input, record_receiver, stopped).await;

        // The pending request is completed, because a key change must not stop halfway, and because a client that asked
        // the agent to leave should get the result.
        if let Some(pending) = client.pending.take() {
            let _ = client.write(&pending.await.0).await;
        }

        let _ = client.output.shutdown().await;
        let _ = timeout(GOODBYE_MAX, input.discard()).await;
    }

    async fn serve(
        &mut self,
        input: &mut Input,
        mut record_receiver: mpsc::Receiver<Vec<u8>>,
        mut stopped: watch::Receiver<()>,
    ) -> io::Result<()> {
        let handshake_deadline = Instant::now() + GREETING_TIME_MAX;
        loop {
            let len_max = if self.is_trusted { REQUEST_MAX } else { GREETING_MAX };
            tokio::select! {
                _ = stopped.changed() => {
                    let last_records = self.subscriptions.finish();
                    return self.write(&last_records).await;
                }
                () = sleep_until(handshake_deadline), if !(self.is_greeted && self.is_trusted) => return Ok(()),
                request = input.next(len_max), if self.pending.is_none() => match request {
                    Ok(Some((seq, request))) => self.on_request(seq, request).await?,
                    Ok(None) => return Ok(()),
                    Err(Malformed { seq, reason }) => return self.write(&head(seq, &reason)).await,
                },
                outcome = finish(&mut self.pending) => self.on_outcome(outcome).await?,
                Some(bytes) = record_receiver.recv() => self.write_records(&bytes).await?,
                bytes = self.subscriptions.next() => match bytes {
                    Some(bytes) => self.write_records(&bytes).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    /// Checks the handshake and the authentication, and then serves the request. An error closes the connection.
    async fn on_request(&mut self, seq: u64, request: Request) -> io::Result<()> {
        if !self.is_greeted && !matches!(request, Request::Handshake(_)) {
            self.write(&head(seq, "Handshake required")).await?;
            return Err(io::ErrorKind::InvalidData.into());
        }
        if !self.is_trusted && !matches!(request, Request::Handshake(_) | Request::Auth(_)) {
            // Serf's clients recognise this text, and expect no body after it.
            return self.write(&head(seq, "Authentication required")).await;
        }

        match request {
            Request::Handshake(handshake) => {
                let result = if handshake.version == 1 {
                    Ok(())
                } else {
                    Err("this agent speaks version 1")
                };
                self.is_greeted |= result.is_ok();
                self.write(&confirm(seq, result)).await
            }
            Request::Auth(auth) => {
                let token = self.access.token.as_ref();
                self.is_trusted |= token.is_some_and(|token| is_same(token, &auth.auth_key));
                if self.is_trusted {
                    return self.write(&head(seq, "")).await;
                }
                self.write(&head(seq, "Invalid authentication token")).await?;
                Err(io::ErrorKind::PermissionDenied.into())
            }
            request => self.on_command(seq, request).await,
        }
    }

    /// Serves a request of an authenticated client. A request that has to wait for the agent becomes the pending one.
    async fn on_command(&mut self, seq: u64, request: Request) -> io::Result<()> {
        // Finished queries must not count towards the limit.
        while self.queries.try_join_next().is_some() {}

        let response = match request {
            Request::Stream(stream) => confirm(seq, self.subscriptions.start_stream(&self.agent, seq, &stream.r#type)),
            Request::Monitor(monitor) => {
                let log = self.access.log.as_ref().map(|log| log.monitor(&monitor.log_level));
                self.subscriptions.start_monitor(&self.agent, seq, log);

                let mut response = head(seq, "");
                if self.access.log.is_none() {
                    let log = "this program does not share its log".to_owned();
                    response.extend(message(seq, "", &Record::Log { log }));
                }
                response
            }
            Request::Stop(stop) => {
                self.subscriptions.stop(stop.stop);
                head(seq, "")
            }
            Request::Query(_) if self.queries.len() >= QUERIES_MAX => {
                head(seq, &format!("{QUERIES_MAX} queries are open: wait for the end of one"))
            }
            request => {
                let execution = execute(self.agent.clone(), seq, request, Arc::clone(&self.access));
                self.pending = Some(Box::pin(execution));
                return Ok(());
            }
        };

        self.write(&response).await
    }

    async fn on_outcome(&mut self, (response, query): Outcome) -> io::Result<()> {
        if let Some(query) = query {
            self.queries.spawn(query.pass_on(self.answers.clone()));
        }
        self.write(&response).await
    }

    /// Writes events or query responses, without a time limit. The pending request continues meanwhile, because it may
    /// hold a lock of the agent.
    async fn write_records(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut write = std::pin::pin!(self.output.write_all(bytes));
        let outcome = tokio::select! {
            biased;
            written = &mut write => return written,
            outcome = finish(&mut self.pending) => outcome,
        };

        write.await?;
        self.on_outcome(outcome).await
    }

    /// Writes an answer, and fails if the client does not read it in time.
    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        timeout(WRITE_MAX, self.output.write_all(bytes)).await?
    }
}

/// Serves a request that needs the agent.
async fn execute(agent: Agent, seq: u64, request: Request, access: Arc<Access>) -> Outcome {
    let may_manage_keys = access.token.is_some() || access.keys_without_token;
    let change_keys = |action, key| keys::change(&agent, seq, may_manage_keys, action, key);

    let response = match request {
        Request::Query(query) => match queries::start(&agent, seq, query).await {
            Ok(started) => return (head(seq, ""), Some(started)),
            Err(error) => head(seq, &error.to_string()),
        },
        Request::Event(event) => {
            let payload = event.payload.unwrap_or_default();
            confirm(seq, agent.offer_event(&event.name, payload, event.coalesce).await)
        }
        Request::Respond(reply) => confirm(seq, agent.answer(reply.id, reply.payload.unwrap_or_default()).await),
        Request::Members(filter) => answer(seq, commands::members(&agent, filter).await),
        Request::Tags(change) => confirm(seq, commands::change_tags(&agent, change).await),
        Request::Join(join) => answer(seq, commands::join(&agent, join).await),
        Request::Leave => confirm(seq, agent.leave().await),
        Request::Stats => answer(seq, commands::stats(&agent).await),
        Request::Coordinate(node) => answer(seq, commands::coordinate(&agent, node).await),
        Request::ForceLeave(node) => confirm(seq, commands::force_leave(&agent, node, access.ignore_unknown).await),
        Request::ListKeys => keys::list(&agent, seq, may_manage_keys).await,
        Request::InstallKey(key) => change_keys(Action::Install, key).await,
        Request::UseKey(key) => change_keys(Action::Use, key).await,
        Request::RemoveKey(key) => change_keys(Action::Remove, key).await,
        Request::Handshake(_) | Request::Auth(_) | Request::Stream(_) | Request::Monitor(_) | Request::Stop(_) => {
            unreachable!("the connection serves these itself")
        }
    };
    (response, None)
}

/// Encodes a response without a body, which reports only success or the error.
fn confirm<T>(seq: u64, result: Result<T, impl ToString>) -> Vec<u8> {
    head(seq, &result.err().map(|error| error.to_string()).unwrap_or_default())
}

/// Encodes a response with a body. An error gets a default body, because Serf's clients read one even after an error.
fn answer<T: Serialize + Default>(seq: u64, result: Result<T, Refusal>) -> Vec<u8> {
    match result {
        Ok(contents) => message(seq, "", &contents),
        Err(error) => message(seq, &error.to_string(), &T::default()),
    }
}

/// The reading half of the connection, with the received bytes that have not been parsed yet.
struct Input {
    input: OwnedReadHalf,
    bytes: BytesMut,
}

impl Input {
    /// Waits for the next request of at most `len_max` bytes, and returns it with its sequence number. Returns `None`
    /// when the client has closed the connection. Nothing is lost if the wait is cancelled.
    async fn next(&mut self, len_max: usize) -> Result<Option<(u64, Request)>, Malformed> {
        loop {
            if let Some((seq, request, len)) = request::read(&self.bytes, len_max)? {
                self.bytes.advance(len);
                return Ok(Some((seq, request)));
            }

            self.bytes.reserve(len_max - self.bytes.len());
            if !matches!(self.input.read_buf(&mut self.bytes).await, Ok(1..)) {
                return Ok(None);
            }
        }
    }

    /// Reads and discards input until the client closes the connection. Closing it with unread bytes would reset it,
    /// and the client would lose the last answer.
    async fn discard(&mut self) {
        while matches!(self.input.read_buf(&mut self.bytes).await, Ok(1..)) {
            self.bytes.clear();
        }
    }
}

/// Waits for the pending request, or for ever if there is none. Nothing is lost if the wait is cancelled.
async fn finish(pending: &mut Option<Pending>) -> Outcome {
    let Some(request) = pending else {
        return std::future::pending().await;
    };
    let outcome = request.await;
    *pending = None;
    outcome
}

/// Compares a token in constant time, so that the duration does not reveal how many bytes are right.
fn is_same(token: &str, given: &str) -> bool {
    token.as_bytes().ct_eq(given.as_bytes()).into()
}
