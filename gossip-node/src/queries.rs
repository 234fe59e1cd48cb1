//! Tracks this agent's open queries, and the queries of other members that it may still answer.
//!
//! Applications see a query as a line of the agent's history, and answer it by that line's number.

mod addressees;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use gossip_core::raw::{Command, Request as CoreRequest};
use gossip_core::{CommandError, EventId, Instant};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::history::EventKind;
use crate::requests::Verdict;
use crate::warnings::Diagnosis;
use crate::{Agent, Driver, Error, Origin, Stamp, Target, frame};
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

    /// Asks only these members. Each is asked by its name, or by its address if it is given as one or as an [`Origin`].
    #[must_use]
    pub fn to(self, members: impl IntoIterator<Item = impl Into<Target>>) -> Self {
        let to = members
            .into_iter()
            .map(|member| member.into().label().to_owned())
            .collect();
        Self { to, ..self }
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

/// A message that a member sends in reaction to a query.
#[derive(Debug)]
pub(crate) enum QueryReply {
    /// The member with this name has received the query. If receipts were asked for, one precedes each answer.
    Receipt(#[cfg_attr(not(feature = "serf"), allow(dead_code))] String),
    Answer(Answer),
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
    #[cfg(feature = "serf")]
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
    /// The number of answers and receipts that were lost because the reader's queue was full or closed.
    pub(crate) answers_lost: u64,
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
}

/// A query of another member.
#[derive(Debug)]
pub(crate) struct IncomingQuery {
    pub(crate) id: EventId<SocketAddr>,
    pub(crate) ends_at: Instant,
    pub(crate) is_answered: bool,
}

impl Queries {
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
    fn on_answer(&mut self, sequence: u64, origin: Origin, who: String, payload: Bytes) {
        // An answer implies a receipt.
        self.on_receipt(sequence, origin.address, who.clone());

        let Some(open) = self.open.get_mut(&sequence) else {
            return;
        };
        if open.awaited_answers.remove(&origin.address) {
            let reply = QueryReply::Answer(Answer { who, sender: origin, payload });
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
            Some((_, to, _)) if addressees::is_older_request(&to) => self.refuse_older_request(id),
            Some((name, _, payload)) => {
                let line = self.offer_query(id.origin, (name, payload), respond_within, stamp);
                let incoming = IncomingQuery {
                    id,
                    ends_at: now + respond_within,
                    is_answered: false,
                };
                let has_dropped_unanswered = self.queries.remember_incoming(now, line, incoming);
                if has_dropped_unanswered {
                    self.warnings.report(Diagnosis::QueriesDropped);
                }
            }
            None => self.queries.finished.push(id),
        }
    }

    /// Appends a query to the history, and returns the number by which it is answered.
    fn offer_query(
        &mut self,
        from: SocketAddr,
        (name, payload): (String, Bytes),
        respond_within: Duration,
        stamp: Stamp,
    ) -> u64 {
        let ends_at = self.wall_clock.now_ms() + respond_within.as_millis() as u64;
        self.append_stamped_line(from, EventKind::Query { name, payload, ends_at }, stamp)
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

    pub(crate) fn on_answer(&mut self, sequence: u64, from: SocketAddr, payload: Bytes) {
        self.queries
            .on_answer(sequence, self.origin(from), self.member_name(from), payload);
    }

    /// Answers a query or a request, given the number of its line. Only a request can be answered with an error.
    pub(crate) fn answer(&mut self, line: u64, result: Result<Bytes, String>) -> Result<(), Error> {
        let own_query = self.queries.open.iter().find(|(_, open)| open.line == Some(line));
        let own_sequence = own_query.map(|(&sequence, _)| sequence);

        if own_sequence.is_none() && !self.queries.incoming.contains_key(&line) {
            return match result {
                _ if !self.requests.inbox.knows(line) => Err(CommandError::NoSuchQuery.into()),
                Ok(payload) => self.requests.answer(line, Verdict::Response, payload),
                Err(reason) => self.requests.answer(line, Verdict::Refused, reason.into()),
            };
        }

        let cannot_fail = |_| Error::config("error", "only a request can fail: answer this query, or ignore it");
        let payload = result.map_err(cannot_fail)?;
        match own_sequence {
            Some(sequence) => self.answer_own_query(sequence, payload),
            None => self.answer_incoming_query(line, payload),
        }
    }

    /// Delivers this agent's answer to its own query, without a datagram.
    fn answer_own_query(&mut self, sequence: u64, payload: Bytes) -> Result<(), Error> {
        let me = self.node.local();
        if !self.queries.open[&sequence].awaited_answers.contains(&me) {
            return Err(Error::Answered);
        }
        self.on_answer(sequence, me, payload);
        Ok(())
    }

    fn answer_incoming_query(&mut self, line: u64, payload: Bytes) -> Result<(), Error> {
        let now = self.now();
        let query = self.queries.incoming.get(&line).filter(|query| query.ends_at > now);
        let &IncomingQuery { id, is_answered, .. } = query.ok_or(CommandError::NoSuchQuery)?;
        if is_answered {
            return Err(Error::Answered);
        }

        self.command(Command::Respond { id, payload })?;
        self.queries
            .incoming
            .entry(line)
            .and_modify(|query| query.is_answered = true);
        Ok(())
    }
}

impl Agent {
    /// Answers a query, given the id of its entry in the history. The same goes for a request that is in the history,
    /// because it has no [handler](Self::serve) and no [stream](Self::requests).
    ///
    /// # Errors
    /// If the query is unknown, has ended or is already answered, or if the payload is too long.
    pub async fn answer(&self, query: u64, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        let payload = Bytes::copy_from_slice(payload.as_ref());
        self.with(move |driver| driver.answer(query, Ok(payload))).await?
    }
}
