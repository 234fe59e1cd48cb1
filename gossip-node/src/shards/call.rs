//! Takes a call to the member that serves its key. It tries again only after an attempt that has certainly not run.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::placement::{SLOT_COUNT, route, slot_of};
use super::task::{SetLink, is_absence};
use super::wire::{Message, Slot};
use crate::{Agent, CALL_TIMEOUT, CallError, Error, REQUEST_MAX};

const KEY_MAX: usize = 1000;

/// The pause after all likely members have been tried. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(200);

type Attempts = Pin<Box<dyn Future<Output = Result<(String, Bytes), CallError>> + Send>>;

/// A call of a key, from [`Shards::call`](crate::Shards::call). It begins when it is first awaited.
#[must_use = "a call does nothing unless it is awaited"]
pub struct ShardCall<Response> {
    timeout: Duration,
    /// It is `None` once the call has begun.
    prepared: Option<Result<Prepared, Error>>,
    attempts: Option<Attempts>,
    response: PhantomData<fn() -> Response>,
}

struct Prepared {
    agent: Agent,
    link: SetLink,
    slot: Slot,
    message: Bytes,
}

impl<Response> ShardCall<Response> {
    pub(super) fn new(agent: Agent, link: SetLink, key: &str, request: serde_json::Result<Vec<u8>>) -> Self {
        let prepared = write_call(key, request).map(|message| Prepared {
            agent,
            link,
            slot: slot_of(key, SLOT_COUNT),
            message,
        });
        Self {
            timeout: CALL_TIMEOUT,
            prepared: Some(prepared),
            attempts: None,
            response: PhantomData,
        }
    }

    /// Sets the time for the whole call, with the wait for a key that moves. The default is 10 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

fn write_call(key: &str, request: serde_json::Result<Vec<u8>>) -> Result<Bytes, Error> {
    let json = request.map_err(|error| Error::config("request", format!("it cannot be written as JSON: {error}")))?;
    if key.len() > KEY_MAX {
        return Err(Error::config(
            "key",
            format!("it has {} bytes, at most {KEY_MAX} are allowed", key.len()),
        ));
    }

    let message = Message::Call { key: key.to_owned(), payload: json.into() }.write();
    if message.len() > REQUEST_MAX {
        let reason = format!(
            "with its key it has {} bytes, at most {REQUEST_MAX} are allowed",
            message.len()
        );
        return Err(Error::config("request", reason));
    }
    Ok(message)
}

impl<Response: DeserializeOwned> Future for ShardCall<Response> {
    type Output = Result<Response, CallError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        if let Some(prepared) = this.prepared.take() {
            this.attempts = Some(Box::pin(prepared.map_err(CallError::NotRun)?.attempt(this.timeout)));
        }

        let attempts = this.attempts.as_mut().expect("a call is not polled after its end");
        let (member, json) = ready!(attempts.as_mut().poll(context))?;
        Poll::Ready(serde_json::from_slice(&json).map_err(|error| unreadable_response(member, &error)))
    }
}

impl<Response> fmt::Debug for ShardCall<Response> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardCall")
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

impl Prepared {
    /// Returns the name of the member that has run the call, and its response.
    async fn attempt(self, limit: Duration) -> Result<(String, Bytes), CallError> {
        let began_at = Instant::now();
        let time_left = || limit.saturating_sub(began_at.elapsed());
        let mut pause = PAUSE_MIN;

        loop {
            let hosts = self.link.hosts.borrow().clone();
            let mut failure = None;
            for host in route(&hosts, self.slot) {
                let member = || host.name.clone();
                let name = &self.link.request_name;
                let response = self
                    .agent
                    .call_bytes(host.address.into(), name, self.message.clone(), time_left());

                match response.await.map(Message::read) {
                    Ok(Some(Message::Done(json))) => return Ok((member(), json)),
                    Ok(Some(Message::Elsewhere)) => {}
                    Ok(Some(Message::NotRun(reason))) => {
                        return Err(CallError::NotRun(Error::NotDelivered { member: member(), reason }));
                    }
                    Ok(_) => return Err(unreadable_response(member(), &"it is no message about shards")),
                    Err(CallError::NotRun(error)) => {
                        if is_absence(&error) {
                            // If the queue is full, a later attempt reports it.
                            let _ = self.link.doubts.try_send(host.address);
                        }
                        failure.get_or_insert(error);
                    }
                    Err(error) => return Err(error),
                }
            }

            // An attempt in the last moment would turn a certain failure into one that may have run.
            if time_left() <= 2 * pause {
                let name = self.link.name().to_owned();
                return Err(CallError::NotRun(failure.unwrap_or(Error::KeyNotServed(name))));
            }
            if self.link.hosts.has_changed().is_err() {
                return Err(CallError::NotRun(Error::Ended));
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }
}

fn unreadable_response(member: String, error: &dyn fmt::Display) -> CallError {
    let reason = format!("it has run, but its response is not of the expected type: {error}");
    CallError::MayHaveRun(Error::Unfinished { member, reason })
}
