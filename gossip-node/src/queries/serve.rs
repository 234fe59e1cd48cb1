//! Gives an application the requests of other members as a stream, each with the means to respond.
//!
//! The driver puts each request into a queue that all streams share. While no stream exists, it also appends the
//! request to the history, where handlers and the HTTP API find it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;
use tokio::sync::watch;
use tokio::time::Instant;

use super::INCOMING_QUERIES_MAX;
use crate::pending::Pending;
use crate::{Agent, Error, Origin};

/// The error that the asking member gets if the application drops a request.
const DROPPED_REASON: &str = "its handler gave no response, or one above 1 MiB";

/// A request that a member has sent with [`Agent::ask`]. If it is dropped without a response, that call fails.
#[derive(Debug)]
#[non_exhaustive]
pub struct Request {
    /// The request's name.
    pub name: String,
    /// Bytes for the application.
    pub payload: Bytes,
    /// The name of the asking member, or its address if it has no name.
    pub who: String,
    /// The address and the generation of the asking member.
    pub sender: Origin,
    /// The time at which the asking member stops waiting.
    pub deadline: Instant,
    responder: Responder,
}

impl Request {
    /// Sends the response, of up to 1 MiB. If it exceeds one datagram, this returns only when all of it has arrived.
    ///
    /// # Errors
    /// If the asking member no longer waits or cannot be reached, or if the payload is too long. None of these is a
    /// reason to stop serving other requests.
    pub async fn respond(self, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        self.responder.send(Ok(Bytes::copy_from_slice(payload.as_ref()))).await
    }

    /// Makes the request fail. The asking member gets [`Error::RequestFailed`] with this reason.
    ///
    /// # Errors
    /// The same as for [`respond`](Self::respond).
    pub async fn fail(self, reason: impl Into<String>) -> Result<(), Error> {
        self.responder.send(Err(reason.into())).await
    }
}

/// The duty to respond to one request.
#[derive(Debug)]
struct Responder {
    agent: Agent,
    /// The number by which the driver knows the request.
    number: u64,
    has_responded: bool,
}

impl Responder {
    async fn send(mut self, result: super::AnswerResult) -> Result<(), Error> {
        self.agent.respond(self.number, result).await?;
        self.has_responded = true;
        Ok(())
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if self.has_responded {
            return;
        }

        // Outside of a runtime nothing can be sent, and the asking member waits for its timeout.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let agent = self.agent.clone();
            let number = self.number;
            runtime.spawn(async move { agent.respond(number, Err(DROPPED_REASON.to_owned())).await });
        }
    }
}

/// The requests to this agent, from [`Agent::requests`]. This is a [`Stream`], and keeps the agent running.
#[derive(Debug)]
pub struct Requests {
    agent: Agent,
    /// The wait for a new request in `poll_next`. It resolves to false when the agent has ended.
    waiting: Pending<bool>,
}

impl Agent {
    /// Returns the requests that members send to this one with [`ask`](Self::ask), beginning with those that already
    /// wait. If there are several streams, each request goes to one of them.
    ///
    /// While such a stream exists, requests do not appear in the history.
    ///
    /// ```no_run
    /// # async fn example(agent: gossip_node::Agent) {
    /// let mut requests = agent.requests();
    /// while let Some(request) = requests.next().await {
    ///     // A task for each request keeps a slow one from delaying the others.
    ///     tokio::spawn(async move {
    ///         match request.name.as_str() {
    ///             "ping" => request.respond("pong").await,
    ///             _ => request.fail("no such request").await,
    ///         }
    ///     });
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn requests(&self) -> Requests {
        lock(&self.request_source.state).stream_count += 1;
        Requests { agent: self.clone(), waiting: Pending::default() }
    }
}

impl Requests {
    /// Waits for the next request whose deadline has not passed. Returns `None` when the agent has ended. Nothing is
    /// lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<Request> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn take_waiting(&self) -> Option<Request> {
        let now = Instant::now();
        let mut state = lock(&self.agent.request_source.state);
        let request = std::iter::from_fn(|| state.waiting.pop_front()).find(|request| request.deadline > now)?;

        let WaitingRequest { number, name, payload, who, sender, deadline } = request;
        let responder = Responder {
            agent: self.agent.clone(),
            number,
            has_responded: false,
        };
        Some(Request { name, payload, who, sender, deadline, responder })
    }
}

impl Stream for Requests {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Request>> {
        let this = self.get_mut();
        loop {
            // This precedes the read, so that a request which arrives after the read still ends the wait.
            this.agent.request_source.arrived.mark_unchanged();
            if let Some(request) = this.take_waiting() {
                return Poll::Ready(Some(request));
            }

            let wait_for_request = || {
                let mut arrived = this.agent.request_source.arrived.clone();
                async move { arrived.changed().await.is_ok() }
            };
            if !ready!(this.waiting.poll(context, wait_for_request)) {
                return Poll::Ready(None);
            }
        }
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        lock(&self.agent.request_source.state).stream_count -= 1;
    }
}

/// A request that no stream has taken yet.
#[derive(Debug)]
pub(super) struct WaitingRequest {
    /// The number by which the driver knows the request.
    pub(super) number: u64,
    pub(super) name: String,
    pub(super) payload: Bytes,
    pub(super) who: String,
    pub(super) sender: Origin,
    pub(super) deadline: Instant,
}

#[derive(Debug, Default)]
struct QueueState {
    waiting: VecDeque<WaitingRequest>,
    stream_count: usize,
}

/// The driver's end of the queue of requests. When it is dropped, the streams end.
#[derive(Debug, Default)]
pub(crate) struct RequestQueue {
    state: Arc<Mutex<QueueState>>,
    arrived: watch::Sender<()>,
    /// The number of the last request that has no entry in the history.
    last_number: u64,
}

/// The streams' end of the queue of requests.
#[derive(Debug, Clone)]
pub(crate) struct RequestSource {
    state: Arc<Mutex<QueueState>>,
    arrived: watch::Receiver<()>,
}

impl RequestQueue {
    pub(crate) fn source(&self) -> RequestSource {
        RequestSource {
            state: Arc::clone(&self.state),
            arrived: self.arrived.subscribe(),
        }
    }

    /// Returns a number for a request that goes only to the streams, or `None` if there is no stream. These numbers
    /// count from 1, far below those of the history.
    pub(super) fn number_for_stream(&mut self) -> Option<u64> {
        let has_stream = lock(&self.state).stream_count > 0;
        self.last_number += u64::from(has_stream);
        has_stream.then_some(self.last_number)
    }

    /// Adds a request. It drops those whose deadline has passed, and the oldest one if there are too many.
    pub(super) fn push(&self, request: WaitingRequest) {
        let now = Instant::now();
        let mut state = lock(&self.state);
        state.waiting.retain(|request| request.deadline > now);
        if state.waiting.len() >= INCOMING_QUERIES_MAX.into() {
            state.waiting.pop_front();
        }
        state.waiting.push_back(request);

        drop(state);
        self.arrived.send_replace(());
    }

    /// Removes a request, because a reader of the history has answered it.
    pub(super) fn remove(&self, number: u64) {
        lock(&self.state).waiting.retain(|request| request.number != number);
    }
}

impl Drop for RequestQueue {
    fn drop(&mut self) {
        // An agent that has ended cannot respond, so no handler should start.
        lock(&self.state).waiting.clear();
    }
}

fn lock(state: &Mutex<QueueState>) -> MutexGuard<'_, QueueState> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
