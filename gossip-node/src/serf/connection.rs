//! Serves one client of Serf's RPC over its TCP connection.
//!
//! The client's requests are served in order. Its event streams and queries continue while a request waits for the
//! agent. The header of each response has the request's sequence number and an error text, which is empty on success.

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

use super::commands::{self, RpcError};
use super::messages::{StreamRecord, encode_header, encode_message};
use super::request::{self, MalformedRequest, REQUEST_BYTES_MAX, RpcRequest, UNAUTHENTICATED_BYTES_MAX};
use super::subscriptions::Subscriptions;
use super::{Access, keys, queries};
use crate::Agent;
use crate::keys::plan::KeyAction;

/// The time that a new client has to complete the handshake and to send the token.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that a client has to read the reason why its connection is closed.
const LINGER_TIMEOUT: Duration = Duration::from_millis(500);

/// The time that a client has to read an answer. Events have no such limit, because they wait in the agent's history.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of open queries of one client.
const QUERIES_MAX: usize = 16;

/// The result of a request: the bytes of the response, and the query that the request has started, if any.
type RequestOutcome = (Vec<u8>, Option<queries::StartedQuery>);

/// A request that waits for the agent.
type PendingRequest = Pin<Box<dyn Future<Output = RequestOutcome> + Send>>;

pub(super) struct RpcConnection {
    agent: Agent,
    access: Arc<Access>,
    output: OwnedWriteHalf,
    /// True once the client has completed the handshake.
    has_handshake: bool,
    /// True if the client has sent the right token, or if the server has none and admits the client's user.
    is_authenticated: bool,
    /// The request in progress. No further request is read until it has finished.
    pending: Option<PendingRequest>,
    subscriptions: Subscriptions,
    /// The tasks that forward the responses to this client's queries.
    queries: JoinSet<()>,
    /// The channel through which the tasks in `queries` send encoded records to this connection.
    query_records: mpsc::Sender<Vec<u8>>,
}

impl RpcConnection {
    /// Serves a client until it closes the connection or violates the protocol, or until the server stops.
    pub(super) async fn run(stream: TcpStream, agent: Agent, access: Arc<Access>, stopped: watch::Receiver<()>) {
        let _ = stream.set_nodelay(true);
        let is_authenticated = access.token.is_none() && is_user_admitted(&stream, &access).await;
        let (input, output) = stream.into_split();
        let mut input = RequestReader { stream: input, buffer: BytesMut::new() };
        let (record_sender, record_receiver) = mpsc::channel(1);
        let mut client = Self {
            agent,
            has_handshake: false,
            is_authenticated,
            access,
            output,
            pending: None,
            subscriptions: Subscriptions::default(),
            queries: JoinSet::new(),
            query_records: record_sender,
        };

        let _ = client.serve(&mut input, record_receiver, stopped).await;

        // The pending request is completed, because a key change must not stop halfway, and because a client that asked
        // the agent to leave should get the result.
        if let Some(pending) = client.pending.take() {
            let _ = client.write_response(&pending.await.0).await;
        }

        let _ = client.output.shutdown().await;
        let _ = timeout(LINGER_TIMEOUT, input.discard_until_closed()).await;
    }

    async fn serve(
        &mut self,
        input: &mut RequestReader,
        mut record_receiver: mpsc::Receiver<Vec<u8>>,
        mut stopped: watch::Receiver<()>,
    ) -> io::Result<()> {
        let handshake_deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        loop {
            let len_max = if self.is_authenticated {
                REQUEST_BYTES_MAX
            } else {
                UNAUTHENTICATED_BYTES_MAX
            };
            // The final batch includes the events that were held back to be coalesced.
            tokio::select! {
                _ = stopped.changed() => {
                    let last_records = self.subscriptions.final_batch();
                    return self.write_response(&last_records).await;
                }
                () = sleep_until(handshake_deadline), if !(self.has_handshake && self.is_authenticated) => return Ok(()),
                request = input.next_request(len_max), if self.pending.is_none() => match request {
                    Ok(Some((seq, request))) => self.on_request(seq, request).await?,
                    Ok(None) => return Ok(()),
                    Err(MalformedRequest { seq, reason }) => return self.write_response(&encode_header(seq, &reason)).await,
                },
                outcome = await_pending(&mut self.pending) => self.on_outcome(outcome).await?,
                Some(bytes) = record_receiver.recv() => self.write_records(&bytes).await?,
                bytes = self.subscriptions.next_batch() => match bytes {
                    Some(bytes) => self.write_records(&bytes).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    /// Checks the handshake and the authentication, and then serves the request. An error closes the connection.
    async fn on_request(&mut self, seq: u64, request: RpcRequest) -> io::Result<()> {
        if !self.is_authenticated && self.access.token.is_none() {
            let reason =
                "this user may not use the agent: join the group of its socket, or give it rpc_auth or --token";
            self.write_response(&encode_header(seq, reason)).await?;
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if !self.has_handshake && !matches!(request, RpcRequest::Handshake(_)) {
            self.write_response(&encode_header(seq, "Handshake required")).await?;
            return Err(io::ErrorKind::InvalidData.into());
        }
        if !self.is_authenticated && !matches!(request, RpcRequest::Handshake(_) | RpcRequest::Auth(_)) {
            // Serf's clients recognise this text, and expect no body after it.
            return self
                .write_response(&encode_header(seq, "Authentication required"))
                .await;
        }

        match request {
            RpcRequest::Handshake(handshake) => {
                let result = if handshake.version == 1 {
                    Ok(())
                } else {
                    Err("this agent speaks version 1")
                };
                self.has_handshake |= result.is_ok();
                self.write_response(&status_response(seq, result)).await
            }
            RpcRequest::Auth(auth) => {
                let token = self.access.token.as_ref();
                self.is_authenticated |= token.is_some_and(|token| tokens_match(token, &auth.auth_key));
                if self.is_authenticated {
                    return self.write_response(&encode_header(seq, "")).await;
                }
                self.write_response(&encode_header(seq, "Invalid authentication token"))
                    .await?;
                Err(io::ErrorKind::PermissionDenied.into())
            }
            request => self.on_command(seq, request).await,
        }
    }

    /// Serves a request of an authenticated client. A request that has to wait for the agent becomes the pending one.
    async fn on_command(&mut self, seq: u64, request: RpcRequest) -> io::Result<()> {
        // Finished queries must not count towards the limit.
        while self.queries.try_join_next().is_some() {}

        let response = match request {
            RpcRequest::Stream(stream) => {
                status_response(seq, self.subscriptions.start_stream(&self.agent, seq, &stream.r#type))
            }
            RpcRequest::Monitor(monitor) => {
                let log = self.access.log.as_ref().map(|log| log.monitor(&monitor.log_level));
                self.subscriptions.start_monitor(&self.agent, seq, log);

                let mut response = encode_header(seq, "");
                if self.access.log.is_none() {
                    let log = "this program does not share its log".to_owned();
                    response.extend(encode_message(seq, "", &StreamRecord::Log { log }));
                }
                response
            }
            RpcRequest::Stop(stop) => {
                self.subscriptions.stop(stop.stop);
                encode_header(seq, "")
            }
            RpcRequest::Query(_) if self.queries.len() >= QUERIES_MAX => {
                encode_header(seq, &format!("{QUERIES_MAX} queries are open: wait for the end of one"))
            }
            request => {
                let execution = execute_request(self.agent.clone(), seq, request, Arc::clone(&self.access));
                self.pending = Some(Box::pin(execution));
                return Ok(());
            }
        };

        self.write_response(&response).await
    }

    async fn on_outcome(&mut self, (response, query): RequestOutcome) -> io::Result<()> {
        if let Some(query) = query {
            self.queries.spawn(query.forward_replies(self.query_records.clone()));
        }
        self.write_response(&response).await
    }

    /// Writes events or query responses, without a time limit. The pending request continues meanwhile, because it may
    /// hold a lock of the agent.
    async fn write_records(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut write = std::pin::pin!(self.output.write_all(bytes));
        let outcome = tokio::select! {
            biased;
            written = &mut write => return written,
            outcome = await_pending(&mut self.pending) => outcome,
        };

        write.await?;
        self.on_outcome(outcome).await
    }

    /// Writes an answer, and fails if the client does not read it in time.
    async fn write_response(&mut self, bytes: &[u8]) -> io::Result<()> {
        timeout(WRITE_TIMEOUT, self.output.write_all(bytes)).await?
    }
}

/// Returns true if the client is a user of this machine who needs no token.
#[cfg(unix)]
async fn is_user_admitted(stream: &TcpStream, access: &Access) -> bool {
    let (Ok(client), Ok(server)) = (stream.peer_addr(), stream.local_addr()) else {
        return false;
    };
    let socket = access.socket.clone();
    let check = move || super::users::is_admitted(client, server, socket.as_deref());
    tokio::task::spawn_blocking(check).await.unwrap_or(false)
}

#[cfg(not(unix))]
fn is_user_admitted(_: &TcpStream, _: &Access) -> std::future::Ready<bool> {
    std::future::ready(false)
}

/// Serves a request that needs the agent.
async fn execute_request(agent: Agent, seq: u64, request: RpcRequest, access: Arc<Access>) -> RequestOutcome {
    let may_manage_keys = access.token.is_some() || access.keys_without_token;
    let change_keys = |action, key| keys::change(&agent, seq, may_manage_keys, action, key);

    let response = match request {
        RpcRequest::Query(query) => match queries::start(&agent, seq, query).await {
            Ok(started) => return (encode_header(seq, ""), Some(started)),
            Err(error) => encode_header(seq, &error.to_string()),
        },
        RpcRequest::Event(event) => {
            // `offer_event` refuses the event after a timeout if the agent is overloaded.
            let payload = event.payload.unwrap_or_default();
            status_response(seq, agent.offer_event(&event.name, payload, event.coalesce).await)
        }
        RpcRequest::Respond(reply) => {
            status_response(seq, agent.answer(reply.id, reply.payload.unwrap_or_default()).await)
        }
        RpcRequest::Members(filter) => body_response(seq, commands::list_members(&agent, filter).await),
        RpcRequest::Tags(change) => status_response(seq, commands::change_tags(&agent, change).await),
        RpcRequest::Join(join) => body_response(seq, commands::join(&agent, join).await),
        RpcRequest::Leave => status_response(seq, agent.leave().await),
        RpcRequest::Stats => body_response(seq, commands::stats(&agent).await),
        RpcRequest::Coordinate(node) => body_response(seq, commands::coordinate(&agent, node).await),
        RpcRequest::ForceLeave(node) => {
            // With `ignore_unknown`, this succeeds for a name that no member has, as under Serf.
            status_response(seq, commands::force_leave(&agent, node, access.ignore_unknown).await)
        }
        RpcRequest::ListKeys => keys::list(&agent, seq, may_manage_keys).await,
        RpcRequest::InstallKey(key) => change_keys(KeyAction::Install, key).await,
        RpcRequest::UseKey(key) => change_keys(KeyAction::Use, key).await,
        RpcRequest::RemoveKey(key) => change_keys(KeyAction::Remove, key).await,
        RpcRequest::Handshake(_)
        | RpcRequest::Auth(_)
        | RpcRequest::Stream(_)
        | RpcRequest::Monitor(_)
        | RpcRequest::Stop(_) => {
            unreachable!("the connection serves these itself")
        }
    };
    (response, None)
}

/// Encodes a response without a body, which reports only success or the error.
fn status_response<T>(seq: u64, result: Result<T, impl ToString>) -> Vec<u8> {
    encode_header(seq, &result.err().map_or_default(|error| error.to_string()))
}

/// Encodes a response with a body. An error gets a default body, because Serf's clients read one even after an error.
fn body_response<T: Serialize + Default>(seq: u64, result: Result<T, RpcError>) -> Vec<u8> {
    match result {
        Ok(contents) => encode_message(seq, "", &contents),
        Err(error) => encode_message(seq, &error.to_string(), &T::default()),
    }
}

/// The reading half of the connection, with the received bytes that have not been parsed yet.
struct RequestReader {
    stream: OwnedReadHalf,
    buffer: BytesMut,
}

impl RequestReader {
    /// Waits for the next request of at most `len_max` bytes, and returns it with its sequence number. Returns `None`
    /// when the client has closed the connection. Nothing is lost if the wait is cancelled.
    async fn next_request(&mut self, len_max: usize) -> Result<Option<(u64, RpcRequest)>, MalformedRequest> {
        loop {
            if let Some((seq, request, len)) = request::read(&self.buffer, len_max)? {
                self.buffer.advance(len);
                return Ok(Some((seq, request)));
            }

            self.buffer.reserve(len_max - self.buffer.len());
            if !matches!(self.stream.read_buf(&mut self.buffer).await, Ok(1..)) {
                return Ok(None);
            }
        }
    }

    /// Reads and discards input until the client closes the connection. Closing it with unread bytes would reset it,
    /// and the client would lose the last answer.
    async fn discard_until_closed(&mut self) {
        while matches!(self.stream.read_buf(&mut self.buffer).await, Ok(1..)) {
            self.buffer.clear();
        }
    }
}

/// Waits for the pending request, or for ever if there is none. Nothing is lost if the wait is cancelled.
async fn await_pending(pending: &mut Option<PendingRequest>) -> RequestOutcome {
    let Some(request) = pending else {
        return std::future::pending().await;
    };
    let outcome = request.await;
    *pending = None;
    outcome
}

/// Compares a token in constant time, so that the duration does not reveal how many bytes are right.
fn tokens_match(token: &str, given: &str) -> bool {
    token.as_bytes().ct_eq(given.as_bytes()).into()
}
