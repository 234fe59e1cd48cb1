//! The caller's side of a request.

use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::CommandError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::envelope::{self, from_json};
use super::machine::{Cause, Outcome, Progress, Verdict};
use super::{Action, Actions, REQUEST_MAX};
use crate::pending::Pending;
use crate::{Agent, Error, Query, Target};

/// The time for which a [`Call`] waits for its response, unless it is given another.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest timeout that fits into a packet, 49 days.
const TIMEOUT_MAX: Duration = Duration::from_millis(u32::MAX as u64);

/// The first and the longest pause before a request is offered again to a member that had no room.
const OVERLOAD_PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(320));

/// The reason why a call has no response. The variant says whether it is safe to call again.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No handler has run the request, and none will. It is safe to repeat.
    #[error(transparent)]
    NotRun(Error),
    /// The handler has run, and returned an error.
    #[error("the request failed at {member}: {reason}")]
    Refused {
        /// The name of the member.
        member: String,
        /// The handler's error.
        reason: String,
    },
    /// The handler may have run, or may still be running. Repeat only a request that is safe to run twice.
    #[error(transparent)]
    MayHaveRun(Error),
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotRun(cause) | CallError::MayHaveRun(cause) => cause,
            CallError::Refused { member, reason } => Self::RequestFailed { member, reason },
        }
    }
}

/// A call from [`Agent::call`]. It begins when it is first polled. If it is dropped later, it may still run.
#[derive(Debug)]
#[must_use = "a call does nothing unless it is awaited"]
pub struct Call<Response> {
    member: String,
    unsent: Option<Result<UnsentCall, Error>>,
    timeout: Duration,
    running: Pending<Result<Bytes, CallError>>,
    response: PhantomData<fn() -> Response>,
}

impl<Response> Call<Response> {
    /// Sets the longest time to wait for the response, in place of [`CALL_TIMEOUT`].
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

impl<Response: DeserializeOwned> Future for Call<Response> {
    type Output = Result<Response, CallError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let start = || run(this.unsent.take().expect("a finished call is not polled"), this.timeout);
        let response = ready!(this.running.poll(context, start))?;

        Poll::Ready(from_json(&response).map_err(|error| {
            let reason = format!("it has run, but its response is not of the expected type: {error}");
            CallError::MayHaveRun(Error::Unfinished { member: this.member.clone(), reason })
        }))
    }
}

impl Agent {
    /// Calls the handler that a member [serves](Self::serve) under this name. The member may be this agent.
    ///
    /// The request runs at most once. It and its response travel as JSON, of up to 1 MiB each. Calls are not ordered.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(agent: gossip_node::Agent) -> Result<(), gossip_node::CallError> {
    /// let sum: u64 = agent.call("web-2", "add", &(2, 3)).await?;
    /// let report: String = agent.call("web-2", "report", &()).timeout(Duration::from_secs(60)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// A [`CallError`] says whether the request has run. The call fails at once if the member dies, leaves or restarts.
    pub fn call<Response>(
        &self,
        to: impl Into<Target>,
        name: &str,
        request: &(impl Serialize + ?Sized),
    ) -> Call<Response> {
        // Most requests are no longer than this.
        const USUAL_LEN: usize = 128;

        let to = to.into();
        let write = |bytes: &mut Vec<u8>| {
            serde_json::to_writer(bytes, request)
                .map_err(|error| Error::config("request", format!("it cannot be written as JSON: {error}")))
        };
        Call {
            member: to.label().to_owned(),
            unsent: Some(self.prepare_call(to, name, USUAL_LEN, write)),
            timeout: CALL_TIMEOUT,
            running: Pending::default(),
            response: PhantomData,
        }
    }

    /// Works like [`call`](Self::call), but with bytes in place of types. [`requests`](Self::requests) is its other end.
    ///
    /// # Errors
    /// The cause of the [`CallError`], or [`Error::RequestFailed`] for the handler's own error. The request may have
    /// run after [`Error::Unanswered`], [`Error::NoResponse`], [`Error::Unfinished`] and [`Error::Ended`]. After the
    /// other errors it has not.
    pub async fn ask(
        &self,
        to: impl Into<Target>,
        name: &str,
        payload: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        Ok(self.call_bytes(to.into(), name, payload, timeout).await?)
    }

    /// Works like [`ask`](Self::ask), with the error of [`call`](Self::call).
    pub(crate) fn call_bytes<Payload: AsRef<[u8]>>(
        &self,
        to: Target,
        name: &str,
        payload: Payload,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + use<Payload> {
        let payload = payload.as_ref();
        let write = |bytes: &mut Vec<u8>| {
            bytes.extend_from_slice(payload);
            Ok(())
        };
        run(self.prepare_call(to, name, payload.len(), write), timeout)
    }

    fn prepare_call(
        &self,
        to: Target,
        name: &str,
        expected_len: usize,
        write_payload: impl FnOnce(&mut Vec<u8>) -> Result<(), Error>,
    ) -> Result<UnsentCall, Error> {
        let mut request = envelope::begin(name, &to, expected_len)?;
        let head_len = request.len();
        write_payload(&mut request)?;

        let len = request.len() - head_len;
        if len > REQUEST_MAX {
            return Err(CommandError::PayloadTooLong { len, max: REQUEST_MAX }.into());
        }
        Ok(UnsentCall { agent: self.clone(), to, request: request.into() })
    }
}

#[derive(Debug)]
struct UnsentCall {
    agent: Agent,
    to: Target,
    /// The envelope with the payload.
    request: Bytes,
}

/// Sends a request, and offers it again while its member has no room.
async fn run(call: Result<UnsentCall, Error>, timeout: Duration) -> Result<Bytes, CallError> {
    let call = call.map_err(CallError::NotRun)?;
    let deadline = Instant::now() + timeout.min(TIMEOUT_MAX);
    let (mut pause, pause_max) = OVERLOAD_PAUSES;

    loop {
        match call.attempt(deadline).await? {
            Outcome::Replied(Verdict::Response, response) => return Ok(response),
            Outcome::Replied(Verdict::Overloaded, _) if Instant::now() + 2 * pause < deadline => sleep(pause).await,
            Outcome::Replied(verdict, reason) => return Err(reply_error(call.to.label(), verdict, &reason)),
            Outcome::Failed(Cause::CoreOnly, Progress::NotRun) => return Box::pin(call.send_as_query(deadline)).await,
            Outcome::Failed(cause, progress) => return Err(failure_error(call.to.label(), cause, progress)),
        }
        pause = (2 * pause).min(pause_max);
    }
}

impl UnsentCall {
    async fn attempt(&self, deadline: Instant) -> Result<Outcome, CallError> {
        static LAST_TOKEN: AtomicU64 = AtomicU64::new(0);

        let token = LAST_TOKEN.fetch_add(1, Ordering::Relaxed);
        let (result, receiver) = oneshot::channel();
        let (to, request) = (self.to.clone(), self.request.clone());
        let actions = &self.agent.inbox.actions;
        let call = Action::Call { token, to, request, deadline, result };
        actions.send(call).map_err(|_| CallError::NotRun(Error::Ended))?;

        let cancel_if_dropped = Cancellation { actions, token };
        let result = self.agent.handle.wait_for_reply(receiver).await;
        std::mem::forget(cancel_if_dropped);
        result
            .ok_or(CallError::MayHaveRun(Error::Ended))?
            .map_err(CallError::NotRun)
    }

    /// Asks a member that is built on `gossip-core` alone, which answers only queries.
    async fn send_as_query(self, deadline: Instant) -> Result<Bytes, CallError> {
        let member = self.to.label().to_owned();
        let envelope = envelope::Envelope::decode(self.request).expect("this agent has written it");
        let timeout = deadline.saturating_duration_since(Instant::now());

        let lifetime = self.agent.with(|driver| driver.node.config().event_lifetime).await;
        let query = Query {
            payload: envelope.payload,
            timeout: timeout.min(lifetime.map_err(CallError::NotRun)?),
            ..Query::new(envelope.name).to([self.to])
        };

        match self.agent.query(query).await {
            Ok(mut answers) => {
                let answer = answers.next().await.map(|answer| answer.payload);
                answer.ok_or(CallError::MayHaveRun(Error::NoResponse(member)))
            }
            Err(Error::Refused(CommandError::PayloadTooLong { .. })) => {
                Err(failure_error(&member, Cause::CoreOnly, Progress::NotRun))
            }
            Err(error) => Err(CallError::NotRun(error)),
        }
    }
}

/// Cancels a call when it is dropped, so that neither agent keeps it until its deadline.
struct Cancellation<'a> {
    actions: &'a Actions,
    token: u64,
}

impl Drop for Cancellation<'_> {
    fn drop(&mut self) {
        let _ = self.actions.send(Action::Cancel { token: self.token });
    }
}

/// Returns the error for a reply that is no response.
fn reply_error(member: &str, verdict: Verdict, reason: &[u8]) -> CallError {
    let member = member.to_owned();
    let reason = String::from_utf8_lossy(reason).into_owned();

    match verdict {
        Verdict::Refused => CallError::Refused { member, reason },
        Verdict::NotRun => CallError::NotRun(Error::NotDelivered { member, reason }),
        Verdict::Overloaded => {
            let reason = "it had no room until the timeout, because its handlers are behind: send less".to_owned();
            CallError::NotRun(Error::NotDelivered { member, reason })
        }
        Verdict::Unfinished | Verdict::Response => CallError::MayHaveRun(Error::Unfinished { member, reason }),
    }
}

/// Returns the error for a call that has no reply.
fn failure_error(member: &str, cause: Cause, progress: Progress) -> CallError {
    let member = member.to_owned();
    let reason = match (cause, progress) {
        (Cause::Timeout | Cause::Cancelled, Progress::Received) => {
            return CallError::MayHaveRun(Error::Unanswered(member));
        }
        (Cause::Timeout | Cause::Cancelled, Progress::Sent) => return CallError::MayHaveRun(Error::NoResponse(member)),
        (Cause::Timeout | Cause::Cancelled, Progress::NotRun) => {
            "the request could not be sent in time: check that the member is reachable, or wait longer"
        }
        (Cause::Dead, _) => "it was declared dead",
        (Cause::Left, _) => "it has left",
        (Cause::Restarted, _) => "it has restarted, or took this agent for dead",
        (Cause::OldAgent, _) => "it runs a release before 0.2.0, which has other requests: upgrade it",
        (Cause::CoreOnly, _) => "it is built on gossip-core alone, and takes only requests that fit into a datagram",
    };

    let reason = reason.to_owned();
    match progress {
        Progress::NotRun => CallError::NotRun(Error::NotDelivered { member, reason }),
        Progress::Sent | Progress::Received => CallError::MayHaveRun(Error::Unfinished { member, reason }),
    }
}
