//! The handler's side of a request.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_core::Stream;
use gossip_core::CommandError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::envelope::from_json;
use super::inbox::{Arrival, Listener};
use super::machine::{Ticket, Verdict};
use super::{Action, Actions, RESPONSE_MAX};
use crate::{Agent, Error, Origin};

/// What the caller is told if the application drops a request.
const DROPPED_REASON: &str = "its handler has ended without a response, or has panicked";

/// A request as bytes, from [`Agent::requests`]. If it is dropped without a response, the call fails.
#[derive(Debug)]
#[non_exhaustive]
pub struct Request {
    /// The request's name.
    pub name: String,
    /// Bytes for the application.
    pub payload: Bytes,
    /// The name of the calling member, or its address if it has no name.
    pub who: String,
    /// The address and the generation of the calling member.
    pub sender: Origin,
    /// The time at which the caller stops waiting.
    pub deadline: Instant,
    responder: Responder,
}

impl Request {
    pub(super) fn new(arrival: Arrival, actions: Actions) -> Self {
        let Arrival { ticket, name, payload, who, sender, deadline } = arrival;
        let responder = Responder { actions, ticket: Some(ticket) };
        Self { name, payload, who, sender, deadline, responder }
    }

    /// Hands the response, of up to 1 MiB, to the agent. That offers it for as long as the caller waits.
    ///
    /// # Errors
    /// If the deadline has passed, the payload is too long, or the agent has ended. None of these is a reason to stop
    /// serving other requests.
    pub async fn respond(self, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        self.reply(Verdict::Response, Bytes::copy_from_slice(payload.as_ref()))
    }

    /// Makes the request fail. The caller gets [`CallError::Refused`](crate::CallError::Refused) with this reason.
    ///
    /// # Errors
    /// The same as for [`respond`](Self::respond).
    pub async fn fail(self, reason: impl Into<String>) -> Result<(), Error> {
        self.reply(Verdict::Refused, reason.into().into())
    }

    pub(crate) fn reply(mut self, verdict: Verdict, bytes: Bytes) -> Result<(), Error> {
        if bytes.len() > RESPONSE_MAX {
            self.responder.send(
                Verdict::Unfinished,
                "it has run, but its response is above 1 MiB".into(),
            )?;
            return Err(CommandError::PayloadTooLong { len: bytes.len(), max: RESPONSE_MAX }.into());
        }

        self.responder.send(verdict, bytes)?;
        if self.deadline <= Instant::now() {
            return Err(CommandError::NoSuchQuery.into());
        }
        Ok(())
    }
}

/// The duty to reply to one request.
#[derive(Debug)]
struct Responder {
    actions: Actions,
    /// `None` once it has replied.
    ticket: Option<Ticket>,
}

impl Responder {
    fn send(&mut self, verdict: Verdict, bytes: Bytes) -> Result<(), Error> {
        let Some(ticket) = self.ticket.take() else {
            return Ok(());
        };
        self.actions
            .send(Action::Reply { ticket, verdict, bytes })
            .map_err(|_| Error::Ended)
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        let _ = self.send(Verdict::Unfinished, DROPPED_REASON.into());
    }
}

impl Agent {
    /// Serves the [calls](Self::call) with this name, each in a task of its own. This lasts until the agent ends, or
    /// another handler is given the name.
    ///
    /// The handler takes one type and returns another. Its error reaches the caller as text. It is cloned for each call,
    /// so keep shared state in an `Arc`. It may call other members, and is not stopped when its caller gives up.
    ///
    /// ```no_run
    /// # async fn example(agent: gossip_node::Agent) {
    /// agent.serve("add", async |(a, b): (u64, u64)| Ok(a.checked_add(b).ok_or("the sum is too large")?));
    /// # }
    /// ```
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn serve<In, Out, Handling>(
        &self,
        name: &str,
        handler: impl FnOnce(In) -> Handling + Clone + Send + Sync + 'static,
    ) where
        In: DeserializeOwned,
        Out: Serialize,
        Handling: Future<Output = Result<Out, Box<dyn std::error::Error + Send + Sync>>> + Send,
    {
        let runtime = tokio::runtime::Handle::current();
        let handler = Arc::new(handler);

        let start_task = move |request: Request| {
            let handler = Arc::clone(&handler);
            runtime.spawn(async move {
                let handling = from_json(&request.payload).map(|input| (*handler).clone()(input));
                let (verdict, bytes) = match handling {
                    Ok(handling) => encode_result(handling.await),
                    Err(error) => {
                        let reason = format!("the request is not of the type that {} takes: {error}", request.name);
                        (Verdict::NotRun, reason.into())
                    }
                };
                // If this fails, either the caller is told, or nobody waits any more.
                let _ = request.reply(verdict, bytes);
            });
        };
        self.inbox.set_handler(name, Arc::new(start_task));
    }

    /// Returns a stream of the requests to this agent, as bytes and with their senders. It begins with those that
    /// already wait. If there are several streams, each request goes to one of them.
    ///
    /// The stream leaves out the names that have a [handler](Self::serve) or a [named](Requests::named) stream. A
    /// request that no handler or stream is there for appears in the history.
    ///
    /// ```no_run
    /// # async fn example(agent: gossip_node::Agent) {
    /// let mut pings = agent.requests().named("ping");
    /// while let Some(request) = pings.next().await {
    ///     let greeting = format!("hello, {}", request.who);
    ///     let _ = request.respond(greeting).await;
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn requests(&self) -> Requests {
        Requests {
            listener: self.inbox.listen_instead_of_history(None),
            agent: self.clone(),
        }
    }
}

fn encode_result(result: Result<impl Serialize, impl ToString>) -> (Verdict, Bytes) {
    match result.map(|response| serde_json::to_vec(&response)) {
        Ok(Ok(response)) => (Verdict::Response, response.into()),
        Ok(Err(error)) => {
            let reason = format!("it has run, but its response cannot be written as JSON: {error}");
            (Verdict::Unfinished, reason.into())
        }
        Err(error) => (Verdict::Refused, error.to_string().into()),
    }
}

/// The requests to this agent, from [`Agent::requests`]. This is a [`Stream`], and keeps the agent running.
#[derive(Debug)]
pub struct Requests {
    agent: Agent,
    listener: Listener,
}

impl Requests {
    /// Restricts the stream to the requests with this name.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self {
            listener: self.agent.inbox.listen_instead_of_history(Some(name)),
            agent: self.agent,
        }
    }

    /// Waits for the next request whose deadline has not passed. Returns `None` when the agent has ended. Nothing is
    /// lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<Request> {
        std::future::poll_fn(|context| self.listener.poll_request(context)).await
    }
}

impl Stream for Requests {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Request>> {
        self.listener.poll_request(context)
    }
}
