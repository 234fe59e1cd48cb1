//! Queries of this agent that are open, and those of others that it may answer.

mod addressees;
mod request;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use gossip_core::{Command, CommandError, EventId, Instant, Request};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::history::EventKind;
use crate::warnings::Trouble;
use crate::{Driver, Error, Origin, Stamp, frame};
use request::Assembly;
pub use request::RESPONSE_MAX;
#[cfg(feature = "serf")]
pub(crate) use start::Wanted;

/// Most answers that wait for a reader. Further ones are lost and counted.
const ANSWERS_MAX: usize = 1024;

/// Most queries of others that wait for an answer. The one that ends first goes first.
pub(crate) const ASKED_MAX: u16 = 1024;

/// Name of the query with which Serf's `reachability` counts the members that it reaches. Each agent answers it by itself.
pub(crate) const PING: &str = "_serf_ping";

/// A question to some members or all, this one included.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// Its name.
    pub name: String,
    /// Bytes for the applications.
    pub payload: Bytes,
    /// Names or addresses of the members that shall answer. Nobody: all members.
    pub to: Vec<String>,
    /// Longest time to wait for answers.
    pub timeout: Duration,
}

impl Query {
    /// Returns a query to all members without a payload, that waits for 5 s.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), payload: Bytes::new(), to: Vec::new(), timeout: Duration::from_secs(5) }
    }
}

/// An answer to a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// Name of the member that answered, or its address if it has no name.
    pub who: String,
    /// Bytes of its application.
    pub payload: Bytes,
}

/// The payload of an answer, or the error with which a request has failed.
type Outcome = Result<Bytes, String>;

/// What a member sends for a query.
#[derive(Debug)]
pub(crate) enum Reply {
    /// The member with this name has received it. If receipts were asked for, one precedes each answer.
    Receipt(#[cfg_attr(not(feature = "serf"), allow(dead_code))] String),
    Answer(Answer, Origin),
    /// The member has answered a request with an error.
    Failure(String),
}

/// The answers to a query as they arrive, also as a [`Stream`]. Each member answers at most once.
#[derive(Debug)]
pub struct Answers {
    answers: mpsc::Receiver<Reply>,
    members: usize,
    origin: Option<Origin>,
}

impl Answers {
    /// Waits for the next answer. Returns `None` when all members have answered or the time is over.
    pub async fn next(&mut self) -> Option<Answer> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Returns the member whose answer was returned last.
    #[must_use]
    pub fn origin(&self) -> Option<Origin> {
        self.origin
    }

    /// Waits for the next answer or receipt.
    pub(crate) async fn next_reply(&mut self) -> Option<Reply> {
        self.answers.recv().await
    }

    /// Returns the number of members that were asked.
    #[must_use]
    pub fn members(&self) -> usize {
        self.members
    }
}

impl Stream for Answers {
    type Item = Answer;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Answer>> {
        while let Some(reply) = ready!(self.answers.poll_recv(context)) {
            if let Reply::Answer(answer, origin) = reply {
                self.origin = Some(origin);
                return Poll::Ready(Some(answer));
            }
        }
        Poll::Ready(None)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Queries {
    /// Queries of this agent, by their sequence numbers in the core.
    open: BTreeMap<u64, Open>,
    /// Queries of others, by their lines in the history.
    asked: BTreeMap<u64, Asked>,
    /// Queries named [`PING`] that wait for this agent's answer.
    pings: Vec<EventId<SocketAddr>>,
    /// Queries whose slots in the core are to be freed.
    finished: Vec<EventId<SocketAddr>>,
    /// The askers of long responses. Each is listed for as long as the task that sends its parts holds the `Arc`.
    sending: Vec<Weak<SocketAddr>>,
    /// Answers that found no room.
    pub(crate) lost: u64,
}

#[derive(Debug)]
struct Open {
    id: EventId<SocketAddr>,
    /// Its line in the history, if this agent is asked as well.
    line: Option<u64>,
    /// Members that have not answered.
    expected: BTreeSet<SocketAddr>,
    /// Members whose receipts are awaited.
    receipts: BTreeSet<SocketAddr>,
    answers: mpsc::Sender<Reply>,
    /// For a request, the parts of its response so far.
    response: Option<Assembly>,
}

/// A query of another member.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) id: EventId<SocketAddr>,
    pub(crate) ends_at: Instant,
    pub(crate) is_answered: bool,
    is_request: bool,
}

impl Queries {
    /// Remembers a query that may be answered. Returns true if that displaces one without an answer.
    fn asked(&mut self, now: Instant, line: u64, query: Asked) -> bool {
        self.asked.retain(|_, query| query.ends_at > now);
        self.asked.insert(line, query);
        if self.asked.len() <= ASKED_MAX.into() {
            return false;
        }
        let first = self.asked.iter().min_by_key(|(_, query)| (!query.is_answered, query.ends_at));
        let dropped = first.map(|(&line, _)| line).and_then(|line| self.asked.remove(&line));
        dropped.is_some_and(|query| !query.is_answered)
    }

    /// Notes that a long response is on its way to `asker`, until the result is dropped.
    fn begin_sending(&mut self, asker: SocketAddr) -> Arc<SocketAddr> {
        let token = Arc::new(asker);
        self.sending.retain(|other| other.strong_count() > 0);
        self.sending.push(Arc::downgrade(&token));
        token
    }

    /// Returns the askers of the long responses that are on their way.
    pub(crate) fn receiving_long_responses(&self) -> impl Iterator<Item = SocketAddr> {
        self.sending.iter().filter_map(|token| token.upgrade().as_deref().copied())
    }

    /// Returns the number of open requests that this agent has not responded to.
    pub(crate) fn unanswered_requests(&self, now: Instant) -> usize {
        self.asked.values().filter(|query| query.is_request && !query.is_answered && query.ends_at > now).count()
    }

    /// Passes a receipt on, if it is the first sign of a member that was asked.
    pub(crate) fn on_receipt(&mut self, sequence: u64, from: SocketAddr, who: String) {
        if let Some(open) = self.open.get_mut(&sequence)
            && open.receipts.remove(&from)
        {
            self.lost += u64::from(open.answers.try_send(Reply::Receipt(who)).is_err());
        }
    }

    /// Passes an answer on, if it is the first of a member that was asked.
    fn on_answer(&mut self, sequence: u64, origin: Origin, who: String, result: Outcome) {
        self.on_receipt(sequence, origin.address, who.clone());
        let Some(open) = self.open.get_mut(&sequence) else { return };
        if open.expected.remove(&origin.address) {
            let reply = result.map_or_else(Reply::Failure, |payload| Reply::Answer(Answer { who, payload }, origin));
            self.lost += u64::from(open.answers.try_send(reply).is_err());
        }
        if open.expected.is_empty() || open.answers.is_closed() {
            self.finished.push(open.id);
            self.open.remove(&sequence);
        }
    }

    pub(crate) fn on_closed(&mut self, sequence: u64) {
        self.open.remove(&sequence);
    }
}

impl Driver {
    /// Receives a query of another member.
    pub(crate) fn on_query(&mut self, now: Instant, id: EventId<SocketAddr>, payload: Bytes, respond_within: Duration) {
        let stamp = self.clock.receive(self.wall.now_ms());
        let query = frame::read_query(payload);
        self.shown.refused += u64::from(query.is_none());
        let me = self.node.local();
        match query.filter(|(_, to, _)| addressees::include(to, &self.who(me), me)) {
            Some((name, ..)) if name == PING => self.queries.pings.push(id),
            Some((name, to, payload)) => {
                let is_request = to.first().is_some_and(|label| label == addressees::REQUEST);
                let stamp = Stamp { request: is_request, ..stamp };
                let ends_at = self.wall.now_ms() + respond_within.as_millis() as u64;
                let line = self.tell_stamped(id.origin, EventKind::Query { name, payload, ends_at }, stamp);
                if self.queries.asked(
                    now,
                    line,
                    Asked { id, ends_at: now + respond_within, is_answered: false, is_request },
                ) {
                    self.warnings.note(Trouble::QueriesDropped);
                }
            }
            None => self.queries.finished.push(id),
        }
    }

    /// Frees the slots of the queries that are finished or not for this agent.
    pub(crate) fn close_queries(&mut self) {
        for id in std::mem::take(&mut self.queries.finished) {
            // A node that leaves closes all of them.
            let _ = self.request(Request::CloseQuery { id });
        }
    }

    /// Answers the pings that have arrived.
    pub(crate) fn answer_pings(&mut self) {
        for id in std::mem::take(&mut self.queries.pings) {
            // A query that is over needs no answer.
            let _ = self.command(Command::Respond { id, payload: Bytes::new() });
        }
    }

    pub(crate) fn on_answer(&mut self, sequence: u64, from: SocketAddr, result: Outcome) {
        self.queries.on_answer(sequence, self.origin(from), self.who(from), result);
    }

    /// Answers a query by the number of its line. Returns its identity if the answer is still to be sent in parts.
    fn answer(&mut self, line: u64, result: Outcome) -> Result<Option<EventId<SocketAddr>>, Error> {
        let me = self.node.local();
        let own = self.queries.open.iter().find(|(_, open)| open.line == Some(line));
        if let Some((&sequence, open)) = own {
            if !open.expected.contains(&me) {
                return Err(Error::Answered);
            }
            request::check(&result, open.response.is_some())?;
            self.on_answer(sequence, me, result);
            return Ok(None);
        }
        let now = self.now();
        let query = self.queries.asked.get(&line).filter(|query| query.ends_at > now);
        let &Asked { id, is_answered, is_request, .. } = query.ok_or(CommandError::NoSuchQuery)?;
        if is_answered {
            return Err(Error::Answered);
        }
        request::check(&result, is_request)?;
        let is_sent = match result.ok().map(|payload| self.command(Command::Respond { id, payload })) {
            Some(Err(CommandError::PayloadTooLong { .. })) if is_request => false,
            sent => sent.transpose()?.is_some(),
        };
        if let Some(query) = self.queries.asked.get_mut(&line) {
            query.is_answered = true;
        }
        Ok((!is_sent).then_some(id))
    }
}

/// Corrects an error of the core for a caller, who did not write the frame around the payload.
pub(crate) fn without_frame(error: CommandError, overhead: usize) -> CommandError {
    match error {
        CommandError::PayloadTooLong { len, max } => {
            CommandError::PayloadTooLong { len: len - overhead, max: max.saturating_sub(overhead) }
        }
        other => other,
    }
}
