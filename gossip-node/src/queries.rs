//! Tracks this agent's open queries, and the queries of other members that it may still answer.
//!
//! Applications see a query as a line of the agent's history, and answer it by that line's number. A request that goes
//! only to a `Requests` stream has a number too, although it has no line.

mod addressees;
mod answer;
mod request;
mod serve;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use gossip_core::raw::{Command, Request as CoreRequest};
use gossip_core::{CommandError, EventId, Instant};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::history::EventKind;
use crate::parts::Assembly;
use crate::uploads::UploadKind;
use crate::warnings::Diagnosis;
use crate::{Driver, Error, Origin, Stamp, frame};
pub use answer::RESPONSE_MAX;
pub use request::REQUEST_MAX;
#[cfg(feature = "http")]
pub(crate) use request::RequestAllowances;
use request::RequestTurns;
pub(crate) use serve::RequestSource;
pub use serve::{Request, Requests};
use serve::{RequestQueue, WaitingRequest};
#[cfg(any(feature = "http", feature = "serf"))]
pub(crate) use start::WantedReplies;

/// The maximum number of answers to one query that wait for the reader. Further ones are lost and counted.
const QUEUED_ANSWERS_MAX: usize = 1024;

/// The maximum number of other members' queries that are remembered. Beyond it, answered queries are dropped first, and
/// then the query with the earliest deadline.
pub(crate) const INCOMING_QUERIES_MAX: u16 = 1024;

/// The name of the query with which Serf's `reachability` counts the members that it reaches. Each agent answers it
/// without involving the application.
pub(crate) const PING_QUERY: &str = "_serf_ping";

/// A question to some or all members, which may include this agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// The query's name.
    pub name: String,
    /// Bytes for the applications.
    pub payload: Bytes,
    /// The names or addresses of the members that are to answer. An empty list asks all members.
    pub to: Vec<String>,
    /// The longest time to wait for answers.
    pub timeout: Duration,
}

impl Query {
    /// Returns a query to all members, with no payload and a timeout of 5 s.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            payload: Bytes::new(),
            to: Vec::new(),
            timeout: Duration::from_secs(5),
        }
    }
}

/// An answer to a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Answer {
    /// Name of the member that answered, or its address if it has no name.
    pub who: String,
    /// The address and the generation of that member. An answer that was serialised without them has `0.0.0.0:0`.
    #[serde(default = "unknown_sender")]
    pub sender: Origin,
    /// The bytes that the member's application answered with.
    pub payload: Bytes,
}

fn unknown_sender() -> Origin {
    Origin { address: ([0; 4], 0).into(), generation: 0 }
}

/// The payload of an answer, or the error with which a request has failed.
pub(crate) type AnswerResult = Result<Bytes, String>;

/// A message that a member sends in reaction to a query.
#[derive(Debug)]
pub(crate) enum QueryReply {
    /// The member with this name has received the query. If receipts were asked for, one precedes each answer.
    Receipt(#[cfg_attr(not(feature = "serf"), allow(dead_code))] String),
    Answer(Answer),
    /// The member has answered a request with an error.
    Failure(String),
}

/// The answers to a query as they arrive, also as a [`Stream`]. Each member answers at most once.
#[derive(Debug)]
pub struct Answers {
    answers: mpsc::Receiver<QueryReply>,
    members: usize,
    not_alive: Vec<String>,
}

impl Answers {
    /// Waits for the next answer. Returns `None` when all members have answered or the query has timed out.
    pub async fn next(&mut self) -> Option<Answer> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Returns these answers unchanged. Each [`Answer`] has its sender.
    #[must_use]
    pub const fn with_senders(self) -> Self {
        self
    }

    /// Waits for the next answer or receipt.
    pub(crate) async fn next_reply(&mut self) -> Option<QueryReply> {
        self.answers.recv().await
    }

    /// Returns the number of members that were asked.
    #[must_use]
    pub fn members(&self) -> usize {
        self.members
    }

    /// Returns the members of [`Query::to`] that [`Agent::query_partial`](crate::Agent::query_partial) did not ask,
    /// because they are dead or have left.
    #[must_use]
    pub fn not_alive(&self) -> &[String] {
        &self.not_alive
    }
}

impl Stream for Answers {
    type Item = Answer;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Answer>> {
        while let Some(reply) = ready!(self.answers.poll_recv(context)) {
            if let QueryReply::Answer(answer) = reply {
                return Poll::Ready(Some(answer));
            }
        }
        Poll::Ready(None)
    }
}

/// The queries in progress, both this agent's own and those of other members.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    /// This agent's open queries, by their sequence numbers in `gossip-core`.
    open: BTreeMap<u64, OpenQuery>,
    /// The queries of other members, by the numbers of their lines in the history.
    incoming: BTreeMap<u64, IncomingQuery>,
    /// Queries named [`PING_QUERY`] that wait for this agent's answer.
    pings: Vec<EventId<SocketAddr>>,
    /// Queries whose slots in the core are to be freed.
    finished: Vec<EventId<SocketAddr>>,
    /// The members to which long responses are being sent. Each is listed for as long as the task that sends the
    /// response's parts holds the `Arc`.
    long_responses: Vec<Weak<SocketAddr>>,
    /// The number of answers and receipts that were lost because the reader's queue was full or closed.
    pub(crate) answers_lost: u64,
    /// The requests that wait for a `Requests` stream.
    pub(crate) request_queue: RequestQueue,
    request_turns: RequestTurns,
}

/// An open query of this agent.
#[derive(Debug)]
struct OpenQuery {
    id: EventId<SocketAddr>,
    /// The number of the query's line in the history, if this agent is asked as well.
    line: Option<u64>,
    /// Members that have not answered.
    awaited_answers: BTreeSet<SocketAddr>,
    /// Members whose receipts are awaited.
    awaited_receipts: BTreeSet<SocketAddr>,
    answers: mpsc::Sender<QueryReply>,
    /// The parts of the response that have arrived so far. It is `Some` only for a request.
    response: Option<Assembly>,
    /// The length of the uploaded payload, if this is a long request of this agent to itself.
    upload_len: usize,
}

/// A query of another member.
#[derive(Debug)]
pub(crate) struct IncomingQuery {
    pub(crate) id: EventId<SocketAddr>,
    pub(crate) ends_at: Instant,
    pub(crate) is_answered: bool,
    is_request: bool,
    /// The length of the payload if it was uploaded, and otherwise 0.
    upload_len: usize,
}

impl Queries {
    /// Returns the total length of the uploaded payloads whose requests still wait for this agent's response.
    pub(crate) fn unanswered_upload_bytes(&self, now: Instant) -> usize {
        let unanswered = self
            .incoming
            .values()
            .filter(|query| !query.is_answered && query.ends_at > now);

        let of_others: usize = unanswered.map(|query| query.upload_len).sum();
        let own: usize = self.open.values().map(|open| open.upload_len).sum();
        of_others + own
    }

    /// Remembers a query that may be answered. Returns true if an unanswered query had to be dropped to make room.
    fn remember_incoming(&mut self, now: Instant, line: u64, query: IncomingQuery) -> bool {
        self.incoming.retain(|_, query| query.ends_at > now);
        self.incoming.insert(line, query);
        if self.incoming.len() <= INCOMING_QUERIES_MAX.into() {
            return false;
        }

        let to_evict = self
            .incoming
            .iter()
            .min_by_key(|(_, query)| (!query.is_answered, query.ends_at));
        let dropped = to_evict
            .map(|(&line, _)| line)
            .and_then(|line| self.incoming.remove(&line));
        dropped.is_some_and(|query| !query.is_answered)
    }

    /// Records that a long response is being sent to `asker`. The record lasts until the returned `Arc` is dropped.
    fn track_long_response(&mut self, asker: SocketAddr) -> Arc<SocketAddr> {
        let token = Arc::new(asker);
        self.long_responses.retain(|other| other.strong_count() > 0);
        self.long_responses.push(Arc::downgrade(&token));
        token
    }

    /// Returns the askers of the long responses that are on their way.
    pub(crate) fn long_response_receivers(&self) -> impl Iterator<Item = SocketAddr> {
        self.long_responses
            .iter()
            .filter_map(|token| token.upgrade().as_deref().copied())
    }

    /// Returns the number of open requests that this agent has not responded to.
    pub(crate) fn unanswered_requests(&self, now: Instant) -> usize {
        self.incoming
            .values()
            .filter(|query| query.is_request && !query.is_answered && query.ends_at > now)
            .count()
    }

    /// Passes a member's receipt to the query's reader, if a receipt from that member is still awaited.
    pub(crate) fn on_receipt(&mut self, sequence: u64, from: SocketAddr, who: String) {
        if let Some(open) = self.open.get_mut(&sequence)
            && open.awaited_receipts.remove(&from)
        {
            self.answers_lost += u64::from(open.answers.try_send(QueryReply::Receipt(who)).is_err());
        }
    }

    /// Passes a member's answer to the query's reader, if the member was asked and has not answered before. Closes the
    /// query once all members have answered or the reader is gone.
    fn on_answer(&mut self, sequence: u64, origin: Origin, who: String, result: AnswerResult) {
        // An answer implies a receipt.
        self.on_receipt(sequence, origin.address, who.clone());

        let Some(open) = self.open.get_mut(&sequence) else {
            return;
        };
        if open.awaited_answers.remove(&origin.address) {
            let reply = result.map_or_else(QueryReply::Failure, |payload| {
                QueryReply::Answer(Answer { who, sender: origin, payload })
            });
            self.answers_lost += u64::from(open.answers.try_send(reply).is_err());
        }

        if open.awaited_answers.is_empty() || open.answers.is_closed() {
            self.finished.push(open.id);
            self.open.remove(&sequence);
        }
    }

    pub(crate) fn on_closed(&mut self, sequence: u64) {
        self.open.remove(&sequence);
    }
}

impl Driver {
    /// Handles a query of another member. If it is addressed to this agent, it becomes a line of the history.
    pub(crate) fn on_query(
        &mut self,
        now: Instant,
        id: EventId<SocketAddr>,
        payload: &Bytes,
        respond_within: Duration,
    ) {
        let stamp = self.lamport_clock.receive(self.wall_clock.now_ms());
        let query = frame::read_query(payload);
        if query.is_none() {
            self.refuse_frame(id.origin);
        }

        let me = self.node.local();
        match query.filter(|(_, to, _)| addressees::is_addressed(to, &self.member_name(me), me)) {
            Some((name, ..)) if name == PING_QUERY => self.queries.pings.push(id),
            Some((name, to, payload)) => {
                // A request is marked by a first addressee that no member can have as its name.
                let label = to.first().map(String::as_str);
                let is_long = label == Some(addressees::LONG_REQUEST_LABEL);
                let is_request = is_long || label == Some(addressees::REQUEST_LABEL);

                let payload = if is_long {
                    self.take_upload(id.origin, &payload)
                } else {
                    Some(payload)
                };
                let Some(payload) = payload else {
                    // The payload went to an earlier process at this address. The asker is left without a response.
                    return self.queries.finished.push(id);
                };
                let upload_len = if is_long { payload.len() } else { 0 };

                // The stamp holds the query's Lamport time, and tells the application whether the query is a request.
                let stamp = Stamp { request: is_request, ..stamp };
                let line = self.offer_query(id.origin, (name, payload), respond_within, stamp);

                let incoming = IncomingQuery {
                    id,
                    ends_at: now + respond_within,
                    is_answered: false,
                    is_request,
                    upload_len,
                };
                let has_dropped_unanswered = self.queries.remember_incoming(now, line, incoming);
                if has_dropped_unanswered {
                    self.warnings.report(Diagnosis::QueriesDropped);
                }
            }
            None => self.queries.finished.push(id),
        }
    }

    /// Returns the payload that a member has uploaded for a long request, given the upload's number as bytes.
    fn take_upload(&mut self, from: SocketAddr, number: &[u8]) -> Option<Bytes> {
        let number = u64::from_be_bytes(number.try_into().ok()?);
        let now = self.now();
        self.uploads.take(now, (from, number), UploadKind::Request)
    }

    /// Shows a query to the application, and returns the number by which it is answered. A request goes to the
    /// `Requests` streams, and becomes a line of the history only if there is none.
    fn offer_query(
        &mut self,
        from: SocketAddr,
        (name, payload): (String, Bytes),
        respond_within: Duration,
        stamp: Stamp,
    ) -> u64 {
        let stream_number = stamp.request.then(|| self.queries.request_queue.number_for_stream());
        let number = if let Some(number) = stream_number.flatten() {
            // The handler may look the sender up among the members, whose list follows the history.
            self.introduce_sender(from);
            number
        } else {
            let query = EventKind::Query {
                name: name.clone(),
                payload: payload.clone(),
                ends_at: self.wall_clock.now_ms() + respond_within.as_millis() as u64,
            };
            self.append_stamped_line(from, query, stamp)
        };

        // A stream that is opened later still gets the request, unless a reader of the history has answered it.
        if stamp.request {
            self.queries.request_queue.push(WaitingRequest {
                number,
                name,
                payload,
                who: self.member_name(from),
                sender: self.origin(from),
                deadline: tokio::time::Instant::now() + respond_within,
            });
        }
        number
    }

    /// Frees the core's slots for the queries that are finished or not addressed to this agent.
    pub(crate) fn close_queries(&mut self) {
        for id in std::mem::take(&mut self.queries.finished) {
            // A failure is harmless, because a node that leaves closes all its queries anyway.
            let _ = self.request(CoreRequest::CloseQuery { id });
        }
    }

    /// Answers the `PING_QUERY` queries that have arrived.
    pub(crate) fn answer_pings(&mut self) {
        for id in std::mem::take(&mut self.queries.pings) {
            // A failure is ignored, because a query that has ended needs no answer.
            let _ = self.command(Command::Respond { id, payload: Bytes::new() });
        }
    }

    pub(crate) fn on_answer(&mut self, sequence: u64, from: SocketAddr, result: AnswerResult) {
        self.queries
            .on_answer(sequence, self.origin(from), self.member_name(from), result);
    }

    /// Answers a query, given the number of its line.
    ///
    /// Returns `None` if that is all there is to do. Returns the query's id if the response is an error or too long for
    /// one datagram, in which case the caller has to send it in parts.
    fn answer(&mut self, line: u64, result: AnswerResult) -> Result<Option<EventId<SocketAddr>>, Error> {
        // This agent's answer to its own query is delivered locally.
        let me = self.node.local();
        let own_query = self.queries.open.iter().find(|(_, open)| open.line == Some(line));
        if let Some((&sequence, open)) = own_query {
            if !open.awaited_answers.contains(&me) {
                return Err(Error::Answered);
            }
            answer::check_response(&result, open.response.is_some())?;
            self.on_answer(sequence, me, result);
            self.queries.request_queue.remove(line);
            return Ok(None);
        }

        let now = self.now();
        let query = self.queries.incoming.get(&line).filter(|query| query.ends_at > now);
        let &IncomingQuery { id, is_answered, is_request, .. } = query.ok_or(CommandError::NoSuchQuery)?;
        if is_answered {
            return Err(Error::Answered);
        }
        answer::check_response(&result, is_request)?;

        let is_sent = match result {
            Ok(payload) => match self.command(Command::Respond { id, payload }) {
                Ok(_) => true,
                Err(CommandError::PayloadTooLong { .. }) if is_request => false,
                Err(error) => return Err(error.into()),
            },
            Err(_) => false,
        };

        if let Some(query) = self.queries.incoming.get_mut(&line) {
            query.is_answered = true;
        }
        self.queries.request_queue.remove(line);
        Ok((!is_sent).then_some(id))
    }
}
